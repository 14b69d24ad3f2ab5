"""A running node as a source: its snapshot if it stores all data alone, or else its cluster."""

from __future__ import annotations

import contextlib
import struct
from collections.abc import AsyncIterator, Iterable, Sequence
from dataclasses import replace
from typing import Final

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.refcount import block_refs_prefix, live_count
from garage_lite.core.disk.block.locks import BlockLeases
from garage_lite.core.disk.lsm.doctor import ExaminedStore
from garage_lite.core.disk.monitor import Disk
from garage_lite.core.errors import DiskUnavailable, GarageLiteError, StorageFailed
from garage_lite.core.health.disks import DiskRole
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import BACKUP_FILTER_BYTES
from garage_lite.core.text.message import said
from garage_lite.node import Node
from garage_lite.services.backup.history import NodeHistory, ancestry_of
from garage_lite.services.backup.host import Host, InThread, threads
from garage_lite.services.backup.location import Claimant
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.sources.snapshot import NO_LAYOUT, Snapshot
from garage_lite.services.backup.sources.source import (
    BackupSource,
    Metadata,
    NodeParts,
    Note,
    SnapshotSource,
    claimant_of,
    fail_if_denied,
    is_single_node,
    position_of,
)
lazy from garage_lite.services.backup.sources.cluster import ClusterSource

_PROBES: Final = struct.Struct("<3I")


def metadata_disk(node: Node) -> Disk:
    return next(disk for disk in node.disks if disk.role is DiskRole.METADATA)


async def node_claimant(host: Host, node: Node) -> Claimant:
    """Describe the node for `claim_repository`. Raises BackupFailed, DiskNotResponding."""
    history = node.layout.history
    if not history.current.ready:
        raise BackupFailed(NO_LAYOUT)
    members = () if is_single_node(history, node.key) else history.nodes()
    facts = node.key, node.metadata.position[0], ancestry_of(node.state.get), members
    claimant = await metadata_disk(node).run(claimant_of, host, node.config, *facts)
    holds = [*(await node.storage.mass_changes.latest()).values()]
    return replace(claimant, is_repairing=node.workers.is_any_repairing(), holds=holds)


@contextlib.asynccontextmanager
async def node_source(
    host: Host, node: Node, hostname: str, console_directory: str, note: Note
) -> AsyncIterator[BackupSource]:
    """Serve as the source of one backup. Several may be open at a time.

    `note` changes the node's record of its backups. Raises BackupFailed.
    """
    claimant = await node_claimant(host, node)
    history = NodeHistory(
        node.state.get, lambda: node.metadata.position[1], lambda: node.losses.open
    )
    changes = node.losses.record, note, node.storage.keyring.mark_saved
    parts = NodeParts(
        host,
        node.config,
        node.key,
        hostname,
        console_directory,
        history,
        *changes,
        node.catalog.buckets,
    )
    async with threads(1, metadata_disk(node)) as (run, stack):
        if claimant.members:
            yield ClusterSource(parts, claimant, run, node)
            return

        with contextlib.closing(_RunningNode(parts, claimant, run, stack, node)) as source:
            yield source


