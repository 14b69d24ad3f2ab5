"""Tests for assigning blocks to directories, and for minimal movement when directories change."""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.block.placement import (
    SLICES,
    Candidate,
    DirectoryWeight,
    Placement,
    in_slice_of,
    place,
    quotas,
    slice_of,
    write_order,
)
from garage_lite.core.health.disks import DiskState
from garage_lite.core.ids import BlockHash


def name(number: int) -> bytes:
    return bytes([number]) * 16


@st.composite
def shares(draw: st.DrawFn) -> list[DirectoryWeight]:
    numbers = draw(st.lists(st.integers(1, 9), min_size=1, max_size=6, unique=True))
    weights = draw(
        st.lists(st.integers(0, 8000), min_size=len(numbers), max_size=len(numbers)).filter(any)
    )
    return [
        DirectoryWeight(name(number), weight)
        for number, weight in zip(numbers, weights, strict=True)
    ]


def test_slices_come_from_the_bytes_that_do_not_name_folders() -> None:
    assert slice_of(BlockHash(b"\xff\xff\x00\x05" + bytes(28))) == 5
    assert slice_of(BlockHash(b"\x00\x00\x04\x05" + bytes(28))) == 5


@given(shares())
def test_every_block_has_one_home_and_shares_follow_the_capacities(
    given: list[DirectoryWeight],
) -> None:
    placement = place(given)
    assert len(placement.primary) == SLICES
    total = sum(share.weight for share in given)
    counted = placement.shares()
    for share in given:
        assert abs(counted.get(share.id, 0) - SLICES * share.weight / total) < 1
    assert sum(counted.values()) == SLICES
    assert placement == place(list(reversed(given)))


@pytest.mark.tier("medium")
@given(shares(), shares())
def test_a_change_moves_as_few_slices_as_possible(
    before: list[DirectoryWeight], after: list[DirectoryWeight]
) -> None:
    old, new = place(before), place(after, place(before))
    quota = quotas(after)
    must_move = sum(max(0, count - quota.get(id, 0)) for id, count in old.shares().items())
    moved = sum(was != now for was, now in zip(old.primary, new.primary, strict=True))
    assert moved == must_move
    assert new.shares() == {id: count for id, count in quota.items() if count}


@pytest.mark.tier("medium")
@given(shares(), shares(), shares())
def test_places_are_kept_and_forgotten(
    first: list[DirectoryWeight], second: list[DirectoryWeight], third: list[DirectoryWeight]
) -> None:
    placement = place(third, place(second, place(first)))
    assert Placement.decode(placement.encode()) == placement
    assert place(third, placement) == placement


def test_a_read_only_directory_keeps_its_blocks_and_gets_none() -> None:
    both = place([DirectoryWeight(name(1), 10), DirectoryWeight(name(2), 10)])
    after = place([DirectoryWeight(name(1), 0), DirectoryWeight(name(2), 10)], both)
    assert after.shares() == {name(2): SLICES}


def test_new_slices_are_mixed_so_that_no_run_shares_a_disk() -> None:
    placement = place(
        [DirectoryWeight(name(1), 1), DirectoryWeight(name(2), 1), DirectoryWeight(name(3), 2)]
    )
    for start in range(0, SLICES - 8, 8):
        assert len(set(placement.primary[start : start + 8])) == 3


@pytest.mark.parametrize(
    "bad",
    [
        [],
        [DirectoryWeight(name(1), 0)],
        [DirectoryWeight(name(1), 1), DirectoryWeight(name(1), 1)],
        [DirectoryWeight(bytes([number // 256, number % 256]) * 8, 1) for number in range(256)],
    ],
)
def test_impossible_sets_are_refused(bad: list[DirectoryWeight]) -> None:
    with pytest.raises(ValueError):
        place(bad)


def test_writes_prefer_working_disks_and_never_use_unavailable_ones() -> None:
    disks = [Candidate(state.value.encode(), 1, state) for state in DiskState]
    disks += [Candidate(b"slow", 1, DiskState.WORKING, True), Candidate(b"-", 0, DiskState.WORKING)]
    for primary in disks:
        order = write_order(disks, 0, primary.id)
        assert order[:3] == [b"working", b"failing", b"slow"]
        assert sorted(order[3:]) == [b"failed", b"full", b"read_only"]
    assert write_order(disks, 0, b"working", current=b"slow")[0] == b"slow"
    assert write_order(disks, 0, b"working", current=b"failed")[0] == b"working"


def test_the_slices_of_a_bad_disk_are_shared_in_proportion_to_the_capacities() -> None:
    disks = [Candidate(b"a", 1, DiskState.WORKING), Candidate(b"b", 3, DiskState.WORKING)]
    assert {write_order(disks, slice, b"a")[0] for slice in range(SLICES)} == {b"a"}
    disks.append(Candidate(b"bad", 4, DiskState.MISSING))
    shares = Counter(write_order(disks, slice, b"bad")[0] for slice in range(SLICES))
    assert 2.5 < shares[b"b"] / shares[b"a"] < 3.5


def test_a_part_has_the_slice_of_its_upload_and_keeps_its_other_bytes() -> None:
    upload, id = bytes(range(16)), bytes(range(100, 116))
    part = in_slice_of(upload, id)
    assert slice_of(part) == slice_of(upload)
    assert sum(ours == theirs for ours, theirs in zip(part, id, strict=True)) == len(id) - 2
