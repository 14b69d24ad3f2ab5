"""Tests that a loss is noticed, deletes nothing, and stays until the owner accepts it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from blake3 import blake3

from garage_lite.core.block.markers import MARKER_NAME, POSITION_NAME
from garage_lite.core.disk.fs.atomic import replace_whole
from garage_lite.core.disk.losses import LOSSES_NAME, record_loss
from garage_lite.core.errors import DiskFull
from garage_lite.core.health.losses import Loss, LossKind
from garage_lite.core.limits import KIB
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.ports import OpenMode
from garage_lite.core.workers.block.repair import BlockCountRepair
from garage_lite.node import Node
from tests.core.block_files import put_files
from tests.core.blocks_on_disk import put_batch
from tests.sim.cases.limited_space import (
    BLOCK,
    content,
    delete,
    fill_to_limit,
    get_numbered,
    limit,
    put_numbered,
)
from tests.sim.cases.losses import (
    META,
    METALOG,
    PAST_DELAYS,
    accept,
    contents,
    go_back,
    on,
    put_all,
    put_back,
    restart,
    simulate,
    start,
    stopped_copy,
)
from tests.sim.cases.scripted import BUCKET
from tests.sim.harness.blocks import DATA, packs, stored_blocks
from tests.sim.harness.cluster import Cluster, SimNode
from tests.sim.harness.disk import PAGE_BYTES
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import fast_forward

OLDER, MISSING = LossKind.OLDER_METADATA, LossKind.MISSING_BLOCKS


def running(sim: SimNode) -> Node:
    assert sim.running is not None
    return sim.running


def kinds(sim: SimNode) -> set[LossKind]:
    return {loss.kind for loss in running(sim).losses.open}


def named(sim: SimNode, kind: LossKind = MISSING) -> set[int]:
    loss = running(sim).losses.get(kind)
    return {int(name.rpartition("/")[2]) for name in loss.objects} if loss else set()


async def snapshot(sim: SimNode) -> dict[str, bytes]:
    return contents(sim.files, await sim.run(lambda node: node.metadata.snapshot("s", "/node/s")))


def as_if_by_the_release(files: SimFiles) -> None:
    for directory in (META, DATA):
        files.remove(f"{directory}/{POSITION_NAME}")


@pytest.mark.tier("standard")
@pytest.mark.parametrize("copy", [snapshot, stopped_copy])
@pytest.mark.parametrize("marks", ["all", "on the data disk", "none"])
def test_older_metadata_is_a_loss(
    copy: Callable[[SimNode], Awaitable[dict[str, bytes]]], marks: str
) -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await put_numbered(sim, 0)
        saved = await copy(sim)
        await put_numbered(sim, 1)
        await sim.stop()
        put_back(sim.files, saved)
        if marks == "none":
            as_if_by_the_release(sim.files)
        elif marks == "on the data disk":
            put_back(sim.files, {}, META)
        await sim.start()
        assert kinds(sim) == {OLDER}
        await restart(sim)
        assert kinds(sim) == {OLDER}
        await sim.stop()
        sim.files.remove(f"{META}/{LOSSES_NAME}")
        await sim.start()
        assert kinds(sim) == {OLDER}
        await accept(sim)
        await restart(sim)
        assert not kinds(sim)

    simulate(test)


@pytest.mark.parametrize("has_marks", [True, False])
@pytest.mark.parametrize("has_packs", [True, False])
def test_new_metadata_beside_old_blocks_is_a_loss(has_marks: bool, has_packs: bool) -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        put = put_batch if has_packs else put_files
        await sim.run(lambda node: put(node.storage.blocks.store.files, [block()], compress=False))
        await sim.stop()
        if not has_marks:
            as_if_by_the_release(sim.files)
        put_back(sim.files, {})
        put_back(sim.files, {}, META)
        replace_whole(sim.files, DATA, MARKER_NAME, b"")
        await cluster.start()
        await asyncio.sleep(5)
        assert [(loss.kind, loss.is_final) for loss in running(sim).losses.open] == [(OLDER, True)]

    def block() -> tuple[Any, list[bytes]]:
        return blake3(content(0, KIB)).digest(), [content(0, KIB)]

    simulate(test)


@pytest.mark.parametrize("power", [False, True])
@pytest.mark.parametrize("delay", [0.0001, 0.001, 0.01, 0.02])
def test_a_crash_during_uploads_is_no_loss(power: bool, delay: float) -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        for round_ in range(3):
            uploads = asyncio.ensure_future(put_all(sim, range(100 * round_, 999), 20 * BLOCK))
            await asyncio.sleep(delay)
            sim.kill(power=power)
            await asyncio.gather(uploads, return_exceptions=True)
            await start(sim, 3)
            assert not kinds(sim)

    simulate(test)


def test_marks_that_are_out_of_date_or_damaged_are_no_loss() -> None:
    """An older release leaves the marks as they were."""

    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await sim.stop()
        marks = {at: contents(sim.files, at)[POSITION_NAME] for at in (META, DATA)}
        for mark in (None, b"", b"\xff" * 29):
            await start(sim, 1)
            assert not kinds(sim)
            await put_numbered(sim, sim.boots)
            await sim.stop()
            for directory, old in marks.items():
                replace_whole(sim.files, directory, POSITION_NAME, old if mark is None else mark)
        await start(sim, 1)
        assert not kinds(sim)

    simulate(test)


def test_metadata_changes_let_the_data_disk_sleep() -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        calls: list[tuple[str, str]] = []
        sim.files.fail_if(lambda call, path: calls.append((call, path)) or 0)
        await put_numbered(sim, 0, 100)
        await asyncio.sleep(60)
        marked = {path for _, path in calls if path.endswith(POSITION_NAME)}
        assert marked == {f"{META}/{POSITION_NAME}"}

    simulate(test)


def test_later_blocks_are_kept_until_the_loss_is_accepted() -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await put_all(sim, range(2))
        saved = await snapshot(sim)
        await put_all(sim, range(2, 6))
        await sim.stop()
        newest = contents(sim.files, METALOG)
        put_back(sim.files, saved)
        await start(sim)
        workers = running(sim).workers
        assert workers.losses.tracker.kept == (4, 4 * BLOCK)
        await sim.run(lambda _: workers.scrub.command("start"))
        repair = BlockCountRepair(workers.store, workers.resync)
        await on(sim, lambda _: workers.runner.add(repair))
        await fast_forward(PAST_DELAYS)
        assert repair.counted
        await go_back(sim, newest)
        assert [await get_numbered(sim, n) for n in range(6)] == [
            content(n, BLOCK) for n in range(6)
        ]

        await go_back(sim, saved)
        await accept(sim)
        await restart(sim)
        await cluster.until(lambda: len(stored_blocks(sim)) == 2, 11 * 60, pause=1)
        assert await get_numbered(sim, 1) == content(1, BLOCK)

    simulate(test)


def test_a_deletion_keeps_blocks_that_newer_metadata_needs() -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await put_numbered(sim, 0, BLOCK)
        saved = await stopped_copy(sim)
        await put_numbered(sim, 1, 100)
        await sim.stop()
        newest = contents(sim.files, METALOG)
        put_back(sim.files, saved)
        await start(sim)
        await delete(sim, 0)
        await fast_forward(PAST_DELAYS)
        assert running(sim).workers.losses.tracker.kept == (1, BLOCK)
        await go_back(sim, newest)
        assert await get_numbered(sim, 0) == content(0, BLOCK)

    simulate(test)


def test_a_full_node_frees_nothing_before_acceptance() -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await limit(sim)
        await put_all(sim, range(2), 4 * BLOCK)
        saved = await snapshot(sim)
        await fill_to_limit(sim, first=2)
        await go_back(sim, saved)
        count = len(stored_blocks(sim))
        with pytest.raises(DiskFull, match="until the owner accepts a loss"):
            await put_numbered(sim, 99, 8 * BLOCK)
        await delete(sim, 0)
        await asyncio.sleep(120)
        assert len(stored_blocks(sim)) == count
        await accept(sim)
        await cluster.until(lambda: len(stored_blocks(sim)) == 4, 60)

    simulate(test)


@pytest.mark.tier("standard")
@pytest.mark.parametrize("size", [BLOCK, 3 * PAGE_BYTES])
def test_holes_are_missing_blocks(size: int) -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await put_all(sim, range(7), size)
        await restart(sim)
        saved = await snapshot(sim)
        await delete(sim, 2)
        await fast_forward(PAST_DELAYS)
        await sim.stop()
        put_back(sim.files, saved)
        await sim.start()
        assert running(sim).workers.is_checking()
        await cluster.until(lambda: not running(sim).workers.is_checking())
        await asyncio.sleep(5)
        assert (kinds(sim), named(sim)) == ({OLDER, MISSING}, {2})

    simulate(test)


def lose_block(sim: SimNode, number: int) -> tuple[str, bytes]:
    """Remove the pack that has an object's first block, and return its path and content."""
    found = packs(sim.files).items()
    path, inode = next(one for one in found if content(number, KIB) in one[1].content)
    data = bytes(inode.content)
    sim.files.remove(path)
    return path, data


