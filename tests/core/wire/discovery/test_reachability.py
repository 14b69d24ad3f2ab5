"""Tests that the reachability advice matches the results of the peers' dial-backs."""

from __future__ import annotations

import pytest

from garage_lite.core.wire.discovery.reachability import (
    Advice,
    DialAttempt,
    DialBackResult,
    ReachabilityStatus,
    assess_reachability,
)

HOME = "192.168.1.5"
WORLD = "8.8.4.4"
"""A real public address, because Python treats the documentation ranges as private."""
WORLD_V6 = "2606:4700::5"


def peer(seen: str | None, address: str = f"{WORLD}:3901", reached: bool = False) -> DialBackResult:
    return DialBackResult(
        "ab", (DialAttempt(address, reached, "" if reached else "no answer"),), seen
    )


@pytest.mark.parametrize(
    ("answers", "verdict"),
    [
        ([], ReachabilityStatus.ALONE),
        ([peer(WORLD, reached=True), peer(HOME)], ReachabilityStatus.REACHABLE),
        ([peer(HOME, reached=True)], ReachabilityStatus.REACHABLE_AT_HOME),
        ([peer(WORLD), peer(HOME, reached=True)], ReachabilityStatus.NOT_REACHABLE),
        ([peer(None)], ReachabilityStatus.NOT_REACHABLE),
    ],
)
def test_only_a_peer_outside_the_network_can_confirm_reachability(
    answers: list[DialBackResult], verdict: ReachabilityStatus
) -> None:
    assert assess_reachability([HOME], answers).verdict is verdict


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
    found = assess_reachability(own, [peer(WORLD, f"{told}:3901")], router)
    assert list(found.advice) == [*advice, Advice.RELAY] and found.public_host == WORLD
