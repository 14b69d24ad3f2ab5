"""Periodically checks every queue, buffer and window of the nodes against its limit during a run.

Exceeding a limit even once is a failure, because a node on a small board would run out of memory.
This module reads the nodes' internal state. If a value can no longer be found there, the run fails.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from garage_lite.core.block.pacing import BATCH_BLOCKS_MAX
from garage_lite.core.cluster.block import pipelined_commit
from garage_lite.core.cluster.block.fetcher import CLEANUP_TASKS_MAX
from garage_lite.core.cluster.block.flow_control import WAITING_MAX, WINDOWS_BYTES_MAX
from garage_lite.core.cluster.block.sender import BACKGROUND_CALLS_MAX
from garage_lite.core.ids import PARTITIONS
from garage_lite.core.limits import (
    COMMIT_QUEUE_BYTES_MAX,
    FORWARD_BACKLOG_BLOCKS,
    LINGERING_BYTES_MAX,
    READ_LEASES_MAX,
    REPLICA_STAGED_BLOCKS,
    SETTINGS_FEED_ROWS_MAX,
    TRANSACTION_BYTES_MAX,
)
from garage_lite.core.net.rpc.session import CONTROL_BYTES_MAX, SEND_BYTES_MAX
from garage_lite.core.wire.frames import BODY_BYTES_MAX
from garage_lite.core.wire.mux import CALLS_MAX, MESSAGE_BYTES_MAX, WINDOW_BYTES
from garage_lite.core.workers.block.resync import AHEAD_BLOCKS
from garage_lite.core.workers.runtime.variables import RESYNC_WORKERS_MAX
from garage_lite.core.workers.table.anti_entropy import AntiEntropyWorker
from garage_lite.node import Node
from tests.sim.harness.cluster import Cluster, SimNode

EVERY_TURNS: Final = 150
"""Event loop iterations between checks. A queue that fills in one is still full a few later."""


Level = tuple[str, int, int]
"""What is measured, its value and its limit."""


def levels(node: SimNode) -> Iterator[Level]:
    """Yield the current level and the limit of each queue, buffer and window of one node."""
    running, peers = node.running, node.peers
    if running is None or peers is None:
        return
    yield from _of_sessions([link.session for link in peers.links.values() if link.session])
    budget: Any = peers.budget
    yield ("messages taken beyond the budget", -budget._messages, 0)
    yield ("windows granted beyond the budget", -budget._windows, 0)
    yield from _of_tables(running, len(peers.network.running_nodes))
    yield from _of_blocks(running)


def _of_sessions(sessions: Sequence[Any]) -> Iterator[Level]:
    for session in sessions:
        outbox, inbox = session._outbox, session._inbox
        yield ("bytes to be sent", outbox.queued_bytes, SEND_BYTES_MAX + MESSAGE_BYTES_MAX)
        yield ("bytes of control", outbox.queued_control_bytes, CONTROL_BYTES_MAX + BODY_BYTES_MAX)
        yield ("own calls", session._own_calls, CALLS_MAX)
        yield ("calls of a peer", inbox._peer_calls, 2 * CALLS_MAX)
        for call in session._calls.values():
            if call.stream is not None:
                held = sum(map(len, call.stream._pieces))
                yield ("bytes of a stream", held, WINDOW_BYTES)


def _of_tables(node: Node, nodes: int) -> Iterator[Level]:
    tables: Any = node.tables
    for calls in (tables.quorum_rows._calls, tables.registers._calls):
        for size in calls._lingering.values():
            yield ("bytes of lingering writes", size, LINGERING_BYTES_MAX)
    metadata: Any = node.metadata
    most = COMMIT_QUEUE_BYTES_MAX + TRANSACTION_BYTES_MAX
    yield ("bytes waiting for the log", metadata._waiting_bytes, most)
    changes = len(tables.settings._feed._changes)
    yield ("changes of settings remembered", changes, SETTINGS_FEED_ROWS_MAX)
    for worker in _workers(node, AntiEntropyWorker):
        yield ("places to sync", worker.shards_left, 2 * PARTITIONS * (nodes + 1))


def _of_blocks(node: Node) -> Iterator[Level]:
    yield ("bytes of bodies beyond the budget", -node.storage.budget.free, 0)
    blocks: Any = node.storage.blocks
    sender = blocks.sender
    stragglers = sender.stragglers
    if len(stragglers._blocks) > 1:
        yield ("bytes of stragglers", stragglers.held, stragglers.total)
    yield ("nodes being told of references", len(sender._background), BACKGROUND_CALLS_MAX)
    yield ("blocks being tidied", len(blocks.fetcher._cleanup_tasks), CLEANUP_TASKS_MAX)
    for flight in sender._windows.values():
        yield ("windows of blocks under way", flight.windows_bytes, WINDOWS_BYTES_MAX)
    yield (
        "offers waiting for blocks",
        blocks.pipelined_commit._waiting,
        pipelined_commit.WAITING_MAX,
    )
    service = sender._service
    yield ("staged blocks", len(service.batches._staged), REPLICA_STAGED_BLOCKS)
    yield ("blocks in the backlog", len(service.expected), FORWARD_BACKLOG_BLOCKS)
    for permits in (service.incoming, service.outgoing, service.background):
        yield ("bytes of blocks beyond the permits", -permits.free, 0)
        yield ("blocks waiting for permits", len(permits._waiting), WAITING_MAX)
    resync = node.workers.resync
    yield ("blocks resynced at once", len(resync._busy), BATCH_BLOCKS_MAX + RESYNC_WORKERS_MAX - 1)
    yield ("blocks read ahead for resync", len(resync._ahead), AHEAD_BLOCKS)
    yield ("leases of readers", len(blocks.leases._granted), READ_LEASES_MAX)


def _workers(node: Node, kind: type[Any]) -> list[Any]:
    runner: Any = node.workers.runner
    return [entry.worker for entry in runner._entries if isinstance(entry.worker, kind)]


class Watch:
    """A monitor that samples all nodes of a cluster, and records each exceeded limit and the peak
    of each level."""

    def __init__(self, cluster: Cluster) -> None:
        self.over: dict[str, str] = {}
        self.highest: dict[str, int] = {}
        self._cluster = cluster

    def look(self) -> None:
        for node in self._cluster.nodes:
            for what, value, most in levels(node):
                if value <= 0:  # most are, and no limit is negative
                    continue
                if value > self.highest.get(what, 0):
                    self.highest[what] = value
                if value > most:
                    self.over[what] = f"node {node.number} had {value} {what}; {most} are allowed"
