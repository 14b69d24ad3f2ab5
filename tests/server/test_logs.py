"""Tests that each log event is one line in every format, and that lines cannot be forged."""

from __future__ import annotations

import contextlib
import errno
import io
import json
import logging
import re
import socket
import sys
from pathlib import Path

import pytest

from garage_lite import logs
from garage_lite.logs import (
    BATCH_LINES,
    BatchingHandler,
    JournaldFormat,
    JsonFormat,
    LineFormat,
    PlainFormat,
    batching_handler,
    handler_for,
    levels,
    set_up,
)
from garage_lite.system import is_journal

DEBUG, INFO, WARNING = logging.DEBUG, logging.INFO, logging.WARNING


def record(message: str, level: int = INFO, **extra: object) -> logging.LogRecord:
    made = logging.LogRecord("garage_lite.core.rpc", level, "f", 1, message, None, None)
    made.created = 1_795_000_000.123456
    vars(made).update(extra)
    return made


def test_a_line_for_people() -> None:
    line = LineFormat(colour=False).format(record("listening"))
    assert line == "2026-11-18T11:06:40.123456Z  INFO core.rpc: listening"
    assert "\x1b[33m WARN\x1b[0m" in LineFormat(colour=True).format(record("x", WARNING))


def test_journald_and_json() -> None:
    assert JournaldFormat().format(record("x", logging.ERROR)) == "<3>core.rpc: x"
    event = json.loads(JsonFormat().format(record("two\nlines", bucket="b", size=3, odd={1})))
    assert event == {
        "timestamp": "2026-11-18T11:06:40.123456Z",
        "level": "INFO",
        "target": "core.rpc",
        "message": "two\nlines",
        "bucket": "b",
        "size": 3,
        "odd": "{1}",
    }


@pytest.mark.parametrize("nasty", ["a\nb", "a\r\nb", "\x1b[31m", "\x9b", "a\x00b", "\x7f"])
def test_nobody_forges_a_line(nasty: str) -> None:
    line = LineFormat(colour=False).format(record(nasty))
    assert not re.search(r"[\x00-\x1f\x7f-\x9f]", line)


@pytest.mark.parametrize("form", [LineFormat(colour=False), JournaldFormat(), JsonFormat()])
def test_no_format_has_a_unicode_line_break_or_reverses_the_text(form: PlainFormat) -> None:
    nasty = "é\u2028\u2029\x85\x9b\u202e\u2066"
    for line in (form.format(record(nasty)), form.line(0, "INFO", "a", nasty)):
        assert line.isprintable() and "é\\u2028" in line
    assert json.loads(JsonFormat().format(record(nasty)))["message"] == nasty


@pytest.mark.parametrize("filler", ["𝄞", "\x01", "\udcff"])
def test_journald_never_has_to_split_a_line(filler: str) -> None:
    line = JournaldFormat().format(record(f"start{filler * 20_000}end"))
    assert len(line.encode()) < 48 * 1024 and "start" in line and line.endswith("end")


def test_an_exception_stays_on_its_line() -> None:
    try:
        raise ValueError("why\nnot")
    except ValueError:
        made = record("failed")
        made.exc_info = sys.exc_info()
    line = LineFormat(colour=False).format(made)
    assert "\n" not in line and "ValueError: why" in line
    assert "ValueError: why\nnot" in json.loads(JsonFormat().format(made))["exception"]


@pytest.mark.parametrize(
    ("environ", "expected"),
    [
        ({}, {"garage_lite": INFO}),
        ({"RUST_LOG": "debug"}, {"garage_lite": DEBUG}),
        ({"RUST_LOG": "netapp=warn,garage=debug"}, {"garage_lite": DEBUG}),
        ({"RUST_LOG": "debug", "GARAGE_LITE_LOG": "warn"}, {"garage_lite": WARNING}),
        (
            {"GARAGE_LITE_LOG": "warn, core.cluster=TRACE"},
            {"garage_lite": WARNING, "garage_lite.core.cluster": DEBUG},
        ),
        (
            {"RUST_LOG": "warn,garage_lite::web::s3=debug"},
            {"garage_lite": WARNING, "garage_lite.web.s3": DEBUG},
        ),
        ({"GARAGE_LITE_LOG": "nonsense,=,x=y"}, {"garage_lite": INFO}),
    ],
)
def test_levels(environ: dict[str, str], expected: dict[str, int]) -> None:
    found = levels(environ)
    assert {name: found[name] for name in expected} == expected


def test_a_module_has_the_same_target_in_every_format():
    event = (0, "INFO", "server.listeners", "listening")
    assert JournaldFormat().line(*event) == "<6>server.listeners: listening"
    assert json.loads(JsonFormat().line(*event)) == {
        "timestamp": "1970-01-01T00:00:00.000000Z",
        "level": "INFO",
        "target": "server.listeners",
        "message": "listening",
    }


