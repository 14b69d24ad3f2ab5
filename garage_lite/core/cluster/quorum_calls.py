"""Sends one request to several nodes and waits for a quorum of each node set.

A write goes to all nodes. A read goes to as few as needed, nearest first, and to one more whenever
a response is late (hedging). The caller never waits for a slow or dead node once the quorums are
reached. Writes to such a node continue in the background, bounded in time and size.

This module deals with nodes and responses, and must not know about rows.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from typing import Any, Final

from garage_lite.core.errors import (
    CallerError,
    DiskFull,
    GarageLiteError,
    GivenUp,
    QuorumNotReached,
    Recovering,
    refusal_from,
)
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.lookup import NodeSet
from garage_lite.core.limits import LINGERING_BYTES_MAX
from garage_lite.core.net.rpc.peers import Cluster, NotConnected
from garage_lite.core.quorum import QuorumResult, quorum_result
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.text.message import joined, said, with_cause
from garage_lite.core.wire.mux import PeerFailed

DEADLINE_SECONDS: Final = 10.0
"""Deadline of each phase. A node that has not responded by then counts as failed."""
HEDGE_SECONDS_MIN: Final = 0.02
"""Minimum hedging delay. A garbage collection pause or a disk sync should not trigger a hedge."""
HEDGE_SECONDS_MAX: Final = 1.0
HEDGE_ROUND_TRIPS: Final = 2.0
FALLBACK_SECONDS_MIN: Final = 0.1
"""Minimum wait for the remaining nodes when a quorum has responded to a write but some responses do
not count. The caller's fallback costs two more phases, so one slow disk sync should not trigger it.
"""
SUSPECT_SECONDS: Final = 10.0
"""How long a node that was late is tried last, unless it responds to some request. One read per
period probes it."""

Send = Callable[[NodeId], Coroutine[Any, Any, Any]]


class QuorumRound:
    """The responses to one request, and whether they form a quorum."""

    def __init__(self, sets: Sequence[NodeSet], counts: Callable[[Any], bool]) -> None:
        """`counts(response)` returns whether a response counts toward a quorum or as a failure."""
        self.sets = sets
        self.responses: dict[NodeId, Any] = {}
        self.failures: dict[NodeId, Exception] = {}
        self._counts = counts
        self._good: set[NodeId] = set()
        self._bad: set[NodeId] = set()
        self._verdict: QuorumResult | None = None

    def add_response(self, node: NodeId, response: Any) -> None:
        self.responses[node] = response
        (self._good if self._counts(response) else self._bad).add(node)
        self._verdict = None

    def add_failure(self, node: NodeId, error: Exception) -> None:
        self.failures[node] = error
        self._bad.add(node)
        self._verdict = None

    def verdict(self) -> QuorumResult:
        """Return DONE if every set has its quorum, IMPOSSIBLE if one cannot reach it, and else
        WAIT."""
        if self._verdict is None:
            self._verdict = self._count()
        return self._verdict

    def _count(self) -> QuorumResult:
        if self.failures and self.failed_with(GivenUp):
            return QuorumResult.IMPOSSIBLE
        worst = QuorumResult.DONE
        for one in self.sets:
            good = len(self._good.intersection(one.nodes))
            bad = len(self._bad.intersection(one.nodes))
            found = quorum_result(one.needed, len(one.nodes), good, bad)
            if found is QuorumResult.IMPOSSIBLE:
                return found
            if found is QuorumResult.WAIT:
                worst = found
        return worst

    def quorum_responded(self) -> bool:
        """Return whether a quorum of each set has responded, including responses that do not
        count."""
        return all(len(self.responses.keys() & one.nodes) >= one.needed for one in self.sets)

    def failed_with(self, kind: type[GarageLiteError]) -> list[NodeId]:
        """Return the nodes that failed with this error, whether it was raised locally or
        remotely."""
        return [node for node, error in self.failures.items() if _code(error) == kind.code]

    def error(self) -> Exception:
        """Return the error that explains why there is no quorum.

        A replica's rejection is returned only if the rejections alone rule out a quorum. Otherwise
        the outcome is unknown.
        """
        refusals = {
            node: refusal
            for node, error in self.failures.items()
            if (refusal := _refusal(error)) is not None
        }
        for refusal in refusals.values():
            if isinstance(refusal, GivenUp):  # One such rejection represents a quorum.
                return refusal
        for one in self.sets:
            refused = [node for node in one.nodes if node in refusals]
            if len(one.nodes) - len(refused) < one.needed:
                return refusals[refused[0]]
        for error in self.failures.values():
            if not isinstance(error, GarageLiteError):
                return error
        if full := self.failed_with(DiskFull):
            return DiskFull(str(self.failures[full[0]]))
        short = min(self.sets, key=lambda one: sum(node in self._good for node in one.nodes))
        good = sum(node in self._good for node in short.nodes)
        # The call fails as soon as a quorum is impossible, before the others have responded.
        if (left := sum(node not in self.failures for node in short.nodes)) < short.needed:
            good = left
        why = joined(sorted({str(error) for error in self.failures.values()}), "; ")
        missed = QuorumNotReached(
            with_cause(said(t"At most {good} of the {short.needed} required nodes responded"), why)
        )
        missed.has_offline_nodes = bool(self.failed_with(NotConnected))
        return missed


def _code(error: Exception) -> str | None:
    return error.code if isinstance(error, GarageLiteError) else None


def _refusal(error: Exception) -> CallerError | None:
    """Return the CallerError that a replica raised, or None. A peer's is rebuilt from its code."""
    if isinstance(error, CallerError):
        return error
    return refusal_from(error.code, str(error)) if isinstance(error, PeerFailed) else None


