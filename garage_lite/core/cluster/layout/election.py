"""Elects each layout version by Paxos among the nodes of the cluster.

layout/promise: [number, ballot] -> [granted, vote]    not granted: a higher ballot was seen
layout/accept:  [number, ballot, version] -> bool
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from typing import Any, Final

from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import GarageLiteError, InvalidArgument, Unavailable
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.version import LayoutVersion
from garage_lite.core.model.rowkeys import Table, local_row
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.ports import Clock
from garage_lite.core.table.schema import Update
from garage_lite.core.text.message import said
from garage_lite.core.wire.send_queue import URGENT
lazy from garage_lite.core.layout.election import (
    Ballot,
    Vote,
    electorate,
    is_majority,
    majority,
    to_propose,
)

PROMISE: Final = "layout/promise"
ACCEPT: Final = "layout/accept"
CALL_SECONDS: Final = 5.0
ROUNDS_MAX: Final = 10
VOTE_ROW: Final = local_row(Table.NODE, b"layout vote")


def accepted_version(replica: Replica) -> LayoutVersion | None:
    """Return the version that this node has accepted in the last election that reached it."""
    stored = replica.durable.get(VOTE_ROW)
    return None if stored is None else Vote.decode(stored).version


class LayoutElection:
    """This node's acceptor and proposer for layout elections."""

    def __init__(self, replica: Replica, cluster: Cluster, clock: Clock) -> None:
        self._replica = replica
        self._cluster = cluster
        self._clock = clock
        self._voting = asyncio.Lock()
        cluster.endpoints.serve(PROMISE, self._promise)
        cluster.endpoints.serve(ACCEPT, self._accept)

    async def elect(
        self, current: LayoutVersion, planned: LayoutVersion, forked_peers: Collection[NodeId]
    ) -> LayoutVersion:
        """Return the version that a majority of the voters chose for the number of `planned`.

        It may differ from `planned`. `forked_peers` follow a different layout and take no part.
        Raises Unavailable if no majority is reachable.
        """
        voters, present = electorate(current, planned), sorted(current.roles)
        participants = [
            *voters,
            *(node for node in present if node not in voters and node not in forked_peers),
        ]
        turn = 0
        for _ in range(ROUNDS_MAX):
            turn += 1
            ballot = (turn, self._cluster.node)
            promises = await self._call_all(
                participants, voters, PROMISE, [planned.number, list(ballot)]
            )
            votes = {node: Vote.decode(vote) for node, (_, vote) in promises.items()}
            turn = max([turn, *(vote.promised[0] for vote in votes.values())])
            deciding = [voters, present] if is_majority(present, promises) else [voters]
            granted = [node for node, (given, _) in promises.items() if given is True]
            if not all(is_majority(each, granted) for each in deciding):
                continue
            choice = to_propose([votes[node] for node in granted], planned)
            payload = [planned.number, list(ballot), choice.encode()]
            responses = await self._call_all(list(promises), voters, ACCEPT, payload)
            accepted = [node for node, response in responses.items() if response is True]
            if all(is_majority(each, accepted) for each in deciding):
                return choice
        raise Unavailable(
            said(t"layout version {planned.number} is being decided by another node: try again")
        )

    async def _call_all(
        self, nodes: Sequence[NodeId], voters: Sequence[NodeId], endpoint: str, payload: Any
    ) -> dict[NodeId, Any]:
        """Call `nodes` and return their responses.

        Raises Unavailable unless a majority of `voters` responds.
        """
        found = await asyncio.gather(*(self._call_one(node, endpoint, payload) for node in nodes))
        responses = {
            node: one for node, one in zip(nodes, found, strict=True) if one is not _NO_RESPONSE
        }
        if not is_majority(voters, responses):
            reached = len(responses.keys() & voters)
            raise Unavailable(
                said(
                    t"a new layout needs the agreement of {majority(voters)} of the {len(voters)}"
                    t" nodes that stay in it, and only {reached} can be reached. Switch the others"
                    t" on again. Remove only nodes that are gone for good."
                )
            )
        return responses

    async def _call_one(self, node: NodeId, endpoint: str, payload: Any) -> Any:
        try:
            reply = await self._cluster.call(
                node, endpoint, payload, timeout=CALL_SECONDS, priority=URGENT
            )
        except GarageLiteError, TimeoutError:
            return _NO_RESPONSE
        return reply.payload

    async def _promise(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [int() as number, [int() as turn, bytes() as node], *_]:
                async with self._voting:
                    vote = self._vote(number)
                    promised = vote.promise((turn, node))
                    if promised is not None:
                        await self._persist(promised)
                    return [promised is not None, (promised or vote).encode()]
        raise InvalidArgument("expected a version number and a ballot")

    async def _accept(self, request: RpcRequest) -> bool:
        match request.payload:
            case [int() as number, [int() as turn, bytes() as node], bytes() as encoded, *_]:
                version = LayoutVersion.decode(encoded)
                async with self._voting:
                    ballot: Ballot = (turn, node)
                    vote = self._vote(number).accept(ballot, version)
                    if vote is None:
                        return False
                    await self._persist(vote)
                    return True
        raise InvalidArgument("expected a version number, a ballot and a layout version")

    def _vote(self, number: int) -> Vote:
        """Return the vote on version `number`. Raises InvalidArgument if a later one has been voted
        on."""
        stored = self._replica.durable.get(VOTE_ROW)
        vote = Vote.decode(stored).for_version(number) if stored is not None else Vote(number)
        if vote.number != number:
            raise InvalidArgument(said(t"layout version {number} was decided before"))
        return vote

    async def _persist(self, vote: Vote) -> None:
        now_ms = self._clock.now_ms()
        await self._replica.apply([Update(VOTE_ROW, vote.encode())], now_ms, None, True)


_NO_RESPONSE: Final = object()
