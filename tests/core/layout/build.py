"""Builders and Hypothesis strategies for small test layouts."""

from __future__ import annotations

from dataclasses import replace

from hypothesis import strategies as st

from garage_lite.core.ids import NodeId
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.layout.roles import NodeRole, Parameters
from garage_lite.core.layout.trackers import Tracker

GB = 10**9


def node(number: int) -> NodeId:
    """Return a node id that sorts by `number`."""
    return NodeId(number.to_bytes(2, "big") * 16)


def history(*roles: tuple[int, str, int | None], copies: int = 3) -> LayoutHistory:
    """Return a history at version 1, with roles given as (node number, zone, capacity)."""
    made = LayoutHistory.fresh(Parameters(copies))
    for number, zone, capacity in roles:
        made = made.with_role(node(number), NodeRole(zone, capacity), 10)
    return made.applied(1, 20)


def three_zones() -> LayoutHistory:
    return history((1, "a", 100 * GB), (2, "b", 100 * GB), (3, "c", 100 * GB))


def newest_alone(known: LayoutHistory) -> LayoutHistory:
    """Return the history as if every node had finished migrating to the newest version."""
    number = known.current.number
    for each in known.nodes():
        for tracker in Tracker:
            known = replace(known, trackers=known.trackers.raised(tracker, each, number))
    return known.pruned()


def roles() -> st.SearchStrategy[NodeRole]:
    zones = st.sampled_from(["a", "b", "c"])
    capacities = st.one_of(st.none(), st.integers(1024, 10**12))
    tags = st.lists(st.sampled_from(["x", "y"]), max_size=2).map(tuple)
    return st.builds(NodeRole, zones, capacities, tags)
