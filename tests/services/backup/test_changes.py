"""A run stages only what has changed, and gives the same generation as one that stages all."""

import asyncio
import contextlib
import random
from dataclasses import replace

import pytest

from garage_lite.core.errors import CallerError
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.rowkeys import Table
from garage_lite.services.backup.contents import BUCKET_TABLES
from garage_lite.services.backup.create import copying
from garage_lite.services.backup.create import run as create
from garage_lite.services.backup.create.staging import Staging
from garage_lite.services.backup.left_out import BucketChanges
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository import keys, pack, tables
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.repository.pack import Kind
from garage_lite.services.backup.sources import source
from tests.services.backup import cluster_world
from tests.services.backup.packs import Offsite, pack_with
from tests.services.backup.round_trip import restored, simulated
from tests.services.backup.varied_data import MEDIUM, complete, upload_part_twice, write_varied
from tests.services.backup.world import BLOCK_BYTES, FOLDER, LOCATION, SimHost, content, ignore
from tests.support.objects import get_or_none, put


@pytest.fixture
def staged(monkeypatch):
    """The keys of the versions that runs have staged."""
    found, add = [], Staging.add

    def counting(self, rows):
        found.extend(key for key, _ in rows if key[0] == Table.OBJECT)
        add(self, rows)

    monkeypatch.setattr(Staging, "add", counting)
    return found


@pytest.fixture
def small_chunks(monkeypatch):
    monkeypatch.setattr(tables, "CHUNK_BYTES", 600)
    monkeypatch.setattr(source, "PAGE_ROWS", 3)


def cached(node, address=FOLDER, **options):
    return Location(address, cache=node.service.caches, **options)


async def newest(host, location):
    """Return the totals of the newest generation, and the rows of its buckets."""
    async with open_repository(host, location) as repository:
        generation, blobs = repository.root.generations[0], repository.blobs
        found = await tables.read_tables(blobs, generation.manifest)
        rows = [
            row
            for table, chunks in found.items()
            async for batch in tables.scan(blobs, chunks)
            for row in batch
        ]
    size = sum(len(k) + (len(v) if isinstance(v, bytes) else v[1]) for k, v in rows)
    assert generation.is_complete and generation.metadata_bytes == size
    totals = replace(generation.summary, made_ms=0, run=0), generation.block_bytes
    return totals, [row for row in rows if row[0][0] in BUCKET_TABLES]


async def change_something(node, chance, uploads):
    name, key = chance.choice(("files", "history")), f"k{chance.randrange(12)}"
    bucket, kind = await node.catalog.find(name), chance.randrange(10)
    data = chance.choice((b"", b"tiny", MEDIUM, content(chance.randrange(6), chance.randrange(4))))
    with contextlib.suppress(CallerError):  # The key may not exist.
        if kind < 4:
            await put(node, name, key, data)
        elif kind == 4:
            await node.objects.delete(bucket, key.encode())
        elif kind == 5 and (versions := (await node.listing.versions(bucket.id)).entries):
            await node.objects.delete(bucket, (v := chance.choice(versions)).key, v.version_id)
        elif kind == 6:
            tags = [["number", str(chance.random())]]
            await node.objects.set_attribute(bucket.id, key.encode(), None, "tags", tags)
        elif kind == 7:
            uploads.append(
                (key.encode(), *await upload_part_twice(node, key.encode(), data + b"."))
            )
        elif kind == 8 and uploads:
            await complete(node, *uploads.pop(0))
        elif name == "history":
            state = chance.choice((Versioning.ENABLED, Versioning.SUSPENDED))
            await node.buckets.set_versioning(bucket.id, state)


def seeds(count):
    first, others = pytest.mark.tier("medium"), pytest.mark.tier("slow")
    return [pytest.param(seed, marks=others if seed else first) for seed in range(count)]


@pytest.mark.parametrize("seed", seeds(12))
@simulated
async def test_random_changes_give_the_generation_of_a_full_run(seed, small_chunks, caplog):
    host, chance, uploads = SimHost(), random.Random(seed), []
    caplog.set_level("INFO", create.__name__)
    async with host.running() as node:
        await write_varied(node.node)
        for step in range(8 if seed else 4):
            for _ in range(chance.choice((0, 2, 8, 25))):
                await change_something(node.node, chance, uploads)
            await asyncio.sleep(chance.choice((0, 0, 1500 if seed else 1)))
            buckets = BucketChanges(["history"]) if step == 2 else BucketChanges((), ["history"])
            await node.back_up(path=cached(node), buckets=buckets)
            await node.back_up(path=f"/usb/{step}", buckets=buckets)
            assert await newest(host, LOCATION) == await newest(host, Location(f"/usb/{step}"))
        assert not (await host.verify()).damage.count
    assert "can't build on" not in caplog.text


