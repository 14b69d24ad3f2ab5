"""Ranges and conditions of a download, for all front ends (RFC 9110).

A front end chooses the headers that describe the content. This module decides the status and the
bytes, and so which of those headers are sent. It does no I/O.
"""

from __future__ import annotations

from typing import Final, NamedTuple
from urllib.parse import quote

from garage_lite.core.model.file_dates import FILE_DATE_HEADER
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.objects.requests import ConditionOutcome, etag_matches
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import (
    NAMES,
    Header,
    parse_http_date,
    parse_range,
    read_condition,
    validator_headers,
)

_NOT_MODIFIED_KEEPS: Final = frozenset(
    ["etag", "last-modified", "cache-control", "expires", "vary"]
)
"""Headers that a 304 response repeats (section 15.4.5)."""
_KEPT: Final = ("content-encoding", FILE_DATE_HEADER)
"""Last-Modified is the date of the upload, because a file's own date can't tell versions apart."""


class Delivery(NamedTuple):
    """What a request gets of a version: the bytes [start, end) of `size`."""

    status: int
    start: int
    end: int
    size: int

    def response(self, headers: list[tuple[str, str]]) -> HttpResponse:
        """Return the response without its body. `headers` describe the whole version."""
        if self.status == 304:
            kept = [pair for pair in headers if pair[0].lower() in _NOT_MODIFIED_KEEPS]
            return HttpResponse(304, kept, error_code="NotModified")
        if self.status == 206 and self.end > self.start:
            headers.append(("Content-Range", f"bytes {self.start}-{self.end - 1}/{self.size}"))
        return HttpResponse(self.status, headers)


def delivery_of(header: Header, version: ObjectVersion, *, with_range: bool = True) -> Delivery:
    """Evaluate the conditions, and then the range. Raises S3Error with status 412 or 416."""
    size = version.size
    if (condition := read_condition(header)) is not None:
        outcome, name = condition.outcome(version)
        if outcome is ConditionOutcome.FAILED:
            raise S3Error(
                "PreconditionFailed",
                "At least one of the pre-conditions you specified did not hold",
                ("Condition", name),
            )
        if outcome is ConditionOutcome.NOT_MODIFIED:
            return Delivery(304, 0, 0, size)
    text = header("range") if with_range else None
    bounds = parse_range(text, size) if text and _may_resume(header("if-range"), version) else None
    return Delivery(200, 0, size, size) if bounds is None else Delivery(206, *bounds, size)


def _may_resume(validator: str | None, version: ObjectVersion) -> bool:
    """Return whether the part that the client already has is of this version (section 13.1.5)."""
    if validator is None:
        return True
    if validator.startswith('"'):
        return etag_matches(validator, version)
    return parse_http_date(validator) == version.mtime_ms // 1000


def file_headers(version: ObjectVersion) -> list[tuple[str, str]]:
    """Return the headers that a download needs where the stored ones are not trusted."""
    kept = [
        (NAMES.get(name, name), value)
        for name, value in version.headers
        if name in _KEPT and value.isascii() and value.isprintable()
    ]
    return validator_headers(version) + kept


def attachment(name: str) -> str:
    """Return the Content-Disposition header that makes a browser save a file (RFC 6266)."""
    return f"attachment; filename*=UTF-8''{quote(name, safe='')}"
