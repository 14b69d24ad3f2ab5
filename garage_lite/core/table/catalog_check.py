"""Offline check that every bucket with content has its row, a name and its versioning. Pure.

Without its row, a bucket's objects cannot be reached. With an older row, writes would replace
versions that the bucket is meant to keep, and locks would not be enforced. What the other rows say
about the bucket is enough to prevent both. Permissions and other settings cannot be derived.

Rebuilt values have the lowest timestamp, so the originals win if they ever come back.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any, Final

from garage_lite.core.crdt import Lww
from garage_lite.core.errors import StorageFailed
from garage_lite.core.findings import Findings
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Alias, Bucket, BucketState, Versioning
from garage_lite.core.model.object_lock.configuration import (
    is_lock_enabled,
    is_permanent,
    with_lock,
)
from garage_lite.core.model.object_lock.retention import ignores_removal
from garage_lite.core.model.rowkeys import (
    Table,
    bucket_of,
    bucket_state_row,
    catalog_row,
    rest_of,
    table_of,
)

BUCKET_CHECK: Final = "bucket"
_STAMP: Final = 1
Row = tuple[bytes, bytes]


@dataclass(slots=True)
class _Evidence:
    """What the rows say about one bucket."""

    row: Bucket | None = None
    names: list[str] = field(default_factory=list)
    """The global aliases that point to it."""
    state: Lww[int] = Lww(0, int(Versioning.OFF))
    has_content: bool = False
    has_version_ids: bool = False
    has_locks: bool = False
    oldest_ms: int | None = None


class CatalogCheck:
    """Learns about the buckets from all rows. Like a running node, it holds them in memory."""

    def __init__(self) -> None:
        self._buckets: defaultdict[bytes, _Evidence] = defaultdict(_Evidence)

    def learn(self, key: bytes, decoded: Any) -> None:
        table = table_of(key)
        if table == Table.OBJECT and not (decoded.removed or decoded.is_tombstone):
            known = self._buckets[bucket_of(key)]
            known.has_content = True
            known.has_version_ids |= not decoded.null
            known.has_locks |= ignores_removal(decoded.attributes)
            known.oldest_ms = min(known.oldest_ms or decoded.mtime_ms, decoded.mtime_ms)
        elif table == Table.K2V_ITEM and not decoded.deleted:
            self._buckets[bucket_of(key)].has_content = True
        elif table == Table.BUCKET:
            self._buckets[decoded.id].row = decoded
        elif table == Table.ALIAS and decoded.target.value is not None:
            name = rest_of(key).decode(errors="replace")
            self._buckets[bytes(decoded.target.value)].names.append(name)
        elif table == Table.BUCKET_STATE and key == bucket_state_row(bucket_of(key)):
            self._buckets[bucket_of(key)].state = decoded.versioning

    def name(self, bucket: bytes) -> str:
        """Return a bucket's name, or the start of its id."""
        known = self._buckets.get(bytes(bucket), _Evidence())
        mirrored = [name for name, _ in known.row.aliases.items()] if known.row else []
        return next(iter([*known.names, *mirrored]), bucket.hex()[:16])

    def corrections(self, get: Callable[[bytes], bytes | None], findings: Findings) -> list[Row]:
        """Report what is missing, and return the rows that replace it."""
        rows: list[Row] = []
        for bucket_id, known in self._buckets.items():
            try:
                found = list(_corrections(BucketId(bucket_id), known, get))
            except StorageFailed:
                continue  # The check of the files reports it.
            for text, row in found:
                findings.damage(BUCKET_CHECK, self.name(bucket_id), text)
                rows.append(row)
        return rows


def _corrections(
    bucket_id: BucketId, known: _Evidence, get: Callable[[bytes], bytes | None]
) -> Iterator[tuple[str, Row]]:
    row = catalog_row(Table.BUCKET, bucket_id)
    if known.row is None and (get(row) is not None or not known.has_content):
        return
    stored = known.row or _recreated(bucket_id, known)
    if stored.deleted:
        return
    bucket = _protected(stored, known)
    if known.row is None:
        text = "its row is lost, with its permissions and settings: give its keys access again"
        yield text, (row, bucket.encode())
    elif bucket != stored:
        text = "its row is older than its versions: check its permissions and settings"
        yield text, (row, bucket.encode())
    for name in dict(bucket.aliases.items()):
        alias_row = catalog_row(Table.ALIAS, name.encode())
        if get(alias_row) is None:
            text = f"the name {name} is missing" if known.row else f"it gets the name {name}"
            yield text, (alias_row, Alias(Lww(_STAMP, bucket_id)).encode())
    if bucket.versioning != known.state and (known.row is None or bucket != stored):
        state = BucketState(bucket.versioning).encode()
        yield "its versioning state is lost", (bucket_state_row(bucket_id), state)


def _recreated(bucket_id: BucketId, known: _Evidence) -> Bucket:
    bucket = Bucket(bucket_id, known.oldest_ms or 0)
    for name in known.names or [f"recovered-{bucket_id.hex()[:16]}"]:
        bucket = replace(bucket, aliases=bucket.aliases.set(name, True, _STAMP))
    return bucket


def _protected(bucket: Bucket, known: _Evidence) -> Bucket:
    """Return the bucket with the versioning and the lock that its versions prove it had."""
    versioning = bucket.versioning.merge(known.state)
    if known.has_version_ids and versioning.value == Versioning.OFF:
        versioning = versioning.set(int(Versioning.ENABLED), _STAMP)
    if known.row is None or (known.has_version_ids and bucket.versioning.value == Versioning.OFF):
        bucket = replace(bucket, versioning=versioning)
    had_lock = known.has_locks or (known.row is None and is_permanent(versioning))
    return with_lock(bucket, None, _STAMP) if had_lock and not is_lock_enabled(bucket) else bucket
