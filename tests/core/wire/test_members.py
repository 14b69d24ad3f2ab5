"""Tests for cluster membership: merges in any order, and removals that persist."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.ids import NodeId
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.members import (
    MEMBERS_MAX,
    AdmissionMode,
    Members,
    MemberStatus,
    read_members,
)

A, B = NodeId(b"a" * 32), NodeId(b"b" * 32)

entries = st.dictionaries(
    st.sampled_from([NodeId(bytes([n]) * 32) for n in range(5)]),
    st.tuples(st.integers(1, 4), st.sampled_from(MemberStatus)),
)
members = entries.map(Members)


@given(members, members, members)
def test_merge_is_a_join(a: Members, b: Members, c: Members) -> None:
    assert a.merge(b) == b.merge(a)
    assert a.merge(b).merge(c) == a.merge(b.merge(c))
    assert a.merge(a) is a
    assert a.merge(b).merge(b) == a.merge(b)


@given(members)
def test_told_and_read(a: Members) -> None:
    assert read_members(a.to_wire()) == a


@given(members, members)
def test_a_removal_is_not_undone_by_a_node_that_missed_it(a: Members, b: Members) -> None:
    known = a.merge(b)
    removed = known.with_status(A, MemberStatus.REMOVED)
    assert removed.merge(known).status(A) is MemberStatus.REMOVED
    again = removed.with_status(A, MemberStatus.ADMITTED)
    assert removed.merge(again).status(A) is MemberStatus.ADMITTED


def test_which_nodes_are_admitted() -> None:
    nobody = Members()
    assert nobody.admits(A, AdmissionMode.SECRET)
    assert not nobody.admits(A, AdmissionMode.EXPLICIT)
    assert nobody.admits(A, AdmissionMode.EXPLICIT, [A])
    assert nobody.with_status(A, MemberStatus.ADMITTED).admits(A, AdmissionMode.EXPLICIT)
    removed = nobody.with_status(A, MemberStatus.REMOVED)
    assert not removed.admits(A, AdmissionMode.SECRET, [A])
    assert removed.admits(B, AdmissionMode.SECRET)


def test_an_act_that_changes_nothing_writes_no_version() -> None:
    once = Members().with_status(A, MemberStatus.ADMITTED)
    assert once.with_status(A, MemberStatus.ADMITTED) is once


def test_bounded() -> None:
    full = Members({NodeId(n.to_bytes(32, "big")): (1, MemberStatus.ADMITTED) for n in range(1024)})
    assert len(full.entries) == MEMBERS_MAX
    with pytest.raises(InvalidArgument):
        full.with_status(A, MemberStatus.ADMITTED)
    assert full.merge(Members({A: (1, MemberStatus.REMOVED)})) is full


@pytest.mark.parametrize(
    "raw",
    [
        None,
        [1],
        [[A, 0, 1]],
        [[A, 1, 3]],
        [[A[:-1], 1, 1]],
        [[A, 1 << 60, 1]],
        [[A, 1, 1]] * (MEMBERS_MAX + 1),
    ],
)
def test_wrong_lists_are_refused(raw: Any) -> None:
    with pytest.raises(WireDamaged):
        read_members(raw)
