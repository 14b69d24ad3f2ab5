"""Collects the state of a running node for core/health to evaluate."""

from __future__ import annotations

import logging
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.cluster.sync.losses import reportable
from garage_lite.core.disk.lsm.loop_reads import retries_slow_reads
from garage_lite.core.errors import DiskNotResponding, NodeError
from garage_lite.core.health.conditions import (
    AWAY_SECONDS,
    CLOCK_WRONG,
    LimitStatus,
    NodeObservation,
    Observations,
)
from garage_lite.core.health.disks import DiskRole, DiskStatus
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.health.losses import Loss
from garage_lite.core.health.remedies import NodeRoleStatus, Safety, Situation
from garage_lite.core.ids import PARTITIONS, NodeId
from garage_lite.core.layout.history import Obstacle
from garage_lite.core.layout.lookup import NodeSet
from garage_lite.core.net.mesh import clock_monitor
from garage_lite.core.net.mesh.link_table import PeerView
from garage_lite.core.store.keyring.service import KeyStatus
from garage_lite.core.wire.clock_skew import nearest_median
from garage_lite.core.workers.block.presence import MissingBlocks, missing_blocks
from garage_lite.web.admin.handlers.cluster import (
    group_up,
    is_catching_up,
    is_out_of_space,
    outdated_nodes,
    quorum_nodes,
    reported_status,
)
from garage_lite.web.admin.handlers.durability import links_of
from garage_lite.web.admin.handlers.former_nodes import NONE_AWAITED, awaited_blocks, former_name
from garage_lite.web.admin.handlers.redundancy import (
    NodeStates,
    can_read,
    can_read_forwarded_blocks,
    have_quorums,
    live_copies,
)

log = logging.getLogger(__name__)

ALERTS: Final = "alerts"
"""The name of the cluster setting that configures where and when alerts are sent."""
_RECENT_MS: Final = 24 * 3_600_000


def cut_off_nodes(context: NodeContext) -> set[NodeId]:
    """Return the nodes with a role that may well be on, although no running node reaches them."""
    history, me = context.layout.history, context.facts.node
    # A node that was added during the outage has never had a link to them, and proves nothing.
    witnesses = {me, *context.up.intersection(history.active[0].roles)}
    return links_of(context, history.current).cut_off(witnesses) - context.up


def _nodes(context: NodeContext) -> tuple[NodeObservation, ...]:
    history = context.layout.history
    up, cut_off = context.up, cut_off_nodes(context)
    peers = {} if context.mesh is None else {peer.node: peer for peer in context.mesh.peers()}
    return tuple(
        NodeObservation(
            node.hex(),
            display_name(context, node),
            node in up,
            peers[node].seen_seconds_ago if node in peers else None,
            _clock_ahead(peers.get(node)),
            node in cut_off,
            context.workers.peers.silent_ms(node) / 1000,
            node not in history.current.roles,
            node not in history.storage_nodes(),
        )
        for node in sorted({*history.nodes(), context.facts.node})
    )


async def observe(context: NodeContext, *, reads_metadata: bool = True) -> Observations:
    """Collect the node's current state.

    Only the disks and the key file are read in a thread, because they may hang. All other state
    belongs to the event loop. Without `reads_metadata`, what could wait for a disk is left out.
    """
    disks = await disk_statuses(context)
    tracker, stored = context.workers.losses.tracker, await _stored_state(context, reads_metadata)
    keys, losses, missing, is_checking, is_disk_full = stored
    awaited = await context.briefly(awaited_blocks, NONE_AWAITED) if any(missing) else NONE_AWAITED
    # The median includes this node's own clock: of three clocks, the one that differs from the
    # other two is wrong.
    skews = context.mesh.skews_us() if context.mesh is not None else []
    metadata = context.metadata.status()
    recovery, repair = tracker.last_recovery, replace(context.workers.resync.repair)
    voltage = context.services.voltage
    return Observations(
        me=context.facts.node.hex(),
        uptime_seconds=(context.clock.monotonic_us() - context.started_us) / 1e6,
        nodes=_nodes(context),
        disks=tuple(disks),
        limit=_limit(context),
        is_disk_full=is_disk_full,
        freeing_minutes=context.blocks.files.space.freeing_minutes,
        metadata_failed=metadata.failed or None,
        metadata_damaged=next(iter(context.metadata.sstable_damage), None),
        losses=tuple(losses),
        unreadable=context.workers.losses.unreadable(),
        kept_bytes=tracker.kept and tracker.kept[1],
        recovery=recovery
        if recovery and context.clock.now_ms() - recovery[0] < _RECENT_MS
        else None,
        emptied_disks=_emptied_disks(context),
        skew_seconds=-nearest_median(skews or [0]) / 1e6,
        clock_holds_writes=not context.cluster.clock_is_sane(),
        seconds_since_undervoltage=voltage.seconds_since_low() if voltage else None,
        damaged_blocks=context.workers.scrub.state.corruptions,
        missing_blocks=max(missing.failed, awaited.blocks),
        holders_off={node.hex(): former_name(context, node) for node in awaited.holders},
        repair=repair,
        is_fetching=any(missing),
        is_checking=is_checking or (repair.is_pending and not repair),
        compaction_error=metadata.compaction_error or None,
        unsaved_keys=tuple(key.record.id for key in keys if key.is_only_copy),
        missing_keys=tuple(key.record.id for key in keys if key.is_missing),
        key_file_error=context.storage.keyring.problem or None,
        blocking_nodes=tuple(sorted(_obstacles(context))),
        outdated_nodes={
            node.hex(): display_name(context, node) for node in outdated_nodes(context)
        },
        is_banned=context.layout.is_banned and context.layout.is_removed,
        other_group={
            node.hex(): display_name(context, node) for node in context.membership.other_group()
        },
        layout_version=context.layout.history.current.number,
        down_after_seconds=_offline_alert_seconds(context),
        context=context,
    )


