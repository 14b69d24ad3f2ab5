"""Recomputes the counters of a bucket from its rows, as a reference for the stored counters."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping

from garage_lite.core.ids import BucketId
from garage_lite.core.model.block_lists import Pending, PendingState
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import ObjectVersion, live_versions
from garage_lite.core.model.rowkeys import TIMESTAMP_BYTES, Table, in_bucket, timestamp_of
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState


def recount(bucket: BucketId, rows: Mapping[bytes, bytes]) -> Counters:
    """Return the correct counters of `bucket`. `rows` may include other buckets and tables."""

    def of(table: Table) -> Iterable[tuple[bytes, bytes]]:
        start = in_bucket(table, bucket)
        return sorted(row for row in rows.items() if row[0].startswith(start))

    by_name: dict[bytes, list[ObjectVersion]] = defaultdict(list)
    for key, value in of(Table.OBJECT):
        by_name[key[:-TIMESTAMP_BYTES]].append(ObjectVersion.decode(timestamp_of(key), value))
    alive = [live_versions(versions) for versions in by_name.values()]
    uploads = [Upload.decode(value) for _, value in of(Table.UPLOAD)]
    parts = [UploadPart.decode(value) for _, value in of(Table.PART) if value]
    pendings = [Pending.decode(value) for _, value in of(Table.PENDING)]
    return Counters(
        objects=sum(bool(versions) and versions[0].has_data for versions in alive),
        total_bytes=sum(version.size for versions in alive for version in versions),
        uploads=sum(upload.state <= UploadState.FENCED for upload in uploads),
        parts=len(parts),
        part_bytes=sum(part.size for part in parts),
        pending=sum(pending.state < PendingState.DONE for pending in pendings),
    )
