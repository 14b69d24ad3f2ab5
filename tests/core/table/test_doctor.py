"""Tests that the doctor accepts valid rows and reports each missing or corrupt row by name."""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.block.resync import lost_rows, resync_rows
from garage_lite.core.crdt import Lww, LwwMap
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
from garage_lite.core.model.buckets import Alias, Bucket, BucketState, Versioning
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.k2v import Counts, Item
from garage_lite.core.model.object_lock.configuration import is_lock_enabled, may_hold_locks
from garage_lite.core.model.object_lock.retention import with_legal_hold
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import (
    CascadeKind,
    Table,
    VersionTimestamp,
    block_of,
    block_ref_row,
    bucket_state_row,
    cascade_row,
    catalog_row,
    counter_row,
    deep_version_row,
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
from garage_lite.core.table import doctor, sound_data
from garage_lite.core.table.doctor import BlockPresence, RowCheckResult, check_rows
from garage_lite.core.table.sound_data import SoundData
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.core.table.tombstones import is_tombstone_row, row_of

BUCKET = BucketId(b"B" * 32)
BUCKET_ROW = catalog_row(Table.BUCKET, BUCKET)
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
        BUCKET_ROW: Bucket(BUCKET, 1, aliases=LwwMap().set("photos", True, 1)).encode(),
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
        page_row(BUCKET, data, end=6): encode_page([BlockEntry(6, BlockHash(b"k" * 32))]),
        block_ref_row(BlockHash(b"k" * 32), data): BlockRef(BUCKET).encode(),
        pending_row(BUCKET, data): Pending.done(b"film").encode(),
        pending_row(BUCKET, DataId(b"v" * 16)): writing.encode(),
    }


def here(block: BlockHash) -> BlockPresence:
    return BlockPresence.HERE


def check(rows: Values, **unknown: frozenset[bytes]) -> tuple[RowCheckResult, Findings]:
    findings = Findings()
    return check_rows(DictRows(rows, **unknown), here, NOW_US, findings), findings


def corrections(rows: Values, place=here, **options) -> dict[bytes, bytes | None]:
    found: dict[bytes, bytes | None] = {}
    check_rows(DictRows(rows), place, NOW_US, Findings(), found.update, **options)
    return found


def repaired(rows: Values, **options) -> Values:
    """Return the corrected rows, and assert that a second run has nothing to correct."""
    merged = rows | corrections(rows, **options)
    after = {key: value for key, value in merged.items() if value is not None}
    assert not corrections(after, **options)
    return after


def told(findings: Findings) -> set[tuple[str, str]]:
    return {(finding.check, finding.where) for finding in findings.reported}


def test_sound_rows_are_sound() -> None:
    checked, findings = check(sound_rows())
    assert findings.sound and not findings.reported
    assert checked.rows["object"] == 4 and checked.newest_stamp == 1000
    assert not corrections(sound_rows())


def test_each_row_that_an_object_needs_is_missed() -> None:
    needed = 0
    for key in sound_rows():
        rows = sound_rows()
        del rows[key]
        _, findings = check(rows)
        if key[0] in (Table.INLINE, Table.PAGE, Table.PART_LIST, Table.BLOCK_REF):
            needed += 1
            assert not findings.sound
            assert all("photos" in where for _, where in told(findings)), told(findings)
    assert needed == 12


@given(st.integers(0, 1 << 20), st.integers(0, 7))
def test_a_damaged_row_is_reported_and_never_stops_the_check(place: int, bit: int) -> None:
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
        queued = [row for each in wanted for row in resync_rows(each, NOW_US)]
        queued += lost_rows(block) if place is BlockPresence.MISSING else []
        assert corrections(sound_rows(), place_of) == dict(queued)
        assert checked.unreadable == (["photos/big", "photos/parts"] if wanted else [])
        names = {("block", "photos/big"), ("block", "photos/parts")} if wanted else set()
        assert told(findings) == names


def test_a_wrong_counter_is_told_and_put_right() -> None:
    rows = sound_rows()
    rows[counter_row(BUCKET)] = Counters(
        3, 44, uploads=2, parts=1, part_bytes=0, pending=0
    ).encode()
    _, findings = check(rows)
    (finding,) = findings.reported
    assert (finding.check, finding.where) == ("counter", "bucket photos")
    assert finding.text == (
        "its counters say 2 uploads, there are 1; 0 part bytes, there are 6; 0 pending, there are 1"
    )
    assert repaired(rows) == sound_rows()


