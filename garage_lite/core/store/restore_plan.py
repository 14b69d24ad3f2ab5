"""Decides what a restore of a bucket to an earlier time does to each key. Pure.

The state of a key at a time is its newest version that was last modified at or before that time.
Only versions that still exist are known, so a removed version is as if it had never been written.

A restore undoes no rename. If a later rename has joined the versions of several files, the file
that had the key's name at the time decides. If none had it, the one that kept its name longest
does, since the others were renamed onto it.

A restore of the `originals` also brings back a file that was renamed and overwritten, as by
ransomware, under the name that it had (see `original_key`).
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum
from typing import Final, NamedTuple

from garage_lite.core.errors import InvalidArgument, NotAllowedHere
from garage_lite.core.hlc import too_far_ahead
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.access.settings import Block, acl_of, blocks
from garage_lite.core.model.authors import writer_of
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.file_dates import with_file_date
from garage_lite.core.model.former_names import FormerName, digest_of, key_at, name_at
from garage_lite.core.model.lifecycle import DAY_MS, EMPTIED, shortest_period
from garage_lite.core.model.object_lock.configuration import DOCUMENT as LOCK_DOCUMENT
from garage_lite.core.model.objects import MOVED, RENAMED_BY, RENAMED_FROM, ObjectVersion
from garage_lite.core.model.policy import PUBLIC_READ
from garage_lite.core.model.rowkeys import timestamp_from_text
from garage_lite.core.model.tags import from_attributes
from garage_lite.core.store.listing.pages import VersionEntry
from garage_lite.core.text.plurals import format_count

RESTORED_FROM: Final = "restored-from"
"""An attribute of a restored version whose ETag differs from its source's: the source's
timestamp."""
ORIGINAL_SINCE: Final = "original-since"
"""An attribute of a version that was restored from another key: the date of its source."""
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


class KeyHistory(NamedTuple):
    current: VersionEntry
    then: VersionEntry | None
    """The version that was current at the time, or None if the key had none."""
    is_newest_data: bool = False
    """Whether only delete markers lie above `then`."""
    has_left: bool = False
    """Whether the version of that time has been renamed without its history, so that `then` is
    an older one."""


class RestoreAction(Enum):
    KEEP = "keep"
    COPY = "copy"
    """Copy the earlier version, unless the current one `is_equivalent` to it."""
    DELETE = "delete"
    """Add a delete marker."""


class RestoreWarning(NamedTuple):
    code: str
    message: str


CLOCK_WARNING: Final = RestoreWarning(
    "clock",
    "Some current versions are dated before that time by a clock that was behind, so they may have"
    " been written after it. They stay. Check their dates, and choose an earlier time if needed.",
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


class HistoryReader:
    """Reduces a listing of versions to one `KeyHistory` for each key, in constant memory."""

    def __init__(self, to_ms: int) -> None:
        self._to_ms = to_ms
        self._key: bytes | None = None
        self._pending: VersionEntry | None = None
        self._renamed: VersionEntry | None = None
        """The state at the time of the best file so far that had another name then."""
        self._until_ms = 0
        """When that file gave up its name."""
        self._last_name: str | None = None
        self._newest_data: VersionEntry | None = None
        self._moved_ms = 0
        """The date of the version that the key had at the time, if that has been moved since."""

    @property
    def is_within_key(self) -> bool:
        """Whether the older versions of the last key are still needed."""
        return self._pending is not None

    def feed(self, entries: Iterable[VersionEntry], *, is_last: bool) -> list[KeyHistory]:
        """Consume the next page, and return the keys that it decides."""
        decided = []
        for entry in entries:
            if entry.key != self._key:
                if self._pending is not None:
                    decided.append(self._decide(None))
                self._key, self._pending = entry.key, entry
                self._newest_data, self._moved_ms = None, 0
            if not entry.is_marker:
                self._newest_data = self._newest_data or entry
            elif isinstance(dates := entry.attributes.get(MOVED), list):
                is_of_then = max(dates) <= self._to_ms < entry.mtime_ms
                self._moved_ms = dates[0] if is_of_then else self._moved_ms
            if self._pending is not None and entry.mtime_ms <= self._to_ms:
                name = name_at(entry.attributes, self._to_ms)
                if name is None or self._had_this_name(entry, name):
                    decided.append(self._decide(entry))
        if is_last and self._pending is not None:
            decided.append(self._decide(None))
        return decided

    def _had_this_name(self, entry: VersionEntry, name: FormerName) -> bool:
        """Consider a version that has been renamed since the time."""
        last, self._last_name = self._last_name, name.digest
        if last is not None and (last == name.digest or "" in (last, name.digest)):
            return False  # It may be an older version of the same file.
        if name.digest == digest_of(entry.key):
            return True
        if not entry.is_marker and name.until_ms > self._until_ms:
            self._renamed, self._until_ms = entry, name.until_ms
        return False

    def _decide(self, own: VersionEntry | None) -> KeyHistory:
        assert self._pending is not None
        then = own if own is not None and not own.is_marker else self._renamed or own
        has_left = (then.mtime_ms if then else 0) < self._moved_ms
        history = KeyHistory(self._pending, then, then is self._newest_data, has_left)
        self._pending, self._renamed, self._until_ms, self._last_name = None, None, 0, None
        return history


def original_key(history: KeyHistory, point: RestorePoint) -> bytes:
    """Return the key under which `then` comes back.

    A file that was only renamed keeps its new name, unless that looks like the name of a temporary
    copy (core/store/files/saving.py). It stays in its folder, since another has other readers.
    """
    current, then = history[:2]
    if not point.originals or then is None or then.is_marker:
        return current.key
    note, key = then.attributes.get(RENAMED_BY), key_at(then.attributes, then.key, point.to_ms)
    is_displaced = then != current or (note and note[2])
    return key if is_displaced and key.startswith(point.prefix) else then.key


def action_for(
    history: KeyHistory, point: RestorePoint, *, is_copied: bool = False
) -> RestoreAction:
    """With `is_copied`, return what is left to do once all copies are made."""
    current, then = history[:2]
    if point.originals and history.has_left:
        return RestoreAction.KEEP  # The key that has the version now restores it.
    is_renamed = original_key(history, point) != current.key
    if then is None or then.is_marker or (is_renamed and is_copied):
        is_original = (current.attributes.get(ORIGINAL_SINCE) or point.to_ms + 1) <= point.to_ms
        stays = current.is_marker or point.keeps_new or is_original
        return RestoreAction.KEEP if stays else RestoreAction.DELETE
    is_done = is_copied or (then == current and not is_renamed)
    return RestoreAction.KEEP if is_done else RestoreAction.COPY


def restored_acl(bucket: Bucket, then: ObjectVersion) -> str | None:
    """Return the ACL for a copy of `then`: its own, unless the bucket blocks new public ACLs."""
    acl = acl_of(bucket, then)
    return None if acl == PUBLIC_READ and blocks(bucket, Block.NEW_ACLS) else acl


def is_equivalent(bucket: Bucket, current: ObjectVersion, then: ObjectVersion) -> bool:
    """Return whether `current` has the content, headers, tags and ACL of `then`, and is encrypted
    if that is."""
    same_content = (current.size, current.etag_text) == (then.size, then.etag_text) or (
        current.attributes.get(RESTORED_FROM) == then.timestamp.text
    )
    acls = acl_of(bucket, then), restored_acl(bucket, then)
    return (
        same_content
        and acl_of(bucket, current) in acls
        and (current.meta.encryption is not None or then.meta.encryption is None)
        and sorted(current.headers)
        in map(sorted, (then.headers, with_file_date(then.headers, then.mtime_ms)))
        and from_attributes(current.attributes) == from_attributes(then.attributes)
    )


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
        raise InvalidArgument(f"A prefix can have at most {KEY_BYTES_MAX} bytes.")
    if point.to_ms > now_ms:
        raise InvalidArgument("That time is in the future by this node's clock.")
    if point.to_ms < bucket.created_ms <= now_ms:
        raise InvalidArgument("The bucket did not exist yet at that time.")


def warnings_for(bucket: Bucket, point: RestorePoint, now_ms: int) -> list[RestoreWarning]:
    """Return the reasons why versions that were current at that point may be gone."""
    found = []
    days, rule = shortest_period(bucket.lifecycle.value, point.prefix.decode()) or (0, "")
    if days and point.to_ms + days * DAY_MS <= now_ms:
        message = (
            f"The lifecycle rule {rule!r} removes versions {format_count(days, 'day')} "
            "after they were replaced, so versions from that time may be gone."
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


def _versioning_set_us(bucket: Bucket) -> int:
    """Object Lock gives versioning a timestamp that nothing can exceed, so its own is used."""
    lock = bucket.documents.entries.get(LOCK_DOCUMENT)
    return (bucket.versioning if lock is None else lock).timestamp_us
