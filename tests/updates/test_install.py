"""Tests installing the files of an update, with a power failure after every disk operation."""

from __future__ import annotations

import errno
from collections.abc import Iterator

import pytest

from garage_lite.core.errors import UpdateRefused
from garage_lite.core.limits import MIB
from garage_lite.updates.install import SPARE_BYTES, Installation
from garage_lite.updates.plan import (
    TRIES_MAX,
    StartupAction,
    UpdateRecord,
    UpdateStage,
    decode,
    encode,
    startup_action,
)
from tests.sim.harness.files import SimFiles
from tests.updates.installation import NEW, OLD, PATH, PRODUCT, box, content

VERSIONS = {OLD: "0.1.0", NEW: "0.2.0"}


def take(place: Installation, data: bytes = NEW) -> None:
    taking = place.start_download(PRODUCT, "0.2.0")
    try:
        for start in range(0, len(data), 3000):
            taking.write(data[start : start + 3000])
        taking.finish()
    finally:
        taking.close()


def started(files: SimFiles, works: bool = True) -> str:
    """Follow the startup steps of updates/launcher.py, and return the version that runs."""
    place = Installation(files, PATH)
    version = VERSIONS[content(files)]
    record = place.record()
    match startup_action(record, version):
        case StartupAction.RUN_CURRENT:
            return version
        case StartupAction.CLEAN_UP:
            place.clear()
            return version
        case StartupAction.GIVE_UP:
            assert record is not None
            place.write_record(record.failed("interrupted"))
            return version
        case step:
            assert record is not None
            if step is StartupAction.TRY:
                record = record.tried()
                place.write_record(record)
            assert content(files, place.path(record.version)) == NEW
            if not works:
                place.write_record(record.failed("it ended"))
                return version
            place.write_record(record.works())
            place.promote(record.version)
            return record.version


def updated(files: SimFiles, works: bool) -> None:
    place = Installation(files, PATH)
    take(place)
    place.create_record(UpdateRecord("0.2.0"))
    assert started(files, works) == ("0.2.0" if works else "0.1.0")


@pytest.mark.parametrize("works", [True, False])
def test_a_power_cut_leaves_a_whole_program(works: bool) -> None:
    """At every point, the program's path holds a complete version, and the next start resumes."""
    files = box()
    updated(files, works)
    ends = set()
    for crash in files.crashes(seed=1, variants=30):
        assert content(crash.files) in VERSIONS, crash.kind
        running = started(crash.files, works)
        assert running == started(crash.files, works), crash.kind
        assert works or content(crash.files) == OLD, crash.kind
        ends.add(running)
    assert ends == ({"0.1.0", "0.2.0"} if works else {"0.1.0"})


def test_the_old_version_is_kept_and_nothing_else() -> None:
    files = box()
    updated(files, works=True)
    assert content(files) == NEW and content(files, f"{PATH}.old") == OLD
    assert files.names("/bin") == ["garage-lite", "garage-lite.old", "garage-lite.update-0.2.0"]


@pytest.mark.parametrize(
    ("data", "told"),
    [
        (NEW[:-1], "is incomplete"),
        (NEW + b"!", "is larger"),
        (NEW[:-1] + b"?", "does not match its signature"),
    ],
)
def test_wrong_bytes_leave_nothing_behind(data: bytes, told: str) -> None:
    files = box()
    with pytest.raises(UpdateRefused, match=told):
        take(Installation(files, PATH), data)
    assert files.paths() == [PATH] and content(files) == OLD


def test_a_full_disk_is_told_before_and_during() -> None:
    files = box(capacity=len(OLD) + MIB)
    with pytest.raises(UpdateRefused, match="needs 17 MiB in /bin, but only 1 MiB is free"):
        take(Installation(files, PATH))
    files = box(capacity=len(OLD) + len(NEW) + SPARE_BYTES)
    files.fail_nth(1, errno.ENOSPC, only="write")  # another process used up the space first
    with pytest.raises(UpdateRefused, match="is full; nothing was changed"):
        take(Installation(files, PATH))
    files.fail_if(None)
    assert files.paths() == [PATH] and started(files) == "0.1.0"


def test_a_failing_disk_never_harms_the_program() -> None:
    """Each call fails once, in turn."""
    for nth in failures():
        files = box()
        files.fail_nth(nth, errno.EIO)
        try:
            updated(files, works=True)
        except OSError:
            files.fail_if(None)
            assert content(files) in VERSIONS
            assert started(files) in VERSIONS.values()


def failures() -> Iterator[int]:
    """Yield the index of every file system call that an update makes."""
    files = box()
    updated(files, works=True)
    assert files.calls > 40
    yield from range(files.calls)


def test_a_record_fits_its_sector_whatever_failed() -> None:
    for why in ("", "plain " * 100, "\N{SNOWMAN}" * 300, '"' * 300):
        record = UpdateRecord("0.2.0", UpdateStage.TRIED, 1).failed(why)
        data = encode(record)
        assert len(data) == 512
        found = decode(data)
        assert found is not None and why.startswith(found.why) and found.stage is UpdateStage.FAILED
    assert decode(b"") is None and decode(b"[]") is None and decode(b'{"stage": "no"}') is None


def test_a_trial_is_not_repeated_for_ever() -> None:
    record = UpdateRecord("0.2.0")
    for _ in range(TRIES_MAX):
        assert startup_action(record, "0.1.0") is StartupAction.TRY
        record = record.tried()
    assert startup_action(record, "0.1.0") is StartupAction.GIVE_UP
    assert startup_action(record.untried(), "0.1.0") is StartupAction.TRY
    assert startup_action(record.works(), "0.1.0") is StartupAction.RUN_NEW
    assert startup_action(record.works(), "0.2.0") is StartupAction.CLEAN_UP
    assert startup_action(record.failed("it ended"), "0.1.0") is StartupAction.RUN_CURRENT
