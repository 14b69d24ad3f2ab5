"""Mutants that delete or revive versions on old evidence, which the version model must catch."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.settings_lease import SettingsLease
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.workers.lifecycle import LifecycleWorker
from garage_lite.core.workers.lifecycle_scan import LifecycleScan
from tests.sim.mutants.patches import around, both, named, nothing, setting
from tests.sim.mutants.runner import Mutant


async def _yes(*_):
    return True


def _with_the_first_rules(original):
    async def step(self, bucket, now_ms):
        """Keep a bucket's scan although its settings have changed."""
        is_begun = self._scan is not None and self._scan[0].id == bucket.id
        await original(self, self._scan[0] if is_begun else bucket, now_ms)

    return step


_ADOPTS_ANY_LAYOUT: Final = setting(LayoutHistory, "misses_handover", lambda *_: False)

DELETIONS: Final[Sequence[Mutant]] = (
    Mutant(
        "lifecycle rules are not confirmed",
        ("rules change during an absence", "a box is away"),
        both(
            setting(SettingsLease, "confirm", nothing),
            setting(LifecycleScan, "_may_delete", _yes),
            around(LifecycleWorker, "_step", _with_the_first_rules),
        ),
    ),
    Mutant(
        "a removed node erases without a handover",
        ("recent writes are given up",),
        _ADOPTS_ANY_LAYOUT,
    ),
    Mutant(
        "a removed node rejoins with its old rows",
        ("a removed box returns",),
        both(_ADOPTS_ANY_LAYOUT, setting(ClusterLayout, "_drop", nothing)),
    ),
    Mutant(
        "a tombstone is dropped without its mark",
        ("a collection is interrupted",),
        named("garage_lite.core.workers.table.tombstone_gc.may_drop", lambda *_: True),
    ),
)
