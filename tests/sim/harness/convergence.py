"""Checks of the nodes' disks after all faults have ended and the cluster has had time to
converge.
"""

from __future__ import annotations

import asyncio
import functools
from collections import defaultdict
from collections.abc import Mapping
from typing import Final

from garage_lite.core.block.resync import entry_key
from garage_lite.core.ids import PARTITIONS, VERSION_ID_BYTES, BlockHash, DataId, NodeId
from garage_lite.core.model.block_lists import BlockRef, Pending, PendingState
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import ObjectVersion, prunable_versions
from garage_lite.core.model.rowkeys import (
    TIMESTAMP_BYTES,
    Table,
    block_refs_prefix,
    checked_ref,
    counter_row,
    due_us_of,
    pending_row,
    timestamp_of,
)
from garage_lite.core.workers.block.rebalance import walk
from garage_lite.node import Node
from tests.core.table.recount import recount
from tests.sim.harness.blocks import index_errors, single_files, wasted_space
from tests.sim.harness.checkers import differing_rows, missing_blocks, orphan_blocks
from tests.sim.harness.loop import fast_forward
lazy from tests.sim.harness.simulation import Run

SETTLE_SECONDS: Final = 900.0
"""Long enough for a round of anti-entropy, and for delayed deletions to happen."""
LOOK_MS: Final = 600_000
"""Time within which the nodes must check abandoned data, if a workload lets that become due."""
PAUSE_SECONDS: Final = 5.0
_LOCAL: Final = 0x80


async def alike(run: Run) -> None:
    """Wait for the nodes to agree on the layout, the rows and the counters, and to have their
    blocks.

    This is usually immediate. Differences that remain after SETTLE_SECONDS are violations.
    """
    until = run.cluster.loop.time() + SETTLE_SECONDS
    while wrong := await _differences(run):
        if run.cluster.loop.time() > until:
            run.wrong += wrong
            return
        await asyncio.sleep(PAUSE_SECONDS)


async def at_rest(run: Run) -> None:
    """Give the cluster time to settle, then check every disk."""
    for node in run.cluster.serving():
        if node.was_killed:
            await node.run(_scrub)
    await fast_forward(SETTLE_SECONDS)
    if unreclaimed(run):  # The pack worker may not have polled since the last deletion.
        await asyncio.sleep(2 * PAUSE_SECONDS)
    run.wrong += budgets_given_back(run)
    run.wrong += unreclaimed(run)
    run.wrong += await _differences(run)
    rows: dict[bytes, bytes] = {}
    for node in run.cluster.serving():
        run.wrong += await node.run(orphans)
        if node.running is not None:
            rows |= raw_rows(node.running, bytes((Table.OBJECT,)), bytes((_LOCAL,)))
            rows |= raw_rows(node.running, *(bytes((Table.REF_CHECK + n,)) for n in (0, 1)))
    run.wrong += left_over(rows, int(run.cluster.nodes[0].clock.now_ms()))


async def _differences(run: Run) -> list[str]:
    unsettled = unsettled_layouts(run)
    return unsettled or [*replicas_that_differ(run), *miscounted(run), *await without_blocks(run)]


def unsettled_layouts(run: Run) -> list[str]:
    """Check that every layout change has finished, with the same version on all nodes."""
    active = {n.number: n.running.layout.history.active for n in run.cluster.serving() if n.running}
    first = next(iter(active.values()))
    if len(first) == 1 and all(versions == first for versions in active.values()):
        return []
    numbers = {node: [version.number for version in versions] for node, versions in active.items()}
    return [f"the layout does not come to rest; versions by node: {numbers}"]


async def _scrub(node: Node) -> None:
    """Start a scrub, which finds blocks that were written just before a crash and have no
    reference."""
    await node.workers.scrub.command("start")


def broken_indexes(run: Run) -> list[str]:
    """Check each node's pack index. After damage to the metadata, it may keep stale rows."""
    return [
        f"node {node.number}: {line}"
        for node in run.cluster.up()
        if not node.has_damaged_metadata
        for line in index_errors(node.running.metadata, node.files)
    ]


def unreclaimed(run: Run) -> list[str]:
    """Check that compaction has done its work, and that every block is in a pack."""
    wrong = []
    for node in run.cluster.serving():
        lines = wasted_space(node.running.metadata, node.files, run.cluster.pack_bytes)
        lines += [f"{extent.path} is not in a pack" for extent in single_files(node.files).values()]
        wrong += [f"node {node.number}: {line}" for line in lines]
    return wrong


def budgets_given_back(run: Run) -> list[str]:
    """Check that no memory is still reserved when no request is running."""
    return [
        f"node {node.number} has lent {budget.total - budget.free} bytes to nobody"
        for node in run.cluster.up()
        if node.running is not None
        for budget in (node.running.storage.budget,)
        if budget.free != budget.total
    ]


def raw_rows(node: Node, start: bytes, end: bytes) -> dict[bytes, bytes]:
    return {
        key: value
        for keys, values in node.metadata.scan(start, end)
        for key, value in zip(keys, values, strict=True)
    }


