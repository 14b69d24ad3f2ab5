"""Deletes keys and versions, many per write.

Deleting the current version of a key writes a marker that supersedes or hides the older versions.
It is a plain write (see `commit.py`), and one read finds the newest timestamps of a whole batch. A
single node omits the marker if the key has nothing to delete. A cluster writes it regardless, and
garbage-collects it later, unless space is short. A marker that hides nothing is new data, for which
there must be room. Deleting a version by id reads the version first, because its tombstone must
record what it was. A conditional delete is a compare-and-set.

In a bucket that may hold locks, every removal of a version with data is a compare-and-set too (see
lock/changes.py). Elsewhere it requires that the bucket's versioning is unchanged, which fails
once Object Lock is being enabled.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import compress
from typing import Final, NamedTuple

from garage_lite.core.cluster.table.version_changes import (
    AddVersion,
    RemoveVersion,
    Versions,
    removal_of,
)
from garage_lite.core.crdt import LwwMap
from garage_lite.core.disk.replica import Guard
from garage_lite.core.errors import (
    CallerError,
    DiskFull,
    ObjectLocked,
    PreconditionFailed,
    QuotaExceeded,
    VersioningChanged,
)
from garage_lite.core.ids import VERSION_ID_BYTES, VersionId
from garage_lite.core.model.authors import with_writer
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.former_names import with_moved_version
from garage_lite.core.model.object_lock.configuration import may_hold_locks
from garage_lite.core.model.objects import (
    DELETED_BY_JOB,
    ObjectVersion,
    Supersedes,
    VersionKind,
    live_versions,
)
from garage_lite.core.model.quotas import Growth, has_quotas
from garage_lite.core.model.rowkeys import (
    TIMESTAMP_BYTES,
    VersionTimestamp,
    object_prefix,
    object_row,
    timestamp_of,
)
from garage_lite.core.model.vault import with_written
from garage_lite.core.store.objects.commit import (
    SUPERSEDES_BY_VERSIONING,
    growth_by,
    placeholder_timestamp,
    reload_versioning,
    was_stored,
)
from garage_lite.core.store.objects.lock.changes import remove_unless_locked
from garage_lite.core.store.objects.requests import WriteCondition, check_write
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.table.cas import rewritten_timestamp
from garage_lite.core.table.preconditions import Precondition, versioning_known
from garage_lite.core.table.schema import Update, bounded_parts, row_bytes
from garage_lite.core.table.version_history import (
    decode_versions,
    version_by_id,
    version_row_keys,
)

_BATCH_KEYS: Final = 64
"""Keys deleted per WAL record.

A batch is planned without yielding to the event loop, so it must be small enough not to delay other
requests. It also stays far below TRANSACTION_BYTES_MAX for the longest keys: the marker, the rows
it removes and the tombstone GC entry are 4 rows of up to 2.2 KiB each.
"""
_LOOKUPS_MAX: Final = 64
"""Maximum concurrent reads and compare-and-sets of single keys."""
_REFUSAL_US: Final = 600_000_000
"""How long a coordinator reads before it deletes, after replicas had no room for its markers."""

_NO_STAMPS: Final[Mapping[int, VersionTimestamp]] = frozendict()

Rows = list[tuple[bytes, bytes]]


class DeleteKey(NamedTuple):
    key: bytes
    version_id: str | None = None
    condition: WriteCondition | None = None
    bypass: bool = False
    """Whether a retention in governance mode is ignored."""
    writer: str | None = None
    """The author to record in a new delete marker."""
    is_move: bool = False
    """Whether the object has been copied to a new name."""
    job_ms: int | None = None
    """When the job that deletes it was created. The bin shows that job's files as one deletion."""
    listed_timestamp: VersionTimestamp | None = None
    """The timestamp that `version_id` had in a listing. If a later write has taken over the id
    "null", it stays, and the result is PreconditionFailed. This needs no compare-and-set."""
    only_if_old: bool = False
    """Whether the version stays if it has become current, with the result PreconditionFailed.

    A single node checks this within the write. A cluster reads the key just before it, because not
    even a compare-and-set is ordered with the plain removal of a newer version."""

    def check_version(self, version: ObjectVersion | None, alive: Versions) -> None:
        """Raise PreconditionFailed if the version that has the id now must stay.

        With `only_if_old`, `alive` must include the key's current version or delete marker.
        """
        if version is None:
            return
        if self.listed_timestamp not in (None, version.timestamp):
            raise PreconditionFailed("Another version has taken over that id.")
        if self.only_if_old and not any(each.timestamp > version.timestamp for each in alive):
            raise PreconditionFailed("The version has become the current one.")


