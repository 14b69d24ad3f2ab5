"""The blind write of 0.1.0 (data format 1), as a model of its coordinator in a rolling upgrade.

Today's coordinators do not write like this, but today's replicas, acceptors and proposers must work
with those that do. tests/release/ runs the real program.
"""

from __future__ import annotations

from garage_lite.core.cluster.quorum_calls import DEADLINE_SECONDS
from garage_lite.core.cluster.table.quorum_io import _fail
from garage_lite.core.cluster.table.service import FIRST, WRITE
from garage_lite.core.errors import Unavailable
from garage_lite.core.hlc import MAX_LEAD_US
from garage_lite.core.model.objects import live_versions
from garage_lite.core.model.rowkeys import object_row, partition_of_row, timestamp_of
from garage_lite.core.paxos import PaxosResult, Proposal
from garage_lite.core.quorum import QuorumResult
from garage_lite.core.table import cas


async def write_blindly(tables, changes, checks=()) -> bool:
    """Send a version and its companions without reading. Return whether it keeps its timestamp.

    It does if a quorum received it on time, or if it began before any newer write had ended.
    """
    rows, lookup = tables.quorum_rows, tables.layout.lookup
    cluster, key = rows._cluster, changes[0].key
    sets = lookup.write_sets(partition_of_row(key))
    begun = tables._time()

    async def call(node, endpoint, *payload):
        sent = [lookup.versions[-1], *payload]
        return (await cluster.call(node, endpoint, sent, timeout=DEADLINE_SECONDS)).payload

    async def write(node):
        if node == cluster.node:
            return await tables.rows.write(changes, checks)
        return await call(node, WRITE, [tuple(change) for change in changes], 0, checks)

    written = await rows._calls.write(sets, write, 0, lambda late: not late)
    if written.verdict() is QuorumResult.DONE:
        return True
    if not any(written.responses.values()):
        _fail(written)
    if not written.quorum_responded():
        return False
    elapsed_us = int((tables._time() - begun) * 1e6)

    async def was_first(node):
        if node == cluster.node:
            return tables.rows.was_first([key], elapsed_us)
        return await call(node, FIRST, [key], elapsed_us)

    on_time = {node: True for node, late in written.responses.items() if not late}
    intersecting = [one._replace(needed=len(one.nodes) - one.needed + 1) for one in sets]
    first = await rows._calls.write(intersecting, was_first, 0, bool, on_time)
    return QuorumResult.DONE in (first.verdict(), written.verdict())


def resolve_late_write(prefix, late, new_id, companion_rows=()):
    """Return the Paxos change function that keeps a late blind write or stamps it again."""

    def change(known, ballot):
        versions = cas.versions_in(known.rows)
        stamps = [each.timestamp for each in versions]
        for stamp in (*stamps, *map(timestamp_of, known.notes)):
            if stamp.id == new_id and stamp != late.timestamp:
                stands = late._replace(timestamp=stamp, order_final=True, replaces=late.timestamp)
                return PaxosResult(stands, chosen=True)
        row = object_row(prefix, late.timestamp)
        stands = late._replace(order_final=True)
        mine = [each for each in versions if each.timestamp == late.timestamp]
        if cas.name_of(row) in known.notes or any(each.order_final for each in mine):
            return PaxosResult(stands)
        if known.dropped_clock and known.dropped_clock > late.timestamp.clock - MAX_LEAD_US:
            raise Unavailable(
                "It is unknown whether this took effect. Check the result before you retry."
            )
        if mine and live_versions(versions)[:1] == mine:
            settles = Proposal(b"", (), (cas.name_of(row),))
            return PaxosResult(stands, settles, ((row, stands.encode()),))
        newest = max([late.timestamp, *stamps])
        stamp = newest._replace(successor=newest.successor + 1, id=new_id)
        placed = stands._replace(timestamp=stamp, replaces=late.timestamp, ballot=ballot)
        row = object_row(prefix, stamp)
        rows = ((row, placed.encode()), *companion_rows)
        return PaxosResult(placed, Proposal(cas.name_of(row), rows))

    return change
