"""Mutants that each remove one rule of forwarding."""

from __future__ import annotations

from typing import Any, Final

from garage_lite.core.block.resync import lost_key
from garage_lite.core.cluster.block import backlog, batch_commit
from garage_lite.core.cluster.block.backlog import ForwardBacklog
from garage_lite.core.cluster.block.forwarder import ForwardedPut, Outcome
from garage_lite.core.cluster.block.service import BlockService
from tests.sim.mutants.patches import around, setting
from tests.sim.mutants.runner import Mutant

REPLICA: Final = ("forwarding, a replica dies",)
GATEWAY: Final = ("forwarding from a gateway, a replica dies",)


def _acceptance_votes(original: Any) -> Any:
    async def announce(self: ForwardedPut, node: Any) -> bool:
        if is_accepted := await original(self, node):
            self._settle(node, Outcome.DURABLE)
        return bool(is_accepted)

    return announce


async def _durable_at_once(self: ForwardBacklog, request: Any) -> bool:
    self._wake(request.payload[0])
    return True


def _never_directly(original: Any) -> Any:
    def decide(self: ForwardedPut, outcome: Outcome) -> None:
        if outcome is not Outcome.SEND_DIRECTLY:
            original(self, outcome)

    return decide


async def _keep_anyway(self: BlockService, block: Any, stored: Any) -> None:
    await self._store.files.put_stored(block, stored, verify=False)


FORWARDING: Final = (
    Mutant(
        "a follower's acceptance is its vote",
        GATEWAY,
        around(ForwardedPut, "_announce", _acceptance_votes),
    ),
    Mutant(
        "a follower votes before its fetch",
        GATEWAY,
        setting(ForwardBacklog, "on_fetch", _durable_at_once),
    ),
    Mutant(
        "a follower counts in a commit",
        ("forwarding, the writer fails to sync",),
        setting(batch_commit, "FOLLOWS", "never"),
    ),
    Mutant(
        "a follower's source is not replaced",
        REPLICA,
        around(ForwardedPut, "_decide", _never_directly),
    ),
    Mutant(
        "a follower's backlog is not durable",
        ("forwarding, a follower restarts",),
        setting(backlog, "forwarded_rows", lambda block, *_: [(lost_key(block), b"")]),
    ),
    Mutant(
        "a follower stores an unreferenced block",
        ("forwarding, a deletion overtakes",),
        setting(BlockService, "_keep_if_missing", _keep_anyway),
    ),
)
