"""Reads and writes Paxos registers on simulated replicas."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any

from garage_lite.core.cluster.table.paxos_acceptor import ACCEPT
from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import VersionTimestamp, inline_row, object_prefix, object_row
from garage_lite.core.paxos import Ballot, Proposal, Rows
from garage_lite.core.table.cas import name_of
from garage_lite.core.table.schema import Update
from tests.core.cluster.replicas import Replicas, node_id
from tests.sim.harness.loop import run

BUCKET = BucketId(b"\x42" * 32)
PREFIX = object_prefix(BUCKET, b"lock")


def run_on(
    test: Callable[[Replicas], Coroutine[Any, Any, None]], count: int = 3, **options: Any
) -> None:
    async def main() -> None:
        async with Replicas(count, **options) as world:
            await test(world)

    run(main())


def ident(number: int) -> VersionId:
    return VersionId(number.to_bytes(16, "big"))


def made(number: int, clock: int = 0) -> ObjectVersion:
    return ObjectVersion(
        VersionTimestamp(clock, 0, ident(number)),
        VersionKind.INLINE,
        0,
        3,
        supersedes=Supersedes.ALL,
    )


def inline(number: int) -> Update:
    return Update(inline_row(BUCKET, ident(number)), b"%03d" % number)


def inline_of(number: int) -> Rows:
    return ((inline(number).key, inline(number).value),)


async def current(w: Replicas, node: int) -> int | None:
    rows = await w[node].versions(PREFIX)
    return int.from_bytes(rows[0][0][-16:].translate(bytes(range(255, -1, -1)))) if rows else None


def accepted_at(w: Replicas, number: int) -> tuple[Ballot, Proposal]:
    ballot = Ballot(w[0].next_timestamp(), node_id(0))
    stamp = VersionTimestamp(0, 1, ident(number))
    version = made(number)._replace(timestamp=stamp, order_final=True, ballot=ballot)
    row = object_row(PREFIX, stamp)
    rows = ((row, version.encode()), *inline_of(number))
    return ballot, Proposal(name_of(row), rows)


async def leave_undecided(w: Replicas, number: int, *nodes: int) -> None:
    """Have `nodes` accept a proposal, as if the proposer crashed before completing it."""
    ballot, proposal = accepted_at(w, number)
    sent = [proposal.name, [list(row) for row in proposal.rows], []]
    payload = [1, PREFIX, list(ballot), sent, [], [], []]
    for node in nodes:
        assert await w.answer(0, node, ACCEPT, payload) == []
