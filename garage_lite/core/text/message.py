"""English messages that remember their template, by which they are translated.

    said(t"Can't read {path}: {error.strerror:message}")

This is an ordinary string for the APIs, the commands and the logs. The catalogs in
web/locales/server/ have its translations under "Can't read {}: {}". A value is translated too if
it is a `MessageText`, or if it has the format `message`. A message without values needs no call,
because it is its own template.

Formatting, joining or slicing a message gives plain text, which stays English. Use `said`, `joined`
and `shortened` instead. Where a message is stored or sent, its English text stays in its field, and
`template_json` goes into a further one.

A message that a program acts on also has a code. Test `code_of`, and never the wording.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from types import MappingProxyType
from typing import Any, Final
lazy from string.templatelib import Interpolation, Template, convert

type Value = str | int

_TEMPLATE_FIELD: Final = "{}Code"
_IS_MESSAGE: Final = "message"
_INTEGER_MAX: Final = 2**63 - 1
"""A larger argument is kept as text, because msgpack can't send it."""


class MessageText(str):
    """An English message, with the template and the values that it was made from."""

    strings: tuple[str, ...]
    """The text before, between and after the arguments."""
    arguments: tuple[Value, ...]
    code: str | None = None
    values: Mapping[str, Value] = MappingProxyType({})
    """What the Admin API shows beside the code. A released code and its names never change."""

    def __str__(self) -> str:
        """Keep the template in `str(error)`."""
        return self


def _message(
    strings: Iterable[str], arguments: Iterable[Value], text: str | None = None
) -> MessageText:
    strings, arguments = tuple(strings), tuple(arguments)
    found = MessageText(filled(strings, arguments) if text is None else text)
    found.strings, found.arguments = strings, arguments
    return found


def filled(strings: Iterable[str], arguments: Iterable[Value]) -> str:
    """Return the text of a template with these arguments."""
    pairs = zip(strings, (*arguments, ""), strict=True)
    return "".join(f"{string}{argument}" for string, argument in pairs)


def said(template: Template) -> str:
    """Return the message of a template string."""
    return _message(template.strings, map(_argument, template.interpolations))


def as_message(text: str) -> MessageText:
    """Return a message as it is, and plain text as a message without values."""
    return text if isinstance(text, MessageText) else _message([text], [])


def from_template(template: str, *arguments: Value) -> str:
    """Like `said`, for a template from a table, which has `{}` for each argument."""
    return _message(template.split("{}"), arguments)


def _argument(interpolation: Interpolation[Any]) -> Value:
    value, conversion = interpolation.value, interpolation.conversion
    if interpolation.format_spec == _IS_MESSAGE:
        return _of_error(value) if isinstance(value, OSError) else as_message(str(value))
    if conversion or interpolation.format_spec:
        return format(convert(value, conversion), interpolation.format_spec)
    return value if type(value) is int and abs(value) <= _INTEGER_MAX else str(value)


def _of_error(error: OSError) -> MessageText:
    """The system's description of an error is a message between its number and its paths."""
    if not error.strerror:
        return as_message(str(error))
    before, description, after = str(error).partition(error.strerror)
    return _message([before, after], [as_message(description)])


def joined(messages: Iterable[str], separator: str = " ") -> str:
    """Like `separator.join(messages)`, but each of them is still translated. Empty ones are left
    out."""
    parts = [as_message(each) for each in messages if each]
    return _message(["", *[separator] * (len(parts) - 1), ""], parts) if parts else ""


def with_cause(message: str, cause: str) -> str:
    """Put a cause in parentheses after a message, unless it is empty."""
    return said(t"{message:message} ({cause:message})") if cause else message


def without_period(text: str) -> str:
    """Remove the final period of a message, so that it can stand within a sentence."""
    if not isinstance(text, MessageText):
        return text.removesuffix(".")
    *strings, last = text.strings
    arguments = list(text.arguments)
    if not last and arguments and isinstance(arguments[-1], str):
        arguments[-1] = without_period(arguments[-1])
    return _message([*strings, last.removesuffix(".")], arguments, text.removesuffix("."))


def shortened(text: str, length: int) -> str:
    """Cut a message and each of its values to `length` characters, and keep its code.

    Of joined messages, only those stay that begin within that length.
    """
    if not isinstance(text, MessageText):
        return text[:length]
    if len(text) <= length and not text.values:
        return text

    def cut(value: Value) -> Value:
        return shortened(value, length) if isinstance(value, str) else value

    strings, arguments = list(text.strings), list(text.arguments)
    if not any(character.isalpha() for character in "".join(strings)):
        kept = _count_before(text, length)
        strings, arguments = [*strings[:kept], strings[-1]], arguments[:kept]
    found = _message((each[:length] for each in strings), map(cut, arguments), text[:length])
    found.code, found.values = text.code, {name: cut(v) for name, v in text.values.items()}
    return found


