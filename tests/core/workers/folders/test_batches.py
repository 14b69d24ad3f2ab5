"""Tests that jobs on folders share syncs and records, and that a batch keeps each file safe."""

import asyncio
import random
from collections import Counter

import pytest

from garage_lite.core.cluster.table import single_node as single_node_tables
from garage_lite.core.disk import replica
from garage_lite.core.errors import DamagedRow
from garage_lite.core.limits import TRANSACTION_BYTES_MAX
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.store.files.selection import Selection
from garage_lite.core.store.objects.thumbnails import read_thumbnail, store_thumbnail
from garage_lite.core.store.versions import rename_batch
from garage_lite.core.table.schema import Removal
from garage_lite.core.table.write_batch import CASCADE_DELAY_MS
from garage_lite.core.workers.folders import tasks
from tests.core.store.versions.histories import Histories
from tests.core.store.world import pattern
from tests.core.workers.folders import household
from tests.core.workers.folders.household import Household, problems, simulated, single_node
from tests.sim.cases.scripted import BUCKET, ROUND_TRIP, VERSIONED, at, run_on
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run
from tests.support.objects import put
from tests.support.thumbnail_images import jpeg

medium, slow = pytest.mark.tier("medium"), pytest.mark.tier("slow")


async def put_files(h, count, size=3500, folder=b"a/", **options):
    keys = [folder + b"%03d" % number for number in range(count)]
    await asyncio.gather(
        *(put(h.node, h.bucket, key, key.ljust(size, b"."), **options) for key in keys)
    )
    return keys


async def rows(h, table):
    scan = h.node.tables.durable().scan(bytes((table,)), bytes((table + 1,)))
    return {key: value for keys, values in scan for key, value in zip(keys, values, strict=True)}


async def cleaned_up(h):
    """Wait for the cascades, and return the number of live references to each block."""
    await asyncio.sleep(5)
    assert not await rows(h, Table.CASCADE)
    assert not (h.node.tables.single_node and await rows(h, Table.PENDING))
    references = (await rows(h, Table.BLOCK_REF)).items()
    return Counter(rowkeys.block_of(key) for key, v in references if not BlockRef.decode(v).deleted)


def seek_for_each_read(monkeypatch):
    """Let each lookup wait for its turn on a disk that needs 10 ms."""
    disk = asyncio.Lock()

    async def read_off_loop(read, *arguments):
        async with disk:
            await asyncio.sleep(0.01)
        return read(*arguments)

    for module in (replica, single_node_tables):
        monkeypatch.setattr(module, "read_off_loop", read_off_loop)


def records(h, monkeypatch):
    """Return a list that receives the changes of each WAL record."""
    commit, found = h.node.tables.replica._commit, []

    def noted(changes, *others):
        found.append(list(changes))
        return commit(changes, *others)

    monkeypatch.setattr(h.node.tables.replica, "_commit", noted)
    return found


@pytest.mark.parametrize(
    "case",
    [
        pytest.param("rename", marks=medium),
        *(
            pytest.param(each, marks=slow)
            for each in ("cold", "inline", "encrypted", "replace", "away", "copy", "delete")
        ),
    ],
)
def test_ten_files_share_a_sync_and_references_are_sorted(case, monkeypatch):
    async def main():
        async with single_node(SimFiles(), bucket=BUCKET if case == "delete" else VERSIONED) as h:
            size, wal = 100 if case == "inline" else 3500, h.node.tables.replica.durable._wal
            keys = await put_files(h, 128, size, sse_s3=case == "encrypted")
            if case == "replace":
                await put_files(h, 128, folder=b"b/")
            if case == "cold":
                seek_for_each_read(monkeypatch)
            written, syncs, write = records(h, monkeypatch), [], wal.write
            monkeypatch.setattr(wal, "write", lambda entries: syncs.append(1) or write(entries))
            kind, to = case if case in ("copy", "delete") else "move", case == "away" and BUCKET
            job = await h.run(kind, "a/", "b/", to=to, replace=case == "replace")
            await cleaned_up(h)
            # The count of destroyed files is one record, which is no part of the job.
            counts = sum(b"mass-changes:" in each[0].key for each in written)
            assert counts <= (case in ("replace", "delete"))
            assert job.done.files == len(keys) and 0 < len(syncs) - counts <= len(keys) / 10
            for changes in written:
                named = [key for key, *_ in changes if rowkeys.table_of(key) == Table.BLOCK_REF]
                assert named == sorted(named)
            moved = {"b" + key[1:].decode(): key.decode().ljust(size, ".") for key in keys}
            assert case == "delete" or moved.items() <= (await h.files(to)).items()

    run(main(), 1)


