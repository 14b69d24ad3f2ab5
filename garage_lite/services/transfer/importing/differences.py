"""Compares a stored version with the source's object, for the report. Pure.

Differences in ETags, tags and locks are reported where they are decided.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from garage_lite.core.limits import KIB, STORED_HEADERS_BYTES_MAX
from garage_lite.core.model.object_lock.retention import lock_of
from garage_lite.core.model.objects import STANDARD, STORAGE_CLASS_HEADER, ObjectVersion
from garage_lite.core.text.message import said
from garage_lite.services.transfer.engine.interfaces import Entry
from garage_lite.web.s3.protocol.headers import STORED

CHECKSUM_LOST: Final = "The additional checksum was not kept."


def has_checksum(headers: Mapping[str, str]) -> bool:
    return any(name.startswith("x-amz-checksum-") for name in headers)


def differences(entry: Entry, headers: Mapping[str, str], stored: ObjectVersion) -> Iterator[str]:
    """Yield a note for each property that a client sees differently here."""
    if (entry.version_id or headers.get("x-amz-version-id", "null")) != "null":
        yield "The version id was not kept."
    if stored.mtime_ms != entry.mtime_ms:
        yield "The modification time is out of range, and was replaced by the nearest valid one."
    if entry.is_marker:
        return
    yield from _of_headers(headers, dict(stored.meta.headers))
    if has_checksum(headers) and "content-range" not in headers:
        yield CHECKSUM_LOST
    if lock_of(stored.attributes).retention and "x-amz-object-lock-mode" not in headers:
        yield "The object got the bucket's default retention. The source shows none for it."
    encryption = headers.get("x-amz-server-side-encryption")
    if stored.meta.encryption is None:
        if encryption:
            yield (
                "The object is encrypted at the source, and not encrypted here. To change that,"
                " turn on the bucket's default encryption, delete the copy and import again."
            )
    elif encryption != "AES256":
        yield "The object is encrypted with SSE-S3 here, unlike at the source."


def _of_headers(theirs: Mapping[str, str], ours: Mapping[str, str]) -> Iterator[str]:
    for name in sorted(STORED):
        default = STANDARD if name == STORAGE_CLASS_HEADER else ""
        if (theirs.get(name) or default).replace(" ", "") != ours.get(name, default).replace(
            " ", ""
        ):
            yield said(t"The value of the header {name} is not supported, and was not kept.")
    if not theirs.get("content-type"):
        yield "The source reports no Content-Type, so the default one applies here."
    if any(name.startswith("x-amz-meta-") and name not in ours for name in theirs):
        yield (
            said(
                t"The largest user metadata was not kept, because the headers exceed"
                t" {STORED_HEADERS_BYTES_MAX // KIB} KiB."
            )
        )
    if theirs.get("x-amz-missing-meta", "0") != "0":
        yield "Some user metadata was not kept, because the source cannot send it."
