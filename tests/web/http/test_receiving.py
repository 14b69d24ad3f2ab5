"""Tests the size of receives and the memory that they take under heavy load, also with TLS."""

import asyncio
import contextlib
import random
import ssl

import pytest

from garage_lite.core.limits import KIB, MIB
from garage_lite.core.store.objects.memory_budget import MemoryBudget
from garage_lite.core.store.objects.writer import StoreOptions
from garage_lite.web.http import connection
from garage_lite.web.http.tls import Certificate
from garage_lite.web.s3.service import S3Service
from tests.support.waiting import until_async
from tests.web.certificates import make_certificate
from tests.web.listener import listen
from tests.web.world import S3World, request_bytes

pytestmark = pytest.mark.tier("medium")
CONTENT = random.Random(1).randbytes(3 * MIB)
OK = b"HTTP/1.1 200 OK\r\n"
both = pytest.mark.parametrize("with_tls", [False, True])


@pytest.fixture
def sizes(monkeypatch):
    """Make the server behave as under heavy load, and record the size of what it receives."""
    found, received = [], connection.HttpConnection.data_received

    def recording(self, data):
        found.append(len(data))
        received(self, data)

    monkeypatch.setattr(connection.HttpConnection, "data_received", recording)
    monkeypatch.setattr(connection, "RECEIVE_TOGETHER_BYTES", 1)
    return found


@contextlib.asynccontextmanager
async def serving(directory, with_tls):
    """Provide a node with memory for one block, and a function that begins an upload."""
    pair = make_certificate(directory, "node")
    trust = ssl.create_default_context(cafile=pair[0]) if with_tls else None

    async def begin(key, sent):
        reader, writer = await asyncio.open_connection("127.0.0.1", listener.ports[0], ssl=trust)
        opened.callback(writer.transport.abort)
        headers = w.signer().sign("PUT", f"/bucket/{key}") | {"Content-Length": str(len(CONTENT))}
        writer.write(request_bytes("PUT", f"/bucket/{key}", headers, CONTENT[:sent]))
        return reader, writer

    async with S3World(directory / "node") as w, contextlib.AsyncExitStack() as opened:
        w.storage.options, w.storage.budget = StoreOptions(), MemoryBudget(MIB)
        assert (await w.call("PUT", "/bucket")).status == 200
        certificate = Certificate(*map(str, pair)) if with_tls else None
        listener = await listen(S3Service(w.context), ["127.0.0.1:0"], certificate=certificate)
        opened.push_async_callback(listener.stop, 0)
        yield w, begin


@both
async def test_reserved_memory_is_filled_in_large_pieces(tmp_path, sizes, with_tls):
    async with serving(tmp_path, with_tls) as (w, begin):
        reader, _ = await begin("k", 3 * MIB)
        assert await reader.readline() == OK
        assert len(sizes) <= 3 * 16
        assert (await w.call("GET", "/bucket/k")).body == CONTENT


@both
async def test_a_stalled_client_loses_its_memory_and_its_large_receives(tmp_path, sizes, with_tls):
    async with serving(tmp_path, with_tls) as (w, begin):
        budget = w.storage.budget
        stalled, writer = await begin("stalled", 500 * KIB)
        await until_async(lambda: sum(sizes) > 500 * KIB)
        other, _ = await begin("other", 3 * MIB)
        assert await asyncio.wait_for(other.readline(), 10) == OK
        assert budget.try_detach(MIB)  # as if the disk hung
        sizes.clear()
        writer.write(CONTENT[500 * KIB :])
        await until_async(lambda: budget.waiter_count)
        await asyncio.sleep(0.05)
        assert sum(sizes) <= 48 * KIB
        budget.release_detached(MIB)
        assert await stalled.readline() == OK
        assert (await w.call("GET", "/bucket/stalled")).body == CONTENT


@pytest.mark.parametrize("last", [1, 5000, 16 * KIB, 16 * KIB + 100])
async def test_a_tls_receive_of_any_size_is_decrypted(tmp_path, sizes, last):
    async with serving(tmp_path, True) as (w, begin):
        sizes.clear()
        reader, writer = await begin("k", 0)
        await until_async(lambda: sizes)
        sizes.clear()
        writer.write(CONTENT[:-last])
        await until_async(lambda: sum(sizes) == 3 * MIB - last)
        writer.write(CONTENT[-last:])
        assert await reader.readline() == OK
        assert (await w.call("GET", "/bucket/k")).body == CONTENT


async def test_tiny_tls_records_are_all_decrypted(tmp_path, sizes):
    async with serving(tmp_path, True) as (w, begin):
        reader, writer = await begin("k", 3 * MIB - 70_000)
        for at in range(3 * MIB - 70_000, 3 * MIB, 7):
            writer.write(CONTENT[at : at + 7])
        assert await reader.readline() == OK
        assert (await w.call("GET", "/bucket/k")).body == CONTENT


@pytest.mark.parametrize("ending", ["close_notify", "a damaged record"])
async def test_tls_that_ends_within_a_large_receive_stores_nothing(tmp_path, sizes, ending, caplog):
    async with serving(tmp_path, True) as (w, begin):
        _, writer = await begin("k", 100 * KIB)
        await until_async(lambda: sum(sizes) > 100 * KIB and not w.storage.budget.free)
        writer.write(bytes(50 * KIB))
        if ending == "close_notify":
            writer.close()
        else:
            writer.transport._ssl_protocol._transport.write(b"\x17\3\3\0\x40" + bytes(64))
        await until_async(lambda: w.storage.budget.free == MIB)
        assert (await w.call("GET", "/bucket/k")).status == 404
    assert not [record for record in caplog.records if record.levelname == "ERROR"]
