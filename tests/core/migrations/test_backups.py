"""The record of backups and the passphrases, as the code of each release has encoded them."""

import json

import msgpack
import pytest

from garage_lite.core.errors import StorageFailed
from garage_lite.core.health.backups import (
    BackupRecord,
    BackupSchedule,
    FailedRun,
    GoodBackup,
    Verification,
)
from garage_lite.core.migrations.backups import backup_secrets
from garage_lite.core.text.message import code_of, value_of, with_code
from garage_lite.services.backup.secret_file import SecretFile, Secrets
from tests.services.backup.world import SimHost

FAILURE = [9, "The backup is incomplete. Too few nodes were reachable."]
VERIFICATION = [8, "The generation from May 1 lacks data.", False]
FOLDER_ROW = [["/usb", 86_400, 5, 7, 3], [7, "/usb", 10, 2000], FAILURE]
GOOD = [7, "/usb", 10, 2000, [b"id"]]
FLAGS = [False, False, None, False, None, "", False]
USB = ["/usb", 86_400, 5, 7, 3, 10, 2000, FAILURE, VERIFICATION, [1, 7, 4, 0], *FLAGS]
FRIEND = ["friend:ben", 3600, 6, None, 0, 0, 0, None, None, [1, 0, 0, 0], *FLAGS]
UNUSED_BY_0_3_0 = [[], None, False, False, [], False, None, False, None, 0, False, [], [], None]
DESTINATIONS = {
    "0.2.0": [[USB, FRIEND]],
    "0.3.0": [[[*each, None, None, [], [], *UNUSED_BY_0_3_0] for each in (USB, FRIEND)], GOOD],
    "0.4.0": [[USB[:10], FRIEND[:3]], GOOD, {}],
}
ONLY_FOLDER = BackupSchedule("/usb", 86_400, 5, 7, 3, 10, 2000, FailedRun(*FAILURE))
FOLDER = ONLY_FOLDER._replace(verification=Verification(*VERIFICATION), retention=(1, 7, 4, 0))
BEN = BackupSchedule("friend:ben", 3600, 6)


def rows_of(folder_row=None, destinations=None):
    named = {"backups": folder_row, "backup destinations": destinations}
    return {name: msgpack.packb([1, *row]) for name, row in named.items() if row is not None}


def load(folder_row=None, destinations=None):
    record = BackupRecord.load(rows_of(folder_row, destinations).get)
    assert BackupRecord.load(record.rows().get) == record
    return record


def test_a_node_without_backups_has_an_empty_record():
    assert load() == load([None, None, None]) == BackupRecord()


def test_the_single_folder_of_0_1_0_becomes_a_destination():
    record = load(FOLDER_ROW)
    assert record == BackupRecord((ONLY_FOLDER,), GoodBackup(7, "/usb", 10, 2000))
    assert record.schedule.is_incomplete and record.schedule.suggests_history


def test_a_backup_of_0_1_0_into_another_folder_does_not_count_for_the_scheduled_one():
    record = load([FOLDER_ROW[0], [8, "/other", 10, 2000], None])
    assert record.destinations == (BackupSchedule("/usb", 86_400, 5, 7, 3),)


@pytest.mark.parametrize("release", DESTINATIONS)
def test_the_destinations_of_a_release_are_kept_and_their_messages_get_codes(release):
    record = load(FOLDER_ROW, DESTINATIONS[release])
    left_out = () if release == "0.2.0" else (b"id",)
    assert record == BackupRecord((FOLDER, BEN), GoodBackup(7, "/usb", 10, 2000, left_out))
    for each in (record, BackupRecord.load(record.rows().get)):
        assert each.schedule.is_incomplete and each.schedule.has_only_older_damage
        assert value_of(each.schedule.failure.message, "problems") == "backup.too_few_nodes"


def test_a_stored_code_counts_and_not_the_wording():
    codes = {FAILURE[1]: {"messageCode": "other", "values": {}}}
    record = load(FOLDER_ROW, [[USB], GOOD, codes])
    assert code_of(record.schedule.failure.message) == "other"


