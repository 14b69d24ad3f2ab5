"""Tests that a duplicate request gets its response only when the original's write is durable.

The duplicate writes nothing itself. A client that retries on a slow SD card must not receive a
response that a power failure could invalidate.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine
from typing import Any
from unittest.mock import patch

from garage_lite.core.errors import PreconditionFailed
from garage_lite.core.store.objects.requests import WriteCondition
from tests.core.store.multipart.uploads import complete, create, put_all
from tests.core.store.world import World


async def twice(w: World, request: Callable[[], Coroutine[Any, Any, object]]) -> list[object]:
    """Send `request` twice and return both results. Neither may finish before the WAL write."""
    begun, may_end = threading.Event(), threading.Event()
    write = w.metadata._wal.write

    def slowly(entries: Any) -> int:
        begun.set()
        may_end.wait(60)
        return write(entries)

    with patch.object(w.metadata._wal, "write", slowly):
        tasks = [asyncio.create_task(request())]
        await asyncio.to_thread(begun.wait, 60)
        tasks.append(asyncio.create_task(request()))
        early, _ = await asyncio.wait(tasks, timeout=0.2)
        may_end.set()
        answers = await asyncio.gather(*tasks, return_exceptions=True)
    assert not early
    return answers


async def test_a_second_deletion(w: World) -> None:
    await w.put(b"key", b"content")
    first, second = await twice(w, lambda: w.objects.delete(w.bucket, b"key"))
    assert first == second


async def test_a_second_creation(w: World) -> None:
    absent = WriteCondition(if_none_match="*")
    first, second = await twice(w, lambda: w.put(b"key", b"content", guard=absent))
    assert first == await w.objects.head(w.bucket.id, b"key")
    assert isinstance(second, PreconditionFailed)


async def test_a_second_completion(w: World) -> None:
    upload = await create(w)
    parts = await put_all(w, upload)
    first, second = await twice(w, lambda: complete(w, upload, parts))
    assert first == second
