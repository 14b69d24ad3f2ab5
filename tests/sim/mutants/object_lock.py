"""Mutants that each remove one rule of Object Lock."""

from __future__ import annotations

from typing import Any, Final

from garage_lite.core.cluster.agreed_time import AgreedTime
from garage_lite.core.cluster.sync.flush import BucketFlush
from garage_lite.core.store.objects.lock import changes
from garage_lite.core.table.preconditions import bucket_exists
from tests.sim.mutants.patches import around, named, setting
from tests.sim.mutants.runner import Mutant

RACES: Final = ("locks, calm", "locks")
CLOCKS: Final = ("locks, clocks",)
INTERRUPTED: Final = ("locks, interrupted deletion",)


def _on_what_was_read(original: Any) -> Any:
    """Decide on the version that the earlier read found, not on the register's state."""

    def update(storage: Any, prefix: bytes, found: Any, change: Any, **more: Any) -> Any:
        return original(storage, prefix, found, lambda alive, _: change(alive, found), **more)

    return update


async def _by_own_clock(time: AgreedTime, moment_ms: int) -> bool:
    return time.steady_ms() >= moment_ms


async def _no_failures(*_: object) -> dict[Any, Any]:
    return {}


OBJECT_LOCK: Final = (
    Mutant(
        "a lock is checked only by a read", RACES, around(changes, "_update", _on_what_was_read)
    ),
    Mutant(
        "a lock is unknown to an outdated bucket row",
        RACES,
        named(
            "garage_lite.core.store.objects.delete.versioning_known",
            lambda one: bucket_exists(one.id),
        ),
    ),
    Mutant(
        "a lock change is not carried",
        ("locks, update overwritten",),
        named("garage_lite.core.cluster.table.paxos_acceptor.updated_rows", lambda *_: []),
    ),
    Mutant(
        "a lock ends by one node's clock", CLOCKS, setting(AgreedTime, "has_passed", _by_own_clock)
    ),
    Mutant(
        "a lock ends by a clock step", CLOCKS, setting(AgreedTime, "steady_ms", AgreedTime.wall_ms)
    ),
    Mutant(
        "a lock is enabled without a flush",
        ("locks, overwrite in flight",),
        setting(BucketFlush, "flush", _no_failures),
    ),
)
