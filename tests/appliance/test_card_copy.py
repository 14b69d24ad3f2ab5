"""The copy of the card's settings on the data disk, and the search for an earlier card's disks."""

from __future__ import annotations

import json

import pytest

from garage_lite.appliance.card_copy import COPY_NAME, CardCopier, discard_outdated_copy, read_copy
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.high_water import Mark, write_mark
from garage_lite.privileged.disks import Disks, Owner
from tests.privileged.host import SimBox, SimDisk

RECORD = {"obtained_ms": 1, "expires_ms": 2, "directory_url": "https://ca.test/"}


class WatchedFiles(LocalFiles):
    """Counts how often a file on the data disk is opened."""

    opened = 0

    def open(self, path, *arguments):
        self.opened += "/meta/" in path
        return super().open(path, *arguments)


@pytest.fixture
def card(tmp_path):
    (tmp_path / "meta").mkdir()
    (tmp_path / "card/https/certificates").mkdir(parents=True)
    for name, text in {
        "garage.toml": "# mine",
        "cluster_keys": "the cluster key",
        "console.json": "the password",
        "https/settings.json": "{}",
        "https/certificates/_.box.test.pem": "first",
        "https/certificates/records.json": json.dumps({"*.box.test": RECORD}),
    }.items():
        (tmp_path / "card" / name).write_text(text)
    return tmp_path / "card"


def test_the_disk_is_used_only_when_a_setting_or_a_certificate_has_changed(card):
    files, meta = WatchedFiles(), card.with_name("meta")
    copier = CardCopier(files, str(card), str(meta), lambda: "attic", lambda: None)
    assert copier.update()
    text = (meta / COPY_NAME).read_text()
    assert "# mine" in text and "the cluster key" not in text and "the password" not in text
    records, files.opened = card / "https/certificates/records.json", 0
    records.write_text(json.dumps({"*.box.test": {**RECORD, "failures": 3, "retry_ms": 9}}))
    assert copier.update() and files.opened == 0
    (card / "https/certificates/_.box.test.pem").write_text("renewed")
    records.write_text(json.dumps({"*.box.test": {**RECORD, "expires_ms": 3}}))
    assert copier.update()
    assert read_copy(files, str(meta)).https["https/certificates/_.box.test.pem"] == "renewed"
    (card / "https/settings.json").unlink()
    assert copier.update() and read_copy(files, str(meta)).https == {}


def test_certificates_are_copied_from_records_with_codes_and_without_defaults(card):
    files, meta = LocalFiles(), card.with_name("meta")
    codes = {"No.": {"messageCode": "no", "values": {}}}
    lasting = {"*.box.test": {"obtained_ms": 1, "expires_ms": 2}}
    records = {"messageCodes": codes, **lasting, "failed.test": {"error": "No."}}
    (card / "https/certificates/records.json").write_text(json.dumps(records))
    assert CardCopier(files, str(card), str(meta), lambda: "attic", lambda: None).update()
    copied = read_copy(files, str(meta)).https
    assert json.loads(copied["https/certificates/records.json"]) == lasting


def test_a_card_that_is_not_set_up_or_is_damaged_leaves_the_copy_alone(card, caplog):
    files, meta = LocalFiles(), card.with_name("meta")
    copier = CardCopier(files, str(card), str(meta), lambda: "attic", lambda: None)
    copier.update()
    before = read_copy(files, str(meta))
    (card / "garage.toml").unlink()
    assert copier.update()
    (card / "garage.toml").write_bytes(b"\xff")
    assert not copier.update() and "can't be copied" in caplog.text
    assert read_copy(files, str(meta)) == before


def test_a_copy_names_no_file_outside_the_domain_s_folder(card):
    files, meta = LocalFiles(), card.with_name("meta")
    CardCopier(files, str(card), str(meta), lambda: "attic", lambda: None).update()
    before, stored = read_copy(files, str(meta)), json.loads((meta / COPY_NAME).read_text())
    stored["https"] |= {"console.json": "", "https/certificates/../../x.pem": ""}
    (meta / COPY_NAME).write_text(json.dumps({**stored, "of a later version": 1}))
    assert read_copy(files, str(meta)) == before
    (meta / COPY_NAME).write_text(json.dumps({**stored, "second_factor": {}}))
    with pytest.raises(ValueError, match="damaged"):
        read_copy(files, str(meta))


@pytest.mark.parametrize("last", ["this release", "older release", "torn write", "no mark"])
def test_a_copy_is_discarded_only_if_an_older_release_ran_last(card, last):
    files, meta = LocalFiles(), card.with_name("meta")
    CardCopier(files, str(card), str(meta), lambda: "attic", lambda: None).update()
    path, marks = meta / "garage-lite-position", []
    for sequence in (1, 2):
        write_mark(files, str(meta), Mark(bytes(16), sequence, True), create=True, sync=False)
        marks.append(path.read_bytes())
    written = {"older release": 29, "torn write": 25}.get(last, len(marks[1]))
    path.write_bytes(marks[1][:written] + marks[0][written:])
    if last == "no mark":
        path.unlink()
    discard_outdated_copy(files, str(meta))
    assert (read_copy(files, str(meta)) is None) == (last == "older release")


@pytest.mark.parametrize("label", ["garage-lite", "photos"])
def test_a_data_disk_is_found_by_the_name_of_its_mount_point(label):
    def disk(name):
        uuid = f"{name[-1] * 8}-0000-4000-8000-000000000000"
        return SimDisk(name, file_system="ext4", label=label, uuid=uuid, in_partition=False)

    box = SimBox(disk("sda"), disk("sdb"))
    disks = Disks(box, Owner(997, 996))
    assert disks.find("cccccccc") == "" and not box.files
    assert disks.find("bbbbbbbb") == "/srv/disk-bbbbbbbb"
    assert [each.mounted for each in box.disks.values()] == [None, "/srv/disk-bbbbbbbb"]