@pytest.mark.parametrize(
    ("environ", "form"),
    [
        ({}, LineFormat),
        ({"GARAGE_LOG_FORMAT": "JSON"}, JsonFormat),
        ({"GARAGE_LOG_FORMAT": "json", "GARAGE_LOG_TO_JOURNALD": "1"}, JournaldFormat),
        ({"GARAGE_LOG_TO_JOURNALD": "false"}, LineFormat),
    ],
)
def test_set_up(environ: dict[str, str], form: type, monkeypatch: pytest.MonkeyPatch) -> None:
    root, own = logging.getLogger(), logging.getLogger("garage_lite")
    before = root.handlers[:], root.level, own.level
    try:
        set_up(environ)
        (handler,) = root.handlers
        assert type(handler.formatter) is form
        assert logging.getLogger("garage_lite.core").isEnabledFor(INFO)
        assert not logging.getLogger("somebody.else").isEnabledFor(INFO)
    finally:
        root.handlers[:] = before[0]
        root.setLevel(before[1])
        own.setLevel(before[2])


@pytest.mark.parametrize("environ", [{}, {"GARAGE_LOG_FORMAT": "json"}])
def test_an_event_reads_like_a_record(environ: dict[str, str]) -> None:
    """The fast path for per-request lines must produce the same output as the ordinary path."""
    stream = io.StringIO()
    handler = handler_for(environ, stream)
    assert isinstance(handler, BatchingHandler)
    handler.emit(record("a\nline of 3"))
    at_us = 1_795_000_000_123_456
    handler.event(at_us, "garage_lite.core.rpc", lambda what, n: f"{what} of {n}", "a\nline", 3)
    first, second = stream.getvalue().splitlines()
    assert first == second


def test_syslog(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Lines go to stderr while the syslog daemon is down, and to the daemon once it is back."""
    monkeypatch.setattr(logs, "SYSLOG", str(tmp_path / "log"))
    stream = io.StringIO()
    handler = handler_for({"GARAGE_LOG_TO_SYSLOG": "true"}, stream)
    with contextlib.closing(handler), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as daemon:
        handler.emit(record("nobody there"))
        assert stream.getvalue() == "garage-lite: core.rpc: nobody there\n"
        daemon.bind(str(tmp_path / "log"))
        daemon.settimeout(5)
        handler.emit(record("a\nline", WARNING))
        assert daemon.recv(500).rstrip(b"\0") == b"<12>garage-lite: core.rpc: a\\nline"


async def test_lines_of_one_moment_are_written_together_and_in_order() -> None:
    stream = io.StringIO()
    handler = BatchingHandler(stream, PlainFormat())
    handler.event(0, "garage_lite.a", lambda: "one")
    handler.emit(record("two"))
    handler.event(0, "garage_lite.a", lambda: "three")
    assert stream.getvalue() == ""
    handler.emit(record("four", WARNING))
    assert stream.getvalue() == "a: one\ncore.rpc: two\na: three\ncore.rpc: four\n"
    for number in range(BATCH_LINES):
        handler.event(0, "garage_lite.a", str, number)
    assert stream.getvalue().count("\n") == BATCH_LINES + 4


def test_a_gathering_handler_is_found_only_where_nobody_else_listens() -> None:
    root = logging.getLogger()
    before = root.handlers[:]
    try:
        handler = BatchingHandler(io.StringIO(), PlainFormat())
        root.handlers[:] = [handler]
        assert batching_handler() is handler
        root.handlers[:] = [handler, logging.NullHandler()]
        assert batching_handler() is None
    finally:
        root.handlers[:] = before


def test_a_log_on_a_full_disk_fails_nobody_and_tells_what_it_missed() -> None:
    class Disk(io.StringIO):
        is_full = True

        def write(self, text: str) -> int:
            if self.is_full:
                raise OSError(errno.ENOSPC, "No space left on device")
            return super().write(text)

    disk = Disk()
    handler = BatchingHandler(disk, PlainFormat())
    for word in ("one", "two", "three", "four"):
        disk.is_full = word in ("one", "two")
        handler.handle(logging.makeLogRecord({"name": "a", "levelno": WARNING, "msg": word}))
    missed = "logs: up to 2 lines of this log could not be written"
    assert disk.getvalue().splitlines() == [missed, "a: three", "a: four"]


@pytest.mark.parametrize("variables", [{}, {"GARAGE_LOG_FORMAT": "json"}])
def test_the_journal_learns_which_lines_are_warnings(
    variables: dict[str, str], tmp_path: Path
) -> None:
    def written(name: str, journal: str, **more: str) -> list[str]:
        with (tmp_path / name).open("w") as stream:
            status = (tmp_path / journal).stat()
            environ = {"JOURNAL_STREAM": f"{status.st_dev}:{status.st_ino}", **variables, **more}
            marks = is_journal(environ, stream.fileno())
            handler = logs.handler_for(environ, stream, is_journal=marks)
            for level in (INFO, logging.WARNING, logging.ERROR):
                handler.emit(record("text", level))
        return (tmp_path / name).read_text().splitlines()

    marked, (info, warning, error) = written("journal", "journal"), written("file", "journal")
    assert marked == [info, f"<4>{warning}", f"<3>{error}"] and "<" not in warning
    native = written("journal", "journal", GARAGE_LOG_TO_JOURNALD="true")
    assert [line.count("<") for line in native] == [1, 1, 1]
