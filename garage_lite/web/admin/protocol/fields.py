"""Parses the JSON of a request field by field, and converts timestamps.

Unknown fields and fields of the wrong type are rejected, because silently ignoring a misspelled
`neverExpire` would cause a surprise later. A null field counts as absent. Timestamps are in RFC
3339 format, in UTC, with millisecond precision. This module must not know what the fields are used
for.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, Final, TypeVar

from garage_lite.core.text.normalize import plain
from garage_lite.web.admin.protocol.errors import AdminError, Malformed, bad_request

if TYPE_CHECKING:
    from garage_lite.web.admin.api.keys import ExpirationChange

T = TypeVar("T")

NUMBER_MAX: Final = 2**63 - 1
TEXT_CHARS_MAX: Final = 64 * 1024

Authorize = Callable[[str], Awaitable[object]]
"""Raises AdminError unless the caller may call the operation with this name."""


async def _refuse(operation: str) -> None:
    raise AdminError("AccessDenied", f"The scope of this token does not include {operation[:100]}")


class AdminFields:
    """The members of one JSON object. Read each member, then call `end`."""

    def __init__(
        self, value: Any, what: str = "the request", authorize: Authorize = _refuse
    ) -> None:
        """Raises AdminError unless `value` is an object or null. Null counts as an empty object."""
        if value is not None and not isinstance(value, dict):
            raise Malformed(f"{what} must be a JSON object")
        members = (value or {}).items()
        self._unread: dict[str, Any] = {name: each for name, each in members if each is not None}
        self._what = what
        self.authorize = authorize
        """For an operation that, with some members, does the work of another one."""

    def optional_text(self, name: str) -> str | None:
        value = self._unread.pop(name, None)
        if value is not None and not isinstance(value, str):
            raise self._type_error(name, "a string")
        if value is not None and (len(value) > TEXT_CHARS_MAX or _has_surrogate(value)):
            raise self._type_error(name, "a string of reasonable length, in valid Unicode")
        return value

    def text(self, name: str) -> str:
        return self._required(name, self.optional_text(name))

    def optional_number(self, name: str) -> int | None:
        value = self._unread.pop(name, None)
        if value is None:
            return None
        if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value <= NUMBER_MAX:
            raise self._type_error(name, f"a whole number from 0 to {NUMBER_MAX}")
        return value

    def number(self, name: str) -> int:
        return self._required(name, self.optional_number(name))

    def query_number(self, name: str) -> int | None:
        """Read a number that may be given as text in a query string."""
        value = self._unread.get(name)
        if isinstance(value, str):
            if not (value.isascii() and value.isdecimal() and len(value) < 19):
                raise self._type_error(name, "a whole number")
            self._unread[name] = int(value)
        return self.optional_number(name)

    def flag(self, name: str) -> bool:
        """Read a boolean; return False if it is absent."""
        value = self._unread.pop(name, None)
        if value is not None and not isinstance(value, bool):
            raise self._type_error(name, "true or false")
        return bool(value)

    def query_flag(self, name: str) -> bool:
        """Read a boolean that may be given as text in a query string."""
        value = self._unread.get(name)
        if value in ("true", "false", ""):
            self._unread[name] = value == "true"
        return self.flag(name)

    def optional_list(self, name: str) -> list[Any] | None:
        value = self._unread.pop(name, None)
        if value is not None and not isinstance(value, list):
            raise self._type_error(name, "a list")
        return value

    def texts(self, name: str) -> list[str]:
        """Read a list of strings; return an empty list if it is absent."""
        values = self.optional_list(name) or []
        if not all(isinstance(value, str) and not _has_surrogate(value) for value in values):
            raise self._type_error(name, "a list of strings")
        return values

    def inner(self, name: str, read: Callable[[AdminFields], T]) -> T | None:
        """Parse the nested object `name` with `read`; return None if it is absent."""
        value = self._unread.pop(name, None)
        if value is None:
            return None
        fields = AdminFields(value, name)
        result = read(fields)
        fields.end()
        return result

    def expiration(self) -> tuple[bool, int | None]:
        """Read whether a key's or token's expiration is given, and its time if it has one."""
        text, never = self.optional_text("expiration"), self.flag("neverExpires")
        if never and text is not None:
            raise bad_request("cannot specify `expiration` and `never_expires`")
        return never or text is not None, None if text is None else parse_date_ms(text)

    def raw(self, name: str) -> Any:
        """Return a member without validation, for the caller to parse."""
        return self._unread.pop(name, None)

    def has(self, name: str) -> bool:
        return self._unread.get(name) is not None

    def end(self) -> None:
        """Raise AdminError if a field has not been read."""
        if self._unread:
            names = ", ".join(sorted(str(name)[:64] for name in self._unread))
            raise Malformed(f"{self._what} has unknown fields: {names}")

    def _required(self, name: str, value: T | None) -> T:
        if value is None:
            raise Malformed(f"{self._what} is missing the field `{name}`")
        return value

    def _type_error(self, name: str, wanted: str) -> AdminError:
        return Malformed(f"the field `{name}` must be {wanted}")


def parse_id(text: str, size: int, refusal: str) -> bytes:
    """Parse an id of `size` bytes in hex. Raises AdminError with the message `refusal`."""
    with suppress(ValueError):
        if len(found := bytes.fromhex(text)) == size:
            return found
    raise bad_request(refusal)


def _has_surrogate(text: str) -> bool:
    """Return whether the string contains an unpaired surrogate, which cannot be encoded."""
    return any("\ud800" <= char <= "\udfff" for char in text)


_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_LATEST_MS: Final = 7_900_000_000_000
"""The year 2220, which is Garage's limit. Later timestamps are displayed as this one."""


def format_date(ms: int) -> str:
    """Format a timestamp as `2026-01-31T12:00:00Z`, with `.123` if it has milliseconds."""
    when = _EPOCH + timedelta(milliseconds=min(max(ms, 0), _LATEST_MS))
    precision = "milliseconds" if when.microsecond else "seconds"
    return when.replace(tzinfo=None).isoformat(timespec=precision) + "Z"


def format_optional_date(ms: int | None) -> str | None:
    return None if ms is None else format_date(ms)


def parse_expiration(request: ExpirationChange) -> tuple[bool, int | None]:
    """Return whether a key's or token's expiration is given, and its time if it has one."""
    text, never = request.get("expiration"), bool(request.get("neverExpires"))
    if never and text is not None:
        raise bad_request("cannot specify `expiration` and `never_expires`")
    return never or text is not None, None if text is None else parse_date_ms(text)


def parse_date_ms(text: str) -> int:
    """Parse a date into milliseconds since the Unix epoch. Raises AdminError unless `text` is a
    date with a time zone."""
    try:
        when = datetime.fromisoformat(plain(text).upper().replace(" UTC", "Z"))
    except ValueError:
        when = None
    if when is None or when.tzinfo is None:
        raise bad_request("a date must be in RFC 3339 form, for example 2026-01-31T12:00:00Z")
    return (when - _EPOCH) // timedelta(milliseconds=1)
