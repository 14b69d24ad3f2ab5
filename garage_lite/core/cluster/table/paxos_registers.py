"""Runs compare-and-set operations on registers, by driving the steps of core/paxos.py.

A node runs one proposer per register at a time and queues the others, so that racing clients
interfere little with each other. Competing proposers on different nodes back off for a random time.
The layout's ack lock is held across all phases. This module must not interpret rows; the change
function does that.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import Final

from garage_lite.core.backoff import backoff
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.quorum_calls import DEADLINE_SECONDS, QuorumCalls
from garage_lite.core.cluster.table.paxos_acceptor import (
    BATCH_REGISTERS,
    LEFT,
    PaxosAcceptorService,
    read_registers,
)
from garage_lite.core.cluster.table.quorum_io import LayoutOutdated, PullLayout, retry_on_new_layout
from garage_lite.core.errors import (
    NodeError,
    NotImplementedHere,
    Unavailable,
    VersioningChanged,
)
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.metrics import Counter
from garage_lite.core.model.rowkeys import Table, after_prefix, in_bucket, undecided_row
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.paxos import (
    Acceptor,
    Ballot,
    ChangeFunction,
    Chosen,
    Learn,
    Nack,
    Pause,
    PaxosRequest,
    PaxosResponse,
    Prepare,
    Prepared,
    Steps,
    combine_promises,
    decide_steps,
    recovery_accept,
    settle_steps,
)
from garage_lite.core.ports import Entropy
from garage_lite.core.quorum import Consistency
from garage_lite.core.table.preconditions import Precondition
from garage_lite.core.table.schema import View
from garage_lite.core.tasks import TaskSet, gather_or_cancel
lazy from garage_lite.core.cluster.table.paxos_proposer import Proposer, rules_of, voters

DECIDE_SECONDS: Final = 20.0
"""Deadline for an operation that keeps being preempted or finds no quorum."""
_TIE_TRIES_MAX: Final = 8
"""The other replicas keep trying to settle a tied register, so they often preempt a ballot."""
_PAUSE_SECONDS_MIN: Final = 0.005
_PAUSE_SECONDS_MAX: Final = 2.0


class PaxosRegisters:
    """Gives this node's operations access to every Paxos register of the cluster."""

    def __init__(
        self,
        cluster: Cluster,
        layout: ClusterLayout,
        service: PaxosAcceptorService,
        durable: View,
        entropy: Entropy,
        stamp: Callable[[int], Awaitable[int]],
        pull_layout: PullLayout,
    ) -> None:
        """`stamp(above)` returns a new timestamp that is never reissued, even after a restart."""
        self._cluster = cluster
        self._layout = layout
        self._service = service
        self._durable = durable
        self._entropy = entropy
        self._stamp = stamp
        self._pull_layout = pull_layout
        self._calls = QuorumCalls(cluster)
        self._locks: dict[bytes, _RegisterLock] = {}
        self.steps = Counter("step")
        self._learning = TaskSet()
        self._broken_ties: dict[bytes, Ballot] = {}
        """The ballots with which this run has broken ties. Such a register stays undecided until
        the recovery ends, and every exchange with a peer names it again."""

    @property
    def linearizable(self) -> bool:
        """Whether quorums intersect, which guarantees a single winner."""
        return self._layout.mode is Consistency.CONSISTENT

    async def prepared(
        self, register: bytes, checks: Sequence[Precondition] = ()
    ) -> Prepared | None:
        """Run the prepare phase ahead of `decide`. Return None if `decide` must run it itself.

        Raises the error of a failed precondition, or StorageFailed.
        """
        with self._layout.writing() as lookup:
            proposer = Proposer(self._cluster, self._calls, self._service, lookup, register)
            proposer.checks = checks
            ballot = Ballot(await self._stamp(0), self._cluster.node)
            try:
                promises = await proposer.prepare(Prepare(ballot, None))
            except LayoutOutdated, Unavailable, VersioningChanged:
                return None
            if isinstance(promises, Nack):
                return None
            return Prepared(ballot, promises, lookup.versions[-1])

    async def decide[T](
        self,
        register: bytes,
        change_function: ChangeFunction[T],
        checks: Sequence[Precondition] = (),
        prepared: Prepared | None = None,
    ) -> T:
        """Apply the change function to the register, and return its result once that is chosen.

        This takes two round trips, or one for a rejection on which the quorum agrees. `prepared`
        saves one round trip. Each acceptor evaluates `checks` before it accepts.

        Raises the error of a failed precondition, in which case nothing was proposed. Raises
        NotImplementedHere outside the consistent mode, QuorumNotReached, or Unavailable, after
        which the change may have taken effect. Raises OperationAborted if so many replicas reject
        the proposal that it cannot be chosen.
        """
        if not self.linearizable:
            raise NotImplementedHere(
                "Conditional writes require consistency_mode = consistent. Otherwise two "
                "conflicting writes could both succeed."
            )
        return await self._run(
            register,
            lambda next_ballot: decide_steps(change_function, next_ballot, rules_of(register)),
            checks,
            prepared=prepared,
        )

    async def settle(
        self,
        register: bytes,
        acceptors: Iterable[NodeId] = (),
        gone: frozenset[NodeId] = frozenset(),
    ) -> None:
        """Resolve any undecided proposal. On return, a quorum stores the chosen rows.

        `acceptors` are known to have an undecided proposal. They are consulted in addition to a
        quorum, which may not know of the proposal and would leave it undecided. Older layout
        versions need no vote from the nodes that are `gone`. Raises QuorumNotReached or
        Unavailable.
        """
        consulted = frozenset(acceptors)
        if self._service.state(register).undecided:
            consulted |= {self._cluster.node}
        await self._run(
            register,
            lambda next_ballot: settle_steps(next_ballot, rules_of(register)),
            (),
            is_settling=True,
            acceptors=consulted,
            gone=gone,
        )

    async def settle_without(self, gone: frozenset[NodeId], node: NodeId, partition: int) -> None:
        """Resolve registers of a partition that are undecided on `node`, without the nodes that are
        `gone`.

        A value that only those nodes have accepted is lost. Raises the errors of `settle`, and RPC
        errors.
        """
        for register in await self._undecided_on(node, partition):
            await self.settle(register, (node,), gone)

    async def _undecided_on(self, node: NodeId, partition: int) -> list[bytes]:
        sent = [self._layout.lookup.versions[-1], partition]
        reply = await self._cluster.call(node, LEFT, sent, timeout=DEADLINE_SECONDS)
        return read_registers(reply.payload)

    def undecided_registers(self) -> set[bytes]:
        """Return about `BATCH_REGISTERS` registers that have a durable undecided proposal here."""
        return self._service.undecided_registers(
            bytes((Table.UNDECIDED,)), bytes((Table.UNDECIDED + 1,))
        )

    async def recover_from(
        self, node: NodeId, partition: int, gone: frozenset[NodeId] = frozenset()
    ) -> None:
        """Recover a partition's Paxos state from `node`, for a replica that lost its own.

        Every register that is undecided on `node` is resolved. If the other replicas that are not
        `gone` are too few for that, this replica copies the state of `node` instead. If they
        are tied, it accepts the proposal. It then rejects all ballots up to the present.

        The replica may act as an acceptor again after recovering from enough replicas to intersect
        every quorum. Raises the errors of `settle`, and RPC errors.
        """
        for register in await self._undecided_on(node, partition):
            if self._needs_all(register, gone):
                await self._take_over(node, register)
            elif self._broken_ties.get(register) != self._service.state(register).accepted:
                await self._settle_or_break_tie(register)
        ballot = Ballot(await self._stamp(0), self._cluster.node)
        await self._service.raise_promise_floor(partition, ballot)

    def _needs_all(self, register: bytes, gone: frozenset[NodeId]) -> bool:
        """Return whether a quorum is impossible without this node."""
        sets = [one.without(gone) for one in voters(self._layout.lookup, register)]
        here = self._cluster.node
        return any(here in one.nodes and one.needed == len(one.nodes) for one in sets)

    async def _take_over(self, node: NodeId, register: bytes) -> None:
        """Copy a register's state from `node`, which rejects older ballots from now on."""
        with self._layout.writing() as lookup:
            proposer = Proposer(self._cluster, self._calls, self._service, lookup, register)
            ballot = Ballot(await self._stamp(0), self._cluster.node)
            promised = await proposer.prepare_at(node, Prepare(ballot, None))
            if isinstance(promised, Ballot):
                raise Unavailable("too many concurrent changes; try again")
            await self._service.take_over(register, ballot, promised.promise)

    async def _settle_or_break_tie(self, register: bytes) -> None:
        try:
            await self.settle(register)
        except Unavailable:
            async with self._locked(register):
                attempt = partial(self._break_tie, register)
                for _ in range(_TIE_TRIES_MAX):
                    if await retry_on_new_layout(attempt, self._pull_layout):
                        return
            raise

    async def _break_tie(self, register: bytes) -> bool:
        """Accept, as a recovering replica, a proposal that the others have accepted or fenced.

        Only this replica's vote can decide it, and that vote may be lost. If it was an accept, the
        write may have been acknowledged, so the proposal must win. If it was a fence, the data may
        have been deleted, but only after a second write had marked it as removed.

        Every other replica of every active layout version therefore stores the proposal first, even
        against its fence. It fails with GivenUp if it has that mark, and rejects the mark from then
        on, however long its writer has been delayed. A write whose client got a refusal is never
        tied, because its proposer has voided it first.

        The proposal is chosen in the usual way after the recovery. Return False if another
        ballot preempted this one. Raises Unavailable and RPC errors.
        """
        with self._layout.writing() as lookup:
            proposer = Proposer(self._cluster, self._calls, self._service, lookup, register)
            others = {node for one in proposer.sets() for node in one.nodes} - {self._cluster.node}
            proposer.extra_acceptors, proposer.is_settling = frozenset(others), True
            ballot = Ballot(await self._stamp(0), self._cluster.node)
            response = await proposer.prepare(Prepare(ballot, None))
            if isinstance(response, Nack):
                if proposer.last_error is not None:
                    raise proposer.last_error
                return False
            rules = rules_of(register)
            known = combine_promises(response.promises, rules.merge)
            if known.undecided is None or not known.undecided.rows:
                raise Unavailable("no proposal is tied; try again")
            accept = recovery_accept(known, known.undecided, ballot, rules)
            answers = await gather_or_cancel(
                proposer.accept_despite_fence(node, accept) for node in sorted(others)
            )
            if not all(answers):
                return False
            await self._service.accept_while_recovering(register, accept)
            self._broken_ties[register] = ballot
            return True

    async def settle_all_undecided(self) -> None:
        """Resolve every register that is undecided here. Raises the same errors as `settle`.

        The replicas of every active layout version then know the chosen values.
        """
        settled: set[bytes] = set()
        while left := self.undecided_registers() - settled:
            for register in sorted(left):
                await self.settle(register)
            settled |= left

    async def settle_bucket(self, bucket: BucketId) -> None:
        """Resolve the registers of a bucket that are undecided here. Raises like `settle`."""
        start = in_bucket(Table.UNDECIDED, bucket)
        end = after_prefix(start)
        while found := sorted(self._service.undecided_registers(start, end)):
            for register in found:
                await self.settle(register)
            start = after_prefix(undecided_row(found[-1]))

    def acceptor_states(self, start: bytes = b"") -> list[tuple[bytes, Acceptor]]:
        """Return the BALLOT rows from `start` on, at most slightly more than `BATCH_REGISTERS`."""
        first, end = bytes((Table.BALLOT,)), bytes((Table.BALLOT + 1,))
        found: list[tuple[bytes, Acceptor]] = []
        for keys, values in self._durable.scan(max(first, start), end):
            rows = zip(keys, values, strict=True)
            found += [(key, Acceptor.decode(value)) for key, value in rows]
            if len(found) >= BATCH_REGISTERS:
                break
        return found

    def is_first_owner(self, register: bytes) -> bool:
        """Return whether this node is responsible for the register's background maintenance."""
        sets = voters(self._layout.lookup, register)
        return bool(sets) and sets[-1].nodes[0] == self._cluster.node

    async def forget(self, register: bytes, before_us: int) -> bool:
        """Drop a register's Paxos state on all replicas, and return whether that succeeded.

        Nothing may be undecided, and nothing may have been promised since `before_us`. The caller
        must choose `before_us` so that no older message can still be in flight. Every replica must
        respond, because one that kept an old proposal could resurrect it.
        """
        with self._layout.writing() as lookup:
            proposer = Proposer(self._cluster, self._calls, self._service, lookup, register)
            nodes = {node for one in proposer.sets() for node in one.nodes}
            try:
                promised = await asyncio.gather(*(proposer.promised(node) for node in nodes))
            except NodeError:
                return False
            known = [each for each in promised if each is not None and each.clock < before_us]
            if len(known) < len(nodes):
                return False
            up_to = max(known)
            calls = [proposer.forget(node, up_to) for node in nodes]
            failed = await asyncio.gather(*calls, return_exceptions=True)
            return not any(failed)

    async def close(self) -> None:
        """Cancel the requests in flight to slow nodes."""
        await self._learning.cancel()
        await self._calls.close()

    async def _run[T](
        self,
        register: bytes,
        begin: Callable[[Callable[[Ballot], Ballot]], Steps[T]],
        checks: Sequence[Precondition],
        *,
        is_settling: bool = False,
        acceptors: frozenset[NodeId] = frozenset(),
        gone: frozenset[NodeId] = frozenset(),
        prepared: Prepared | None = None,
    ) -> T:
        async with self._locked(register):
            return await retry_on_new_layout(
                lambda: self._run_once(
                    register, begin, checks, is_settling, acceptors, gone, prepared
                ),
                self._pull_layout,
            )

    async def _run_once[T](
        self,
        register: bytes,
        begin: Callable[[Callable[[Ballot], Ballot]], Steps[T]],
        checks: Sequence[Precondition],
        is_settling: bool,
        acceptors: frozenset[NodeId],
        gone: frozenset[NodeId],
        prepared: Prepared | None,
    ) -> T:
        """Run an operation under one layout. With `is_settling`, a quorum learns the result
        first."""
        with self._layout.writing() as lookup:
            if prepared is not None:
                fits = prepared.layout == lookup.versions[-1] and not prepared.used
                prepared.used = True
                prepared = prepared if fits else None
            stamps = [prepared.ballot.clock if prepared else await self._stamp(0)]

            def next_ballot(above: Ballot) -> Ballot:
                return Ballot(stamps.pop(), self._cluster.node)

            proposer = Proposer(self._cluster, self._calls, self._service, lookup, register)
            proposer.checks, proposer.gone, proposer.is_settling = checks, gone, is_settling
            # A node that has left the layout must not revive a proposal that the others never saw.
            members = {node for one in voters(lookup, register) for node in one.nodes}
            proposer.extra_acceptors = acceptors & members
            steps = begin(next_ballot)
            until = asyncio.get_running_loop().time() + DECIDE_SECONDS
            request: PaxosRequest = next(steps)
            while True:
                response: PaxosResponse = None
                self.steps.add((type(request).__name__.lower(),))
                if isinstance(request, Learn) and is_settling:
                    await proposer.learn(request.chosen)
                elif isinstance(request, Learn):
                    self._learn(register, request.chosen)
                elif isinstance(request, Pause):
                    await self._pause(request.attempt, until, proposer)
                    stamps[:] = [await self._stamp(proposer.highest_competing.clock)]
                elif isinstance(request, Prepare):
                    response = prepared.promises if prepared else await proposer.prepare(request)
                    prepared = None
                    if not stamps:
                        stamps.append(await self._stamp(0))
                else:
                    response = await proposer.accept(request)
                try:
                    request = steps.send(response)
                except StopIteration as end:
                    result: T = end.value
                    return result

    async def _pause(self, attempt: int, until: float, proposer: Proposer) -> None:
        if asyncio.get_running_loop().time() > until:
            raise proposer.last_error or Unavailable("too many concurrent changes; try again")
        usual = max(proposer.phase_seconds(), _PAUSE_SECONDS_MIN)
        longest = backoff(attempt + 1, usual, _PAUSE_SECONDS_MAX)
        part = int.from_bytes(self._entropy.token(4), "big") / 2**32
        await asyncio.sleep(part * longest)

    def _learn(self, register: bytes, chosen: Chosen) -> None:
        """Send the chosen value to all replicas in the background.

        A replica that misses it learns it from the next proposer.
        """
        self._learning.spawn(self._send_learn(register, chosen))

    async def _send_learn(self, register: bytes, chosen: Chosen) -> None:
        with self._layout.writing() as lookup:
            proposer = Proposer(self._cluster, self._calls, self._service, lookup, register)
            await proposer.learn(chosen)

    @contextlib.asynccontextmanager
    async def _locked(self, register: bytes) -> AsyncIterator[None]:
        register_lock = self._locks.setdefault(register, _RegisterLock())
        register_lock.waiting += 1
        try:
            async with register_lock.lock:
                yield
        finally:
            register_lock.waiting -= 1
            if not register_lock.waiting:
                del self._locks[register]


class _RegisterLock:
    """The lock that serializes this node's proposers on one register."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.waiting = 0
