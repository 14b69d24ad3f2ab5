"""Whether the running nodes have all their copies, and what they can serve."""

import pytest

from garage_lite.core.health import conditions as kinds
from garage_lite.core.health.backups import BackupSchedule
from garage_lite.core.health.kinds import REFUSES_WRITES, HealthCondition
from garage_lite.core.layout.lookup import NodeSet
from garage_lite.core.layout.lost_nodes import Verdict
from garage_lite.web.admin.handlers import health_reports
from garage_lite.web.admin.handlers.lost_nodes import _Assessment, _why_incomplete
from garage_lite.web.admin.handlers.redundancy import (
    NodeStates,
    can_read,
    can_read_forwarded_blocks,
    have_quorums,
)

REPLICAS = NodeSet(version=1, nodes=tuple("abc"), needed=2)
BUSY = {"fetching": True}
NEEDS_LOST = {"comparing": True, "awaitsAbsentNodes": True}


@pytest.mark.parametrize(
    ("report", "problem", "reason"),
    [
        pytest.param({}, None, None, id="idle"),
        pytest.param({}, kinds.DISK_FULL, None, id="full, but has everything"),
        pytest.param(None, None, "copying", id="no report"),
        pytest.param(BUSY, None, "copying", id="fetching"),
        pytest.param({"gaining": True}, None, "copying", id="gaining"),
        pytest.param({"checking": True}, None, "copying", id="checking"),
        pytest.param({"comparing": True}, None, "copying", id="comparing"),
        pytest.param({"forwardBacklogBytes": 1}, None, "copying", id="backlog"),
        pytest.param(BUSY, kinds.DISK_LOW, "copying", id="a harmless problem"),
        pytest.param({}, kinds.BLOCKS_MISSING, "faulty", id="lost blocks"),
        pytest.param({}, kinds.CLUSTER_KEY_MISSING, "faulty", id="no cluster key"),
        pytest.param(BUSY, kinds.DISK_READ_ONLY, "faulty", id="can't store the rest"),
        pytest.param(NEEDS_LOST, kinds.BLOCKS_MISSING, "needs_lost", id="needs a lost node"),
        pytest.param(NEEDS_LOST, kinds.DISK_FULL, "full", id="no room for the rest"),
    ],
)
def test_why_a_node_may_lack_copies(report, problem, reason):
    problems = [HealthCondition(problem, "a")] if problem else []
    assert _why_incomplete(report, problems, is_caught_up=True) == reason
    assert _why_incomplete(report, problems, is_caught_up=False) is not None


@pytest.mark.parametrize(
    ("lost", "named", "accepted", "is_confirmed"),
    [
        ("ab", "ab", "recent_writes", True),
        ("ab", "ab", "unsure", True),
        ("ab", "ab", "safe", False),
        ("ab", "ab", "?", False),
        ("ab", "a", "recent_writes", False),
        ("ab", "abc", "recent_writes", False),
        ("", "", "recent_writes", False),
    ],
)
def test_a_removal_needs_the_exact_nodes_and_the_risk(lost, named, accepted, is_confirmed):
    assessment = _Assessment(set(lost), {}, Verdict("recent_writes"))
    assert assessment.is_confirmed_by(set(named), accepted) is is_confirmed


def states(up, damaged="", fetching="", receiving=""):
    return NodeStates(
        up=set(up),
        intact=set(up) - set(damaged),
        accepting_writes=set(up),
        behind=set(fetching),
        fetching=set(fetching),
        receiving=set(receiving),
    )


@pytest.mark.parametrize(
    ("nodes", "is_readable"),
    [
        pytest.param(states("ab"), True, id="a quorum"),
        pytest.param(states("ax"), False, id="no quorum"),
        pytest.param(states("abc", damaged="ab"), True, id="one intact"),
        pytest.param(states("abcx", damaged="abc"), False, id="none intact"),
        pytest.param(states("abc", fetching="abc"), True, id="all fetch from each other"),
        pytest.param(states("ab", fetching="a"), True, id="one is complete"),
        pytest.param(states("ab", fetching="ab"), False, id="the source may be down"),
    ],
)
def test_when_replicas_can_be_read(nodes, is_readable):
    assert can_read(REPLICAS, nodes) is is_readable
    assert not can_read(None, nodes)


@pytest.mark.parametrize(
    ("nodes", "is_readable"),
    [
        pytest.param(states("x"), True, id="no backlog"),
        pytest.param(states("ab", receiving="ab"), True, id="a quorum has each block"),
        pytest.param(states("ab", damaged="a", receiving="b"), False, id="its source is damaged"),
    ],
)
def test_when_forwarded_blocks_can_be_read(nodes, is_readable):
    assert can_read_forwarded_blocks([REPLICAS], nodes) is is_readable


@pytest.mark.parametrize(("nodes", "expected"), [("bc", True), ("ab", False), ("cd", False)])
def test_every_layout_version_needs_a_quorum(nodes, expected):
    assert have_quorums([REPLICAS, NodeSet(2, tuple("bcd"), 2)], set(nodes)) is expected


@pytest.mark.parametrize(
    ("kind", "node", "expected"),
    [
        (kinds.DISK_FULL, "silent", True),
        (kinds.DISK_FULL, "reporting", False),
        (kinds.NODE_OFF, "silent", False),
        (kinds.CLUSTER_SPLIT, "silent", False),
    ],
)
def test_the_event_log_supplies_only_what_a_node_would_have_reported(kind, node, expected):
    assert health_reports._stands_in_for_report(HealthCondition(kind, node), {"silent"}) is expected


@pytest.mark.parametrize(
    ("kind", "detail", "effects"),
    [
        (kinds.DISK_FULL, {}, {"blocks", "rows"}),
        (kinds.DISK_FULL, {REFUSES_WRITES: False}, set()),
        (kinds.DISK_READ_ONLY, {"role": "data"}, {"blocks"}),
        (kinds.DISK_FAILED, {"role": "data"}, {"blocks", "disk"}),
        (kinds.METADATA_FAILED, {}, {"rows"}),
        (kinds.CLOCK_WRONG, {REFUSES_WRITES: True}, set()),
        (kinds.BLOCKS_MISSING, {}, set()),
    ],
)
def test_what_a_problem_keeps_a_node_from_storing(kind, detail, effects):
    problem = HealthCondition(kind, "a", detail)
    assert health_reports._refuses_blocks(problem) is ("blocks" in effects)
    assert health_reports._refuses_rows(problem) is ("rows" in effects)
    assert health_reports._lacks_disk(problem) is ("disk" in effects)


GOOD = BackupSchedule("/good", 1, 0, good_ms=1)
PARTIAL = BackupSchedule("/partial", 1, 0, good_ms=1, left_out=(b"films",))
NEW = BackupSchedule("/new", 1, 0)


@pytest.mark.parametrize(
    ("scheduled", "addresses"),
    [
        ([NEW], [("/new",)]),
        ([GOOD, NEW], [("/good",)]),
        ([GOOD, PARTIAL], [("/good", "/partial"), ("/good",)]),
    ],
)
def test_which_destinations_protect_a_bucket(scheduled, addresses):
    assert list(health_reports._destinations_of_buckets(scheduled)) == addresses
