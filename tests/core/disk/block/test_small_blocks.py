"""Tests that the small-block cache is bounded, keeps recent reads, and drops deleted blocks."""

from __future__ import annotations

from blake3 import blake3
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.disk.block.files import SMALL_BLOCK_BYTES_MAX, SmallBlockCache
from garage_lite.core.ids import BlockHash


def name(number: int) -> BlockHash:
    return BlockHash(blake3(bytes([number])).digest())


@given(st.lists(st.tuples(st.sampled_from(["put", "get", "drop"]), st.integers(0, 9))))
def test_it_holds_what_was_used_last(steps: list[tuple[str, int]]) -> None:
    blocks, order = SmallBlockCache(100), list[int]()
    for step, number in steps:
        if step == "get":
            assert blocks.get(name(number)) == (bytes(number * 5) if number in order else None)
            order = [n for n in order if n != number] + [number] * (number in order)
        elif step == "drop":
            blocks.drop(name(number))
            order = [n for n in order if n != number]
        else:
            blocks.put(name(number), bytes(number * 5))
            order = [n for n in order if n != number] + [number]
            while sum(order) * 5 > 100:
                del order[0]


def test_big_ones_are_left_to_the_system() -> None:
    blocks = SmallBlockCache(10 * SMALL_BLOCK_BYTES_MAX)
    blocks.put(name(1), bytes(SMALL_BLOCK_BYTES_MAX + 1))
    assert blocks.get(name(1)) is None
