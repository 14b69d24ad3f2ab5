"""Request types for object operations: bodies, PUT requests and conditional headers.

Conditions are pure functions of the key's current version. A write condition is evaluated
atomically with the write (in the guard of `TableCoordinator.write`), so exactly one of several
racing writers wins. It is also evaluated before the body is read, so that a client is rejected
before it sends gigabytes.

Read conditions follow the precedence of RFC 9110, section 13.2.2.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, NamedTuple, Protocol

from garage_lite.core.crdt import LwwMap
from garage_lite.core.errors import NoSuchKey, PreconditionFailed
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.notifications.rules import EventName
from garage_lite.core.model.objects import Checksum, ObjectVersion, without_thumbnail
from garage_lite.core.store.objects.checksums import DigestSpec
from garage_lite.core.store.objects.sse_c import CustomerKey

ANY = "*"


def etag_matches(expected: str, version: ObjectVersion) -> bool:
    """Return whether `expected` matches the version's ETag.

    `expected` is `*` or a comma-separated list of ETags, quoted or not.
    """
    if expected.strip() == ANY:
        return True
    candidates = (item.strip().removeprefix("W/").strip('"') for item in expected.split(","))
    return version.etag_text in candidates


@dataclass(frozen=True, slots=True)
class WriteCondition:
    """Conditions that the current version must meet when a write takes effect."""

    if_none_match: str | None = None
    """`*` requires that no object exists. A list of ETags requires that none of them matches."""
    if_match: str | None = None
    """A list of ETags, or `*` for any existing object."""
    if_version: ObjectVersion | None = None
    """Requires that exactly this version is current and that its attributes are unchanged, apart
    from its thumbnail."""
    if_size: int | None = None
    """The size that the object of `if_match` must have."""


def check_write(condition: WriteCondition | None, current: ObjectVersion | None) -> None:
    """Raise PreconditionFailed if the condition does not hold.

    As in AWS, If-Match on a missing object raises NoSuchKey instead.
    """
    if condition is None:
        return
    expected = condition.if_version
    if expected is not None and (current is None or current.timestamp != expected.timestamp):
        raise PreconditionFailed("Another version has become the current one.")
    if (
        expected is not None
        and current is not None
        and without_thumbnail(current.attributes) != without_thumbnail(expected.attributes)
    ):
        raise PreconditionFailed("The current version changed during the request.")
    exists = current is not None and current.has_data
    unwanted = condition.if_none_match
    if unwanted is not None and current is not None and exists and etag_matches(unwanted, current):
        raise PreconditionFailed(condition="If-None-Match")
    if condition.if_match is not None:
        if current is None or not exists:
            raise NoSuchKey
        if not etag_matches(condition.if_match, current) or condition.if_size not in (
            None,
            current.size,
        ):
            raise PreconditionFailed(condition="If-Match")


class ConditionOutcome(Enum):
    PROCEED = "proceed"
    NOT_MODIFIED = "not modified"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class ReadCondition:
    """The four conditional headers of a read or a copy source. Times are in seconds, as in HTTP."""

    if_match: str | None = None
    if_none_match: str | None = None
    if_modified_since: int | None = None
    if_unmodified_since: int | None = None

    def outcome(self, version: ObjectVersion) -> tuple[ConditionOutcome, str]:
        """Evaluate the conditions. Return the outcome and the name of the deciding header.

        If-Unmodified-Since is ignored when If-Match holds. Likewise, If-Modified-Since is ignored
        when If-None-Match holds.
        """
        mtime = version.mtime_ms // 1000
        if self.if_match is not None:
            if not etag_matches(self.if_match, version):
                return ConditionOutcome.FAILED, "If-Match"
        elif self.if_unmodified_since is not None and mtime > self.if_unmodified_since:
            return ConditionOutcome.FAILED, "If-Unmodified-Since"
        if self.if_none_match is not None:
            if etag_matches(self.if_none_match, version):
                return ConditionOutcome.NOT_MODIFIED, "If-None-Match"
        elif self.if_modified_since is not None and mtime <= self.if_modified_since:
            return ConditionOutcome.NOT_MODIFIED, "If-Modified-Since"
        return ConditionOutcome.PROCEED, ""


def check_source(condition: ReadCondition | None, source: ObjectVersion) -> None:
    """Raise PreconditionFailed if any condition on a copy source does not hold."""
    if condition is None:
        return
    outcome, header = condition.outcome(source)
    if outcome is not ConditionOutcome.PROCEED:
        raise PreconditionFailed(condition=f"x-amz-copy-source-{header}")


class Body(Protocol):
    """The decoded body of a PUT or UploadPart request, whatever its transfer encoding."""

    @property
    def size(self) -> int | None:
        """Decoded length, if the client declared it."""
        ...

    @property
    def digests(self) -> frozenset[DigestSpec]:
        """Digests to compute in addition to MD5. Each must see the whole content exactly once."""
        ...

    async def read(self) -> bytes:
        """Return the next chunk, normally at most 1 MiB, or empty bytes at the end.

        Raises BadContent or AccessDenied if the body differs from what was declared or signed.
        """
        ...

    def finish(self, size: int, digests: Mapping[str, bytes]) -> Checksum | None:
        """Verify the complete body and return the additional checksum to store.

        Called once, after the last chunk and before anything becomes visible. `digests` also
        contains "MD5". Raises BadDigest.
        """
        ...


class ImportOrigin(NamedTuple):
    """What an imported version keeps from another server.

    Versions are ordered by their timestamps and never by `mtime_ms`, so an imported version is the
    newest of its key whatever time it shows.
    """

    mtime_ms: int
    etag: tuple[bytes, int] | None = None
    """`ObjectVersion.etag` and `parts`, or None for those of the content."""

    def applied_to(self, version: ObjectVersion) -> ObjectVersion:
        etag, parts = self.etag or (version.etag, version.parts)
        return version._replace(mtime_ms=self.mtime_ms, etag=etag, parts=parts)


class PutRequest(NamedTuple):
    bucket: Bucket
    key: bytes
    body: Body
    headers: tuple[tuple[str, str], ...] = ()
    """See `ObjectMeta.headers`."""
    customer_key: CustomerKey | None = None
    guard: WriteCondition | None = None
    attributes: LwwMap[Any] = LwwMap()
    """See `ObjectVersion.attributes`."""
    content: bytes | None = None
    """The complete content, if the caller has already read it from `body`."""
    sse_s3: bool = False
    """Whether to encrypt with SSE-S3 even if the bucket does not do so by default."""
    event: EventName = EventName.PUT
    """The name under which notifications report the new version."""
    origin: ImportOrigin | None = None
    writer: str | None = None
    """See `with_writer`."""
    above: asyncio.Task[int] | None = None
    """A `prefetch_clock` that the caller has started. It saves an inline object a round trip."""
