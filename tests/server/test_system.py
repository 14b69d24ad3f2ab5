"""Tests for the process's use of system resources, such as returning freed memory."""

from __future__ import annotations

import asyncio
import os
import platform
import resource
import ssl
import threading
from types import SimpleNamespace

import pytest

from garage_lite.core.heap import give_back_free_memory
from garage_lite.core.limits import MEMORY_GARBAGE, MEMORY_KEPT, MEMORY_TIGHT
from garage_lite.core.store.password_hash import between_slow_hashes, is_hashing, one_at_a_time
from garage_lite.server import main as server_main
from garage_lite.system import (
    SystemEntropy,
    anonymous_bytes,
    raise_open_files_limit,
    release_program_pages,
)
from tests.bench.usage import Processes
from tests.support.waiting import until_async

MIB = 1 << 20
PIECE_BYTES = 64 * 1024
PIECES = 1600


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc can be asked to")
@pytest.mark.parametrize("for_slow_hash", [False, True])
def test_memory_between_what_is_in_use_is_given_back(for_slow_hash) -> None:
    pieces = [bytes([1]) * PIECE_BYTES for _ in range(PIECES)]
    before = anonymous_bytes()
    kept = pieces[::2]
    del pieces
    if for_slow_hash:
        given = before - one_at_a_time(anonymous_bytes)
    else:
        give_back_free_memory()
        given = before - anonymous_bytes()
    assert len(kept) == PIECES // 2
    assert given > PIECES // 2 * PIECE_BYTES * 0.8, f"{given / MIB:.0f} MiB"


async def test_a_node_gives_back_once_there_is_much(monkeypatch: pytest.MonkeyPatch) -> None:
    given = asyncio.Event()
    loop = asyncio.get_running_loop()
    used = MEMORY_KEPT
    monkeypatch.setattr(server_main, "HEAP_SECONDS", 0.001)
    monkeypatch.setattr(server_main, "anonymous_bytes", lambda: used)
    monkeypatch.setattr(
        server_main, "give_back_free_memory", lambda: loop.call_soon_threadsafe(given.set)
    )
    async with server_main._bounded_heap():
        await asyncio.sleep(0.05)
        assert not given.is_set()
        used += 1
        async with asyncio.timeout(5):
            await given.wait()


async def test_garbage_is_collected_whenever_memory_has_grown(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    live, garbage, collections = MEMORY_KEPT + MIB, 0, 0

    def collect() -> None:
        nonlocal garbage, collections
        garbage, collections = 0, collections + 1

    monkeypatch.setattr(server_main, "HEAP_SECONDS", 0.001)
    monkeypatch.setattr(server_main, "anonymous_bytes", lambda: live + garbage)
    monkeypatch.setattr(server_main, "gc", SimpleNamespace(collect=collect))
    monkeypatch.setattr(server_main, "give_back_free_memory", lambda: None)  # It can outlast 50 ms.
    async with server_main._bounded_heap(), asyncio.timeout(30):
        for expected in (1, 2, 3):
            garbage = MEMORY_GARBAGE + 1
            await until_async(lambda: not garbage)  # noqa: B023
            await asyncio.sleep(0.05)
            assert collections == expected, "memory that is in use causes no more collections"


async def test_near_the_budget_memory_is_given_back_at_every_check(monkeypatch) -> None:
    steps: list[str] = []
    monkeypatch.setattr(server_main, "HEAP_SECONDS", 0.001)
    monkeypatch.setattr(server_main, "TRIM_SECONDS", 3600)
    monkeypatch.setattr(server_main, "anonymous_bytes", lambda: MEMORY_TIGHT + 1)
    monkeypatch.setattr(server_main, "give_back_free_memory", lambda: steps.append("trim"))
    monkeypatch.setattr(server_main, "gc", SimpleNamespace(collect=lambda: steps.append("collect")))
    async with server_main._bounded_heap():
        await until_async(lambda: len(steps) > 5)
    assert steps.count("collect") == 1


def test_large_allocations_wait_for_a_slow_hash() -> None:
    steps: list[str] = []
    other = threading.Thread(target=between_slow_hashes, args=[lambda: steps.append("allocated")])

    def slow_hash() -> None:
        assert is_hashing()
        other.start()
        other.join(0.02)
        steps.append("hashed")

    one_at_a_time(slow_hash)
    other.join()
    assert steps == ["hashed", "allocated"] and not is_hashing()


def test_the_pages_of_libraries_are_released() -> None:
    def mapped_mib() -> float:
        return Processes([]).memory_mib("RssFile", [os.getpid()])

    ssl.create_default_context()  # An earlier test may have released the pages already.
    before = mapped_mib()
    release_program_pages()
    assert mapped_mib() < before - 1


def test_more_files_may_be_open_than_a_shell_gives() -> None:
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (1000, before[1]))
    try:
        raise_open_files_limit()
        assert resource.getrlimit(resource.RLIMIT_NOFILE)[0] == min(before[1], 65_536)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)


@pytest.mark.parametrize("length", [8, 16, 32])
def test_tokens_have_their_length_and_do_not_repeat(length: int) -> None:
    entropy = SystemEntropy()
    tokens = {entropy.token(length) for _ in range(1000)}
    assert len(tokens) == 1000
    assert set(map(len, tokens)) == {length}
