"""Buckets that the owner leaves out of a destination."""

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.health.backups import BackupRecord, GoodBackup, ScheduleOptions
from garage_lite.core.health.losses import LossKind
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.services.backup.files.browsing import list_folder
from garage_lite.services.backup.files.export_source import backup_source
from garage_lite.services.backup.left_out import BucketChanges, Named, choose, left_out_of
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.export.source import ExportFailed
from tests.services.backup.round_trip import simulated
from tests.services.backup.schedules import run_all, serving
from tests.services.backup.world import FOLDER, LOCATION, SimHost, content
from tests.support.objects import put

OTHER = "/usb/other"
FILMS = BucketChanges(["films"])
BUCKETS = [Named(b"a" * 32, ["one"], ["x"]), Named(b"b" * 32, [], ["x", "mine"])]


async def add_bucket(node, name):
    await node.node.buckets.create(global_alias=name)
    bucket = node.node.catalog.resolve(name)
    await put(node.node, bucket, b"film", content(name))
    return bucket.id


async def newest(host, path=FOLDER):
    generation = (await host.root(path)).generations[0]
    return generation.summary.objects, list(left_out_of(generation).values())


def test_buckets_are_chosen_by_name_or_id():
    assert choose(BUCKETS, [b"gone"], BucketChanges(["mine"])) == {b"b" * 32: "x"}
    assert choose(BUCKETS, [b"a" * 32], BucketChanges((), ["61" * 8])) == {}
    for changes in (["x"], []), (["61"], []), ([], ["two"]), (["one"], ["one"]), ([""], []):
        with pytest.raises(InvalidArgument):
            choose(BUCKETS, (), BucketChanges(*changes))


def test_a_bucket_is_in_no_backup_until_a_destination_that_wants_it_has_it():
    record = BackupRecord().succeeded(GoodBackup(1, "/a", 1, 1, (b"x",)))
    assert BackupRecord.load(record.rows().get).in_no_backup() == {b"x"}
    record = record.scheduled("/a", 60, 0).scheduled("/b", 60, 0).changed("/a", left_out=(b"x",))
    assert record.in_no_backup() == {b"x"}
    record = record.succeeded(GoodBackup(2, "/b", 1, 1, (b"x",)))
    assert BackupRecord.load(record.rows().get).in_no_backup() == {b"x"}
    assert record.succeeded(GoodBackup(3, "/b", 1, 1)).in_no_backup() == set()


@pytest.mark.tier("medium")
@simulated
async def test_the_schedule_keeps_its_choice_through_renames_and_commands():
    host = SimHost()
    async with serving(host) as (node, service):
        await node.put(a=content(1))
        films = await add_bucket(node, "films")
        with pytest.raises(InvalidArgument, match='no bucket "flims"'):
            await service.set_schedule(FOLDER, None, False, ScheduleOptions(leave_out=("flims",)))
        with pytest.raises(InvalidArgument, match='no bucket "flims"'):
            await node.back_up(buckets=BucketChanges(["flims"]))
        assert not host.files.exists(FOLDER)
        await service.set_schedule(FOLDER, None, False, ScheduleOptions(leave_out=("films",)))
        await run_all(service)
        assert (await newest(host), service.record.in_no_backup()) == ((1, ["films"]), {films})
        await node.node.buckets.add_alias(films, "videos")
        await node.node.buckets.remove_alias(films, "films")
        await add_bucket(node, "films")
        await node.back_up()
        assert await newest(host) == (2, ["videos"])
        async with open_repository(host, LOCATION) as repository:
            generation = repository.root.generations[0]
            with pytest.raises(ExportFailed, match="videos was left out"):
                await list_folder(repository, generation, "videos", b"")
            with pytest.raises(ExportFailed, match="videos was left out"):
                await backup_source(repository, generation, "videos", ClusterKeys()).__aenter__()
        await node.back_up(buckets=BucketChanges((), ["videos"]))
        await run_all(service)
        assert await newest(host) == (2, ["videos"])
        await service.set_schedule(FOLDER, None, False, ScheduleOptions(include=("videos",)))
        assert service.record.in_no_backup() == {films}
        await run_all(service)
        assert (await newest(host), service.record.in_no_backup()) == ((3, []), set())


@pytest.mark.tier("medium")
@simulated
async def test_a_restored_node_does_not_replace_a_bucket_that_it_lacks():
    host = SimHost()
    async with host.running() as node:
        await node.put(a=content(1))
        await add_bucket(node, "films")
        await node.back_up(path=OTHER)
        await node.back_up(buckets=FILMS)
    other = host.new_machine()
    assert any("now empty: films" in note for note in (await other.restore()).plan.notes)
    async with other.running() as node:
        assert (await node.back_up()).generation.is_complete
        assert await newest(other) == (1, ["films"])
        before = other.contents(OTHER)
        for _ in range(2):
            with pytest.raises(BackupFailed, match="left empty: films"):
                await node.back_up(path=OTHER)
        assert (other.contents(OTHER), len(node.node.losses.open)) == (before, 1)
        await node.node.workers.losses.accept(set(LossKind))
        assert (await node.back_up(path=OTHER)).generation.is_complete
