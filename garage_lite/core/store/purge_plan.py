"""Decides which versions, delete markers and uploads a purge of a bucket's writes removes. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from garage_lite.core.errors import InvalidArgument, NotAllowedHere
from garage_lite.core.model.authors import writer_of
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.former_names import RenameRecord, drive_rename
from garage_lite.core.records import stored
from garage_lite.core.store.listing.pages import VersionEntry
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


class PagePlan(NamedTuple):
    """What a purge does with one page of versions and delete markers."""

    in_period: list[VersionEntry]
    """Those that anybody wrote in the period. The report counts them by writer."""
    to_remove: list[VersionEntry]
    doubtful: list[VersionEntry]
    """Those that stay only because they are dated in the future."""


def plan_page(scope: PurgeScope, entries: Iterable[VersionEntry], now_ms: int) -> PagePlan:
    """Choose for removal what the scope's access key has written in the scope's period."""
    in_period = [entry for entry in entries if scope.covers_time(entry.mtime_ms)]
    plan = PagePlan(in_period, to_remove=[], doubtful=[])
    for entry in in_period:
        if not scope.covers_writer(writer_of(entry.attributes)):
            continue
        if scope.is_doubtful(entry.mtime_ms, now_ms):
            plan.doubtful.append(entry)
        else:
            plan.to_remove.append(entry)
    return plan


def rename_to_undo(scope: PurgeScope, entry: VersionEntry) -> RenameRecord | None:
    """Return the rename that gave a file its name, if the scope's key made it in the period.

    Only a key's current entry counts, because undoing a rename moves all versions of the key.
    """
    if not entry.is_latest:
        return None
    rename = drive_rename(entry.attributes)
    if rename is None:
        return None
    if scope.covers_time(rename.date_us // 1000) and scope.covers_writer(rename.record.author):
        return rename.record
    return None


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
