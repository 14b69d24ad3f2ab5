"""Logging to stderr, one line per event, in human-readable, journald or JSON format.

    2026-11-22T17:47:40.123456Z  INFO core.net.mesh.mesh: listening on [::]:3901

These environment variables control the output:

    GARAGE_LOG_FORMAT=json        one JSON object per line
    GARAGE_LOG_TO_JOURNALD=true   a priority prefix instead of the time, which journald adds
    GARAGE_LOG_TO_SYSLOG=true     log to the local syslog daemon instead of stderr
    GARAGE_LITE_LOG, RUST_LOG     levels, such as "debug" or "info,core.cluster=debug"
    NO_COLOR=1                    no colours, even on a terminal

GARAGE_LITE_LOG takes precedence over RUST_LOG. Targets are module names without the package prefix.
The Rust spelling, garage_lite::core::cluster, is also accepted.

If stderr is the journal, a warning or an error has its priority prefix in every format. journald
removes the prefix.

Line breaks and control characters in messages are escaped, and a message is shortened before
journald would split it, so a client cannot forge a log line.
"""

from __future__ import annotations

import asyncio
import json
import logging
import sys
from collections.abc import Callable, Mapping
from contextlib import nullcontext
from datetime import UTC, datetime
from functools import lru_cache
from typing import Final, TextIO
lazy from logging.handlers import SysLogHandler

PACKAGE: Final = "garage_lite"
SYSLOG: Final = "/dev/log"
FLUSH_SECONDS: Final = 0.05
BATCH_LINES: Final = 512
_Event = tuple[int, str, Callable[..., str], tuple[object, ...]]
"""A deferred log line: time (microseconds since 1970), logger name, the function that formats the
message, and its arguments."""
_LEVELS: Final = {
    "off": logging.CRITICAL + 10,
    "error": logging.ERROR,
    "warn": logging.WARNING,
    "warning": logging.WARNING,
    "info": logging.INFO,
    "debug": logging.DEBUG,
    "trace": logging.DEBUG,
}
_NAMES: Final = {"WARNING": "WARN", "CRITICAL": "ERROR"}
_COLOURS: Final = {"ERROR": "\x1b[31m", "WARN": "\x1b[33m", "INFO": "\x1b[32m", "DEBUG": "\x1b[34m"}
_PRIORITIES: Final = {"ERROR": 3, "WARN": 4, "INFO": 6, "DEBUG": 7}
_STANDARD_FIELDS: Final = frozenset(
    vars(logging.makeLogRecord({})).keys() | {"message", "asctime", "taskName"}
)
MESSAGE_CHARS_MAX: Final = 10_000
"""With four bytes for each, this is below the 48 KiB at which journald starts a new entry."""
_UNICODE_ESCAPES: Final = {
    code: f"\\u{code:04x}"
    for code in (*range(0x7F, 0xA0), *range(0x2028, 0x202F), *range(0x2066, 0x206A))
}
"""Controls, line separators and changes of the writing direction, which JSON would not escape."""
_ESCAPES: Final = {
    **_UNICODE_ESCAPES,
    **{code: f"\\x{code:02x}" for code in (*range(0x20), *range(0x7F, 0xA0))},
    **{ord("\n"): "\\n", ord("\r"): "\\r", ord("\t"): "\\t"},
}


def set_up(
    environ: Mapping[str, str], default_level: str = "info", *, is_journal: bool = False
) -> None:
    """Configure logging for this process from the environment. Call once, at startup.

    Other libraries log at WARNING and above. `is_journal` says whether journald reads stderr.
    """
    # Skip collecting record fields that no format uses (Python's logging HOWTO, Optimization).
    logging.logThreads = logging.logProcesses = logging.logMultiprocessing = False
    logging._srcfile = None
    handler = handler_for(environ, sys.stderr, is_journal=is_journal)
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(logging.WARNING)
    for name, level in levels(environ, default_level).items():
        logging.getLogger(name).setLevel(level)


def batching_handler() -> BatchingHandler | None:
    """Return the stderr handler that `set_up` installed, or None unless it is the only handler."""
    match logging.getLogger().handlers:
        case [BatchingHandler() as handler]:
            return handler
    return None