def _count_before(text: MessageText, position: int) -> int:
    """Return how many of a message's arguments begin before a position in its text."""
    start = 0
    for count, argument in enumerate(text.arguments):
        start += len(text.strings[count])
        if start >= position:
            return count
        start += len(str(argument))
    return len(text.arguments)


# --- codes


def coded(code: str, template: Template | str, names: str = "") -> str:
    """Like `said`, with a code and the template's values, for a program that acts on the message.

    A value has the name of its variable, unless `names` lists the names of all values in order.
    """
    if isinstance(template, str):
        return with_code(template, code)
    message = as_message(said(template))
    keys = names.split() or [each.expression for each in template.interpolations]
    return with_code(message, code, **dict(zip(keys, message.arguments, strict=True)))


def with_code(text: str, code: str, /, **values: Value) -> str:
    """Return a finished message with a code, and with values that its text need not contain."""
    message = as_message(text)
    found = _message(message.strings, message.arguments, text)
    found.code, found.values = code, values
    return found


def code_of(text: object) -> str | None:
    return text.code if isinstance(text, MessageText) else None


def value_of(text: object, name: str) -> str:
    """Return a value of a message, or "" if it has none of that name."""
    return str(text.values.get(name, "")) if isinstance(text, MessageText) else ""


def code_json(text: object) -> dict[str, Any]:
    """Return the members by which a program recognizes a message, or none if it has no code."""
    if not isinstance(text, MessageText) or text.code is None:
        return {}
    codes = {_TEMPLATE_FIELD.format(name): code_json(each) for name, each in text.values.items()}
    values = {**text.values, **{name: code for name, code in codes.items() if code}}
    return {"messageCode": text.code, "values": values}


# --- storing and sending


def template_json(text: object) -> dict[str, Any] | None:
    """Return what has to be stored or sent beside a message, or None if its text is enough."""
    if not isinstance(text, MessageText):
        return None
    is_own_template = text.strings == (text,)
    return code_json(text) | ({} if is_own_template else {"parts": _parts(text)}) or None


def _parts(text: MessageText) -> list[Any]:
    """Return the strings and the arguments in turn. A message among them is a list of its parts."""
    parts: list[Any] = [text.strings[0]]
    for argument, string in zip(text.arguments, text.strings[1:], strict=True):
        parts += _parts(argument) if isinstance(argument, MessageText) else argument, string
    return parts


def _from_parts(parts: object, text: str | None = None) -> MessageText | None:
    """Reverse `_parts`. Return None for anything else."""
    if not isinstance(parts, list | tuple) or len(parts) % 2 == 0:
        return None
    strings = parts[::2]
    arguments = [each if isinstance(each, str | int) else _from_parts(each) for each in parts[1::2]]
    usable = [each for each in arguments if each is not None]
    is_whole = len(usable) == len(arguments) and all(isinstance(each, str) for each in strings)
    return _message(strings, usable, text) if is_whole else None


def restored(text: str, stored: object) -> str:
    """Return the message for a text and its `template_json`. Anything else leaves it as it is."""
    if not isinstance(stored, dict):
        return text
    message = _from_parts(stored.get("parts"), text) or text
    match stored:
        case {"messageCode": str(code), "values": dict(fields)}:
            values = unpack_templates(fields).items()
            usable = {str(name): value for name, value in values if isinstance(value, str | int)}
            return with_code(message, code, **usable)
    return message


def pack_templates(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields, with the `template_json` of each message in a field `NAMECode`."""
    more = {_TEMPLATE_FIELD.format(name): template_json(value) for name, value in fields.items()}
    return {**fields, **{name: each for name, each in more.items() if each}}


def unpack_templates(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Reverse `pack_templates`."""
    found = dict(fields)
    for name, value in fields.items():
        if isinstance(value, str) and isinstance(fields.get(_TEMPLATE_FIELD.format(name)), dict):
            found[name] = restored(value, found.pop(_TEMPLATE_FIELD.format(name)))
    return found


def templates_in(document: object) -> dict[str, Any]:
    """Return the `template_json` of every message in a JSON value, by its text."""
    if isinstance(document, MessageText):
        return {document: stored} if (stored := template_json(document)) else {}
    if isinstance(document, dict | list | tuple):
        parts = document.values() if isinstance(document, dict) else document
        return {text: stored for each in parts for text, stored in templates_in(each).items()}
    return {}


def with_templates(document: Any, templates: object) -> Any:
    """Return a JSON value whose messages have its `templates_in` again, if those are intact."""
    if isinstance(document, dict):
        return {name: with_templates(each, templates) for name, each in document.items()}
    if isinstance(document, list):
        return [with_templates(each, templates) for each in document]
    if isinstance(document, str) and isinstance(templates, dict):
        return restored(document, templates.get(document))
    return document
