"""Parses the values of a command line, and reads the files that it names."""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import redirect_stdout
from typing import Final

from garage_lite.cli.shell.context import CommandFailed
from garage_lite.core.text.normalize import TextError, decode_text
from garage_lite.units import decimal_point_warning, parse_size

_CERTIFICATE_BYTES_MAX: Final = 64 * 1024
_TEXT_BYTES_MAX: Final = 60_000
_SWITCH: Final = {"on": True, "yes": True, "true": True, "off": False, "no": False, "false": False}


def parsed[T](parse: Callable[[str], T], text: str, prefix: str = "", suffix: str = "") -> T:
    """Parse a value. A ValueError becomes a CommandFailed with `prefix` and `suffix`."""
    try:
        return parse(text)
    except ValueError as error:
        raise CommandFailed(f"{prefix}{error}{suffix}") from error


def typed_size(text: str) -> int:
    """Parse a size, and warn on stderr if its point is ambiguous. Raises ValueError."""
    size = parse_size(text)
    if warning := decimal_point_warning(text):
        print(f"Warning: {warning}", file=sys.stderr)
    return size


def read_file(path: str, size: int, failure: str = "Can't read", *, stdin: bool = False) -> bytes:
    """Return at most `size` bytes of a file. If `stdin`, the path `-` means standard input.

    Raises CommandFailed with `failure`, the path and the cause.
    """
    try:
        with sys.stdin.buffer if stdin and path == "-" else open(path, "rb") as file:
            return file.read(size)
    except OSError as error:
        raise CommandFailed(f"{failure} {path}: {error.strerror}") from error


def ask(question: str) -> str:
    """Read a line. The question goes to standard error, so that it shows with `--json` too."""
    with redirect_stdout(sys.stderr):
        return input(question)


def parse_switch(option: str, text: str | None) -> bool | None:
    if text is not None and text.lower() not in _SWITCH:
        raise CommandFailed(f"{option} must be on or off.")
    return None if text is None else _SWITCH[text.lower()]


def read_text(path: str) -> str:
    """Return the text of a small file, or of standard input for `-`."""
    content = read_file(path, _TEXT_BYTES_MAX + 1, stdin=True)
    if len(content) > _TEXT_BYTES_MAX:
        raise CommandFailed(f"{path} is larger than {_TEXT_BYTES_MAX} bytes.")
    return text_of(path, content)


def text_of(path: str, content: bytes) -> str:
    """Decode what was read from `path`. Raises CommandFailed."""
    try:
        return decode_text(content)
    except TextError as error:
        raise CommandFailed(f"Can't read {path}: {error}") from error


def read_certificate(path: str | None, prefix: str = "", failure: str = "Can't read") -> str | None:
    """Return the PEM text of --ca-cert, if it is given. Error messages begin with `prefix`."""
    if path is None:
        return None
    content = read_file(path, _CERTIFICATE_BYTES_MAX + 1, prefix + failure)
    if len(content) > _CERTIFICATE_BYTES_MAX or b"BEGIN CERTIFICATE" not in content:
        raise CommandFailed(f"{prefix}{path} is not a PEM certificate of at most 64 KiB.")
    return content.decode("ascii", "ignore")