def levels(environ: Mapping[str, str], default_level: str = "info") -> dict[str, int]:
    """Return the configured level for each logger name.

    Invalid parts of the setting are ignored, because a misspelt log level must not prevent startup.
    """
    found = {PACKAGE: _LEVELS[default_level]}
    for part in (environ.get("GARAGE_LITE_LOG") or environ.get("RUST_LOG") or "").split(","):
        target, equals, level = part.strip().rpartition("=")
        value = _LEVELS.get(level.strip().lower())
        if value is None:
            continue
        target = target.strip().replace("::", ".")
        if not equals or target in (PACKAGE, "garage"):
            found[PACKAGE] = value
        else:
            found[f"{PACKAGE}.{target.removeprefix(PACKAGE + '.')}"] = value
    return found


def handler_for(
    environ: Mapping[str, str], stream: TextIO, *, is_journal: bool = False
) -> logging.Handler:
    """Return the log handler, with its format, that the environment selects."""

    def wants(name: str) -> bool:
        return environ.get(name, "").lower() not in ("", "0", "false", "no")

    if wants("GARAGE_LOG_TO_SYSLOG"):

        class Syslog(SysLogHandler):
            def handleError(self, record: logging.LogRecord) -> None:
                """Write the line to the stream if the syslog daemon does not accept it."""
                stream.write(f"{self.format(record)}\n")

        handler: logging.Handler = Syslog(SYSLOG)
        handler.setFormatter(PlainFormat(prefix="garage-lite: "))
        return handler
    if wants("GARAGE_LOG_TO_JOURNALD"):
        form: PlainFormat = JournaldFormat()
    elif environ.get("GARAGE_LOG_FORMAT", "").lower() == "json":
        form = JsonFormat()
    else:
        form = LineFormat(colour=stream.isatty() and not wants("NO_COLOR"))
    marks = is_journal and not isinstance(form, JournaldFormat)
    return BatchingHandler(stream, form, marks_warnings=marks)


def _level(record: logging.LogRecord) -> str:
    return _NAMES.get(record.levelname, record.levelname)


@lru_cache(maxsize=16)
def _target(name: str) -> str:
    return name.removeprefix(PACKAGE + ".")


