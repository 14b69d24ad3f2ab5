"""Runs the commands of the manual's backup and recovery pages against real processes."""

import contextlib
import os
import random
import shutil

import pytest

from tests.durability.load import ValidStates, Writer, settle
from tests.services.backup.machine import BUCKET, examples
from tests.waiting import until

COPY_BY_HAND = "A snapshot and a copy of the data directory"
LOST_METADATA = "A single node lost its metadata"


class RecordingWriter(Writer):
    """A writer that also collects every state that its keys have while it runs."""

    def __init__(self, machine):
        owed = {f"busy{number}": ValidStates() for number in range(8)}
        super().__init__("writer", machine.client(), BUCKET, owed)
        self.ever = {key: ValidStates() for key in owed}

    def _change(self, key, state, act):
        self.ever[key].states.add(state)
        super()._change(key, state, act)


@contextlib.contextmanager
def overwrites_and_deletes(machine):
    """Yield a function that checks a restored node against what was written."""
    quiet = {f"quiet{size}": random.Random(size).randbytes(size) for size in (10, 9000, 2_500_000)}
    for key, body in quiet.items():
        machine.call("PUT", key, body)
    writer = RecordingWriter(machine)

    def check():
        assert {key: machine.call("GET", key) for key in quiet} == quiet
        with contextlib.closing(machine.client()) as client:
            allowed = {key: ValidStates(set(owed.states)) for key, owed in writer.ever.items()}
            assert settle(client, BUCKET, allowed) == []
        machine.call("PUT", "afterwards", bytes(5000))

    writer.start()
    try:
        until(lambda: writer.acknowledged > 20)
        before = writer.acknowledged
        yield check
        assert writer.acknowledged > before
    finally:
        writer.stopping.set()
        writer.join()
    assert writer.refused is None


def test_a_backup_made_under_load_restores_on_an_empty_machine(machine):
    identity, settings = machine.cli("node", "id", "-q"), machine.config.read_text()
    with overwrites_and_deletes(machine) as check:
        machine.follow(*examples("durability.md", "Back up a single node"))
        for _ in range(2):
            machine.follow(*examples("backup.md", "Back up"))
            assert "Last good backup:  20" in machine.follow(
                *examples("backup.md", "Scheduled backups")
            )
            assert "intact" in machine.follow(*examples("backup.md", "Verify"))
    in_place, elsewhere, _packaged = examples("backup.md", "Restore")
    machine.wipe()
    assert "intact" in machine.follow(*examples("backup.md", "Verify"))
    for lines in (in_place, examples("recovery.md", LOST_METADATA)[0], elsewhere):
        machine.wipe()
        machine.follow(lines)
        check()
        assert machine.cli("node", "id", "-q") == identity
        assert (machine.config.read_text() == settings) == (lines is not elsewhere)
    machine.stop()
    assert "Sound" in machine.cli("doctor", "--blocks")


def files_of(directory):
    files = (path for path in directory.rglob("*") if path.is_file())
    return {path.relative_to(directory): path.read_bytes() for path in files}


def failing(program, directory):
    """Return an environment in which `program` does its work and then reports a failure."""
    directory.mkdir()
    (directory / program).write_text(f'#!/bin/sh\n{shutil.which(program)} "$@"\nexit 1\n')
    (directory / program).chmod(0o755)
    return {**os.environ, "PATH": f"{directory}:{os.environ['PATH']}"}


def test_a_second_snapshot_and_copy_restore_and_leave_the_first_whole(machine, tmp_path):
    settings = machine.config.read_text()
    (lines,) = examples("backup.md", COPY_BY_HAND)
    machine.call("PUT", "quiet9000", bytes(8000))
    machine.follow(lines)
    first = files_of(machine.usb / "copy")
    for program in ("cp", "find", "sync"):
        with pytest.raises(AssertionError, match="meta snapshot"):
            machine.follow(lines, failing(program, tmp_path / program))
        assert files_of(machine.usb / "copy") == first
    with overwrites_and_deletes(machine) as check:
        machine.follow(lines)
    assert files_of(machine.usb / "copy.~1~") == first
    assert sorted(path.name for path in machine.usb.iterdir()) == ["copy", "copy.~1~"]
    assert "Snapshot block hold" in machine.cli("worker", "list")
    machine.wipe()
    machine.config.write_text(settings)
    machine.follow(examples("recovery.md", LOST_METADATA)[1])
    check()
