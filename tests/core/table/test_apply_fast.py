"""Tests that the fast path for a write that leaves one row gives the same record as the full
path.
"""

from __future__ import annotations

import random
from itertools import product
from typing import Any
from unittest.mock import patch

import pytest

from garage_lite.core.block.pack_format import Location, PackRecord
from garage_lite.core.disk.pack.index import set_location
from garage_lite.core.ids import BlockHash, BucketId, DataId, NodeId, VersionId
from garage_lite.core.model.block_lists import (
    BlockEntry,
    BlockRef,
    Pending,
    PendingState,
    encode_page,
)
from garage_lite.core.model.objects import ObjectMeta, ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import (
    Table,
    VersionTimestamp,
    block_ref_row,
    inline_row,
    local_row,
    object_prefix,
    object_row,
    page_row,
    pending_row,
)
from garage_lite.core.table.apply import try_fast_path
from garage_lite.core.table.schema import Update
from garage_lite.core.table.version_history import VersionHistory
from garage_lite.core.table.write_batch import WriteBatch
from tests.core.table.views import DictView

PREFIX = object_prefix(BucketId(bytes(32)), b"key")
ONE, OTHER = VersionId(b"1" * 16), VersionId(b"2" * 16)
OLD = VersionTimestamp(5, 0, ONE)


def rows(stamp: VersionTimestamp, other: VersionTimestamp) -> list[Update]:
    marks: list[dict[str, Any]] = [
        {},
        {"quorum_confirmed": True},
        {"removed": True},
        {"replaces": other},
    ]
    marks.append({"removed": True, "aborted": True})
    versions = [
        ObjectVersion(stamp, kind, 1, kind * stamp.clock, supersedes=floor, **more)
        for kind, floor, more in product(VersionKind, (Supersedes.NULL, Supersedes.ALL), marks)
    ]
    return [Update(object_row(PREFIX, stamp), version.encode()) for version in versions]


@pytest.mark.parametrize("alone", [True, False])
@pytest.mark.parametrize(
    "stamp",
    [VersionTimestamp(7, 0, OTHER), VersionTimestamp(7, 0, ONE), VersionTimestamp(3, 0, OTHER)],
)
@pytest.mark.tier("medium")
def test_both_ways_give_one_record(stamp: VersionTimestamp, alone: bool) -> None:
    news = rows(stamp, OLD)
    for old in rows(OLD, stamp):
        view = DictView()
        view.apply([old], alone=alone)
        assert_alike(view, [[new] for new in news], alone)


def assert_alike(view: DictView, writes: list[list[Update]], alone: bool) -> None:
    short = [dict(view.plan(write, alone=alone)) for write in writes]
    with (
        patch("garage_lite.core.table.apply.try_fast_path", lambda *_: False),
        patch.object(VersionHistory, "is_empty", False),
    ):
        assert short == [dict(view.plan(write, alone=alone)) for write in writes]


def some_version(chance: random.Random, clock: int) -> list[Update]:
    """Return a random version of one of a few keys, with its inline data."""
    bucket = BucketId(bytes([chance.random() < 0.1]) * 32)
    stamp = VersionTimestamp(
        clock + chance.choice((0, 0, 0, 9)), 0, VersionId(chance.randbytes(16))
    )
    (kind,) = chance.choices(list(VersionKind), (5, 10, 1, 1))
    # A version with an id stays for good, and keeps later writes of its key off the fast path.
    name = chance.randrange(12)
    (floor,) = chance.choices(list(Supersedes), (4 * (name == 0), 1, 12))
    meta = ObjectMeta(chance.choice(((), (("content-type", "text/plain"),))))
    ballot = (1, b"\xc0\xc0") if chance.random() < 0.05 else None
    version = ObjectVersion(
        stamp, kind, 1, kind * clock, null=bool(floor), supersedes=floor, meta=meta, ballot=ballot
    )
    row = object_row(object_prefix(bucket, b"%d" % name), stamp)
    inline = [Update(inline_row(bucket, stamp.id), b"bytes")] if kind is VersionKind.INLINE else []
    return [Update(row, version.encode()), *inline]


@pytest.mark.tier("medium")
@pytest.mark.parametrize("alone", [True, False])
def test_both_ways_agree_on_writes_of_several_keys_and_on_their_repetition(alone: bool) -> None:
    chance, view, plain = random.Random(1), DictView(), 0
    for clock in range(600):
        write = [row for _ in range(chance.randint(1, 3)) for row in some_version(chance, clock)]
        plain += try_fast_path(WriteBatch(view, 1, alone), write)
        for _ in range(2):
            assert_alike(view, [write], alone)
            view.apply(write, alone=alone)
    assert 100 < plain < 500, "each way was taken often"


@pytest.mark.parametrize("value", [b"stamp", b""])
def test_a_row_of_this_node_leaves_a_write_plain(value: bytes) -> None:
    write = [rows(OLD, OLD)[0], Update(local_row(Table.NODE, b"newest stamp"), value)]
    assert try_fast_path(WriteBatch(DictView(), 1, True), write)
    assert_alike(DictView(), [write, write[1:], write[::-1]], alone=True)


def rows_of_one_block(chance: random.Random, clock: int) -> list[Update]:
    """Return the rows of an object of one block, a few of which say that it was given up."""
    bucket, data = BucketId(bytes(32)), DataId(chance.randbytes(16))
    block, stamp = BlockHash(bytes([chance.randrange(9)]) * 32), VersionTimestamp(clock, 0, data)
    version = ObjectVersion(
        stamp, VersionKind.BLOCKS, 1, clock, null=True, supersedes=Supersedes.ALL
    )
    states = chance.choices(list(PendingState), (12, 1, 1, 1), k=chance.randrange(3))
    page = encode_page([BlockEntry(clock, block)]) if chance.random() < 0.95 else b""
    return [
        *(
            Update(pending_row(bucket, data), Pending(each, 9, NodeId(bytes(32)), b"boot").encode())
            for each in states
        ),
        Update(page_row(bucket, data, end=clock), page),
        Update(block_ref_row(block, data), BlockRef(bucket, chance.random() < 0.05).encode()),
        set_location(PackRecord(block, Location(bytes(8), clock, clock, False))),
        Update(
            object_row(object_prefix(bucket, b"%d" % chance.randrange(300)), stamp),
            version.encode(),
        ),
    ]


@pytest.mark.tier("medium")
@pytest.mark.parametrize("alone", [True, False])
def test_both_ways_agree_on_the_rows_of_blocks_in_any_order(alone: bool) -> None:
    chance, view, plain = random.Random(1), DictView(), 0
    for clock in range(1, 240, 2):
        rows = [*rows_of_one_block(chance, clock), *rows_of_one_block(chance, clock + 1)]
        if chance.random() < 0.5:
            chance.shuffle(rows)
        cut = chance.randrange(len(rows))
        for write in (rows[:cut], rows[cut:], rows):
            plain += try_fast_path(WriteBatch(view, 1, alone), write)
            assert_alike(view, [write], alone)
            view.apply(write, alone=alone)
    assert 50 < plain < 200, "each way was taken often"