@pytest.mark.parametrize(
    "is_encrypted", [pytest.param(False, marks=medium), pytest.param(True, marks=slow)]
)
@simulated
async def test_each_version_and_thumbnail_gets_references_of_its_own(h, is_encrypted):
    keys = Histories(h.node.storage, VERSIONED)
    histories = {b"1": [pattern(9000), b"small", None], b"2": [b"", pattern(5000, seed=1)]}
    histories[b"long"] = [pattern(4000, seed=number) for number in range(6)]
    for name, contents in histories.items():
        await keys.write(b"a/" + name, *contents, sse_s3=is_encrypted)
    await keys.tag(b"a/2", "kept")
    image = jpeg()
    await store_thumbnail(h.node.storage, VERSIONED, b"a/2", await keys.head(b"a/2"), image, 8, 8)
    before = [await keys.seen(b"a/" + name) for name in histories]
    blocks = await cleaned_up(h)
    for source, target in ("ab", "ba"):
        old = await rows(h, Table.PAGE)
        assert not problems(await h.run("move", f"{source}/", f"{target}/"))
        folder = target.encode() + b"/"
        after = await cleaned_up(h)
        assert after.total() == blocks.total() and (is_encrypted or after == blocks)
        assert old.keys().isdisjoint(await rows(h, Table.PAGE))
        assert [await keys.seen(folder + name) for name in histories] == before
        assert await h.keys() == [(folder + name).decode() for name in histories]
        version = await keys.head(folder + b"2")
        assert await read_thumbnail(h.node.storage, VERSIONED.id, folder + b"2", version) == image


@medium
@pytest.mark.parametrize("write", ["put old", "put new", "tag old", "delete old"])
@simulated
async def test_a_write_just_before_the_shared_record_is_not_lost(h, monkeypatch, write):
    await h.put("a/1", "a/2", "a/3")
    keys, original = Histories(h.node.storage, VERSIONED), rename_batch.RenameBatches._write
    actions = {
        "put old": lambda: keys.write(b"a/2", b"late"),
        "put new": lambda: keys.write(b"b/2", b"late"),
        "tag old": lambda: keys.tag(b"a/2", "late"),
        "delete old": lambda: keys.write(b"a/2", None),
    }

    async def late(*arguments):
        if write in actions:
            await actions.pop(write)()
        await original(*arguments)

    monkeypatch.setattr(rename_batch.RenameBatches, "_write", late)
    job = await h.run("move", "a/", "b/")
    assert write not in actions and {"b/1", "b/3"} <= (await h.files()).keys()
    assert problems(job) == ({"a/2": "exists"} if write == "put new" else {})
    assert (await keys.contents(b"a/2"), await keys.contents(b"b/2")) == {
        "put old": ([], [b"a/2", b"late"]),
        "put new": ([b"a/2"], [b"late"]),
        "tag old": ([], [b"a/2"]),
        "delete old": ([], [b"a/2", None]),
    }[write]
    assert bool((await keys.seen(b"b/2"))[-1].tags) == (write == "tag old")


