"""Health events, which record the start and end of each condition exactly once. No I/O.

Each node keeps its own event log, and all nodes read all logs. A condition is active if it began in
some log and has ended in none. A node that takes over from a failed reporter therefore repeats no
events.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import Any, Final

from garage_lite.core.health.conditions import (
    BLOCKS_MISSING,
    DISK_FAILING,
    DISK_READ_ONLY,
    IS_BACK,
    IS_RETIRED,
    NODE_OFF,
    NODE_OUTDATED,
    Observations,
)
from garage_lite.core.health.disks import Cause, DiskState
from garage_lite.core.health.kinds import REFUSES_WRITES, TURNED_OFF, HealthCondition, kind_named
from garage_lite.core.migrations.messages import event_detail
from garage_lite.core.text.message import pack_templates, unpack_templates

EVENTS_MAX: Final = 100
"""Maximum events in each node's log."""
REPEAT_INTERVAL_MS: Final = 24 * 3_600_000
"""A recurring momentary condition is reported at most once a day."""
BURST_MS: Final = 120_000
"""Time after a disk's first I/O error in which its unreadable blocks are tried again before an
alert calls them missing."""
OBJECTS_MAX: Final = 3
_NAME_CHARACTERS_MAX: Final = 120
"""An event names few objects, because the whole log is one row."""


class Transition(Enum):
    BEGUN = "begun"
    ENDED = "ended"
    NOTICED = "noticed"


@dataclass(frozen=True, slots=True)
class HealthEvent:
    at_ms: int
    turn: Transition
    about: HealthCondition

    def pack(self) -> list[Any]:
        """Return the event in its stored form."""
        about = self.about
        return [
            self.at_ms,
            self.turn.value,
            about.kind.name,
            about.node,
            pack_templates(about.detail),
        ]


def read_events(stored: Any) -> list[HealthEvent]:
    """Decode a list of `HealthEvent.pack` results. It keeps the kinds of a newer version, and skips
    entries of another form."""
    events = []
    for each in stored if isinstance(stored, list) else []:
        match each:
            case [int() as at_ms, str() as turn, str() as kind, str() as node, dict() as detail]:
                try:
                    detail = event_detail(unpack_templates(detail))
                    about = HealthCondition(kind_named(kind), node, detail)
                    events.append(HealthEvent(at_ms, Transition(turn), about))
                except ValueError:
                    continue
    return events


def still_open(events: Iterable[HealthEvent]) -> dict[str, HealthEvent]:
    """Return the start event of each active condition, by key, given the logs of all nodes."""
    last: dict[str, HealthEvent] = {}
    for event in sorted(events, key=lambda event: (event.at_ms, event.turn.value)):
        last[event.about.key] = event
    return {key: event for key, event in last.items() if event.turn is Transition.BEGUN}


def newest_first(events: Iterable[HealthEvent]) -> list[HealthEvent]:
    """Sort events for display, without the starts that were recorded again with more details."""
    shown = []
    later: dict[str, Transition] = {}
    for event in without_repeats(sorted(events, key=lambda event: event.at_ms, reverse=True)):
        if not (event.turn is Transition.BEGUN and later.get(event.about.key) is Transition.BEGUN):
            shown.append(event)
        later[event.about.key] = event.turn
    return shown


def without_repeats(events: Iterable[HealthEvent]) -> list[HealthEvent]:
    """Drop the events that say the same as an earlier one of the list.

    A write of the log that seemed to fail may have been stored, and is then repeated. Turning a
    backup off or retiring a disk ends all of its conditions at once. A disk whose problem has
    become another one is not said to work again. One that is failing does take writes, so the end
    of its being read-only is kept.
    """
    first: dict[tuple[Any, ...], HealthEvent] = {}
    for event in events:
        about = event.about
        ends_all = about.detail.get(TURNED_OFF) or about.detail.get(IS_RETIRED)
        what = (about.node, about.detail.get("path")) if ends_all else about.key
        first.setdefault((event.at_ms, event.turn, what), event)
    begun = [each for each in first.values() if each.turn is Transition.BEGUN]
    return [
        each
        for each in first.values()
        if each.turn is not Transition.ENDED or not any(_replaces(new, each) for new in begun)
    ]


def _replaces(begun: HealthEvent, ended: HealthEvent) -> bool:
    kinds = ended.about.kind, begun.about.kind
    is_writable = kinds == (DISK_READ_ONLY, DISK_FAILING)
    return _disk_and_time(ended) == _disk_and_time(begun) is not None and not is_writable


def to_announce(new: Sequence[HealthEvent], earlier: Sequence[HealthEvent]) -> list[HealthEvent]:
    """Return the new events that cause an alert. One fault of a disk causes one alert.

    A failure of the metadata and one of its disk are one outage, which is announced when the first
    begins and when the last ends.
    """
    before = [event.about for event in still_open(earlier).values()]
    after = [event.about for event in still_open([*earlier, *new]).values()]
    silent = {
        Transition.BEGUN: {each.node for each in before if each.is_metadata_fault},
        Transition.ENDED: {each.node for each in after if each.is_metadata_fault},
    }
    found = []
    # The condition of the disk comes first, because it names the disk.
    for event in sorted(without_repeats(new), key=lambda event: event.about.kind.fails_metadata):
        about = event.about
        if about.kind.is_shared and event.turn is Transition.ENDED:
            continue
        if about.is_metadata_fault:
            if about.node in silent[event.turn]:
                continue
            silent[event.turn].add(about.node)
        known = (each for each in (*before, *after) if each.node == about.node)
        is_told = any(each.kind.covers and each.kind.covers(each.detail, about) for each in known)
        if event.turn is Transition.ENDED or not is_told:
            found.append(event)
    return found


