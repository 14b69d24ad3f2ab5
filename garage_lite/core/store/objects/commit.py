"""The versions of one key: finding the current one, and making a new one current.

Readers see durable rows. On a node alone a new version is decided in the guard of its write,
against the writers' view: conditions and quotas hold at the moment the write takes its place. In a
cluster no single replica can tell: quotas are asked before the write, conditions by a ballot.

How a new version takes its place among those of its key in a cluster, where no one replica can
tell what is there.

- A small write is *blind*: stamped by this node's clock, sent to all replicas, done once a quorum
  had it on time. Is it late at too many, a ballot finishes it.
- A write that took long has *asked* meanwhile: stamped above all that a quorum had since it began,
  it is after all that had ended by then, so it stands wherever a quorum has it, late or not.
- A conditional one is *decided* by ballot; so is one that others may be writing too, under the
  same id and with other content, of which one may stand.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple, Protocol

from garage_lite.core.cluster.table.coordinator import Tables
from garage_lite.core.cluster.table.quorum_io import WrittenLate
from garage_lite.core.disk.replica import Guard
from garage_lite.core.errors import (
    BucketClosing,
    CallerError,
    InvariantBroken,
    KeyIsDeleted,
    NoSuchKey,
    NoSuchVersion,
    QuotaExceeded,
    VersioningChanged,
)
from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.buckets import Bucket, BucketState, Versioning
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import Floor, ObjectVersion, survivors
from garage_lite.core.model.rowkeys import (
    Stamp,
    bucket_state_row,
    counter_row,
    object_prefix,
    object_row,
    stamp_from_text,
    stamp_of,
)
from garage_lite.core.paxos import Prepared, Rows
from garage_lite.core.store.catalog.bucket_deletion import end_abandoned
from garage_lite.core.store.catalog.bucket_rows import bucket_update, stored_bucket
from garage_lite.core.store.objects.requests import WriteCondition, check_write
from garage_lite.core.table.cas import Check as Judging
from garage_lite.core.table.cas import conditional, finishing_blind
from garage_lite.core.table.preconditions import Check, bucket_exists, versioning_known
from garage_lite.core.table.schema import Change, Update, View
from garage_lite.core.table.version_history import rows_that_decide

Riders = Callable[[Stamp], Sequence[Change]]
"""The rows that are written with a version, by its stamp."""


class Write(Protocol):
    """`Tables.write`, or what stands in its place."""

    def __call__(
        self, changes: Sequence[Change], guard: Guard | None, /, *, checks: Sequence[Check]
    ) -> Awaitable[None]: ...


class Commit(Protocol):
    """Adds to a write what makes it the end of something longer. It is done `by` what is given,
    else by `Tables.write`, which is told `new`."""

    def __call__(
        self,
        changes: Sequence[Change],
        guard: Guard | None,
        /,
        *,
        checks: Sequence[Check],
        by: Write | None = None,
        new: bool = True,
    ) -> Awaitable[None]: ...


class Outdated(VersioningChanged):
    """The bucket's versioning was changed meanwhile. Try again."""

    def __init__(self, sent: Stamp | None = None) -> None:
        """`sent`: the stamp under which a few replicas may have taken the write all the same."""
        super().__init__()
        self.sent = sent


async def newest_clock(tables: Tables, prefix: bytes) -> int:
    """Of the newest version of a key that a quorum has now; 0 if there is none."""
    rows = await tables.versions(prefix)
    return stamp_of(rows[0][0]).clock if rows else 0


@contextlib.asynccontextmanager
async def asking(tables: Tables, prefix: bytes) -> AsyncIterator[Awaitable[int] | None]:
    """`newest_clock`, asked for while something longer goes on; None for a node alone."""
    if tables.alone:
        yield None
        return
    task = asyncio.create_task(newest_clock(tables, prefix))
    try:
        yield task
    finally:
        task.cancel()
        await asyncio.wait([task])


class Once(NamedTuple):
    """Others may be making another version under the same id: one of them may stand."""

    prepared: Prepared | None
    """Of the key's register, where that was done already."""
    conditions: Sequence[Check]
    """Of what is proposed, also when somebody else finishes it."""


