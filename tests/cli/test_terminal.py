"""Tests for output to a terminal and to a pipe, and for how an interrupted command exits."""

from __future__ import annotations

import io
import os
import pty
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from garage_lite.cli import INTERRUPTED, main
from garage_lite.cli.shell.terminal import print_error, print_warning
from tests.cli.conftest import SECRET, Cli, FakeNode
from tests.cli.sample_output import KEY_ID


class _Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def terminal(monkeypatch: pytest.MonkeyPatch) -> _Terminal:
    """Replace stdout and stderr with a fake terminal until the test ends."""
    made = _Terminal()
    monkeypatch.setattr(sys, "stdout", made)
    monkeypatch.setattr(sys, "stderr", made)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    return made


def test_colours_on_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    told = terminal(monkeypatch)
    print_error("no")
    print_warning("hot")
    assert told.getvalue() == "\x1b[1;31mError:\x1b[0m no\n\n\x1b[1;33mWARNING:\x1b[0m hot\n"


@pytest.mark.parametrize("setting", [("NO_COLOR", "1"), ("NO_COLOR", "no"), ("TERM", "dumb")])
def test_no_colours(monkeypatch: pytest.MonkeyPatch, setting: tuple[str, str]) -> None:
    told = terminal(monkeypatch)
    monkeypatch.setenv(*setting)
    print_error("no")
    assert told.getvalue() == "Error: no\n"


def test_no_colours_in_a_pipe(capsys: pytest.CaptureFixture[str]) -> None:
    print_warning("hot")
    assert capsys.readouterr().out == "\nWARNING: hot\n"


def test_an_error_on_a_real_terminal() -> None:
    master, slave = pty.openpty()
    done = subprocess.run(
        [sys.executable, "-m", "garage_lite", "nothing"],
        stdin=slave,
        stdout=slave,
        stderr=slave,
        env={"PATH": os.environ["PATH"], "TERM": "xterm"},
        timeout=30,
        cwd=Path(__file__).parent.parent.parent,
    )
    os.close(slave)
    with os.fdopen(master, "rb") as told:
        assert done.returncode == 1
        assert told.read1().startswith(b"\x1b[1;31mError:\x1b[0m unknown command 'nothing'")


