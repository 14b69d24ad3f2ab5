"""Translates the server's English messages, such as errors, for display.

The APIs, logs and stored reports keep their English text. locales/server/LANGUAGE.json maps the
template of each message (core/text/message.py) to its translation, both without the final period.
`{}` stands for the next value. In a translation, `{1}` stands for the second value, and `{:n}`
groups the digits of a number. A template that the catalog lacks stays English, so that a cause is
never hidden.

English has a catalog too, because the console says "box" and "space" where the APIs, commands and
logs say "node" and "bucket". It lists only the messages that need other words, and only
`console_message` uses it.

This is the only translator of such messages. The console's scripts get the translations of a
response's messages together with that response (`messages_in`, `translations`).
"""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache, lru_cache
from pathlib import Path
from typing import Final

from garage_lite.core.text.message import MessageText, Value, as_message, filled

DIRECTORY: Final = Path(__file__).parent / "locales" / "server"

_MESSAGE_FIELD: Final = re.compile(
    r"(advice|errors?|failing|failure|lastRestartAttempt|message|problems?|progress|reason|refusal"
    r"|retrying|waiting|waitingFor|why)$",
    re.IGNORECASE,
)
"""The ends of the names of the fields in which plain text is a message, and not a file's name."""
_NEVER_MESSAGES: Final = frozenset({int, float, bool, type(None)})
_NODE_ID_LENGTH: Final = 64
_MESSAGE_VALUES: Final = ("reason", "why")
"""The names of the values of the console's texts that are messages."""
_PLACEHOLDER: Final = re.compile(r"\{(?P<index>\d?)(?P<is_grouped>:n)?\}")
_COMMAND: Final = re.compile(r"`(garage-lite [^`]*|[\w.*-]+)`")
_QUOTES: Final = {"en": "“\\1”", "fr": "«\u00a0\\1\u00a0»"}
_THOUSANDS: Final = {"en": ",", "fr": "\u202f"}


@cache
def catalog(language: str) -> dict[str, str]:
    """Return the translations by template."""
    return dict(json.loads((DIRECTORY / f"{language}.json").read_text("utf-8")))


def translate_message(language: str, message: str) -> str:
    """Like `console_message`, for commands, alerts and the status page. English keeps its words,
    and loads no catalog."""
    return _quoted(language, message) if language == "en" else console_message(language, message)


def console_message(language: str, message: str) -> str:
    """Return `message` as the console says it, with quotation marks in place of backticks."""
    return _quoted(language, _translated(language, as_message(message)))


def _translated(language: str, message: MessageText) -> str:
    arguments = [
        _translated(language, each) if isinstance(each, MessageText) else each
        for each in message.arguments
    ]
    template = "{}".join(message.strings)
    key = template.strip().removesuffix(".")
    translation = catalog(language).get(key)
    # Text from elsewhere may contain `{}`, and then looks like a template without its values.
    if translation is None or key.count("{}") != len(arguments):
        return filled(message.strings, arguments)
    before, _, after = template.partition(key)
    if translation.endswith(("?", "!")):
        after = after.removeprefix(".")
    return before + _with_arguments(language, translation, arguments) + after


def _with_arguments(language: str, translation: str, arguments: Sequence[Value]) -> str:
    positions = itertools.count()

    def argument(placeholder: re.Match[str]) -> str:
        value = arguments[int(placeholder["index"] or next(positions))]
        if placeholder["is_grouped"] and isinstance(value, int):
            return f"{value:,}".replace(",", _THOUSANDS[language])
        return str(value)

    return _PLACEHOLDER.sub(argument, translation)


def _quoted(language: str, text: str) -> str:
    return _COMMAND.sub(_QUOTES[language], text)


def translated_values(
    language: str, values: Mapping[str, object], translate: Callable[[str, str], str]
) -> dict[str, object]:
    """Apply `translate` to those of a text's values that are messages themselves."""
    return {
        name: translate(language, str(value)) if name in _MESSAGE_VALUES else value
        for name, value in values.items()
    }


def messages_in(document: object, *, is_message: bool = False) -> Iterator[str]:
    """Yield the messages of a response: every `MessageText`, and the text in certain fields."""
    if isinstance(document, MessageText) or (isinstance(document, str) and is_message):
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


def translations(language: str, messages: Iterable[str]) -> dict[str, str]:
    """Return the translations that differ from the English, by the English text.

    The scripts replace backticks themselves, so that is no difference.
    """
    found = {}
    for message in messages:
        if (text := console_message(language, message)) != _quoted(language, message):
            found[message] = text
    return found
