"""The Paxos proposer's I/O: sends each phase to the acceptors and evaluates their responses.

It executes the phases that core/paxos.py plans. It must not know why a value is proposed or when an
operation is retried (see paxos_registers.py).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final

from garage_lite.core.cluster.quorum_calls import DEADLINE_SECONDS, QuorumCalls, QuorumRound
from garage_lite.core.cluster.table.paxos_acceptor import (
    ACCEPT,
    FORGET,
    LEARN,
    PREPARE,
    PaxosAcceptorService,
    Promised,
    pack_chosen,
    read_ballot,
    read_promised,
)
from garage_lite.core.cluster.table.quorum_io import LayoutOutdated
from garage_lite.core.errors import (
    BucketClosing,
    CallerError,
    DiskFull,
    Fenced,
    GivenUp,
    NodeError,
    QuorumNotReached,
    StaleLayout,
    Unavailable,
    VersioningChanged,
)
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.lookup import Lookup, NodeSet
from garage_lite.core.model.rowkeys import partition_of_row
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.paxos import (
    NEVER,
    Accept,
    Accepted,
    Ballot,
    Chosen,
    Nack,
    Prepare,
    Promises,
    RegisterRules,
    pack_proposal,
)
from garage_lite.core.quorum import QuorumResult
from garage_lite.core.table.cas import ALIAS_RULES, VERSION_RULES, current_row
from garage_lite.core.table.preconditions import Precondition, PreconditionKind
from garage_lite.core.table.schema import is_catalog

_ROW_BYTES: Final = 64


class Proposer:
    """Sends the messages of one operation on one register."""

    def __init__(
        self,
        cluster: Cluster,
        calls: QuorumCalls,
        service: PaxosAcceptorService,
        lookup: Lookup,
        register: bytes,
    ) -> None:
        self.checks: Sequence[Precondition] = ()
        self.highest_competing = NEVER
        """The highest ballot for which an acceptor rejected one of this proposer's."""
        self.last_error: Exception | None = None
        """Why the last phase had no quorum, unless the cause was a competing ballot."""
        self.extra_acceptors: frozenset[NodeId] = frozenset()
        """Acceptors whose promise is needed in addition to a quorum's, because they have an
        undecided proposal that the others may not know. One that does not respond is removed from
        the set."""
        self.gone: frozenset[NodeId] = frozenset()
        """Acceptors of older layout versions whose state the operator has given up."""
        self.is_settling = False
        """Whether this only resolves a proposal. Reads wait for that, so full disks allow it."""
        self._cluster = cluster
        self._calls = calls
        self._service = service
        self._lookup = lookup
        self._register = register
        self._proposed = False
        self._slowest = 0.0

    def sets(self) -> Sequence[NodeSet]:
        sets = voters(self._lookup, self._register)
        if not self.gone:
            return sets
        # Proposers stay ordered, because each needs a full quorum of the newest version.
        return [*(one.without(self.gone) for one in sets[:-1]), *sets[-1:]]

    def phase_seconds(self) -> float:
        """Estimate the duration of a phase.

        The estimate is the slowest phase so far, and at least the round-trip time to a quorum.
        Round-trip times alone would not reveal a slow disk.
        """
        worst = self._slowest
        for one in self.sets():
            trips = sorted(self._cluster.round_trip(node) for node in one.nodes)
            worst = max(worst, *trips[: one.needed])
        return worst

    async def prepare(self, request: Prepare) -> Promises | Nack:
        """Run the prepare phase, and repeat it for older rows until they include the current
        version."""
        down_to = b""
        while True:
            extra_sets = [NodeSet(0, (node,), 1) for node in self.extra_acceptors]
            outcome = await self._broadcast(self._prepare_sender(request, down_to), also=extra_sets)
            promised = [one for one in outcome.responses.values() if isinstance(one, Promised)]
            if outcome.verdict() is not QuorumResult.DONE:
                silent = self.extra_acceptors - outcome.responses.keys()
                if silent and len(promised) == len(outcome.responses):
                    self.extra_acceptors -= silent
                    continue
                return self._refused(outcome)
            bounds = [one.covered_to for one in promised if one.covered_to is not None]
            rules = rules_of(self._register)
            current = current_row(self._register, [one.promise.rows for one in promised], rules)
            if not bounds or current <= min(bounds):
                return Promises([one.promise for one in promised])
            down_to = current

    async def prepare_at(self, node: NodeId, request: Prepare) -> Promised | Ballot:
        """Send a prepare to a single replica."""
        return await self._prepare_sender(request, b"")(node)

    def _prepare_sender(
        self, request: Prepare, down_to: bytes
    ) -> Callable[[NodeId], Coroutine[Any, Any, Promised | Ballot]]:
        learnt = None if request.learnt is None else pack_chosen(request.learnt)
        options = down_to, self.checks, self.is_settling
        payload = [self._register, request.ballot, learnt, *options]

        async def send(node: NodeId) -> Promised | Ballot:
            if node == self._cluster.node:
                return await self._service.prepare(
                    self._register, request.ballot, request.learnt, *options
                )
            return read_promised(self._register, await self._call(node, PREPARE, payload))

        return send

    async def accept(self, request: Accept) -> Accepted | Nack:
        size = _size(request.proposal.rows) + _size(request.carry)
        outcome = await self._broadcast(self._accept_sender(request), size)
        return Accepted() if outcome.verdict() is QuorumResult.DONE else self._refused(outcome)

    async def accept_despite_fence(self, node: NodeId, request: Accept) -> bool:
        """Have a single peer store a proposal to break a tie. This is not a vote for it.

        Return False if the peer has promised a higher ballot. Raises RPC errors.
        """
        return await self._accept_sender(request, breaks_tie=True)(node) is None

    def _accept_sender(
        self, request: Accept, *, breaks_tie: bool = False
    ) -> Callable[[NodeId], Coroutine[Any, Any, Ballot | None]]:
        notes = list(request.notes.items())
        proposal = pack_proposal(request.proposal)
        payload = [
            self._register, request.ballot, proposal, request.carry, notes, self.checks, breaks_tie
        ]  # fmt: skip
        self._proposed = True

        async def send(node: NodeId) -> Ballot | None:
            if node == self._cluster.node:
                return await self._service.accept(self._register, request, self.checks)
            refused = await self._call(node, ACCEPT, payload)
            return read_ballot(refused) if refused else None

        return send

    async def learn(self, chosen: Chosen) -> None:
        payload = [self._register, pack_chosen(chosen)]

        async def send(node: NodeId) -> None:
            if node == self._cluster.node:
                await self._service.learn(self._register, chosen)
            else:
                await self._call(node, LEARN, payload)

        await self._broadcast(send, _size(chosen.rows))

    async def promised(self, node: NodeId) -> Ballot | None:
        if node == self._cluster.node:
            return self._service.promised(self._register)
        promised = await self._call(node, FORGET, [self._register, None])
        return None if promised is None else read_ballot(promised)

    async def forget(self, node: NodeId, up_to: Ballot) -> None:
        if node == self._cluster.node:
            await self._service.forget(self._register, up_to)
        else:
            await self._call(node, FORGET, [self._register, up_to])

    async def _call(self, node: NodeId, endpoint: str, payload: list[Any]) -> Any:
        sent = [self._lookup.versions[-1], *payload]
        return (await self._cluster.call(node, endpoint, sent, timeout=DEADLINE_SECONDS)).payload

    async def _broadcast(
        self,
        send: Callable[[NodeId], Coroutine[Any, Any, Any]],
        size: int = 0,
        also: Sequence[NodeSet] = (),
    ) -> QuorumRound:
        sets = self.sets()
        if not sets:
            raise QuorumNotReached("no cluster layout has been applied yet")
        loop = asyncio.get_running_loop()
        began = loop.time()
        outcome = await self._calls.write(
            [*sets, *also], send, size, lambda one: not isinstance(one, Ballot)
        )
        self._slowest = max(self._slowest, loop.time() - began)
        return outcome

    def _refused(self, outcome: QuorumRound) -> Nack:
        """Interpret a phase that reached no quorum. Raises the error if it ends the operation."""
        above = [one for one in outcome.responses.values() if isinstance(one, Ballot)]
        self.highest_competing = max([self.highest_competing, *above])
        self.last_error = None if above else outcome.error()
        if outcome.failed_with(BucketClosing):
            self.last_error = BucketClosing()
        for node in outcome.failed_with(StaleLayout):
            raise self._outcome_unknown() if self._proposed else LayoutOutdated(node)
        if self._is_aborted(outcome):
            return Nack(self.highest_competing, void=True)
        if outcome.failed_with(VersioningChanged):
            if not self._proposed:
                raise VersioningChanged
            # A replica may have accepted. Later phases only finish or void that proposal, which
            # any node may do without this precondition.
            outdated = PreconditionKind.VERSIONING_KNOWN
            self.checks = [check for check in self.checks if check.kind is not outdated]
            return Nack(self.highest_competing, outdated=True)
        if isinstance(self.last_error, CallerError):
            raise self._outcome_unknown() if self._proposed else self.last_error
        full = set(outcome.failed_with(DiskFull))
        if full and any(len(set(one.nodes) - full) < one.needed for one in outcome.sets):
            raise DiskFull(str(outcome.failures[min(full)]))  # No retry can reach a quorum.
        if self.last_error is not None and not isinstance(self.last_error, NodeError):
            raise self.last_error
        return Nack(max(above, default=NEVER))

    def _is_aborted(self, outcome: QuorumRound) -> bool:
        """Return whether so many acceptors have a fence that the proposal cannot be chosen.

        One acceptor that knows of a completed abort is enough.
        """
        if outcome.failed_with(GivenUp):
            return True
        fenced = outcome.failed_with(Fenced)
        return any(
            len(one.nodes) - sum(node in fenced for node in one.nodes) < one.needed
            for one in self.sets()
        )

    def _outcome_unknown(self) -> Exception:
        return Unavailable(
            "It is unknown whether this took effect. Check the result before you retry."
        )


def voters(lookup: Lookup, register: bytes) -> Sequence[NodeSet]:
    """Return the acceptor sets of a register."""
    if is_catalog(register):
        return lookup.catalog_write_sets()
    return lookup.write_sets(partition_of_row(register))


def rules_of(register: bytes) -> RegisterRules:
    """Return the rules for handling the rows of this kind of register."""
    return ALIAS_RULES if is_catalog(register) else VERSION_RULES


def _size(rows: Sequence[tuple[bytes, bytes]]) -> int:
    return sum(_ROW_BYTES + len(key) + len(value) for key, value in rows)