class DeleteResult(NamedTuple):
    """The result of deleting one key. The defaults mean that no version visible to clients was
    involved."""

    version_id: str | None = None
    """Id of the deleted version or the new delete marker. None in an unversioned bucket."""
    delete_marker: bool = False
    """Whether `version_id` is a delete marker, either created or deleted."""


_EMPTY_RESULT: Final = DeleteResult()

Results = list[DeleteResult | CallerError]


class _NothingThere(CallerError):
    """There is nothing to delete, which is no error."""


async def delete_many(storage: Storage, bucket: Bucket, keys: Sequence[DeleteKey]) -> Results:
    """Delete several keys and return the result for each, in order.

    The deletions are durable on return. All batches are in flight concurrently.
    """
    batches = [keys[at : at + _BATCH_KEYS] for at in range(0, len(keys), _BATCH_KEYS)]
    deletion = _Deletion(storage, bucket)
    if len(batches) == 1:
        return await deletion.run(keys)

    async def in_turn(turn: int, batch: Sequence[DeleteKey]) -> Results:
        # Start one batch per event loop iteration. The first is then sent while the next ones are
        # being built, and other requests can run in between.
        for _ in range(turn):
            await asyncio.sleep(0)
        return await deletion.run(batch)

    done = await asyncio.gather(*(in_turn(*one) for one in enumerate(batches)))
    return [result for results in done for result in results]


async def remove_expired(
    storage: Storage,
    bucket: Bucket,
    key: bytes,
    versions: Sequence[ObjectVersion],
    is_expired: Callable[[Versions, ObjectVersion], bool],
    noncurrent_ms: int = 0,
) -> int:
    """Remove versions that a read found, except those that are locked, and return their number.

    If the bucket may hold locks, each is checked again by `is_expired(live versions, version)`,
    and must have been noncurrent for `noncurrent_ms`.
    """
    prefix = object_prefix(bucket.id, key)
    if await remove_plainly(storage, bucket, [removal_of(prefix, one) for one in versions]):
        return len(versions)
    removed = 0
    for version in versions:
        with suppress(ObjectLocked):
            removed += await remove_unless_locked(
                storage, prefix, version, is_expired, noncurrent_ms=noncurrent_ms
            )
    return removed


async def remove_plainly(
    storage: Storage, bucket: Bucket, removals: list[Update], guard: Guard | None = None
) -> bool:
    """Write the removals. Return False instead if the bucket turns out to need lock checks."""
    tables, is_retry = storage.tables, False
    while removals and not may_hold_locks(bucket):
        try:
            checks = [versioning_known(bucket)]
            for part in bounded_parts(removals, row_bytes):
                await tables.write(part, guard, checks=checks, deletes_only=True, new=False)
            return True
        except VersioningChanged:
            if is_retry:
                raise
        bucket, is_retry = await reload_versioning(tables, bucket), True
    return not removals


