"""Formats the CLI's output: aligned tables, dates and ages. Users' scripts parse these formats."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta, timezone
from typing import Any

from garage_lite.core.ids import SHORT_ID_DIGITS
from garage_lite.core.text.normalize import printable
from garage_lite.system import offset_ms
from garage_lite.units import format_size
lazy from garage_lite.web.admin.api.buckets import ApiBucketKeyPerm

Row = Sequence[str]

_AGES = (
    ("year", 31_536_000),
    ("month", 2_592_000),
    ("week", 604_800),
    ("day", 86_400),
    ("hour", 3600),
    ("minute", 60),
    ("second", 1),
)


def print_table(rows: Sequence[Row]) -> None:
    """Print rows in aligned columns, two spaces apart. The last cell of a row is not padded.

    Control characters are escaped, because names come from clients and must not control the
    terminal.
    """
    rows = [[printable(cell) for cell in row] for row in rows]
    columns = max((len(row) for row in rows), default=0)
    widths = [max((len(r[i]) for r in rows if i < len(r)), default=0) for i in range(columns)]
    for row in rows:
        padded = [cell.ljust(width) for cell, width in zip(row[:-1], widths, strict=False)]
        print("  ".join([*padded, *row[-1:]]))


def short_id(identifier: str) -> str:
    """Abbreviate an id for display in a table."""
    return identifier[:SHORT_ID_DIGITS]


def first_of(values: Sequence[str]) -> str:
    """Return the first name, followed by the total count if there are several."""
    if len(values) > 1:
        return f"{values[0]}, ... ({len(values)})"
    return "".join(values)


def format_both_sizes(size: int) -> str:
    return f"{format_size(size)} ({format_size(size, binary=True)})"


def capacity(size: int | None) -> str:
    return "gateway" if size is None else format_size(size, binary=True)


def local_time(text: str | None) -> datetime | None:
    """Parse an RFC 3339 timestamp and convert it to the local time zone."""
    if text is None:
        return None
    moment = datetime.fromisoformat(text)
    # Not `astimezone()` alone, which stops in 2038 where time_t has 32 bits.
    offset = timedelta(milliseconds=offset_ms(int(moment.timestamp() * 1000)))
    return moment.astimezone(timezone(offset))


def format_time(text: str | None, missing: str = "") -> str:
    """Format a timestamp in local time, such as `2026-11-13 10:27:41.892 +01:00`."""
    time = local_time(text)
    if time is None:
        return missing
    offset = time.strftime("%z")
    return f"{time:%Y-%m-%d %H:%M:%S}{_fraction(time)} {offset[:3]}:{offset[3:5]}"


def format_time_utc(text: str) -> str:
    """Format a timestamp in UTC, such as `2026-11-13 09:27:41.892 UTC`."""
    time = datetime.fromisoformat(text).astimezone(UTC)
    return f"{time:%Y-%m-%d %H:%M:%S}{_fraction(time)} UTC"


def _fraction(time: datetime) -> str:
    return f".{time.microsecond // 1000:03}" if time.microsecond else ""


def format_date(text: str | None) -> str:
    time = local_time(text)
    return f"{time:%Y-%m-%d}" if time else ""


def age(seconds: float, suffix: str = " ago") -> str:
    """Format an age, such as `5 minutes ago`. Less than a second is `now`."""
    for name, length in _AGES:
        count = int(seconds // length)
        if count:
            return f"{count} {name}{'s' if count > 1 else ''}{suffix}"
    return "now"


def format_permissions(permissions: ApiBucketKeyPerm) -> str:
    """Format the read, write and owner permissions as `RWO`, with a space for each missing one.
    `w` is writing without deleting versions permanently."""
    write = "W" if permissions.get("permanentDelete", True) else "w"
    letters = (("read", "R"), ("write", write), ("owner", "O"))
    return "".join(letter if permissions.get(name) else " " for name, letter in letters)


def format_bool(value: Any) -> str:
    return "true" if value else "false"


def or_dash(value: Any) -> str:
    return "-" if value is None else str(value)


def print_section(title: str, head: Row, rows: Sequence[Row]) -> None:
    """Print a table under a title, unless it has no rows."""
    if rows:
        print(f"\n==== {title} ====")
        print_table([head, *rows])


def print_list(title: str, lines: Sequence[str]) -> None:
    """Print lines under a title, unless there are none."""
    if lines:
        print(f"\n==== {title} ====")
        print("\n".join(map(printable, lines)))
