"""Evaluates HTTP's conditional headers for the files of a drive. Pure.

A file has two dates: that of its upload, and the one that a drive shows, which a client may have
set. An edit can keep the shown date or even lower it, so that date does not identify a version.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from garage_lite.core.model.file_dates import file_date_ms
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.files.tree import Name
from garage_lite.core.store.objects.requests import ANY, ConditionOutcome, WriteCondition
from garage_lite.web.s3.protocol.delivery import Delivery, delivery_of
from garage_lite.web.s3.protocol.headers import (
    Header,
    http_date,
    parse_http_date,
    read_condition,
    write_condition,
)

_may_match_an_etag: Final = re.compile(r"\*|[0-9a-f]{32}").search


def _with_compared_date(header: Header, version: ObjectVersion) -> ObjectVersion:
    """Return the version with the date that the request's conditions are compared with.

    That is the shown date if the header If-Unmodified-Since names exactly that. Otherwise the
    client may not know this version, and so its upload counts as a change too.
    """
    shown_ms = file_date_ms(version.headers, version.mtime_ms)
    unmodified_since_s = parse_http_date(header("if-unmodified-since"))
    if unmodified_since_s == shown_ms // 1000:
        return version._replace(mtime_ms=shown_ms)
    return version._replace(mtime_ms=max(shown_ms, version.mtime_ms))


def delivery_for(header: Header, version: ObjectVersion) -> Delivery:
    """Return the status and the range of a download. Raises S3Error with status 412 or 416.

    Only an ETag or the exact date of an upload proves that the client has this version. With any
    other date in If-Modified-Since or If-Range, it gets the whole file.
    """
    shows_upload_date = file_date_ms(version.headers, version.mtime_ms) == version.mtime_ms
    identifying_date = http_date(version.mtime_ms // 1000) if shows_upload_date else None

    def trusted_header(name: str) -> str | None:
        value = header(name)
        if name == "if-modified-since" and value != identifying_date:
            return None
        return value

    if_range = header("if-range")
    resumes_by_date = if_range and not if_range.startswith('"')
    may_send_range = shows_upload_date or not resumes_by_date
    dated = _with_compared_date(header, version)
    return delivery_of(trusted_header, dated, with_range=may_send_range)


def allows_change(header: Header, name: Name) -> bool:
    """Return whether If-Match, If-None-Match and If-Unmodified-Since allow changing a name."""
    condition = read_condition(header)
    if condition is None:
        return True
    if name.is_folder:  # Its ETag differs in each listing, so only `*` matches it.
        return condition.if_match in (None, ANY) and condition.if_none_match != ANY
    if name.version is None:
        return condition.if_match is None
    condition = replace(condition, if_modified_since=None)  # This header is only for reads.
    outcome, _ = condition.outcome(_with_compared_date(header, name.version))
    return outcome is ConditionOutcome.PROCEED


def stated_condition(header: Header) -> WriteCondition:
    """Return the If-Match and If-None-Match of a request, without a value that no file can have."""
    condition = write_condition(header) or WriteCondition()
    if _may_match_an_etag(condition.if_none_match or ""):
        return condition
    return replace(condition, if_none_match=None)  # Joplin invents one for each request.


def condition_at_commit(
    stated: WriteCondition, version: ObjectVersion | None, *, has_other_tests: bool
) -> WriteCondition | None:
    """Return what the store must check when it commits a change, or None if nothing.

    The store can't repeat a test of the date or of the If header. If the request has one, the file
    must therefore still have the ETag of `version`, and a free name must still be free. This is at
    least as strict as the stated header that it replaces, which the caller checks beforehand.
    """
    if has_other_tests:
        if version is None:
            return WriteCondition(if_none_match=ANY)
        return replace(stated, if_match=version.etag_text)
    if stated == WriteCondition():
        return None
    return stated
