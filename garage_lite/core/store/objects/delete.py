"""Deletes keys and versions, many per write.

Deleting the current version of a key writes a marker that supersedes or hides the older versions. A
single node first checks whether there is anything to delete. In a cluster that check would cost a
round trip, so the marker is written blindly and garbage-collected later. Deleting a version by id
reads the version first, because its tombstone must record what it was.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Final, NamedTuple

from garage_lite.core.cluster.table.quorum_io import WrittenLate
from garage_lite.core.errors import (
    CallerError,
    InvalidArgument,
    PreconditionFailed,
    QuorumNotReached,
    VersioningChanged,
)
from garage_lite.core.ids import VERSION_ID_BYTES, VersionId
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind, live_versions
from garage_lite.core.model.rowkeys import (
    TIMESTAMP_BYTES,
    VersionTimestamp,
    object_prefix,
    object_row,
)
from garage_lite.core.store.objects.commit import (
    SUPERSEDES_BY_VERSIONING,
    Outdated,
    VersionCommit,
    WriteConflict,
    as_if_suspended,
    decode_versions,
    finish_late_write,
    live_version_by_id,
    reload_versioning,
    version_by_id,
    version_row_keys,
    was_stored,
)
from garage_lite.core.store.objects.requests import WriteCondition, check_write
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.table.cas import remove_version
from garage_lite.core.table.preconditions import Precondition, versioning_known
from garage_lite.core.table.schema import Change, Update, View
from garage_lite.core.table.version_history import rows_that_decide

_BATCH_KEYS: Final = 64
"""Keys deleted per WAL record.

