"""Writes a generation's rows and blocks into the stores of an empty, stopped node.

The generation's reader brings the rows into the metadata store. This module adapts them to the
restored node, and copies the blocks.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import replace

from garage_lite.core.block.pack_index import INDEX_TABLES, decode_location, location_row
from garage_lite.core.cluster.layout.state import ROW as LAYOUT_ROW
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.node_state import NodeState, state_row
from garage_lite.core.disk.block.context import BlockOptions
from garage_lite.core.disk.block.directories import (
    BLOCKS_LOST,
    forget_directories,
    forget_placement,
    open_directories,
)
from garage_lite.core.disk.lsm.store import MetadataOptions, MetadataStore
from garage_lite.core.disk.monitor import Disks
from garage_lite.core.disk.pack.batches import BatchedWrite
from garage_lite.core.disk.pack.index import PackIndex
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.disk.replica import Replica
from garage_lite.core.health.backups import (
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
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    catalog_row,
    local_row,
    rest_of,
    table_of,
)
from garage_lite.core.model.settings import Setting
from garage_lite.core.net.mesh.gossip import PEERS_STATE
from garage_lite.core.quorum import Consistency
from garage_lite.core.store.keyring.records import PREFIX as KEY_PREFIX
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.core.workers.lifecycle import STATE_AFTER_RESTORE
from garage_lite.node import METALOG
from garage_lite.services.backup.due import is_run_due
from garage_lite.services.backup.generations import reader_of
from garage_lite.services.backup.history import RESTORED_STATE, ancestry_of, restored_state
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.left_out import left_out_of
from garage_lite.services.backup.opening.connect import Repository
from garage_lite.services.backup.opening.reading import needed_blobs
from garage_lite.services.backup.readers.new_store import NewStore, RestoreCounts
from garage_lite.services.backup.readers.survey import Survey
from garage_lite.services.backup.repository.root import Generation
from garage_lite.services.backup.restore.destination import Plan
from garage_lite.services.backup.restore.report import RestoreReport, check_restored
from garage_lite.services.backup.secret_file import with_passphrase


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
        *,
        is_kept: bool,
    ) -> None:
        """`is_kept` says that the store is that of an earlier attempt, which had called `keep`."""
        self._host, self._repository, self._generation = host, repository, generation
        self._plan, self._blobs = plan, repository.blobs
        self._found, self.lacking = found, RestoreReport(host.files, plan.metadata_dir)
        self.counts = RestoreCounts(report, generation.summary.blocks, generation.block_bytes)
        directory = f"{plan.metadata_dir}/{METALOG}"
        self._target = NewStore(
            directory, plan.node, is_kept, log_file_bytes, self.counts, self.lacking
        )

    async def run(self, keep: Callable[[], Awaitable[None]]) -> None:
        """Fill the node. What the backup lacks is counted, named in `lacking`, and left out."""
        host, generation = self._host, self._generation
        filler = reader_of(self._repository, generation).store_filler(self._target, self._found)
        self.counts.show()
        await self._repository.run(self.lacking.add_lost_rows, self._found.describe_lost())
        await filler.write_files()
        async with self._open_store() as store:
            await store.raise_format()
            replica = Replica(store)
            state = NodeState(replica, host.clock)
            await filler.write_rows(store, replica)
            await self._mark_keys_saved(store)
            await state.set_together({**STATE_AFTER_RESTORE, ACCEPTED_STATE: None})
            if generation.members or any(table_of(e.first) == Table.NODE for e in self._found.lost):
                await self._target.commit(store, {LAYOUT_ROW: None})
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
                await filler.complete_rows(store, replica, keep)
                is_resumed = await self._skip_present(store)
                await self._copy_blocks(blocks, replica)
            # An interrupted restore of another generation may have left blocks that nothing needs.
            if self.counts.missing_blocks or generation.lost_blocks or is_resumed:
                await state.set(BLOCKS_LOST, b"\x01")
            await store.flush()
        await self._name_unreadable()
        await filler.set_position(store.position[0])
        async with self._open_store() as store:
            restored = restored_state(generation, host.entropy.token(8))
            await self._target.commit(store, {state_row(RESTORED_STATE): restored})

    async def _name_unreadable(self) -> None:
        found, run, lacking = self._found, self._repository.run, self.lacking
        lacks_blobs = self.counts.first_missing or self._generation.lost_blocks
        if found.lost or found.unsent or lacks_blobs:
            corrections = await run(check_restored, self._host, self._target.directory, lacking)
            async with self._open_store() as store:
                await self._target.commit(store, corrections)
                await store.flush()
        await run(lambda: lacking.flush(sync=True))

    @contextlib.asynccontextmanager
    async def _open_store(self) -> AsyncIterator[MetadataStore]:
        host = self._host
        options = MetadataOptions(
            suffix_bytes=SUFFIX_BYTES, log_file_bytes=self._target.log_file_bytes
        )
        store = await MetadataStore.open(
            host.files, self._target.directory, host.clock, host.entropy, options
        )
        try:
            yield store
        finally:
            await store.close()

    # --- rows

    async def _mark_keys_saved(self, store: MetadataStore) -> None:
        """The first backup of a cluster key was read before the key was recorded as saved."""
        for key_id in sorted(self._plan.key_ids):
            row = catalog_row(Table.SETTING, f"{KEY_PREFIX}{key_id}".encode())
            record = Setting.decode(stored).value if (stored := store.get(row)) else None
            if record and record.value and not record.value["saved"]:
                marked = record.set(record.value | {"saved": True}, record.timestamp_us)
                await self._target.commit(store, {row: Setting(marked).encode()})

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
        if not self._target.is_kept:  # they describe the packs of the node that was backed up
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
                self.counts.show()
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
            self.counts.done_blocks += len(good)
            self.counts.done_bytes += sum(good.values())
        return has_any

    async def _copy_blocks(self, blocks: PackedBlocks, replica: Replica) -> None:
        async with contextlib.aclosing(needed_blobs(self._repository)) as batches:
            with BatchedWrite(blocks, replica.durable) as write:
                async for batch in batches:
                    good = [(BlockHash(blob.name), blob.stored) for blob in batch if blob.stored]
                    if len(good) < len(batch):
                        self.counts.missing_blocks += len(batch) - len(good)
                        bad = next(blob.name for blob in batch if not blob.stored)
                        self.counts.first_missing = self.counts.first_missing or bad
                    await write.add(good)
                    self.counts.done_blocks += len(good)
                    self.counts.done_bytes += sum(stored.size for _, stored in good)
                    self.counts.show()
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
