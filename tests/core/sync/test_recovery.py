"""Tests for when lost rows count as recovered, and which peers' reports about a store count."""

from __future__ import annotations

from itertools import combinations

import pytest

from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import NodeId
from garage_lite.core.quorum import Consistency, quorums
from garage_lite.core.sync.digest import Shard
from garage_lite.core.sync.recovery import Incarnation, RecoveryProgress, RecoverySources, recovered
from garage_lite.core.table.specs import TableGroup

PLACE = Shard(TableGroup.DATA, 9)


def node_id(number: int) -> NodeId:
    return NodeId(bytes([number]) * 32)


@pytest.mark.parametrize("copies", [2, 3, 4, 5])
def test_enough_others_have_all_that_any_write_quorum_with_this_node_acknowledged(
    copies: int,
) -> None:
    write = quorums(copies, Consistency.CONSISTENT).write
    others = [node_id(n) for n in range(1, copies)]
    wanted = RecoverySources(frozenset(others), min(copies - write + 1, copies - 1))
    for merged in combinations(others, wanted.needed):
        assert recovered(wanted, merged, ())
        for written in combinations([node_id(0), *others], write):
            assert set(written) & set(merged), "a write that nobody told of"
    for too_few in combinations(others, wanted.needed - 1):
        assert not recovered(wanted, too_few, ()) or len(too_few) == len(others)


def test_nodes_that_lost_rows_themselves_count_only_all_together() -> None:
    wanted = RecoverySources(frozenset({node_id(1), node_id(2)}), 2)
    assert not recovered(wanted, [node_id(1)], [])
    assert not recovered(wanted, [], [node_id(2)])
    assert recovered(wanted, [node_id(1)], [node_id(2)])
    assert recovered(wanted, [], [node_id(1), node_id(2)])


def test_what_is_kept_comes_back_as_it_was() -> None:
    recovery = RecoveryProgress(
        "rot", True, frozenset({PLACE}), frozenset({Shard(TableGroup.METADATA, 255)})
    )
    assert RecoveryProgress.decode(recovery.encode()) == recovery
    seen = Incarnation(b"s" * 16, 7, 8, True)
    assert Incarnation.decode(seen.encode()) == seen
    with pytest.raises(StorageFailed):
        RecoveryProgress.decode(seen.encode())


def test_only_stale_places_are_hidden_and_only_until_they_are_shown_or_done() -> None:
    assert RecoveryProgress("old", True).hides(PLACE)
    assert not RecoveryProgress("new", False).hides(PLACE)
    assert not RecoveryProgress("old", True, cleaned=frozenset({PLACE})).hides(PLACE)
    assert not RecoveryProgress("old", True, done=frozenset({PLACE})).hides(PLACE)


def test_a_store_follows_the_one_remembered_if_it_is_that_one_grown() -> None:
    seen = Incarnation(b"one", 10, 0)
    assert seen.is_continued_by(b"one", 10) and seen.is_continued_by(b"one", 11)
    assert not seen.is_continued_by(b"one", 9)
    assert not seen.is_continued_by(b"two", 11)
    assert Incarnation(b"", 0, 0).is_continued_by(b"two", 0), "nothing is remembered"