async def one_pack_each(sim: SimNode, count: int) -> None:
    for number in range(count):
        await put_numbered(sim, number, BLOCK)
        await restart(sim)


@pytest.mark.parametrize("remedy", ["put back", "upload", "delete"])
def test_a_lost_pack_is_a_loss_until_its_objects_are_whole(remedy: str) -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await one_pack_each(sim, 3)
        await sim.stop()
        path, data = lose_block(sim, 1)
        await start(sim)
        assert (kinds(sim), named(sim)) == ({MISSING}, {1})
        await sim.stop()
        await sim.start()
        for _ in range(20):
            assert named(sim) == {1}
            await asyncio.sleep(1)
        if remedy == "put back":
            await sim.stop()
            replace_whole(sim.files, *path.rsplit("/", 1), data)
            await start(sim)
        else:
            await (put_numbered(sim, 1, BLOCK) if remedy == "upload" else delete(sim, 1))
        await cluster.until(lambda: not kinds(sim), 90)

    simulate(test)


def test_only_further_blocks_are_a_loss_after_acceptance() -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await one_pack_each(sim, 2)
        await sim.stop()
        lose_block(sim, 0)
        await start(sim)
        await accept(sim)
        await restart(sim)
        await fast_forward(300)
        assert not kinds(sim)
        await sim.stop()
        file = sim.files.open(next(iter(packs(sim.files))), OpenMode.UPDATE)
        file.truncate(PAGE_BYTES)
        file.close()
        await start(sim)
        assert 1 in named(sim)

    simulate(test)


