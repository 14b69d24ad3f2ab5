"""Advice fits what peers found."""

from __future__ import annotations

import pytest

from garage_lite.core.wire.discovery.reachability import Advice, DialledBack, Tried, Verdict, judge

HOME = "192.168.1.5"
WORLD = "8.8.4.4"
"""Python takes the addresses for documentation for private ones."""
WORLD_V6 = "2606:4700::5"


def peer(seen: str | None, address: str = f"{WORLD}:3901", reached: bool = False) -> DialledBack:
    return DialledBack("ab", (Tried(address, reached, "" if reached else "no answer"),), seen)


@pytest.mark.parametrize(
    ("answers", "verdict"),
    [
        ([], Verdict.ALONE),
        ([peer(WORLD, reached=True), peer(HOME)], Verdict.REACHABLE),
        ([peer(HOME, reached=True)], Verdict.REACHABLE_AT_HOME),
        ([peer(WORLD), peer(HOME, reached=True)], Verdict.NOT_REACHABLE),
        ([peer(None)], Verdict.NOT_REACHABLE),
    ],
)
def test_only_who_is_outside_can_tell(answers: list[DialledBack], verdict: Verdict) -> None:
    assert judge([HOME], answers).verdict is verdict


@pytest.mark.parametrize(
    ("own", "router", "told", "advice"),
    [
        ([HOME], None, WORLD, [Advice.FORWARD_PORT]),
        ([HOME], WORLD, WORLD, [Advice.FORWARD_PORT]),
        ([HOME, WORLD_V6], None, WORLD, [Advice.ALLOW_IPV6, Advice.FORWARD_PORT]),
        ([HOME], "100.64.3.4", WORLD, [Advice.SHARED_ADDRESS]),
        ([HOME], "1.1.1.1", WORLD, [Advice.SHARED_ADDRESS]),
        (["100.64.3.4"], None, WORLD, [Advice.SHARED_ADDRESS]),
        ([HOME], None, HOME, [Advice.FORWARD_PORT, Advice.SET_PUBLIC_ADDRESS]),
    ],
)
def test_ipv6_first_and_no_forwarding_where_it_can_not_work(
    own: list[str], router: str | None, told: str, advice: list[Advice]
) -> None:
    found = judge(own, [peer(WORLD, f"{told}:3901")], router)
    assert list(found.advice) == [*advice, Advice.RELAY] and found.public_host == WORLD
