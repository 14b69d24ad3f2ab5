"""Tests admission of peers by secret, by id and by invitation, and exclusion of removed nodes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from garage_lite.core.errors import InvalidArgument, StorageFailed
from garage_lite.core.net.mesh.admission import (
    CLOSED_SECONDS,
    EXPIRY_SECONDS_MAX,
    INVITATIONS_MAX,
    Admission,
    InvitationUsed,
    NotAdmitted,
    Removed,
)
from garage_lite.core.net.mesh.authorization import JOIN
from garage_lite.core.net.rpc.identity import NodeKey, key_from_seed
from garage_lite.core.net.rpc.session import JSON_API, RpcClient
from garage_lite.core.net.rpc.transport import Unreachable
from garage_lite.core.ports import Clock
from garage_lite.core.wire.address import Peer, TcpAddress
from garage_lite.core.wire.members import AdmissionMode
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.core.wire.pairing.invitation import Invitation, decode, encode, network_key
from garage_lite.system import SystemEntropy
from tests.core.net.mesh.mesh_world import (
    ANYWHERE,
    MESH_SECONDS_MAX,
    SECRET,
    Kept,
    MeshNode,
    full_mesh,
    nodes,
)
from tests.support.waiting import until_async

ME, JOINER, OTHER = (key_from_seed(bytes([n]) * 32) for n in (1, 101, 102))
HERE = TcpAddress("192.0.2.1", 3901)


class SetClock(Clock):
    """A clock that is set manually."""

    def __init__(self) -> None:
        self.us = 10**15

    def now_us(self) -> int:
        return self.us

    def monotonic_us(self) -> int:
        return self.us


async def admission(
    kept: Kept, mode: AdmissionMode = AdmissionMode.SECRET, clock: SetClock | None = None
) -> Admission:
    made = Admission(ME.node, mode, (), clock or SetClock(), SystemEntropy())
    await made.load(kept)
    return made


async def test_ignored_bans_do_not_return_by_gossip_before_a_restart() -> None:
    kept = Kept()
    joining, former_peer = await admission(kept), await admission(Kept())
    await former_peer.remove(JOINER.node)
    await joining.merge(former_peer.members)
    await joining.ignore_bans([JOINER.node])
    await former_peer.remove(OTHER.node)
    await joining.merge(former_peer.members)
    assert joining.members.banned() == {OTHER.node}

    restarted = await admission(kept)
    assert restarted.members.banned() == {OTHER.node}
    await restarted.merge(former_peer.members)
    assert restarted.members.banned() == {JOINER.node, OTHER.node}


async def test_removals_survive_a_restart() -> None:
    kept = Kept()
    first = await admission(kept)
    await first.remove(OTHER.node)
    again = await admission(kept)
    with pytest.raises(Removed):
        again.check(OTHER.node)
    await again.admit(OTHER.node)
    again.check(OTHER.node)


async def test_a_damaged_list_stops_the_start() -> None:
    kept = Kept()
    await kept.set("members", b"\xc1")
    with pytest.raises(StorageFailed):
        await admission(kept)


async def test_a_node_can_not_remove_itself() -> None:
    with pytest.raises(InvalidArgument):
        await (await admission(Kept())).remove(ME.node)


async def test_an_invitation_is_good_for_one_node_until_it_expires() -> None:
    kept, clock = Kept(), SetClock()
    first = await admission(kept, AdmissionMode.EXPLICIT, clock)
    invitation = await first.invite([HERE], 60)
    assert invitation.secret not in kept.rows["invitations"], "the secret itself is not kept"
    assert invitation.expires_s == clock.us // 1_000_000 + 60
    key = network_key(invitation.secret)
    again = await admission(kept, AdmissionMode.EXPLICIT, clock)
    assert again.network_keys() == [key]
    assert not again.admits(JOINER.node)
    await again.redeem(key, JOINER.node)
    assert again.admits(JOINER.node)
    await again.redeem(key, JOINER.node)
    with pytest.raises(NotAdmitted, match="used by another"):
        await again.redeem(key, OTHER.node)
    clock.us += 61_000_000
    assert again.invitations() == [] and again.network_keys() == [key], "it is told that it expired"
    with pytest.raises(NotAdmitted, match="expired"):
        await again.redeem(key, JOINER.node)
    clock.us += CLOSED_SECONDS * 1_000_000
    assert again.network_keys() == []


async def test_only_an_unused_invitation_lifts_a_ban() -> None:
    here = await admission(Kept())
    used, unused = [network_key((await here.invite([HERE], 60)).secret) for _ in range(2)]
    await here.redeem(used, JOINER.node)
    await here.remove(JOINER.node)
    with pytest.raises(Removed):
        await here.redeem(used, JOINER.node)
    assert not here.admits(JOINER.node)
    await here.redeem(unused, JOINER.node)
    assert here.admits(JOINER.node)


async def test_two_race_for_one_invitation() -> None:
    here = await admission(Kept())
    key = network_key((await here.invite([HERE], 60)).secret)
    results = await asyncio.gather(
        here.redeem(key, JOINER.node), here.redeem(key, OTHER.node), return_exceptions=True
    )
    assert [type(result) for result in results] == [type(None), InvitationUsed]


async def test_invitations_are_bounded() -> None:
    here = await admission(Kept())
    for seconds in (0, -1, EXPIRY_SECONDS_MAX + 1):
        with pytest.raises(InvalidArgument):
            await here.invite([HERE], seconds)
    with pytest.raises(InvalidArgument, match="rpc_public_addr"):
        await here.invite([], 60)
    for _ in range(INVITATIONS_MAX):
        await here.invite([HERE], 60)
    with pytest.raises(InvalidArgument, match="open invitations"):
        await here.invite([HERE], 60)


async def test_an_invitation_is_listed_and_taken_back() -> None:
    kept, clock = Kept(), SetClock()
    here = await admission(kept, AdmissionMode.EXPLICIT, clock)
    used, kept_open = [await here.invite([HERE], seconds) for seconds in (60, 90)]
    await here.redeem(network_key(used.secret), JOINER.node)
    first, second = here.invitations()
    by_joiner = {each.joined: each for each in (first, second)}
    assert by_joiner.keys() == {JOINER.node, None}
    assert network_key(used.secret).hex() not in repr(here.invitations()), "it admits a node"
    for wrong in ("", "x", by_joiner[None].id + "0"):
        with pytest.raises(InvalidArgument, match="no open invitation"):
            await here.revoke(wrong)
    assert await here.revoke(by_joiner[JOINER.node].id[:6]) == by_joiner[JOINER.node]
    again = await admission(kept, AdmissionMode.EXPLICIT, clock)
    assert again.network_keys() == [network_key(each.secret) for each in (used, kept_open)]
    assert [each.joined for each in again.invitations()] == [None]
    assert again.admits(JOINER.node), "who has joined stays"
    with pytest.raises(NotAdmitted, match="revoked"):
        await again.redeem(network_key(used.secret), JOINER.node)
    clock.us += 91_000_000
    assert again.invitations() == []


# --- over real connections


@asynccontextmanager
async def joining(invitation: Invitation, key: NodeKey) -> AsyncIterator[RpcClient]:
    inviter = Peer(invitation.inviter, invitation.addresses[0])
    secret = network_key(invitation.secret)
    async with RpcClient(inviter, secret, SystemEntropy(), key) as client:
        yield client


async def test_join_with_nothing_but_the_string() -> None:
    async with nodes(2, mode=AdmissionMode.EXPLICIT) as (a, b):
        text = encode(await a.running.invite(60))
        async with joining(decode(text), b.key) as client:
            answer = await client.call(JOIN, None)
            assert bytes.fromhex(answer["rpc_secret"]) == SECRET
            assert answer["rpc_admission"] == "explicit"
            assert answer["peers"] == [str(a.peer)]
            for endpoint in (JSON_API, "mesh/hello", "echo"):
                with pytest.raises(PeerFailed):
                    await client.call(endpoint, None)
        await b.stop()
        await b.start(bootstrap=(a.peer,))
        await full_mesh([a, b])
        assert await a.can_call(b)


async def test_a_wrong_or_old_invitation_opens_nothing() -> None:
    async with nodes(1) as (a,):
        invitation = await a.running.invite(60)
        wrong = Invitation(invitation.inviter, b"?" * 16, invitation.addresses, 0)
        with pytest.raises(Unreachable):
            async with joining(wrong, JOINER):
                pass


async def test_explicit_admits_by_name_alone(caplog: pytest.LogCaptureFixture) -> None:
    async with nodes(3, mode=AdmissionMode.EXPLICIT) as (a, b, c):
        with pytest.raises(PeerFailed, match="not admitted"):
            await a.running.connect_to(b.peer)
        assert not b.running.connected()
        await b.running.admission.admit(a.id)
        await a.running.connect_to(b.peer)
        await full_mesh([a, b])
        # c admits a, a admits c: b and c learn of each other's admission by gossip.
        await c.running.admission.admit(a.id)
        await a.running.connect_to(c.peer)
        await full_mesh([a, b, c])
        async with RpcClient(a.peer, SECRET, SystemEntropy()) as stranger:
            with pytest.raises(PeerFailed, match="own key"):
                await stranger.call(JSON_API, None)
        async with RpcClient(a.peer, SECRET, SystemEntropy(), a.key) as own:
            assert await own.call(JSON_API, "x") == "x"


@pytest.mark.tier("medium")
async def test_a_node_is_restored_by_a_kit_from_before_the_others() -> None:
    async with nodes(3, mode=AdmissionMode.EXPLICIT) as (a, b, c):
        for each in (b, c):
            await each.running.admission.admit(a.id)
            await a.running.connect_to(each.peer)
        await full_mesh([a, b, c])
        place = a.running.bound
        await a.stop()
        a.kept.rows.clear()
        await a.start(mode=AdmissionMode.RESTORED, bound=place)
        await full_mesh([a, b, c])
        stranger = MeshNode(9, a.settings)
        await stranger.start(mode=AdmissionMode.SECRET, bound=ANYWHERE)
        try:
            with pytest.raises(PeerFailed, match="not admitted"):
                await stranger.running.connect_to(a.peer)
        finally:
            await stranger.stop()


@pytest.mark.tier("medium")
async def test_a_removed_node_is_shut_out_everywhere(caplog: pytest.LogCaptureFixture) -> None:
    async with nodes(3) as (a, b, c):
        await a.running.connect_to(b.peer)
        await a.running.connect_to(c.peer)
        await full_mesh([a, b, c])
        await a.running.admission.remove(c.id)
        await until_async(lambda: not c.running.connected(), MESH_SECONDS_MAX)
        await full_mesh([a, b])
        assert c.id not in b.running.book.nodes
        with pytest.raises(PeerFailed, match="was removed"):
            await c.running.connect_to(b.peer)
        with pytest.raises(Removed, match="node admit"):
            await b.running.connect_to(c.peer)
        async with RpcClient(b.peer, SECRET, SystemEntropy(), c.key) as removed:
            for endpoint in (JSON_API, "mesh/gossip", "mesh/ping", "echo"):
                with pytest.raises(PeerFailed, match="was removed"):
                    await removed.call(endpoint, None)
        await b.running.admission.admit(c.id)
        await until_async(lambda: a.running.admission.admits(c.id), MESH_SECONDS_MAX)
        await a.running.connect_to(c.peer)
        await full_mesh([a, b, c])


async def test_a_node_away_while_another_is_removed_learns_of_it() -> None:
    async with nodes(3) as (a, b, c):
        await a.running.connect_to(b.peer)
        await a.running.connect_to(c.peer)
        await full_mesh([a, b, c])
        await b.stop()
        await a.running.admission.remove(c.id)
        await b.start()
        await until_async(lambda: not b.running.admission.admits(c.id), MESH_SECONDS_MAX)
        await until_async(lambda: c.id not in b.running.connected(), MESH_SECONDS_MAX)


async def test_a_node_that_may_not_is_not_told_of() -> None:
    """Gossip about a removed node does not add it back to any peer book."""
    async with nodes(2) as (a, b):
        stranger = MeshNode(9, a.settings)
        await a.running.admission.remove(stranger.id)
        await a.running.connect_to(b.peer)
        await until_async(lambda: not b.running.admission.admits(stranger.id), MESH_SECONDS_MAX)
        told = [[stranger.id, 0, [["192.0.2.9:1", 0]]]]
        await b.running.call(a.id, "mesh/gossip", ["news", told, []])
        assert stranger.id not in a.running.book.nodes