class Place(NamedTuple):
    """A place to be taken. `version` has its bucket's floor, and no stamp yet. All ways raise
    Outdated, besides what they name."""

    tables: Tables
    prefix: bytes
    version: ObjectVersion
    riders: Riders
    checks: Sequence[Check]
    commit: Commit | None = None
    """None: it ends nothing longer."""
    once: Once | None = None

    @property
    def decided(self) -> bool:
        """Whether it is decided by ballot, condition or not."""
        return self.once is not None and self.tables.registers.exact

    def _at(self, stamp: Stamp) -> tuple[ObjectVersion, list[Change]]:
        placed = self.version._replace(stamp=stamp)
        row = Update(object_row(self.prefix, stamp), placed.encode())
        return placed, [row, *self.riders(stamp)]

    async def blindly(self) -> ObjectVersion:
        """Raises QuorumNotReached, and what the checks raise."""
        placed, changes = self._at(Stamp(self.tables.stamp(), 0, self.version.id))
        try:
            await (self.commit or self.tables.write)(changes, None, checks=self.checks)
        except WrittenLate as late:
            riders = self._rows(placed)
            return await finished(self.tables, self.prefix, placed, riders, late.clock, self.checks)
        except VersioningChanged as changed:
            raise Outdated(placed.stamp) from changed
        return placed

    async def above(self, clock: int, stamp: Stamp | None = None) -> ObjectVersion:
        """`clock`: what `newest_clock` gave since this write began; or a `stamp` made above one.
        Raises as `blindly`."""
        stamp = stamp or Stamp(self.tables.stamp(clock), 0, self.version.id)
        placed, changes = self._at(stamp)
        try:
            await (self.commit or self.tables.write)(changes, None, checks=self.checks, new=False)
        except VersioningChanged as changed:
            raise Outdated(placed.stamp) from changed
        return placed

    async def if_allowed(self, judging: Judging) -> ObjectVersion:
        """Raises what `judging` raises, or as `Registers.decide`. OperationAborted too where
        somebody else made the version of this id, or this one can't stand."""
        prepared, conditions = self.once or (None, None)
        judge = conditional(self.prefix, self.version, judging, self._rows, conditions)
        result: list[ObjectVersion] = []

        async def decide(
            changes: Sequence[Change], guard: Guard | None, /, *, checks: Sequence[Check]
        ) -> None:
            decided = await self.tables.registers.decide(self.prefix, judge, checks, prepared)
            if isinstance(decided, CallerError):
                raise decided
            result.append(decided)

        try:
            if self.commit is None:
                await decide((), None, checks=self.checks)
            else:
                await self.commit((), None, checks=self.checks, by=decide)
        except VersioningChanged as changed:
            raise Outdated from changed
        return result[0]

    def _rows(self, placed: ObjectVersion) -> Rows:
        return tuple(_row(change) for change in self.riders(placed.stamp))


def _row(change: Change) -> tuple[bytes, bytes]:
    if not isinstance(change, Update):
        raise InvariantBroken("only rows ride with a version")
    return change.key, change.value


async def finished(
    tables: Tables,
    prefix: bytes,
    late: ObjectVersion,
    riders: Rows,
    clock: int,
    checks: Sequence[Check] = (),
) -> ObjectVersion:
    """A blind write that was late at too many replicas, or what replaces it under its id: it
    stands on return. `clock`: the highest met. `checks` are those of the write. Raises Outdated,
    and as `Registers.decide`."""
    if tables.registers.exact:
        judge = finishing_blind(prefix, late, late.id, riders)
        try:
            return await tables.registers.decide(prefix, judge, checks)
        except VersioningChanged as changed:
            raise Outdated(late.stamp) from changed
    stamp = Stamp(tables.stamp(clock), 0, late.id)
    placed = late._replace(stamp=stamp, replaces=late.stamp)
    row = Update(object_row(prefix, stamp), placed.encode())
    try:
        await tables.write([row, *(Update(*rider) for rider in riders)], checks=checks, new=False)
    except VersioningChanged as changed:
        raise Outdated(stamp) from changed
    return placed


FLOORS: Final[dict[int, Floor]] = {
    Versioning.OFF: Floor.ALL,
    Versioning.SUSPENDED: Floor.NULL,
    Versioning.ENABLED: Floor.NONE,
}
"""What a new version removes below itself, by the value of its bucket's versioning."""


class Overtaken(Exception):
    """Something came between a decision and its write: decide again."""


def unplaced(version: VersionId) -> Stamp:
    """The stamp of a version that `publish` has not placed yet."""
    return Stamp(0, 0, version)


def decoded(rows: Iterable[tuple[bytes, bytes]]) -> list[ObjectVersion]:
    """Versions of one key from its rows, newest first."""
    return [ObjectVersion.decode(stamp_of(key), value) for key, value in rows]


def newest(rows: Sequence[tuple[bytes, bytes]]) -> ObjectVersion | None:
    """The current version among the rows of one key: the newest survivor, also a delete marker."""
    alive = survivors(decoded(rows))
    return alive[0] if alive else None


def with_id(rows: Sequence[tuple[bytes, bytes]], version_id: str) -> ObjectVersion | None:
    """The survivor that clients know by `version_id`."""
    return known_by(survivors(decoded(rows)), version_id)


