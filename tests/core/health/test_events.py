"""Tests that each problem is reported exactly once, whichever nodes are left to report it."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from garage_lite.core.health.conditions import (
    AWAY_SECONDS,
    CLOCK_WRONG,
    DISK_LOW,
    NODE_OFF,
    NodeObservation,
    Observations,
    conditions,
)
from garage_lite.core.health.disks import DiskEvent, DiskHealth, DiskStatus, advance
from garage_lite.core.health.events import (
    EVENTS_MAX,
    REPEAT_INTERVAL_MS,
    HealthEvent,
    Transition,
    new_events,
    read_events,
    still_open,
    trim_log,
)
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.web.admin.handlers.event_messages import sentence_of
from tests.core.health.services import context_with, loaded

GOOD = DiskStatus("/data", 50, 100)


class ThreeNodes:
    """Three nodes that evaluate their observations and read each other's event logs."""

    def __init__(self) -> None:
        self.now_ms = 0
        self.off: dict[str, int] = {}
        self.logs: dict[str, list[HealthEvent]] = {"a": [], "b": [], "c": []}
        self.told: list[str] = []
        self.more: dict[str, dict[str, Any]] = {}

    def look(self) -> None:
        """Let each live node in turn evaluate its observations once."""
        for me in sorted(set(self.logs) - set(self.off)):
            nodes = tuple(
                NodeObservation(node, f"{node}-1", node not in self.off, self.away(node))
                for node in self.logs
            )
            observed = Observations(me, 10_000, nodes, (GOOD,))
            observed = replace(observed, **self.more.get(me, {}))
            everything = [event for log in self.logs.values() for event in log]
            found = conditions(observed, still_open(everything))
            events = new_events(found, everything, self.now_ms, observed)
            self.logs[me] = trim_log([*self.logs[me], *events])
            self.told += [f"{me}: {event.about.key} {event.turn.value}" for event in events]

    def away(self, node: str) -> float:
        return (self.now_ms - self.off.get(node, self.now_ms)) / 1000

    def pass_time(self, seconds: int) -> None:
        self.now_ms += seconds * 1000
        self.look()


def test_a_node_that_is_off_is_reported_once_even_if_the_reporter_stops() -> None:
    trio = ThreeNodes()
    trio.look()
    trio.off["c"] = trio.now_ms
    trio.pass_time(AWAY_SECONDS - 1)
    assert trio.told == [], "a restart is no event"
    trio.pass_time(1)
    trio.pass_time(60)
    assert trio.told == ["a: node_off:c begun"]
    trio.off["a"] = trio.now_ms
    trio.pass_time(AWAY_SECONDS)
    assert trio.told[1:] == ["b: node_off:a begun"]
    del trio.off["c"], trio.off["a"]
    trio.pass_time(30)
    trio.pass_time(30)
    assert sorted(trio.told[2:]) == ["a: node_off:a ended", "a: node_off:c ended"]


def test_a_dead_node_is_not_back_when_another_restarts() -> None:
    """A node that has just started does not know how long the dead node has been down."""
    trio = ThreeNodes()
    trio.off["c"] = 0
    trio.pass_time(AWAY_SECONDS)
    trio.off["c"] = trio.now_ms
    trio.look()
    assert trio.told == ["a: node_off:c begun"]
    del trio.off["c"]
    trio.look()
    assert trio.told[1:] == ["a: node_off:c ended"]


def test_nodes_that_start_together_after_a_day_are_not_called_off() -> None:
    nodes = (NodeObservation("a", "a-1", True), NodeObservation("b", "b-1", False, 86_400))
    assert conditions(Observations("a", 20, nodes, (GOOD,))) == []
    (off,) = conditions(Observations("a", 400, nodes, (GOOD,)))
    assert off.key == "node_off:b"


def test_each_node_speaks_for_its_disks_and_its_clock() -> None:
    trio = ThreeNodes()
    trio.more["b"] = {
        "disks": (replace(GOOD, health=advance(DiskHealth(), DiskEvent.WRITE_REFUSED, 1)),),
        "metadata_failed": "I/O error",
        "skew_seconds": -3600,
    }
    trio.look()
    trio.look()
    assert trio.told == [
        "b: metadata_failed:b begun", "b: disk_failed:b:/data begun", "b: clock_wrong:b begun",
    ]  # fmt: skip
    trio.more = {}
    trio.look()
    assert len(trio.told) == 6 and all("ended" in told for told in trio.told[3:])


def test_a_clock_that_holds_writes_is_told_by_others_and_ended_by_its_node() -> None:
    trio = ThreeNodes()

    def nodes(ahead: float | None) -> tuple[NodeObservation, ...]:
        return tuple(
            NodeObservation(node, f"{node}-1", True, None, ahead if node == "b" else None)
            for node in trio.logs
        )

    trio.more = {node: {"nodes": nodes(7200)} for node in "ac"}
    trio.more["b"] = {"clock_holds_writes": True, "skew_seconds": 7200}
    trio.look()
    trio.look()
    assert trio.told == ["a: clock_wrong:b begun"]
    (event,) = trio.logs["a"]
    assert event.about.detail == {"name": "b-1", "seconds": 7200}
    trio.more = {}
    trio.look()
    assert trio.told[1:] == ["b: clock_wrong:b ended"]


