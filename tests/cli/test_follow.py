"""Tests for following a job: Ctrl-C, a node that fails meanwhile, and the --ca-cert file."""

import io
import json
import os
import signal

import pytest

from garage_lite.cli import INTERRUPTED
from garage_lite.core.wire.mux import PeerFailed

TIME = "2026-01-01T00:00:00.000Z"
RUNNING = {"id": "1", "state": "running", "startedAt": TIME}
COUNTS = {"done": 0, "doneBytes": 0, "total": None, "failed": 0, "conflicts": 0}
IMPORT = RUNNING | {"url": "http://source", "buckets": [], "counts": COUNTS}
IMPORT |= dict.fromkeys(("retrying", "bytesPerSecond", "secondsLeft"))
BUCKET_JOB = RUNNING | {"bucketId": "b", "preview": False, "warnings": [], "prefix": ""}
BUCKET_JOB |= {"to": TIME, "after": TIME, "before": None, "examined": 0, "failed": 0}
BUCKET_JOB |= {"restored": {"objects": 0}, "deleted": {"objects": 0}}

pytestmark = pytest.mark.usefixtures("interruptible")


def ctrl_c():
    os.kill(os.getpid(), signal.SIGINT)
    return []


def shutting_down():
    raise PeerFailed("ServiceUnavailable", "The {node} is shutting down.", 503)


@pytest.mark.parametrize(
    ("poll", "code", "message"),
    [
        (ctrl_c, INTERRUPTED, "To stop it, run: garage-lite import-status --cancel\n"),
        (shutting_down, 1, "The {node} is shutting down. A node that restarts resumes it."),
        (list, 1, "cannot be followed: The node no longer knows this import. A node that"),
    ],
)
def test_an_import_that_is_not_followed_to_its_end_continues(node, cli, poll, code, message):
    polls = iter([lambda: [IMPORT], lambda: [IMPORT], poll])
    node.answers |= {"ListImports": lambda _: next(polls)(), "GetImport": IMPORT}
    found, _, err = cli("import-status")
    assert found == code and message in err
    assert "CancelImport" not in dict(node.asked)


def test_ctrl_c_leaves_a_restore_running(node, cli):
    node.answers |= {"GetBucketInfo": {"id": "b"}, "RestoreBucket": BUCKET_JOB}
    node.answers["ListBucketRestores"] = lambda _: ctrl_c()
    code, _, err = cli("bucket", "restore", "a b", "--to", TIME, "--yes")
    assert code == INTERRUPTED
    assert err.endswith("To stop it, run: garage-lite bucket restore-status 'a b' --cancel\n")
    assert "CancelBucketRestore" not in dict(node.asked)


def test_a_job_that_fails_still_prints_its_report_as_json(node, cli):
    tally = {"objects": 0, "bytes": 0, "examples": []}
    ended = BUCKET_JOB | {"state": "failed", "error": "Full.", "failures": [], "unchanged": 0}
    ended |= dict.fromkeys(("restored", "deleted", "versions", "deleteMarkers", "uploads"), tally)
    ended |= {"accessKeyId": None, "writers": []}
    node.answers |= {"GetBucketInfo": {"id": "b"}, "ListBucketRestores": [ended]}
    node.answers |= {"RestoreBucket": ended, "PreviewBucketPurge": ended}
    for words in ("restore", "--to", TIME), ("restore-status",), ("purge-writes", "--after", TIME):
        code, out, err = cli("bucket", *words, "b", "--json")
        assert (code, json.loads(out)) == (1, ended) and "Full." in err


def test_the_question_for_a_key_stays_out_of_the_json(node, cli, monkeypatch):
    monkeypatch.setenv("SOURCE_SECRET_ACCESS_KEY", "secret")
    monkeypatch.setattr("sys.stdin", io.StringIO("typed\n"))
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    node.answers["StartImport"] = IMPORT
    code, out, err = cli("import", "http://source", "--detach", "--json")
    assert (code, json.loads(out), err) == (0, IMPORT, "The source's access key ID: ")
    assert node.last("StartImport")["accessKeyId"] == "typed"


def test_ctrl_c_stops_a_purge(node, cli):
    node.answers |= {"GetBucketInfo": {"id": "b"}, "PurgeBucketWrites": BUCKET_JOB}
    node.answers |= {"ListBucketPurges": lambda _: ctrl_c(), "CancelBucketPurge": BUCKET_JOB}
    code, _, err = cli("bucket", "purge-writes", "b", "--after", TIME, "--all-keys", "--yes")
    assert code == INTERRUPTED
    assert err == "\nThe job was stopped. Run the command again to finish it.\n"
    assert node.last("CancelBucketPurge") == {"bucketId": "b", "id": "1"}


@pytest.mark.parametrize("command", [("import", "http://source"), ("mirror", "set", "m")])
def test_a_file_that_is_no_certificate_is_refused(node, cli, tmp_path, command):
    (tmp_path / "text").write_text("no certificate")
    (tmp_path / "large").write_text("-----BEGIN CERTIFICATE-----" + "x" * 65536)
    for name, cause in ("text", "not a PEM"), ("large", "at most 64 KiB"), ("none", "No such file"):
        code, _, err = cli(*command, "--ca-cert", str(tmp_path / name))
        assert code == 1 and str(tmp_path / name) in err and cause in err
    assert not node.asked
