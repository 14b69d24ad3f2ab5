"""Tests for the decision to forward a block, and for the choice of its source."""

from __future__ import annotations

from collections import Counter

import pytest

from garage_lite.core.block.forwarding import AVOID_SECONDS_MIN, Route, Uplink
from garage_lite.core.block.resync import (
    ResyncEntry,
    due_of,
    forwarded_of,
    forwarded_range,
    forwarded_rows,
    is_index_row_valid,
)
from garage_lite.core.ids import BlockHash, NodeId
from garage_lite.core.limits import FORWARD_BACKLOG_BYTES, KIB, MIB

B, C, D = (NodeId(bytes((number,)) * 32) for number in (2, 3, 4))
HOME = 1_250_000


def measured(rate=HOME, *, peers=(B, C), size=MIB, trips=None, storing=0.01, count=3):
    """Return an uplink over which each peer was sent blocks at `rate`, one after the other."""
    uplink, now = Uplink(), 0.0
    for _ in range(count):
        for peer in peers:
            trip = (trips or {}).get(peer, 0.2)
            transfer = uplink.begin(peer, size, trip, now)
            now += trip + size / (rate[peer] if isinstance(rate, dict) else rate) + storing
            uplink.end(transfer, storing, now)
    return uplink, now


@pytest.mark.parametrize(
    ("link", "is_forwarded"),
    [
        ({}, True),
        ({"rate": 6_250_000}, True),
        ({"size": 200_000}, True),
        ({"size": 60_000, "count": 10}, True),
        ({"size": 60_000, "count": 10, "rate": 12_500_000}, False),
        ({"rate": 125_000_000}, False),
        ({"rate": 125_000_000, "storing": 2.0}, False),
        ({"rate": {B: HOME, C: 125_000_000}}, False),
        ({"rate": 4_000_000, "trips": {B: 0.002, C: 0.002}}, False),
        ({"rate": 4_000_000, "trips": {B: 0.02, C: 0.02}}, True),
        ({"trips": {B: 0.002, C: 0.002}}, True),
    ],
    ids=[
        "10 Mbps",
        "50 Mbps",
        "small files",
        "smaller",
        "smaller at 100 Mbps",
        "1 Gbps",
        "slow disks",
        "one slow peer",
        "busy processors on one network",
        "the same delay to other homes",
        "10 Mbps on one network",
    ],
)
def test_only_a_slow_uplink_is_spared(link, is_forwarded):
    uplink, now = measured(**link)
    assert (uplink.route(b"a", MIB, [B, C], 1, now) is not None) == is_forwarded


def test_the_first_large_block_goes_to_all_and_decides():
    uplink = Uplink()
    assert uplink.route(b"a", MIB, [B, C], 1, 0) is None
    transfer = uplink.begin(C, MIB, 0.001, 0)
    second = uplink.route(b"a", MIB, [B, C], 1, 0)
    assert second == Route(B, (C,), ()) and uplink.still_holds(second, 0)
    assert uplink.route(b"a", MIB, [B, C], 2, 0) is None, "a quorum waits for no guess"
    uplink.end(transfer, 0.005, 0.02)
    assert not uplink.still_holds(second, 0.02)
    assert [uplink.route(b"a", MIB, [B, C], 1, 0.02) for _ in range(2)] == [None, None]


def test_a_link_that_becomes_fast_is_no_longer_spared():
    uplink, now = measured()
    for _ in range(2):
        uplink.end(uplink.begin(B, MIB, 0.2, now), 0.01, now + 0.22)
    assert uplink.route(b"a", MIB, [B, C], 1, now) is None


@pytest.mark.parametrize("peers", [(B, C), (B, C, D)])
def test_the_replicas_take_turns(peers):
    uplink, now = measured(peers=peers)
    sources = Counter()
    for _ in range(24):
        sources[uplink.route(b"a", MIB, peers, len(peers) - 1, now).source] += 1
        for peer in peers:
            uplink.note_backlog(peer, 0)
    assert sources == dict.fromkeys(peers, 24 // len(peers))


def test_a_small_block_waits_for_no_farther_replica():
    uplink, now = measured(peers=(B, C, D), trips={B: 0.3, C: 0.02, D: 0.3})
    assert uplink.route(b"a", 8 * KIB, [B, C], 1, now) is None
    assert {uplink.route(key, 100 * KIB, [B, C], 1, now).source for key in (b"a", b"b")} == {C}
    assert uplink.route(b"c", 100 * KIB, [B, C, D], 2, now) is None
    assert len(uplink.route(b"c", MIB, [B, C, D], 2, now).voters) == 1


def test_a_full_backlog_gets_the_block_directly():
    uplink, now = measured()
    uplink.note_backlog(C, FORWARD_BACKLOG_BYTES)
    assert uplink.route(b"a", MIB, [B, C], 1, now) == Route(C, (B,), ())
    uplink.note_backlog(B, FORWARD_BACKLOG_BYTES)
    assert uplink.route(b"b", MIB, [B, C], 1, now) is None


def test_a_replica_without_room_is_no_source_and_no_voter():
    uplink, now = measured(peers=(B, C, D))
    uplink.note_backlog(B, None)
    for key in (b"a", b"b", b"c"):
        route = uplink.route(key, MIB, [B, C, D], 2, now)
        assert B in route.followers and B not in route.voters


def test_a_late_source_is_avoided_for_a_while():
    uplink, now = measured()
    uplink.begin(B, MIB, 0.2, now)
    assert not uplink.is_late(B, now + 2) and uplink.is_late(B, now + 6)
    assert not uplink.is_late(C, now + 6)
    uplink.avoid(B, now)
    assert {uplink.route(key, MIB, [B, C], 1, now).source for key in (b"a", b"b")} == {C}
    assert uplink.route(b"c", MIB, [B, C], 1, now + AVOID_SECONDS_MIN).source == B


def test_a_much_slower_replica_is_no_source():
    uplink, now = measured({B: HOME / 5, C: HOME})
    assert {uplink.route(key, MIB, [B, C], 1, now).source for key in (b"a", b"b")} == {C}


def test_a_forwarded_block_is_an_ordinary_entry_that_names_its_source():
    block = BlockHash(b"\xff" * 32)
    (key, value), (_, entry) = forwarded_rows(block, B, 1234)
    start, end = forwarded_range()
    assert start <= key < end and forwarded_of(key, value) == (block, B, 1234)
    assert is_index_row_valid(due_of(key)[0], ResyncEntry.decode(entry))