def damage_log(sim: SimNode, text: bytes) -> None:
    """Flip a bit in the first record that contains `text`."""
    logs = (one for one in sorted(sim.files.disk.paths().items()) if "/log-" in one[0])
    path, inode = next(one for one in logs if text in one[1].content)
    sim.files.rot(path, inode.content.index(text))


async def lose_a_record(sim: SimNode, writer: SimNode) -> None:
    await sim.run(lambda node: node.metadata.flush())
    await put_all(writer, range(4), 100)
    await asyncio.sleep(2)
    sim.kill(power=False)
    damage_log(sim, content(1, 100))


@pytest.mark.tier("standard")
def test_a_damaged_log_is_a_loss_on_a_single_node(caplog: pytest.LogCaptureFixture) -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await lose_a_record(sim, sim)
        await sim.start()
        assert kinds(sim) == {LossKind.DAMAGED_WAL}
        await asyncio.sleep(60)
        await restart(sim)
        assert kinds(sim) == {LossKind.DAMAGED_WAL}
        paused = [one.name for one in running(sim).workers.runner.status() if is_paused(one)]
        assert {"Tombstone worker", "Lost upload worker", "object lifecycle worker"} < {*paused}
        await accept(sim)
        await asyncio.sleep(5)
        assert not any(map(is_paused, running(sim).workers.runner.status()))
        await restart(sim)
        assert not (kinds(sim) or running(sim).metadata.status().damage)
        assert any(name.endswith(".damaged") for name in sim.files.names(METALOG))

    def is_paused(status: Any) -> bool:
        return any("paused while" in line for line in status.progress.freeform)

    caplog.set_level("INFO")
    simulate(test)
    assert "peers" not in caplog.text


