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
from garage_lite.services.backup.history import NodeHistory
from garage_lite.services.backup.host import Host, threads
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
    store = node.metadata.position[0]
    return await metadata_disk(node).run(claimant_of, host, node.config, node.key, store, members)


@contextlib.asynccontextmanager
async def node_source(
    host: Host, node: Node, hostname: str, console_directory: str, note: Note
) -> AsyncIterator[BackupSource]:
    """Serve as the source of one backup. Several may be open at a time.

    `note` changes the node's record of its backups. A single node deletes no block until the end.
    Raises BackupFailed.
    """
    claimant, store = await node_claimant(host, node), node.storage.blocks.store
    history = NodeHistory(
        node.state.get, lambda: node.metadata.position[1], lambda: node.losses.open
    )
    changes = node.losses.record, note, node.storage.keyring.mark_saved
    parts = NodeParts(host, node.config, node.key, hostname, console_directory, history, *changes)
    async with threads(1, metadata_disk(node)) as (run, stack):
        if claimant.members:
            yield ClusterSource(parts, claimant, run, node)
            return

        async def open_metadata() -> Metadata:
            snapshot = Snapshot(host, node)
            stack.callback(snapshot.discard)
            return await run(Metadata, host, await snapshot.take(run), stack)

        async def read_block(block: BlockHash) -> StoredBlock | None:
            try:
                return await store.files.get_stored(block)
            except DiskUnavailable as error:
                raise BackupFailed(f"A block can't be read: {error.message}") from error
            except StorageFailed as error:
                await run(fail_if_denied, error)
                if store.files.is_indexing:  # it may not be lost
                    raise BackupFailed(
                        "The node is still indexing its pack files. Try again when it has"
                        " finished; `garage-lite worker list` shows the progress."
                    ) from error
                if isinstance(error, DiskUnavailable):
                    raise
                for directory in store.files.directories:
                    await run(directory.check_mounted)
                return None

        async def read_blocks(blocks: Sequence[BlockHash]) -> list[StoredBlock | None]:
            return [await read_block(block) for block in blocks]

        with store.leases.hold_all_blocks():
            yield SnapshotSource(parts, claimant, run, open_metadata, read_blocks)
