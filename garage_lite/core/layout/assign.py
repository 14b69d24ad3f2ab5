"""Computes the optimal assignment of partitions to storage nodes.

All partitions have the same size s. Each is stored on `copies` different nodes in at least `spread`
zones, and a node of capacity c stores at most c // s partitions. The goal is the largest s and,
among assignments of that size, the fewest copies that `previous` did not have. The problem and its
flow graph are Garage's (Charbit-Azerad, "Optimal partition assignment in Garage", 2022):

    source -> p+    spread           the first copies, at most one per zone
    source -> p-    copies - spread  the remaining copies, in any zone
    p+ -> (p, z)    1
    p- -> (p, z)    copies - spread
    (p, z) -> n     1                for each node n in zone z; cost 0 if in `previous`, else 1
    n -> sink       c // s

Finding the largest s needs no flow computation. Let K(z) be the sum of min(P, c // s) over the
nodes of zone z. By the max-flow min-cut theorem, a size is feasible if and only if the sum of all K
is at least P * copies and, for each r in 1 .. spread - 1, the sum without the r largest is at least
P * (spread - r). The tests check this against the flow.

One minimum-cost flow then gives the assignment. This module must not know versions or roles.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from hashlib import blake2b
from typing import Final, NamedTuple

from garage_lite.core.errors import InvariantBroken, NotAllowedHere
from garage_lite.core.ids import PARTITIONS
from garage_lite.core.text.message import said
lazy from garage_lite.core.layout.flow import FlowGraph

_SOURCE: Final = 0
_SINK: Final = 1
_FIRST: Final = 2


class StorageNode(NamedTuple):
    """A node that can store partitions. `name` is its id and is used only to break ties."""

    name: bytes
    zone: str
    capacity: int


@dataclass(frozen=True, slots=True)
class Assignment:
    """The replicas of each partition, as ascending indices into the list of nodes."""

    partition_size: int
    """In bytes. All partitions have the same size."""
    replicas: tuple[tuple[int, ...], ...]


def largest_partition_size(
    nodes: Sequence[StorageNode], copies: int, spread: int, partitions: int = PARTITIONS
) -> int:
    """Return the largest feasible partition size in bytes, or 0 if not even one byte fits."""
    low, high = 0, sum(node.capacity for node in nodes) + 1
    while low + 1 < high:
        size = (low + high) // 2
        if size_fits(nodes, copies, spread, size, partitions):
            low = size
        else:
            high = size
    return low


def size_fits(
    nodes: Sequence[StorageNode], copies: int, spread: int, size: int, partitions: int
) -> bool:
    """Return whether partitions of `size` bytes fit, by the closed form in the module docstring."""
    places: dict[str, int] = {}
    for node in nodes:
        places[node.zone] = places.get(node.zone, 0) + min(partitions, node.capacity // size)
    left = sum(places.values())
    if left < partitions * copies:
        return False
    by_zone = sorted(places.values(), reverse=True)
    for taken in range(1, spread):
        left -= by_zone[taken - 1] if taken <= len(by_zone) else 0
        if left < partitions * (spread - taken):
            return False
    return True


def assign(
    nodes: Sequence[StorageNode],
    copies: int,
    spread: int,
    previous: Sequence[frozenset[int]] | None = None,
    partitions: int = PARTITIONS,
) -> Assignment:
    """Return the optimal assignment. Equal arguments give the same result on every machine.

    For each partition, `previous` holds the indices into `nodes` of its current replicas. Raises
    NotAllowedHere, with a message for the user, if no assignment exists.
    """
    zones = {node.zone for node in nodes}
    if len(nodes) < copies:
        raise NotAllowedHere(
            said(
                t"The number of nodes with positive capacity ({len(nodes)}) is smaller than the"
                t" replication factor ({copies})."
            )
        )
    if len(zones) < spread:
        raise NotAllowedHere(
            said(
                t"The number of zones with non-gateway nodes ({len(zones)}) is smaller than the"
                t" redundancy parameter ({spread})"
            )
        )
    size = largest_partition_size(nodes, copies, spread, partitions)
    if size == 0:
        raise NotAllowedHere("The nodes' capacities are too small to store one byte per partition.")
    graph, places = _graph(nodes, copies, spread, size, previous, partitions)
    if graph.augment_to_max(_SOURCE, _SINK) != partitions * copies:
        raise InvariantBroken("the closed form promised a partition size that the flow can't reach")
    replicas = tuple(
        tuple(sorted(node for node, arc in of_partition.items() if graph.used(arc)))
        for of_partition in places
    )
    return Assignment(size, replicas)


def _graph(
    nodes: Sequence[StorageNode],
    copies: int,
    spread: int,
    size: int,
    previous: Sequence[frozenset[int]] | None,
    partitions: int,
) -> tuple[FlowGraph, list[dict[int, int]]]:
    """Return the flow graph and, for each partition, the arc that assigns it to each node."""
    zones = sorted({node.zone for node in nodes})
    by_zone = {zone: [i for i, node in enumerate(nodes) if node.zone == zone] for zone in zones}
    width = 2 + len(zones)
    first_node = _FIRST + partitions * width
    graph = FlowGraph(first_node + len(nodes))
    places: list[dict[int, int]] = []
    for partition in range(partitions):
        spreading = _FIRST + partition * width
        anywhere = spreading + 1
        graph.add(_SOURCE, spreading, spread)
        graph.add(_SOURCE, anywhere, copies - spread)
        order = _order(nodes, partition)
        held = previous[partition] if previous is not None else None
        arcs: dict[int, int] = {}
        for zone in sorted(zones, key=lambda zone: min(order[i] for i in by_zone[zone])):
            in_zone = spreading + 2 + zones.index(zone)
            graph.add(spreading, in_zone, 1)
            graph.add(anywhere, in_zone, copies - spread)
            for node in sorted(by_zone[zone], key=order.__getitem__):
                cost = 0 if held is None or node in held else 1
                arcs[node] = graph.add(in_zone, first_node + node, 1, cost)
        places.append(arcs)
    for index, holder in enumerate(nodes):
        graph.add(first_node + index, _SINK, min(partitions, holder.capacity // size))
    return graph, places


def _order(nodes: Sequence[StorageNode], partition: int) -> Mapping[int, bytes]:
    """Return sort keys that order the nodes differently for each partition (rendezvous hashing).

    With a fixed order, the first nodes would share all their partitions with each other. A lost
    node would then be rebuilt from a few peers instead of from all of them.
    """
    salt = partition.to_bytes(4, "big")
    return {
        index: blake2b(node.name, digest_size=8, salt=salt).digest()
        for index, node in enumerate(nodes)
    }