def known_by(versions: Iterable[ObjectVersion], version_id: str) -> ObjectVersion | None:
    """The version that clients know by `version_id`; tombstones they don't know."""
    for version in versions:
        if version.version_id == version_id and not version.is_tombstone:
            return version
    return None


def row_of(prefix: bytes, version_id: str) -> list[bytes]:
    """The row of the version that clients know by this id; none for "null", which tells nothing,
    and for what is no id."""
    stamp = stamp_from_text(version_id)
    return [] if stamp is None else [object_row(prefix, stamp)]


async def find(
    tables: Tables, bucket: BucketId, key: bytes, version_id: str | None = None
) -> ObjectVersion:
    """The current version, or the one asked for. Raises NoSuchKey (KeyIsDeleted where it is a
    delete marker) and NoSuchVersion."""
    prefix = object_prefix(bucket, key)
    if version_id is None:
        version = tables.known_version(prefix)
        if version is None:
            turn = tables.current.turn
            version = newest(await tables.versions(prefix))
            if version is not None:
                tables.current.put(prefix, version, turn)
    else:
        version = with_id(await tables.versions(prefix, row_of(prefix, version_id)), version_id)
        if version is None:
            raise NoSuchVersion
    if version is None or version.is_tombstone:
        raise NoSuchKey
    if not version.has_data:
        raise KeyIsDeleted(version.version_id, version.mtime_ms)
    return version


def current(view: View, bucket: BucketId, key: bytes) -> ObjectVersion | None:
    """The current version in a view, None where there is none or it is a delete marker."""
    version = newest(rows_that_decide(view, object_prefix(bucket, key)))
    return version if version is not None and version.has_data else None


def has_quotas(bucket: Bucket) -> bool:
    limits = bucket.quotas.value
    return limits is not None and (limits[0] is not None or limits[1] is not None)


async def counted(tables: Tables, bucket: BucketId) -> Counters:
    """What the bucket holds, as far as its owners have counted."""
    row = await tables.get(counter_row(bucket))
    return Counters() if row is None else Counters.decode(row)


def check_quota(
    bucket: Bucket, held: Counters, alive: Sequence[ObjectVersion], new: ObjectVersion
) -> None:
    """Whether the bucket, which holds `held`, may hold `new` in place of what it removes. Raises
    QuotaExceeded.

    `alive`: the survivors of the key. Only an increase is refused, so that a bucket above a
    lowered quota can still be cleaned up by overwriting.
    """
    if not has_quotas(bucket):
        return
    size_max, objects_max = bucket.quotas.value
    freed = sum(
        version.size
        for version in alive
        if new.floor is Floor.ALL or (new.floor is Floor.NULL and version.null)
    )
    more = new.size - freed
    if size_max is not None and more > 0 and held.total_bytes + more > size_max:
        raise QuotaExceeded(f"The bucket may hold {size_max} bytes; this would exceed it.")
    is_new = not (alive and alive[0].has_data)
    if objects_max is not None and is_new and held.objects + 1 > objects_max:
        raise QuotaExceeded(f"The bucket may hold {objects_max} objects; this would exceed it.")


async def publish(
    tables: Tables,
    bucket: Bucket,
    key: bytes,
    version: ObjectVersion,
    riders: Riders = lambda stamp: (),
    *,
    commit: Commit | None = None,
    condition: WriteCondition | None = None,
    checks: Sequence[Check] = (),
    guard: Guard | None = None,
    above: Awaitable[int] | None = None,
    stamp: Stamp | None = None,
    once: Once | None = None,
) -> ObjectVersion:
    """Make `version` (with an `unplaced` stamp) the current one; durable on return.

    What it removes below itself follows the bucket's versioning, as that is when it takes its
    place. `riders` give what is written with it. `checks` hold at every replica that applies it;
    `guard` is what more can be asked where this node is alone. A write that reads nothing is
    ordered by its stamp alone; one that was decided on what is there comes after it. What took long
    has a `commit` of its own or checks, and in a cluster gives `above`, the `newest_clock` asked
    for since it began, or a `stamp` made above one.

    Raises PreconditionFailed, NoSuchKey, QuotaExceeded, and what `commit`, `checks` and `guard`
    raise; then no quorum has it. What took long raises NoSuchBucket where the bucket was deleted
    meanwhile, BucketClosing where it may be. Unavailable where it is unknown whether it took
    effect. With `once` also OperationAborted, where it did not.
    """
    prefix = object_prefix(bucket.id, key)
    if not tables.alone or commit is not None or checks:
        checks = [*checks, bucket_exists(bucket.id)]

    async def take(version: ObjectVersion, stamp: Stamp | None) -> ObjectVersion:
        versioned = _versioned(version, bucket)
        asked = [*checks, *acting_on(bucket)]
        acting = Place(tables, prefix, versioned, riders, asked, commit, once)
        if tables.alone:
            return await _place_alone(acting, bucket, condition, guard, stamp)
        return await _place_in_cluster(acting, bucket, condition, above, stamp)

    try:
        try:
            return await take(version, stamp)
        except Outdated as outdated:
            bucket = await as_changed(tables, bucket)
            if await was_taken(tables, prefix, outdated.sent):
                bucket = as_before(bucket)
            if stamp is not None:
                stamp = Stamp(tables.stamp(stamp.clock), 0, version.id)
            return await take(version._replace(replaces=outdated.sent), stamp)
    except BucketClosing:
        await end_abandoned(tables, bucket.id)
        raise


