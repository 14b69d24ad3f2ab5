"""When a node reports its own clock, and its missing blocks."""

import pytest

from garage_lite.core.health.conditions import (
    BLOCKS_MISSING,
    CLOCK_WRONG,
    SKEW_SECONDS,
    WENT_BACK,
    NodeObservation,
    Observations,
    conditions,
)
from garage_lite.core.health.kinds import REFUSES_WRITES, HealthCondition
from garage_lite.core.health.losses import RepairStatus

UP = NodeObservation("b", "peer", is_up=True)
DOWN = NodeObservation("b", "peer", is_up=False)
REMOVED = NodeObservation("b", "peer", is_up=False, is_removed=True)


def detail_of(kind, peer=UP, is_open=False, **facts):
    """Return the detail of a condition without the node's name, or None if it is not reported."""
    observed = Observations("a", 0, (NodeObservation("a", "box", is_up=True), peer), **facts)
    for each in conditions(observed, [HealthCondition(kind, "a").key] if is_open else []):
        if each.kind is kind:
            return {name: value for name, value in each.detail.items() if name != "name"}
    return None


@pytest.mark.parametrize(
    ("skew", "holds_writes", "detail"),
    [
        (SKEW_SECONDS, False, None),
        (-9000, False, {"seconds": -9000}),
        (9000, True, {"seconds": 9000, REFUSES_WRITES: True}),
        (0, True, {"seconds": 0, WENT_BACK: True, REFUSES_WRITES: True}),
    ],
)
def test_the_clock(skew, holds_writes, detail):
    assert detail_of(CLOCK_WRONG, skew_seconds=skew, clock_holds_writes=holds_writes) == detail


@pytest.mark.parametrize(
    ("facts", "detail"),
    [
        pytest.param({}, {"count": 5}, id="no node has them"),
        pytest.param({"missing_blocks": 0, "is_open": True}, None, id="they are back"),
        pytest.param({"peer": DOWN}, None, id="a node that is down may have them"),
        pytest.param({"peer": DOWN, "is_open": True}, {"count": 5}, id="already reported"),
        pytest.param({"peer": REMOVED}, {"count": 5}, id="a removed node is not awaited"),
        pytest.param({"repair": RepairStatus(is_pending=True)}, None, id="a backup may have them"),
        pytest.param(
            {"repair": RepairStatus(is_pending=True, done=1, total=3)},
            {"count": 2, "done": 1, "total": 3},
            id="a repair is running",
        ),
    ],
)
def test_missing_blocks(facts, detail):
    assert detail_of(BLOCKS_MISSING, **{"missing_blocks": 5} | facts) == detail
