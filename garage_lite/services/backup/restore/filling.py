"""Writes a generation's rows and blocks into the stores of an empty, stopped node.

A generation of format 1 has the files of a metadata store, which are copied. For the others a new
store is filled. It then gets the id and the sequence number that the node's store had at the time
of the backup, so that destinations and former peers recognize it, and see that it went back.

Once the store has all rows that other rows are derived from, an interrupted restore keeps it. The
next attempt then adds only the small objects and the blocks that it lacks.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Iterable,
    Mapping,
    Sequence,
)
from dataclasses import replace
from typing import Final

from garage_lite.core.block.pack_index import INDEX_TABLES, decode_location, location_row
from garage_lite.core.cluster.agreed_time import STATE_NAME as RUNNING_TIME
from garage_lite.core.cluster.layout.state import ROW as LAYOUT_ROW
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.node_state import NodeState, state_row
from garage_lite.core.cluster.timestamps import BOUND_ROW
from garage_lite.core.disk.block.context import BlockOptions
from garage_lite.core.disk.block.directories import (
    BLOCKS_LOST,
    forget_directories,
    forget_placement,
    open_directories,
)
from garage_lite.core.disk.lsm.recovery import set_position
from garage_lite.core.disk.lsm.store import MetadataOptions, MetadataStore
from garage_lite.core.disk.monitor import Disks
from garage_lite.core.disk.pack.batches import BatchedWrite
from garage_lite.core.disk.pack.index import PackIndex
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.disk.replica import Replica
from garage_lite.core.health.backups import (
    CLUSTER_STATE_NAMES,
    FORMER_MEMBERS_STATE,
    SECRETS_NAME,
    TRIAL_MARKER,
    BackupRecord,
    BackupSchedule,
    GoodBackup,
    Progress,
)
from garage_lite.core.health.losses import ACCEPTED_STATE
from garage_lite.core.ids import BlockHash, NodeId
from garage_lite.core.layout.roles import Parameters
from garage_lite.core.limits import TRANSACTION_BYTES_MAX
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import BlockRef, decode_page
from garage_lite.core.model.counters import Counters, add_to_encoded
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import (
    OBJECT_PREFIX,
    TABLE_AT,
    Table,
    after_prefix,
    bucket_of,
    catalog_row,
    local_row,
    rest_of,
    table_of,
    timestamp_of,
)
from garage_lite.core.model.settings import Setting
from garage_lite.core.net.mesh.gossip import PEERS_STATE
from garage_lite.core.quorum import Consistency
from garage_lite.core.store.keyring.records import PREFIX as KEY_PREFIX
from garage_lite.core.table.schema import View
from garage_lite.core.table.specs import SPECS, SUFFIX_BYTES
from garage_lite.core.table.triggers import k2v_item_changed
from garage_lite.core.table.version_history import TOP, has_dependencies
from garage_lite.core.table.write_batch import WriteBatch
from garage_lite.core.workers.lifecycle import STATE_AFTER_RESTORE
from garage_lite.node import METALOG
from garage_lite.services.backup.contents import LOCAL_TABLES
from garage_lite.services.backup.due import is_run_due
from garage_lite.services.backup.generations import need_generations
from garage_lite.services.backup.history import RESTORED_STATE, ancestry_of, restored_state
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.left_out import left_out_of
from garage_lite.services.backup.opening.connect import Repository
from garage_lite.services.backup.opening.format1 import extract_metadata
from garage_lite.services.backup.opening.reading import needed_blobs
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.backup.repository.root import Generation
from garage_lite.services.backup.repository.tables import read_manifest
from garage_lite.services.backup.restore.destination import Plan
from garage_lite.services.backup.restore.report import RestoreReport, check_restored
from garage_lite.services.backup.restore.salvage import readable_chunks
from garage_lite.services.backup.restore.survey import RESTORE_ORDER, RowSelection, Survey
from garage_lite.services.backup.secret_file import with_passphrase

_NAMES_PER_QUERY: Final = 256
_ROW_OVERHEAD_BYTES: Final = 16
_MEMBER_SETTINGS: Final = tuple(
    catalog_row(Table.SETTING, name)
    for name in (b"events:", b"hosts:", b"recovery-kits", b"router-ports")
)
"""The beginnings of the settings that describe a cluster's members."""
_KEPT_STATE: Final = frozenset(map(state_row, (RUNNING_TIME, *CLUSTER_STATE_NAMES)))
_OBJECT: Final = int(Table.OBJECT)
_PAGE: Final = int(Table.PAGE)
_K2V_ITEM: Final = int(Table.K2V_ITEM)


