"""The migrations of the other records. Each old form has the fields that its release wrote."""

import copy

import pytest

from garage_lite.core.codec import encode
from garage_lite.core.health.events import read_events
from garage_lite.core.migrations.console import audit_entry, with_audit_details, wizard_drafts
from garage_lite.core.migrations.dynamic_dns import dynamic_dns
from garage_lite.core.migrations.jobs import bucket_job, import_record
from garage_lite.core.migrations.losses import losses_state
from garage_lite.core.migrations.messages import with_sentence_code
from garage_lite.core.sync.recovery import RecoveryProgress
from garage_lite.core.text.message import code_of, value_of, with_code

SAME_CONTENT = "The same content was already here, and keeps its own time and metadata."
AT_THE_START = {"created_ms": 5000, "created_clock": 5_000_000}


def converted(migrate, stored):
    """Also check that the argument is not changed, and that a second pass changes nothing."""
    before = copy.copy(stored), repr(stored)
    result = migrate(stored)
    assert (stored, repr(stored)) == before and migrate(result) == result
    return result


@pytest.mark.parametrize(
    ("drafts", "more"),
    [({"path": "/disk"}, "yes"), ({"path": "/disk", "more": ""}, ""), ({"backup": ""}, None)],
)
def test_an_owner_who_chose_a_disk_in_0_3_0_stays_on_the_long_path(drafts, more):
    assert converted(wizard_drafts, drafts).get("more") == more


def test_an_audit_entry_of_0_1_0_is_the_administrator_s_and_gets_names():
    stored = {"at": 1, "address": "::1", "action": "DeleteKey", "about": "GK1", "status": 200}

    def migrate(entry):
        return with_audit_details(audit_entry(entry), lambda *asked: {"asked": asked})

    details = {"asked": ("DeleteKey", {"id": "GK1"})}
    assert converted(migrate, stored) == stored | {"account": "admin", "details": details}
    current = stored | {"account": "ada", "details": {}}
    assert converted(migrate, current) == current


def dns_of_0_2_0(server="https://members.dyndns.org/nic/update", **fields):
    record = {"ipv4": "", "ipv6": "", "updated_ms": 0, "error": "", "is_stopped": False}
    record |= {"failures": 0, "failing_since_ms": 0, "failed_ms": 0, "pause_ms": 0}
    return {"settings": {"protocol": "dyndns2", "server": server}, "record": record | fields}


@pytest.mark.parametrize(
    ("error", "is_resumed"),
    [
        ("The update server responds with HTTP status 404. Check its address.", True),
        ("The provider refuses the user name or the password.", True),
        ("The provider does not accept updates from this program.", True),
        ("The provider does not know this name in this account.", False),
    ],
)
def test_dynamic_dns_resumes_after_a_stop_of_0_2_0_that_may_have_passed(error, is_resumed):
    record = converted(dynamic_dns, dns_of_0_2_0(error=error, is_stopped=True))["record"]
    assert (record["is_stopped"], record["may_differ"]) == (not is_resumed, is_resumed)


@pytest.mark.parametrize(
    ("host", "ipv6", "is_sent"),
    [
        ("api.dynu.com", "2001:db8::1", True),
        ("API.Dynu.com.:443", "2001:db8::1", True),
        ("api.dynu.com", "", False),
        ("notdynu.com", "2001:db8::1", False),
        ("api.dynu.com.example.org", "2001:db8::1", False),
    ],
)
def test_only_dynu_gets_the_ipv6_address_of_0_2_0_again(host, ipv6, is_sent):
    stored = dns_of_0_2_0(f"https://{host}/nic/update", ipv6=ipv6)
    assert converted(dynamic_dns, stored)["record"]["may_differ"] is is_sent


def test_a_later_stop_of_dynamic_dns_stays():
    stored = dns_of_0_2_0(error="HTTP status 404", is_stopped=True, may_differ=False)
    without_defaults = {name: value for name, value in stored["record"].items() if value}
    for each in (stored, stored | {"record": without_defaults}):
        assert converted(dynamic_dns, each) == each


