"""Tests that layout histories merge, and that no read misses a write when versions change."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.errors import InvalidArgument, NotAllowedHere, StorageFailed
from garage_lite.core.layout.history import RETIRED_MAX, LayoutHistory, Obstacle
from garage_lite.core.layout.roles import NodeRole, Parameters
from garage_lite.core.layout.trackers import Tracker, Trackers
from tests.core.layout.build import GB, history, newest_alone, node, roles, three_zones


def grown(start: LayoutHistory, *numbers: int) -> LayoutHistory:
    """Apply one new version for each node number, which adds that node to zone a."""
    for number in numbers:
        staged = start.with_role(node(number), NodeRole("a", 100 * GB), 30)
        start = staged.applied(start.current.number + 1, 30)
    return start


@st.composite
def histories(draw: st.DrawFn) -> LayoutHistory:
    """Draw one node's history. Nodes share a common base but see changes in different orders."""
    known = draw(st.sampled_from([three_zones(), LayoutHistory.fresh(Parameters(3))]))
    for _ in range(draw(st.integers(0, 4))):
        who, now_us = node(draw(st.integers(1, 4))), draw(st.integers(30, 33))
        match draw(st.sampled_from(["stage", "grow", "advance", "sync", "revert"])):
            case "stage":
                known = known.with_role(who, draw(roles()), now_us)
            case "grow" if known.current.ready:
                known = grown(known.reverted(now_us), draw(st.integers(4, 6)))
            case "advance":
                known = known.advanced(who, None)
            case "sync":
                known = known.synced(who, known.current.number)
            case _:
                known = known.reverted(now_us)
    return known


@pytest.mark.tier("slow")
@given(histories(), histories(), histories())
def test_merge_is_a_join(a: LayoutHistory, b: LayoutHistory, c: LayoutHistory) -> None:
    assert a.merge(a) == a
    assert a.merge(b) == b.merge(a)
    assert a.merge(b).merge(c) == a.merge(b.merge(c))


@pytest.mark.tier("medium")
@given(histories())
def test_bytes_and_back(known: LayoutHistory) -> None:
    data = known.encode()
    assert LayoutHistory.decode(data) == known
    assert LayoutHistory.decode(data).encode() == data


@pytest.mark.tier("medium")
@given(st.data())
def test_damaged_bytes_raise(data: st.DataObject) -> None:
    good = three_zones().encode()
    at = data.draw(st.integers(0, len(good) - 1))
    bad = bytearray(good)
    bad[at] ^= data.draw(st.integers(1, 255))
    try:
        read = LayoutHistory.decode(bytes(bad))
    except StorageFailed:
        return
    for version in read.active:
        version.checked()


def test_truncated_bytes_raise() -> None:
    good = three_zones().encode()
    for length in range(0, len(good), 7):
        with pytest.raises(StorageFailed):
            LayoutHistory.decode(good[:length])


# --- applying


def test_a_new_cluster_applies_version_1_and_forgets_0() -> None:
    known = three_zones().pruned()
    assert [version.number for version in known.active] == [1]
    assert known.retired == ()
    assert known.staged_roles() == {}


@pytest.mark.parametrize("number", [0, 1, 3])
def test_only_the_next_number_can_be_applied(number: int) -> None:
    with pytest.raises(InvalidArgument, match="the next is 2"):
        three_zones().applied(number, 30)


def test_too_few_nodes_make_no_layout() -> None:
    staged = LayoutHistory.fresh(Parameters(3)).with_role(node(1), NodeRole("a", GB), 10)
    with pytest.raises(NotAllowedHere, match=r"positive capacity \(1\)"):
        staged.applied(1, 20)


def test_two_nodes_compute_the_same_version() -> None:
    staged = three_zones().with_role(node(4), NodeRole("b", 70 * GB), 30)
    assert staged.applied(2, 30).current.encode() == staged.applied(2, 99).current.encode()


def test_the_replication_factor_belongs_to_the_version() -> None:
    alone = history((1, "a", 100 * GB), copies=1)
    known = alone.with_role(node(2), NodeRole("b", 100 * GB), 30)
    known = known.with_role(node(3), NodeRole("c", 100 * GB), 30)
    known = known.with_parameters(Parameters(3), 30).applied(2, 30).pruned()
    assert [version.copies for version in known.active] == [1, 3]


def test_data_may_have_a_factor_of_its_own() -> None:
    staged = three_zones().with_parameters(Parameters(3, 2), 30)
    current = staged.applied(2, 30).current
    assert current.metadata and current.data
    assert {len(held) for held in current.metadata.replicas} == {3}
    assert {len(held) for held in current.data.replicas} == {2}
    assert current.data.partition_size > current.metadata.partition_size


def test_a_revert_leaves_nothing_staged() -> None:
    staged = three_zones().with_role(node(1), None, 30).with_parameters(Parameters(3, None, 2), 30)
    assert staged.staged_roles() and staged.staged_parameters()
    reverted = staged.reverted(40)
    assert not reverted.staged_roles() and reverted.staged_parameters() is None


def test_a_fork_is_told_and_settled_alike_everywhere() -> None:
    here, there = grown(three_zones(), 4), grown(three_zones(), 5)
    assert here.forks(there) == (2,)
    assert here.merge(there).current == there.merge(here).current
    assert here.forks(here) == ()


# --- transitions between versions


