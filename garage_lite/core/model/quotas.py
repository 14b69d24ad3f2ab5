"""What counts against the quotas of a bucket. Pure.

The size quota bounds the disk space that a bucket's keys can take, so it counts metadata as well as
content. A small amount of metadata is free, which lets a bucket be filled to the last byte.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from operator import add, sub
from typing import Final, NamedTuple

from garage_lite.core.errors import AccountQuotaExceeded, QuotaExceeded
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.model.accounts import CREATOR
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.k2v import Item
from garage_lite.core.model.lifecycle import DAY_MS, noncurrent_days
from garage_lite.core.model.object_lock.configuration import may_hold_locks
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind, thumbnail_of
from garage_lite.core.model.rowkeys import TABLE_AT, TIMESTAMP_BYTES, Table, timestamp_of
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState
from garage_lite.core.text.message import coded, joined, said
from garage_lite.core.text.plurals import format_count

FREE_METADATA_BYTES: Final = MIB
FREE_TOMBSTONE_BYTES: Final = 16 * MIB
"""Tombstones stay for a day. They count only beyond this size and that of the quota, so that
emptying a full bucket makes all of its quota available."""
_BLOCK_ROWS_BYTES: Final = 256
"""The rows that list, reference and locate the first block of a version or a part."""
_PART_BYTES_MIN: Final = 4 * KIB
"""The disk space of the smallest block."""
_USUAL_ROW_BYTES: Final = 512
"""An overwrite grows by its headers and tags only if they make its row larger than this."""
REFUSAL_MS: Final = 3 * DAY_MS
COUNTED_TABLES: Final = (Table.OBJECT, Table.UPLOAD, Table.PART, Table.PENDING, Table.K2V_ITEM)


class Footprint(NamedTuple):
    """What some rows add to a bucket's usage beyond its `Counters`."""

    metadata_bytes: int = 0
    tombstone_bytes: int = 0
    item_bytes: int = 0
    """K2V items, which are spread over all nodes."""
    part_bytes: int = 0
    versions: int = 0
    """Versions with data, current or not."""
    markers: int = 0

    def plus(self, other: Footprint) -> Footprint:
        return Footprint._make(map(add, self, other, strict=True))

    def minus(self, other: Footprint) -> Footprint:
        return Footprint._make(map(sub, self, other, strict=True))


def row_bytes(key_bytes: int, value_bytes: int) -> int:
    """Return what a row counts. Its key counts twice, because its deletion repeats the key."""
    return 2 * key_bytes + value_bytes


def part_overhead(size: int) -> int:
    """Return the space that a part takes beyond its content and its row."""
    return _BLOCK_ROWS_BYTES + max(_PART_BYTES_MIN - size, 0)


def thumbnail_bytes(version: ObjectVersion) -> int:
    """Return what the version's thumbnail takes. It counts as metadata."""
    thumbnail = thumbnail_of(version.attributes)
    return 0 if thumbnail is None else thumbnail.size + part_overhead(thumbnail.size)