@pytest.mark.parametrize("seed", seeds(6))
@simulated
async def test_a_cluster_that_changes_during_a_run_loses_nothing(seed, small_chunks):
    cluster, chance, uploads = await cluster_world.started(), random.Random(seed), []
    one, other = cluster.nodes[:2]
    await other.run(write_varied)

    async def change():
        for _ in range(6):
            await other.run(lambda node: change_something(node, chance, uploads))

    await cluster_world.back_up(one)
    for moment in (Table.OBJECT, Table.K2V_ITEM):
        await change()
        assert (await cluster_world.back_up(one, {moment: change})).generation.is_complete
        await newest(cluster_world.host_of(one), LOCATION)
    await cluster_world.back_up(one)
    await cluster_world.back_up(other)
    found = [await newest(cluster_world.host_of(each), LOCATION) for each in (one, other)]
    assert found[0] == found[1]


@simulated
async def test_a_run_stages_only_changes_and_receives_little(staged, monkeypatch):
    monkeypatch.setattr(keys, "KDF_KIB", 8)
    host, friend = SimHost(), Offsite()
    async with host.running() as node:
        location = cached(node, friend.address, passphrase="p", connect=friend.connect)
        await node.put(**{f"k{number}": content(number, 1) for number in range(5)})
        await node.back_up(path=location)
        await node.put(k1=b"new")
        staged.clear()
        friend.read_bytes.clear()
        await node.back_up(path=location)
        assert len(staged) == 1
        assert (await node.back_up(path=location)).generation.summary.objects == 5
        assert len(staged) == 1 and not any("/" in name for name in friend.read_bytes)


@pytest.mark.parametrize("has_cache", [True, False])
@simulated
async def test_a_run_without_change_sends_a_lost_pack_again(has_cache):
    host = SimHost()
    async with host.running() as node:
        location = cached(node) if has_cache else LOCATION
        await node.put(a=content(1))
        await node.back_up(path=location)
        host.files.remove(pack_with(host, content(1)))
        assert (await node.back_up(path=location)).copied_blocks == 2
    assert await restored(host) == {"a": content(1)}


@simulated
async def test_a_pack_that_is_lost_during_a_long_run_is_sent_again():
    host = SimHost()
    async with host.running() as node:
        await node.put(a=content(1))
        await node.back_up(path=cached(node))
        await node.put(b=content(2, 60))
        lost = [pack_with(host, content(1))]

        def lose(progress):
            if progress.phase == "blocks" and lost:
                host.files.remove(lost.pop())

        assert (await node.back_up(lose, cached(node))).generation.is_complete
    assert not (await host.verify()).damage.count


@simulated
async def test_small_objects_are_stored_in_the_order_of_their_keys():
    host, objects = SimHost(), {f"k{number}": content(number)[:500] for number in range(9)}
    async with host.running() as node:
        await node.put(**dict(reversed(objects.items())))
        await node.back_up()
    assert b"".join(objects.values()) in host.read(pack_with(host, objects["k0"]))


@pytest.mark.tier("medium")
@simulated
async def test_what_a_first_backup_has_sent_is_indexed_and_can_be_restored(monkeypatch):
    monkeypatch.setitem(pack.TARGET_BYTES, Kind.DATA, 2 * BLOCK_BYTES)
    monkeypatch.setattr(copying, "BATCH_BLOCKS", 1)
    host, objects = SimHost(), {f"k{number:02}": content(number) for number in range(20)}
    seen = []

    def interrupt(progress):
        seen.extend([progress] * (progress.phase == "blocks"))
        if seen and progress.done >= seen[0].done + 30:
            raise BackupFailed("the link is down")

    async with host.running() as node:
        await node.put(**objects)
        for attempt in range(2):
            seen.clear()
            with pytest.raises(BackupFailed, match="link"):
                await node.back_up(interrupt, cached(node))
            await node.put(
                **{f"later{attempt}{n}": content(100 * attempt + n + 50) for n in range(20)}
            )
            (checkpoint,) = (await host.root()).generations
            assert checkpoint.is_checkpoint and not checkpoint.is_complete
            if not attempt:
                assert len(host.contents(f"{FOLDER}/indexes")) >= 2
                assert 40 * BLOCK_BYTES <= seen[-1].total_size < 50 * BLOCK_BYTES
                other = host.new_machine()
        created = await node.back_up(ignore, cached(node))
    assert [each.is_complete for each in created.root.generations] == [True]
    assert created.copied_blocks < 70 and not (await host.verify()).damage.count
    await other.restore(partial=True)
    async with other.running() as node:
        bucket = await node.bucket()
        for key in list(objects)[:12]:
            assert await get_or_none(node.node, bucket, key.encode()) == objects[key]