class QuorumCalls:
    """Makes quorum reads and writes on behalf of this node."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._suspects: dict[NodeId, float] = {}
        """For each node that was late, the event loop time until which it is tried last."""
        self._recovering: dict[NodeId, float] = {}
        """The same for recovering peers. A successful write does not show that they serve reads."""
        self._running: set[asyncio.Task[Any]] = set()
        self._lingering: Counter[NodeId] = Counter()
        """Bytes of writes per node that are still in flight after reaching their quorums."""

    async def write(
        self,
        sets: Sequence[NodeSet],
        send: Send,
        size: int,
        counts: Callable[[Any], bool] = lambda response: True,
        known: Mapping[NodeId, Any] | None = None,
        include_local: bool = False,
    ) -> QuorumRound:
        """Send a request to every node of the sets, to the local node last.

        Return once every set has its quorum or one cannot reach it; the caller checks `verdict()`.
        If a quorum has responded but some responses do not count, wait only briefly for the other
        nodes, because the caller has a fallback.

        `size` is the message size in bytes. `known` holds responses that the caller already has;
        those nodes are not contacted. `include_local` also waits for this node's own replica.
        """
        quorum_round = QuorumRound(sets, counts)
        for node, response in (known or {}).items():
            quorum_round.add_response(node, response)
        waiting = _RoundWaiter(quorum_round)
        nodes = dict.fromkeys(node for one in sets for node in one.nodes)
        tasks = {
            node: self._start(node, send(node), waiting)
            for node in sorted(nodes, key=self._cluster.node.__eq__)
            if node not in quorum_round.responses
        }
        try:
            await waiting.decided(DEADLINE_SECONDS, heard=True)
            if quorum_round.verdict() is QuorumResult.WAIT and quorum_round.quorum_responded():
                late = [node for node, task in tasks.items() if not task.done()]
                await waiting.decided(max(self._hedge_delay(late), FALLBACK_SECONDS_MIN))
            if include_local and (local := tasks.get(self._cluster.node)):
                await asyncio.wait([local], timeout=DEADLINE_SECONDS)
        finally:
            for node, task in tasks.items():
                if not task.done():
                    self._linger(node, task, size)
        return quorum_round

    async def read(
        self, readers: NodeSet, send: Send, known: Mapping[NodeId, Any] | None = None
    ) -> QuorumRound:
        """Send a request to as many nodes as needed, and to another for each that fails or is late.

        Return once there is a quorum or it cannot be reached; the caller checks `verdict()`. Unlike
        the round of a write, the returned round does not change afterwards. `known` is as for
        `write`.
        """
        responses = QuorumRound((readers,), lambda response: True)
        for node, response in (known or {}).items():
            responses.add_response(node, response)
        if (missing := readers.needed - len(responses.responses)) <= 0:
            return responses
        waiting = _RoundWaiter(responses)
        order = self._by_preference(
            [one for one in readers.nodes if one not in responses.responses]
        )
        tasks = {node: self._start(node, send(node), waiting) for node in order[:missing]}
        rest = order[missing:]
        until = asyncio.get_running_loop().time() + DEADLINE_SECONDS
        try:
            while responses.verdict() is QuorumResult.WAIT:
                failed = len(responses.failures)
                left = until - asyncio.get_running_loop().time()
                if left <= 0:
                    break
                in_flight = [node for node, task in tasks.items() if not task.done()]
                delay = min(left, self._hedge_delay(in_flight)) if rest else left
                on_time = await waiting.decided(delay, failed)
                if not on_time:
                    self._suspect(node for node in in_flight if not tasks[node].done())
                if rest and responses.verdict() is QuorumResult.WAIT:
                    tasks[rest[0]] = self._start(rest[0], send(rest[0]), waiting)
                    rest = rest[1:]
        finally:
            # A task that has just finished cannot be cancelled, and its callback still runs.
            waiting.over = True
            for task in tasks.values():
                task.cancel()
        return responses

    async def close(self) -> None:
        """Cancel all requests in flight."""
        await cancel_and_wait(*self._running)

    # --- requests to one node

    def _start(
        self, node: NodeId, call: Coroutine[Any, Any, Any], waiting: _RoundWaiter
    ) -> asyncio.Task[Any]:
        task = asyncio.create_task(call)
        self._running.add(task)
        task.add_done_callback(lambda done: self._ended(node, done, waiting))
        return task

    def _ended(self, node: NodeId, task: asyncio.Task[Any], waiting: _RoundWaiter) -> None:
        self._running.discard(task)
        if task.cancelled():
            return
        error = task.exception()
        if error is None:
            self._suspects.pop(node, None)
            waiting.add_response(node, task.result())
        elif isinstance(error, Exception):
            if isinstance(error, PeerFailed) and error.code == Recovering.code:
                self._recovering[node] = asyncio.get_running_loop().time() + SUSPECT_SECONDS
            waiting.add_failure(node, error)
        else:
            raise error

    def _linger(self, node: NodeId, task: asyncio.Task[Any], size: int) -> None:
        """Let a write to a slow node continue, unless too many bytes are already in flight to it.

        Anti-entropy repairs the writes that the node misses.
        """
        if self._lingering[node] + size > LINGERING_BYTES_MAX:
            task.cancel()
            return
        self._lingering[node] += size
        timer = asyncio.get_running_loop().call_later(DEADLINE_SECONDS, task.cancel)

        def done(_: asyncio.Task[Any]) -> None:
            timer.cancel()
            self._lingering[node] -= size
            if not self._lingering[node]:
                del self._lingering[node]

        task.add_done_callback(done)

    # --- node order and hedging delay

    def _by_preference(self, nodes: Sequence[NodeId]) -> list[NodeId]:
        now = asyncio.get_running_loop().time()

        def rank(node: NodeId) -> tuple[bool, bool, bool, float]:
            until = self._suspects.get(node)
            suspect = until is not None and until > now
            if until is not None and not suspect:
                self._suspects[node] = now + SUSPECT_SECONDS
            refuses = self._recovering.get(node, now) > now
            return not self._cluster.is_up(node), suspect, refuses, self._cluster.round_trip(node)

        return sorted(nodes, key=rank)

    def _hedge_delay(self, in_flight: Sequence[NodeId]) -> float:
        usual = max([self._cluster.round_trip(node) for node in in_flight], default=0.0)
        return min(max(HEDGE_ROUND_TRIPS * usual, HEDGE_SECONDS_MIN), HEDGE_SECONDS_MAX)

    def _suspect(self, nodes: Iterable[NodeId]) -> None:
        until = asyncio.get_running_loop().time() + SUSPECT_SECONDS
        for node in nodes:
            self._suspects[node] = until


class _RoundWaiter:
    """Waits on a round, and is woken as its responses arrive."""

    def __init__(self, quorum_round: QuorumRound) -> None:
        self.over = False
        self._round = quorum_round
        self._wake: asyncio.Future[None] | None = None
        self._failures: int | None = None
        self._heard = False

    def add_response(self, node: NodeId, response: Any) -> None:
        if not self.over:
            self._round.add_response(node, response)
            self._wake_if_ready()

    def add_failure(self, node: NodeId, error: Exception) -> None:
        if not self.over:
            self._round.add_failure(node, error)
            self._wake_if_ready()

    def _ready(self) -> bool:
        more_failed = self._failures is not None and len(self._round.failures) > self._failures
        if more_failed or self._round.verdict() is not QuorumResult.WAIT:
            return True
        return self._heard and self._round.quorum_responded()

    def _wake_if_ready(self) -> None:
        if self._wake is not None and not self._wake.done() and self._ready():
            self._wake.set_result(None)

    async def decided(
        self, seconds: float, failures: int | None = None, *, heard: bool = False
    ) -> bool:
        """Wait up to `seconds` for the round to be decided, and return whether the wait ended in
        time.

        If `failures` is given, also stop when more than that many nodes have failed. If `heard` is
        set, also stop when a quorum has sent any response.
        """
        self._failures, self._heard = failures, heard
        if self._ready():
            return True
        loop = asyncio.get_running_loop()
        wake = self._wake = loop.create_future()
        timer = loop.call_later(seconds, _wake_on_timeout, wake)
        try:
            await wake
        finally:
            timer.cancel()
            self._wake = None
        return self._ready()


def _wake_on_timeout(wake: asyncio.Future[None]) -> None:
    if not wake.done():
        wake.set_result(None)
