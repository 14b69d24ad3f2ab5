"""Tests that an upload writes a constant amount of metadata per block, whatever its size."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from garage_lite.core.store.objects.writer import StoreOptions
from tests.core.store.world import World, pattern
from tests.support.objects import Bytes, put_multipart

BLOCK = 64
FEW, MANY = 150, 600
GROWTH_MAX = 1.15
"""Allowed growth in bytes per block from FEW to MANY blocks. Rewriting the list would give 4."""

Upload = Callable[[World, int], Awaitable[None]]


@pytest.fixture
async def w(tmp_path: Path) -> AsyncIterator[World]:
    options = StoreOptions(block_bytes=BLOCK, inline_bytes=10)
    async with World(tmp_path, options) as world:
        yield world


async def put_blocks(w: World, blocks: int) -> None:
    await w.put(b"key", Bytes(pattern(blocks * BLOCK, seed=blocks), chunk=10 * BLOCK))


async def parts(w: World, count: int) -> None:
    """Do a multipart upload with one block per part."""
    bodies = (pattern(BLOCK, seed=1000 * count + number) for number in range(1, count + 1))
    await put_multipart(w, w.bucket, b"key", *bodies, initiator="GK1")


async def written(w: World, work: Awaitable[None]) -> int:
    """Return the total size of the rows that `work` writes to the WAL."""
    total = 0
    commit = w.metadata.commit

    def counted(rows: Any, **options: Any) -> Any:
        nonlocal total
        rows = list(rows)
        total += sum(len(key) + len(value or b"") for key, value in rows)
        return commit(rows, **options)

    with patch.object(w.metadata, "commit", counted):
        await work
    return total


@pytest.mark.parametrize("upload", [put_blocks, parts])
async def test_metadata_grow_with_the_blocks_and_not_with_their_square(
    w: World, upload: Upload
) -> None:
    few = await written(w, upload(w, FEW)) / FEW
    many = await written(w, upload(w, MANY)) / MANY
    assert many <= GROWTH_MAX * few