def is_for_new_cluster(key: bytes) -> bool:
    """Return whether a row of a cluster's backup belongs on the first node of a new cluster."""
    if table_of(key) in LOCAL_TABLES:
        return key in _KEPT_STATE
    return not key.startswith(_MEMBER_SETTINGS)


class Filling:
    """One restore's writes. Methods raise GarageLiteError or OSError."""

    def __init__(
        self,
        host: Host,
        repository: Repository,
        generation: Generation,
        plan: Plan,
        report: Callable[[Progress], None],
        log_file_bytes: int,
        found: Survey,
    ) -> None:
        self._host, self._repository, self._generation = host, repository, generation
        self._plan, self._report, self._log_file_bytes = plan, report, log_file_bytes
        self._blobs = repository.blobs
        self._directory = f"{plan.metadata_dir}/{METALOG}"
        self._done = self._size = 0
        self._total_size = generation.block_bytes
        self.missing_blocks = self.missing_values = 0
        self.first_missing: bytes | None = None
        self._found, self.lacking = found, RestoreReport(host.files, plan.metadata_dir)
        self._is_kept = False

    async def run(self, is_kept: bool, keep: Callable[[], Awaitable[None]]) -> None:
        """Fill the node. What the backup lacks is counted, named in `lacking`, and left out.

        `is_kept` says that the store is that of an earlier attempt, which had called `keep`.
        """
        self._is_kept = is_kept
        host, generation = self._host, self._generation
        self._progress()
        await self._repository.run(self.lacking.add_lost_rows, self._found.describe_lost())
        await self._blobs.need_nothing()
        if generation.format1 is not None:
            await extract_metadata(self._repository, generation, host.files, self._directory)
            await need_generations(self._repository, [generation])
        is_same_node = generation.format1 is None and not generation.members
        async with self._open_store() as store:
            await store.raise_format()
            replica = Replica(store)
            state = NodeState(replica, host.clock)
            if generation.format1 is None:
                await self._write_rows(store, replica)
            await self._mark_keys_saved(store)
            await state.set_together({**STATE_AFTER_RESTORE, ACCEPTED_STATE: None})
            if generation.members or any(table_of(e.first) == Table.NODE for e in self._found.lost):
                await self._commit(store, {LAYOUT_ROW: None})
                await self._start_cluster(replica, state)
            await prepare_to_continue(self._repository, generation, self._plan, state)
            if self._repository.location.is_compromised:
                await self._end_offsite_backups(state)
            places = ", ".join(each.address for each in BackupRecord.load(state.get).destinations)
            self._plan.notes.append(
                f"Backup destinations that came back: {places or 'none'}. Destinations and friends"
                " that were added after this backup must be added again."
            )
            async with self._open_blocks(store, replica, state) as blocks:
                if generation.format1 is None:
                    await keep()
                    await self._write_external_values(store, replica, Table.INLINE)
                    await self._need_from("listed")
                is_resumed = await self._skip_present(store)
                await self._copy_blocks(blocks, replica)
            # An interrupted restore of another generation may have left blocks that nothing needs.
            if self.missing_blocks or generation.lost_blocks or is_resumed:
                await state.set(BLOCKS_LOST, b"\x01")
            if is_same_node:
                await store.flush()
        await self._name_unreadable()
        if is_same_node:
            await self._take_old_position(store.position[0])
        async with self._open_store() as store:
            restored = restored_state(generation, host.entropy.token(8))
            await self._commit(store, {state_row(RESTORED_STATE): restored})

    async def _name_unreadable(self) -> None:
        found, run, lacking = self._found, self._repository.run, self.lacking
        if found.lost or found.unsent or self.first_missing or self._generation.lost_blocks:
            corrections = await run(check_restored, self._host, self._directory, lacking)
            async with self._open_store() as store:
                await self._commit(store, corrections)
                await store.flush()
        await run(lambda: lacking.flush(sync=True))

    @contextlib.asynccontextmanager
    async def _open_store(self) -> AsyncIterator[MetadataStore]:
        host = self._host
        options = MetadataOptions(suffix_bytes=SUFFIX_BYTES, log_file_bytes=self._log_file_bytes)
        store = await MetadataStore.open(
            host.files, self._directory, host.clock, host.entropy, options
        )
        try:
            yield store
        finally:
            await store.close()

    async def _take_old_position(self, new_id: bytes) -> None:
        """The old id is unknown if the node has since joined a cluster, and another member has
        written the backup."""
        owner, sequence = self._repository.root.owner, self._generation.history.get("sequence", 0)
        store_id = bytes.fromhex(owner.store) if owner.node == self._plan.node.hex() else new_id
        files = self._host.files
        await self._repository.run(set_position, files, self._directory, store_id, sequence)

    def _progress(self) -> None:
        total = max(self._done, self._generation.summary.blocks)
        total_size = max(self._size, self._total_size)
        self._report(Progress("restore", self._done, total, self._size, total_size))

    # --- rows

    async def _write_rows(self, store: MetadataStore, replica: Replica) -> None:
        """Write all rows but the inline data that is stored apart, and list their blobs."""
        blobs, scratch = self._blobs, self._blobs.scratch
        manifest = await read_manifest(blobs, self._generation.manifest)
        derived = DerivedRows(replica.latest, self._host.clock.now_ms())
        await scratch.query("CREATE TABLE external (blob, key)")
        await scratch.query(
            "CREATE TABLE unwritten (blob, key, PRIMARY KEY (blob, key)) WITHOUT ROWID"
        )
        await scratch.query("CREATE TABLE listed (blob)")
        selection = RowSelection(blobs, self._found, self.lacking)
        for table in RESTORE_ORDER:
            batches = readable_chunks(blobs, manifest.tables.get(table, ()))
            async with contextlib.aclosing(batches):
                async for readable, lost in batches:
                    if lost and not any(each.first == lost.first for each in self._found.lost):
                        raise BackupDamaged(lost.cause)
                    rows = await selection.select(readable)
                    if self._generation.members:
                        rows = [row for row in rows if is_for_new_cluster(row[0])]
                    whole = [(key, value) for key, value in rows if isinstance(value, bytes)]
                    await scratch.for_each(
                        "INSERT INTO external VALUES (?, ?)",
                        [(value[0], key) for key, value in rows if not isinstance(value, bytes)],
                    )
                    self._total_size += sum(v[1] for _, v in rows if not isinstance(v, bytes))
                    completed, blocks = derived.complete(whole)
                    # The node's own state is changed by options, which may differ this time.
                    if not self._is_kept or table == Table.NODE:
                        await self._commit(store, completed)
                    await scratch.for_each("INSERT INTO listed VALUES (?)", zip(blocks))
                    self._progress()
        await self._write_external_values(store, replica, Table.K2V_ITEM)
        # A single node takes no timestamp from its rows, because it has issued them all.
        bound = int.from_bytes(store.get(BOUND_ROW) or b"", "big")
        made_us = self._generation.summary.made_ms * 1000 if self._generation.members else 0
        if (newest := max(derived.newest_us, made_us)) > bound:
            await self._commit(store, {BOUND_ROW: newest.to_bytes(8, "big")})

    async def _need_from(self, table: str) -> None:
        await self._blobs.need_nothing()
        statement = f"INSERT OR IGNORE INTO needed (blob) SELECT blob FROM {table} ORDER BY blob"
        await self._blobs.scratch.query(statement)

    async def _write_external_values(
        self, store: MetadataStore, replica: Replica, table: Table
    ) -> None:
        """Write those of a table's values that the store lacks."""
        derived, scratch = (
            DerivedRows(replica.latest, self._host.clock.now_ms()),
            self._blobs.scratch,
        )
        await scratch.query("DELETE FROM unwritten")
        statement = "SELECT blob, key FROM external WHERE key >= ? AND key < ?"
        async for users in scratch.batches(statement, bytes((table,)), bytes((table + 1,))):
            kept = [store.get(key) if self._is_kept else None for _, key in users]
            lacking = [row for row, value in zip(users, kept, strict=True) if value is None]
            self._size += sum(map(len, filter(None, kept)))
            await scratch.for_each("INSERT INTO unwritten VALUES (?, ?)", lacking)
        await self._need_from("unwritten")
        async with contextlib.aclosing(needed_blobs(self._repository)) as batches:
            async for batch in batches:
                found = {blob.name: blob for blob in batch}
                async for users in self._users_of(list(found)):
                    rows, size = [], 0
                    for name, key in users:
                        if (content := found[name].content) is None:
                            self.missing_values += 1
                            self.first_missing = self.first_missing or name
                            continue
                        rows.append((key, content))
                        self._size += len(content)
                        if (size := size + len(content)) >= TRANSACTION_BYTES_MAX:
                            await self._commit(store, derived.complete(rows)[0])
                            rows, size = [], 0
                    await self._commit(store, derived.complete(rows)[0])
                self._progress()

    async def _users_of(self, names: Sequence[bytes]) -> AsyncIterator[list[tuple[bytes, bytes]]]:
        """Yield each of these external values with the key of each row that has it."""
        for at in range(0, len(names), _NAMES_PER_QUERY):
            some = names[at : at + _NAMES_PER_QUERY]
            statement = (
                f"SELECT blob, key FROM unwritten WHERE blob IN ({','.join('?' * len(some))})"
            )
            async for users in self._blobs.scratch.batches(statement, *some):
                yield users

    async def _commit(self, store: MetadataStore, rows: Mapping[bytes, bytes | None]) -> None:
        """Write rows in records of a size that the WAL accepts."""
        limit = min(TRANSACTION_BYTES_MAX, self._log_file_bytes) * 3 // 4
        record: list[tuple[bytes, bytes | None]] = []
        size = 0
        for key, value in rows.items():
            more = _ROW_OVERHEAD_BYTES + len(key) + len(value or b"")
            if record and size + more > limit:
                await store.room()
                await store.commit(record)
                record, size = [], 0
            record.append((key, value))
            size += more
        if record:
            await store.room()
            await store.commit(record)

    async def _mark_keys_saved(self, store: MetadataStore) -> None:
        """The first backup of a cluster key was read before the key was recorded as saved."""
        for key_id in sorted(self._plan.key_ids):
            row = catalog_row(Table.SETTING, f"{KEY_PREFIX}{key_id}".encode())
            record = Setting.decode(stored).value if (stored := store.get(row)) else None
            if record and record.value and not record.value["saved"]:
                marked = record.set(record.value | {"saved": True}, record.timestamp_us)
                await self._commit(store, {row: Setting(marked).encode()})

    async def _start_cluster(self, replica: Replica, state: NodeState) -> None:
        """Make the node the owner of the rows, and the only member of a first layout."""
        files, node = self._host.files, NodeId(self._plan.node)

        def capacity() -> int:
            disks = {
                files.device(each.path): files.total_bytes(each.path)
                for each in self._plan.data_dirs
                if not each.read_only
            }
            return sum(disks.values())

        await state.set("owner", node)
        layout = ClusterLayout(
            replica, self._host.clock, node, Parameters(1), Consistency.CONSISTENT, None
        )
        await layout.use_single_node(await self._repository.run(capacity))

    async def _end_offsite_backups(self, state: NodeState) -> None:
        """The intruder could read whatever the restored node added to them."""
        folders = (each for each in BackupRecord.load(state.get).destinations if each.is_folder)
        await state.set_together(BackupRecord(tuple(folders)).rows())
        self._plan.notes.append(
            "Off-site backups are now turned off, because an intruder may have their passphrases."
            " Replace the console's password, access keys and tokens. Then remove your friends,"
            " pair again under new names, and choose new S3 destinations."
        )

    # --- blocks

    @contextlib.asynccontextmanager
    async def _open_blocks(
        self, store: MetadataStore, replica: Replica, state: NodeState
    ) -> AsyncIterator[PackedBlocks]:
        """Attach the data directories to the restored metadata."""
        host, directories = self._host, self._plan.data_dirs
        if not self._is_kept:  # they describe the packs of the node that was backed up
            await _drop_pack_index(store)
        named = BlockOptions(node=(state.get("owner") or b"").hex())
        await forget_directories(state)
        # A node accepts a read-only directory only if it has been writable before.
        writable = [replace(each, capacity=1, read_only=False) for each in directories]
        await open_directories(
            Disks(host.files, host.clock), writable, state, host.entropy, named.node, None
        )
        await forget_placement(state)
        index = PackIndex(replica, host.clock)

        def open_blocks() -> Awaitable[PackedBlocks]:
            disks = Disks(host.files, host.clock)
            return PackedBlocks.open(disks, directories, state, index, host.entropy, named)

        blocks = await open_blocks()
        try:
            if {pack for pack, _ in index.states()} - await blocks.rescan.all_packs():
                await blocks.close()  # Files were removed since the earlier attempt.
                await _drop_pack_index(store)
                index = PackIndex(replica, host.clock)
                blocks = await open_blocks()
            async for _ in blocks.rescan.steps():  # the packs of an interrupted restore
                self._progress()
            blocks.space.limit = None  # It applies again when the node starts.
            yield blocks
        finally:
            await blocks.close()

    async def _skip_present(self, store: MetadataStore) -> bool:
        """Stop needing the good blocks of an interrupted restore. Return whether it left any."""
        start, has_any = location_row(b""), False
        for keys, values in store.scan(start, after_prefix(start)):
            has_any = has_any or bool(keys)
            places = zip(keys, map(decode_location, values), strict=True)
            good = {rest_of(key): at.length for key, at in places if not at.quarantined}
            await self._blobs.scratch.for_each("DELETE FROM needed WHERE blob = ?", zip(good))
            self._done += len(good)
            self._size += sum(good.values())
        return has_any

    async def _copy_blocks(self, blocks: PackedBlocks, replica: Replica) -> None:
        async with contextlib.aclosing(needed_blobs(self._repository)) as batches:
            with BatchedWrite(blocks, replica.durable) as write:
                async for batch in batches:
                    good = [(BlockHash(blob.name), blob.stored) for blob in batch if blob.stored]
                    if len(good) < len(batch):
                        self.missing_blocks += len(batch) - len(good)
                        bad = next(blob.name for blob in batch if not blob.stored)
                        self.first_missing = self.first_missing or bad
                    await write.add(good)
                    self._done += len(good)
                    self._size += sum(stored.size for _, stored in good)
                    self._progress()
                await write.commit()


