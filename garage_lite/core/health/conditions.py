"""What is wrong now, as far as one node can tell: facts in, conditions out. Pure.

Each node judges its disks and its clock itself. What a node can't write down is said by the
*reporter*, the living node of the layout with the least id: so that it is said, and once. That is
what is wrong with the dead, and with those that hold their writes because their clock is wrong.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Final

AWAY_SECONDS: Final = 300
"""A restart, or a router's, is over by then."""
LOW_PERCENT: Final = 10
FULL_PERCENT: Final = 5
"""Free space of a disk; from here on it is about to take nothing more."""
BACK_PERCENT: Final = 2
"""So much more must be free before it counts as over."""
SKEW_SECONDS: Final = 60
"""S3 refuses requests at 15 minutes; long before that somebody should look."""


class Kind(Enum):
    NODE_OFF = "node_off"
    DISK_FAILED = "disk_failed"
    METADATA_FAILED = "metadata_failed"
    METADATA_DAMAGED = "metadata_damaged"
    DISK_LOW = "disk_low"
    DISK_FULL = "disk_full"
    CLOCK_WRONG = "clock_wrong"
    LAYOUT_STUCK = "layout_stuck"
    BLOCKS_DAMAGED = "blocks_damaged"
    """Found by a scrub, and healed from other copies as far as there are any."""
    BLOCKS_MISSING = "blocks_missing"
    """Nobody has what this node should hold."""


MOMENTARY: Final = frozenset({Kind.BLOCKS_DAMAGED})
"""Kinds that are noticed, but don't last."""
OF_OTHERS: Final = frozenset({Kind.NODE_OFF, Kind.LAYOUT_STUCK})
"""Kinds that the reporter tells."""


@dataclass(frozen=True, slots=True)
class Condition:
    kind: Kind
    node: str
    """Hex id of the node that it is about."""
    detail: dict[str, Any] = field(default_factory=dict)
    """Numbers and names for the text that people read."""

    @property
    def key(self) -> str:
        return f"{self.kind.value}:{self.node}"


@dataclass(frozen=True, slots=True)
class NodeSeen:
    """One node of the layout, as this node sees it."""

    id: str
    name: str
    is_up: bool
    away_seconds: float | None = None
    """Since it was last heard; None: not since this node started."""
    clock_ahead_seconds: float | None = None
    """Of a peer that holds its writes because it doubts its clock, against this node's."""


@dataclass(frozen=True, slots=True)
class Disk:
    path: str
    free: int
    total: int
    failed: str | None = None
    """Why it takes nothing any more."""


@dataclass(frozen=True, slots=True)
class Observed:
    """All that a node needs to know to judge."""

    me: str
    uptime_seconds: float
    nodes: tuple[NodeSeen, ...]
    """Those of the layout, this one among them."""
    disks: tuple[Disk, ...] = ()
    metadata_failed: str | None = None
    metadata_damaged: str | None = None
    skew_seconds: float = 0
    """How far this node's clock is ahead of the others'."""
    clock_holds_writes: bool = False
    damaged_blocks: int = 0
    """Found since this node exists."""
    missing_blocks: int = 0
    """Needed here, and not to be had from any node."""
    waited_for: tuple[str, ...] = ()
    """Nodes that are off and hold up a change of the layout."""
    layout_version: int = 0
    patience_seconds: float = AWAY_SECONDS
    """How long a node may be away before that is worth telling."""

    def name_of(self, node: str) -> str:
        return next((seen.name for seen in self.nodes if seen.id == node), "") or node[:16]

    @property
    def left_to_others(self) -> Collection[Kind]:
        """What this node can't write down, and others see."""
        others = any(seen.is_up and seen.id != self.me for seen in self.nodes)
        return {Kind.CLOCK_WRONG} if self.clock_holds_writes and others else set()

    @property
    def is_reporter(self) -> bool:
        return self.me == min((seen.id for seen in self.nodes if seen.is_up), default=self.me)


def conditions(
    observed: Observed, open_keys: Collection[str] = (), *, to_show: bool = False
) -> list[Condition]:
    """All that is wrong now. `open_keys`: keys of what was wrong before, which must get a little
    better than good before it is over. `to_show`: also what is the reporter's to tell."""
    found = [*_of_this_node(observed, open_keys)]
    if to_show or observed.is_reporter:
        found += _of_others(observed, open_keys)
    return found


def _of_others(observed: Observed, open_keys: Collection[str]) -> Iterator[Condition]:
    for seen in observed.nodes:
        away = observed.uptime_seconds
        if seen.away_seconds is not None:
            away = min(away, seen.away_seconds)  # all may have been off, and start together
        off = Condition(Kind.NODE_OFF, seen.id, {"name": observed.name_of(seen.id)})
        # Once told, it is over when the node answers, whoever tells it after a restart.
        if not seen.is_up and (away >= observed.patience_seconds or off.key in open_keys):
            yield off
        if seen.is_up and seen.clock_ahead_seconds is not None:
            detail = {"name": observed.name_of(seen.id), "seconds": round(seen.clock_ahead_seconds)}
            yield Condition(Kind.CLOCK_WRONG, seen.id, detail)
    for node in observed.waited_for:
        detail = {"name": observed.name_of(node), "version": observed.layout_version}
        yield Condition(Kind.LAYOUT_STUCK, node, detail)


def _of_this_node(observed: Observed, open_keys: Collection[str]) -> Iterator[Condition]:
    me = observed.me
    name = {"name": observed.name_of(me)}
    if observed.metadata_failed is not None:
        yield Condition(Kind.METADATA_FAILED, me, {**name, "reason": observed.metadata_failed})
    if observed.metadata_damaged is not None:
        yield Condition(Kind.METADATA_DAMAGED, me, {**name, "reason": observed.metadata_damaged})
    failed = next((disk for disk in observed.disks if disk.failed is not None), None)
    if failed is not None:
        detail = {**name, "path": failed.path, "reason": failed.failed}
        yield Condition(Kind.DISK_FAILED, me, detail)
    yield from _of_space(observed, name, open_keys)
    if observed.clock_holds_writes or abs(observed.skew_seconds) > SKEW_SECONDS:
        yield Condition(Kind.CLOCK_WRONG, me, {**name, "seconds": round(observed.skew_seconds)})
    if observed.damaged_blocks:
        yield Condition(Kind.BLOCKS_DAMAGED, me, {**name, "count": observed.damaged_blocks})
    missing = Condition(Kind.BLOCKS_MISSING, me, {**name, "count": observed.missing_blocks})
    # While a node is off, that is the trouble: it may have them.
    everybody = all(seen.is_up for seen in observed.nodes)
    if observed.missing_blocks and (everybody or missing.key in open_keys):
        yield missing


def _of_space(
    observed: Observed, name: dict[str, str], open_keys: Collection[str]
) -> Iterator[Condition]:
    """Of the fullest disk, the worst that can be said."""
    living = [disk for disk in observed.disks if disk.failed is None and disk.total > 0]
    if not living:
        return
    fullest = min(living, key=lambda disk: disk.free / disk.total)
    percent = 100 * fullest.free / fullest.total
    for kind, limit in ((Kind.DISK_FULL, FULL_PERCENT), (Kind.DISK_LOW, LOW_PERCENT)):
        condition = Condition(
            kind, observed.me, {**name, "path": fullest.path, "percent": int(percent)}
        )
        if percent <= limit + (BACK_PERCENT if condition.key in open_keys else 0):
            yield condition
            return