def _data_overhead(version: ObjectVersion) -> int:
    size = thumbnail_bytes(version) if version.attributes.entries else 0
    if version.kind is VersionKind.MULTIPART:
        return size + version.parts * part_overhead(version.size // max(version.parts, 1))
    return size + (_BLOCK_ROWS_BYTES if version.kind is VersionKind.BLOCKS else 0)


def footprint_of(key: bytes, value: bytes | None) -> Footprint:
    """Return the footprint of a row in one of COUNTED_TABLES. Raises StorageFailed."""
    if value is None:
        return Footprint()
    size, table = row_bytes(len(key), len(value)), key[TABLE_AT]
    if table == Table.OBJECT:
        version = ObjectVersion.decode(timestamp_of(key), value)
        if not (version.removed or version.is_tombstone):
            data = int(version.has_data)
            return Footprint(size + _data_overhead(version), versions=data, markers=1 - data)
    elif table == Table.UPLOAD and Upload.decode(value).state <= UploadState.FENCED:
        return Footprint(size)
    elif table == Table.PART and value:
        content = UploadPart.decode(value).size
        return Footprint(size + part_overhead(content), part_bytes=content)
    elif table == Table.K2V_ITEM and not Item.decode(value).deleted:
        return Footprint(item_bytes=size)
    return Footprint(tombstone_bytes=size)


class Usage(NamedTuple):
    """Everything that counts against the quotas of a bucket."""

    version_bytes: int = 0
    part_bytes: int = 0
    """The parts of open uploads."""
    metadata_bytes: int = 0
    tombstone_bytes: int = 0
    item_bytes: int = 0
    objects: int = 0
    uploads: int = 0
    markers: int = 0
    """The delete markers beyond one for each noncurrent version."""

    def overhead_bytes(self, size_max: int, more: int = 0) -> int:
        """Return the metadata that counts against a size quota, after `more` has been added."""
        live = self.metadata_bytes + self.item_bytes + more - FREE_METADATA_BYTES
        return max(live, 0) + max(self.tombstone_bytes - max(FREE_TOMBSTONE_BYTES, size_max), 0)

    @property
    def entries(self) -> int:
        return self.objects + self.uploads + self.markers


def highest_usage(reports: Sequence[Usage]) -> Usage:
    """Combine the usage on several nodes.

    Sizes come from one node and counts from one node. An upload that only some of them have seen
    completed would otherwise count twice.
    """
    largest = max(reports, key=lambda one: one.version_bytes + one.part_bytes + one.metadata_bytes)
    most = max(reports, key=lambda one: one.entries)
    return largest._replace(
        tombstone_bytes=max(one.tombstone_bytes for one in reports),
        item_bytes=max(one.item_bytes for one in reports),
        objects=most.objects,
        uploads=most.uploads,
        markers=most.markers,
    )


class Growth(NamedTuple):
    """What a write adds to a bucket's usage, less what it replaces."""

    content_bytes: int = 0
    metadata_bytes: int = 0
    entries: int = 0
    written_bytes: int = 0
    """The content that it writes, which takes space beside what it replaces until it ends."""
    replaces: int | None = None
    """For an upload of a key that has an object: the size that its completion will free."""


class RefusedUpload(NamedTuple):
    """The room that the latest refused upload under a quota needed."""

    bucket: BucketId
    size: int
    """It includes the parts of open uploads, because their room comes back when they fail."""
    entries: int
    at_ms: int = 0
    """When the health check first saw it."""
    used: int = -1
    """The bytes of all versions at the refusal, if they are known."""

    def still_needs(self, size_max: int | None, now_ms: int) -> Growth:
        """Return the room that ends the warning. Once nobody tries any more, a hundredth of the
        quota is enough, or one oversized file would cause a warning for good."""
        is_old = abs(now_ms - self.at_ms) > REFUSAL_MS
        size = min(self.size, (size_max or 0) // 100) if is_old else self.size
        return Growth(size, _USUAL_ROW_BYTES, self.entries)


def replaced_by(supersedes: Supersedes, alive: Sequence[ObjectVersion]) -> list[ObjectVersion]:
    """Return those of a key's live versions that a new one removes."""
    if supersedes is Supersedes.NONE:
        return []
    return [version for version in alive if version.null and not version.is_tombstone]


def growth_of_version(prefix: bytes, new: ObjectVersion, alive: Sequence[ObjectVersion]) -> Growth:
    """Return the growth by a new version or delete marker. `alive` are the key's live versions."""

    def cost(version: ObjectVersion, floor: int) -> int:
        value_bytes = max(len(version.encode()), floor)
        return row_bytes(len(prefix) + TIMESTAMP_BYTES, value_bytes) + _data_overhead(version)

    replaced = replaced_by(new.supersedes, alive)
    floor = _USUAL_ROW_BYTES if replaced else 0
    is_counted = bool(alive) and (alive[0].has_data or (not new.has_data and alive[0] in replaced))
    return Growth(
        new.size - sum(version.size for version in replaced),
        cost(new, floor) - sum(cost(version, floor) for version in replaced),
        int(not is_counted),
        new.size,
    )


def has_quotas(bucket: Bucket) -> bool:
    """Return whether the bucket has quotas, or counts against that of an account."""
    if CREATOR in bucket.documents.entries:
        return True
    limits = bucket.quotas.value
    return limits is not None and (limits[0] is not None or limits[1] is not None)


def check_growth(
    bucket: Bucket,
    usage: Usage,
    growth: Growth,
    others: Growth = Growth(),  # noqa: B008
    factor: int = 1,
) -> None:
    """Raise QuotaExceeded if a write does not fit beside the `others` that are in progress.

    Only an increase is rejected, so that a bucket above a lowered quota can still be shrunk by
    overwriting. `factor` multiplies both quotas.
    """
    size_max, objects_max = (each and each * factor for each in bucket.quotas.value or (None, None))
    if size_max is not None and (in_use := _size_excess(size_max, usage, growth, others)):
        raise _exceeded(
            said(
                t"This write would exceed the bucket's quota of {format_count(size_max, 'byte')}."
            ),
            joined([in_use, *_on_deleting(bucket)]),
        )
    if objects_max is not None and growth.entries > 0:
        uploads = usage.uploads + others.entries
        if growth.replaces is not None and uploads < usage.objects:
            return
        if usage.objects + uploads + usage.markers + growth.entries > objects_max:
            raise _exceeded(
                said(
                    t"This write would exceed the bucket's quota of"
                    t" {format_count(objects_max, 'object')}."
                ),
                said(
                    t"Objects: {usage.objects}, unfinished uploads: {uploads}, delete markers that"
                    t" hide nothing: {usage.markers}."
                ),
            )


def check_total(
    size_max: int,
    advise: Callable[[], str],
    usage: Usage,
    growth: Growth,
    others: Growth,
) -> None:
    """Like `check_growth`, for the sum of the buckets that an account has created."""
    if in_use := _size_excess(size_max, usage, growth, others):
        quota = said(
            t"This write would exceed the account's quota of {format_count(size_max, 'byte')}."
        )
        error = AccountQuotaExceeded(joined([quota, in_use, advice := advise()]))
        error.advice = advice
        raise error


def account_advice(bucket: Bucket, *, may_empty_bin: bool) -> str:
    """Say how an account that has used up its quota gets room in one of its buckets."""
    if not (kept := _on_deleting(bucket)):
        return "Delete some files, or ask the administrator for more space."
    if may_empty_bin:
        return coded(
            "quota.empty_bin",
            t"{kept[0]:message} To get room now, open the bin in the console and press Empty the"
            t" bin, or ask the administrator for more space.",
            names="why",
        )
    remedy = "To get room now, ask the administrator to remove old versions or for more space."
    return joined([*kept, remedy])


def _on_deleting(bucket: Bucket) -> list[str]:
    """Return a sentence on how long a deleted file takes space, if it does."""
    if bucket.versioning.value == Versioning.OFF:
        return []
    days = None if may_hold_locks(bucket) else noncurrent_days(bucket.lifecycle.value, b"")
    if days is None:
        return ["Deleted files and old versions count until they are deleted permanently."]
    return [said(t"Deleted files and old versions still count for {format_count(days, 'day')}.")]


def _size_excess(size_max: int, usage: Usage, growth: Growth, others: Growth) -> str | None:
    """Return a sentence on what takes the space, if the write does not fit."""
    if growth.content_bytes + max(growth.metadata_bytes, 0) <= 0:
        return None
    unfinished = usage.part_bytes + others.content_bytes
    overhead = usage.overhead_bytes(size_max, growth.metadata_bytes + others.metadata_bytes)
    allowed = max(size_max, usage.version_bytes) + growth.replaces if growth.replaces else size_max
    if usage.version_bytes + unfinished + overhead + growth.content_bytes <= allowed:
        return None
    return said(
        t"Bytes in use: {usage.version_bytes} by objects and old versions, {unfinished} by"
        t" unfinished uploads, and {overhead} by metadata such as names and delete markers."
    )


def _exceeded(quota: str, usage: str) -> QuotaExceeded:
    remedy = "Delete some of them, or raise the quota with `garage-lite bucket set-quotas`."
    return QuotaExceeded(joined([quota, usage, remedy]))