A batch is planned without yielding to the event loop, so it must be small enough not to delay other
requests. It also stays far below TRANSACTION_BYTES_MAX for the longest keys: the marker, the rows
it removes and the tombstone GC entry are 4 rows of up to 2.2 KiB each.
"""
_LOOKUPS_MAX: Final = 64
"""Maximum concurrent version lookups in a cluster."""

_NO_STAMPS: Final[Mapping[int, VersionTimestamp]] = MappingProxyType({})

Rows = list[tuple[bytes, bytes]]


class DeleteKey(NamedTuple):
    key: bytes
    version_id: str | None = None
    condition: WriteCondition | None = None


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

    The deletions are durable on return. In a cluster, all batches are in flight concurrently.
    """
    batches = [keys[at : at + _BATCH_KEYS] for at in range(0, len(keys), _BATCH_KEYS)]
    deletion = _Deletion(storage, bucket)
    if storage.tables.single_node:
        return [result for batch in batches for result in await deletion.on_single_node(batch)]

    async def in_turn(turn: int, batch: Sequence[DeleteKey]) -> Results:
        # Start one batch per event loop iteration. The first is then sent while the next ones are
        # being built, and other requests can run in between.
        for _ in range(turn):
            await asyncio.sleep(0)
        return await deletion.in_cluster(batch)

    done = await asyncio.gather(*(in_turn(*one) for one in enumerate(batches)))
    return [result for results in done for result in results]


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

    async def _with_current_versioning(self) -> _Deletion:
        """Return a new `_Deletion` that uses the bucket's current versioning state."""
        return _Deletion(self._storage, await reload_versioning(self._tables, self._bucket))

    # --- single node

    async def on_single_node(self, keys: Sequence[DeleteKey]) -> Results:
        """Delete keys after reading their versions locally.

        Unconditional deletes are ordered by timestamp. Conditions are evaluated again if another
        write intervenes.
        """
        while True:
            view = self._tables.latest()
            changes: list[Update] = []
            results: Results = []
            conditional: dict[bytes, Rows] = {}
            for wanted in keys:
                prefix = object_prefix(self._bucket.id, wanted.key)
                named = version_row_keys(prefix, wanted.version_id or "")
                found = view.get(named[0]) if named and wanted.condition is None else None
                # The version's own row shows whether it exists, however many newer versions there
                # are.
                rows = [(named[0], found)] if found else rows_that_decide(view, prefix, named)
                if wanted.condition is not None:
                    conditional[prefix] = rows_that_decide(view, prefix)
                try:
                    update, result = self._decide(wanted, prefix, rows)
                except CallerError as error:
                    results.append(error)
                    continue
                results.append(result)
                if update is not None:
                    changes.append(update)
            if not changes:
                await self._tables.barrier()
                return results

            def check(conditional: dict[bytes, Rows] = conditional, view: View = view) -> None:
                if any(rows_that_decide(view, p) != rows for p, rows in conditional.items()):
                    raise WriteConflict

            try:
                await self._tables.write(
                    changes, check if conditional else None, checks=self._checks, deletes_only=True
                )
            except WriteConflict:
                continue
            except VersioningChanged:
                return await (await self._with_current_versioning()).on_single_node(keys)
            return results

    def _decide(
        self, wanted: DeleteKey, prefix: bytes, rows: Rows
    ) -> tuple[Update | None, DeleteResult]:
        versions = decode_versions(rows)
        alive = live_versions(versions)
        self._check(wanted, alive)
        if wanted.version_id is not None:
            return _removal(wanted.version_id, prefix, rows)
        if self._versioning is Versioning.OFF and not (alive and alive[0].has_data):
            return None, DeleteResult()
        marker = self._marker(versions[0].timestamp.clock if versions else 0)
        return Update(
            object_row(prefix, marker.timestamp), marker.encode()
        ), self._result_for_marker(marker)

    def _check(self, wanted: DeleteKey, alive: Sequence[ObjectVersion]) -> None:
        current = alive[0] if alive else None
        hidden = current is not None and not current.has_data and not current.is_tombstone
        if hidden and wanted.condition is not None and wanted.condition.if_match is not None:
            raise PreconditionFailed(condition="If-Match")
        check_write(wanted.condition, current)

    def _marker(self, above: int = 0, replaces: VersionTimestamp | None = None) -> ObjectVersion:
        clock = self._tables.next_timestamp(above)
        return ObjectVersion(
            timestamp=VersionTimestamp(
                clock, 0, VersionId(self._storage.entropy.token(VERSION_ID_BYTES))
            ),
            kind=VersionKind.DELETE_MARKER,
            mtime_ms=self._storage.now_ms(),
            null=self._versioning is not Versioning.ENABLED,
            supersedes=SUPERSEDES_BY_VERSIONING[self._versioning],
            replaces=replaces,
        )

    def _result_for_marker(self, marker: ObjectVersion) -> DeleteResult:
        if self._versioning is Versioning.OFF:
            return _EMPTY_RESULT
        return DeleteResult(marker.version_id, delete_marker=True)

    # --- cluster

    async def in_cluster(self, keys: Sequence[DeleteKey]) -> Results:
        """Delete keys in a cluster.

        All markers form one write, and all deletions by version id form a second, concurrent write.
        Conditional deletes are decided key by key.
        """
        results: Results = [DeleteResult()] * len(keys)
        current: list[int] = []
        named: list[int] = []
        conditional: list[int] = []
        for index, wanted in enumerate(keys):
            if wanted.condition is not None:
                conditional.append(index)
            elif wanted.version_id is not None:
                named.append(index)
            else:
                current.append(index)
        await asyncio.gather(
            self._write_markers([(index, keys[index].key) for index in current], results),
            self._remove([(index, keys[index]) for index in named], results),
            *(self._delete_if(index, keys[index], results) for index in conditional),
        )
        return results

    async def _write_markers(
        self,
        keys: list[tuple[int, bytes]],
        results: Results,
        sent: Mapping[int, VersionTimestamp] = _NO_STAMPS,
    ) -> None:
        """Write delete markers for the keys.

        `sent` holds the timestamps of aborted earlier markers, which a few replicas may have
        stored.
        """
        if not keys:
            return
        changes = []
        markers = []
        for index, key in keys:
            marker = self._marker(replaces=sent.get(index))
            markers.append((index, key, marker))
            row = object_row(object_prefix(self._bucket.id, key), marker.timestamp)
            changes.append(Update(row, marker.encode()))
            results[index] = self._result_for_marker(marker)
        try:
            await self._tables.write(changes, checks=self._checks, deletes_only=True)
        except WrittenLate as late:
            finishing = (self._finish_late_marker(*one, late.clock, results) for one in markers)
            await asyncio.gather(*finishing)
        except VersioningChanged:
            if sent:
                raise
            await self._rewrite_markers(
                keys, results, {index: marker.timestamp for index, _, marker in markers}
            )

    async def _finish_late_marker(
        self, index: int, key: bytes, marker: ObjectVersion, clock: int, results: Results
    ) -> None:
        prefix = object_prefix(self._bucket.id, key)
        try:
            async with self._lookups:
                end = await finish_late_write(self._tables, prefix, marker, (), clock, self._checks)
        except Outdated:
            if marker.replaces is not None:
                raise
            await self._rewrite_markers([(index, key)], results, {index: marker.timestamp})
            return
        results[index] = self._result_for_marker(end)

    async def _rewrite_markers(
        self, keys: list[tuple[int, bytes]], results: Results, sent: Mapping[int, VersionTimestamp]
    ) -> None:
        """Write the markers again under the bucket's current versioning state.

        A marker that a replica stored before the change is rewritten as if it preceded the change.
        """

        async def taken(index: int, key: bytes) -> bool:
            async with self._lookups:
                prefix = object_prefix(self._bucket.id, key)
                return await was_stored(self._tables, prefix, sent[index])

        now = await self._with_current_versioning()
        before = _Deletion(self._storage, as_if_suspended(now._bucket))
        were = await asyncio.gather(*(taken(*one) for one in keys))
        await asyncio.gather(
            before._write_markers(
                [one for one, was in zip(keys, were, strict=True) if was], results, sent
            ),
            now._write_markers(
                [one for one, was in zip(keys, were, strict=True) if not was], results, sent
            ),
        )

    async def _remove_if(
        self, index: int, wanted: DeleteKey, version_id: str, results: Results
    ) -> None:
        """Conditionally delete one version by id.

        Its row is read first, because it may be far older than the versions that the Paxos round
        sees.
        """
        prefix = object_prefix(self._bucket.id, wanted.key)
        named = version_row_keys(prefix, version_id)
        below: list[ObjectVersion] = []
        chosen: list[ObjectVersion] = []

        def choose(alive: Sequence[ObjectVersion]) -> ObjectVersion | None:
            self._check(wanted, alive)
            found = version_by_id((*alive, *below), version_id)
            chosen[:] = [] if found is None else [found]
            return found

        name = self._storage.entropy.token(TIMESTAMP_BYTES)
        try:
            async with self._lookups:
                if named:
                    below = live_versions(
                        decode_versions(await self._tables.versions(prefix, named))
                    )
                refusal = await self._tables.registers.decide(
                    prefix, remove_version(prefix, name, choose)
                )
        except CallerError as error:
            refusal = error
        is_marker = any(not version.has_data for version in chosen)
        results[index] = refusal or DeleteResult(version_id, is_marker)

    async def _delete_if(self, index: int, wanted: DeleteKey, results: Results) -> None:
        if wanted.version_id is not None:
            await self._remove_if(index, wanted, wanted.version_id, results)
            return
        prefix = object_prefix(self._bucket.id, wanted.key)

        def check_allowed(alive: Sequence[ObjectVersion], placed: ObjectVersion) -> None:
            self._check(wanted, alive)
            if self._versioning is Versioning.OFF and not (alive and alive[0].has_data):
                raise _NothingThere

        checks = self._checks
        version_commit = VersionCommit(self._tables, prefix, self._marker(), _no_companions, checks)
        try:
            async with self._lookups:
                results[index] = self._result_for_marker(
                    await version_commit.compare_and_set(check_allowed)
                )
        except _NothingThere:
            results[index] = DeleteResult()
        except Outdated:
            await (await self._with_current_versioning())._delete_if(index, wanted, results)
        except CallerError as error:
            results[index] = error

    async def _batch_lookup(self, keys: Sequence[DeleteKey]) -> dict[bytes, Rows]:
        """Fetch the rows for the given version ids in one request, grouped by object prefix.

        Keys that the response does not cover are missing from the result.
        """
        if len(keys) < 2:
            return {}
        prefixes, rows = [], []
        for wanted in keys:
            prefix = object_prefix(self._bucket.id, wanted.key)
            if named := version_row_keys(prefix, wanted.version_id or ""):
                rows += named
            else:
                prefixes.append(prefix)
        try:
            return await self._tables.lookup_versions(self._bucket.id, prefixes, rows)
        except (InvalidArgument, QuorumNotReached):
            # older nodes reject this request; any other error recurs in the per-key lookup
            return {}

    async def _remove(self, keys: list[tuple[int, DeleteKey]], results: Results) -> None:
        known = await self._batch_lookup([wanted for _, wanted in keys])

        async def look_up(prefix: bytes, named: list[bytes]) -> Rows:
            async with self._lookups:
                found = await self._tables.get(named[0]) if named else None
                # A row that is not found may still be undecided in Paxos.
                return [(named[0], found)] if found else await self._tables.versions(prefix, named)

        async def removal_of(index: int, wanted: DeleteKey) -> Update | None:
            prefix = object_prefix(self._bucket.id, wanted.key)
            version_id = wanted.version_id or ""
            named = version_row_keys(prefix, version_id)
            if prefix in known:
                rows = [row for row in known[prefix] if not named or row[0] in named]
            else:
                rows = await look_up(prefix, named)
            removal, results[index] = _removal(version_id, prefix, rows)
            return removal

        found = await asyncio.gather(*(removal_of(index, wanted) for index, wanted in keys))
        changes = [removal for removal in found if removal is not None]
        if changes:
            await self._tables.write(changes, deletes_only=True, new=False)


def _no_companions(stamp: VersionTimestamp) -> Sequence[Change]:
    return ()


def _removal(version_id: str, prefix: bytes, rows: Rows) -> tuple[Update | None, DeleteResult]:
    version = live_version_by_id(rows, version_id)
    if version is None:
        return None, DeleteResult(version_id)
    gone = version.as_removed().encode()
    row = Update(object_row(prefix, version.timestamp), gone)
    return row, DeleteResult(version_id, not version.has_data)
