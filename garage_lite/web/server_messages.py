"""Translates the server's English messages, such as errors, for display.

The APIs, logs and stored reports keep their English text. A message with a code
(core/text/coded.py) is translated from locales/server/LANGUAGE-codes.json, whatever its wording.

Other messages are matched by their wording. LANGUAGE.json maps each of them to its translation,
both without the final period. `{}` stands for a value. Where the translation has `{*}` instead, the
value is itself a message and is translated too. `{1}` accepts only a single word. Text that the
catalog does not know stays English, so that a cause is never hidden.

English has catalogs too, because the console says "box" and "space" where the APIs, commands and
logs say "node" and "bucket". They list only the messages that need other words, and those that put
such a message in parentheses. Only `console_message` uses them.

This is the only translator of such messages. The console's scripts get the translations of a
response's messages together with that response (`messages_in`, `translations`).
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cache, lru_cache
from pathlib import Path
from typing import Final

from garage_lite.core.text.coded import CodedText

DIRECTORY: Final = Path(__file__).parent / "locales" / "server"
CHARACTERS_MAX: Final = 1500
CLAUSES_MAX: Final = 50
"""Longer messages are not translated by wording, which bounds the time that matching takes."""

_MESSAGE_FIELD: Final = re.compile(
    r"(advice|errors?|failing|failure|lastRestartAttempt|message|problems?|progress|reason|refusal"
    r"|retrying|waiting|waitingFor|why)$",
    re.IGNORECASE,
)
"""The ends of the names of the fields in which the console shows messages without a code."""
_NEVER_MESSAGES: Final = frozenset({int, float, bool, type(None)})
_NODE_ID_LENGTH: Final = 64
_MESSAGE_VALUES: Final = ("reason", "why")
"""The names of the values that are messages themselves."""
_BREAK: Final = re.compile(r"[.:] ")
_PLACEHOLDER: Final = re.compile(r"\{[*1]?\}")
_VALUES: Final = {"{}": ".*?", "{*}": ".*?", "{1}": r"\S+"}
_FIRST_VALUE: Final = "(?:(?![.:] ).)*?"
"""A value at the start of a message must not include a preceding sentence or clause."""
_COMMAND: Final = re.compile(r"`(garage-lite [^`]*|[\w.*-]+)`")
_QUOTES: Final = {"en": "“\\1”", "fr": "«\u00a0\\1\u00a0»"}


@cache
def catalog(language: str) -> dict[str, str]:
    """Return the translations by English message, the most specific message first."""
    found: dict[str, str] = json.loads((DIRECTORY / f"{language}.json").read_text("utf-8"))
    return dict(sorted(found.items(), key=lambda entry: -len(entry[0].replace("{}", ""))))


@cache
def coded_catalog(language: str) -> dict[str, str]:
    """Return the translations by code."""
    return dict(json.loads((DIRECTORY / f"{language}-codes.json").read_text("utf-8")))


def translate_message(language: str, message: str) -> str:
    """Like `console_message`, for commands, alerts and the status page. English keeps its words,
    and loads no catalog."""
    return _quoted(language, message) if language == "en" else console_message(language, message)


def console_message(language: str, message: str) -> str:
    """Return `message` as the console says it, with quotation marks in place of backticks."""
    if isinstance(message, CodedText) and message.code in coded_catalog(language):
        text = _quoted(language, coded_catalog(language)[message.code])
        values = translated_values(language, message.values, console_message)
        with suppress(KeyError):  # Another release may give this code other values.
            return text.format_map({name: _grouped(language, v) for name, v in values.items()})
    if isinstance(message, CodedText) and language == "en":
        message = _with_console_causes(message)
    if len(message) <= CHARACTERS_MAX and len(_BREAK.findall(message)) <= CLAUSES_MAX:
        message = _by_wording(language, message)
    return _quoted(language, message)


def translated_values(
    language: str, values: Mapping[str, object], translate: Callable[[str, str], str]
) -> dict[str, object]:
    """Apply `translate` to those of a text's values that are messages themselves."""
    return {
        name: translate(language, value if isinstance(value, str) else str(value))
        if name in _MESSAGE_VALUES
        else value
        for name, value in values.items()
    }


def messages_in(document: object, *, is_message: bool = False) -> Iterator[str]:
    """Yield the messages of a response: every text with a code, and those in certain fields."""
    if isinstance(document, CodedText) or (isinstance(document, str) and is_message):
        yield document
    elif isinstance(document, list | tuple):
        for each in document:
            yield from messages_in(each, is_message=is_message)
    elif isinstance(document, dict):
        is_worker = "queueLength" in document
        for name, each in document.items():
            # Every response is searched, and a listing has thousands of these values.
            if type(each) in _NEVER_MESSAGES:
                continue
            is_of_node = is_message and len(str(name)) == _NODE_ID_LENGTH
            is_field = is_of_node or (is_worker and name == "name") or _is_message_field(name)
            if is_field or type(each) is not str:
                yield from messages_in(each, is_message=is_field)


@lru_cache(maxsize=512)
def _is_message_field(name: object) -> bool:
    return bool(_MESSAGE_FIELD.search(str(name)))


def translations(
    language: str, messages: Iterable[str], is_late: Callable[[], bool] = bool
) -> dict[str, str]:
    """Return the translations that differ from the English, by the English text.

    The scripts replace backticks themselves, so that is no difference. Once `is_late`, the
    remaining messages without a code are left out.
    """
    found = {}
    # The same text may be there with and without its code, and the last translation counts.
    for message in sorted(messages, key=lambda each: isinstance(each, CodedText)):
        if isinstance(message, CodedText) or not is_late():
            found[message] = console_message(language, message)
    return {english: text for english, text in found.items() if text != _quoted(language, english)}


def _quoted(language: str, text: str) -> str:
    return _COMMAND.sub(_QUOTES[language], text)


def _grouped(language: str, value: object) -> object:
    """Write a number with the French separator of thousands. English keeps it as it was raised."""
    if language == "fr" and isinstance(value, int):
        return f"{value:,}".replace(",", "\u202f")
    return value


def _with_console_causes(message: CodedText) -> str:
    """Reword the causes within an English message that has no entry. They may have a code."""
    text: str = message
    for name in _MESSAGE_VALUES:
        if isinstance(cause := message.values.get(name), str):
            text = text.replace(cause, console_message("en", cause))
    return text


@lru_cache(maxsize=512)
def _by_wording(language: str, message: str) -> str:
    return _translate(catalog(language), message)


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
    breaks = list(_BREAK.finditer(text))
    for each in reversed(breaks):
        head = _lookup(entries, text[: each.start()])
        if head is not None or each is breaks[0]:
            head = head or text[: each.start()]
            return before + head + each[0] + _translate(entries, text[each.end() :]) + after
    return message


def _lookup(entries: dict[str, str], text: str) -> str | None:
    for english, translation in entries.items():
        literals = english.split("{}")
        if not (text.startswith(literals[0]) and _has_in_order(text, literals)):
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


def _has_in_order(text: str, literals: list[str]) -> bool:
    """Test this first, because a pattern with several values can take long to fail."""
    position = 0
    for literal in literals[:-1]:
        if (position := text.find(literal, position)) < 0:
            return False
        position += len(literal)
    return text.endswith(literals[-1], position)
