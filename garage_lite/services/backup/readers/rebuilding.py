"""Builds a metadata store from the rows of a generation of format 2.

The new store gets the id and the sequence number that the node's store had at the time of the
backup, so that destinations and former peers recognize it, and see that it went back.

Once the store has all rows that other rows are derived from, an interrupted restore keeps it. The
next attempt then adds only the small objects and the blocks that it lacks.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from typing import Final

from garage_lite.core.cluster.agreed_time import STATE_NAME as RUNNING_TIME
from garage_lite.core.cluster.table.node_state import state_row
from garage_lite.core.cluster.timestamps import BOUND_ROW
from garage_lite.core.disk.lsm.recovery import set_position
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.disk.replica import Replica
from garage_lite.core.health.backups import CLUSTER_STATE_NAMES
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import TRANSACTION_BYTES_MAX
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import BlockRef, decode_page
from garage_lite.core.model.counters import Counters, add_to_encoded
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import (
    OBJECT_PREFIX,
    TABLE_AT,
    Table,
    bucket_of,
    catalog_row,
    table_of,
    timestamp_of,
)
from garage_lite.core.table.schema import View
from garage_lite.core.table.specs import SPECS
from garage_lite.core.table.triggers import k2v_item_changed
from garage_lite.core.table.version_history import TOP, has_dependencies
from garage_lite.core.table.write_batch import WriteBatch
from garage_lite.services.backup.contents import LOCAL_TABLES
from garage_lite.services.backup.opening.connect import Repository
from garage_lite.services.backup.opening.reading import needed_blobs
from garage_lite.services.backup.readers.new_store import NewStore
from garage_lite.services.backup.readers.salvage import readable_chunks
from garage_lite.services.backup.readers.survey import RESTORE_ORDER, RowSelection, Survey
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.backup.repository.root import Generation
from garage_lite.services.backup.repository.tables import read_manifest

_NAMES_PER_QUERY: Final = 256
_MEMBER_SETTINGS: Final = tuple(
    catalog_row(Table.SETTING, name)
    for name in (b"events:", b"hosts:", b"recovery-kits", b"router-ports")
)
"""The beginnings of the settings that describe a cluster's members."""
_KEPT_STATE: Final = frozenset(map(state_row, (RUNNING_TIME, *CLUSTER_STATE_NAMES)))
_OBJECT: Final = int(Table.OBJECT)
_PAGE: Final = int(Table.PAGE)
_K2V_ITEM: Final = int(Table.K2V_ITEM)


def _is_for_new_cluster(key: bytes) -> bool:
    """Return whether a row of a cluster's backup belongs on the first node of a new cluster."""
    if table_of(key) in LOCAL_TABLES:
        return key in _KEPT_STATE
    return not key.startswith(_MEMBER_SETTINGS)


