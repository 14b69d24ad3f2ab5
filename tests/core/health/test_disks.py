"""Tests the state machine of a disk, and the conditions and events that follow from it."""

from functools import partial, reduce

import pytest

from garage_lite.core.health.conditions import Observations, conditions
from garage_lite.core.health.disks import (
    DiskEvent,
    DiskHealth,
    DiskRole,
    DiskStatus,
    advance,
    merged,
)
from garage_lite.core.health.events import new_events, still_open, to_announce
from garage_lite.web.admin.handlers.event_messages import sentence_of


def after(events, health=None):
    """Apply events, given by their names. A reason may follow a name after a colon."""

    def step(health, event):
        name, _, reason = event.partition(":")
        return advance(health, DiskEvent(name), 1, reason)

    return reduce(step, events.split(), health or DiskHealth())


@pytest.mark.parametrize(
    ("events", "state"),
    [
        ("", "working"),
        ("read_failed", "failing"),
        ("write_failed", "failed"),
        ("write_failed write_succeeded", "failing"),
        ("write_refused write_succeeded", "working"),
        ("write_failed found_read_only", "read_only"),
        ("read_failed out_of_space", "full"),
        ("read_failed out_of_space write_succeeded", "failing"),
        ("stalled", "not_responding"),
        ("stalled responded", "working"),
        ("stalled vanished", "missing"),
        ("smart_warned:a vanished found", "failing"),
        ("smart_warned:a smart_passed", "working"),
        ("smart_warned:a acknowledged smart_warned:a", "working"),
        ("smart_warned:a acknowledged smart_warned:b", "failing"),
        ("smart_warned:a scrub_started scrub_finished", "failing"),
        ("read_failed scrub_finished", "failing"),
        ("read_failed scrub_started read_failed scrub_finished", "failing"),
        ("read_failed scrub_started scrub_finished", "working"),
        ("read_failed acknowledged read_failed", "failing"),
        ("write_failed emptying_started", "emptying"),
        ("emptying_started stalled", "not_responding"),
        ("read_failed emptying_started emptying_stopped", "failing"),
        ("emptying_started emptying_finished vanished", "emptied"),
    ],
)
def test_the_state_after_events(events, state):
    health = after(events)
    assert health.state.value == state
    assert DiskHealth.unpack(health.pack()) == health


def test_a_state_keeps_the_time_at_which_it_began():
    health = advance(DiskHealth(), DiskEvent.READ_FAILED, 5, "EIO")
    assert advance(health, DiskEvent.READ_FAILED, 9, "EIO") == health


def test_a_disk_that_still_holds_the_metadata_is_not_emptied():
    assert merged([after("emptying_finished"), DiskHealth()]).state.value == "working"


def observed(*healths, roles=(DiskRole.DATA,), **more):
    disks = (
        DiskStatus(f"/d{n}", 50, 100, each, id=str(n), roles=roles)
        for n, each in enumerate(healths)
    )
    return Observations("a", 1, (), tuple(disks), **more)


def alerts(*steps, **more):
    """Return the sentences that are sent when one disk has each group of events in turn."""
    log, sent, health = [], [], DiskHealth()
    for number, events in enumerate(steps):
        seen = observed(health := after(events, health), **more)
        new = new_events(conditions(seen, still_open(log)), log, 10 * number, seen)
        sent += [sentence_of(event, "en") for event in to_announce(new, log)]
        log += new
    return sent


def test_a_disk_that_gets_worse_is_reported_once():
    assert alerts("stalled", "write_failed", "vanished") == ["A disk of a is not responding: /d0."]


def test_a_disk_with_another_problem_is_not_said_to_work_again():
    assert alerts("write_failed:EIO", "write_succeeded", "acknowledged") == [
        "A disk of a has failed: /d0 (EIO).",
        "A disk of a is failing: /d0 (EIO).",
        "The disk of a is no longer reported as failing: /d0.",
    ]


def test_a_failing_disk_is_said_to_take_writes_again():
    assert alerts("read_failed:EIO found_read_only", "write_succeeded")[1:] == [
        "A disk of a is failing: /d0 (EIO).",
        "a can write to /d0 again.",
    ]


def test_an_emptied_disk_is_not_said_to_work_again():
    sent = alerts("read_failed", "write_failed emptying_started", "emptying_finished")
    assert sent[2:] == ["a no longer uses the disk of /d0."]


def test_a_worse_verdict_of_smart_is_reported_again():
    assert len(alerts("smart_warned:worn", "smart_warned:worn", "smart_warned:failed")) == 2


def test_a_backup_disk_is_reported_only_if_it_is_failing():
    sent = alerts("vanished", "found stalled", "smart_warned:worn", roles=(DiskRole.BACKUP,))
    assert sent == ["A backup disk of a is failing: /d0 (worn)."]


def test_failed_metadata_explains_the_errors_of_its_disk():
    roles = (DiskRole.DATA, DiskRole.METADATA)
    assert len(alerts("write_failed", roles=roles, metadata_failed="EIO")) == 1


def told(*steps):
    """Return the alerts of each check, given its time in seconds and what it observes."""
    log, sent = [], []
    for seconds, seen in steps:
        new = new_events(conditions(seen, still_open(log)), log, seconds * 1000, seen)
        sent.append([f"{e.about.kind.name} {e.turn.value}" for e in to_announce(new, log)])
        log += new
    return sent


def test_a_missing_disk_and_its_failed_metadata_are_one_outage():
    only = partial(observed, roles=(DiskRole.DATA, DiskRole.METADATA))
    assert told(
        (1, only(after("vanished"))),
        (2, only(after("vanished write_failed"), metadata_failed="EIO")),
        (3, only(after("read_failed"), metadata_failed="EIO")),
        (4, only(after("read_failed"))),
        (5, only(after("read_failed smart_warned:worn"))),
    ) == [["disk_failed begun"], [], [], ["metadata_failed ended"], ["disk_failing begun"]]


@pytest.mark.parametrize(("still_missing", "later"), [(0, []), (1, ["blocks_missing begun"])])
def test_blocks_are_called_missing_only_if_the_errors_last(still_missing, later):
    failing = partial(observed, after("read_failed"), damaged_blocks=1)
    assert told((3, failing(missing_blocks=1)), (121, failing(missing_blocks=still_missing))) == [
        ["disk_failing begun"],
        later,
    ]


def test_damaged_blocks_on_a_working_disk_have_their_alert():
    assert told((1, observed(DiskHealth(), damaged_blocks=1))) == [["blocks_damaged noticed"]]


@pytest.mark.parametrize("event", ["vanished", "stalled", "write_failed", "found_read_only"])
def test_writes_fail_only_if_no_other_disk_takes_them(event):
    (one_of_two,) = conditions(observed(after(event), DiskHealth()))
    assert one_of_two.is_fault and not one_of_two.fails_writes
    both = conditions(observed(after(event), after(event)))
    assert [each.fails_writes for each in both] == [True, True]


def test_a_disk_that_refuses_writes_is_full_whatever_its_free_space():
    assert [each.kind.name for each in conditions(observed(after("out_of_space")))] == ["disk_full"]
