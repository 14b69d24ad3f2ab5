"""Messages that carry a code and values, by which they are recognized and translated.

Code that depends on which message it has tests `code_of`, never the wording. Where a message is
stored or sent, its English text stays in its field, and `code_json` goes into a further one.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

_CODE_FIELD: Final = "{}Code"


class CodedText(str):
    """An English message. Its translations are in web/locales/server/, under its code."""

    code: str
    values: dict[str, str | int]

    def __str__(self) -> str:
        """Keep the code in `str(error)`."""
        return self

    def as_json(self) -> dict[str, Any]:
        return {"messageCode": self.code, "values": pack_codes(self.values)}


def coded(code: str, english: str, **values: str | int) -> CodedText:
    """Return `english` with its `{name}` placeholders filled in, as the message of an error.

    The values `why` and `reason` are messages themselves, and are translated too. The result of
    joining or formatting it is plain text again.
    """
    return with_code(english.format(**values), code, **values)


def with_code(text: str, code: str, /, **values: str | int) -> CodedText:
    """Give a code to a finished text, such as an older message that is translated by wording."""
    found = CodedText(text)
    found.code, found.values = code, values
    return found


def code_of(text: object) -> str | None:
    return text.code if isinstance(text, CodedText) else None


def value_of(text: object, name: str) -> str:
    """Return a value of a message, or "" if it has none of that name."""
    return str(text.values.get(name, "")) if isinstance(text, CodedText) else ""


def shortened(text: str, length: int) -> str:
    """Cut a message and each of its values to `length` characters, and keep its code."""
    if not isinstance(text, CodedText):
        return text[:length]
    values = {n: shortened(v, length) if isinstance(v, str) else v for n, v in text.values.items()}
    return with_code(text[:length], text.code, **values)


def code_json(text: object) -> dict[str, Any] | None:
    """Return what has to be stored or sent beside a message, if it has a code."""
    return text.as_json() if isinstance(text, CodedText) else None


def restored(text: str, stored: object) -> str:
    """Return the message for a text and its `code_json`. Anything else leaves the text plain."""
    match stored:
        case {"messageCode": str(code), "values": dict(fields)}:
            values = unpack_codes(fields).items()
            usable = {str(name): value for name, value in values if isinstance(value, str | int)}
            return with_code(text, code, **usable)
    return text


def pack_codes(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields, with a field `NAMECode` beside each that is a message with a code."""
    codes = {_CODE_FIELD.format(name): code_json(value) for name, value in fields.items()}
    return {**fields, **{name: code for name, code in codes.items() if code}}


def unpack_codes(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Reverse `pack_codes`."""
    found = dict(fields)
    for name, value in fields.items():
        if isinstance(value, str) and isinstance(fields.get(_CODE_FIELD.format(name)), dict):
            found[name] = restored(value, found.pop(_CODE_FIELD.format(name)))
    return found


def codes_in(document: object) -> dict[str, Any]:
    """Return the `code_json` of every message in a JSON value, by its text."""
    if isinstance(document, CodedText):
        return {document: document.as_json()}
    if isinstance(document, dict | list | tuple):
        parts = document.values() if isinstance(document, dict) else document
        return {text: code for each in parts for text, code in codes_in(each).items()}
    return {}


def with_codes(document: Any, codes: object) -> Any:
    """Return a JSON value whose messages have its `codes_in` again, unless those are damaged."""
    if isinstance(document, dict):
        return {name: with_codes(each, codes) for name, each in document.items()}
    if isinstance(document, list):
        return [with_codes(each, codes) for each in document]
    if isinstance(document, str) and isinstance(codes, dict):
        return restored(document, codes.get(document))
    return document