@pytest.mark.parametrize(
    ("folder", "expected"),
    [
        (None, (BEN,)),
        (["/new", 60, 20, None, 4], (BackupSchedule("/new", 60, 20, run=4), BEN)),
        (
            ["/usb", 60, 5, 30, 4],
            (FOLDER._replace(interval_s=60, good_ms=30, run=4, size=1, failure=None), BEN),
        ),
    ],
    ids=["removed", "replaced", "used"],
)
@pytest.mark.parametrize("release", DESTINATIONS)
def test_what_0_1_0_changed_after_a_failed_update_is_kept(release, folder, expected):
    record = load([folder, [30, "/usb", 10, 1], None], DESTINATIONS[release])
    assert record == BackupRecord(expected, GoodBackup(30, "/usb", 10, 1))


def test_a_folder_that_0_1_0_added_joins_the_other_destinations():
    assert load(FOLDER_ROW, [[FRIEND]]).destinations == (BEN, ONLY_FOLDER)


def test_the_destinations_stay_if_the_row_of_the_folder_is_lost():
    assert load(None, DESTINATIONS["0.4.0"]).destinations == (FOLDER, BEN)


@pytest.mark.parametrize("folder_row", [None, b"damaged", msgpack.packb([1, None, None, None])])
def test_the_current_record_does_not_depend_on_the_row_of_the_folder(folder_row):
    failed = FOLDER._replace(failure=FailedRun(9, with_code("Any words", "backup.incomplete")))
    record = BackupRecord((failed, BEN), GoodBackup(7, "/usb", 10, 2000))
    loaded = BackupRecord.load((record.rows() | {"backups": folder_row}).get)
    assert loaded == record and loaded.schedule.is_incomplete


def test_the_row_of_the_folder_is_still_written_for_0_6_0():
    rows = load(FOLDER_ROW, DESTINATIONS["0.4.0"]).rows()
    assert msgpack.unpackb(rows["backups"]) == [1, *FOLDER_ROW]


@pytest.mark.parametrize(
    "rows",
    [
        {"backups": b"damaged"},
        {"backup destinations": b"damaged"},
        rows_of([["/usb"], None, None]),
        rows_of(None, [[["/usb"]]]),
    ],
)
def test_a_damaged_record_does_not_count_as_empty(rows):
    with pytest.raises(StorageFailed):
        BackupRecord.load(rows.get)


def entry_of_0_3_0(passphrase):
    unused = {"is_unconfirmed": False, "access_key_id": None, "secret_access_key": None}
    return {"passphrase": passphrase, **unused}


SECRETS = {
    "/usb": entry_of_0_3_0("new"),
    "friend:ben": entry_of_0_3_0("other"),
    "/usb\0former 0": entry_of_0_3_0("old"),
    "/usb\0former 1": entry_of_0_3_0("oldest"),
}


def secret_file(document):
    host = SimHost()
    host.write("/meta/backup-secrets.json", json.dumps(document).encode())
    return host, SecretFile(host.files, "/meta")


@pytest.mark.parametrize(
    "document", [SECRETS, {"/usb": {"passphrase": "new", "former": ["old", "oldest"]}}]
)
async def test_former_passphrases_are_read_in_both_forms_and_written_as_0_6_0_reads_them(document):
    host, secrets = secret_file(document)
    assert secrets.of("/usb") == Secrets("new", former=("old", "oldest"))
    await secrets.set("friend:ben", Secrets("changed"))
    assert json.loads(host.read("/meta/backup-secrets.json")) == {
        "/usb": {"passphrase": "new"},
        "friend:ben": {"passphrase": "changed"},
        "/usb\0former 0": {"passphrase": "old"},
        "/usb\0former 1": {"passphrase": "oldest"},
    }


def test_converting_the_passphrases_again_changes_nothing():
    once = backup_secrets(SECRETS)
    assert backup_secrets(once) == once != SECRETS


@pytest.mark.parametrize("document", [[SECRETS], SECRETS | {"/usb\0former 1": ["oldest"]}])
async def test_a_damaged_file_of_passphrases_is_set_aside_and_not_overwritten(document):
    host, secrets = secret_file(document)
    await secrets.set("/usb", Secrets("typed again"))
    assert json.loads(host.read("/meta/backup-secrets.json.damaged")) == document
