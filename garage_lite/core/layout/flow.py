"""Deterministic minimum-cost maximum flow on small integer graphs.

This is Ford and Fulkerson's primal-dual algorithm (Ahuja, Magnanti and Orlin, "Network Flows",
chapter 9). Each round computes shortest distances by reduced cost, then a blocking flow (Dinic) on
the arcs of reduced cost 0, until the sink is unreachable. Costs are 0 or 1, so distances are found
with a bucket queue, and the number of rounds is at most the cost of the most expensive path. This
module knows nothing about nodes or partitions.
"""

from __future__ import annotations

from collections import deque
from typing import Final

_INFINITY: Final = 1 << 60


class FlowGraph:
    """A flow network that stores each arc `a` with its reverse `a ^ 1`. Costs must not be
    negative."""

    __slots__ = ("arcs_of", "capacity", "cost", "heads", "potential")

    def __init__(self, vertices: int) -> None:
        self.arcs_of: list[list[int]] = [[] for _ in range(vertices)]
        self.heads: list[int] = []
        self.capacity: list[int] = []
        self.cost: list[int] = []
        self.potential = [0] * vertices

    def add(self, tail: int, head: int, capacity: int, cost: int = 0) -> int:
        """Add an arc and return its number. A vertex's arcs are visited in the order they were
        added."""
        arc = len(self.heads)
        self.heads += (head, tail)
        self.capacity += (capacity, 0)
        self.cost += (cost, -cost)
        self.arcs_of[tail].append(arc)
        self.arcs_of[head].append(arc + 1)
        return arc

    def used(self, arc: int) -> bool:
        """Return whether any flow passes through `arc`."""
        return self.capacity[arc ^ 1] > 0

    def augment_to_max(self, source: int, sink: int) -> int:
        """Send the maximum flow at minimum cost. Return the amount of flow added."""
        total = 0
        while self._raise_potentials(source, sink):
            while (level := self._levels(source, sink)) is not None:
                total += self._blocking_flow(source, sink, level)
        return total

    def _raise_potentials(self, source: int, sink: int) -> bool:
        """Add the shortest distances from `source`, by reduced cost, to the potentials. Return
        whether `sink` is reachable."""
        heads, capacity, cost, potential = self.heads, self.capacity, self.cost, self.potential
        distance = [_INFINITY] * len(potential)
        distance[source] = 0
        buckets: dict[int, deque[int]] = {0: deque((source,))}
        now = 0
        while buckets:
            while now not in buckets:
                now += 1
            queue = buckets[now]
            while queue:
                tail = queue.popleft()
                if distance[tail] != now:
                    continue
                base = now + potential[tail]
                for arc in self.arcs_of[tail]:
                    if capacity[arc] > 0:
                        head = heads[arc]
                        reached = base + cost[arc] - potential[head]
                        if reached < distance[head]:
                            distance[head] = reached
                            buckets.setdefault(reached, deque()).append(head)
            del buckets[now]
        end = distance[sink]
        if end == _INFINITY:
            return False
        for vertex, reached in enumerate(distance):
            potential[vertex] += min(reached, end)
        return True

    def _levels(self, source: int, sink: int) -> list[int] | None:
        """Return each vertex's depth from `source` over arcs of reduced cost 0, or None if `sink`
        is unreachable."""
        heads, capacity, cost, potential = self.heads, self.capacity, self.cost, self.potential
        level = [-1] * len(potential)
        level[source] = 0
        queue = deque((source,))
        while queue:
            tail = queue.popleft()
            base = potential[tail]
            for arc in self.arcs_of[tail]:
                head = heads[arc]
                if level[head] < 0 and capacity[arc] > 0 and base + cost[arc] == potential[head]:
                    level[head] = level[tail] + 1
                    queue.append(head)
        return None if level[sink] < 0 else level

    def _blocking_flow(self, source: int, sink: int, level: list[int]) -> int:
        """Saturate every shortest path in the level graph, depth first."""
        heads, capacity, cost, potential = self.heads, self.capacity, self.cost, self.potential
        following = [0] * len(potential)  # per vertex, the first arc not yet ruled out
        path: list[int] = []
        vertex, total = source, 0
        while True:
            if vertex == sink:
                total += self._push(path)
                path.clear()
                vertex = source
                continue
            arcs = self.arcs_of[vertex]
            below, base = level[vertex] + 1, potential[vertex]
            for place in range(following[vertex], len(arcs)):
                arc = arcs[place]
                head = heads[arc]
                if (
                    capacity[arc] > 0
                    and level[head] == below
                    and base + cost[arc] == potential[head]
                ):
                    following[vertex] = place
                    path.append(arc)
                    vertex = head
                    break
            else:
                following[vertex] = len(arcs)
                if not path:
                    return total
                vertex = heads[path.pop() ^ 1]
                following[vertex] += 1

    def _push(self, path: list[int]) -> int:
        amount = min(self.capacity[arc] for arc in path)
        for arc in path:
            self.capacity[arc] -= amount
            self.capacity[arc ^ 1] += amount
        return amount