async def _drop_pack_index(store: MetadataStore) -> None:
    for table in INDEX_TABLES:
        start = local_row(table, b"")
        await store.drop_range(start, after_prefix(start))


async def prepare_to_continue(
    repository: Repository, generation: Generation, plan: Plan, state: NodeState
) -> None:
    """Give a restored node what it needs to continue the backups that it comes from.

    Record a cluster's members and the last good backup. Plan the passphrase that was typed in
    place of the generation's, which may have been changed since. Raises GarageLiteError.
    """
    root, location = repository.root, repository.location
    if generation.members:
        former = {*ancestry_of(state.get).nodes, *generation.members, root.owner.node}
        await state.set(FORMER_MEMBERS_STATE, json.dumps(sorted(former)).encode())
    if plan.files.get(f"{plan.metadata_dir}/{TRIAL_MARKER}") is not None:
        await state.set(PEERS_STATE, None)  # A trial must not dial the original's gateways.
    path = f"{plan.metadata_dir}/{SECRETS_NAME}"
    record, summary = BackupRecord.load(state.get), generation.summary
    is_encrypted = repository.keys.is_encrypting
    address = scheduled_address(record.destinations, summary.run, location.address, is_encrypted)
    if address is None:
        return
    if (passphrase := repository.keys.opened_with) and (content := plan.files.get(path)):
        plan.files[path] = with_passphrase(content, address, passphrase)
    if generation.is_complete:  # Its copy of the record is from before its own run ended.
        left_out = tuple(left_out_of(generation))
        good = GoodBackup(summary.made_ms, address, summary.objects, generation.size, left_out)
        # A run that was due then stays due, so that the node soon tries the destination.
        old = record.find(address)
        is_due = old is not None and (old.is_unfinished or is_run_due(old, summary.made_ms))
        record = record.succeeded(good).changed(address, is_unfinished=is_due)
        await state.set_together(record.rows())


def scheduled_address(
    schedules: Sequence[BackupSchedule], run: int, read_at: str, is_encrypted: bool = True
) -> str | None:
    """Return the address under which the node knew a backup, unless that is in doubt.

    A disk may be mounted elsewhere now, and a recovery code has no friend's name. A generation has
    the run number of its schedule, though. Runs that began at the same moment share it.
    """
    found = [
        e.address for e in schedules if e.is_encrypted == is_encrypted and run and e.run == run
    ]
    if len(found) > 1:
        same_kind = [each for each in found if each[0] == read_at[0]]
        found = [read_at] if read_at in found else same_kind
    return found[0] if len(found) == 1 else None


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