async def _stored_state(
    context: NodeContext, reads_metadata: bool
) -> tuple[list[KeyStatus], list[Loss], MissingBlocks, bool, bool]:
    """Return the keys, the losses, the result of `_missing_blocks`, and whether a disk is full."""
    if not reads_metadata:
        losses = reportable(context.workers.losses.tracker.record.open)
        return [], losses, MissingBlocks(0, 0), True, False
    keys = await context.storage.keyring.status()
    await context.briefly(_refresh_losses, None)
    losses = reportable(context.workers.losses.tracker.record.open)
    missing, is_checking = await context.briefly(_missing_blocks, (MissingBlocks(0, 0), True))
    is_full = not context.blocks.files.space.is_at_limit and await is_out_of_space(context)
    return keys, losses, missing, is_checking, is_full


async def _refresh_losses(context: NodeContext) -> None:
    await context.workers.losses.refresh()


async def _missing_blocks(context: NodeContext) -> tuple[MissingBlocks, bool]:
    """Return the missing blocks, and whether there may be more."""
    # Read this first: a check that finishes later may queue blocks that the count does not see.
    is_checking = context.workers.is_checking()
    try:
        missing = await retries_slow_reads(missing_blocks)(context.workers.resync)
    except DiskNotResponding:  # It says nothing about blocks, so the last result stands.
        raise
    except NodeError as error:
        log.debug("missing blocks cannot be counted: %s", error.message)
        missing, is_checking = MissingBlocks(context.workers.resync.persistent_errors, 0), True
    if len(context.known) == 1:  # no node exists that a waiting block could come from
        missing = MissingBlocks(sum(missing), 0)
    return missing, is_checking


def _emptied_disks(context: NodeContext) -> tuple[tuple[int, str, str, int], ...]:
    return tuple(
        (at_ms, job.record.path, job.outcome, job.record.lost_file_count)
        for job in context.workers.emptying_statuses()
        if job.outcome and context.clock.now_ms() - (at_ms := job.record.ended_ms or 0) < _RECENT_MS
    )


def _limit(context: NodeContext) -> LimitStatus | None:
    space = context.blocks.files.space
    if space.limit is None:
        return None
    return LimitStatus(space.limit, space.left_bytes or 0, space.is_at_limit)


def _obstacles(context: NodeContext) -> dict[str, Obstacle]:
    """Return the nodes that are down and block a layout change until the operator acts."""
    found = context.workers.dead_nodes.obstacles().items()
    return {node.hex(): why for node, why in found if why is not Obstacle.GIVING_UP}


def _clock_ahead(peer: PeerView | None) -> float | None:
    if peer is None or peer.skew_us is None or peer.facts.get(clock_monitor.FACT) is not False:
        return None
    return peer.skew_us / 1e6


def _offline_alert_seconds(context: NodeContext) -> float:
    match context.catalog.setting(ALERTS):
        case {"awaySeconds": int() as seconds}:
            return seconds
    return AWAY_SECONDS


def display_name(context: NodeContext, node: NodeId) -> str:
    """Return a node's display name.

    The name is a tag that no other node has, or else the hostname, which many machines may share.
    It is "" if the node has not reported a hostname yet.
    """
    history = context.layout.history
    is_former = node in context.layout.outdated_peers or node in context.membership.other_group()
    active = (*(history.retired if is_former else ()), *history.active)
    roles = {each: role for version in active for each, role in version.roles.items()}
    for tag in roles[node].tags if node in roles else ():
        if ":" not in tag and sum(tag in role.tags for role in roles.values()) == 1:
            return tag
    if node == context.facts.node:
        return context.facts.hostname
    name = reported_status(context, node).get("hostname")
    return name[:253] if isinstance(name, str) else ""


