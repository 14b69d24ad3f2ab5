"""Tests invitations, what a link may call, and the end of a friendship."""

import os

import pytest

from garage_lite.core.errors import InvalidArgument, InvalidTag
from garage_lite.core.model.guests import GUEST_TAG
from garage_lite.core.net.rpc.session import JSON_API, LinkLost, RpcClient
from garage_lite.core.net.rpc.transport import HandshakeRefused
from garage_lite.core.store.bucket_config import BucketConfig
from garage_lite.core.store.bucket_settings import TAGS
from garage_lite.core.wire.address import Peer
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.friends import link, protocol
from garage_lite.services.friends.codes import network_key
from tests.services.friends.boxes import ENTROPY, SPACE, listed, pack_name
from tests.support.waiting import until_async

HELLO = protocol.Hello().to_wire()


def bucket_names(box):
    return [name for each in box.node.catalog.buckets() for name, _ in each.aliases.items()]


async def test_one_link_serves_both_directions_and_survives_restarts(new_box):
    host, guest = await new_box(), await new_box(is_reachable=False)
    await guest.friends.add(await host.invite(), "host", SPACE // 2)
    await guest.backend().write("a", [b"from the guest"])
    await host.backend("guest").write("a", [b"from the host"])
    for box in (host, guest):
        await box.stop()
        await box.start()
        assert await guest.backend().read("a", 0, 99) == b"from the guest"
        assert await host.backend("guest").read("a", 0, 99) == b"from the host"
    assert (await host.backend("guest").status()).space == SPACE // 2
    assert host.friends.named("guest").friend.is_host and not host.node.catalog.access_keys()


async def test_a_guest_can_ask_an_unreachable_host_for_space(new_box):
    host, guest = await new_box(is_reachable=False), await new_box()
    code = await guest.invite("host", 0)
    with pytest.raises(InvalidArgument, match="offers no space"):
        await host.friends.add(code, "guest", 0)
    await host.friends.add(code, "guest", SPACE)
    await guest.backend().write("a", [b"x"])
    assert await guest.backend().read("a", 0, 9) == b"x"
    with pytest.raises(BackupFailed, match="friend:guest offers no space"):
        await host.backend("guest").write("a", [b"x"])


async def test_each_unusable_code_gets_its_own_message_and_changes_nothing(new_box):
    host, guest, other = await new_box(), await new_box(), await new_box()

    async def refused(box, code, message):
        with pytest.raises(InvalidArgument, match=message):
            await box.friends.add(code, "new", SPACE)
        assert "new" not in box.friends.by_name and "friend-new" not in bucket_names(box)

    replaced, used, late = await host.invite(), await host.invite(), await host.invite("late")
    await refused(guest, replaced, "withdrawn or replaced")
    await refused(host, used, "for your friend's box")
    await guest.friends.add(used, "host", 0)
    await refused(guest, used, "already used here, for the friend host")
    await refused(other, used, "was already used")
    with pytest.raises(InvalidArgument, match="already is a friend guest"):
        await host.invite()
    host.clock.ahead_us = 3601 * 10**6
    await refused(other, late, "has expired")
    await host.stop()
    await refused(other, late, "only local addresses")


async def test_a_guest_that_missed_the_response_can_try_again(new_box):
    host, guest = await new_box(), await new_box()
    code = await host.invite()
    await guest.friends.add(code, "host", 0)
    await guest.friends.remove("host", delete_backup=False)
    await guest.friends.add(code, "host", 0)
    assert (await guest.backend().status()).space == SPACE


async def test_an_invitation_takes_no_other_bucket_and_needs_a_real_size(new_box):
    host = await new_box()
    await host.node.buckets.create(global_alias="friend-guest")
    with pytest.raises(InvalidArgument, match="friend-guest already exists"):
        await host.invite()
    with pytest.raises(InvalidArgument, match="with a unit"):
        await host.invite("anna", 200)
    assert not host.friends.by_name and bucket_names(host) == ["friend-guest"]


async def test_no_client_can_mark_its_bucket_as_a_guests(new_box):
    node = (await new_box()).node
    bucket = node.catalog.bucket_by_id(await node.buckets.create(global_alias="photos"))
    with pytest.raises(InvalidTag, match="reserved"):
        await BucketConfig(node.buckets, node.catalog).set(bucket, TAGS, [[GUEST_TAG, "x"]])


async def test_a_friend_reaches_nothing_but_its_backup(pair):
    host, guest = pair
    friendship, endpoints = guest.friends.named("host"), host.node.cluster.endpoints

    async def admin(request):
        return "reached"

    endpoints.serve(JSON_API, admin)
    names = [*endpoints.handlers, "mesh/hello", "mesh/look", "mesh/join"]
    assert len(names) > 20
    await friendship.links.get()
    for side in (friendship, host.friends.named("guest")):
        for name in names:
            with pytest.raises(PeerFailed) as refusal:
                await side.links.current.session.call(name, ["GetClusterStatus", {}])
            assert refusal.value.code == "NoSuchEndpoint"
    assert not host.mesh.peers()
    address, key = friendship.friend.addresses[0], network_key(friendship.friend.secret)
    with pytest.raises(HandshakeRefused):
        await RpcClient(Peer(host.node.key.node, address), key, ENTROPY, friendship.key).connect()


async def test_a_used_code_opens_no_file_and_its_link_is_closed(pair, monkeypatch):
    friend = pair[1].friends.named("host").friend
    await pair[1].backend().write("a", [b"x"])
    peer, key = Peer(friend.key, friend.addresses[0]), network_key(friend.secret)
    async with RpcClient(peer, key, ENTROPY) as client:
        for endpoint, payload, code in [
            (protocol.READ, ["a", None, 0, 1], "AccessDenied"),
            (protocol.HELLO, HELLO, protocol.USED),
            (protocol.READ, ["a", None, 0, 1], "AccessDenied"),
        ]:
            with pytest.raises(PeerFailed) as refusal:
                await client.call(endpoint, payload)
            assert refusal.value.code == code
    monkeypatch.setattr(link, "HELLO_SECONDS", 0.05)
    async with RpcClient(peer, key, ENTROPY) as client:
        await until_async(client._link.closed.done)
        with pytest.raises(LinkLost):
            await client.call(protocol.STATUS, None)


async def test_two_guests_do_not_see_each_other(pair, new_box):
    (host, guest), other = pair, await new_box()
    await other.friends.add(await host.invite("other"), "host", 0)
    await guest.backend().write(pack_name(1), [b"x"])
    (version,) = await guest.backend().history(pack_name(1), protocol.LATEST_US)
    assert await listed(other.backend()) == []
    assert await other.backend().read_selected(pack_name(1), version.id, 0, 1) is None


async def test_a_removed_friend_loses_access_and_a_new_one_gets_what_was_kept(pair, monkeypatch):
    monkeypatch.setattr(link, "WAIT_SECONDS", 0)
    host, guest = pair
    await guest.backend().write("a", [b"kept"])
    await host.friends.remove("guest", delete_backup=False)
    with pytest.raises(BackupFailed, match="does not know this box"):
        await guest.backend().read("a", 0, 9)
    await guest.friends.add(await host.invite(), "again", 0)
    assert await guest.backend("again").read("a", 0, 9) == b"kept"


async def test_the_host_can_take_its_space_back_even_across_a_restart(pair):
    host, guest = pair
    for _ in range(3):
        await guest.backend().write("a", [os.urandom(9000)])
    await guest.backend().remove("a")
    await host.friends.remove("guest", delete_backup=True)
    await host.stop()
    await host.start()
    assert not host.friends.by_name
    await until_async(lambda: not host.node.state.get("friends"))
    assert bucket_names(host) == []
