"""Parses a past time as people type it. A time without a zone is in the local time zone."""

from __future__ import annotations

import re
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from garage_lite.core.text.normalize import plain, unquote
from garage_lite.units import parse_duration_ms

_EXAMPLES: Final = '"2026-01-31 18:30", "2026-01-31T17:30:00Z", "yesterday 18:30" or "2 hours ago"'
_MOMENT: Final = re.compile(
    r"(?P<day>\d{4}[-/]\d\d?[-/]\d\d?|today|yesterday)?(?:T|,? (?:at )?|)"
    r"(?:(?P<hour>\d\d?)(?::(?P<minute>\d\d)(?::(?P<second>\d\d)(?:[.,](?P<fraction>\d+))?)?"
    r"|(?= ?[ap]m\b)) ?(?P<half>[ap]m\b)?)? ?(?P<zone>[a-z+-]\S*)?",
    re.ASCII | re.IGNORECASE,
)
_OFFSET: Final = re.compile(r"(?:UTC|GMT)?([+-])(\d\d?)(?::?([0-5]\d))?", re.ASCII | re.IGNORECASE)


class _Unclear(ValueError):
    """The text has the form of a time, but does not identify one."""


def parse_time(text: str, now: datetime) -> datetime:
    """Return the time that `text` names, with a zone. Raises ValueError with a user-facing
    message."""
    words = " ".join(plain(unquote(text)).split())
    try:
        if re.fullmatch(r"@\d+(\.\d+)?", words, re.ASCII):
            return datetime.fromtimestamp(float(words[1:]), UTC)
        match = _MOMENT.fullmatch(words)
        if match and (match["day"] or match["hour"]):
            return _absolute(match, now).astimezone(UTC)
        span = re.sub(r"^an? ", "1 ", words.lower()).removesuffix(" ago")
        return now - timedelta(milliseconds=parse_duration_ms(span))
    except _Unclear:
        raise
    except ValueError, OverflowError, OSError:
        raise ValueError(f"{text!r} is not a valid time; use for example {_EXAMPLES}") from None


def _absolute(match: re.Match[str], now: datetime) -> datetime:
    zone = _zone(match["zone"], now) if match["zone"] else None
    named = (match["day"] or "today").lower()
    if named in ("today", "yesterday"):
        day = now.astimezone(zone).date() - timedelta(days=named == "yesterday")
    else:
        day = date(*map(int, re.split("[-/]", named)))
    hour, minute, second = (int(match[name] or 0) for name in ("hour", "minute", "second"))
    if match["half"]:
        if not 1 <= hour <= 12:
            raise ValueError(hour)
        hour = hour % 12 + (12 if match["half"].lower() == "pm" else 0)
    micros = int((match["fraction"] or "").ljust(6, "0")[:6])
    moment = datetime(day.year, day.month, day.day, hour, minute, second, micros, zone)
    if moment.timestamp() != moment.replace(fold=1).timestamp():
        raise _Unclear(
            f"{match[0]!r} occurs twice or not at all, because the clocks changed;"
            " add an offset such as +01:00"
        )
    return moment


def _zone(name: str, now: datetime) -> tzinfo:
    if name.upper() in ("Z", "UTC", "GMT"):
        return UTC
    if offset := _OFFSET.fullmatch(name):
        distance = timedelta(hours=int(offset[2]), minutes=int(offset[3] or 0))
        return timezone(-distance if offset[1] == "-" else distance)
    for days in (0, 120, 240):  # The local zone's abbreviations for summer and winter.
        local = (now - timedelta(days=days)).astimezone()
        if local.tzinfo is not None and local.tzname() == name.upper():
            return local.tzinfo
    try:
        return ZoneInfo(name)
    except ZoneInfoNotFoundError, ValueError, OSError:
        raise _Unclear(
            f"the time zone {name!r} is unknown; use UTC, an offset such as +01:00,"
            " or a name such as Europe/Paris"
        ) from None