def replicas_that_differ(run: Run) -> list[str]:
    """Check that every replicated row is identical on all replicas of its partition.

    Counters are excluded, because each replica keeps its own.
    """
    nodes = {node.id: node.running for node in run.cluster.serving() if node.running is not None}
    lookup = next(iter(nodes.values())).layout.lookup
    by_table = {
        table: {
            node: raw_rows(running, bytes((table,)), bytes((table + 1,)))
            for node, running in nodes.items()
        }
        for table in Table
        if table < _LOCAL and table != Table.COUNTER
    }
    wrong: list[str] = []
    for table, rows in by_table.items():
        used = {key[1] for of_node in rows.values() for key in of_node}
        for partition in sorted(used & set(range(PARTITIONS))):
            data = table == Table.BLOCK_REF
            holders: set[NodeId] = set(lookup.nodes)
            if table >= Table.OBJECT:
                sets = lookup.write_sets(partition, data=data)
                holders = {node for each in sets for node in each.nodes}
            replicas = {
                node.hex()[:8]: {k: v for k, v in rows[node].items() if k[1] == partition}
                for node in sorted(holders & set(nodes))
            }
            wrong += [f"{table.name} {line}" for line in differing_rows(replicas)]
    return wrong


def miscounted(run: Run) -> list[str]:
    """Check that each replica's counters for the bucket match its own rows."""
    wrong = []
    for node in run.cluster.serving():
        running, bucket = node.running, run.bucket.id
        if running is None or not running.layout.lookup.holds(node.id, bucket[0]):
            continue
        start = bytes((Table.OBJECT, bucket[0])), bytes((_LOCAL,))
        counted = running.metadata.get(counter_row(bucket))
        found = Counters.decode(counted) if counted else Counters()
        right = recount(bucket, raw_rows(running, *start))
        if found != right:
            wrong.append(f"node {node.number} has counted {found}, and there are {right}")
    return wrong


async def without_blocks(run: Run) -> list[str]:
    """Report referenced blocks that are missing from nodes that should store them."""
    wrong: list[str] = []
    for node in run.cluster.serving():
        if node.running is None:
            continue
        holds = functools.partial(node.running.layout.lookup.holds, node.id, data=True)
        rows = raw_rows(node.running, bytes((Table.BLOCK_REF,)), bytes((Table.BLOCK_REF + 1,)))
        live = [key for key, value in rows.items() if not BlockRef.decode(value).deleted]
        needed = {key[2:34] for key in live if holds(key[1])}
        files = await node.run(block_files) if needed else set()
        wrong += [f"node {node.number}: {line}" for line in missing_blocks(files, needed)]
    return wrong


async def block_files(node: Node) -> set[BlockHash]:
    store = node.workers.store
    found = {copy.name.block async for copy in walk(store)}
    return {block for block in found if store.files.has(block)}  # some were deleted meanwhile


async def orphans(node: Node) -> list[str]:
    """Report block files that are neither referenced nor queued for deletion."""
    files = await block_files(node)
    referenced = set()
    queued = set()
    for block in files:
        start = block_refs_prefix(block)
        refs = raw_rows(node, start, start + b"\xff" * 17)
        if any(value and not BlockRef.decode(value).deleted for value in refs.values()):
            referenced.add(block)
        if node.metadata.get(entry_key(block)) is not None:
            queued.add(block)
    return orphan_blocks(files, referenced, queued)


def left_over(rows: Mapping[bytes, bytes], now_ms: int) -> list[str]:
    """Report leaked rows, which will never be read or deleted, given the rows of all nodes.

    Pending data belongs to its writer until its lease expires after a day. A block reference that
    arrived without its page is checked at that time too.
    """
    wrong: list[str] = []
    used: set[bytes] = set()
    for prefix, versions in _by_name(rows).items():
        wrong += [
            f"below a floor: {prefix.hex()} {gone.timestamp}"
            for gone in prunable_versions(versions)
        ]
        used |= {version.id for version in versions if not version.aborted}
    parts = b"".join(
        value for key, value in rows.items() if key[0] in (Table.PART, Table.PART_LIST)
    )
    noted = {
        checked_ref(key)
        for key in rows
        if key[0] == Table.REF_CHECK and now_ms <= due_us_of(key) // 1000 + LOOK_MS
    }
    for key, value in rows.items():
        if key[0] == Table.PENDING and is_forgotten(Pending.decode(value), now_ms):
            wrong.append(f"data that nobody gives up: {key.hex()}")
        if key[0] != Table.BLOCK_REF or BlockRef.decode(value).deleted:
            continue
        data = DataId(key[-VERSION_ID_BYTES:])
        pending = rows.get(pending_row(BlockRef.decode(value).bucket, data))
        if pending is None:
            excused = key in noted
        else:
            excused = Pending.decode(pending).state < PendingState.DONE
        if data not in used and parts.find(data) < 0 and not excused:
            wrong.append(f"a reference that belongs to nobody: {key.hex()}")
    return wrong


def is_forgotten(pending: Pending, now_ms: int) -> bool:
    """Return whether the pending data should have been cleaned up by now."""
    return pending.state < PendingState.DONE and now_ms > pending.lease_until_ms + LOOK_MS


def _by_name(rows: Mapping[bytes, bytes]) -> dict[bytes, list[ObjectVersion]]:
    """Return the versions of each object key, newest first."""
    found: dict[bytes, list[ObjectVersion]] = defaultdict(list)
    for key in sorted(rows):
        if key[0] == Table.OBJECT:
            found[key[:-TIMESTAMP_BYTES]].append(ObjectVersion.decode(timestamp_of(key), rows[key]))
    return found
