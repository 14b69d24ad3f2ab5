"""A running node as a source: its snapshot if it stores all data alone, or else its cluster."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Sequence

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.disk.monitor import Disk
from garage_lite.core.errors import DiskUnavailable, StorageFailed
from garage_lite.core.health.disks import DiskRole
from garage_lite.core.ids import BlockHash
from garage_lite.node import Node
from garage_lite.services.backup.cluster_source import ClusterSource
from garage_lite.services.backup.history import NodeHistory, ancestry_of
from garage_lite.services.backup.hold import BlockHold
from garage_lite.services.backup.host import Host, InThread, threads
from garage_lite.services.backup.location import Claimant
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.snapshot import NO_LAYOUT, Snapshot
from garage_lite.services.backup.source import (
    BackupSource,
    Metadata,
    NodeParts,
    Note,
    SnapshotSource,
    claimant_of,
    fail_if_denied,
    is_single_node,
)


def metadata_disk(node: Node) -> Disk:
    return next(disk for disk in node.disks if disk.role is DiskRole.METADATA)


async def node_claimant(host: Host, node: Node) -> Claimant:
    """Describe the node for `claim_repository`. Raises BackupFailed, DiskNotResponding."""
    history = node.layout.history
    if not history.current.ready:
        raise BackupFailed(NO_LAYOUT)
    members = () if is_single_node(history, node.key) else history.nodes()
    facts = node.key, node.metadata.position[0], ancestry_of(node.state.get), members
    return await metadata_disk(node).run(claimant_of, host, node.config, *facts)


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
        metadata = await self._run(Metadata, host, await snapshot.take(self._run), self._files)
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
        return [await self._read_block(block) for block in blocks]

    async def _read_block(self, block: BlockHash) -> StoredBlock | None:
        files = self._store.files
        try:
            return await files.get_stored(block)
        except DiskUnavailable as error:
            raise BackupFailed(f"A block can't be read: {error.message}") from error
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