class RebuiltStore:
    """See `StoreFiller`."""

    def __init__(
        self, repository: Repository, generation: Generation, target: NewStore, found: Survey
    ) -> None:
        self._repository, self._generation = repository, generation
        self._blobs, self._clock = repository.blobs, repository.host.clock
        self._target, self._counts, self._found = target, target.counts, found

    async def write_files(self) -> None:
        """The store begins empty."""

    async def write_rows(self, store: MetadataStore, replica: Replica) -> None:
        """Write all rows but the inline data that is stored apart, and list their blobs."""
        blobs, scratch = self._blobs, self._blobs.scratch
        manifest = await read_manifest(blobs, self._generation.manifest)
        derived = DerivedRows(replica.latest, self._clock.now_ms())
        await scratch.query("CREATE TABLE external (blob, key)")
        await scratch.query(
            "CREATE TABLE unwritten (blob, key, PRIMARY KEY (blob, key)) WITHOUT ROWID"
        )
        await scratch.query("CREATE TABLE listed (blob)")
        selection = RowSelection(blobs, self._found, self._target.affected)
        for table in RESTORE_ORDER:
            batches = readable_chunks(blobs, manifest.tables.get(table, ()))
            async with contextlib.aclosing(batches):
                async for readable, lost in batches:
                    if lost and not any(each.first == lost.first for each in self._found.lost):
                        raise BackupDamaged(lost.cause)
                    rows = await selection.select(readable)
                    if self._generation.members:
                        rows = [row for row in rows if _is_for_new_cluster(row[0])]
                    whole = [(key, value) for key, value in rows if isinstance(value, bytes)]
                    apart = [(key, value) for key, value in rows if not isinstance(value, bytes)]
                    await scratch.for_each(
                        "INSERT INTO external VALUES (?, ?)",
                        [(blob, key) for key, (blob, _) in apart],
                    )
                    self._counts.total_bytes += sum(size for _, (_, size) in apart)
                    completed, blocks = derived.complete(whole)
                    # The node's own state is changed by options, which may differ this time.
                    if not self._target.is_kept or table == Table.NODE:
                        await self._target.commit(store, completed)
                    await scratch.for_each("INSERT INTO listed VALUES (?)", zip(blocks))
                    self._counts.show()
        await self._write_external_values(store, replica, Table.K2V_ITEM)
        # A single node takes no timestamp from its rows, because it has issued them all.
        bound = int.from_bytes(store.get(BOUND_ROW) or b"", "big")
        made_us = self._generation.summary.made_ms * 1000 if self._generation.members else 0
        if (newest := max(derived.newest_us, made_us)) > bound:
            await self._target.commit(store, {BOUND_ROW: newest.to_bytes(8, "big")})

    async def complete_rows(
        self, store: MetadataStore, replica: Replica, keep: Callable[[], Awaitable[None]]
    ) -> None:
        await keep()
        await self._write_external_values(store, replica, Table.INLINE)
        await self._need_from("listed")

    async def set_position(self, new_id: bytes) -> None:
        """A cluster's backup makes a new node, which keeps its own position.

        The old id is unknown if the node has since joined a cluster, and another member has
        written the backup.
        """
        if self._generation.members:
            return
        repository, target = self._repository, self._target
        owner, sequence = repository.root.owner, self._generation.history.get("sequence", 0)
        store_id = bytes.fromhex(owner.store) if owner.node == target.node.hex() else new_id
        files = repository.host.files
        await repository.run(set_position, files, target.directory, store_id, sequence)

    async def _need_from(self, table: str) -> None:
        await self._blobs.need_nothing()
        statement = f"INSERT OR IGNORE INTO needed (blob) SELECT blob FROM {table} ORDER BY blob"
        await self._blobs.scratch.query(statement)

    async def _write_external_values(
        self, store: MetadataStore, replica: Replica, table: Table
    ) -> None:
        """Write those of a table's values that the store lacks."""
        derived = DerivedRows(replica.latest, self._clock.now_ms())
        scratch = self._blobs.scratch
        await scratch.query("DELETE FROM unwritten")
        statement = "SELECT blob, key FROM external WHERE key >= ? AND key < ?"
        async for users in scratch.batches(statement, bytes((table,)), bytes((table + 1,))):
            kept = [store.get(key) if self._target.is_kept else None for _, key in users]
            lacking = [row for row, value in zip(users, kept, strict=True) if value is None]
            self._counts.done_bytes += sum(map(len, filter(None, kept)))
            await scratch.for_each("INSERT INTO unwritten VALUES (?, ?)", lacking)
        await self._need_from("unwritten")
        async with contextlib.aclosing(needed_blobs(self._repository)) as batches:
            async for batch in batches:
                found = {blob.name: blob for blob in batch}
                async for users in self._users_of(list(found)):
                    rows, size = [], 0
                    for name, key in users:
                        if (content := found[name].content) is None:
                            self._counts.missing_values += 1
                            self._counts.first_missing = self._counts.first_missing or name
                            continue
                        rows.append((key, content))
                        self._counts.done_bytes += len(content)
                        if (size := size + len(content)) >= TRANSACTION_BYTES_MAX:
                            await self._target.commit(store, derived.complete(rows)[0])
                            rows, size = [], 0
                    await self._target.commit(store, derived.complete(rows)[0])
                self._counts.show()

    async def _users_of(self, names: Sequence[bytes]) -> AsyncIterator[list[tuple[bytes, bytes]]]:
        """Yield each of these external values with the key of each row that has it."""
        for at in range(0, len(names), _NAMES_PER_QUERY):
            some = names[at : at + _NAMES_PER_QUERY]
            statement = (
                f"SELECT blob, key FROM unwritten WHERE blob IN ({','.join('?' * len(some))})"
            )
            async for users in self._blobs.scratch.batches(statement, *some):
                yield users


class DerivedRows:
    """Derives the rows that a generation leaves out, as its own rows are restored. Pure.

    These are the rows that `core/table/doctor.py` checks against the versions, parts and items: the
    counters of buckets and of K2V partition keys, block references, and the deep-version index.
    Object rows must come in key order and be live. All others may come in any order.
    """

    def __init__(self, view: View, now_ms: int) -> None:
        """`view` must show the result of each call before the next one."""
        self._view, self._now_ms = view, now_ms
        self._prefix, self._depth = b"", 0
        self.newest_us = 0
        """The highest timestamp of a version or a part so far."""

    def complete(
        self, rows: Iterable[tuple[bytes, bytes]]
    ) -> tuple[dict[bytes, bytes | None], list[BlockHash]]:
        """Return these rows with the derived ones, and the blocks that they list.

        Raises StorageFailed if a row is not valid.
        """
        batch = WriteBatch(self._view, self._now_ms, single_node=True)
        blocks: list[BlockHash] = []
        for key, value in rows:
            batch.rows[key] = value
            table = key[TABLE_AT]
            if table == _OBJECT:
                self._version(batch, key, value)
            elif table == _PAGE:
                data, reference = rowkeys.data_id_of(key), BlockRef(bucket_of(key)).encode()
                for block in decode_page(value):
                    batch.rows[rowkeys.block_ref_row(block.hash, data)] = reference
                    blocks.append(block.hash)
            elif table == _K2V_ITEM:
                k2v_item_changed(batch, key, None, value)
            elif (spec := SPECS[table]).usage is not None and spec.decode is not None:
                batch.count(bucket_of(key), spec.usage(spec.decode(key, value)))
                if table == Table.PART:
                    self.newest_us = max(self.newest_us, timestamp_of(key).clock)
        for bucket, change in batch.counters.items():
            row = rowkeys.counter_row(bucket)
            batch.rows[row] = add_to_encoded(self._view.get(row), change)
        return batch.rows, blocks

    def _version(self, batch: WriteBatch, key: bytes, value: bytes) -> None:
        version = ObjectVersion.decode(timestamp_of(key), value)
        if key[OBJECT_PREFIX] != self._prefix:
            self._prefix, self._depth = key[OBJECT_PREFIX], 0
            self.newest_us = max(self.newest_us, version.timestamp.clock)
        self._depth += 1
        is_object = self._depth == 1 and version.has_data
        batch.count(bucket_of(key), Counters(int(is_object), version.size))
        if self._depth > TOP and has_dependencies(version):
            batch.rows[rowkeys.deep_version_row(key)] = b"\x01"