def test_a_wrong_counter_of_k2v_items_is_told_and_put_right() -> None:
    item = Item().with_write(7, 1, b"value", {})
    prefix = k2v_prefix(BUCKET, b"room")
    rows = sound_rows() | {prefix + b"one": item.encode(), prefix + b"two": item.encode()}
    _, findings = check(rows)
    assert told(findings) == {("counter", "photos/room")}
    counter = {k2v_counter_row(prefix): Counts(2, 0, 2, 10).encode()}
    assert repaired(rows) == rows | counter
    assert repaired(sound_rows() | counter) == sound_rows(), "a counter without items"


@pytest.mark.parametrize("has_peers", [False, True])
def test_the_references_of_versions_and_parts_are_rebuilt(has_peers: bool) -> None:
    rows = {key: value for key, value in sound_rows().items() if key[0] != Table.BLOCK_REF}
    assert repaired(rows, has_peers=has_peers) == sound_rows()
    assert not corrections(rows, lambda block: BlockPresence.ELSEWHERE, has_peers=has_peers)


def test_a_deleted_reference_is_revived_only_without_peers() -> None:
    reference = block_ref_row(BlockHash(b"y" * 32), DataId(b"2" * 16))
    rows = sound_rows() | {reference: BlockRef(BUCKET, deleted=True).encode()}
    assert repaired(rows) == sound_rows()
    assert not corrections(rows, has_peers=True)


@pytest.mark.parametrize("data", [b"2", b"q", b"w"])
def test_an_older_pending_row_of_committed_data_is_removed(data: bytes) -> None:
    row = pending_row(BUCKET, DataId(data * 16))
    writing = Pending(PendingState.WRITING, 0, NodeId(b"n" * 32), b"boot")
    assert corrections(sound_rows() | {row: writing.encode()}) == {row: None}


def lagging(rows: Values, place=here, may_lag=lambda partition, data: True) -> set[tuple[str, str]]:
    findings = Findings()
    check_rows(DictRows(rows), place, NOW_US, findings, has_peers=True, may_lag=may_lag)
    return set(findings.counts)


def with_queued_blocks(rows: Values) -> Values:
    blocks = [BlockHash(block_of(key)) for key in rows if key[0] == Table.BLOCK_REF]
    return rows | dict(row for block in blocks for row in resync_rows(block, NOW_US))


def test_a_replica_may_lack_any_row_that_an_object_needs() -> None:
    checks = {Table.INLINE: "object", Table.PART_LIST: "object", Table.BLOCK_REF: "reference"}
    for key in sound_rows():
        if key[0] in checks:
            rows = {other: value for other, value in sound_rows().items() if other != key}
            assert lagging(rows) == {(checks[key[0]], "behind")}


def test_a_replica_may_lack_a_block_unless_it_has_stored_it() -> None:
    rows = with_queued_blocks(sound_rows())
    assert lagging(rows, lambda _: BlockPresence.AWAITED) == {("block", "behind")}
    for presence in (BlockPresence.MISSING, BlockPresence.GONE, BlockPresence.CORRUPT):
        assert lagging(rows, lambda _, at=presence: at) == {("block", "damage")}


def test_a_referenced_block_that_is_not_queued_was_here() -> None:
    assert lagging(sound_rows(), lambda _: BlockPresence.AWAITED) == {("block", "damage")}


def test_the_block_of_a_reference_without_its_object_is_checked() -> None:
    unqueued = {key: value for key, value in sound_rows().items() if key[0] == Table.BLOCK_REF}
    rows = with_queued_blocks(unqueued)
    assert lagging(rows, lambda _: BlockPresence.AWAITED) == {("block", "behind")}
    for presence in (BlockPresence.GONE, BlockPresence.CORRUPT):
        assert lagging(rows, lambda _, at=presence: at) == {("block", "damage")}
    # These may be the references of a write that never finished.
    assert not lagging(rows, lambda _: BlockPresence.MISSING)
    assert not lagging(unqueued, lambda _: BlockPresence.AWAITED)


def test_a_replica_may_have_missed_the_end_of_a_part_and_still_counts_it() -> None:
    writing = Pending(PendingState.WRITING, 0, NodeId(b"n" * 32), b"boot")
    rows = sound_rows() | {pending_row(BUCKET, DataId(b"q" * 16)): writing.encode()}
    assert lagging(rows) == {("derived row", "behind"), ("counter", "damage")}
    counted = Counters.decode(rows[counter_row(BUCKET)]).plus(Counters(pending=1))
    rows[counter_row(BUCKET)] = counted.encode()
    assert lagging(rows) == {("derived row", "behind")}
    assert not corrections(rows, has_peers=True, may_lag=lambda partition, data: True)


