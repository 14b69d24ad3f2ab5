"""The date that a file had before it was uploaded, in the metadata that rclone and s3fs use.

S3's own date is that of the upload or the copy, and lifecycle rules and locks count from it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final

from garage_lite.core.limits import METADATA_BYTES_MAX

_USER_METADATA: Final = "x-amz-meta-"
FILE_DATE_HEADER: Final = f"{_USER_METADATA}mtime"
FILE_DATE: Final = "date"
"""The attribute that overrides that header. Windows sets a file's date after its content."""
_SECONDS: Final = re.compile(r"([0-9]{1,10})(?:\.([0-9]+))?")
"""Seconds since 1970. A longer number is in some other unit."""

Headers = tuple[tuple[str, str], ...]


def file_date_ms(headers: Iterable[Sequence[str]], default_ms: int, *, signed: bool = False) -> int:
    """Return the date in a version's headers, or `default_ms` if they have no valid one. Only
    with `signed` can it be before 1970."""
    for name, value in headers:
        start = int(signed and value.startswith("-"))
        if name == FILE_DATE_HEADER and (match := _SECONDS.fullmatch(value, start)):
            date_ms = int(match[1]) * 1000 + int((match[2] or "").ljust(3, "0")[:3])
            return -date_ms if start else date_ms
    return default_ms


def date_text(date_ms: int) -> str:
    seconds, rest = divmod(abs(date_ms), 1000)
    return f"{'-' * (date_ms < 0)}{seconds}.{rest:03}"


def redated(headers: Headers, value: str | None) -> Headers:
    """Apply the attribute FILE_DATE, if a version has it."""
    if value is None:
        return headers
    return (*[each for each in headers if each[0] != FILE_DATE_HEADER], (FILE_DATE_HEADER, value))


def with_file_date(headers: Headers, date_ms: int) -> Headers:
    """Add a date, unless the headers have one or have no room for it."""
    value = date_text(date_ms)
    if FILE_DATE_HEADER in dict(headers) or not _SECONDS.fullmatch(value):
        return headers
    dated = (*headers, (FILE_DATE_HEADER, value))
    text = "".join(name + value for name, value in dated if name.startswith(_USER_METADATA))
    return dated if len(text.encode(errors="replace")) <= METADATA_BYTES_MAX else headers
