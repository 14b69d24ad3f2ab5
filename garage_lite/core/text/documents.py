"""Parses TOML and JSON that an editor or a web page has altered.

A valid document is never changed. In an invalid one, curly quotes that delimit a string become
straight, and special spaces and invisible characters between the tokens are dropped. The content of
a string is never changed: if the editor may have altered it too, the error says so.
"""

from __future__ import annotations

import json
import re
from typing import Any, Final
lazy import tomllib

from garage_lite.core.text.message import said
from garage_lite.core.text.normalize import (
    DASHES,
    DOUBLE_QUOTES,
    INVISIBLE,
    SINGLE_QUOTES,
    SPACES,
    TextError,
    decode_text,
    not_utf8,
    plain,
    trim,
    typographic_character,
)

_DIAGNOSED_CHARS_MAX: Final = 32 * 1024
_UNDECODED: Final = r"[\udc80-\udcff]"
_STRING: Final = r'"(?:[^"\\\n]|\\.)*"'
_UNSAFE: Final = f"\n{DOUBLE_QUOTES}{SINGLE_QUOTES}{DASHES}{INVISIBLE}"
"""Between curly quotes, these may be the editor's work or the user's."""
_ALTERED: Final = (
    f'["{DOUBLE_QUOTES}](?P<double>[^"{_UNSAFE}]*)["{DOUBLE_QUOTES}]'
    f"|(?P<blank>[{SPACES}{INVISIBLE}{DASHES}])"
    r"|\\."  # Skipping escapes keeps the search linear after a string that never ends.
)
_JSON_TOKEN: Final = f"{_STRING}|{_ALTERED}"
_TOML_TOKEN: Final = (
    rf"""(?s:\"{{3}}(?:[^\\]|\\.)*?\"{{3,5}}|'{{3}}.*?'{{3,5}})|{_STRING}|'[^'\n]*'|#.*"""
    f"|{_ALTERED}|['{SINGLE_QUOTES}](?P<single>[^'{_UNSAFE}]*)['{SINGLE_QUOTES}]"
    r"|(?<![\w-])(?P<boolean>(?i:true|false))(?![\w-])"
)


def parse_toml(content: bytes) -> dict[str, Any]:
    """Parse a TOML file. A comment may be in any encoding. Raises TextError."""
    text = decode_text(content, errors="surrogateescape")
    if re.search(_UNDECODED, text):
        text = _without_comments(text)
        if found := re.search(_UNDECODED, text):
            raise not_utf8(text[: found.start()])
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError:
        text = re.sub(_TOML_TOKEN, _repair, text)
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise TextError(_toml_problem(text, str(error))) from None


def _without_comments(text: str) -> str:
    return re.sub(_TOML_TOKEN, lambda token: "" if token[0][0] == "#" else token[0], text)


def _toml_problem(text: str, error: str) -> str:
    lines = text.split("\n")
    position = re.search(r" \(at (?:line (\d+), column \d+|end of document)\)$", error)
    if position is None:
        return error
    number = int(position[1] or len(text.rstrip().split("\n")))
    line = _without_comments(lines[number - 1])
    if character := typographic_character(line):
        return f"line {number} contains {character}; retype the line in a plain text editor"
    if "\\" in line and ("Unescaped" in error or "hex value" in error):
        return f"line {number} has a backslash in double quotes; use single quotes for this value"
    if re.fullmatch(r"[^=]+=\s*[^\s\"'\[{][^\"']*", line) and "overwrite" not in error:
        return f"the value on line {number} must be in quotes"
    return error


def line_of_key(content: bytes, section: str, key: str) -> int | None:
    """Return the number of the line of a TOML file that sets `key` in `section` ("" for the top
    level), or None if it is not written in the usual form."""
    current = ""
    for number, line in enumerate(decode_text(content, errors="replace").split("\n"), 1):
        name = fold_name(plain(line).partition("#")[0].partition("=")[0])
        is_header = name.startswith("[")
        if is_header:
            current = name = name.strip("[] ")
        if name == fold_name(key) and section == ("" if is_header else current):
            return number
    return None


def fold_name(name: str) -> str:
    """Return a setting's name in lower case, with underscores for hyphens."""
    return name.strip().lower().replace("-", "_")


def repair_json(text: str) -> str:
    """Return valid JSON for `text` if only its punctuation was altered, or else `text` itself."""
    if text.isascii() or _is_json(text):
        return text
    repaired = re.sub(_JSON_TOKEN, _repair, text)
    return repaired if _is_json(repaired) else text


def _is_json(text: str) -> bool:
    try:
        json.loads(text)
    except ValueError, RecursionError:
        return False
    return True


def json_problem(error: Exception) -> str:
    """Describe an error of `json.loads`, with its cause and position if it has them."""
    if not isinstance(error, json.JSONDecodeError):
        return str(error)
    try:
        if len(error.doc) <= _DIAGNOSED_CHARS_MAX and not error.doc.isascii():
            json.loads(re.sub(_JSON_TOKEN, _repair, error.doc))
    except json.JSONDecodeError as remaining:
        error = remaining  # The first error may be one that `repair_json` would have repaired.
    except ValueError, RecursionError:
        pass
    after = error.doc[error.pos :]
    cause = error.msg.removesuffix(" at")
    if "trailing comma" in cause:
        cause = "Trailing comma before the closing bracket"
    elif after.startswith(("//", "/*", "#")):
        cause = "Comments are not allowed"
    elif after.startswith("'"):
        cause = "Single quotes instead of double quotes"
    elif character := typographic_character(after[:1]):
        cause = f"Found {character}"
    return said(t"{cause:message} at line {error.lineno}, column {error.colno}")


def _repair(match: re.Match[str]) -> str:
    kind = match.lastgroup
    if kind is None:
        return match[0]
    if kind == "blank":
        return " " if match[0] in SPACES else plain(match[0])
    if kind == "boolean":
        return match[0].lower()
    content = trim(match[kind]) if match[0][0] == "\u00ab" else match[kind]
    return f'"{content}"' if kind == "double" else f"'{content}'"