def test_a_replica_may_have_missed_a_deletion_even_if_blocks_have_one_copy() -> None:
    def rows_only(partition: int, data: bool) -> bool:
        return not data

    block = BlockHash(b"y" * 32)
    reference = block_ref_row(block, DataId(b"2" * 16))

    def place(asked: BlockHash) -> BlockPresence:
        return BlockPresence.MISSING if asked == block else BlockPresence.HERE

    assert lagging(sound_rows(), place, rows_only) == {("block", "damage")}
    rows = sound_rows() | {
        reference: BlockRef(BUCKET, deleted=True).encode(),
        cascade_row(BUCKET, b"2" * 16, CascadeKind.DATA): b"\x01",
    }
    behind = {(check, "behind") for check in ("block", "reference", "derived row")}
    assert lagging(rows, place, rows_only) == behind


def test_an_older_row_of_a_completed_upload_is_completed_again() -> None:
    row = upload_row(BUCKET, b"parts", VersionId(b"3" * 16))
    rows = repaired(sound_rows() | {row: Upload(UploadState.OPEN, 0, "GK").encode()})
    assert Upload.decode(rows[row]).state is UploadState.COMPLETED
    assert check(rows)[1].sound


def test_only_the_queued_deletions_of_data_in_use_are_canceled(monkeypatch) -> None:
    monkeypatch.setattr(doctor, "WANTED_MAX", 2)

    def cascades(*pairs: tuple[bytes, bytes]) -> Values:
        return {cascade_row(BUCKET, id_ * 16, kind): b"\x01" for id_, kind in pairs}

    harmless = cascades((b"0", CascadeKind.DATA), (b"3", CascadeKind.COMPLETED))
    harmful = cascades(
        (b"2", CascadeKind.DATA),
        (b"q", CascadeKind.DATA),
        (b"3", CascadeKind.PARTS),
        (b"3", CascadeKind.UPLOAD),
    )
    assert repaired(sound_rows() | harmless | harmful) == sound_rows() | harmless


def test_a_part_without_its_block_list_must_be_uploaded_again() -> None:
    rows = sound_rows()
    del rows[page_row(BUCKET, DataId(b"w" * 16), end=6)]
    assert not corrections(rows, has_peers=True)
    after = repaired(rows)
    assert not any(value for key, value in after.items() if key[0] == Table.PART)
    assert check(after)[1].sound


def test_the_indexes_of_old_versions_and_of_the_resync_queue_are_rebuilt() -> None:
    stamps = [VersionTimestamp(1000 - age, 0, VersionId(bytes([age]) * 16)) for age in range(6)]
    prefix = object_prefix(BUCKET, b"often")
    history = {
        object_row(prefix, stamp): ObjectVersion(
            stamp, VersionKind.DELETE_MARKER, 1, null=stamp is stamps[-1]
        ).encode()
        for stamp in stamps
    }
    due, entry = resync_rows(BlockHash(b"x" * 32), 77, 3)
    found = corrections(sound_rows() | history | dict([entry]), has_peers=True)
    assert found == dict([due, entry, (deep_version_row(max(history)), b"\x01")])


def test_all_tombstones_and_nothing_else_are_queued_again() -> None:
    queued = [row_of(key) for key, _ in doctor.tombstone_queue_rows(DictRows(sound_rows()), NOW_US)]
    assert [key[0] for key in queued] == [Table.UPLOAD, Table.PART, Table.PENDING]
    assert all(is_tombstone_row(key, sound_rows()[key]) for key in queued)


def test_a_lost_bucket_gets_its_row_and_a_name_back() -> None:
    alias = catalog_row(Table.ALIAS, b"photos")
    for lost in ([BUCKET_ROW], [alias]):
        rows = {key: value for key, value in sound_rows().items() if key not in lost}
        assert repaired(rows) == sound_rows()
        assert not corrections(rows, has_peers=True)
    rows = {key: value for key, value in sound_rows().items() if key not in (BUCKET_ROW, alias)}
    name = f"recovered-{BUCKET.hex()[:16]}".encode()
    assert Alias.decode(repaired(rows)[catalog_row(Table.ALIAS, name)]).target.value == BUCKET


