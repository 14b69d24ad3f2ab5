"""Tests that a new node can inspect and join a cluster by invitation, or gets a precise error."""

from __future__ import annotations

import asyncio
import socket
from dataclasses import replace

import pytest

from garage_lite.core.net.mesh.authorization import LinkAuthorizer
from garage_lite.core.net.mesh.join_client import (
    JoinFailed,
    JoinFault,
    preview_cluster,
    redeem_invitation,
)
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.net.rpc.transport import Unreachable
from garage_lite.core.wire.address import TcpAddress
from garage_lite.core.wire.pairing.invitation import Invitation, network_key
from garage_lite.system import SystemClock, SystemEntropy
from tests.core.net.mesh.mesh_world import SECRET, nodes

JOINER, OTHER = (key_from_seed(bytes([n]) * 32) for n in (101, 102))
CLOCK, ENTROPY = SystemClock(), SystemEntropy()
SKEW_US_MAX = 60_000_000


async def fault_of(invitation: Invitation, key: object = JOINER) -> JoinFault:
    with pytest.raises(JoinFailed) as caught:
        await redeem_invitation(invitation, key, ENTROPY)  # type: ignore[arg-type]
    with pytest.raises(JoinFailed) as looked:
        await preview_cluster(invitation, key, CLOCK, ENTROPY)  # type: ignore[arg-type]
    assert looked.value.fault is caught.value.fault, "looking tells beforehand"
    return caught.value.fault


async def test_looking_uses_nothing_up() -> None:
    async with nodes(1) as (a,):
        told = {"hostname": "nantes-1", "garageVersion": "9.9"}
        a.running.publish_fact("status", lambda: told)
        invitation = await a.running.invite(60)
        for key in (OTHER, JOINER):
            sight = await preview_cluster(invitation, key, CLOCK, ENTROPY)
            assert (sight.hostname, sight.version, sight.nodes) == ("nantes-1", "9.9", 1)
            assert abs(sight.skew_us) < SKEW_US_MAX
        enrolled = await redeem_invitation(invitation, JOINER, ENTROPY)
        assert enrolled.rpc_secret == SECRET.hex() and enrolled.peers == [str(a.peer)]
        assert SECRET.hex() not in repr(enrolled)
        assert await redeem_invitation(invitation, JOINER, ENTROPY) == enrolled, (
            "the answer may get lost"
        )
        assert await fault_of(invitation, OTHER) is JoinFault.USED


async def test_the_request_for_a_preview_has_the_wire_version(monkeypatch) -> None:
    """The next release needs it to refuse a node that is too old before that uses an invitation."""
    payloads, handler_of = [], LinkAuthorizer.__getitem__

    def recording(authorizer, endpoint):
        handler = handler_of(authorizer, endpoint)
        return lambda request: payloads.append(request.payload) or handler(request)

    monkeypatch.setattr(LinkAuthorizer, "__getitem__", recording)
    async with nodes(1) as (a,):
        await preview_cluster(await a.running.invite(60), JOINER, CLOCK, ENTROPY)
    assert set(payloads) == {7}


async def test_a_dead_address_beside_a_good_one_does_not_matter() -> None:
    async with nodes(1) as (a,):
        invitation = await a.running.invite(60)
        dead = TcpAddress("127.0.0.1", 1)
        both = replace(invitation, addresses=(dead, *invitation.addresses))
        assert (await redeem_invitation(both, JOINER, ENTROPY)).peers == [str(a.peer)]
        nowhere = replace(invitation, addresses=(dead,))
        assert await fault_of(nowhere) is JoinFault.UNREACHABLE


async def test_a_revoked_invitation_says_so() -> None:
    async with nodes(1) as (a,):
        invitation = await a.running.invite(60)
        (listed,) = a.running.admission.invitations()
        await a.running.admission.revoke(listed.id)
        assert await fault_of(invitation) is JoinFault.EXPIRED


async def test_a_removed_key_cannot_use_its_invitation_again() -> None:
    async with nodes(1) as (a,):
        invitation = await a.running.invite(60)
        await redeem_invitation(invitation, JOINER, ENTROPY)
        await a.running.admission.remove(JOINER.node)
        assert await fault_of(invitation) is JoinFault.REMOVED


async def test_a_man_in_the_middle_learns_nothing() -> None:
    """An impostor at the inviting node's address cannot complete the join.

    The impostor has neither the inviting node's key nor the invitation's secret. It fails even when
    it is given the secret.
    """
    async with nodes(2) as (a, attacker):
        invitation = await a.running.invite(60)
        led_astray = replace(invitation, addresses=(await attacker.running.invite(60)).addresses)
        assert await fault_of(led_astray) is JoinFault.OTHER_NODE
        stolen = attacker.running.admission
        stolen._open = [replace(stolen._open[0], network_key=network_key(invitation.secret))]
        assert await fault_of(led_astray) is JoinFault.OTHER_NODE
        assert stolen.invitations()[0].joined is None


async def test_a_silent_address_of_a_name_does_not_delay_the_others(monkeypatch) -> None:
    async def getaddrinfo(host, port):
        return [(socket.AF_INET, 0, 0, "", (each, port)) for each in ("127.0.0.2", "127.0.0.1")]

    async with nodes(1) as (a,):
        invitation = await a.running.invite(60)
        name = TcpAddress("attic.test", invitation.addresses[0].port)
        monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", getaddrinfo)
        with socket.create_server(("127.0.0.2", name.port)):
            named = replace(invitation, addresses=(name,))
            grant = await redeem_invitation(named, JOINER, ENTROPY)
        assert grant.peers[0] == f"{a.id.hex()}@{name}"


@pytest.mark.parametrize(
    ("host", "cause"),
    [
        ("192.168.1.11", "only local addresses"),
        ("2a01:e0a::11", "only public address is IPv6"),
        ("attic.example.org", "can't be reached: no route"),
    ],
)
async def test_an_unreachable_inviter_is_explained_by_its_addresses(host, cause, monkeypatch):
    async def unreachable(address):
        raise Unreachable("no route")

    monkeypatch.setattr("garage_lite.core.net.mesh.join_client.resolve_address", unreachable)
    invitation = Invitation(OTHER.node, b"s" * 16, (TcpAddress(host, 3901),), 0)
    with pytest.raises(JoinFailed, match=cause):
        await redeem_invitation(invitation, JOINER, ENTROPY)
