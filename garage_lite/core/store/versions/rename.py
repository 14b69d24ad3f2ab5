"""Renames one key within a bucket, with all its versions and delete markers.

    copy the newest version, by a compare-and-set on the new name
    for each page of older versions: copy them below it, and remove them from the old name
    remove the newest version from the old name, together with the last page

A version is removed only after its copy is durable, so an interruption loses nothing, and neither
name ever shows an old version as current. Each copy names its origin. From that, the next rename of
the same two keys finds what was copied, and continues. `rename_plan.py` makes the decisions.
On a single node, `rename_batch.py` does all three steps in one record if the history is short.

A write to the new name during a rename is ordered above all copies. A write to the old name follows
the others if it arrives before their removal, and is otherwise a new object under the old name.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from garage_lite.core.cluster.table.version_changes import Versions, removal_of
from garage_lite.core.errors import (
    AccessDenied,
    BlockMissing,
    CallerError,
    ContentGone,
    InvalidArgument,
    ObjectLocked,
    VersioningChanged,
)
from garage_lite.core.ids import VersionId
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.authors import recorded_in
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.compatibility import check_addressable
from garage_lite.core.model.notifications.rules import EventName
from garage_lite.core.model.object_lock.configuration import may_hold_locks
from garage_lite.core.model.object_lock.retention import NO_LOCK, lock_of
from garage_lite.core.model.objects import (
    LiveVersionFilter,
    ObjectVersion,
    Supersedes,
    VersionKind,
    live_versions,
)
from garage_lite.core.model.rowkeys import (
    VersionTimestamp,
    after_prefix,
    object_prefix,
    object_row,
    timestamp_of,
)
from garage_lite.core.store.notifications import ObjectChange
from garage_lite.core.store.objects.commit import placeholder_timestamp, reload_versioning
from garage_lite.core.store.objects.delete import DeleteKey, delete_many, remove_plainly
from garage_lite.core.store.objects.lock.changes import check_removable, remove_unless_locked
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.store.objects.thumbnails import copy_thumbnail
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.store.versions import rename_plan as plan
from garage_lite.core.store.versions.rename_batch import RenameBatches, Snapshot
from garage_lite.core.store.versions.rename_copy import Place, VersionCopy, turn
from garage_lite.core.store.versions.rename_plan import Obstacle, RenameRefused, RenameRequest
from garage_lite.core.table import version_history
from garage_lite.core.table.schema import bounded_parts, row_bytes
from garage_lite.core.table.version_history import decode_versions
from garage_lite.core.wire.features import Feature

PAGE_VERSIONS: Final = 32
"""Older versions that are copied before their origins are removed. Only these and the newest one
count twice against a quota, and only for that time."""
_NEWER_MAX: Final = 32
"""An interrupted rename is still recognized after this many writes to the old name."""
_ATTEMPTS_MAX: Final = 8
_FOLLOWED_MAX: Final = 3
"""How often a rename goes on with what was written to the old name meanwhile."""


class Renamed(NamedTuple):
    version: ObjectVersion
    """The newest version under the new name that came from the old one, or its delete marker."""
    is_complete: bool
    """False if a concurrent write to the old name could not follow, and stays there."""


class _Changed(CallerError):
    """A concurrent write has outdated what was read."""


@dataclass(slots=True)
class _Survey:
    """What the two keys hold before a pass over the old one."""

    head: ObjectVersion
    """The newest version to move."""
    there: list[ObjectVersion]
    """The new name's current version or delete marker, and its null version."""
    read: Sequence[Snapshot]
    """The newest rows of the old name and of the new one."""
    copies: dict[VersionId, ObjectVersion] = field(default_factory=dict)
    """The copies that an interrupted rename has left, by the id of their origin."""
    lowest: VersionTimestamp = plan.BOTTOM
    """The timestamp below which the next copy goes."""
    is_below: bool = False
    """Whether the history goes below the versions of the new name."""


