"""Parses and formats the ids and timestamps in requests and responses.

Timestamps are in RFC 3339 format, in UTC, with millisecond precision.
"""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final

from garage_lite.core.text.normalize import plain
from garage_lite.web.admin.protocol.errors import bad_request
lazy from garage_lite.web.admin.api.keys import ExpirationChange


def parse_id(text: str, size: int, refusal: str) -> bytes:
    """Parse an id of `size` bytes in hex. Raises AdminError with the message `refusal`."""
    with suppress(ValueError):
        if len(found := bytes.fromhex(text)) == size:
            return found
    raise bad_request(refusal)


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
