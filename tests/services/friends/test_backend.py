"""Tests a friend's box as a backup destination, with hosts and guests that misbehave."""

import asyncio
import os

import pytest

from garage_lite.core.block.pacing import TokenBucket
from garage_lite.core.errors import BlockMissing, DiskFull, ObjectLocked
from garage_lite.core.limits import MIB
from garage_lite.core.model.vault import is_vault
from garage_lite.core.net.rpc.session import IncomingStream, RpcReply
from garage_lite.core.net.rpc.transport import Unreachable
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.wire.address import TcpAddress
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.services.backup.repository.backend import BackupFailed, DestinationFull
from garage_lite.services.friends import hosting, link, protocol
from garage_lite.services.friends.record import key_pair
from garage_lite.services.transfer.mirror.bandwidth import Pacer
from tests.services.friends.boxes import listed, pack_name
from tests.sim.harness.loop import SimEntropy
from tests.support.waiting import until_async

VERSION = "00" * 26


async def chunks(*pieces):
    for piece in pieces:
        yield piece


async def test_files_are_written_read_listed_and_removed(pair, monkeypatch):
    monkeypatch.setattr(hosting, "PAGE_FILES", 2)
    backend, large = pair[1].backend(), os.urandom(8 * MIB + 5)
    contents = {pack_name(1): large, "root": large[: 3 * MIB], "empty": b""}
    contents |= {pack_name(n): bytes(n) for n in range(2, 7)}
    await asyncio.gather(*(backend.write(n, [c[:9], c[9:]]) for n, c in contents.items()))
    for name, content in contents.items():
        for offset, length in ((0, 9 * MIB), (MIB - 1, MIB + 2), (3, 0), (9 * MIB, 1)):
            assert await backend.read(name, offset, length) == content[offset : offset + length]
    for _ in range(2):
        await backend.remove(pack_name(3))
    assert await backend.read(pack_name(3), 0, 1) is await backend.read("other", 0, 1) is None
    assert await listed(backend) == [
        (pack_name(n), len(contents[pack_name(n)])) for n in (1, 2, 4, 5, 6)
    ]
    assert len(await backend.history(pack_name(3), protocol.LATEST_US)) == 2


async def test_old_versions_are_locked_and_count_against_the_space(new_box):
    host, guest = await new_box(), await new_box()
    await guest.friends.add(await host.invite(space=2_500_000), "host", 0)
    backend, bucket = guest.backend(), host.friends.named("guest").files.bucket
    for _ in range(2):
        await backend.write("a", [os.urandom(MIB)])
    await backend.remove("a")
    with pytest.raises(DestinationFull, match="still count for 30 days"):
        await backend.write("b", [bytes(4 * MIB)])
    assert (await backend.status()).used == 2 * MIB and is_vault(bucket)
    oldest = (await backend.history("a", protocol.LATEST_US))[-1]
    with pytest.raises(ObjectLocked):
        await host.node.objects.delete(bucket, b"a", oldest.id)
    await host.node.buckets.configure(bucket.id, {"quotas": [8 * MIB, None]})
    await backend.write("b", [bytes(4 * MIB)])


async def test_packs_leave_room_for_the_roots(new_box):
    host, guest = await new_box(), await new_box()
    await guest.friends.add(await host.invite(space=2_048_000), "host", 0)
    backend = guest.backend()
    await backend.write(pack_name(1), [bytes(1_974_000)])
    with pytest.raises(DestinationFull, match="is full"):
        await backend.write(pack_name(2), [bytes(10_001)])
    await backend.write(pack_name(2), [bytes(10_000)])
    await backend.write("garage-lite-backup", [bytes(60_000)])


async def test_a_full_disk_of_the_host_is_named(pair, monkeypatch):
    async def put(*_):
        raise DiskFull

    monkeypatch.setattr(Objects, "put", put)
    with pytest.raises(DestinationFull, match="The disk of friend:host is full"):
        await pair[1].backend().write("a", [b"x"])


async def test_a_host_that_is_off_is_no_missing_file(pair, monkeypatch):
    monkeypatch.setattr(link, "WAIT_SECONDS", 0)
    await pair[0].stop()
    with pytest.raises(BackupFailed, match="friend:host can't be reached"):
        await pair[1].backend().read("a", 0, 1)