def _disk_and_time(event: HealthEvent) -> tuple[str, Any, int] | None:
    about = event.about
    return (about.node, about.detail.get("path"), event.at_ms) if about.kind.is_about_disk else None


def new_events(
    now: Sequence[HealthCondition], events: Sequence[HealthEvent], now_ms: int, seen: Observations
) -> list[HealthEvent]:
    """Return the events that this node must append to its log.

    `now` are the conditions that this node currently detects. `events` are the logs of all nodes.
    """
    opened = still_open(events)
    present = {condition.key for condition in now}
    found = []
    for condition in now:
        if condition.kind.is_momentary:
            if _should_report(condition, events, now_ms):
                found.append(HealthEvent(now_ms, Transition.NOTICED, condition))
        elif condition.key in opened:
            begun = opened[condition.key]
            if _adds_news(condition, begun.about):
                at_ms = max(now_ms, begun.at_ms + 1)
                found.append(HealthEvent(at_ms, Transition.BEGUN, _for_log(condition)))
        elif condition.kind not in seen.reported_by_peers and not _may_pass(
            condition, seen, now_ms
        ):
            about = _for_log(seen.with_start(condition, now_ms))
            # It must follow the last end, which a clock that was ahead may have dated.
            ends = [each.at_ms + 1 for each in events if each.about.key == condition.key]
            found.append(HealthEvent(max([now_ms, *ends]), Transition.BEGUN, about))
    for key, event in opened.items():
        kind = event.about.kind
        is_reporters = kind.is_outage or kind.is_shared or kind is NODE_OUTDATED
        is_mine = seen.is_reporter if is_reporters else event.about.node == seen.me
        if is_mine and key not in present:
            about = _as_ended(event.about, seen)
            found.append(HealthEvent(max(now_ms, event.at_ms + 1), Transition.ENDED, about))
    return found


def _may_pass(condition: HealthCondition, seen: Observations, now_ms: int) -> bool:
    """Return whether blocks may be missing only because of a burst of errors that just began."""
    errors = (disk.health.causes.get(Cause.IO_ERRORS) for disk in seen.disks)
    return condition.kind is BLOCKS_MISSING and any(
        0 <= now_ms - each.since_ms < BURST_MS for each in errors if each is not None
    )


def _adds_news(condition: HealthCondition, reported: HealthCondition) -> bool:
    """Return whether an active condition must be reported again."""
    if condition.kind.is_news is not None:
        return condition.kind.is_news(condition.detail, reported.detail)
    # The names of lost objects may be found after the loss has been reported.
    return bool(condition.detail.get("objects") and not reported.detail.get("objects"))


def _as_ended(condition: HealthCondition, seen: Observations) -> HealthCondition:
    """Mark a node, disk or job that was removed, so that it is not said to work again."""
    kind, detail = condition.kind, dict(condition.detail)
    if kind is NODE_OFF:
        detail[IS_BACK] = any(node.id == condition.node and node.is_up for node in seen.nodes)
    elif kind.is_about_disk and "disk" in detail:
        used = {disk.id for disk in seen.disks if disk.health.state is not DiskState.EMPTIED}
        if detail["disk"] not in used:
            detail[IS_RETIRED] = True
    elif kind.at_end is not None:
        detail |= kind.at_end(seen.context, detail)
    return replace(condition, detail=detail)


def _for_log(condition: HealthCondition) -> HealthCondition:
    """Return a condition with fewer names, and without what changes while it lasts."""
    detail = {name: value for name, value in condition.detail.items() if name != REFUSES_WRITES}
    if "objects" in detail:
        names = detail["objects"][:OBJECTS_MAX]
        detail["objects"] = [_shortened(name) for name in names]
    return replace(condition, detail=detail)


def _shortened(name: str) -> str:
    return name if len(name) <= _NAME_CHARACTERS_MAX else f"{name[:_NAME_CHARACTERS_MAX]}…"


def _should_report(condition: HealthCondition, events: Sequence[HealthEvent], now_ms: int) -> bool:
    """Return whether the condition is new, or has grown and was last reported a day ago or more."""
    if (name := condition.kind.once_for) is not None:
        told = (e.about.detail.get(name) for e in events if e.about.kind is condition.kind)
        return condition.detail[name] not in told
    latest_ms = now_ms + REPEAT_INTERVAL_MS  # A later event was dated by a clock that was ahead.
    before = [e for e in events if e.about.key == condition.key and e.at_ms <= latest_ms]
    if not before:
        return True
    last = max(before, key=lambda event: event.at_ms)
    grown = condition.detail.get("count", 0) > last.about.detail.get("count", 0)
    return bool(grown and now_ms - last.at_ms >= REPEAT_INTERVAL_MS)


def trim_log(events: Sequence[HealthEvent]) -> list[HealthEvent]:
    """Trim a node's log to its limit, dropping the oldest events except those of active
    conditions."""
    if len(events) <= EVENTS_MAX:
        return list(events)
    opened = {id(event) for event in still_open(events).values()}
    surplus = len(events) - EVENTS_MAX
    rest = []
    for event in events:
        if surplus and id(event) not in opened:
            surplus -= 1
            continue
        rest.append(event)
    return rest[-EVENTS_MAX:]