@pytest.mark.parametrize("harm", ["log", "snapshot", "repair"])
def test_what_the_peers_restore_is_no_loss(harm: str) -> None:
    async def test(cluster: Cluster) -> None:
        sim, other, third = cluster.nodes
        saved = await snapshot(sim)
        if harm == "log":
            await lose_a_record(sim, other)
        else:
            await put_all(other, range(4), 100)
            await sim.stop()
        if harm == "snapshot":
            put_back(sim.files, saved)
        elif harm == "repair":
            record_loss(sim.files, META, Loss(LossKind.ROWS_LOST, 1))
        await third.stop()
        await start(sim, 60)
        assert [loss.is_final for loss in running(sim).losses.open] == [False]
        await start(third)
        await cluster.until(lambda: not kinds(sim), 300, pause=1)
        assert running(sim).workers.losses.tracker.last_recovery is not None
        await restart(sim)
        assert not kinds(sim)

    simulate(test, nodes=3, copies=3)


def test_a_loss_on_two_of_three_copies_stays() -> None:
    async def test(cluster: Cluster) -> None:
        first, second, third = cluster.nodes
        saved = [await snapshot(sim) for sim in (first, second)]
        await third.stop()
        await put_numbered(first, 0)
        for sim, older in zip((first, second), saved, strict=True):
            await sim.stop()
            put_back(sim.files, older)
        for sim in cluster.nodes:
            await sim.start()
        await fast_forward(PAST_DELAYS)
        final = [sim for sim in (first, second) if kinds(sim) == {OLDER}]
        assert final and all(len(stored_blocks(sim)) == 4 for sim in final)

    simulate(test, nodes=3, copies=3)


def test_acceptance_keeps_the_blocks_of_objects_whose_rows_are_on_another_node() -> None:
    async def test(cluster: Cluster) -> None:
        row = bytes((Table.OBJECT, BUCKET.id[0])) + BUCKET.id
        (home,) = running(cluster.nodes[0]).tables.active.replicas(row)
        sim = next(one for one in cluster.nodes if one.id != home)
        saved = await snapshot(sim)
        await put_all(sim, range(4), 4 * BLOCK)
        assert stored_blocks(sim)
        await go_back(sim, saved)
        await asyncio.sleep(60)
        assert [loss.is_final for loss in running(sim).losses.open] == [True]
        await accept(sim)
        await fast_forward(PAST_DELAYS)
        assert [await get_numbered(sim, n) for n in range(4)] == [
            content(n, 4 * BLOCK) for n in range(4)
        ]

    simulate(test, nodes=2, copies=1)


@pytest.mark.parametrize("copies_lost", [1, 3])
def test_a_block_is_lost_only_if_no_node_has_it(copies_lost: int) -> None:
    async def test(cluster: Cluster) -> None:
        sim = cluster.nodes[0]
        await put_numbered(sim, 5, BLOCK)
        await asyncio.sleep(5)
        for each in cluster.nodes:
            await each.stop()
        for each in cluster.nodes[:copies_lost]:
            lose_block(each, 5)
        await start(sim, 60)
        assert not kinds(sim), "the nodes that are down may have it"
        for each in cluster.nodes[1:]:
            await start(each)
        await fast_forward(300)
        assert named(sim) == ({5} if copies_lost == 3 else set())
        recovery = running(sim).workers.losses.tracker.last_recovery
        assert (recovery and recovery[1]) == (None if copies_lost == 3 else "missing blocks: 1")

    simulate(test, nodes=3, copies=3)