class _RunningNode(SnapshotSource):
    """A snapshot's rows, and its blocks from wherever the node has them now."""

    def __init__(
        self,
        parts: NodeParts,
        claimant: Claimant,
        run: InThread,
        stack: contextlib.ExitStack,
        node: Node,
    ) -> None:
        super().__init__(parts, claimant, run, self._open_snapshot, self._read_held_blocks)
        self._node, self._store = node, node.storage.blocks.store
        self._ahead = self._store.files.index.read_ahead()
        self._hold: BlockHold | None = None
        self._files = contextlib.ExitStack()
        """Closes and removes the snapshot. That blocks."""
        stack.callback(self._files.close)

    def close(self) -> None:
        if self._hold is not None:
            self._hold.close()

    async def _open_snapshot(self) -> Metadata:
        """A run that is repeated gets a new one."""
        self.close()
        await self._run(self._files.close)
        host, hold = self._parts.host, BlockHold(self._store.leases, self._run)
        self._hold, snapshot = hold, Snapshot(host, self._node)
        self._files.callback(snapshot.discard)
        is_sound = await self._node.metadata.verify_for_snapshot()
        directory = await snapshot.take(self._run)
        metadata = await self._run(Metadata, host, directory, self._files, is_sound)
        if not metadata.damage:  # Otherwise an object may have lost its references.
            hold.limit_to(metadata.rows)
        return metadata

    async def positions(self, blocks: Sequence[BlockHash]) -> list[bytes]:
        if self._hold is not None:
            self._hold.choose(blocks)
        return await super().positions(blocks)

    async def release(self, position: bytes) -> None:
        if self._hold is not None:
            self._hold.release(position)

    async def _read_held_blocks(self, blocks: Sequence[BlockHash]) -> list[StoredBlock | None]:
        found = await self._store.files.get_stored_batch(blocks, map(self._ahead.location, blocks))
        return [*found, *[await self._read_block(block) for block in blocks[len(found) :]]]

    async def _read_block(self, block: BlockHash) -> StoredBlock | None:
        files = self._store.files
        try:
            return await files.get_stored(block)
        except DiskUnavailable as error:
            raise BackupFailed(said(t"A block can't be read: {error.message:message}")) from error
        except StorageFailed as error:
            await self._run(fail_if_denied, error)
            if files.is_indexing:  # it may not be lost
                raise BackupFailed(
                    "The node is still indexing its pack files. Try again when it has"
                    " finished; `garage-lite worker list` shows the progress."
                ) from error
            is_deleted = not self._store.local_state(block).live
            if is_deleted and self._hold is not None and await self._hold.may_have_lapsed(block):
                raise BackupFailed(
                    "A block had to be read again, and the node no longer has it. Run the backup"
                    " again."
                ) from error
            for directory in files.directories:
                await self._run(directory.check_mounted)
            return None


def _bits(block: BlockHash) -> list[tuple[int, int]]:
    """Return the byte and the mask of each of a block's bits in the Bloom filter."""
    return [
        ((each >> 3) % BACKUP_FILTER_BYTES, 1 << (each & 7)) for each in _PROBES.unpack_from(block)
    ]


class BlockHold:
    """Keeps the blocks that one backup of a single node has yet to read.

    Create it before the snapshot, and `close` it. Until the snapshot is open, it keeps any block.
    Then it keeps each block with a reference in the snapshot. Once the run has chosen what to copy,
    it keeps only the chosen ones that the run has not reached. The snapshot answers for each block
    that the node is about to delete, so memory use is constant.
    """

    def __init__(self, leases: BlockLeases, run: InThread) -> None:
        """`run` must be the single thread that reads the snapshot."""
        self._run, self._on_release = run, leases.note_backup_release
        self._rows: ExaminedStore | None = None
        self._chosen = bytearray(BACKUP_FILTER_BYTES)
        """A Bloom filter. A false positive only keeps a block until the run has passed it."""
        self._reached: bytes | None = None
        self._is_closed = self._has_started_again = False
        self._lease = contextlib.ExitStack()
        self._lease.enter_context(leases.hold_for_backup(self._holds))

    def close(self) -> None:
        self._is_closed = True
        self._lease.close()

    def limit_to(self, rows: ExaminedStore) -> None:
        """Hold only the blocks of this snapshot, which must be undamaged."""
        self._rows = rows
        self._on_release()

    def choose(self, blocks: Iterable[BlockHash]) -> None:
        """Note blocks that the run will read.

        After `release`, this means that the run starts again, as after making room on a full
        destination. What is left of the snapshot is then held again.
        """
        if self._reached is not None:
            self._reached, self._has_started_again = None, True
        for block in blocks:
            for index, mask in _bits(block):
                self._chosen[index] |= mask

    def release(self, position: bytes) -> None:
        """See `BackupSource.release`."""
        if self._reached is None or position > self._reached:
            self._reached = position
            self._on_release()

    async def may_have_lapsed(self, block: BlockHash) -> bool:
        """Return whether the node may have been free to delete a block. Raises GarageLiteError."""
        return self._has_started_again or await self._is_released(block)

    async def _is_released(self, block: BlockHash) -> bool:
        if self._rows is None or self._reached is None:
            return False
        if not all(self._chosen[index] & mask for index, mask in _bits(block)):
            return True
        position = await self._run(position_of, self._rows.get, block)
        # A block without a position is read first, but an unreadable row also gives none.
        return b"" < position < self._reached

    async def _holds(self, block: BlockHash) -> bool:
        """A block that the snapshot can't tell about is held."""
        if (rows := self._rows) is None:
            return True
        try:
            if not live_count(await self._run(rows.with_prefix, block_refs_prefix(block))):
                return False
            return not (self._is_closed or await self._is_released(block))
        except GarageLiteError, OSError:
            return True