async def check_rename(storage: Storage, request: RenameRequest) -> None:
    """Raise what `rename` would raise now before it changes anything.

    That is RenameRefused, InvalidArgument (the new name is the old one, or the bucket cannot have
    it), the errors of `request.authorize`, and those of reading.
    """
    await _Rename(storage, request).survey()


async def rename(
    storage: Storage, request: RenameRequest, batches: RenameBatches | None = None
) -> Renamed:
    """Give all versions and delete markers of a key the new name. They are durable on return.

    The errors of `check_rename` leave both keys unchanged, unless their cause arose during the
    rename. After that or any other error, such as DiskFull, every version exists under at least
    one of the names, and the same request finishes the rename.

    Renames on one node that have a key in common take turns. Others share their syncs, and
    those with the same `batches` may share a record.
    """
    prefixes = [object_prefix(request.bucket.id, key) for key in (request.source, request.target)]
    async with turn(storage, prefixes):
        return await _Rename(storage, request).run(batches)


class _Rename:
    def __init__(self, storage: Storage, request: RenameRequest) -> None:
        self._storage = storage
        self._tables = storage.tables
        self._request, self._options = request, request.options
        self._source = object_prefix(request.bucket.id, request.source)
        self._target = object_prefix(request.bucket.id, request.target)
        self._moved: ObjectVersion | None = None
        """The copy of the newest version of the last pass."""
        self._has_newer = False
        """Whether the old name was written to during the last pass."""
        self._newest_data: VersionTimestamp | None = None
        self._leaves_history = False
        """Whether the current version moves without an older one that may have content."""

    async def run(self, batches: RenameBatches | None) -> Renamed:
        self._moved = await self._pass(batches if self._options.extent == "all" else None)
        for _ in range(_FOLLOWED_MAX):
            if not self._has_newer:
                break
            try:
                self._moved = await self._pass()
            except (RenameRefused, AccessDenied) as error:
                is_gone = isinstance(error, RenameRefused) and error.obstacle is Obstacle.GONE
                return Renamed(self._moved, is_gone)
        return Renamed(self._moved, not self._has_newer)

    async def _pass(self, batches: RenameBatches | None = None) -> ObjectVersion:
        """Move the versions that the old name has now, and return the copy of the newest."""
        for _ in range(_ATTEMPTS_MAX):
            survey = await self.survey()
            if batches is not None and batches.accepts(self._request.bucket, *survey.read):
                if copy := await batches.rename(self._request, *survey.read):
                    return copy
                batches = None
                continue
            try:
                copy = survey.copies.get(survey.head.id) or await self._copy_head(survey)
            except VersioningChanged:
                bucket = await reload_versioning(self._tables, self._request.bucket)
                self._request = replace(self._request, bucket=bucket)
            except _Changed:
                continue
            else:
                return await self._move_history(survey, copy)
        raise RenameRefused(Obstacle.CHANGED)

    # --- reading

    async def survey(self) -> _Survey:
        """Read both keys, and check every version of the old one. Raises RenameRefused."""
        request = self._request
        if request.source == request.target:
            raise InvalidArgument("The new name is the same as the old one.")
        if len(request.target) > KEY_BYTES_MAX:
            raise RenameRefused(Obstacle.TOO_LONG)
        check_addressable(request.bucket, request.target)
        # Unlike a scan, these reads decide the conditional writes that are in doubt.
        read = await self._tables.active.read_each(self._snapshot, (self._source, self._target))
        here, there = read[0], read[1].alive
        newest = await self._checked_versions(here.versions) if plan.visible(here.alive) else []
        if not newest or (self._options.is_old and not plan.visible(there)):
            raise RenameRefused(Obstacle.GONE)
        self._newest_data = next((one.timestamp for one in newest if one.has_data), None)
        survey = _Survey(newest[0], there, read)
        if (current := plan.visible(there)) is not None:
            await self._survey_target(survey, newest, current)
        return survey

    async def _checked_versions(self, top: Versions) -> list[ObjectVersion]:
        """Check all versions of the old name, and return the newest ones."""
        request = self._request
        newest: list[ObjectVersion] = []
        async with aclosing(self._history(self._source, top)) as history:
            async for version, is_live in history:
                if not is_live:
                    continue
                if self._stays(version, is_newest=not newest):
                    is_empty_file = version.has_data and not version.size
                    if self._options.extent == "current" and is_empty_file:
                        continue  # Clients empty a file before they write it.
                    self._leaves_history = self._options.extent == "current"
                    break
                if request.authorize is not None:
                    request.authorize(version, not newest)
                if version.meta.needs_customer_key:
                    raise RenameRefused(Obstacle.CUSTOMER_KEY)
                has_lock = may_hold_locks(request.bucket) or lock_of(version.attributes) != NO_LOCK
                if version.has_data and has_lock:
                    try:
                        await check_removable(self._storage, self._source, version)
                    except ObjectLocked as error:
                        raise RenameRefused(Obstacle.LOCKED) from error
                if len(newest) <= _NEWER_MAX + PAGE_VERSIONS:
                    newest.append(version)
        return newest

    def _stays(self, version: ObjectVersion, *, is_newest: bool = False) -> bool:
        """Return whether a version and all below it keep the old name."""
        extent = self._options.extent
        return extent != "all" and not (version.has_data and (is_newest or extent == "undeleted"))

    async def _survey_target(
        self, survey: _Survey, newest: Sequence[ObjectVersion], current: ObjectVersion
    ) -> None:
        """Decide how the history joins the versions that the new name has."""
        request, origins = self._request, {version.id: version for version in newest}
        first: ObjectVersion | None = None
        last_beside_first, returned = survey.lowest, plan.ReturnPlace(survey.head, current)
        async with aclosing(self._history(self._target)) as history:
            async for version, is_live in history:
                origin = plan.origin_of(version)
                if is_live and origin in origins and await self._is_live(self._target, version):
                    first = first or version
                    survey.copies.setdefault(origin, version)
                if first is not None and plan.is_same_place(first.timestamp, version.timestamp):
                    last_beside_first = version.timestamp
                if is_live:
                    returned.add(version)
                survey.lowest = min(survey.lowest, version.timestamp)
        if first is not None:
            started = next(one for one in newest if survey.copies.get(one.id) is first)
            is_deleted = not (started.has_data or survey.head.has_data)
            if is_deleted or self._options.is_old or first.timestamp == current.timestamp:
                survey.head, survey.lowest = started, last_beside_first
                return
            # The new name was written to since. The object has to become current there again.
            survey.copies.pop(survey.head.id, None)
        if self._moved is not None:
            if self._moved.timestamp != current.timestamp:
                raise RenameRefused(Obstacle.EXISTS)
            return
        if plan.is_in_the_way(request, survey.head, current):
            raise RenameRefused(Obstacle.EXISTS)
        if request.keeps and survey.head.has_data and request.keeps(survey.head, current):
            raise RenameRefused(Obstacle.NEWER)
        survey.is_below = self._options.is_old or not survey.head.has_data
        survey.lowest = returned.below if self._options.is_old else survey.lowest
        may_expire = plan.expires_old_versions(request.bucket, request.target)
        features = self._storage.features
        is_supported = features is None or features.may_store(Feature.JOINED_HISTORIES)
        if may_expire and self._keeps_versions and not is_supported:
            raise RenameRefused(Obstacle.OLDER_NODE)

    @property
    def _keeps_versions(self) -> bool:
        return self._request.bucket.versioning.value != Versioning.OFF

    async def _snapshot(self, prefix: bytes) -> Snapshot:
        rows = await self._tables.versions(prefix, ())
        versions = decode_versions(rows)
        return Snapshot(prefix, rows, versions, live_versions(versions))

    async def _rows(self, prefix: bytes, named: Versions) -> list[ObjectVersion]:
        rows = [object_row(prefix, version.timestamp) for version in named]
        return decode_versions(await self._tables.versions(prefix, rows))

    async def _is_live(self, prefix: bytes, version: ObjectVersion) -> bool:
        """The read also brings the version to a quorum, after which it cannot be aborted."""
        alive = live_versions(await self._rows(prefix, [version]))
        return any(one.timestamp == version.timestamp for one in alive)

    async def _history(
        self, prefix: bytes, top: Versions = ()
    ) -> AsyncGenerator[tuple[ObjectVersion, bool], None]:
        """Yield all rows of a key, newest first, each with whether clients can see it.

        `top` are its newest rows, which have just been read. A single node may have no others.
        """
        live, count = LiveVersionFilter(), 0
        if self._tables.single_node and 0 < len(top) < version_history.TOP:
            for version in top:
                yield version, live.admit(version) and not version.is_tombstone
            return
        async for keys, values in self._tables.scan(prefix, after_prefix(prefix)):
            for key, value in zip(keys, values, strict=True):
                version = ObjectVersion.decode(timestamp_of(key), value)
                yield version, live.admit(version) and not version.is_tombstone
                if (count := count + 1) % PAGE_VERSIONS == 0:
                    await asyncio.sleep(0)  # The reads of a single node may never wait.

    # --- copying

    async def _copy_head(self, survey: _Survey) -> ObjectVersion:
        """Raises _Changed or VersioningChanged."""
        head, expected = survey.head, plan.visible(survey.there)
        author = self._request.author
        now = self._now_us(), self._storage.clock.now_us()
        if survey.is_below:
            return await self._copy_below(survey, plan.as_noncurrent(head, author, *now))
        if expected is not None and self._moved is None and self._keeps_versions:
            await self._tables.active.rewrite_version(
                self._target, plan.as_noncurrent(expected, author, *now)
            )

        def check(alive: Versions, new: ObjectVersion) -> None:
            found = plan.visible(alive)
            if (found and found.timestamp) != (expected and expected.timestamp):
                raise _Changed

        stamp = placeholder_timestamp(plan.first_id(self._storage.entropy.token(plan.TOKEN_BYTES)))
        supersedes = plan.superseded_by(self._request.bucket, head, survey.there)
        copy = await self._store(
            head, stamp, supersedes, lambda commit: commit.compare_and_set(check, None)
        )
        survey.lowest = copy.timestamp
        return copy

    async def _copy_below(self, survey: _Survey, version: ObjectVersion) -> ObjectVersion:
        if version.kind <= VersionKind.INLINE and version.meta.encryption is None:
            token = plan.repeatable_token(self._target, survey.lowest, version)
        else:
            token = self._storage.entropy.token(plan.TOKEN_BYTES)
        stamp = plan.below(survey.lowest, token)
        copy = await self._store(
            version, stamp, Supersedes.NONE, lambda commit: commit.write_at(stamp)
        )
        survey.lowest = stamp
        return copy

    async def _store(
        self, version: ObjectVersion, stamp: VersionTimestamp, supersedes: Supersedes, place: Place
    ) -> ObjectVersion:
        """Store a copy. Raises _Changed if the version has been removed."""
        bucket, key = self._request.bucket, self._request.target
        now_ms = self._storage.clock.now_ms()
        copy = plan.copy_of(
            version,
            stamp,
            supersedes,
            self._request,
            now_ms,
            self._now_us(),
            leaves_history=self._leaves_history,
            is_replaced=self._newest_data is not None and version.timestamp < self._newest_data,
        )
        try:
            storing = VersionCopy(self._storage, bucket, key, version, copy, place)
            copy = await storing.store()
        except ContentGone as error:
            if await self._is_live(self._source, version):
                raise BlockMissing("the object's content was lost with damaged metadata") from error
            raise _Changed from error
        origin = bucket.id, self._request.source, version
        await copy_thumbnail(self._storage, *origin, bucket, key, copy, is_counted=False)
        return copy

    def _now_us(self) -> int:
        return self._tables.next_timestamp()

    async def _move_history(self, survey: _Survey, first: ObjectVersion) -> ObjectVersion:
        """Move the versions below `survey.head`, whose copy is `first`, and then remove that."""
        head, request = survey.head, self._request
        page: list[tuple[ObjectVersion, ObjectVersion]] = []
        async with aclosing(self._history(self._source)) as history:
            async for version, is_live in history:
                if not is_live or version.timestamp >= head.timestamp:
                    continue
                if self._stays(version):
                    break
                if len(page) == PAGE_VERSIONS:
                    await self._remove(page)
                    page = []
                try:
                    copy = survey.copies.get(version.id) or await self._copy_below(survey, version)
                except _Changed:
                    continue  # It was deleted meanwhile.
                page.append((version, copy))
        events = self._storage.events
        if head.has_data and not self._options.is_old:
            await events.created(request.bucket, request.target, EventName.COPY, first)
        if is_alone := self._options.extent == "current":
            unchanged = WriteCondition(if_version=head)
            writer = recorded_in(request.bucket, request.author)
            marker = DeleteKey(request.source, None, unchanged, writer=writer, is_move=True)
            (result,) = await delete_many(self._storage, request.bucket, [marker])
            if isinstance(result, CallerError):
                raise RenameRefused(Obstacle.CHANGED) from result
        newest = await self._remove([(head, first), *page])
        self._has_newer = not is_alone and newest is not None and newest.timestamp > head.timestamp
        if head.has_data:
            version_id = head.version_id if self._keeps_versions else None
            removal = ObjectChange(EventName.DELETE, request.source, version_id)
            await events.publish(request.bucket, [removal])
        return first

    # --- removing

    async def _remove(
        self, pairs: Sequence[tuple[ObjectVersion, ObjectVersion]]
    ) -> ObjectVersion | None:
        """Remove versions, each given with its copy, newest first. Their last changes, such as new
        tags, go to the copies. Return the old name's newest version just before the removal."""
        origins = [version for version, _ in pairs]
        copies = {version.timestamp: copy for version, copy in pairs}
        for _ in range(_ATTEMPTS_MAX):
            alive = live_versions(await self._rows(self._source, origins))
            left = [version for version in alive if version.timestamp in copies]
            await self._update_copies(left, copies)
            if await self._remove_unchanged(left):
                if not self._tables.single_node:
                    # A change of tags is not ordered with the removal, but merges into its row.
                    await self._update_copies(await self._rows(self._source, origins), copies)
                return plan.visible(alive)
            await self._tables.active.barrier()
        raise RenameRefused(Obstacle.CHANGED)

    async def _update_copies(
        self, versions: Versions, copies: dict[VersionTimestamp, ObjectVersion]
    ) -> None:
        for version in versions:
            copy = copies.get(version.timestamp)
            if copy is not None and (changed := plan.with_later_changes(copy, version)) != copy:
                await self._tables.active.rewrite_version(self._target, changed)
                copies[version.timestamp] = changed

    async def _remove_unchanged(self, versions: Versions) -> bool:
        """Return False instead if one of them is found to have changed since it was read."""
        storage, prefix = self._storage, self._source
        parts = bounded_parts(versions, lambda version: row_bytes(removal_of(prefix, version)))
        if len(parts) > 1:
            for part in reversed(parts):
                if not await self._remove_unchanged(part):
                    return False
            return True
        read = {version.timestamp: version.attributes for version in versions}

        def check(alive: Versions, version: ObjectVersion) -> bool:
            if version.attributes != read[version.timestamp]:
                raise _Changed
            return True

        def check_stored() -> None:
            for stamp in read if self._tables.single_node else ():
                if row := self._tables.latest().get(object_row(prefix, stamp)):
                    check((), ObjectVersion.decode(stamp, row))

        removals = [removal_of(prefix, version) for version in versions]
        try:
            if not await remove_plainly(storage, self._request.bucket, removals, check_stored):
                for version in reversed(versions):
                    await remove_unless_locked(storage, prefix, version, check)
        except _Changed:
            return False
        except ObjectLocked as error:
            raise RenameRefused(Obstacle.LOCKED) from error
        return True
