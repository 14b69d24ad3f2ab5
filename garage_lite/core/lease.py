"""Read leases, which let a node read its local rows as if it had read from a quorum. No I/O.

A grant confirms that the holder has every write that the granter has. A node with grants from a
read quorum has therefore seen every write that a write quorum had applied when the node requested
them. It may rely on this until `HOLD_US` after that request.

A write that must be visible everywhere is complete once each node has either applied it or can no
longer hold a lease from earlier grants. The latter is true when, among the nodes that applied the
write, so many old grants have expired that the other nodes do not form a read quorum.

Grants are never revoked and never persisted. After a start, a node assumes for a while that any
node may hold one of its grants.

Times are microseconds on each node's own monotonic clock. They are never compared between nodes,
and the clocks may run at different rates (`CLOCK_ERROR`).
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable, Mapping
from typing import Final, NamedTuple

CLOCK_ERROR: Final = 0.01
"""Assumed upper bound on clock drift, as a fraction of real time."""
HOLD_US: Final = 4_000_000
"""Lease duration. It is long enough to survive two consecutive lost renewals at a round-trip time
of 200 ms, and short enough to wait out when a node has just died."""
GRANT_US: Final = 4_200_000
"""How long the granter, and a writer waiting for expiry, must assume that a grant is held. The
holder counts from its request, and this exceeds its duration by more than two clocks can drift."""
RENEW_US: Final = HOLD_US // 3

if GRANT_US * (1 - CLOCK_ERROR) < HOLD_US * (1 + CLOCK_ERROR):
    raise AssertionError("a lease would outlive what its granters believe")


type Quorum[N: Hashable] = tuple[Collection[N], int]
"""A set of nodes and its quorum size."""

NEVER: Final = -1


class Lease[N: Hashable]:
    """The holder's side of a lease."""

    def __init__(self) -> None:
        self._requested: dict[N, int] = {}

    def granted(self, by: N, requested_us: int) -> None:
        """Record a grant from `by` that was requested at `requested_us`.

        The caller must have applied all rows in the response. A node also grants to itself, unless
        it may have lost writes that it had applied.
        """
        self._requested[by] = max(requested_us, self._requested.get(by, NEVER))

    def until(self, readers: Iterable[Quorum[N]]) -> int:
        """Return the time at which the lease expires. It needs a read quorum of each of
        `readers`."""
        return min([self._until(nodes, needed) for nodes, needed in readers], default=NEVER)

    def _until(self, nodes: Collection[N], needed: int) -> int:
        lapse = sorted((self._expiry(node) for node in nodes), reverse=True)
        return lapse[needed - 1] if len(lapse) >= needed else NEVER

    def _expiry(self, node: N) -> int:
        requested = self._requested.get(node)
        return NEVER if requested is None else requested + HOLD_US


class Outstanding[N: Hashable](NamedTuple):
    """The remaining lifetimes of a node's grants, in microseconds. 0 means that none is held."""

    anybody: int
    """Lifetime for nodes not in `named`, which may have received a grant before the granter
    restarted."""
    named: Mapping[N, int]

    def by(self, node: N) -> int:
        return max(self.anybody, self.named.get(node, 0))


class Grants[N: Hashable]:
    """The granter's side: its record of the grants it has issued."""

    def __init__(self, now_us: int) -> None:
        """`now_us` is the node's start time. It may have issued any grant just before that."""
        self._anybody_until = now_us + GRANT_US
        self._until: dict[N, int] = {}

    def grant(self, node: N, now_us: int) -> None:
        self._until[node] = now_us + GRANT_US

    def outstanding(self, now_us: int) -> Outstanding[N]:
        self._until = {node: until for node, until in self._until.items() if until > now_us}
        named = {node: until - now_us for node, until in self._until.items()}
        return Outstanding(max(0, self._anybody_until - now_us), named)


class LeaseExpiry[N: Hashable]:
    """The writer's side: tracks how long a lease holder may still read without seeing a write."""

    def __init__(self, writers: Iterable[Quorum[N]], written_us: int) -> None:
        """`writers` are the node sets that may hold a lease.

        A write quorum of each set has applied the write at `written_us`, so later grants include
        it.
        """
        self._writers = list(writers)
        self._latest = written_us + GRANT_US
        self._reported: dict[N, tuple[int, Outstanding[N]]] = {}

    def applied(self, by: N, outstanding: Outstanding[N], now_us: int) -> None:
        """Record that `by` has applied the write, and which earlier grants it reported."""
        self._reported[by] = (now_us, outstanding)

    def complete_at_us(self) -> int:
        """Return the time from which no node that lacks the write can read under a lease.

        Return NEVER if all nodes have applied the write. The time is at most one lease duration
        away, and each call of `applied` may make it earlier.
        """
        holders = {node for nodes, _ in self._writers for node in nodes}
        for _, outstanding in self._reported.values():
            holders.update(outstanding.named)
        lapses = [
            self._expiry(holder, nodes, needed)
            for holder in holders - self._reported.keys()
            for nodes, needed in self._writers
        ]
        return min(self._latest, max(lapses, default=NEVER))

    def _expiry(self, holder: N, nodes: Collection[N], needed: int) -> int:
        """Return when enough grants from `nodes` to `holder` expire that no read quorum remains."""
        reported = [self._reported[node] for node in nodes if node in self._reported]
        lapses = sorted(now_us + outstanding.by(holder) for now_us, outstanding in reported)
        return lapses[needed - 1] if len(lapses) >= needed else self._latest
