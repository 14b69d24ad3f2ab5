"""Tests that the doctor accepts valid rows and reports each missing or corrupt row by name."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.crdt import Lww
from garage_lite.core.errors import DamagedRow
from garage_lite.core.findings import Findings
from garage_lite.core.ids import BlockHash, BucketId, DataId, NodeId, VersionId
from garage_lite.core.model.block_lists import (
    BlockEntry,
    BlockRef,
    PartEntry,
    Pending,
    PendingState,
    encode_page,
    encode_part_list,
)
from garage_lite.core.model.buckets import Alias
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.k2v import Counts, Item
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import (
    Table,
    VersionTimestamp,
    block_ref_row,
    catalog_row,
    counter_row,
    inline_row,
    k2v_counter_row,
    k2v_prefix,
    object_prefix,
    object_row,
    page_row,
    part_list_row,
    part_row,
    pending_row,
    upload_row,
)
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState
from garage_lite.core.table.doctor import BlockPresence, RowCheckResult, check_rows
from garage_lite.core.table.specs import SUFFIX_BYTES

BUCKET = BucketId(b"B" * 32)
NOW_US = 2_000_000_000_000_000
Values = dict[bytes, bytes]


class DictRows:
    def __init__(self, values: Values, unknown: frozenset[bytes] = frozenset()) -> None:
        self.values = values
        self.unknown = unknown

    def get(self, key: bytes) -> bytes | None:
        if key in self.unknown:
            raise DamagedRow
        return self.values.get(key)

    def with_prefix(self, prefix: bytes) -> list[tuple[bytes, bytes]]:
        if any(key.startswith(prefix) for key in self.unknown):
            raise DamagedRow
        length = len(prefix) + SUFFIX_BYTES.get(prefix[0], 0)
        found = [(k, v) for k, v in self.values.items() if k.startswith(prefix)]
        return sorted((k, v) for k, v in found if len(k) == length)

    def scan(self, start: bytes, end: bytes | None) -> Iterator[tuple[list[bytes], list[bytes]]]:
        keys = sorted(k for k in self.values if k >= start and (end is None or k < end))
        for place in range(0, len(keys), 3):
            some = keys[place : place + 3]
            yield some, [self.values[key] for key in some]


def version_row(
    name: bytes, version: bytes, kind: VersionKind, size: int, clock: int = 1000, parts: int = 0
) -> tuple[bytes, bytes]:
    stamp = VersionTimestamp(clock, 0, VersionId(version * 16))
    row = ObjectVersion(stamp, kind, 1, size, b"e" * 16, parts, supersedes=Supersedes.ALL)
    return object_row(object_prefix(BUCKET, name), stamp), row.encode()


def data_rows(data: bytes, blocks: list[tuple[bytes, int]]) -> Values:
    """Return one block-list page and one block reference for each block."""
    rows: Values = {}
    end = 0
    for block, size in blocks:
        end += size
        named = BlockHash(block * 32)
        rows[page_row(BUCKET, DataId(data * 16), end=end)] = encode_page([BlockEntry(size, named)])
        rows[block_ref_row(named, DataId(data * 16))] = BlockRef(BUCKET).encode()
    return rows | unfinished_rows()


def sound_rows() -> Values:
    alias = Alias(Lww(1, BUCKET))
    rows = dict([version_row(b"small", b"1", VersionKind.INLINE, 5)])
    rows |= [version_row(b"big", b"2", VersionKind.BLOCKS, 30)]
    rows |= [version_row(b"parts", b"3", VersionKind.MULTIPART, 9, parts=2)]
    rows |= [
        version_row(b"small", b"0", VersionKind.INLINE, 99, clock=999)
    ]  # superseded by the newer version
    rows |= {
        catalog_row(Table.ALIAS, b"photos"): alias.encode(),
        inline_row(BUCKET, VersionId(b"1" * 16)): b"hello",
        **data_rows(b"2", [(b"x", 10), (b"y", 20)]),
        **data_rows(b"p", [(b"x", 4)]),
        **data_rows(b"q", [(b"z", 5)]),
        part_list_row(BUCKET, VersionId(b"3" * 16), end=9): encode_part_list(
            [PartEntry(n, DataId(d * 16), s, b"e") for n, d, s in ((1, b"p", 4), (2, b"q", 5))]
        ),
        counter_row(BUCKET): Counters(3, 44, uploads=1, parts=1, part_bytes=6, pending=1).encode(),
    }
    return rows


def unfinished_rows() -> Values:
    """Return the rows of an open upload with a part, a PUT in flight, and a finished one of
    each."""
    upload, done, data = VersionId(b"u" * 16), VersionId(b"d" * 16), DataId(b"w" * 16)
    opened = Upload(UploadState.OPEN, 0, "GK")
    completed = replace(opened, state=UploadState.COMPLETED)
    writing = Pending(PendingState.WRITING, 0, NodeId(b"n" * 32), b"boot")
    part = UploadPart(data, 6, b"e" * 16, 0)
    return {
        upload_row(BUCKET, b"film", upload): opened.encode(),
        upload_row(BUCKET, b"film", done): completed.encode(),
        part_row(BUCKET, upload, 1, VersionTimestamp(1000, 0, VersionId(b"s" * 16))): part.encode(),
        part_row(BUCKET, upload, 2, VersionTimestamp(1000, 0, VersionId(b"t" * 16))): b"",
        pending_row(BUCKET, data): Pending.done(b"film").encode(),
        pending_row(BUCKET, DataId(b"v" * 16)): writing.encode(),
    }


def here(block: BlockHash) -> BlockPresence:
    return BlockPresence.HERE


def check(rows: Values, **unknown: frozenset[bytes]) -> tuple[RowCheckResult, Findings]:
    findings = Findings()
    return check_rows(DictRows(rows, **unknown), here, NOW_US, findings), findings


def told(findings: Findings) -> set[tuple[str, str]]:
    return {(finding.check, finding.where) for finding in findings.reported}


def test_sound_rows_are_sound() -> None:
    checked, findings = check(sound_rows())
    assert findings.sound and not findings.reported
    assert checked.rows["object"] == 4 and checked.newest_stamp == 1000
    assert not checked.counters and not checked.wanted


def test_each_row_that_an_object_needs_is_missed() -> None:
    needed = 0
    for key in sound_rows():
        rows = sound_rows()
        del rows[key]
        _, findings = check(rows)
        if key[0] in (Table.INLINE, Table.PAGE, Table.PART_LIST, Table.BLOCK_REF):
            needed += 1
            assert not findings.sound
            assert all(where.startswith("photos/") for _, where in told(findings)), told(findings)
    assert needed == 10


@given(st.integers(0, 1 << 20), st.integers(0, 7))
def test_a_spoilt_row_is_told_and_never_stops_the_check(place: int, bit: int) -> None:
    rows = sound_rows()
    full = sorted(key for key, value in rows.items() if value)
    key = full[place % len(full)]
    value = bytearray(rows[key])
    value[place // len(full) % len(value)] ^= 1 << bit
    rows[key] = bytes(value)
    checked, _ = check(rows)
    assert sum(checked.rows.values()) == len(rows)


def test_what_can_t_be_read_is_told_by_name() -> None:
    for key, where in (
        (inline_row(BUCKET, VersionId(b"1" * 16)), "photos/small"),
        (page_row(BUCKET, DataId(b"q" * 16), end=5), "photos/parts"),
    ):
        _, findings = check(sound_rows(), unknown=frozenset({key}))
        assert told(findings) == {("object", where)}


def test_a_block_is_told_and_asked_for_where_this_node_keeps_it() -> None:
    block = BlockHash(b"x" * 32)
    for place, wanted in (
        (BlockPresence.MISSING, [block]),
        (BlockPresence.CORRUPT, [block]),
        (BlockPresence.ELSEWHERE, []),
    ):
        findings = Findings()

        def place_of(asked: BlockHash, place: BlockPresence = place) -> BlockPresence:
            return place if asked == block else BlockPresence.HERE

        checked = check_rows(DictRows(sound_rows()), place_of, NOW_US, findings)
        assert checked.wanted == wanted
        names = {("block", "photos/big"), ("block", "photos/parts")} if wanted else set()
        assert told(findings) == names


def test_a_wrong_counter_is_told_and_put_right() -> None:
    rows = sound_rows()
    rows[counter_row(BUCKET)] = Counters(
        3, 44, uploads=2, parts=1, part_bytes=0, pending=0
    ).encode()
    checked, findings = check(rows)
    (finding,) = findings.reported
    assert (finding.check, finding.where) == ("counter", "bucket photos")
    assert finding.text == (
        "its counters say 2 uploads, there are 1; 0 part bytes, there are 6; 0 pending, there are 1"
    )
    rows |= checked.counters
    assert rows == sound_rows() and check(rows)[1].sound


def test_a_wrong_counter_of_k2v_items_is_told_and_put_right() -> None:
    item = Item().with_write(7, 1, b"value", {})
    prefix = k2v_prefix(BUCKET, b"room")
    rows = sound_rows() | {prefix + b"one": item.encode(), prefix + b"two": item.encode()}
    checked, findings = check(rows)
    assert told(findings) == {("counter", "photos/room")}
    assert checked.counters == [(k2v_counter_row(prefix), Counts(2, 0, 2, 10).encode())]
    rows |= checked.counters
    assert check(rows)[1].sound


def test_a_stamp_of_the_future_is_told() -> None:
    rows = sound_rows()
    rows |= [version_row(b"late", b"9", VersionKind.DELETE_MARKER, 0, clock=NOW_US + 7_200_000_000)]
    assert told(check(rows)[1]) == {("clock", "the clock")}


def test_a_row_of_a_newer_program_is_told_as_such() -> None:
    rows = sound_rows()
    key, _ = version_row(b"new", b"8", VersionKind.INLINE, 1)
    rows[key] = b"\x92\x7f\x00"
    (finding,) = check(rows)[1].reported
    assert finding.check == "row" and "format 127" in finding.text


def test_findings_are_bounded_but_all_counted() -> None:
    findings = Findings()
    for number in range(3000):
        findings.note("block file", str(number), "it is unused")
    findings.damage("log", "there", "torn")
    assert len(findings.reported) == 1001 and not findings.sound
    assert findings.counts["block file", "note"] == 3000