def test_an_event_of_a_clock_that_was_ahead_silences_no_later_one() -> None:
    events = []
    for count, now_ms in ((1, 10**13), (2, 10**12), (3, 10**12 + 1000)):
        seen = Observations("a", 10_000, (NodeObservation("a", "a-1", True),), damaged_blocks=count)
        events += new_events(conditions(seen), events, now_ms, seen)
    assert [event.about.detail["count"] for event in events] == [1, 2]


def test_a_clock_that_nobody_else_sees_is_told_by_its_node() -> None:
    alone = Observations("a", 10_000, (NodeObservation("a", "a-1", True),), clock_holds_writes=True)
    (event,) = new_events(conditions(alone), [], 0, alone)
    assert event.about.key == "clock_wrong:a"
    assert sentence_of(event, "en") == (
        "The clock of a-1 is behind the latest time that the box knows of."
    )


@pytest.mark.parametrize(
    ("free", "told"),
    [
        ([12, 10, 11, 12, 13], ["disk_low begun", "disk_low ended"]),
        ([4, 8, 20], ["disk_full begun", "disk_low begun", "disk_full ended", "disk_low ended"]),
    ],
)
def test_fluctuating_free_space_causes_no_series_of_events(
    free: list[int], told: list[str]
) -> None:
    trio = ThreeNodes()
    for percent in free:
        trio.more["a"] = {"disks": (GOOD, DiskStatus("/small", percent, 100))}
        trio.pass_time(60)
    assert trio.told == [f"a: {each.replace(' ', ':a ')}" for each in told]


def test_damaged_blocks_are_told_once_a_day() -> None:
    trio = ThreeNodes()
    for count in range(1, 49):
        trio.more["c"] = {"damaged_blocks": count}
        trio.pass_time(REPEAT_INTERVAL_MS // 1000 // 24)
    assert trio.told == ["c: blocks_damaged:c noticed"] * 2
    trio.pass_time(REPEAT_INTERVAL_MS // 1000)
    assert len(trio.told) == 3
    trio.pass_time(REPEAT_INTERVAL_MS // 1000)
    assert len(trio.told) == 3, "no more were found"


def test_missing_blocks_are_no_news_while_a_node_is_off_that_may_have_them() -> None:
    trio = ThreeNodes()
    trio.off["a"] = 0
    trio.more["c"] = {"missing_blocks": 3}
    trio.pass_time(10)
    assert trio.told == []
    del trio.off["a"]
    trio.pass_time(10)
    assert trio.told == ["c: blocks_missing:c begun"]
    trio.off["a"] = trio.now_ms
    trio.pass_time(10)
    trio.more["c"] = {}
    trio.pass_time(10)
    assert trio.told == ["c: blocks_missing:c begun", "c: blocks_missing:c ended"]


def test_a_stuck_layout_names_whom_it_waits_for() -> None:
    trio = ThreeNodes()
    trio.more["a"] = {"blocking_nodes": ("c",), "layout_version": 7}
    trio.look()
    (event,) = trio.logs["a"]
    assert event.about.detail == {"name": "c-1", "version": 7}


def test_logs_are_bounded_and_forget_nothing_open() -> None:
    about = HealthCondition(CLOCK_WRONG, "a")
    first = HealthEvent(0, Transition.BEGUN, HealthCondition(NODE_OFF, "b"))
    flapping = [
        HealthEvent(n + 1, (Transition.BEGUN, Transition.ENDED)[n % 2], about) for n in range(400)
    ]
    log: list[HealthEvent] = [first]
    for event in flapping:
        log = trim_log([*log, event])
    assert len(log) == EVENTS_MAX and log[0] is first and log[-1] is flapping[-1]
    assert still_open(log) == {"node_off:b": first}


def test_events_are_read_again_and_strange_ones_passed_over() -> None:
    event = HealthEvent(5, Transition.ENDED, HealthCondition(DISK_LOW, "a", {"percent": 9}))
    strange = [[5, "paused", "disk_low", "a", {}], [5], "x", None]
    assert read_events([event.pack(), *strange]) == [event]
    assert read_events(None) == []


def test_a_release_is_announced_once_for_the_cluster() -> None:
    trio = ThreeNodes()
    for node, version in (("a", "1.0"), ("b", "1.0"), ("c", "1.1")):
        trio.more[node] = {
            "context": context_with(auto_update=loaded(available=version, problem=None))
        }
        trio.pass_time(REPEAT_INTERVAL_MS // 1000)
    assert trio.told == ["a: update_available:a noticed", "c: update_available:c noticed"]


def test_a_failed_version_is_reported_during_another_update_problem() -> None:
    trio = ThreeNodes()
    for error, version, told in (("404", None, 1), ("500", None, 1), ("x", "1", 2), ("x", "2", 3)):
        service = loaded(available=None, problem=error, failed_version=version)
        trio.more["a"] = {"context": context_with(auto_update=service)}
        trio.pass_time(600)
        assert trio.told == ["a: update_failed:a begun"] * told
