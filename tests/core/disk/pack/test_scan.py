"""Properties of the record format, and of scanning a pack without its index."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.block.pack_format import (
    HEADER_BYTES,
    STORED_BYTES_MAX,
    Location,
    PackRecord,
    decode_header,
    encode_header,
    whole_pages,
)
from garage_lite.core.disk.pack.scan import ScanResult, scan_pack
from garage_lite.core.ports import OpenMode
from tests.core.blocks_on_disk import named, noise
from tests.sim.harness.files import PAGE_BYTES, SimFiles

PACK = b"the pack"
ids = st.binary(min_size=8, max_size=8)
offsets = st.integers(0, 2**32 - 1)
headers = st.builds(
    PackRecord,
    st.binary(min_size=32, max_size=32),
    st.builds(
        Location, ids, offsets, st.integers(0, STORED_BYTES_MAX), st.booleans(), st.just(False)
    ),
)
gaps = st.sampled_from([0, 0, 1, 63, 4090, 8185, 8192, 8199, 30_000]) | st.integers(0, 9000)
layouts = st.lists(st.tuples(gaps, st.integers(1, 13_000)), min_size=1, max_size=6)


def build(layout):
    """Return a pack with the given (gap, length) pairs, and its records."""
    content, records = bytearray(), []
    for seed, (gap, length) in enumerate(layout):
        content += bytes(gap)
        block = noise(seed, length)
        records.append(PackRecord(named(block), Location(PACK, len(content), length)))
        content += encode_header(records[-1]) + block
    return content, records


def scan(content, offset=0, bad_byte=None):
    files = SimFiles()
    file = files.open("/pack", OpenMode.CREATE)
    file.write_at(0, [content])
    if bad_byte is not None:
        files.spoil("/pack", bad_byte)
    stretches = list(scan_pack(file, PACK, offset))
    ends = [offset, *(stretch.end for stretch in stretches)]
    assert ends == sorted(set(ends)) and ends[-1] == len(content)
    return stretches


def good(stretches):
    return [stretch.record for stretch in stretches if stretch.result is ScanResult.GOOD]


@given(headers, ids, offsets)
def test_a_header_is_valid_only_where_it_was_written(record, pack, offset):
    header, at = encode_header(record), record.location
    assert decode_header(header, at.pack, at.offset) == record
    assert pack == at.pack or decode_header(header, pack, at.offset) is None
    assert offset == at.offset or decode_header(header, at.pack, offset) is None


@given(headers, st.integers(0, 8 * HEADER_BYTES - 1))
def test_a_damaged_or_short_header_is_invalid(record, bit):
    header, at = bytearray(encode_header(record)), record.location
    assert decode_header(bytes(header[: bit // 8]), at.pack, at.offset) is None
    header[bit // 8] ^= 1 << bit % 8
    assert decode_header(bytes(header), at.pack, at.offset) is None


@given(st.integers(0, 50_000), st.integers(0, 50_000))
def test_whole_pages_are_all_those_within_the_range(start, size):
    offset, length = whole_pages(start, start + size)
    pages = range(0, start + size + 1, PAGE_BYTES)
    inside = [page for page in pages if start <= page <= start + size - PAGE_BYTES]
    assert list(range(offset, offset + length, PAGE_BYTES)) == inside


@given(layouts, st.data())
def test_a_scan_finds_every_record_and_can_be_resumed(layout, data):
    content, records = build(layout)
    stretches = scan(content)
    assert good(stretches) == records
    stop = data.draw(st.integers(0, len(stretches) - 1))
    assert good(stretches[: stop + 1] + scan(content, stretches[stop].end)) == records


@given(layouts, st.data())
def test_a_torn_tail_costs_only_the_records_in_it(layout, data):
    content, records = build(layout)
    size = data.draw(st.integers(0, len(content)))
    assert good(scan(content[:size])) == [one for one in records if one.location.end <= size]


@given(layouts, st.data())
def test_a_flipped_bit_costs_only_its_record(layout, data):
    content, records = build(layout)
    hit = data.draw(st.sampled_from(records))
    at = hit.location
    byte = data.draw(st.integers(at.offset, at.start - 1) | st.integers(at.start, at.end - 1))
    content[byte] ^= 1
    stretches = scan(content)
    assert good(stretches) == [one for one in records if one != hit]
    corrupt = [one.record for one in stretches if one.result is ScanResult.CORRUPT]
    assert corrupt == ([hit] if byte >= at.start else [])


@given(layouts, st.data())
def test_a_bad_sector_costs_only_the_records_in_its_page(layout, data):
    content, records = build(layout)
    page = data.draw(st.integers(0, (len(content) - 1) // PAGE_BYTES)) * PAGE_BYTES
    stretches = scan(content, bad_byte=page)
    assert ScanResult.UNREADABLE in [one.result for one in stretches]
    assert good(stretches) == [
        one
        for one in records
        if one.location.end <= page or one.location.offset >= page + PAGE_BYTES
    ]


@given(layouts)
def test_a_pack_inside_a_damaged_record_is_not_taken_for_records(layout):
    inner, _ = build(layout)
    assert not good(scan(bytes(HEADER_BYTES) + inner))
