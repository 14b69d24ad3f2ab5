"""What the doctor requires of a node, and what it lets a node that is behind lack."""

import pytest

from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.quorum import Consistency
from garage_lite.server.doctor import _Duties
from tests.core.layout.build import GB, history, node, three_zones

BLOCK = bytes(32)


def alone():
    return history((1, "a", GB), copies=1)


@pytest.mark.parametrize(
    ("layout", "me", "has_loss", "should_store", "may_be_behind"),
    [
        pytest.param(three_zones, node(1), False, True, True, id="one of three replicas"),
        pytest.param(three_zones, node(1), True, True, False, id="a replica with a loss"),
        pytest.param(three_zones, node(4), False, False, True, id="no replica"),
        pytest.param(three_zones, None, False, True, False, id="its id is lost"),
        pytest.param(None, node(1), False, True, False, id="its layout is lost"),
        pytest.param(alone, node(1), False, True, False, id="the only replica"),
    ],
)
def test_only_what_another_node_has_may_be_absent(
    layout, me, has_loss, should_store, may_be_behind
):
    lookup = Lookup(layout(), Consistency.CONSISTENT) if layout else None
    duties = _Duties(lookup, me, has_loss)
    assert duties.should_store(BLOCK) is should_store
    assert duties.may_arrive(BLOCK) is may_be_behind
    assert duties.may_lag(0, data=False) is may_be_behind
