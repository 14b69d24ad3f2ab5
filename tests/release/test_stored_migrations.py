"""The small records of each pinned release load in their current form, and no file changes."""

import json
import tarfile

import pytest

from garage_lite.appliance.old_disk import stored_rows
from garage_lite.core.cluster.table.node_state import state_row
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.health.backups import BackupRecord
from garage_lite.core.migrations.dynamic_dns import dynamic_dns
from garage_lite.core.migrations.jobs import import_record
from garage_lite.core.records import loads, unpack
from garage_lite.services.backup.secret_file import SecretFile
from garage_lite.services.dynamic_dns.record import DnsRecord
from garage_lite.services.transfer.importing.record import ImportRecord
from garage_lite.system import SystemClock
from garage_lite.web.console.auth.audit import AuditLog
from garage_lite.web.console.state.wizard_state import PAGES, WizardProgress, WizardState
from tests.release.archives import (
    BACKUP_FOLDER,
    FORMAT_1_RELEASE,
    PINNED,
    manifest_of,
    releases_with,
)

FILES = LocalFiles()


def contents(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


@pytest.fixture
def unpacked(tmp_path):
    """A function that extracts one folder of an archive. The test must leave it as it is."""
    before = {}

    def unpack_folder(release, name, folder):
        with tarfile.open(PINNED / release / f"{name}.tar.xz") as archive:
            archive.members = [each for each in archive if each.name.startswith(folder)]
            archive.extractall(tmp_path)
        before.update(contents(tmp_path))
        return tmp_path / folder

    yield unpack_folder
    assert before and contents(tmp_path) == before


def backup_record(meta):
    with stored_rows(FILES, str(meta / "metalog")) as rows:
        return BackupRecord.load(lambda name: rows.get(state_row(name)))


@pytest.mark.parametrize("release", releases_with("single"))
def test_the_wizard_and_the_audit_log(unpacked, release):
    state = unpacked(release, "single", "state")
    progress = WizardProgress(FILES, str(state))
    assert (progress.state, progress.pages) == (WizardState.DONE, PAGES)
    first = AuditLog(FILES, str(state), SystemClock()).entries()[-1]
    assert (first["action"], first["account"]) == ("POST /setup/claim", "admin")


@pytest.mark.parametrize("release", sorted({*releases_with("single")} - {FORMAT_1_RELEASE}))
def test_the_last_backup_and_an_import(unpacked, release):
    meta = unpacked(release, "single", "disk/meta")
    record = backup_record(meta)
    assert (record.destinations, record.last_good.left_out) == ((), ())
    assert record.last_good.folder == f"/srv/single/{BACKUP_FOLDER}"
    job = manifest_of(release, "single")["features"]["import"]
    stored = loads((meta / f"imports/{job['id']}.json").read_bytes())
    assert (
        unpack(ImportRecord, import_record(stored)).confirmation.created_ms
        == (stored["started_ms"])
    )


@pytest.mark.parametrize("release", releases_with("friends"))
def test_the_destinations_and_their_passphrases(unpacked, release):
    meta = unpacked(release, "friends", "owner/meta")
    friend, folder = backup_record(meta).destinations
    assert (friend.address, folder.address) == ("friend:ben", "/srv/friends/usb")
    assert folder.interval_s == 86_400 and folder.is_encrypted and folder.objects == 8
    secrets, passphrase = (
        SecretFile(FILES, str(meta)),
        manifest_of(release, "friends")["passphrase"],
    )
    assert {secrets.of(each.address).passphrase for each in (friend, folder)} == {passphrase}


@pytest.mark.parametrize("release", releases_with("loss"))
def test_the_state_of_dynamic_dns(unpacked, release):
    folder = unpacked(release, "loss", "node/meta/dynamic-dns")
    stored = json.loads((folder / "settings.json").read_bytes())
    record = dynamic_dns(stored)["record"]
    assert record == stored["record"] | {"may_differ": False}
    assert unpack(DnsRecord, record).failures == 1