def test_the_way_from_one_version_to_the_next() -> None:
    known = grown(three_zones().advanced(node(1), None), 4)
    everyone = [node(number) for number in (1, 2, 3, 4)]
    assert [version.number for version in known.active] == [1, 2]
    assert known.read_version() == 1

    known = known.advanced(node(1), oldest_write=1)
    for other in everyone[1:]:
        known = known.advanced(other, None)
    assert known.ack_floor() == 1, "a write begun under version 1 still runs"
    known = known.advanced(node(1), None)
    assert known.ack_floor() == 2

    known = known.synced(node(1), 2)
    assert known.read_version() == 1, "one of three holders is no write quorum"
    known = known.synced(node(2), 2)
    assert known.read_version() == 2, "two of three are; the third may be dead"

    for reader in everyone[:-1]:
        known = known.advanced(reader, None)
    assert [version.number for version in known.active] == [1, 2], "node 4 still reads version 1"
    known = known.advanced(node(4), None)
    assert [version.number for version in known.active] == [2]
    assert [version.number for version in known.retired] == [1]


def test_with_two_copies_both_holders_must_have_pushed() -> None:
    pair = history((1, "a", 100 * GB), (2, "b", 100 * GB), copies=2).pruned()
    known = grown(pair, 3).synced(node(1), 2)
    assert known.read_version() == 1
    assert known.synced(node(2), 2).read_version() == 2


def test_a_dead_node_only_delays_and_can_be_skipped() -> None:
    known = grown(three_zones().pruned(), 4)
    alive = [node(1), node(2), node(4)]
    for who in alive:
        known = known.advanced(who, None)
    assert known.ack_floor() == 1
    known = known.skipping_dead(2, alive, allow_missing_data=False)
    assert known.ack_floor() == 2
    assert known.read_version() == 1
    assert known.skipping_dead(2, alive, allow_missing_data=True) == known
    assert known.synced(node(1), 2).synced(node(2), 2).read_version() == 2


def shrunk_to_one():
    """Return a history in which node 1 takes over from nodes 1 to 3, and has acknowledged that."""
    known = three_zones().pruned().with_role(node(2), None, 30).with_role(node(3), None, 30)
    return known.with_parameters(Parameters(1), 30).applied(2, 40).advanced(node(1), None)


@pytest.mark.parametrize("allow", [False, True])
def test_skipping_changes_nothing_while_all_nodes_are_alive(allow):
    known = shrunk_to_one()
    assert known.skipping_dead(2, known.nodes(), allow) == known
    assert known.obstacles([]) == {}


def test_dead_nodes_do_not_form_a_quorum_before_the_living_replica_has_synced():
    dead = [node(2), node(3)]
    known = shrunk_to_one()
    assert known.obstacles(dead) == dict.fromkeys(dead, Obstacle.ACK)
    known = known.skipping_dead(2, [node(1)], True)
    assert known.read_version() == 1
    assert known.obstacles(dead) == dict.fromkeys(dead, Obstacle.DATA)
    assert known.obstacles(dead, dead) == dict.fromkeys(dead, Obstacle.GIVING_UP)
    assert known.obstacles([node(3)]) == {}, "two of three replicas are enough"
    known = known.synced(node(1), 2).skipping_dead(2, [node(1)], True)
    assert known.read_version() == 2
    assert known.obstacles(dead) == {}


def test_a_dead_node_with_a_role_blocks_the_change_even_after_it_was_skipped():
    known = grown(three_zones().pruned(), 4).skipping_dead(2, [node(1), node(2), node(4)], False)
    assert known.obstacles([node(3)]) == {node(3): Obstacle.ROLE}


def test_a_node_that_reaches_few_peers_offers_to_skip_none():
    known = grown(three_zones().pruned(), 4)
    assert set(known.obstacles([node(2), node(3), node(4)]).values()) == {Obstacle.ROLE}


def test_skipping_needs_a_transition_and_a_version_of_it() -> None:
    with pytest.raises(InvalidArgument, match="only one live"):
        three_zones().pruned().skipping_dead(1, [], False)
    with pytest.raises(InvalidArgument, match="following version numbers: 2"):
        grown(three_zones().pruned(), 4).skipping_dead(3, [], False)


def test_few_retired_versions_are_kept() -> None:
    known = newest_alone(grown(three_zones(), *range(4, 14)))
    numbers = [version.number for version in known.retired]
    assert len(numbers) == RETIRED_MAX
    assert numbers[-1] == known.current.number - 1


def test_a_node_that_is_far_behind_adopts_the_newer_history() -> None:
    old = three_zones()
    new = newest_alone(grown(old, 4, 5, 6))
    assert [version.number for version in old.merge(new).active] == [4]


@given(st.lists(st.tuples(st.sampled_from(Tracker), st.integers(1, 3), st.integers(0, 5))))
def test_trackers_only_grow(raises: list[tuple[Tracker, int, int]]) -> None:
    trackers = Trackers()
    for tracker, number, version in raises:
        before = trackers.get(tracker, node(number), 0)
        trackers = trackers.raised(tracker, node(number), version)
        assert trackers.get(tracker, node(number), 0) == max(before, version)
    assert Trackers.unpack(trackers.pack()) == trackers


def test_a_node_that_left_is_no_longer_tracked() -> None:
    known = three_zones().pruned()
    gone = replace(known, trackers=known.trackers.raised(Tracker.ACK, node(9), 1))
    assert node(9) not in gone.pruned().trackers.ack