def test_listed_objects_whose_rows_are_gone_are_named() -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await put_numbered(sim, 0, 100)
        await put_numbered(sim, 1, BLOCK)
        for table in (Table.INLINE, Table.PAGE):
            await sim.run(
                lambda node, table=table: node.metadata.drop_partition(table, BUCKET.id[0])
            )
        await put_numbered(sim, 2, 100)
        await put_numbered(sim, 3, BLOCK)
        await sim.run(lambda node: node.losses.record(Loss(LossKind.DAMAGED_WAL, 1)))
        await asyncio.sleep(15)
        assert named(sim, LossKind.DAMAGED_WAL) == {0, 1}
        await accept(sim)
        await sim.run(lambda node: node.metadata.flush())
        await sim.stop()
        await sim.start()
        assert unreadable(sim) == (2, {0, 1})
        await put_numbered(sim, 0, 100)
        await asyncio.sleep(10)
        assert unreadable(sim) == (1, {1})
        await delete(sim, 1)
        await asyncio.sleep(10)
        assert unreadable(sim) == (0, set())

    def unreadable(sim: SimNode) -> tuple[int, set[int]]:
        count, names = running(sim).workers.losses.unreadable()
        return count, {int(name.rpartition("/")[2]) for name in names}

    simulate(test)


@pytest.mark.parametrize("restarts_first", [False, True])
def test_accepted_damage_is_known_after_a_restart(restarts_first: bool) -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        await put_numbered(sim, 100, BLOCK)
        await put_all(sim, range(60), 2500)
        await sim.run(lambda node: node.metadata.compact())
        await sim.stop()
        for path, inode in sim.files.disk.paths().items():
            if "/parity-" in path:
                sim.files.remove(path)
            elif "/segment-" in path and content(30, 100) in inode.content:
                sim.files.rot(path, inode.content.index(content(30, 100)))
        await start(sim)
        await sim.run(lambda node: node.metadata.scrub())
        await asyncio.sleep(10)
        assert kinds(sim) == {LossKind.DAMAGED_METADATA}
        if restarts_first:
            await restart(sim)
        await accept(sim)
        await sim.stop()
        await sim.start()
        assert running(sim).metadata.sstable_damage and not kinds(sim)
        await delete(sim, 100)
        await fast_forward(PAST_DELAYS)
        assert len(stored_blocks(sim)) == 1

    simulate(test)


@pytest.mark.parametrize("meanwhile", ["nothing", "a write", "a crash"])
def test_putting_the_newer_metadata_back_ends_the_loss(meanwhile: str) -> None:
    async def test(cluster: Cluster) -> None:
        (sim,) = cluster.nodes
        saved = await snapshot(sim)
        await put_numbered(sim, 0, BLOCK)
        await sim.stop()
        newest = contents(sim.files, METALOG)
        put_back(sim.files, saved)
        await start(sim)
        if meanwhile == "a write":
            await put_numbered(sim, 1, 100)
        elif meanwhile == "a crash":
            sim.kill(power=False)
            await start(sim)
        for _ in range(3):  # The older metadata passes the position of the newer.
            for number in range(20):
                await sim.run(lambda node, number=number: node.state.set("n", b"%d" % number))
            await restart(sim)
            assert kinds(sim) == {OLDER}
        await go_back(sim, newest)
        for _ in range(2):
            assert kinds(sim) == (set() if meanwhile == "nothing" else {LossKind.WRITES_DISCARDED})
            await restart(sim)
        assert await get_numbered(sim, 0) == content(0, BLOCK)

    simulate(test)
