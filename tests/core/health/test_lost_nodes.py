"""Tests what is said about the files when nodes are lost."""

from __future__ import annotations

import pytest

from garage_lite.core.health.conditions import NodeObservation, Observations, conditions
from garage_lite.core.health.events import new_events
from garage_lite.core.health.remedies import NodeRoleStatus, Safety, Situation
from garage_lite.core.layout.lost_nodes import verdict
from garage_lite.core.layout.roles import NodeRole, Parameters
from garage_lite.core.quorum import Consistency
from tests.core.layout.build import GB, history, newest_alone, node


def cluster(size, copies):
    return history(*((n, f"z{n}", GB) for n in range(1, size + 1)), copies=copies).pruned()


def judged(layout, lost, incomplete=(), mode=Consistency.CONSISTENT):
    return verdict(layout, mode, set(map(node, lost)), set(map(node, incomplete))).value


@pytest.mark.parametrize(
    ("size", "copies", "lost", "incomplete", "expected"),
    [
        (2, 2, [2], [], "safe"),
        (2, 2, [2], [1], "unsure"),
        (2, 1, [2], [], "no_copy"),
        (3, 3, [3], [], "safe"),
        (3, 3, [3], [1], "unsure"),
        (3, 3, [2, 3], [], "recent_writes"),
        (3, 3, [2, 3], [1], "unsure"),
        (3, 2, [2, 3], [], "no_copy"),
    ],
)
def test_a_settled_layout(size, copies, lost, incomplete, expected):
    assert judged(cluster(size, copies), lost, incomplete) == expected


def test_writes_that_one_node_acknowledges_are_never_certain():
    assert judged(cluster(2, 2), [2], mode=Consistency.DANGEROUS) == "recent_writes"


def test_a_node_that_is_still_joining_is_no_copy():
    staged = cluster(1, 1).with_role(node(2), NodeRole("b", GB), 30)
    growing = staged.with_parameters(Parameters(2), 30).applied(2, 40)
    assert judged(growing, [1]) == "no_copy"
    assert judged(growing, [2]) == judged(newest_alone(growing), [1]) == "safe"


@pytest.mark.parametrize(
    ("lost", "incomplete", "expected"),
    [([2], [], "recent_writes"), ([2], [1], "unsure"), ([1], [], "no_copy")],
)
def test_a_retiring_node_keeps_its_copy_until_the_change_ends(lost, incomplete, expected):
    staged = cluster(1, 1).with_role(node(2), NodeRole("b", GB), 30).with_role(node(1), None, 30)
    moving = staged.applied(2, 40)
    assert judged(moving, lost, incomplete) == expected
    assert judged(newest_alone(moving), [2]) == "no_copy"


HERE = NodeObservation("a", "home", is_up=True)
OUTAGE = Observations("a", 900, (HERE, NodeObservation("b", "attic", False, 360)))


@pytest.mark.parametrize(
    ("others", "topic"), [([], "node_removed"), ([NodeObservation("b", "", True)], "node_back")]
)
def test_events_say_when_an_outage_began_and_how_it_ended(others, topic):
    (begun,) = new_events(conditions(OUTAGE), [], 1_000_000, OUTAGE)
    assert begun.about.detail["since"] == 640_000
    (ended,) = new_events([], [begun], 2_000_000, Observations("a", 999, (HERE, *others)))
    assert ended.about.topic == topic


@pytest.mark.parametrize(
    ("nodes", "copies", "untrue"), [("a", 1, "restore_backup"), ("abcd", 3, "other_node")]
)
def test_no_remedy_asks_for_what_is_no_longer_needed(nodes, copies, untrue):
    roles = tuple(NodeRoleStatus(each, each, each, GB, (), each != "b") for each in nodes)
    situation = Situation(Safety(copies, 1, True, True), roles, (), 2, True)
    offered = conditions(OUTAGE)[0].actions(situation)
    assert untrue not in [action.name for action in offered]
