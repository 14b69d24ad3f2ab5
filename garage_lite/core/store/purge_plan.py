"""Decides which versions, delete markers and uploads a purge of a bucket's writes removes. Pure."""

from __future__ import annotations

from typing import NamedTuple

from garage_lite.core.errors import InvalidArgument, NotAllowedHere
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.records import stored
from garage_lite.core.store.restore_checks import CLOCK_TOLERANCE_MS


@stored(as_array=False)
class PurgeScope(NamedTuple):
    """The writes to remove."""

    after_ms: int
    before_ms: int | None
    """Later writes are kept. This makes it safe to repeat a purge of all keys' writes."""
    writer: str | None
    """The id of an access key, or None for all writes, also those with no recorded key."""

    def covers_time(self, at_ms: int) -> bool:
        return self.after_ms < at_ms and (self.before_ms is None or at_ms <= self.before_ms)

    def is_doubtful(self, at_ms: int, now_ms: int) -> bool:
        """Return whether a write is dated in the future, so that it may precede the period, and the
        owner has not named an end that includes it."""
        return self.before_ms is None and at_ms > now_ms + CLOCK_TOLERANCE_MS

    def covers_writer(self, writer: str | None) -> bool:
        return self.writer is None or writer == self.writer


def check_purge_versioning(bucket: Bucket) -> None:
    """Raise NotAllowedHere unless the bucket has kept the versions that later writes replaced."""
    if bucket.versioning.value != Versioning.ENABLED:
        raise NotAllowedHere(
            "Versioning is not enabled for this bucket, so a purge could remove the only version"
            " of a file."
        )


def check_scope(scope: PurgeScope, now_ms: int) -> None:
    """Raise InvalidArgument if nothing can have been written in that period."""
    if scope.after_ms > now_ms:
        raise InvalidArgument("That time is in the future by this node's clock.")
    if scope.before_ms is not None and scope.before_ms <= scope.after_ms:
        raise InvalidArgument("The end of the period must be later than its start.")