def with_node_names(context: NodeContext, message: str) -> str:
    """Return an error message of the core, which knows only ids, with the nodes' names."""
    for node in context.known:
        if f"node {(short := node.hex()[:16])}" in message and (
            name := display_name(context, node)
        ):
            message = message.replace(f"node {short}", f"node {name} ({short})")
    return message


async def disk_statuses(context: NodeContext) -> list[DiskStatus]:
    """Examine the disks and return their states. A disk that hangs delays this by a second."""
    await context.disks.examine()
    disks = context.disks.statuses()
    if context.metadata.status().disk_full:
        return [
            replace(disk, free=0) if DiskRole.METADATA in disk.roles else disk for disk in disks
        ]
    return disks


def situation(context: NodeContext, found: Safety) -> Situation:
    history = context.layout.history
    current, up = history.current, group_up(context)
    roles = tuple(
        NodeRoleStatus(
            node.hex(), display_name(context, node), role.zone, role.capacity, role.tags, node in up
        )
        for node, role in sorted(current.roles.items())
    )
    spare = sorted(up - set(history.nodes()) - outdated_nodes(context))
    obstacles = _obstacles(context)
    return Situation(
        found,
        roles,
        tuple((node.hex(), display_name(context, node)) for node in spare),
        current.number,
        len(history.active) > 1,
        max(current.copies, current.data_copies),
        [node for node, why in obstacles.items() if why is Obstacle.ACK],
        [node for node, why in obstacles.items() if why is Obstacle.DATA],
        context.layout.grows,
        [node.hex() for node in cut_off_nodes(context)],
        sorted(node.hex() for node in context.membership.other_group()),
        context.facts.node.hex(),
    )


def safety(
    context: NodeContext,
    problems: Sequence[HealthCondition] = (),
    behind: Collection[str] = (),
    fetching: Collection[str] = (),
    receiving: Collection[str] = (),
) -> Safety:
    """Return the fewest live copies of any rows or blocks, and whether reads and writes all work.

    `behind`, `fetching` and `receiving` have the hex ids of nodes. `NodeStates` (redundancy.py)
    explains them, and `live_copies` says how they lower the count.
    """
    lookup = context.layout.lookup
    current = context.layout.history.current
    # A file needs its rows and its blocks, so the lower of their two settings protects it.
    copies = min(current.copies, current.data_copies)
    if not lookup.ready or context.layout.is_removed:  # This node serves no request.
        return Safety(copies, 0, writable=False, readable=False)
    write_sets: list[NodeSet] = []
    read_sets: list[NodeSet | None] = []
    for partition in range(PARTITIONS):
        for data in (False, True):  # The replicas of its rows, then those of its blocks.
            write_sets += lookup.write_sets(partition, data=data)
            read_sets.append(lookup.read_set(partition, data=data))

    states = _node_states(context, problems, behind, fetching, receiving)
    least = min(
        live_copies(each, states.intact, states.behind, states.receiving) for each in write_sets
    )
    has_write_quorums = have_quorums(write_sets, states.accepting_writes)
    writable = not _refuses_writes(context, problems) and has_write_quorums

    has_lost_data = any(problem.fails_reads for problem in problems)
    # Every request reads its access key and its bucket, from a quorum of each active layout.
    can_read_catalog = have_quorums(lookup.catalog_read_sets(), states.up)
    can_read_files = all(can_read(each, states) for each in read_sets)
    # A new block may so far be only on the write quorum, while the other replicas fetch it.
    can_read_new_blocks = can_read_forwarded_blocks(write_sets, states)
    readable = not has_lost_data and can_read_catalog and can_read_files and can_read_new_blocks
    return Safety(copies, least, writable, readable)


def _node_states(
    context: NodeContext,
    problems: Sequence[HealthCondition],
    behind: Collection[str],
    fetching: Collection[str],
    receiving: Collection[str],
) -> NodeStates:
    """Sort the running nodes by what they can do. The arguments are those of `safety`."""
    up = quorum_nodes(context)

    def running(hex_ids: Collection[str]) -> set[NodeId]:
        return {node for node in up if node.hex() in hex_ids}

    return NodeStates(
        up=up,
        intact=up - running({each.node for each in problems if each.loses_copies}),
        accepting_writes=up - running({each.node for each in problems if each.fails_writes}),
        behind=running(behind) | {node for node in up if is_catching_up(context, node)},
        fetching=running(fetching),
        receiving=running(receiving),
    )


def _refuses_writes(context: NodeContext, problems: Sequence[HealthCondition]) -> bool:
    """Return whether a node distrusts its id or its clock.

    Such a node refuses its own clients, whatever the quorum is.
    """
    if context.mesh is not None and context.mesh.warnings.has_duplicate_id():
        return True
    return any(problem.kind is CLOCK_WRONG and problem.fails_writes for problem in problems)