async def test_a_write_continues_after_its_link_broke(pair):
    host, guest = pair
    backend, content, rates = guest.backend(), os.urandom(2 * MIB), [10_000]
    backend.pace(Pacer([(lambda: rates[0], TokenBucket())]))
    writing = asyncio.create_task(backend.write("a", [content]))
    await until_async(lambda: host.friends.named("guest").files._writes)
    assert not writing.done()
    guest.friends.named("host").links.close()
    rates[0] = 0
    await writing
    assert await backend.read("a", 0, 3 * MIB) == content
    assert len(await backend.history("a", protocol.LATEST_US)) == 1


@pytest.mark.parametrize(
    ("request_", "pieces"),
    [
        (["a", 5], [b"1234"]),
        (["a", 5000], [bytes(5001)]),
        (["../a", 1], [b"1"]),
        (["a", 2**40], [b"1"]),
        (["a", -1], []),
        (["a", 1], None),
    ],
)
async def test_a_malformed_write_stores_nothing(pair, request_, pieces):
    session = (await pair[1].friends.named("host").links.get()).session
    with pytest.raises(PeerFailed) as refusal:
        await session.call(
            protocol.WRITE, request_, stream=None if pieces is None else chunks(*pieces)
        )
    assert refusal.value.code in ("BadContent", "WireDamaged")
    assert await listed(pair[1].backend(), "") == []


async def test_stalled_writes_are_bounded_and_end(pair, monkeypatch):
    host, guest = pair
    session, files = (
        (await guest.friends.named("host").links.get()).session,
        host.friends.named("guest").files,
    )
    go_on = asyncio.Event()

    async def stalling():
        yield bytes(5000)
        await go_on.wait()
        yield bytes(1)
        await asyncio.Event().wait()

    def write():
        return session.call(protocol.WRITE, ["a", MIB], stream=stalling())

    stalled = [asyncio.create_task(write()) for _ in range(protocol.WRITES_MAX)]
    await until_async(lambda: files._writes == protocol.WRITES_MAX)
    with pytest.raises(PeerFailed, match="overloaded"):
        await write()
    await files.put("own", 5000, chunks(bytes(5000)))
    monkeypatch.setattr(protocol, "STALL_SECONDS", 0.01)
    go_on.set()
    for error in await asyncio.gather(*stalled, return_exceptions=True):
        assert "stopped arriving" in str(error)
    budget = host.node.storage.budget
    await until_async(lambda: budget.free == budget.total)


def test_tiny_pieces_of_a_stream_are_joined():
    stream = IncomingStream(print, MIB)
    for _ in range(10_000):
        stream.put(b"")
        stream.put(b"x")
    assert len(stream._pieces) < 50 and b"".join(stream._pieces) == b"x" * 10_000


async def test_what_the_host_has_lost_reads_as_damage(pair, monkeypatch):
    async def read(*_):
        raise BlockMissing

    await pair[1].backend().write(pack_name(1), [b"x" * 5000])
    monkeypatch.setattr(Objects, "read", read)
    assert await pair[1].backend().read(pack_name(1), 0, MIB) == bytes(5000)


@pytest.mark.parametrize(
    ("endpoint", "reply"),
    [
        (protocol.READ, lambda: RpcReply([VERSION, 5], chunks(bytes(MIB)))),
        (protocol.READ, lambda: RpcReply([VERSION, 5], chunks(b"1"))),
        (protocol.READ, lambda: "text"),
        (protocol.LIST, lambda: [["packs/a", 1]]),
        (protocol.LIST, lambda: [["packs/../../a", 1]]),
        (protocol.LIST, lambda: RpcReply([], chunks(b"1"))),
    ],
)
async def test_a_malformed_response_fails_the_call(pair, endpoint, reply):
    host, guest = pair

    async def answer(request):
        return reply()

    host.friends.named("guest").files.handlers[endpoint] = answer
    await guest.stop()
    backend = (await guest.start()).backend()
    with pytest.raises(BackupFailed, match="to friend:host has failed"):
        await (backend.read("a", 0, 9) if endpoint == protocol.READ else listed(backend))


async def test_a_forwarded_port_with_nothing_behind_it_is_an_outage_and_no_refusal():
    async with await asyncio.start_server(lambda _, out: out.close(), "127.0.0.1", 0) as server:
        address, key = TcpAddress(*server.sockets[0].getsockname()), key_pair(bytes(32))
        with pytest.raises(Unreachable) as failure:
            await link.dial([address], key.node, key, bytes(32), SimEntropy(0), {})
    assert not isinstance(failure.value, link.NotKnown)