def job_with(position, kind="backup restore"):
    return {"kind": kind, "started_ms": 5000, "request": {"bucket": "b", "position": position}}


def test_a_restore_of_0_4_0_is_confirmed_at_its_start():
    expected = job_with({"after": "61", "confirmed": AT_THE_START})
    assert converted(bucket_job, job_with({"after": "61"})) == expected
    later = job_with({"confirmed": {"created_ms": 1, "created_clock": 2}})
    for each in (later, job_with({"after": "61"}, kind="restore")):
        assert converted(bucket_job, each) == each


def test_an_import_of_0_3_0_is_confirmed_at_its_start_and_its_note_gets_a_code():
    notes = [{"bucket": "b", "key": "k", "message": t, "count": 2} for t in (SAME_CONTENT, "x")]
    stored = {"started_ms": 5000, "report": {"notes": notes, "transferred_bytes": 1}}
    record = converted(import_record, stored)
    assert record == stored | {"confirmation": AT_THE_START}
    codes = [code_of(each["message"]) for each in record["report"]["notes"]]
    assert codes == ["import.same_content", None]
    later = stored | {"confirmation": {"created_ms": 1, "created_clock": 2}}
    assert converted(import_record, later) == later


def test_the_losses_of_0_3_0_get_the_code_of_the_last_recovery():
    code = {"messageCode": "recovery.from_backup", "values": {"address": "/usb"}}
    for recovery, expected in ((None, None), ([7, "backup: /usb"], [7, "backup: /usb", code])):
        fields = converted(losses_state, [["a"], ["b"], recovery, ["c"], ["d"], [0, []]])
        assert fields == [["a"], ["b"], expected, ["c"], ["d"], [0, []], []]


@pytest.mark.parametrize("migrate", [dynamic_dns, bucket_job, import_record])
@pytest.mark.parametrize(
    "damaged",
    [
        None,
        [1],
        {"settings": 1, "record": [], "kind": "backup restore", "started_ms": "x", "request": 1},
        {"settings": {"server": ""}, "record": {"error": 1}, "report": {"notes": [1, {}]}},
    ],
)
def test_a_damaged_record_is_left_for_its_owner_to_report(migrate, damaged):
    assert converted(migrate, damaged) == damaged


@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("it was offline for too long, according to node 1", "recovery.missed_collection"),
        ("its metadata is new or out of date, according to node 1", "recovery.out_of_date"),
        ("the node started with its metadata on a read-only file system", "metadata.read_only"),
        ("Connect and mount it, or pass --force to start a new backup.", "backup.needs_force"),
        ("storage limit reached: node a may store at most 1 GB. Wait.", "disk.storage_limit"),
        ("The node is shutting down.", None),
        (with_code("backup: x", "other"), "other"),
    ],
)
def test_the_reason_of_a_stored_event_gets_its_code(text, code):
    (event,) = read_events([[1, "begun", "backup_failed", "ab", {"path": "/usb", "reason": text}]])
    reason = event.about.detail["reason"]
    assert (reason, code_of(reason)) == (text, code)


def test_a_recovery_from_a_backup_gets_its_address():
    assert value_of(with_sentence_code("backup: /mnt/usb"), "address") == "/mnt/usb"


def test_the_reason_of_a_stored_recovery_gets_its_code():
    row = encode(1, ["it was offline for too long, according to node 1", True, [], []])
    assert code_of(RecoveryProgress.decode(row).reason) == "recovery.missed_collection"


@pytest.mark.parametrize("code", ["recovery.missed_collection", "recovery.out_of_date"])
def test_a_reworded_reason_of_a_recovery_is_known_after_a_restart(code):
    stored = RecoveryProgress(with_code("Any words", code), stale=True).encode()
    assert code_of(RecoveryProgress.decode(stored).reason) == code


def test_a_recovery_that_was_stored_with_its_code_is_read():
    code = {"messageCode": "recovery.out_of_date", "values": {}}
    progress = RecoveryProgress.decode(encode(1, ["Any words", True, [], [], code]))
    assert (progress.reason, code_of(progress.reason)) == ("Any words", "recovery.out_of_date")