def test_a_reader_that_leaves_in_the_middle(node: FakeNode) -> None:
    """The reader closes the pipe early, with more output left than the pipe and buffers hold."""
    row = {"name": "n" * 1000, "created": None, "expiration": None, "expired": False}
    node.answers["ListKeys"] = [{"id": KEY_ID, **row}] * 1000
    command = [sys.executable, "-m", "garage_lite", "-h", str(node.peer), "-s", SECRET]
    with subprocess.Popen(
        [*command, "key", "list"], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as process:
        assert process.stdout is not None and process.stderr is not None
        assert process.stdout.readline().startswith(b"ID ")
        process.stdout.close()
        assert process.stderr.read() == b""
        assert process.wait(30) == 1


@pytest.mark.usefixtures("interruptible")
def test_ctrl_c(node: FakeNode, capsys: pytest.CaptureFixture[str]) -> None:
    def interrupted(_: object) -> None:
        os.kill(os.getpid(), signal.SIGINT)

    node.answers["ListKeys"] = interrupted
    assert main(["-h", str(node.peer), "-s", SECRET, "key", "list"]) == INTERRUPTED
    assert capsys.readouterr() == ("", "")


Told = tuple[int, list[str], str]
"""Exit code, stdout lines after the first, and stderr."""


def worker(number: int, name: str, **more: object) -> dict[str, object]:
    still = {"progress": None, "queueLength": None, "errors": 0}
    return {"id": number, "name": name, "state": "busy", **still, **more}


def follow(node: FakeNode, cli: Cli, line: str, *polls: list[dict[str, object]]) -> Told:
    """Follow a repair while the node responds to ListWorkers with each of `polls` in turn."""
    answers = iter(polls)
    node.answers["ListWorkers"] = lambda _: {"success": {node.id: next(answers)}, "error": {}}
    node.answers["LaunchRepairOperation"] = {"success": {node.id: None}, "error": {}}
    code, out, err = cli("repair", "--yes", "--follow", *line.split())
    assert next(answers, None) is None, "asked too seldom"
    launched, *rest = out.splitlines()
    assert launched == f"{node.id[:16]}  Repair launched"
    return code, [one.replace(node.id[:16], "ID") for one in rest], err


@pytest.fixture
def fast(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("garage_lite.cli.remote.maintenance.POLL_SECONDS", 0)


@pytest.mark.usefixtures("fast")
def test_a_repair_is_followed_to_its_end(node: FakeNode, cli: Cli) -> None:
    old = worker(1, "Block repair worker", state="done", errors=7)
    new = worker(2, "Block repair worker", progress="50%", queueLength=3)
    done = {**new, "state": "done"}
    assert follow(node, cli, "blocks", [old], [old, new], [old, done]) == (
        0,
        ["ID  Repair finished"],
        "",
    )
    stopped = {**done, "errors": 1, "progress": "incomplete"}
    code, (line,), _ = follow(node, cli, "blocks", [old], [old, stopped])
    assert code == 1 and "Repair stopped early" in line
    failed = {**done, "errors": 2}
    assert follow(node, cli, "blocks", [old], [old, failed]) == (
        1,
        ["ID  Repair finished with 2 errors"],
        "Error: The repair failed on 1 node\n",
    )
    code, rest, _ = follow(node, cli, "blocks", [old], [old, new], [old])
    assert (code, rest) == (
        1,
        ["ID  Error: the node no longer knows this repair. Was it restarted?"],
    )


@pytest.mark.usefixtures("fast")
def test_a_terminal_sees_how_it_goes(
    node: FakeNode, cli: Cli, monkeypatch: pytest.MonkeyPatch
) -> None:
    shown: list[str] = []
    monkeypatch.setattr(
        "garage_lite.cli.shell.progress.ProgressLine.show", lambda _, text: shown.append(text)
    )
    polls: list[list[dict[str, object]]] = [
        [],
        [worker(2, "Block repair worker", progress="50%", queueLength=3)],
        [worker(2, "Block repair worker", errors=1)],
        [worker(2, "Block repair worker")],
        [worker(2, "Block repair worker", state="done")],
    ]
    follow(node, cli, "blocks", *polls)
    start = f"Block repair worker on {node.id[:8]}: "
    assert shown == [f"{start}50%, 3 queued", f"{start}1 error", f"{start}working"]


@pytest.mark.usefixtures("interruptible")
def test_ctrl_c_leaves_the_repair_alone(node: FakeNode, cli: Cli) -> None:
    polls = iter([False, True])

    def workers(_: object) -> object:
        if next(polls):
            os.kill(os.getpid(), signal.SIGINT)
        return {"success": {node.id: []}, "error": {}}

    node.answers["ListWorkers"] = workers
    node.answers["LaunchRepairOperation"] = {"success": {node.id: None}, "error": {}}
    code, _, err = cli("repair", "--yes", "blocks", "-f")
    assert code == INTERRUPTED
    assert err == "The repair continues in the background; see `garage-lite worker list`.\n"


@pytest.mark.usefixtures("fast")
def test_a_scrub_is_followed_although_its_worker_was_there(node: FakeNode, cli: Cli) -> None:
    idle = [worker(1, "Block scrub worker", state="idle", errors=3)]
    busy = [worker(1, "Block scrub worker", state={"throttled": {"durationSecs": 1}}, errors=3)]
    finished = (0, ["ID  Repair finished"], "")
    assert follow(node, cli, "scrub start", idle, idle, busy, busy, idle) == finished
    assert follow(node, cli, "scrub start", idle, idle, idle, idle) == finished


@pytest.mark.usefixtures("fast")
def test_a_repair_that_left_work_undone_is_not_called_finished(node: FakeNode, cli: Cli) -> None:
    for line, name in (("scrub start", "Block scrub worker"), ("tables", "Table sync worker")):
        idle = [worker(1, name, state="idle", undone="something")]
        assert follow(node, cli, line, *[idle] * 4)[:2] == (1, ["ID  Repair incomplete: something"])
    paused = worker(1, "version repair worker", state="idle", freeform=["metadata may be missing"])
    code, (text,), _ = follow(node, cli, "versions", [], [paused])
    assert code == 1 and "incomplete" in text and "metadata may be missing" in text


@pytest.mark.usefixtures("fast")
def test_neither_a_job_nor_a_wait_ends_the_following(node: FakeNode, cli: Cli) -> None:
    repair, job = worker(1, "Block repair worker"), worker(2, "Bucket purge", state="done")
    assert follow(node, cli, "blocks", [], [repair, job], [repair | {"state": "done"}])[0] == 0
    idle = worker(1, "Block scrub worker", state="idle")
    indexing = [idle | {"progress": "0.00%"}]
    assert follow(node, cli, "scrub start", [idle], *[indexing] * 4, [idle])[0] == 0


@pytest.mark.parametrize(("verb", "is_removed"), [("run", True), ("verify", False)])
def test_a_backup_job_without_a_result_is_no_success(
    node: FakeNode, cli: Cli, verb: str, is_removed: bool
) -> None:
    earlier = {"at": "2026-01-01T00:00:00Z", "isSample": False, "error": None}
    shown = {"destination": "friend:bob", "progress": None, "lastVerification": earlier}
    shown |= {"pausedAt": None, "isRunRequested": False, "isVerificationRequested": False}
    requested = {"isRunRequested" if verb == "run" else "isVerificationRequested": True}
    started = {"destinations": [shown | requested | {"state": "waiting"}]}
    node.answers["StartBackup"] = node.answers["VerifyBackup"] = started
    node.answers["GetBackupStatus"] = {
        "destinations": [] if is_removed else [shown | {"state": "idle"}]
    }
    code, out, err = cli("backup", verb, "friend:bob")
    assert (code, out) == (1, "") and "canceled" in err
