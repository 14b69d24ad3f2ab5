"""Translates the server's English messages, such as errors, for display.

The APIs, logs and stored reports keep their English text. A message with a code
(core/text/coded.py) is translated from locales/server/LANGUAGE-codes.json, whatever its wording.

Other messages are matched by their wording. LANGUAGE.json maps each of them to its translation,
both without the final period. `{}` stands for a value. Where the translation has `{*}` instead, the
value is itself a message and is translated too. `{1}` accepts only a single word. Text that the
catalog does not know stays English, so that a cause is never hidden.

The console's static/server-messages.js applies the same catalogs by the same rules.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Final

from garage_lite.core.text.coded import CodedText

DIRECTORY: Final = Path(__file__).parent / "locales" / "server"
CHARACTERS_MAX: Final = 1500
"""Longer messages are not translated, which bounds the time that matching takes."""

_PLACEHOLDER: Final = re.compile(r"\{[*1]?\}")
_VALUES: Final = {"{}": ".*?", "{*}": ".*?", "{1}": r"\S+"}
_FIRST_VALUE: Final = "(?:(?![.:] ).)*?"
"""A value at the start of a message must not include a preceding sentence or clause."""
_COMMAND: Final = re.compile(r"`(garage-lite [^`]*|[\w.*-]+)`")
_QUOTES: Final = {"en": "“\\1”", "fr": "«\u00a0\\1\u00a0»"}


@cache
def catalog(language: str) -> dict[str, str]:
    """Return the translations by English message, the most specific message first."""
    if language == "en":
        return {}
    found: dict[str, str] = json.loads((DIRECTORY / f"{language}.json").read_text("utf-8"))
    return dict(sorted(found.items(), key=lambda entry: -len(entry[0].replace("{}", ""))))


@cache
def coded_catalog(language: str) -> dict[str, str]:
    """Return the translations by code."""
    path = DIRECTORY / f"{language}-codes.json"
    return {} if language == "en" else dict(json.loads(path.read_text("utf-8")))


def translated_values(language: str, values: Mapping[str, object]) -> dict[str, object]:
    """Translate those of a text's values that are messages themselves."""
    return {
        name: translate_message(language, value if isinstance(value, str) else str(value))
        if name in ("reason", "why")
        else value
        for name, value in values.items()
    }


def translate_message(language: str, message: str) -> str:
    """Return `message` in `language`, with quotation marks in place of backticks."""
    if isinstance(message, CodedText) and message.code in coded_catalog(language):
        text = _COMMAND.sub(_QUOTES[language], coded_catalog(language)[message.code])
        return text.format_map(translated_values(language, message.values))
    if language != "en" and len(message) <= CHARACTERS_MAX:
        message = _translate(catalog(language), message)
    return _COMMAND.sub(_QUOTES[language], message)


def _translate(entries: dict[str, str], message: str) -> str:
    """Translate the longest known run of sentences or clauses, and then the rest."""
    text = message.strip().removesuffix(".")
    if not text:
        return message
    before, _, after = message.partition(text)
    if (whole := _lookup(entries, text)) is not None:
        return before + whole + after
    items = [_lookup(entries, item) for item in text.split(", ")] if ", " in text else [None]
    if None not in items:
        return before + ", ".join(filter(None, items)) + after
    breaks = list(re.finditer(r"[.:] ", text))
    for each in reversed(breaks):
        head = _lookup(entries, text[: each.start()])
        if head is not None or each is breaks[0]:
            head = head or text[: each.start()]
            return before + head + each[0] + _translate(entries, text[each.end() :]) + after
    return message


def _lookup(entries: dict[str, str], text: str) -> str | None:
    for english, translation in entries.items():
        literals = english.split("{}")
        if not all(literal in text for literal in literals):
            continue
        kinds = _PLACEHOLDER.findall(translation)
        pattern = re.escape(literals[0])
        for kind, literal in zip(kinds, literals[1:], strict=True):
            value = _VALUES[kind] if pattern or kind != "{}" else _FIRST_VALUE
            pattern += f"({value}){re.escape(literal)}"
        if match := re.fullmatch(pattern, text, re.DOTALL):
            result, *rest = _PLACEHOLDER.split(translation)
            for kind, value, literal in zip(kinds, match.groups(), rest, strict=True):
                result += (_translate(entries, value) if kind == "{*}" else value) + literal
            return result
    return None