class _Deletion:
    """One request to delete keys from a bucket."""

    def __init__(self, storage: Storage, bucket: Bucket) -> None:
        self._storage = storage
        self._tables = storage.tables
        self._bucket = bucket
        self._versioning = Versioning(bucket.versioning.value)
        removes = SUPERSEDES_BY_VERSIONING[self._versioning] is not Supersedes.NONE
        self._checks: Sequence[Precondition] = (versioning_known(bucket),) if removes else ()
        self._lookups = asyncio.Semaphore(_LOOKUPS_MAX)
        self._written_ms: int | None = None

    async def _with_current_versioning(self) -> _Deletion:
        """Return a new `_Deletion` that uses the bucket's current versioning state."""
        return _Deletion(self._storage, await reload_versioning(self._tables, self._bucket))

    def _check(self, wanted: DeleteKey, alive: Sequence[ObjectVersion]) -> None:
        current = alive[0] if alive else None
        hidden = current is not None and not current.has_data and not current.is_tombstone
        if hidden and wanted.condition is not None and wanted.condition.if_match is not None:
            raise PreconditionFailed(condition="If-Match")
        check_write(wanted.condition, current)

    def _has_nothing_to_hide(self, alive: Sequence[ObjectVersion]) -> bool:
        """Return whether a delete marker would have no effect on a key with these live versions."""
        return self._versioning is Versioning.OFF and not (alive and alive[0].has_data)

    def _new_id(self) -> VersionId:
        return VersionId(self._storage.entropy.token(VERSION_ID_BYTES))

    async def _start_period(self) -> None:
        if may_hold_locks(self._bucket):
            self._written_ms = await self._tables.agreed_time.start_period()

    def _marker(
        self, wanted: DeleteKey, stamp: VersionTimestamp, replaces: VersionTimestamp | None = None
    ) -> ObjectVersion:
        attributes = with_writer(LwwMap(), wanted.writer)
        versioning = self._versioning
        moved = wanted.condition.if_version if wanted.condition else None
        if wanted.is_move and moved and not moved.null:
            versioning = Versioning.ENABLED  # A null marker would remove an older null version.
        if wanted.is_move and versioning is Versioning.ENABLED:
            attributes = with_moved_version(attributes, moved)
        elif wanted.job_ms is not None and self._versioning is Versioning.ENABLED:
            attributes = attributes.set(DELETED_BY_JOB, wanted.job_ms, 0)
        marker = ObjectVersion(
            timestamp=stamp,
            kind=VersionKind.DELETE_MARKER,
            mtime_ms=self._storage.clock.now_ms(),
            null=versioning is not Versioning.ENABLED,
            supersedes=SUPERSEDES_BY_VERSIONING[versioning],
            replaces=replaces,
            attributes=attributes,
        )
        return marker if self._written_ms is None else with_written(marker, self._written_ms)

    def _result_for_marker(self, marker: ObjectVersion) -> DeleteResult:
        if self._versioning is Versioning.OFF:
            return _EMPTY_RESULT
        return DeleteResult(marker.version_id, delete_marker=True)

    async def run(self, keys: Sequence[DeleteKey]) -> Results:
        """Delete a batch of keys.

        All deletions by version id form one write, and all markers form a second, concurrent write.
        Conditional deletes, and those that a lock may forbid, are decided key by key.
        """
        results: Results = [_EMPTY_RESULT] * len(keys)
        current: list[tuple[int, DeleteKey]] = []
        named: list[tuple[int, DeleteKey]] = []
        conditional: list[Awaitable[None]] = []
        for index, wanted in enumerate(keys):
            needs_check = wanted.version_id is not None and may_hold_locks(self._bucket)
            is_checked_in_write = wanted.only_if_old and self._tables.single_node
            has_condition = wanted.condition is not None or is_checked_in_write
            if has_condition or (needs_check and not self._removes_markers_plainly):
                conditional.append(self._delete_if(index, wanted, results))
            elif wanted.version_id is not None:
                named.append((index, wanted))
            else:
                current.append((index, wanted))
        # Removals start first, so that "null" does not name a marker of this same batch.
        steps: list[Awaitable[None]] = [self._remove(named, results)] if named else []
        if current:
            steps.append(self._write_markers(current, results))
        steps += conditional
        await (steps[0] if len(steps) == 1 else asyncio.gather(*steps))
        return results

    async def _write_markers(
        self,
        keys: list[tuple[int, DeleteKey]],
        results: Results,
        sent: Mapping[int, VersionTimestamp] = _NO_STAMPS,
    ) -> None:
        """Write delete markers for the keys.

        `sent` holds the timestamps of aborted earlier markers, which a few replicas may have
        stored.
        """
        await self._start_period()
        prefixes = {index: object_prefix(self._bucket.id, one.key) for index, one in keys}
        newest = await self._tables.active.newest_clocks(
            [prefixes[i] for i in prefixes if i not in sent]
        )
        hiding = await self._hiding(prefixes, newest) if self._reads_first else None
        markers: dict[int, ObjectVersion] = {}
        for index, wanted in keys:
            prefix = prefixes[index]
            if self._versioning is Versioning.OFF and hiding is not None and index not in hiding:
                results[index] = _EMPTY_RESULT
                continue
            if index in sent:
                marker = self._marker(wanted, rewritten_timestamp(sent[index]), sent[index])
            else:
                stamp = self._tables.active.version_timestamp(newest.get(prefix, 0), self._new_id())
                marker = self._marker(wanted, stamp)
            markers[index] = marker
            results[index] = self._result_for_marker(marker)
        rows = {
            index: Update(object_row(prefixes[index], marker.timestamp), marker.encode())
            for index, marker in markers.items()
        }
        try:
            if has_quotas(self._bucket) and hiding is not None and not hiding >= rows.keys():
                await self._write_within_quota(rows, prefixes, hiding, results)
            elif rows:
                await self._write_rows(rows, prefixes, hiding)
            else:
                await self._tables.active.barrier()
        except VersioningChanged:
            if sent:
                raise
            maybe_stored = {
                index: markers[index].timestamp
                for index, row in rows.items()
                if not self._tables.active.known_absent(row.key)
            }
            await self._rewrite_markers(keys, results, maybe_stored)

    @property
    def _reads_first(self) -> bool:
        """Whether it is worth a read to know which delete markers hide nothing."""
        return self._tables.single_node or self._is_short_of_space or has_quotas(self._bucket)

    @property
    def _removes_markers_plainly(self) -> bool:
        """Whether delete markers, which are never locked, are removed in batches.

        A single node orders all writes anyway. In a cluster, a compare-and-set leaves a row on each
        replica for a day, which may be as large as the marker.
        """
        return self._tables.single_node or self._is_short_of_space

    @property
    def _is_short_of_space(self) -> bool:
        if self._tables.replica.is_low:
            return True
        refused_us = self._storage.marker_refused_us
        return refused_us is not None and (
            self._storage.clock.monotonic_us() - refused_us < _REFUSAL_US
        )

    async def _hiding(self, prefixes: Mapping[int, bytes], newest: dict[bytes, int]) -> set[int]:
        """Return the indexes of the keys whose current version has data, each key once.

        Raise the clock values in `newest` to those that were found.
        """
        first = {prefix: index for index, prefix in reversed([*prefixes.items()])}

        async def has_data(prefix: bytes) -> bool:
            versions = self._tables.active.peek_versions(prefix)
            if versions is None:
                async with self._lookups:
                    versions = decode_versions(await self._tables.versions(prefix))
            if versions:
                newest[prefix] = max(newest.get(prefix, 0), versions[0].timestamp.clock)
            alive = live_versions(versions)
            return bool(alive) and alive[0].has_data

        found = await self._tables.active.read_each(has_data, first)
        return set(compress(first.values(), found))

    async def _write_within_quota(
        self,
        rows: Mapping[int, Update],
        prefixes: Mapping[int, bytes],
        hiding: set[int],
        results: Results,
    ) -> None:
        """Write the markers that hide an object, and the others if the quota allows them all."""
        others = rows.keys() - hiding

        async def growth_of(index: int) -> Growth:
            marker = ObjectVersion.decode(timestamp_of(rows[index].key), rows[index].value)
            async with self._lookups:
                return await growth_by(self._tables, prefixes[index], marker)

        async def growth() -> Growth:
            each = await self._tables.active.read_each(growth_of, sorted(others))
            size = sum(one.metadata_bytes + one.content_bytes for one in each)
            return Growth(0, size, sum(one.entries for one in each))

        try:
            async with self._storage.quotas.reserving(self._bucket, growth):
                await self._write_rows(rows, prefixes, hiding)
        except QuotaExceeded as error:
            for index in others:
                results[index] = error
            if hiding:
                await self._write_rows({one: rows[one] for one in sorted(hiding)}, prefixes, hiding)

    async def _write_rows(
        self, rows: Mapping[int, Update], prefixes: Mapping[int, bytes], hiding: set[int] | None
    ) -> None:
        """Write markers. Without space, write those that hide an object, and fail the others."""
        write = partial(self._tables.write, checks=self._checks)
        if hiding is not None and hiding >= rows.keys():
            await write([*rows.values()], over_limit=True)
            return
        try:
            await write([*rows.values()])
        except DiskFull:
            self._storage.marker_refused_us = self._storage.clock.monotonic_us()
            hiding = await self._hiding(prefixes, {}) if hiding is None else hiding
            if hiding:
                await write([rows[index] for index in sorted(hiding)], over_limit=True)
            if len(hiding) < len(rows):
                raise

    async def _rewrite_markers(
        self,
        keys: list[tuple[int, DeleteKey]],
        results: Results,
        sent: Mapping[int, VersionTimestamp],
    ) -> None:
        """Write the markers again under the bucket's current versioning state.

        A marker that a replica stored before the change stays as it is, and so does its result.
        """
        now = await self._with_current_versioning()

        async def stands(index: int, wanted: DeleteKey) -> bool:
            prefix = object_prefix(self._bucket.id, wanted.key)
            async with self._lookups:
                return index in sent and await was_stored(
                    self._tables, now._bucket, prefix, sent[index]
                )

        stored = await asyncio.gather(*(stands(*one) for one in keys))
        rest = [one for one, was in zip(keys, stored, strict=True) if not was]
        await now._write_markers(rest, results, sent)

    async def _delete_if(self, index: int, wanted: DeleteKey, results: Results) -> None:
        prefix = object_prefix(self._bucket.id, wanted.key)
        try:
            async with self._lookups:
                if wanted.version_id is None:
                    results[index] = await self._add_marker_if(prefix, wanted)
                elif may_hold_locks(self._bucket):
                    results[index] = await self._remove_unlocked(prefix, wanted, wanted.version_id)
                else:
                    results[index] = await self._remove_if(prefix, wanted, wanted.version_id)
        except VersioningChanged:
            await (await self._with_current_versioning())._delete_if(index, wanted, results)
        except CallerError as error:
            results[index] = error

    async def _add_marker_if(self, prefix: bytes, wanted: DeleteKey) -> DeleteResult:
        def check(alive: Versions, marker: ObjectVersion) -> None:
            self._check(wanted, alive)
            if self._has_nothing_to_hide(alive):
                raise _NothingThere

        await self._start_period()
        function = AddVersion(self._marker(wanted, placeholder_timestamp(self._new_id())), check)
        try:
            marker = await self._tables.active.compare_and_set(prefix, function, self._checks)
        except _NothingThere:
            return _EMPTY_RESULT
        return self._result_for_marker(marker)

    async def _remove_if(self, prefix: bytes, wanted: DeleteKey, version_id: str) -> DeleteResult:
        def choose(alive: Versions, named: Versions) -> ObjectVersion | None:
            self._check(wanted, alive)
            version = version_by_id((*alive, *named), version_id)
            wanted.check_version(version, alive)
            return version

        name = self._storage.entropy.token(TIMESTAMP_BYTES)
        function = RemoveVersion(name, version_row_keys(prefix, version_id), choose)
        checks = [versioning_known(self._bucket)]
        removed = await self._tables.active.compare_and_set(prefix, function, checks)
        return _result_for_removal(version_id, removed)

    async def _remove_unlocked(
        self, prefix: bytes, wanted: DeleteKey, version_id: str
    ) -> DeleteResult:
        def is_wanted(alive: Versions, version: ObjectVersion) -> bool:
            self._check(wanted, alive)
            wanted.check_version(version, alive)
            return True

        rows = await self._tables.versions(prefix, version_row_keys(prefix, version_id))
        alive = live_versions(decode_versions(rows))
        self._check(wanted, alive)
        found = version_by_id(alive, version_id)
        wanted.check_version(found, alive)
        if found is not None:
            await remove_unless_locked(
                self._storage, prefix, found, is_wanted, bypass=wanted.bypass
            )
        return _result_for_removal(version_id, found)

    async def _remove(self, keys: list[tuple[int, DeleteKey]], results: Results) -> None:
        """Delete versions by id, in one write unless they may be locked."""
        targets = []
        for _, wanted in keys:
            prefix = object_prefix(self._bucket.id, wanted.key)
            targets.append((prefix, version_row_keys(prefix, wanted.version_id or "")))
        changes = []
        locked: list[tuple[int, DeleteKey]] = []
        if any(wanted.only_if_old for _, wanted in keys):
            found = await self._look_up_with_current(targets)
        else:
            found = await self._look_up(targets)
        for (index, wanted), (prefix, _), rows in zip(keys, targets, found, strict=True):
            version_id = wanted.version_id or ""
            alive = live_versions(decode_versions(rows))
            version = version_by_id(alive, version_id)
            try:
                wanted.check_version(version, alive)
            except PreconditionFailed as error:
                results[index] = error
                continue
            results[index] = _result_for_removal(version_id, version)
            if version is not None and version.has_data and may_hold_locks(self._bucket):
                locked.append((index, wanted))
            elif version is not None:
                changes.append(removal_of(prefix, version))
        await asyncio.gather(*(self._delete_if(*one, results) for one in locked))
        if not changes:
            await self._tables.active.barrier()
        elif may_hold_locks(self._bucket):
            await self._tables.write(changes, deletes_only=True, new=False)
        elif not await remove_plainly(self._storage, self._bucket, changes):
            now = await self._with_current_versioning()
            await asyncio.gather(*(now._delete_if(*one, results) for one in keys))

    async def _look_up_with_current(self, targets: list[tuple[bytes, list[bytes]]]) -> list[Rows]:
        """Like `_look_up`, but include each key's current version. That takes a read for each."""

        async def rows_of(target: tuple[bytes, list[bytes]]) -> Rows:
            async with self._lookups:
                return await self._tables.versions(*target)

        return await self._tables.active.read_each(rows_of, targets)

    async def _look_up(self, targets: list[tuple[bytes, list[bytes]]]) -> list[Rows]:
        """Return the rows for each object prefix and its result of `version_row_keys`."""
        tables = self._tables
        known = await tables.active.lookup_versions(
            self._bucket.id,
            [prefix for prefix, named in targets if not named],
            [key for _, named in targets for key in named],
        )

        async def rows_of(target: tuple[bytes, list[bytes]]) -> Rows:
            prefix, named = target
            if prefix in known:
                return [row for row in known[prefix] if not named or row[0] in named]
            async with self._lookups:
                found = await tables.get(named[0]) if named else None
                # A row that is not found may still be undecided in Paxos.
                return [(named[0], found)] if found else await tables.versions(prefix, named)

        return await tables.active.read_each(rows_of, targets)


def _result_for_removal(version_id: str, removed: ObjectVersion | None) -> DeleteResult:
    return DeleteResult(version_id, removed is not None and not removed.has_data)
