"""Tests which replicas fetch a forwarded block from its source, and which of them must vote."""

import pytest

from garage_lite.core.block.forwarding import Route, _Peer, _route_through
from garage_lite.core.limits import FORWARD_BACKLOG_BYTES, MIB

NOW = 100.0
READY = _Peer(is_slow=True, evidence=MIB)
BEHIND = _Peer(is_slow=True, evidence=MIB, backlog=MIB)
TOO_FAR_BEHIND = _Peer(is_slow=True, evidence=MIB, backlog=FORWARD_BACKLOG_BYTES)
FULL = _Peer(is_slow=True, evidence=MIB, backlog=None)
AVOIDED = _Peer(is_slow=True, evidence=MIB, avoided_until=NOW + 1)
UNMEASURED = _Peer(is_slow=True)

CASES = {
    "the quorum needs no follower": ({"b": READY}, 1, Route("a", ("b",), ())),
    "it needs the follower": ({"b": READY}, 0, Route("a", ("b",), ("b",))),
    "it has votes to spare": ({"b": READY, "c": READY}, 3, Route("a", ("b", "c"), ())),
    "the shorter backlog votes": ({"b": BEHIND, "c": READY}, 1, Route("a", ("b", "c"), ("c",))),
    "nobody can follow": ({"b": TOO_FAR_BEHIND}, 1, None),
    "a full peer follows": ({"b": FULL}, 1, Route("a", ("b",), ())),
    "a full peer can't vote": ({"b": FULL}, 0, None),
    "an avoided peer can't vote": ({"b": AVOIDED}, 0, None),
    "an unmeasured peer can't vote": ({"b": UNMEASURED}, 0, None),
}


@pytest.mark.parametrize(("others", "spare_votes", "route"), CASES.values(), ids=CASES)
def test_the_route_through_a_source(others, spare_votes, route):
    slow = {"a": READY, **others}
    assert _route_through("a", slow, MIB, NOW, spare_votes=spare_votes) == route