@pytest.mark.parametrize("is_row_lost", [False, True])
@pytest.mark.parametrize("is_locked", [False, True])
def test_versions_prove_the_versioning_and_lock_of_a_bucket(is_locked, is_row_lost) -> None:
    stamp = VersionTimestamp(5, 0, VersionId(b"v" * 16))
    attributes = with_legal_hold(LwwMap(), True) if is_locked else LwwMap()
    version = ObjectVersion(stamp, VersionKind.DELETE_MARKER, 1, null=False, attributes=attributes)
    rows = sound_rows() | {object_row(object_prefix(BUCKET, b"kept"), stamp): version.encode()}
    if is_row_lost:
        del rows[BUCKET_ROW]
    after = repaired(rows)
    bucket = Bucket.decode(BUCKET, after[BUCKET_ROW])
    assert bucket.versioning.value == Versioning.ENABLED
    assert is_lock_enabled(bucket) == may_hold_locks(bucket) == is_locked
    assert BucketState.decode(after[bucket_state_row(BUCKET)]).versioning == bucket.versioning


def test_a_stamp_of_the_future_is_told() -> None:
    rows = sound_rows()
    rows |= [version_row(b"late", b"9", VersionKind.DELETE_MARKER, 0, clock=NOW_US + 7_200_000_000)]
    assert told(check(rows)[1]) == {("clock", "the clock")}
    assert check(rows)[1].sound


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


# --- reading in order


def outcome(rows: Values, places: dict[bytes, BlockPresence], *, in_order: bool, **options):
    def place(block: BlockHash) -> BlockPresence:
        return places.get(block, BlockPresence.HERE)

    def holds(block: BlockHash) -> bool:
        return place(block) is not BlockPresence.ELSEWHERE

    sound = SoundData(holds, lambda block: place(block) is BlockPresence.HERE) if in_order else None
    findings, added = Findings(), []
    checked = check_rows(
        DictRows(rows), place, NOW_US, findings, added.extend, sound=sound, **options
    )
    return findings.reported, added, checked[:-1]


@pytest.mark.parametrize("has_peers", [False, True])
@pytest.mark.tier("medium")
def test_ordered_passes_find_what_lookups_find(has_peers: bool, monkeypatch) -> None:
    monkeypatch.setattr(sound_data, "SLOTS", 64)
    whole, chance = sound_rows(), random.Random(has_peers)
    writing = Pending(PendingState.WRITING, 0, NodeId(b"n" * 32), b"boot").encode()
    twin = version_row(b"twin", b"2", VersionKind.BLOCKS, 30)
    changes = [(key, value) for key in whole for value in (None, b"", b"\xc1")]
    changes += [
        (key, BlockRef(BUCKET, True).encode()) for key in whole if key[0] == Table.BLOCK_REF
    ]
    changes += [(pending_row(BUCKET, DataId(data * 16)), writing) for data in (b"2", b"p", b"w")]
    changes += [twin, *data_rows(b"2", [(b"y", 26)]).items(), *data_rows(b"p", [(b"z", 4)]).items()]
    cases = [[change] for change in changes] + [chance.sample(changes, 3) for _ in range(60)]
    for case in cases:
        rows = {key: value for key, value in (whole | dict(case)).items() if value is not None}
        for places in (
            {},
            {chance.choice([b"x", b"y", b"z"]) * 32: chance.choice([*BlockPresence])},
        ):
            found = outcome(rows, places, in_order=True, has_peers=has_peers)
            assert found == outcome(rows, places, in_order=False, has_peers=has_peers), case


@pytest.mark.parametrize("has_peers", [False, True])
def test_sound_files_need_no_lookups(has_peers: bool, monkeypatch) -> None:
    rows, asked = {}, []
    for number in range(20):
        name = bytes([number])
        rows |= [version_row(name, name, VersionKind.BLOCKS, 9)]
        rows |= data_rows(name, [(name, 3), (b"x", 3), (b"x", 3)])
    rows |= [version_row(b"small", b"1", VersionKind.INLINE, 5)]
    rows[inline_row(BUCKET, VersionId(b"1" * 16))] = b"hello"
    rows = {key: value for key, value in rows.items() if key not in unfinished_rows()}
    monkeypatch.setattr(DictRows, "get", lambda _, key: asked.append(key))
    monkeypatch.setattr(DictRows, "with_prefix", lambda _, key: asked.append(key))
    outcome(rows, {}, in_order=True, has_peers=has_peers)
    assert not [key for key in asked if key[0] not in (Table.BUCKET, Table.ALIAS)]
