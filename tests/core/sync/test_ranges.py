"""Tests that range digests stay exact, and that subdividing ranges finds every differing row."""

from __future__ import annotations

import random
import tracemalloc
from functools import reduce
from operator import xor

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import RANGE_DIGESTS_BYTES
from garage_lite.core.sync import range_index
from garage_lite.core.sync.range_index import END, START, RangeIndex, RangeIndexes, is_boundary
from garage_lite.core.sync.ranges import (
    Division,
    KeyRange,
    Step,
    decode_bounds,
    decode_parts,
    division_bits,
    encode_bounds,
    encode_parts,
    next_step,
    plan,
)

Rows = dict[bytes, int]
SEEDS = st.integers(0, 2**32)


def within(rows: Rows, after: bytes, up_to: bytes) -> list[tuple[bytes, int]]:
    return sorted(row for row in rows.items() if after < row[0] <= up_to)


def random_rows(chance: random.Random, count: int) -> Rows:
    return {b"k" + chance.randbytes(2): chance.getrandbits(64) for _ in range(count)}


def split(index: RangeIndex, rows: Rows, most: int) -> None:
    read = within(rows, *index.next_split())[:most]
    index.split(read[-1][0], [hashed for _, hashed in read])


def assert_exact(index: RangeIndex, rows: Rows) -> None:
    after = START
    for end, _, digest, count in index.ranges(START, END):
        hashes = [hashed for _, hashed in within(rows, after, end)]
        assert (digest, count) == (reduce(xor, hashes, 0), len(hashes))
        assert index.digest(after, end) == digest
        assert index.digest(after + b"\x00", end) is None
        after = end
    assert after == END


@settings(max_examples=settings().max_examples // 4)
@given(SEEDS)
def test_an_index_depends_only_on_the_rows_once_it_is_split(seed: int) -> None:
    chance, index, bits = random.Random(seed), RangeIndex(), 1
    rows: Rows = {}
    for _ in range(120):
        key, new = b"k%02d" % chance.randrange(40), chance.choice([0, chance.getrandbits(64)])
        index.change(key, rows.pop(key, 0), new, bits)
        if new:
            rows[key] = new
        if index.unsplit and chance.random() < 0.4:
            split(index, rows, chance.randrange(1, 4))
        if chance.random() < 0.01:
            bits += 1
            index.coarsen(bits)
    assert_exact(index, rows)
    while index.unsplit:
        split(index, rows, 2)
    assert_exact(index, rows)
    fresh = RangeIndex()
    for key, hashed in sorted(rows.items()):
        fresh.append(key, hashed, bits)
    assert_exact(fresh, rows)
    boundaries = [
        [one[:2] for one in each.ranges(START, END) if is_boundary(one[1], bits)]
        for each in (index, fresh)
    ]
    assert boundaries[0] == boundaries[1]
    for key in list(rows):
        index.change(key, rows.pop(key), 0, bits)
    index.coarsen(bits)
    assert (index.size, index.rows) == (0, 0)


def divide(rows: Rows, keys: KeyRange, bits: int) -> Division:
    division = Division(keys.up_to, bits)
    for key, hashed in within(rows, keys.after, keys.up_to):
        division.add(key, hashed, hashed, 1)
    division.finish()
    return division


@settings(max_examples=settings().max_examples // 4)
@given(SEEDS, st.integers(0, 400), st.integers(0, 8), st.integers(0, 100), st.integers(1, 9))
def test_the_ranges_that_remain_hold_every_difference(
    seed: int, common: int, only_mine: int, only_theirs: int, indexed_bits: int
) -> None:
    chance = random.Random(seed)
    shared = random_rows(chance, common)
    mine, theirs = (shared | random_rows(chance, count) for count in (only_mine, only_theirs))
    for key in chance.sample(sorted(shared), min(len(shared), only_mine)):
        mine[key] = chance.getrandbits(64)
    left, found = [KeyRange(START, END, len(mine), len(mine))], set()
    while left:
        keys = left.pop()
        if next_step(keys) is Step.DIVIDE:
            bits = division_bits(keys, indexed_bits)
            assert 0 < bits < keys.bits
            parts = decode_parts(encode_parts(divide(theirs, keys, bits).parts))
            for one in divide(mine, keys, bits).differing(keys.after, parts):
                held = [within(rows, one.after, one.up_to) for rows in (mine, theirs)]
                assert held[0] != held[1]
                assert (one.mine, one.theirs) == tuple(map(len, held))
                left.append(one)
        else:
            found |= {*within(mine, *keys[:2])} ^ {*within(theirs, *keys[:2])}
    assert found == mine.items() ^ theirs.items()


@settings(max_examples=settings().max_examples // 4)
@given(st.sets(st.binary(max_size=4).map(lambda rest: b"k" + rest), max_size=6))
def test_bounds_survive_encoding(keys: set[bytes]) -> None:
    ends = [START, *sorted(keys), END]
    bounds = list(zip(ends, ends[1:], strict=False))
    for some in (bounds, bounds[::2]):
        encoded = encode_bounds(KeyRange(*pair, 0, 0) for pair in some)
        assert list(decode_bounds(encoded)) == some


def test_only_adjacent_ranges_that_lack_many_rows_are_paged_together() -> None:
    ranges = [
        KeyRange(b"a", b"b", 1000, 1500, 9),
        KeyRange(b"b", b"c", 1000, 1500, 9),
        KeyRange(b"d", b"e", 1000, 1500, 9),
        KeyRange(b"f", b"g", 9000, 9001, 9),
    ]
    assert [(step, *keys[:2]) for step, keys in plan(ranges)] == [
        (Step.PAGE, b"a", b"c"),
        (Step.LIST, b"d", b"e"),
        (Step.DIVIDE, b"f", b"g"),
    ]


@pytest.mark.parametrize(
    "bounds", [[0, b"a"], [0, b"b", 0, b"a"], [0, "a", 0, b"b"], [0, b"", 0, bytes(9000)]]
)
def test_malformed_bounds_are_refused(bounds: list[object]) -> None:
    with pytest.raises(InvalidArgument):
        list(decode_bounds(bounds))


def test_ranges_grow_when_they_exceed_their_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(range_index, "RANGE_DIGESTS_BYTES", 1000)
    indexes, chance = RangeIndexes(), random.Random(1)
    shards = {(1, partition): random_rows(chance, 1000) for partition in range(2)}
    indexes.append((1, 0), sorted(shards[1, 0].items()))
    for key, hashed in shards[1, 1].items():
        indexes.change((1, 1), key, 0, hashed)
    assert indexes.bits > range_index.BITS_MIN
    assert 0 < indexes.size <= 1000
    for shard, rows in shards.items():
        assert_exact(indexes.of(shard), rows)
        indexes.forget(shard)
    assert indexes.size == 0


@pytest.mark.tier("slow")
@pytest.mark.parametrize("key_bytes", [90, 1100])
def test_thirty_million_rows_in_512_shards_fit_the_memory_limit(key_bytes: int) -> None:
    """Only the boundaries take memory, so the other rows are left out."""
    chance, indexes = random.Random(1), RangeIndexes()
    count = 30_000_000 >> range_index.BITS_MIN
    tracemalloc.start()
    try:
        for shard in range(512):
            rows = (
                (n.to_bytes(key_bytes), chance.getrandbits(58) << range_index.BITS_MIN)
                for n in range(count // 512)
            )
            indexes.append(divmod(shard, 256), rows)
        used, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert RANGE_DIGESTS_BYTES / 3 < used < 1.25 * RANGE_DIGESTS_BYTES
