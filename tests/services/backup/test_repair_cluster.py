"""The repair of a cluster's nodes from a backup that only one of them has."""

import asyncio

import pytest

from garage_lite.core.cluster.block import backups
from garage_lite.core.health.losses import LossKind
from garage_lite.core.text.message import code_of
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.services.backup.files.job import NodeFileRestore
from garage_lite.services.backup.files.request import FileRequest
from garage_lite.services.backup.service import BackupService
from tests.services.backup.cluster_world import change_objects, host_of, started
from tests.services.backup.file_jobs import jobs_of
from tests.services.backup.packs import damage
from tests.services.backup.round_trip import simulated
from tests.services.backup.schedules import DAY, run_all
from tests.services.backup.world import FOLDER, Running, content
from tests.support.objects import get

PHOTOS = {f"p{number}": content(number, 3) for number in range(8)}


async def serve_backups(machine) -> BackupService:
    async def work(node):
        running = machine.backups = Running(host_of(machine), node)
        running.task = asyncio.create_task(running.service.run_schedule())
        return running.service

    return await machine.run(work)


async def backed_up(copies):
    cluster = await started(copies=copies)
    first = cluster.nodes[0]
    await change_objects(first, **PHOTOS)
    service = await serve_backups(first)
    await first.run(lambda _: service.set_schedule(FOLDER, 300 * DAY))
    await first.run(lambda _: run_all(service))
    await change_objects(first, new=content(99, 12))
    await asyncio.sleep(30)
    return cluster


def remove_packs(*machines):
    for machine in machines:
        for path in [each for each in machine.files.paths() if "/node/data/packs/" in each]:
            machine.files.remove(path)


async def check_presence(*machines):
    async def work(node):
        node.workers.check_presence()

    for machine in machines:
        await machine.run(work)


def status(machine):
    return machine.running.workers.resync.repair


def lost(machine):
    loss = machine.running.losses.get(LossKind.MISSING_BLOCKS)
    return loss and loss.objects


async def check_photos(machine):
    for key, data in PHOTOS.items():
        assert await machine.run(get, "photos", key) == data


@pytest.mark.parametrize("copies", [1, 2, 3])
@simulated
async def test_every_node_gets_its_blocks_and_only_the_rest_is_ever_called_lost(copies):
    cluster, named = await backed_up(copies), set()
    remove_packs(*cluster.nodes)
    await check_presence(*cluster.nodes)
    for _ in range(600):
        await asyncio.sleep(0.2)
        named.update(name for machine in cluster.nodes for name in lost(machine) or ())
    assert named == {"photos/new"}
    assert not any(status(machine).is_pending for machine in cluster.nodes)
    await check_photos(cluster.nodes[2])


@simulated
async def test_what_a_peer_has_is_not_read_from_the_backup():
    cluster = await backed_up(3)
    cluster.nodes[0].backups.host.unplug()
    remove_packs(cluster.nodes[1])
    await check_presence(cluster.nodes[1])
    for _ in range(300):
        await asyncio.sleep(0.2)
        assert not status(cluster.nodes[1])
    assert not list(cluster.nodes[1].running.workers.store.marked_lost())


@simulated
async def test_nothing_is_called_lost_while_the_node_with_the_backup_is_off():
    cluster = await backed_up(1)
    first, second, _ = cluster.nodes
    first.kill(power=True, keep=1.0)
    remove_packs(second)
    await check_presence(second)
    await asyncio.sleep(300)
    assert status(second) and code_of(status(second).obstacle) == "repair.node_down"
    assert not lost(second)
    await first.start()
    await serve_backups(first)
    await cluster.until(lambda: not status(second).is_pending, 60)
    await check_photos(second)


@simulated
async def test_a_link_that_breaks_only_interrupts_the_repair(monkeypatch):
    cluster, content_of, cuts = await backed_up(1), backups._content, []

    def cut_once(blocks):
        if not cuts:
            cuts.append(cluster.isolate([0]))
        return content_of(blocks)

    monkeypatch.setattr(backups, "_content", cut_once)
    remove_packs(cluster.nodes[1])
    await check_presence(cluster.nodes[1])
    await cluster.until(lambda: cuts and status(cluster.nodes[1]).obstacle, 600)
    await cluster.mend()
    await cluster.until(lambda: not status(cluster.nodes[1]).is_pending, 600)
    await check_photos(cluster.nodes[1])


@pytest.mark.parametrize("fault", ["missing", "corrupt"])
@simulated
async def test_a_file_restore_repairs_the_other_nodes(fault):
    cluster = await backed_up(1)
    first = cluster.nodes[0]
    if fault == "missing":
        remove_packs(*cluster.nodes)
    for data in PHOTOS.values() if fault == "corrupt" else ():
        for host in map(host_of, cluster.nodes):
            if any(data[:64] in each for each in host.contents("/node/data/packs").values()):
                damage(host, data, "/node/data")

    async def restore(node):
        jobs, bucket = await jobs_of(first.backups), await node.catalog.find("photos")
        before = await node.objects.head(bucket.id, b"p1")
        request = FileRequest(FOLDER, None, "photos", "", False, fault == "corrupt")
        job = NodeFileRestore(first.backups.service, jobs.services, bucket.id, request)
        report = jobs.start(job)
        await job.job.wait()
        assert await node.objects.head(bucket.id, b"p1") == before
        return report

    report = await first.run(restore)
    assert (report.state, report.unchanged, report.failed) == (JobState.FINISHED, 0, 0)
    assert report.tallies["restored"].count == len(PHOTOS)
    await check_photos(first)
