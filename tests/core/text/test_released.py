"""Tests that the sentences of the releases get their codes, and that other words keep theirs."""

import pytest

from garage_lite.core.codec import encode
from garage_lite.core.errors import STORAGE_LIMIT_REACHED
from garage_lite.core.sync.recovery import RecoveryProgress
from garage_lite.core.text.coded import code_json, code_of, coded, value_of, with_code
from garage_lite.core.text.released import received, recognizable
from garage_lite.core.wire.mux import CHUNK_BYTES_MAX, pack_error, unpack_error


@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("it was offline for too long, according to node 1", "recovery.missed_collection"),
        ("its metadata is new or out of date, according to node 1", "recovery.out_of_date"),
        ("Connect and mount it, or pass --force to start a new backup.", "backup.needs_force"),
        ("storage limit reached: node a may store at most 1 GB. Wait.", STORAGE_LIMIT_REACHED),
        ("The same content was already here, and keeps its own time.", "import.same_content"),
        ("The node is shutting down.", None),
    ],
)
def test_a_sentence_that_a_release_stored_gets_its_code(text, code):
    message = received(text)
    assert (message, code_of(message)) == (text, code)
    assert recognizable(message) == text


def test_a_recovery_from_a_backup_gets_its_address():
    assert value_of(received("backup: /mnt/usb"), "address") == "/mnt/usb"


def test_a_code_that_came_with_the_text_counts():
    assert code_of(received("backup: x", code_json(with_code("", "other")))) == "other"


@pytest.mark.parametrize("code", ["recovery.missed_collection", "recovery.out_of_date"])
def test_a_reworded_reason_of_a_recovery_is_known_after_a_restart(code):
    stored = RecoveryProgress(with_code("Any words", code), stale=True).encode()
    assert code_of(RecoveryProgress.decode(stored).reason) == code


def test_a_recovery_that_was_stored_with_its_code_is_read():
    code = {"messageCode": "recovery.out_of_date", "values": {}}
    progress = RecoveryProgress.decode(encode(1, ["Any words", True, [], [], code]))
    assert (progress.reason, code_of(progress.reason)) == ("Any words", "recovery.out_of_date")


def test_a_reworded_error_keeps_its_code_between_nodes():
    sent = coded("job.failed", "Any words: {why}", why=with_code("More", STORAGE_LIMIT_REACHED))
    assert code_json(unpack_error(pack_error("DiskFull", sent)).message) == code_json(sent)


def test_a_code_that_does_not_fit_is_left_out():
    sent = with_code("Any words", "large", **{f"value{n}": "x" * 1000 for n in range(100)})
    assert len(packed := pack_error("Error", sent)) <= CHUNK_BYTES_MAX
    assert unpack_error(packed).message == "Any words"