def _versioned(version: ObjectVersion, bucket: Bucket) -> ObjectVersion:
    """By the bucket's versioning, as it is known here."""
    versioning = bucket.versioning.value
    return version._replace(null=versioning != Versioning.ENABLED, floor=FLOORS[versioning])


def acting_on(bucket: Bucket) -> list[Check]:
    """What must hold where the bucket's versioning removes versions."""
    removes = FLOORS[bucket.versioning.value] is not Floor.NONE
    return [versioning_known(bucket)] if removes else []


async def as_changed(tables: Tables, bucket: Bucket) -> Bucket:
    """The bucket as it is now, where replicas have said that its versioning has changed: also where
    whoever changes it has come no further. Raises NoSuchBucket, QuorumNotReached."""
    row = await tables.get(bucket_state_row(bucket.id))
    said = BucketState() if row is None else BucketState.decode(row)
    known = stored_bucket(tables.latest(), bucket.id)
    changed = replace(known, versioning=known.versioning.merge(said.versioning))
    if changed != known:
        await tables.write([bucket_update(changed)])
    return changed


async def was_taken(tables: Tables, prefix: bytes, sent: Stamp | None) -> bool:
    """Whether a replica took what was `sent` before it knew of the new versioning. It may have
    dropped the null version for it then, and others may have done so for other writes: if all of
    these were void, no null version would be left. Raises QuorumNotReached."""
    return sent is not None and await tables.get(object_row(prefix, sent)) is not None


def as_before(bucket: Bucket) -> Bucket:
    """For a write that is to end as one from before the bucket's versioning was changed: it takes
    the place of the null version, and of none that came since."""
    known = bucket.versioning
    return replace(bucket, versioning=replace(known, value=int(Versioning.SUSPENDED)))


async def _place_in_cluster(
    place: Place,
    bucket: Bucket,
    condition: WriteCondition | None,
    above: Awaitable[int] | None,
    stamp: Stamp | None,
) -> ObjectVersion:
    tables = place.tables
    limited = place.version.has_data and has_quotas(bucket)
    held = await counted(tables, bucket.id) if limited else Counters()

    def judging(alive: Sequence[ObjectVersion], placed: ObjectVersion) -> None:
        check_write(condition, alive[0] if alive else None)
        if limited:
            check_quota(bucket, held, alive, placed)

    if condition is not None or place.decided:
        return await place.if_allowed(judging)
    if limited:
        judging(survivors(decoded(await tables.versions(place.prefix, ()))), place.version)
    if stamp is not None:
        return await place.above(0, stamp)
    return await (place.blindly() if above is None else place.above(await above))


async def _place_alone(
    place: Place,
    bucket: Bucket,
    condition: WriteCondition | None,
    guard: Guard | None,
    stamp: Stamp | None,
) -> ObjectVersion:
    """Stamped anew when another was faster than what was decided."""
    tables, version = place.tables, place.version
    judged = condition is not None or (version.has_data and has_quotas(bucket))
    while True:
        placed = version._replace(stamp=stamp or Stamp(tables.stamp(), 0, version.id))
        stamp = None

        def check(placed: ObjectVersion = placed) -> None:
            if guard is not None:
                guard()
            if judged:
                _judge(tables.latest(), place.prefix, bucket, condition, placed)

        row = Update(object_row(place.prefix, placed.stamp), placed.encode())
        changes = [row, *place.riders(placed.stamp)]
        asked = check if judged or guard else None
        try:
            await (place.commit or tables.write)(changes, asked, checks=place.checks)
        except Overtaken:
            continue
        except VersioningChanged as changed:
            raise Outdated from changed
        return placed


def _judge(
    view: View,
    prefix: bytes,
    bucket: Bucket,
    condition: WriteCondition | None,
    placed: ObjectVersion,
) -> None:
    versions = decoded(rows_that_decide(view, prefix, ()))
    if versions and versions[0].stamp >= placed.stamp:
        raise Overtaken
    alive = survivors(versions)
    check_write(condition, alive[0] if alive else None)
    stored = view.get(counter_row(bucket.id))
    held = Counters() if stored is None else Counters.decode(stored)
    check_quota(bucket, held, alive, placed)
