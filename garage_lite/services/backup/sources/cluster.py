"""A cluster as a source, read through any of its nodes.

Rows come from so many replicas that one of them has every acknowledged write, also in the
consistency modes whose ordinary reads ask fewer. If too few are reachable for that, an ordinary
read is used and the generation is incomplete.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.cluster import agreed_time
from garage_lite.core.cluster.sync.losses import LOSS_FACT, UNACCEPTED_FACT, reportable
from garage_lite.core.cluster.table.node_state import state_row
from garage_lite.core.cluster.table.prefetch import Prefetch
from garage_lite.core.cluster.table.quorum_io import retry_on_new_layout
from garage_lite.core.cluster.table.scan import page_of
from garage_lite.core.cluster.table.service import ReadOp
from garage_lite.core.errors import (
    DiskNotResponding,
    DiskUnavailable,
    NodeError,
    QuorumNotReached,
    StorageFailed,
    Unavailable,
)
from garage_lite.core.health.backups import CLUSTER_STATE_NAMES
from garage_lite.core.health.losses import Loss
from garage_lite.core.ids import BlockHash, NodeId
from garage_lite.core.layout.lookup import Lookup, NodeSet
from garage_lite.core.model.rowkeys import Table, object_prefix_of, partition_of_row, table_of
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.quorum import Consistency, quorums
from garage_lite.core.table.read_merge import MergedRead, ReadResponse, merge_responses
from garage_lite.core.table.schema import is_catalog, is_local
from garage_lite.core.table.specs import bloom_prefix_of
from garage_lite.core.tasks import CONCURRENCY_MAX, gather_or_cancel
from garage_lite.core.text.message import said, with_code
from garage_lite.node import Node
from garage_lite.services.backup.history import ADVICE, own_losses
from garage_lite.services.backup.host import InThread
from garage_lite.services.backup.location import Claimant
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.sources.cluster_keys import collect_keys
from garage_lite.services.backup.sources.source import (
    PAGE_ROWS,
    LocalSource,
    NodeParts,
    Origin,
    Page,
    StoredRow,
    position_of,
)

RETRY_SECONDS: Final = (1, 2, 4, 8, 16)
"""The pauses after failed reads. A run takes hours, and should outlast the restart of a node."""
_KEPT_STATE: Final = (agreed_time.STATE_NAME, *CLUSTER_STATE_NAMES)
"""The state of this node that a restored cluster continues with."""
_REPAIRED_TABLES: Final = (Table.OBJECT, Table.UPLOAD)
"""Their reads decide whether an interrupted write counts, as those of clients do. Repairing other
tables could bring back content whose version is gone."""


class ClusterSource(LocalSource):
    def __init__(self, parts: NodeParts, claimant: Claimant, run: InThread, node: Node) -> None:
        super().__init__(parts, claimant, run)
        self._node = node
        self._ahead = node.storage.blocks.store.files.index.read_ahead()
        self._fetching = asyncio.Semaphore(CONCURRENCY_MAX)
        self._lacked_replicas = False
        self._with_losses: set[NodeId] = set()
        self._own_losses: list[str] = []

    async def begin(self, address: str, mount: str | None) -> None:
        await super().begin(address, mount)
        self._notice_losses()

    def _losses(self) -> list[Loss]:
        return own_losses(reportable(self._node.losses.open), self._node.tables.durable().get)

    def _notice_losses(self) -> None:
        """A loss counts if it is there when the run begins or when it ends."""
        node, peers = self._node, self._node.cluster.peers
        own = self._parts.history.describe(0, self._losses())[1]
        self._own_losses = own or self._own_losses
        if isinstance(peers, Mesh):
            for member in set(node.layout.history.nodes()) - {node.key.node}:
                facts = peers.facts_of(member)
                if facts.get(LOSS_FACT) is True or facts.get(UNACCEPTED_FACT) is True:
                    self._with_losses.add(member)

    async def origin(self) -> Origin:
        parts, node = self._parts, self._node
        self._notice_losses()
        await self._patiently(node.tables.settings.refresh)
        # A node that was away may only now have learned of a mass change.
        self.claimant = replace(self.claimant, holds=[*node.storage.mass_changes.open().values()])
        await node.storage.keyring.synchronize()
        self._key_ids, problems = await self._run(
            collect_keys, parts.host, parts.config, node.storage.keyring.records(), self._settings
        )
        problems += self._own_losses
        problems += [
            with_code(
                said(
                    t"Node {member.hex()[:16]} has a loss that is not accepted yet."
                    t" {ADVICE:message}"
                ),
                "backup.member_loss",
            )
            for member in sorted(self._with_losses)
        ]
        if self._lacked_replicas:
            text = said(
                t"Too few nodes were reachable to find every acknowledged write in the consistency"
                t" mode {node.config.consistency_mode}. Start the nodes that are offline"
            )
            problems.append(with_code(text, "backup.too_few_nodes"))
        return self._origin(parts.history.describe(0, self._losses())[0], problems)

    # --- rows

    async def rows(self, start: bytes, end: bytes) -> Page:
        if is_local(start):
            kept = ((state_row(name), self._node.state.get(name)) for name in _KEPT_STATE)
            return Page([(key, value) for key, value in kept if value and start <= key < end], None)
        rows, resume = page_of(await self._read(ReadOp.RANGE, start, end, PAGE_ROWS))
        if resume is not None and table_of(start) in (Table.OBJECT, Table.PART):
            # A write between two pages would move a version from the second page to the first.
            last = bloom_prefix_of(resume[:-1])
            if start < last:
                return Page([row for row in rows if row[0] < last], last)
        return Page(rows, resume)

    async def current(self, name: bytes) -> list[StoredRow]:
        merged = await self._read(ReadOp.VERSIONS, name, None, b"", int(Prefetch.INLINE))
        end = merged.covered_to
        rows = [row for row in merged.rows.items() if end is None or row[0] <= end]
        return [*rows, *merged.inline.items()]

    async def _read(self, op: ReadOp, start: bytes, *arguments: Any) -> MergedRead[NodeId]:
        tables = self._node.tables

        async def attempt() -> MergedRead[NodeId]:
            lookup, rows = self._node.layout.lookup, tables.quorum_rows
            readers = self._readers(lookup, start)
            if table_of(start) in _REPAIRED_TABLES:
                writers = lookup.write_sets(partition_of_row(start))
                return await rows.read(lookup, readers[0], writers, op, start, *arguments)
            responses: dict[NodeId, ReadResponse] = {}
            for each in readers:
                responses |= await rows.read_responses(lookup, each, op, start, *arguments)
            return merge_responses(responses, start)

        async def decided() -> MergedRead[NodeId]:
            for _ in RETRY_SECONDS:
                merged = await retry_on_new_layout(attempt, tables.pull_layout)
                if not merged.undecided:
                    return merged
                for register in sorted(set(map(object_prefix_of, merged.undecided))):
                    await tables.registers.settle(register, merged.acceptors)
            raise QuorumNotReached("a conditional write is still undecided")

        return await self._patiently(decided)

    def _readers(self, lookup: Lookup, key: bytes) -> list[NodeSet]:
        if is_catalog(key):
            ordinary = lookup.catalog_read_sets()
        else:
            ordinary = list(filter(None, [lookup.read_set(partition_of_row(key))]))
        if not ordinary:
            raise QuorumNotReached("no cluster layout has been applied yet")
        mode, readers = Consistency(self._node.config.consistency_mode), []
        for each in ordinary:
            overlapping = len(each.nodes) + 1 - quorums(len(each.nodes), mode).write
            reachable = sum(map(self._node.cluster.is_up, each.nodes))
            self._lacked_replicas |= each.needed <= reachable < overlapping
            readers.append(each._replace(needed=max(each.needed, min(overlapping, reachable))))
        return readers

    async def _patiently[T](self, read: Callable[[], Awaitable[T]]) -> T:
        pauses = iter(RETRY_SECONDS)
        while True:
            try:
                return await read()
            except NodeError as error:
                if (seconds := next(pauses, None)) is None:
                    raise BackupFailed(
                        said(
                            t"The cluster's metadata can't be read ({error.message}). See"
                            t" `garage-lite status` for nodes that are offline."
                        )
                    ) from error
            await asyncio.sleep(seconds)

    # --- blocks

    async def positions(self, blocks: Sequence[BlockHash]) -> list[bytes]:
        return [position_of(self._node.tables.durable().get, block) for block in blocks]

    async def blocks(self, blocks: Sequence[BlockHash]) -> list[StoredBlock | None]:
        files, found = self._node.storage.blocks.store.files, []
        with suppress(DiskNotResponding):  # `_block` then asks the peers.
            found = await files.get_stored_batch(blocks, map(self._ahead.location, blocks))
        return [*found, *await gather_or_cancel(map(self._block, blocks[len(found) :]))]

    async def _block(self, block: BlockHash) -> StoredBlock | None:
        """While a node is down, a block that was deleted can't be told from an unreachable one."""
        async with self._fetching:
            try:
                return await self._node.storage.blocks.get_stored(block)
            except DiskUnavailable as error:
                raise BackupFailed(
                    said(t"A block can't be read: {error.message:message}")
                ) from error
            except StorageFailed, Unavailable:
                return None
