"""Describes the states of a cluster that raise no alert, but in which not all is well. No I/O.

Unlike a condition, a notice is not recorded as an event. Most notices end by themselves. A cluster
may be called healthy only if it has neither a condition nor a notice.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple


class NoticeKind(Enum):
    """The kinds of notices, most urgent first."""

    NO_LAYOUT = "no_layout"
    OFFLINE = "offline"
    CUT_OFF = "cut_off"
    NO_REPORT = "no_report"
    ALARM = "alarm"
    RECOVERING = "recovering"
    JOINING = "joining"
    STALLED = "stalled"
    RETIRING = "retiring"
    REBALANCING = "rebalancing"
    COPYING_PAUSED = "copying_paused"
    COPYING = "copying"
    FORWARDING = "forwarding"
    EMPTYING = "emptying"
    CHECKING = "checking"
    COMPACTION_STOPPED = "compaction_stopped"


class Notice(NamedTuple):
    kind: NoticeKind
    names: tuple[str, ...] = ()
    """Display names of the nodes that it is about. For REBALANCING, those that can't store data."""
    megabytes: int = 0
    """For FORWARDING, what they have yet to receive, rounded up."""


@dataclass(frozen=True, slots=True)
class NodeProgress:
    """What one node is doing, as far as it is known."""

    name: str
    is_up: bool = True
    is_cut_off: bool = False
    """It is not up, but may well be running, because the nodes that relayed for it are down."""
    is_removed: bool = False
    """It has no role in the newest layout version."""
    is_joining: bool = False
    """It stores data in the newest layout version, but not in the oldest active one."""
    is_retiring: bool = False
    """It stores no data in the newest layout version, and still has data to hand over."""
    is_recovering: bool = False
    is_copying: bool = False
    backlog_bytes: int = 0
    """What it has yet to fetch from the other replicas of recent uploads."""
    is_checking: bool = False
    is_stalled: bool = False
    """It is retiring, and reaches no node that could take its data."""
    is_silent: bool = False
    """It is connected, but did not report its state."""
    has_alarm: bool = False
    """It distrusts its clock, shares its identity with a process, or has a forked layout."""
    has_stopped_compacting: bool = False
    is_emptying_disk: bool = False
    refuses_blocks: bool = False
    """No disk takes its blocks, or it is at its storage limit, so it fetches none."""
    refuses_rows: bool = False
    """It is full, or its metadata can't be written, so a layout change may wait for it."""
    lacks_disk: bool = False
    """A disk is missing or not responding. That is a condition, and its check waits for it."""


def notices(nodes: Sequence[NodeProgress], *, has_layout: bool, is_changing: bool) -> list[Notice]:
    """Return the current notices. `is_changing` means that several layout versions are active."""
    if not has_layout:
        return [Notice(NoticeKind.NO_LAYOUT)]
    about = [(kind, node.name) for node in nodes for kind in _kinds(node)]
    if is_changing:
        blocking = (node for node in nodes if node.is_up and node.refuses_rows)
        about += [(NoticeKind.REBALANCING, node.name) for node in blocking]
    kinds = {kind for kind, _ in about}
    explaining = {NoticeKind.JOINING, NoticeKind.STALLED, NoticeKind.RETIRING}
    if is_changing and kinds.isdisjoint(explaining):
        kinds.add(NoticeKind.REBALANCING)
    sizes = {NoticeKind.FORWARDING: -(-sum(node.backlog_bytes for node in nodes) // 1_000_000)}
    return [
        Notice(kind, tuple(name for each, name in about if each is kind), sizes.get(kind, 0))
        for kind in NoticeKind
        if kind in kinds
    ]


def _kinds(node: NodeProgress) -> Iterator[NoticeKind]:
    if not node.is_up:
        if not node.is_removed:
            yield NoticeKind.CUT_OFF if node.is_cut_off else NoticeKind.OFFLINE
        return
    if node.is_silent:
        yield NoticeKind.NO_REPORT
    if node.has_alarm:
        yield NoticeKind.ALARM
    if node.is_joining:
        yield NoticeKind.JOINING
    elif node.is_retiring:
        yield NoticeKind.STALLED if node.is_stalled else NoticeKind.RETIRING
    elif node.is_recovering:
        yield NoticeKind.RECOVERING
    elif node.is_copying:
        yield NoticeKind.COPYING_PAUSED if node.refuses_blocks else NoticeKind.COPYING
    if node.backlog_bytes:
        yield NoticeKind.FORWARDING
    if node.is_emptying_disk:
        yield NoticeKind.EMPTYING
    if node.is_checking and not node.lacks_disk:
        yield NoticeKind.CHECKING
    if node.has_stopped_compacting:
        yield NoticeKind.COMPACTION_STOPPED
