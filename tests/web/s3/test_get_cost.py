"""Bounds on the work of a single node's GET and PUT, and tests of the caches that a GET uses.

Function calls are counted because they do not depend on the machine. A call costs about 1 % of a
small GET, so a feature that is off should add none.
"""

from __future__ import annotations

import asyncio
import os
import ssl
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

import garage_lite
from garage_lite.core.disk.block.blocking_io import BlockIo
from garage_lite.core.limits import MEMORY_BODY_BUFFERS, MEMORY_SMALL_BLOCKS, MIB
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.store.objects.memory_budget import MemoryBudget
from garage_lite.core.store.objects.writer import StoreOptions
from garage_lite.web.http.tls import Certificate
from garage_lite.web.s3.service import S3Service
from tests.support.sigv4 import UNSIGNED
from tests.support.waiting import until_async
from tests.web.certificates import make_certificate
from tests.web.listener import listen
from tests.web.world import S3World, request_bytes, stop_listener

PACKAGE = os.path.dirname(garage_lite.__file__)
VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


@pytest.fixture
async def w(tmp_path):
    world = S3World(tmp_path, StoreOptions(), log_requests=False)
    world.budget = MemoryBudget(MEMORY_BODY_BUFFERS)
    async with world:
        world.files.context.small_cache = ByteCache(MEMORY_SMALL_BLOCKS)
        await world.call("PUT", "/bucket")
        yield world


@contextmanager
def counted_calls() -> Iterator[Counter[str]]:
    """Count this thread's calls of the package's functions. Resuming a coroutine is not a call."""
    frames, calls = set(), Counter[str]()

    def record(frame, event, _):
        if event == "call" and frame.f_code.co_filename.startswith(PACKAGE):
            frames.add(frame)

    before = sys.getprofile()
    sys.setprofile(record)
    try:
        yield calls
    finally:
        sys.setprofile(before)
        calls.update(frame.f_code.co_qualname for frame in frames)


@pytest.mark.parametrize(("size", "calls_max"), [(1024, 82), (8000, 126)])
async def test_the_calls_of_a_small_get_are_bounded(w, size, calls_max):
    content, runs = os.urandom(size), []
    await w.call("PUT", "/bucket/key", body=content)
    for _ in range(4):  # The first one fills the caches, and so does one in a new second.
        with counted_calls() as calls:
            assert (await w.call("GET", "/bucket/key")).body == content
        runs.append(calls)
    least = min(runs, key=Counter.total)
    assert least["get_object"] == 1
    assert least.total() <= calls_max, least


async def test_the_calls_of_a_small_put_are_bounded(w):
    runs = []
    for number in range(4):
        with counted_calls() as calls:
            assert (await w.call("PUT", f"/bucket/{number}", body=os.urandom(1024))).status == 200
        runs.append(calls)
    least = min(runs, key=Counter.total)
    assert least["put_object"] == 1
    assert least.total() <= 228, least


@pytest.mark.tier("medium")
async def test_the_calls_and_thread_jobs_of_a_large_get_are_bounded(w):
    counts = []
    for mebibytes in (10, 18):
        content = os.urandom(mebibytes * MIB)
        await w.call("PUT", "/bucket/key", body=content, unsigned=True)
        with counted_calls() as calls:
            assert (await w.call("GET", "/bucket/key")).body == content
        counts.append(calls)
    added = counts[1] - counts[0]
    # How often the socket's buffer is full depends on timing.
    steady = sum(count for name, count in added.items() if "BoundedConnection" not in name)
    assert added["DiskJobs.read"] == 8, "one job for each block"
    assert steady <= 8 * 88, added


@pytest.mark.tier("medium")
@pytest.mark.parametrize("secure", [False, True])
async def test_a_client_that_stops_reading_keeps_no_block(w, monkeypatch, tmp_path, secure):
    held, read = set(), BlockIo.read

    class Block(bytes):
        def __del__(self):
            held.remove(id(self))

    def tracked(io, copy):
        held.add(id(block := Block(read(io, copy))))
        return block

    content, taken = os.urandom(24 * MIB), 6 * MIB
    await w.call("PUT", "/bucket/key", body=content, unsigned=True)
    monkeypatch.setattr(BlockIo, "read", tracked)
    files = make_certificate(tmp_path, "node")
    certificate = Certificate(*map(str, files)) if secure else None
    listener = await listen(S3Service(w.context), ["127.0.0.1:0"], certificate=certificate)
    trust = ssl.create_default_context(cafile=files[0]) if secure else None
    source, sink = await asyncio.open_connection(
        "127.0.0.1", listener.ports[0], ssl=trust, server_hostname="localhost" if secure else None
    )
    sink.write(
        request_bytes("GET", "/bucket/key", w.signer().sign("GET", "/bucket/key", "", UNSIGNED))
    )
    await source.readuntil(b"\r\n\r\n")
    start = await source.readexactly(taken)
    await until_async(lambda: held)

    other = w.budget.reservation(lambda: None)
    await other.acquire(w.budget.total, w.budget.total)
    assert not held
    other.close()
    assert start + await source.readexactly(len(content) - taken) == content
    sink.transport.abort()
    await stop_listener(listener)


async def test_cached_content_is_served_only_while_it_is_current_and_permitted(w):
    async def get(query="", **options):
        first, again = [await w.call("GET", "/bucket/key", query, **options) for _ in range(2)]
        assert first.status == again.status and (first.status >= 400 or first.body == again.body)
        return again.body if again.status < 400 else again.code

    await w.call("PUT", "/bucket/key", body=b"first")
    assert await get() == b"first"
    assert await get(headers={"range": "bytes=1-2"}) == b"ir"
    assert await get(key=await w.new_key("other")) == "AccessDenied"
    await w.call("PUT", "/bucket/key", body=b"other")
    assert await get() == b"other"
    await w.call("DELETE", "/bucket/key")
    assert await get() == "NoSuchKey"

    await w.call("PUT", "/bucket", "versioning=", body=VERSIONING)
    stored = await w.call("PUT", "/bucket/key", body=b"third")
    version = f"versionId={stored.headers['x-amz-version-id']}"
    assert await get() == b"third"
    await w.call("DELETE", "/bucket/key")
    assert (await get(), await get(version)) == ("NoSuchKey", b"third")
    await w.call("DELETE", "/bucket/key", version)
    assert await get(version) == "NoSuchVersion"

    await w.call("PUT", "/bucket/key", body=b"last")
    assert await get() == b"last"
    await w.keys.delete(w.key.id)
    assert await get() == "InvalidAccessKeyId"


async def test_decrypted_content_is_not_cached(w):
    headers = {"x-amz-server-side-encryption": "AES256"}
    await w.call("PUT", "/bucket/key", body=b"secret", headers=headers)
    assert (await w.call("GET", "/bucket/key")).body == b"secret"
    assert w.files.context.small_cache.bytes == 0
