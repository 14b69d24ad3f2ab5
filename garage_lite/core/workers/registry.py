"""Creates the background workers of a node and exposes the operator's commands for them."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import cached_property, partial

from garage_lite.core.block.resync import lost_rows, resync_rows
from garage_lite.core.cluster.block.backups import ClusterBackups
from garage_lite.core.cluster.block.coordinator import BlockCoordinator
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.sync.anti_entropy import AntiEntropy
from garage_lite.core.cluster.sync.losses import REPAIR_FACT, FollowUp, LossTracker
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.disk.block.directories import BLOCKS_LOST, DISK_JOBS
from garage_lite.core.errors import DiskNotResponding, StorageFailed
from garage_lite.core.health.backups import BackupRecord
from garage_lite.core.ids import BlockHash, NodeId
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.workers.block.drain import DrainWatch
from garage_lite.core.workers.block.layout_change import BlockMoveWorker
from garage_lite.core.workers.block.lost_blocks import LostBlocks
from garage_lite.core.workers.block.orphan_refs import RefCheckWorker, use_of
from garage_lite.core.workers.block.packs import PackWorker
from garage_lite.core.workers.block.presence import (
    PresenceCheck,
    awaits_blocks,
    distrust_lost_blocks,
)
from garage_lite.core.workers.block.reclaim import ReclaimWorker
from garage_lite.core.workers.block.resync import ResyncQueue, ResyncWorker
from garage_lite.core.workers.block.scrub import ScrubWorker
from garage_lite.core.workers.block.snapshot_hold import SnapshotHold
from garage_lite.core.workers.block.usage import LimitCompactionWorker, UsageWorker
from garage_lite.core.workers.copy_check import CopyCheck
from garage_lite.core.workers.high_water import HighWaterMarks
from garage_lite.core.workers.losses import LossWorker
from garage_lite.core.workers.retirement import RetirementCopy
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.core.workers.runtime.variables import (
    PEER_BANDWIDTH,
    RESYNC_BANDWIDTH,
    RESYNC_WORKERS_MAX,
    LiveVariables,
)
from garage_lite.core.workers.table.abandoned_writes import AbandonedWriteWorker
from garage_lite.core.workers.table.anti_entropy import AntiEntropyWorker
from garage_lite.core.workers.table.cascade import CascadeWorker
from garage_lite.core.workers.table.dead_nodes import DeadNodeWorker
from garage_lite.core.workers.table.early_cascade import EarlyCascadeWorker
from garage_lite.core.workers.table.paxos_recovery import PaxosRecoveryWorker
from garage_lite.core.workers.table.tombstone_gc import TombstoneGcWorker
lazy from garage_lite.core.workers.block.backup_repair import BackupRepair
lazy from garage_lite.core.workers.block.bulk_fetch import BulkFetch
lazy from garage_lite.core.workers.block.emptying.healing import Healers
lazy from garage_lite.core.workers.block.emptying.service import EmptyingJobs, EmptyingStatus
lazy from garage_lite.core.workers.block.rebalance import BlockRepairWorker
lazy from garage_lite.core.workers.block_files.convert import ConversionWorker


class Workers:
    """The workers of one run. Call `start` after everything else has started, and `stop` before the
    stores close."""

    def __init__(
        self,
        store: BlockStore,
        blocks: BlockCoordinator,
        sync: AntiEntropy,
        state: NodeState,
        node: NodeId,
        boot: bytes,
        *,
        layout: ClusterLayout,
        losses: LossTracker,
        marks: HighWaterMarks,
        scrub: bool,
        minute_of_day: Callable[[int], int],
        retirement: RetirementCopy,
    ) -> None:
        """`minute_of_day(now_us)` returns the local time, which bandwidth schedules use."""
        self.store = store
        self.marks = marks
        self.retirement = retirement
        self._layout = layout
        self._recovering, self.peers = sync.recovering, sync.peers
        self.runner = WorkerRunner(store.clock, sync.cluster.clock_is_sane)
        self.variables = LiveVariables(state)
        self.resync = ResyncQueue(
            store,
            blocks.fetcher.fetch,
            blocks.handoff.offer,
            blocks.costs.estimate,
            partial(use_of, store, layout),
        )
        self.resync.is_nowhere = blocks.fetcher.is_nowhere
        self.resync.forwarded = blocks.service.expected
        blocks.on_left_to_resync = self.resync.notify
        blocks.resume_backlog()
        self.resync.start_bulk_fetch = partial(self._start_bulk_fetch, blocks, sync)
        self.scrub = ScrubWorker(store, state, self.variables, sync.entropy, scrub, sync.store)
        self._presence: PresenceCheck | None = None
        store.files.context.on_corrupt = self._on_corrupt_block
        distrust_lost_blocks(store)
        sync.cluster.peers.on_connected(lambda *_: self.resync.retry_soon())
        self._connect_repair(blocks, sync, state)

        def minute() -> int:
            return minute_of_day(store.clock.now_us())

        blocks.throttle.rate = self.variables.rate(RESYNC_BANDWIDTH, minute)
        self.peer_rate = self.variables.rate(PEER_BANDWIDTH, minute)
        """Returns the current limit for traffic to other nodes, in bytes per second. 0 means
        unlimited."""
        for number in range(1, RESYNC_WORKERS_MAX + 1):
            self.runner.add(ResyncWorker(self.resync, number, self.variables))
        self.runner.add(self.scrub)
        self._add_handoff_workers(state)
        self._add_table_workers(blocks, sync, state, node, boot, losses)
        self._add_space_workers(blocks, sync, state, lambda: losses.is_in_doubt)
        self._state, self._cluster = state, sync.cluster
        self._lost_blocks = LostBlocks(self.resync, losses.record, state)
        self.losses = LossWorker(
            losses,
            self._lost_blocks,
            store,
            self.is_recovering,
            self._is_presence_check_running,
            self._check_after_loss,
            self._check_returned_disks,
        )
        self.runner.add(self.losses)
        self.copy_check = CopyCheck(sync, state, self.sync.merged_us, self._lacks_blocks)

    def _connect_repair(
        self, blocks: BlockCoordinator, sync: AntiEntropy, state: NodeState
    ) -> None:
        self._fetcher, addresses = blocks.fetcher, BackupRecord.load(state.get).readable()
        self.backups = ClusterBackups(
            sync.cluster, blocks.service, addresses, lambda *what: self._repair.restore(*what)
        )
        self.resync.has_one_copy = lambda: self._layout.history.current.data_copies == 1
        self.store.replica.block_marked = lambda _: self._start_repair(has_news=True)
        sync.cluster.peers.on_connected(lambda *_: self.look_up_lost_blocks())

    @cached_property
    def _repair(self) -> BackupRepair:
        parts = self.resync, self.backups, self._fetcher, self._layout, self.runner
        return BackupRepair(*parts, self.losses.tracker.note_recovery)

    def _has_peers(self) -> bool:
        return bool(self._layout.history.current.roles.keys() - {self._cluster.node})

    def _start_repair(self, *, has_news: bool) -> None:
        if self.resync.repair.is_pending or self.backups.addresses() or self._has_peers():
            self._repair.start(has_news=has_news)

    def is_any_repairing(self) -> bool:
        """Return whether this node or another one has blocks to restore from a backup."""
        peers, nodes = self._cluster.peers, self._layout.history.nodes()
        facts = (peers.facts_of(node) for node in nodes) if isinstance(peers, Mesh) else ()
        return self.resync.repair.is_pending or any(one.get(REPAIR_FACT) is True for one in facts)

    def look_up_lost_blocks(self, *, has_news: bool = False) -> None:
        """Have the backups asked for all lost blocks again, if there are any."""
        with suppress(StorageFailed, DiskNotResponding):  # The next mark starts the repair.
            if self.resync.repair.is_pending or any(self.store.marked_lost()):
                self._start_repair(has_news=has_news)

    def _add_handoff_workers(self, state: NodeState) -> None:
        store, layout = self.store, self._layout
        self.block_moves = BlockMoveWorker(store, layout, state, self.resync)
        queue_all = self.block_moves.walk_others_partitions
        has_offered_all = self._has_offered_all_blocks
        self.drain = DrainWatch(store, layout, has_offered_all, self.retirement, queue_all)
        self.runner.add(self.drain)
        self.runner.add(self.block_moves)

    def _add_table_workers(
        self,
        blocks: BlockCoordinator,
        sync: AntiEntropy,
        state: NodeState,
        node: NodeId,
        boot: bytes,
        losses: LossTracker,
    ) -> None:
        in_doubt = losses.is_any_in_doubt
        store, tables, layout = self.store, self.store.tables, self._layout
        self.runner.add(RefCheckWorker(store, layout, blocks.sender), paused_while=in_doubt)
        self.sync = AntiEntropyWorker(sync)
        self.runner.add(self.sync)
        self.retirement.on_wait_ended = self.sync.sync_all_now
        store.files.space.on_limit_refusal = self.sync.note_refused_write
        cascades = CascadeWorker(
            tables, store.leases, store.clock, sync.cluster.shortest_round_trip
        )
        self.runner.add(cascades, paused_while=self._recovering.may_have_stale_rows)
        self.runner.add(TombstoneGcWorker(sync), paused_while=in_doubt)
        abandoned = AbandonedWriteWorker(tables, node, boot, store.clock)
        self.runner.add(abandoned, paused_while=lambda: in_doubt() or self._may_be_stale())
        self.runner.add(PaxosRecoveryWorker(tables, store.clock))
        self.dead_nodes = DeadNodeWorker(sync, layout, state)
        self.runner.add(self.dead_nodes)
        self.snapshot_hold = SnapshotHold(store, state, self.runner)
        early = EarlyCascadeWorker(tables, cascades, blocks.leases, store.clock)
        self.runner.add(early, paused_while=self._recovering.may_have_stale_rows)

    def _add_space_workers(
        self,
        blocks: BlockCoordinator,
        sync: AntiEntropy,
        state: NodeState,
        in_doubt: Callable[[], bool],
    ) -> None:
        store = self.store
        self.runner.add(ReclaimWorker(store, blocks.handoff.unreferenced))
        self.runner.add(UsageWorker(store.files, store.clock))
        self.runner.add(LimitCompactionWorker(store.files.space, sync.store.compact, store.clock))
        store.files.compaction.is_in_doubt = in_doubt
        self.runner.add(PackWorker(store, store.files))
        if not store.files.is_fully_indexed:
            self.runner.add(ConversionWorker(store, store.files, self.variables))
        if state.get(BLOCKS_LOST):
            self.runner.add(BlockRepairWorker(store, lambda: state.set(BLOCKS_LOST, None)))

    def _start_bulk_fetch(
        self, blocks: BlockCoordinator, sync: AntiEntropy, missing: BlockHash
    ) -> None:
        waits = self.sync.awaits_references
        fetch = BulkFetch(
            self.resync, sync.cluster, self._layout, blocks.throttle, self.variables, waits
        )
        self.runner.start_job(fetch.job(missing))

    @cached_property
    def emptying(self) -> EmptyingJobs:
        """The jobs that empty data directories. The first use resumes those of the last run."""

        def are_peers_up() -> bool:
            others = self._layout.history.current.roles.keys() - {self._cluster.node}
            return all(map(self._cluster.is_up, others))

        names_of = self._lost_blocks.names_of
        healers = Healers(self.resync, are_peers_up, self._has_peers, names_of)
        jobs = EmptyingJobs(healers, self._state, self.runner)
        jobs.resume()
        return jobs

    def emptying_statuses(self) -> list[EmptyingStatus]:
        """Like `emptying.statuses`, but load nothing on a node that has never emptied a disk."""
        is_used = "emptying" in vars(self) or any(
            d.is_leaving for d in self.store.files.directories
        )
        with suppress(StorageFailed):
            is_used = is_used or self._state.get(DISK_JOBS) is not None
        return self.emptying.statuses() if is_used else []

    def _may_be_stale(self) -> bool:
        """Return whether this node may have rows that were deleted elsewhere long ago."""
        recovering = self._recovering
        is_known = self._layout.single_node or recovering.confirmed
        return not is_known or recovering.may_have_stale_rows()

    def start(self) -> None:
        """Start the workers as soon as there is a layout.

        A node without a layout behaves as a single node, although peers may already be sending it
        rows. Its workers would then permanently delete data whose deletion needs a quorum.
        """

        def with_a_layout() -> None:
            if self._layout.lookup.ready:
                self.runner.start()

        self.runner.is_halted = lambda: self._layout.is_removed
        self.look_up_lost_blocks(has_news=True)
        self.emptying_statuses()  # resumes the jobs
        self._layout.on_change(with_a_layout)
        with_a_layout()

    async def stop(self) -> None:
        """Let each worker finish its current step, and cancel those that take too long."""
        await self.runner.stop()
        if self._presence is not None:
            await self._presence.save()

    def check_after_start(self) -> None:
        """Start comparing the packs with the index, and continue a walk over all blocks."""
        if self._presence is None:
            self._presence = PresenceCheck(self.store, self.resync)
            self._presence.begin_as_stored()
            self.runner.add(self._presence)

    def _check_returned_disks(self) -> None:
        check = self._presence
        if check is not None and check.is_outdated and not self.store.files.is_indexing:
            self._presence = None
            self.check_after_start()

    async def _check_after_loss(self, restarts: bool) -> None:
        check = self._presence
        if restarts or check is None or check.is_done or not check.is_thorough:
            await self.check_presence(thorough=True).save()

    def check_presence(self, *, thorough: bool = False) -> PresenceCheck:
        """Start looking for the file of every block that this node should store."""
        if self._presence is None or self._presence.is_done:
            self._presence = PresenceCheck(self.store, self.resync)
            self.runner.add(self._presence)
        else:
            self._presence.restart()
        self._presence.is_thorough |= thorough
        return self._presence

    async def release_unneeded_blocks(self) -> None:
        """Have every stored block that this node's rows do not need deleted or handed off."""
        tracker = self.losses.tracker
        tracker.due.add(FollowUp.RELEASE_BLOCKS)
        tracker.round += 1  # A walk that is under way has passed some of those blocks.
        await tracker.update()
        await self.block_moves.walk_others_partitions()

    def _has_offered_all_blocks(self) -> bool:
        """The queue looks empty until it has been counted after a start. The blocks of a disk that
        is missing are not found, and so are not queued."""
        is_known = self.resync.counts.is_exact and self.store.has_all_disks
        return is_known and not (self.block_moves.has_partitions_left() or self.resync.length)

    def _is_presence_check_running(self) -> bool:
        return self._presence is not None and not self._presence.is_done

    def is_checking(self) -> bool:
        """Return whether this node does not know yet if it has all of its blocks."""
        tracker = self.losses.tracker
        is_due = FollowUp.CHECK_BLOCKS in tracker.due or tracker.is_undecided
        return is_due or self._is_presence_check_running()

    def sync_tables(self) -> None:
        """Start anti-entropy for all shards with all peers now."""
        self.sync.sync_all_now()

    def is_recovering(self) -> bool:
        """Return whether rows may be missing on this node, so that some reads are left to other
        nodes."""
        return bool(self._recovering.remaining())

    def awaits_absent_nodes(self) -> bool:
        """Return whether this node's recovery can't end with the connected nodes."""
        return bool(self._recovering.awaited())

    def is_catching_up(self) -> bool:
        """Return whether this node is still receiving rows or blocks that it should store.

        Such a node counts in quorums but is not yet a complete replica.
        """
        return self.sync.is_behind or self.resync.is_fetching

    def _lacks_blocks(self) -> bool:
        """Return whether blocks that other nodes may have are still to be fetched."""
        resync = self.resync
        is_stuck = resync.gate.reason is not None or resync.persistent_errors > len(
            resync.not_found
        )
        if is_stuck or self.is_catching_up() or self.block_moves.has_unchecked_partitions():
            return True
        return resync.repair.is_pending or awaits_blocks(resync)

    async def _on_corrupt_block(self, block: BlockHash) -> None:
        await self.store.write(resync_rows(block, self.store.clock.now_us()) + lost_rows(block))
        self.resync.notify()
        await self.scrub.count_damage()
