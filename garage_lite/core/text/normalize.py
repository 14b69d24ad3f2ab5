"""Undoes what editors, keyboards, web pages and mail programs do to text.

Free text, such as a password or an object name, may really contain any of these characters. Callers
therefore normalize only values whose syntax excludes them.
"""

from __future__ import annotations

import json
import re
import unicodedata
from typing import Final

BOM: Final = "\ufeff"
REPLACEMENT: Final = "\ufffd"
INVISIBLE: Final = (
    "\u00ad\u200b\u200c\u200d\u200e\u200f\u202a\u202b\u202c\u202d\u202e"
    "\u2060\u2066\u2067\u2068\u2069\ufeff"
)
SPACES: Final = "\u00a0\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a\u202f\u205f\u3000"
DASHES: Final = "\u2010\u2011\u2012\u2013\u2014\u2015\u2212"
DOUBLE_QUOTES: Final = "\u201c\u201d\u201e\u201f\u00ab\u00bb"
SINGLE_QUOTES: Final = "\u2018\u2019\u201a\u201b"
QUOTES: Final = f"\"'`{DOUBLE_QUOTES}{SINGLE_QUOTES}"

_CONTROL: Final = re.compile("[\x00-\x1f\x7f-\x9f]")
_KINDS: Final = (
    (DOUBLE_QUOTES, '"', "a curly quote"),
    (SINGLE_QUOTES, "'", "a curly quote"),
    (DASHES, "-", "a typographic dash"),
    (SPACES, " ", "a no-break or other special space"),
    (INVISIBLE, "", "an invisible character"),
)
_PLAIN: Final = {ord(each): plain for group, plain, _ in _KINDS for each in group}
_BLANKS: Final = f" \t\r\n{SPACES}{INVISIBLE}"


class TextError(ValueError):
    """The text cannot be read. The message names the cause and the line, and quotes no content."""


def decode_text(content: bytes, *, errors: str = "strict", keep_line_ends: bool = False) -> str:
    """Decode Unicode text as `json.loads` does, which also reads the UTF-16 of Windows' tools.

    The result has no byte order mark, and by default LF line ends. `errors` is that of
    `bytes.decode`. Raises TextError.
    """
    try:
        text = content.decode(json.detect_encoding(content), errors).lstrip(BOM)
    except UnicodeDecodeError as error:
        raise not_utf8(error.object[: error.start].decode(error.encoding, "replace")) from None
    return text if keep_line_ends else unix_lines(text)


def not_utf8(before: str) -> TextError:
    """Return the error for a byte that follows the text `before`."""
    line = unix_lines(before).count("\n") + 1
    return TextError(f"line {line} is not UTF-8 text; save the file as UTF-8")


def unix_lines(text: str) -> str:
    return text.replace("\r\n", "\n").replace("\r", "\n")


def plain(text: str) -> str:
    """Return the text with ASCII quotes, dashes, spaces and digits in place of typographic and
    full-width ones, and without invisible characters or surrounding whitespace."""
    if text.isascii():
        return text.strip()
    narrow = re.sub("[\uff01-\uff5e]", lambda match: chr(ord(match[0]) - 0xFEE0), text)
    return narrow.translate(_PLAIN).strip()


def trim(text: str) -> str:
    """Remove whitespace and invisible characters from both ends."""
    return text.strip(_BLANKS)


def unquote(text: str) -> str:
    """Trim the text, and remove one pair of quotes around it."""
    text = trim(text)
    if len(text) > 1 and text[0] in QUOTES and text[-1] in QUOTES:
        return trim(text[1:-1])
    return text


def compact(text: str) -> str:
    """Return a code in upper case, without quotes around it and without spaces and dashes."""
    return re.sub(r"[\s-]+", "", plain(unquote(text))).upper()


def without_mail_quoting(text: str) -> str:
    """Return the plain text with LF line ends, without indentation and the `>` of quoted mail."""
    return "\n".join(line.lstrip("> \t") for line in unix_lines(plain(text)).split("\n"))


def typographic_character(text: str) -> str:
    """Describe the first character that looks like ASCII but is not, or return ""."""
    for character in text:
        for group, _, description in _KINDS:
            if character in group:
                return f"{description} (U+{ord(character):04X})"
    return ""


def composed(text: str) -> str:
    """Join letters and their accents, which macOS can store separately."""
    return unicodedata.normalize("NFC", text)


def printable(text: str) -> str:
    """Escape control characters, including the C1 range. Names from clients and other nodes are
    untrusted."""
    return _CONTROL.sub(lambda match: f"\\x{ord(match[0]):02x}", text)