@medium
@pytest.mark.parametrize("kind", ["move", "copy"])
@pytest.mark.parametrize("damage", ["page", "reference"])
@simulated
async def test_one_damaged_file_does_not_fail_its_batch(h, monkeypatch, kind, damage):
    await put_files(h, 5)
    version = await h.node.objects.head(VERSIONED.id, b"a/002")
    (reference,) = (key for key in await rows(h, Table.BLOCK_REF) if key.endswith(version.id))
    store = h.node.tables.replica.durable
    get = store.get

    def damaged(key, **options):
        if key.startswith(rowkeys.block_refs_prefix_of(reference)):
            raise DamagedRow
        return get(key, **options)

    if damage == "page":
        await h.node.tables.write([Removal(rowkeys.page_row(VERSIONED.id, version.id, end=3500))])
    else:
        monkeypatch.setattr(store, "get", damaged)
    job = await h.run(kind, "a/", "b/")
    assert (job.done.files, problems(job)) == (4, {"a/002": "error"})
    assert "a/002" in await h.keys() and "b/002" not in await h.keys()


@slow
def test_long_keys_and_large_headers_fit_into_records(monkeypatch):
    monkeypatch.setattr(household, "LOG_FILE_BYTES", 2 * TRANSACTION_BYTES_MAX)
    old, new, headers = "a" * 1000 + "/", "b" * 1000 + "/", (("x-amz-meta-a", "x" * 2000),)

    async def main():
        async with single_node(SimFiles()) as h:
            for _ in range(3):
                await put_files(h, 64, 3000, old.encode(), headers=headers)
            job = await h.run("move", old, new)
            assert (job.state, job.done.files, len(await h.keys())) == ("finished", 64, 64)

    run(main(), 1)


@medium
@simulated
async def test_large_files_and_long_histories_make_small_batches(h):
    for _ in range(tasks.BATCH_WEIGHT // 32):
        keys = await put_files(h, 12, 10)
    listed = h.request("move", "a/", "b/")
    named = listed._replace(chosen=Selection.of_keys(keys, b"b/"))
    for request in (listed, named):
        task = h.jobs.draft(request).task
        entries, _ = await task.page(tasks.Position())
        assert [len(batch) for batch in task.batches(entries)] == [8, 4]


@slow
@pytest.mark.parametrize("bucket", [VERSIONED, BUCKET], ids=["versioned", "plain"])
def test_a_power_cut_at_every_step_of_a_batch(bucket):
    files = SimFiles()

    async def rename():
        async with single_node(files, bucket=bucket) as h:
            await put_files(h, 3)
            found, first = (await h.files(), await cleaned_up(h)), len(files.journal)
            await h.run("move", "a/", "b/")
            await cleaned_up(h)
            return found, range(first, len(files.journal) + 1)

    async def restart(disk):
        async with single_node(disk, 2, bucket) as h:
            assert sorted((await h.files()).values()) == sorted(contents.values())
            for job in (await h.jobs.load()).records():
                await h.ended(job)
            await h.run("move", "a/", "b/")
            assert await h.files() == {"b" + key[1:]: text for key, text in contents.items()}
            assert await cleaned_up(h) == blocks

    (contents, blocks), points = run(rename(), 1)
    for point in points:
        run(restart(files.crash(random.Random(point), 0.5, point)), 1)


@slow
def test_a_cluster_shares_round_trips_and_cleans_up_on_all_replicas():
    async def rename(node):
        await node.catalog.ensure_fresh()
        h, time = Household(node), asyncio.get_running_loop().time
        await put_files(h, 64)
        before, began = await h.files(), time()
        assert (await h.run("move", "a/", "b/")).done.files == 64
        assert time() - began < 40 * ROUND_TRIP
        assert await h.files() == {"b" + key[1:]: text for key, text in before.items()}

    async def references(node):
        return list((await cleaned_up(Household(node))).values())

    async def test(cluster):
        await at(cluster, 0, rename)
        await asyncio.sleep(CASCADE_DELAY_MS / 1000 + 60)
        for number in range(3):
            assert await at(cluster, number, references) == [1] * 64

    run_on(test)
