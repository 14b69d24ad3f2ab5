"""Tests of delimited listings on real replicas: one request per page, and no missing entries."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from garage_lite.core.cluster.table.messages import read_gaps
from garage_lite.core.cluster.table.service import ReadOp
from garage_lite.core.errors import InvalidArgument, StorageFailed
from garage_lite.core.model.objects import VersionKind
from garage_lite.core.model.rowkeys import Table, in_bucket, upload_row
from garage_lite.core.model.uploads import Upload, UploadState
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.multipart.listing import list_uploads
from garage_lite.core.table.read_merge import SkippedRange
from garage_lite.core.table.schema import Update
from tests.core.cluster.replicas import Replicas
from tests.core.cluster.rows import BUCKET, ident, simulated, version
from tests.core.cluster.table.registers import PREFIX, leave_undecided


async def folders(w: Replicas, reader: int, delimiter: bytes = b"/") -> list[bytes]:
    page = await Listing(w[reader]).objects(BUCKET, delimiter=delimiter)
    versions = await Listing(w[reader]).versions(BUCKET, delimiter=delimiter)
    assert set(page.prefixes) <= set(versions.prefixes)
    return page.prefixes


@simulated
async def test_many_folders_are_one_question_to_one_other_node() -> None:
    async with Replicas(3) as w:
        rows = [
            version(1, kind=VersionKind.BLOCKS, key=b"%03d/%d" % (folder, number))
            for folder in range(300)
            for number in range(5)
        ]
        for member in w.members:
            await member.plant(*rows)
        with w.taken() as cost:
            page = await Listing(w[1]).objects(BUCKET, delimiter=b"/")
        assert page.prefixes == [b"%03d/" % folder for folder in range(300)]
        assert (cost.round_trips, len(cost.calls)) == (1.0, 1)


@simulated
async def test_a_deletion_that_one_replica_knows_of_counts_and_is_at_a_quorum_then() -> None:
    async with Replicas(3) as w:
        keys = [b"a/1", b"a/2", b"b/1", b"c/1", b"c/2"]
        for member in w.members:
            await member.plant(*[version(1, kind=VersionKind.BLOCKS, key=key) for key in keys])
        gone = [
            version(2, kind=VersionKind.DELETE_MARKER, key=key) for key in (b"a/1", b"b/1", b"c/2")
        ]
        await w.members[1].plant(*gone)
        w.cut(2)
        assert await folders(w, 0) == [b"a/", b"c/"]
        assert [w.members[0].holds(row.key) for row in gone[:2]] == [row.value for row in gone[:2]]


@simulated
async def test_what_is_undecided_is_settled_where_it_may_be_what_lists_a_folder() -> None:
    async with Replicas(3) as w:
        await leave_undecided(w, 7, 0, 1)
        assert await folders(w, 2, b"o") == [b"lo"]


@simulated
async def test_what_is_undecided_in_a_folder_that_is_listed_anyway_stays_so() -> None:
    async with Replicas(3) as w:
        for member in w.members:
            await member.plant(version(1, kind=VersionKind.BLOCKS, key=b"loa"))
        await leave_undecided(w, 7, 0, 1, 2)
        assert await folders(w, 2, b"o") == [b"lo"]
        assert w[1].registers.undecided_registers() == {PREFIX}


@simulated
async def test_what_is_no_fold_is_refused() -> None:
    start = in_bucket(Table.OBJECT, BUCKET)
    async with Replicas(1) as w:
        for fold in ([0, b"", True], [0, b"/"], b"/", [b"", b"/", True]):
            with pytest.raises(InvalidArgument):
                await w[0].rows.read(ReadOp.FOLD, start, start + b"\xff", fold, 10)
        parts = in_bucket(Table.PART, BUCKET)
        with pytest.raises(InvalidArgument):
            await w[0].rows.read(ReadOp.FOLD, parts, parts + b"\xff", [0, b"/", True], 10)


@pytest.mark.parametrize("sent", [[1], [[1]], [[2, 5]], [[-1, 5]], [[0, 0]], [["0", 5]]])
def test_gaps_of_no_row_are_no_answer(sent: list[Any]) -> None:
    assert read_gaps([[1, 3]], [b"one", b"two"]) == (SkippedRange(b"two", 3),)
    with pytest.raises(StorageFailed):
        read_gaps(sent, [b"one", b"two"])


def upload_update(number: int, key: bytes, state: UploadState = UploadState.OPEN) -> Update:
    row = upload_row(BUCKET, key, ident(number))
    return Update(row, Upload(state, number, "GK1").encode())


@simulated
async def test_many_folders_of_uploads_are_one_question_to_one_other_node() -> None:
    async with Replicas(3) as w:
        keys = [b"%03d/%d" % (folder, number) for folder in range(300) for number in range(5)]
        for member in w.members:
            await member.plant(*[upload_update(1, key) for key in keys])
        with w.taken() as cost:
            page = await list_uploads(w[1], BUCKET, b"", b"/", None, 1000)
        assert page.prefixes == [b"%03d/" % folder for folder in range(300)]
        assert (cost.round_trips, len(cost.calls)) == (1.0, 1)


@simulated
async def test_pages_of_uploads_with_folders_are_those_of_a_node_alone() -> None:
    rng = Random(5)
    async with Replicas(3) as w, Replicas(1) as one:
        for number in range(150):
            key = b"".join(rng.choice([b"a", b"b", b"/"]) for _ in range(4))
            ended = upload_update(number, key, UploadState.REMOVED)
            for member in rng.sample(w.members, 2):
                await member.plant(upload_update(number, key))
            await one.members[0].plant(upload_update(number, key))
            if rng.random() < 0.5:
                for member in (*rng.sample(w.members, 2), one.members[0]):
                    await member.plant(ended)
        for limit in (1, 7, 1000):
            for prefix in (b"", b"a", b"b/"):
                after, more = None, True
                while more:
                    here = await list_uploads(one[0], BUCKET, prefix, b"/", after, limit)
                    page = await list_uploads(w[2], BUCKET, prefix, b"/", after, limit)
                    assert page == here
                    after, more = page.next, page.next is not None


@pytest.mark.parametrize("gone", [1, 12])
@simulated
async def test_folders_that_differ_cost_a_few_round_trips_together(gone: int) -> None:
    async with Replicas(3) as w:
        folders_, keys = 50, 20
        rows = [
            version(1, kind=VersionKind.BLOCKS, key=b"%03d/%03d" % (folder, number))
            for folder in range(folders_)
            for number in range(keys)
        ]
        for member in w.members:
            for at in range(0, len(rows), 500):
                await member.plant(*rows[at : at + 500])
        removed = [
            version(2, kind=VersionKind.DELETE_MARKER, key=b"%03d/%03d" % (folder, number))
            for folder in range(1, folders_, 2)
            for number in range(gone)
        ]
        for at in range(0, len(removed), 500):
            await w.members[1].plant(*removed[at : at + 500])
        w.cut(2)
        with w.taken() as cost:
            page = await Listing(w[0]).objects(BUCKET, delimiter=b"/")
        assert page.prefixes == [b"%03d/" % folder for folder in range(folders_)]
        assert cost.round_trips <= 4
