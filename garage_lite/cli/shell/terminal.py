"""Terminal output: colours for terminals but not for pipes, and escaping of control characters."""

from __future__ import annotations

import os
import sys
from typing import Final, TextIO

from garage_lite.cli.shell.json_output import notice_stream
from garage_lite.core.text.normalize import printable

_RED: Final = "31"
_YELLOW: Final = "33"


def print_error(message: str) -> None:
    """Print `Error: message` to stderr."""
    escaped = printable_lines(message)
    print(f"{_coloured('Error:', _RED, sys.stderr)} {escaped}", file=sys.stderr)


def print_warning(message: str) -> None:
    """Print an empty line and `WARNING: message` to stdout, or with `--json` to stderr."""
    stream = notice_stream()
    print(f"\n{_coloured('WARNING:', _YELLOW, stream)} {printable(message)}", file=stream)


def printable_lines(text: str) -> str:
    """Escape control characters like `printable`, but keep line breaks."""
    return "\n".join(printable(line) for line in text.split("\n"))


def _coloured(text: str, colour: str, stream: TextIO) -> str:
    """Colour text for a terminal, unless NO_COLOR has any non-empty value
    (https://no-color.org)."""
    wanted = is_terminal(stream) and not os.environ.get("NO_COLOR")
    return f"\x1b[1;{colour}m{text}\x1b[0m" if wanted else text


def is_terminal(stream: TextIO) -> bool:
    """Return whether the stream is a terminal that supports control sequences."""
    return stream.isatty() and os.environ.get("TERM") != "dumb"
