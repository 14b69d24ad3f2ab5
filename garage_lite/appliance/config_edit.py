"""Changes one setting in the text of garage.toml and keeps everything else. It does no I/O."""

from __future__ import annotations

import json
import re
from typing import Any, Final

from garage_lite.config.schema import parse_config
from garage_lite.core.errors import ConfigError
from garage_lite.core.text.message import said

Value = str | list[dict[str, Any]]
_LIST: Final = r"""\[(?:"(?:\\.|[^"\\])*+"|'[^']*'|#.*+|[^]"'#])*+\]"""
"""Matches a list, which may span several lines."""


def read_settings(text: str) -> dict[str, Any]:
    """Parse the text without validating its settings. Raises ConfigError."""
    try:
        return parse_config(text.encode())
    except ValueError as error:
        raise ConfigError(said(t"garage.toml can't be read: {error:message}")) from error


def with_setting(text: str, section: str, name: str, value: Value) -> str:
    """Return the text with a setting replaced or added, or removed if `value` is empty.

    `section` is "" for a top-level setting. Raises ConfigError if the file is laid out so that the
    edit would change anything else.
    """
    wanted = read_settings(text)
    table = wanted.setdefault(section, {}) if section else wanted
    if not isinstance(table, dict):
        raise ConfigError(said(t"{section} in garage.toml is not a section"))
    if table.get(name, "") == value:
        return text
    table.pop(name, None)
    if value:
        table[name] = value
    line = f"{setting_line(name, value)}\n" if value else ""
    edited = _replace_line(text.removeprefix("\N{BYTE ORDER MARK}"), section, name, line)
    try:
        is_exact = parse_config(edited.encode()) == wanted
    except ValueError:
        is_exact = False
    if not is_exact:
        raise ConfigError(said(t"The console can't edit {name} as it is written in garage.toml"))
    return edited


def setting_line(name: str, value: Value) -> str:
    return f"{name} = {_literal(value)}"


def _replace_line(text: str, section: str, name: str, line: str) -> str:
    """Put `line` in place of a setting's line, or else at the end of its section."""
    blocks = re.split(r"(?m)^(?=[ \t]*\[)", text if text.endswith("\n") else f"{text}\n")
    at = 0
    if section:
        header = re.compile(rf"(?i)\s*\[\s*{section}\s*\]")
        at = next((n for n, block in enumerate(blocks) if header.match(block)), len(blocks))
        if at == len(blocks):
            blocks.append(f"\n[{section}]\n")
    setting = rf"(?im)^[ \t]*{name}[ \t]*=[ \t]*(?:{_LIST})?.*\n"
    block, count = re.subn(setting, lambda _: line, blocks[at], count=1)
    if not count:
        settings = block.rstrip("\r\n")
        blank_lines = block[len(settings) :].partition("\n")[2]
        block = f"{settings}\n{line}{blank_lines}"
    return "".join([*blocks[:at], block, *blocks[at + 1 :]])


def _literal(value: object) -> str:
    if isinstance(value, list):
        return f"[{', '.join(map(_literal, value))}]"
    if isinstance(value, dict):
        return f"{{ {', '.join(f'{name} = {_literal(each)}' for name, each in value.items())} }}"
    return json.dumps(value, ensure_ascii=False)
