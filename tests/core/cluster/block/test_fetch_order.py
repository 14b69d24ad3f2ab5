"""Tests the order in which nodes are asked for a block."""

import asyncio

import pytest

from garage_lite.core.cluster.block.fetcher import _Race
from garage_lite.core.wire.mux import PeerFailed


@pytest.mark.parametrize(
    ("answers", "expected"),
    [
        pytest.param({"b": "BlockMissing", "a": "BlockMissing"}, "b? a", id="each is asked once"),
        pytest.param({"a": "DiskSlow", "b": "BlockMissing"}, "a? b? a", id="a slow disk is last"),
        pytest.param({"a": "DiskSlow", "b": "DiskSlow"}, "a? b? a b", id="each refuses once"),
        pytest.param({"a": "DiskSlow"}, "a", id="the only node may not refuse"),
    ],
)
def test_the_requests_until_all_nodes_have_failed(answers, expected):
    """A question mark stands for a request that the node may refuse."""
    race = _Race(list(answers))
    for request in expected.split():
        attempt = race.next_attempt()
        assert attempt.node == request.removesuffix("?")
        assert attempt.may_refuse == request.endswith("?")
        race.record_failure(attempt, PeerFailed(answers[attempt.node], "failed"))
    assert race.is_exhausted
    assert len(race.failures) == len(answers)


def test_other_peers_are_added_only_once():
    race = _Race(["b"])
    for expected in "bac":
        assert race.next_attempt().node == expected
        race.add_untried(["c", "b", "a"])
    assert race.is_exhausted


async def test_the_first_byte_ends_the_other_requests_and_queues_their_nodes():
    race = _Race(["silent", "sending", "unasked"])
    silent = race.next_attempt()
    sending = race.next_attempt()
    silent.task = request = asyncio.Future()
    race.running += [silent, sending]
    race.cancel_overtaken()
    assert race.may_ask_another
    assert not request.cancelled()

    sending.begin(now_us=1)
    race.cancel_overtaken()
    assert not race.may_ask_another
    assert request.cancelled()
    assert race.running == [sending]
    assert [race.next_attempt().node for _ in range(2)] == ["unasked", "silent"]