@lru_cache(maxsize=4)
def _second(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S")


def _one_line(message: str) -> str:
    safe = message.translate(_ESCAPES)
    if len(safe) <= MESSAGE_CHARS_MAX:
        return safe
    return f"{safe[: MESSAGE_CHARS_MAX // 2]} ... {safe[-MESSAGE_CHARS_MAX // 2 :]}"


def _microseconds(record: logging.LogRecord) -> int:
    return int(record.created * 1_000_000)


def _time(microseconds: int) -> str:
    return f"{_second(microseconds // 1_000_000)}.{microseconds % 1_000_000:06}Z"


class BatchingHandler(logging.StreamHandler[TextIO]):
    """A log handler that writes lines in batches.

    A busy node logs one line per request, and one write per line would cost as much as the rest of
    a small request. A line is buffered for at most `FLUSH_SECONDS`. It is written immediately if
    its level is WARNING or above, if the buffer is full, or if no event loop runs in this thread.
    """

    def __init__(self, stream: TextIO, form: PlainFormat, *, marks_warnings: bool = False) -> None:
        """With `marks_warnings`, warnings and errors begin with their priority for journald."""
        super().__init__(stream)
        self._marks_warnings = marks_warnings
        self.setFormatter(form)
        self._line_format = form
        self._entries: list[str | _Event] = []
        self._flush_scheduled = False
        self._lost_lines = 0

    def emit(self, record: logging.LogRecord) -> None:
        try:
            line = self.format(record)
            if self._marks_warnings and record.levelno >= logging.WARNING:
                line = f"<{_PRIORITIES.get(_level(record), 4)}>{line}"
            self._entries.append(line)
        except Exception:
            self.handleError(record)
            return
        self._schedule_flush(urgent=record.levelno >= logging.WARNING)

    def event(self, now_us: int, name: str, text: Callable[..., str], *args: object) -> None:
        """Log an INFO line for the logger `name` without creating a LogRecord.

        The message is `text(*args)`, evaluated when the line is written. The caller must check the
        log level. This is meant for per-request logging, where a LogRecord costs more than the line
        itself.
        """
        self._entries.append((now_us, name, text, args))
        self._schedule_flush(urgent=False)

    def _schedule_flush(self, *, urgent: bool) -> None:
        if urgent or len(self._entries) >= BATCH_LINES:
            self.flush()
        elif not self._flush_scheduled:
            try:
                loop = asyncio.get_running_loop()
            except RuntimeError:
                self.flush()
            else:
                self._flush_scheduled = True
                loop.call_later(FLUSH_SECONDS, self._on_flush_timer)

    def _on_flush_timer(self) -> None:
        self._flush_scheduled = False
        self.flush()

    def flush(self) -> None:
        with self.lock or nullcontext():
            entries, self._entries = self._entries, []
            if entries and not self.stream.closed:
                lines = [
                    entry if isinstance(entry, str) else self._line(entry) for entry in entries
                ]
                self._write(lines)

    def _write(self, lines: list[str]) -> None:
        """Write lines without failing the caller if the log is unwritable (full disk, closed pipe).

        The number of lost lines is logged with the next successful write.
        """
        notices = []
        if self._lost_lines:
            notice = f"up to {self._lost_lines} lines of this log could not be written"
            fields = {"name": __name__, "levelname": "WARNING", "msg": notice}
            notices.append(self.format(logging.makeLogRecord(fields)))
        try:
            self.stream.write(self.terminator.join([*notices, *lines, ""]))
            self.stream.flush()
        except OSError:
            self._lost_lines += len(lines)
        else:
            self._lost_lines = 0

    def _line(self, event: _Event) -> str:
        now_us, name, text, args = event
        return self._line_format.line(now_us, "INFO", _target(name), text(*args))


class PlainFormat(logging.Formatter):
    """Formats a record as `target: message` on one line, including any traceback."""

    def __init__(self, prefix: str = "") -> None:
        super().__init__()
        self._prefix = prefix

    def format(self, record: logging.LogRecord) -> str:
        message = record.getMessage()
        if record.exc_info:
            lines = self.formatException(record.exc_info).splitlines()
            message += " | " + " | ".join(line.strip() for line in lines)
        safe = _one_line(message.encode(errors="backslashreplace").decode())
        return self.line(_microseconds(record), _level(record), _target(record.name), safe)

    def line(self, now_us: int, level: str, target: str, message: str) -> str:
        """Format one event. `now_us` is in microseconds since 1970."""
        safe = message if message.isprintable() else message.translate(_ESCAPES)
        return f"{self._prefix}{target}: {safe}"


class LineFormat(PlainFormat):
    """The human-readable format, with time and level."""

    def __init__(self, colour: bool) -> None:
        super().__init__()
        self._colour = colour

    def line(self, now_us: int, level: str, target: str, message: str) -> str:
        safe = message if message.isprintable() else message.translate(_ESCAPES)
        shown = level.rjust(5)
        if self._colour:
            shown = f"{_COLOURS.get(level, '')}{shown}\x1b[0m"
        return f"{_time(now_us)} {shown} {target}: {safe}"


class JournaldFormat(PlainFormat):
    """The journald format, in which each line starts with its priority. See sd-daemon(3)."""

    def line(self, now_us: int, level: str, target: str, message: str) -> str:
        return f"<{_PRIORITIES.get(level, 6)}>{super().line(now_us, level, target, message)}"


class JsonFormat(PlainFormat):
    """One JSON object per line. Fields passed as `extra` appear at the top level, as in Garage."""

    def format(self, record: logging.LogRecord) -> str:
        event = _event(
            _microseconds(record), _level(record), _target(record.name), record.getMessage()
        )
        if record.exc_info:
            event["exception"] = self.formatException(record.exc_info)
        for name, value in vars(record).items():
            if name not in _STANDARD_FIELDS and name not in event:
                event[name] = value if isinstance(value, int | float | str | None) else str(value)
        return _json_line(event)

    def line(self, now_us: int, level: str, target: str, message: str) -> str:
        return _json_line(_event(now_us, level, target, message))


def _json_line(event: Mapping[str, object]) -> str:
    line = json.dumps(event, ensure_ascii=False)
    return line if line.isprintable() else line.translate(_UNICODE_ESCAPES)


def _event(now_us: int, level: str, target: str, message: str) -> dict[str, object]:
    return {"timestamp": _time(now_us), "level": level, "target": target, "message": message}
