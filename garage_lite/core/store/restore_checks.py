"""Decides whether a bucket can go back to a time, and whether it still has all versions of that
time. Pure."""

from __future__ import annotations

from typing import Final, NamedTuple

from garage_lite.core.errors import InvalidArgument, NotAllowedHere
from garage_lite.core.hlc import too_far_ahead
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.authors import writer_of
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.lifecycle import DAY_MS, EMPTIED, shortest_period
from garage_lite.core.model.object_lock.configuration import DOCUMENT as LOCK_DOCUMENT
from garage_lite.core.model.objects import RENAMED_FROM
from garage_lite.core.model.rowkeys import timestamp_from_text
from garage_lite.core.store.listing.pages import VersionEntry
from garage_lite.core.text.message import said
from garage_lite.core.text.plurals import format_count

CLOCK_TOLERANCE_MS: Final = 60_000
"""The clocks of healthy nodes differ by less."""


class RestorePoint(NamedTuple):
    """The keys to restore, and the time to restore them to."""

    prefix: bytes
    to_ms: int
    keeps_new: bool = False
    """Whether the files that were added since stay."""
    originals: bool = False
    """Whether files get back the names and dates that they had."""
    author: str | None = None
    """For an Undo, whose changes to take back. `prefix` then limits only unattributed ones."""
    includes_suspect: bool = False
    """Whether an Undo also brings back content that may be damaged."""


class RestoreWarning(NamedTuple):
    code: str
    message: str


CLOCK_WARNING: Final = RestoreWarning(
    "clock",
    "Some current versions are dated before that time by a clock that was behind, so they may have"
    " been written after it. They stay. Check their dates, and choose an earlier time if needed.",
)
LINK_WARNING: Final = RestoreWarning(
    "link",
    "Some files come back in a folder that was shared by link after they were lost, so its visitors"
    " can read them. End that link first if they should not.",
)
RESTART_WARNING: Final = RestoreWarning(
    "restart",
    "The restore went on after a restart. The files that it restored just before may be counted as"
    " unchanged.",
)


def may_be_later(entry: VersionEntry, than_ms: int, now_ms: int) -> bool:
    """Return whether a client's current version is dated up to that time by a clock that was
    behind. Its timestamp shows that, because a timestamp never goes back."""
    if not entry.is_latest or entry.mtime_ms > than_ms or writer_of(entry.attributes) is None:
        return False
    if RENAMED_FROM in entry.attributes.entries:
        return False  # Its timestamp is that of its place under the new name.
    stamp = timestamp_from_text(entry.version_id)
    if stamp is None or too_far_ahead(stamp.clock, 1000 * now_ms):
        return False  # After a clock was ahead, timestamps say nothing about dates.
    return stamp.clock // 1000 > entry.mtime_ms + CLOCK_TOLERANCE_MS


def check_versioning(bucket: Bucket) -> None:
    """Raise NotAllowedHere unless writes to the bucket keep the versions that they replace."""
    if bucket.versioning.value == Versioning.OFF:
        raise NotAllowedHere(
            "Versioning is off for this bucket, so it has no earlier versions to restore."
        )
    if bucket.versioning.value == Versioning.SUSPENDED:
        raise NotAllowedHere(
            "Versioning is suspended for this bucket, so a restore would overwrite current objects"
            " permanently. Enable versioning first."
        )


def check_point(bucket: Bucket, point: RestorePoint, now_ms: int) -> None:
    """Raise InvalidArgument if the bucket had no state at that point."""
    if len(point.prefix) > KEY_BYTES_MAX:
        raise InvalidArgument(said(t"A prefix can have at most {KEY_BYTES_MAX} bytes."))
    if point.to_ms > now_ms:
        raise InvalidArgument("That time is in the future by this node's clock.")
    if point.author is None and point.to_ms < bucket.created_ms <= now_ms:
        raise InvalidArgument("The bucket did not exist yet at that time.")


def warnings_for(bucket: Bucket, point: RestorePoint, now_ms: int) -> list[RestoreWarning]:
    """Return the reasons why versions that were current at that point may be gone."""
    found = []
    prefix = "" if point.author else point.prefix.decode()
    days, rule = shortest_period(bucket.lifecycle.value, prefix) or (0, "")
    if days and point.to_ms + days * DAY_MS <= now_ms:
        message = said(
            t"The lifecycle rule {rule!r} removes versions {format_count(days, 'day')} after they"
            t" were replaced, so versions from that time may be gone."
        )
        found.append(RestoreWarning("lifecycle", message))
    elif emptied_ms(bucket) > point.to_ms:
        message = "Emptying the bin or an earlier rule may have removed versions from that time."
        found.append(RestoreWarning("removed", message))
    if _versioning_set_us(bucket) // 1000 > point.to_ms:
        message = (
            "Versioning or Object Lock was last set after that time. If versioning was not enabled"
            " throughout, objects that were overwritten or deleted in the meantime may be gone."
        )
        found.append(RestoreWarning("versioning", message))
    return found


def emptied_ms(bucket: Bucket) -> int:
    """See EMPTIED."""
    return bucket.documents.get(EMPTIED) or 0


def history_start_ms(bucket: Bucket, now_ms: int) -> int:
    """Return the time since which neither a rule nor emptying the bin has removed what was lost."""
    days, _ = shortest_period(bucket.lifecycle.value) or (0, "")
    return max(emptied_ms(bucket), now_ms - days * DAY_MS if days else 0)


def _versioning_set_us(bucket: Bucket) -> int:
    """Object Lock gives versioning a timestamp that nothing can exceed, so its own is used."""
    lock = bucket.documents.entries.get(LOCK_DOCUMENT)
    return (bucket.versioning if lock is None else lock).timestamp_us
