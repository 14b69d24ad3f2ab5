"""Fast path for small unconditional PUTs on a single node, which are ordered by timestamp alone.

Most of the cost of such a PUT is per write rather than per row: the bucket's precondition and
counter, the WAL record, and the metrics. Under load, the PUTs that arrive for one bucket in one
event loop iteration therefore share a write. They would wait for the same fsync anyway.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from garage_lite.core.errors import DamagedRow, VersioningChanged
from garage_lite.core.ids import VERSION_ID_BYTES, BucketId, VersionId
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import Checksum, ObjectMeta, ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import VersionTimestamp, inline_row, object_prefix, object_row
from garage_lite.core.store.objects.commit import SUPERSEDES_BY_VERSIONING, versioning_preconditions
from garage_lite.core.store.objects.requests import PutRequest
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.table.schema import Update
from garage_lite.core.tasks import TaskSet

FEW_PUTS: Final = 4
"""With at most this many PUTs in flight, each writes on its own. A batch of one or two costs more
than it saves."""
GROUP_PUTS_MAX: Final = 32
GROUPS_MAX: Final = 16
"""Maximum batches in flight. A batch outlives clients that disconnect, so batches could pile up
behind a stalled disk. Beyond this limit each PUT writes on its own and is cancelled with its
client."""

SmallPut = tuple[PutRequest, bytes, bytes, Checksum | None]
"""A request, its verified content, the content's MD5, and its additional checksum."""
_Outcome = asyncio.Future[ObjectVersion | None]
_Group = list[tuple[SmallPut, _Outcome]]
_INLINE: Final = VersionKind.INLINE


class PutBatcher:
    """Batches the small PUTs of one node."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self._tables = storage.tables
        self._in_flight = 0
        self._open: dict[BucketId, tuple[Bucket, _Group]] = {}
        self._groups = TaskSet()

    async def put(self, small: SmallPut) -> ObjectVersion | None:
        """Store a small object and return its version, which is durable and current.

        Return None if nothing was written, because the fast path does not apply or the PUT must be
        retried on its own. Raises the errors of `TableCoordinator.write` and of timestamp
        allocation.
        """
        bucket = small[0].bucket
        self._in_flight += 1
        try:
            group = self._group_for(bucket) if self._in_flight > FEW_PUTS else None
            if group is None:
                return (await self._write(bucket, [small]))[0]
            outcome: _Outcome = asyncio.get_running_loop().create_future()
            group.append((small, outcome))
            return await outcome
        finally:
            self._in_flight -= 1

    def _group_for(self, bucket: Bucket) -> _Group | None:
        """Return the bucket's open batch, starting one if needed, or None if there are too many.

        A batch accepts PUTs until its task first runs.
        """
        known, group = self._open.get(bucket.id, (None, []))
        if known is bucket and len(group) < GROUP_PUTS_MAX:
            return group
        if len(self._groups) >= GROUPS_MAX:
            return None
        group = []
        self._open[bucket.id] = bucket, group
        self._groups.spawn(self._put_group(bucket, group))
        return group

    async def _put_group(self, bucket: Bucket, group: _Group) -> None:
        self._open.pop(bucket.id, None)
        try:
            versions = await self._write(bucket, [small for small, _ in group])
        except Exception as error:
            for _, outcome in group:
                if not outcome.done():
                    outcome.set_exception(error)
        except BaseException:
            for _, outcome in group:
                outcome.cancel()
            raise
        else:
            for (_, outcome), version in zip(group, versions, strict=True):
                if not outcome.done():
                    outcome.set_result(version)

    async def _write(
        self, bucket: Bucket, puts: Sequence[SmallPut]
    ) -> Sequence[ObjectVersion | None]:
        """Write the PUTs in one record.

        Timestamps are assigned only now. A conditional write that was decided while these PUTs
        waited did not see them, and must be ordered before them.
        """
        tables = self._tables
        if not tables.single_node:
            return [None] * len(puts)
        floor, now_ms, bucket_id = (
            SUPERSEDES_BY_VERSIONING[bucket.versioning.value],
            self._storage.now_ms(),
            bucket.id,
        )
        null = bool(floor)
        ids = self._storage.entropy.token(VERSION_ID_BYTES * len(puts))
        versions, rows, at = [], [], 0
        for request, content, md5, checksum in puts:
            version_id = VersionId(ids[at : (at := at + VERSION_ID_BYTES)])
            stamp = VersionTimestamp(tables.next_timestamp(), 0, version_id)
            version = ObjectVersion(
                stamp,
                _INLINE,
                now_ms,
                len(content),
                md5,
                null=null,
                supersedes=floor,
                meta=ObjectMeta(request.headers, checksum),
                attributes=request.attributes,
            )
            versions.append(version)
            rows.append(
                Update(object_row(object_prefix(bucket_id, request.key), stamp), version.encode())
            )
            rows.append(Update(inline_row(bucket_id, version_id), content))
        try:
            await tables.write(rows, checks=versioning_preconditions(bucket))
        except (VersioningChanged, DamagedRow):  # one damaged key must not fail the whole batch
            return [None] * len(puts)
        return versions
