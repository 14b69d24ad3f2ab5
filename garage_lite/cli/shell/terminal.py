"""Colours, which a terminal gets and a pipe does not, and nothing that would command it."""

from __future__ import annotations

import os
import re
import sys
from typing import Final, TextIO

_CONTROL: Final = re.compile("[\x00-\x1f\x7f-\x9f]")
_RED: Final = "31"
_YELLOW: Final = "33"


def print_error(message: str) -> None:
    """`Error: message` on stderr."""
    told = printable_lines(message)
    print(f"{_coloured('Error:', _RED, sys.stderr)} {told}", file=sys.stderr)


def print_warning(message: str) -> None:
    """`WARNING: message` on stdout, after an empty line."""
    print(f"\n{_coloured('WARNING:', _YELLOW, sys.stdout)} {printable(message)}")


def printable(text: str) -> str:
    """With control characters escaped, C1's too: names come from clients and other nodes."""
    return _CONTROL.sub(lambda match: f"\\x{ord(match[0]):02x}", text)


def printable_lines(text: str) -> str:
    """The same for a text of several lines."""
    return "\n".join(printable(line) for line in text.split("\n"))


def _coloured(text: str, colour: str, stream: TextIO) -> str:
    """https://no-color.org: a variable that is there and not empty, whatever it says."""
    wanted = is_terminal(stream) and not os.environ.get("NO_COLOR")
    return f"\x1b[1;{colour}m{text}\x1b[0m" if wanted else text


def is_terminal(stream: TextIO) -> bool:
    """Whether control sequences mean something there."""
    return stream.isatty() and os.environ.get("TERM") != "dumb"
