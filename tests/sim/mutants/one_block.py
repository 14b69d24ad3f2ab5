"""Mutants of the messages that concurrent PUTs of one block share."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from garage_lite.core.cluster.block import shared_sender
from garage_lite.core.cluster.block.shared_service import Answer, SharedService
from garage_lite.core.disk.pack.writes import PackWrite
from garage_lite.core.quorum import QuorumResult
from tests.sim.mutants.patches import around, both, named, setting
from tests.sim.mutants.runner import Mutant, Patch

ONE_FAILS: Final = ("one request of a batch fails",)
POWER: Final = ("power fails during shared puts",)
CLOCKS: Final = ("slow clocks share puts",)


def _one_copy_is_enough(self: Any) -> QuorumResult:
    return QuorumResult.DONE if self.block.responses else self.block.verdict()


def _for_all(choose: Callable[[Sequence[Answer]], Answer]) -> Patch:
    """Return a patch that gives every item of a message the outcome of one of them."""

    def wrap(original: Any) -> Any:
        async def keep(self: SharedService, items: Any, *, verify: bool) -> list[Answer]:
            answers = await original(self, items, verify=verify)
            return [answer._replace(error=choose(answers).error) for answer in answers]

        return keep

    return around(SharedService, "keep", wrap)


def _unsynced(original: Any) -> Any:
    def add_stored(self: PackWrite, blocks: Any, **options: Any) -> Any:
        return original(self, blocks, **{**options, "sync": False})

    return add_stored


def _lowest_clock(self: Any) -> int:
    return min(self._clocks, default=0)


ONE_BLOCK: Final = (
    Mutant(
        "a shared version is sent before its block has a quorum",
        (*POWER, *ONE_FAILS),
        setting(shared_sender._Quorums, "verdict", property(_one_copy_is_enough)),
    ),
    Mutant(
        "one request's failure is taken for its batch's",
        ONE_FAILS,
        _for_all(lambda answers: max(answers, key=lambda one: bool(one.error))),
    ),
    Mutant(
        "one request's success is taken for its batch's",
        ONE_FAILS,
        _for_all(lambda answers: min(answers, key=lambda one: bool(one.error))),
    ),
    Mutant(
        "a replica does not store the items of a failed message alone",
        ONE_FAILS,
        named("garage_lite.core.cluster.block.shared_service._OF_ONE_ITEM", ()),
    ),
    Mutant(
        "shared blocks are acknowledged before their sync",
        POWER,
        both(
            around(PackWrite, "add_stored", _unsynced),
            setting(PackWrite, "_unsynced", lambda _: []),
        ),
    ),
    Mutant(
        "the timestamp read of a shared put is ignored",
        CLOCKS,
        setting(shared_sender._Quorums, "newest_clock", 0),
    ),
    Mutant(
        "a shared put takes the lowest timestamp that it read",
        CLOCKS,
        setting(shared_sender._Quorums, "newest_clock", property(_lowest_clock)),
    ),
)
