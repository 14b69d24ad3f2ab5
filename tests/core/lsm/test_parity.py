"""Tests for the parity format and for the verification of an SSTable's bytes."""

from __future__ import annotations

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from garage_lite.core.errors import DamagedRow
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.lsm.bloom import CheckedFilter
from garage_lite.core.lsm.parity import (
    HEADER_BYTES,
    Header,
    decode_header,
    encode_parity,
    group_of,
    is_intact,
    parity_bytes,
    reconstruct,
)
from garage_lite.core.lsm.sstable import SSTableBuilder, verified_pieces
from garage_lite.core.lsm.wal import PAGE_BYTES

SIZES = [1, 4095, 4096, 4097, 8193, 97 * PAGE_BYTES + 5, MIB, MIB + 1, 2 * MIB + 9000]


@settings(max_examples=30)
@given(st.sampled_from(SIZES), st.integers(1000, 200_000), st.integers(0, 1 << 20))
def test_a_page_is_reconstructed_from_its_stripe(size: int, piece: int, place: int) -> None:
    data = random.Random(size).randbytes(size)
    header = Header(7, size, 9)
    parity = b"".join(
        encode_parity(header, [data[at : at + piece] for at in range(0, size, piece)])
    )
    assert len(parity) == parity_bytes(size) and decode_header(parity[:HEADER_BYTES]) == header

    def read(page: int) -> bytes:
        return data[page * PAGE_BYTES : (page + 1) * PAGE_BYTES]

    last = (size - 1) // PAGE_BYTES
    for page in (0, place % (last + 1), last):
        group = group_of(page, size)
        record = parity[group.offset : group.offset + group.length]
        assert is_intact(group, record, page, read(page))
        assert reconstruct(group, record, page, read) == read(page).ljust(PAGE_BYTES, b"\0")
        if group.pages > 2 * group.stripes:
            assert reconstruct(group, record, page, lambda other: b"\1" * other) is None


def test_parity_takes_less_than_five_percent() -> None:
    sizes = [*range(168 * KIB, 5 * MIB, 1021), 256 * MIB]
    assert max(parity_bytes(size) / size for size in sizes) < 0.05
    assert parity_bytes(256 * MIB) / (256 * MIB) < 0.033
    assert max(map(parity_bytes, range(1, 168 * KIB, 97))) < 8.5 * KIB


class Bytes:
    def __init__(self, data: bytes) -> None:
        self._data = data

    def size(self) -> int:
        return len(self._data)

    def read_at(self, offset: int, length: int) -> bytes:
        return self._data[offset : offset + length]


def test_verification_covers_every_byte_of_an_sstable() -> None:
    builder = SSTableBuilder(3, {})
    for block in range(66):
        builder.add([b"key-%03d" % block], [b"v"])
    list(builder.finish())
    data = b"".join(builder.take())
    assert b"".join(verified_pieces(Bytes(data), 3)) == data
    for at in range(len(data)):
        flipped = data[:at] + bytes([data[at] ^ 1 << at % 8]) + data[at + 1 :]
        for wrong in (flipped, data[:at]):
            with pytest.raises(DamagedRow):
                list(verified_pieces(Bytes(wrong), 3))


def test_a_stored_filter_that_changes_matches_every_key() -> None:
    stored = bytearray(random.Random(1).randbytes(8 * 100))
    words, alarms = list(memoryview(stored).cast("Q")), []
    checked = CheckedFilter([bytes(stored[:512]), bytes(stored[512:])], lambda: alarms.append(1))
    checked.use(lambda offset, length: bytes(stored[offset : offset + length]))
    assert [checked[index] for index in range(100)] == words and not alarms
    stored[8 * 99] ^= 1
    assert checked[0] == words[0]
    assert checked[99] == (1 << 64) - 1 and alarms
