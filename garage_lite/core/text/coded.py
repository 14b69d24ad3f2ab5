"""Messages that carry a code and values, from which they are translated."""

from __future__ import annotations

from typing import Any


class CodedText(str):
    """An English message. Its translations are in web/locales/server/, under its code."""

    code: str
    values: dict[str, str | int]

    def as_json(self) -> dict[str, Any]:
        return {"messageCode": self.code, "values": self.values}


def coded(code: str, english: str, **values: str | int) -> CodedText:
    """Return `english` with its `{name}` placeholders filled in, as the message of an error.

    The values `why` and `reason` are messages themselves, and are translated too. The result of
    joining or formatting it is plain text again.
    """
    text = CodedText(english.format(**values))
    text.code, text.values = code, values
    return text
