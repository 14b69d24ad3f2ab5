"""Tests of the job that empties a data directory, on simulated disks."""

from __future__ import annotations

import asyncio
import errno
import random

import pytest

from garage_lite.core.block.pack_format import Location, PackRecord
from garage_lite.core.disk.pack import move
from garage_lite.core.disk.pack.stopped import StoppedPacks
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.health.disks import DiskEvent, DiskState
from garage_lite.core.workers.runtime.job import JobState
from tests.core.blocks_on_disk import named, noise
from tests.core.workers.block.emptying_node import (
    BOTH,
    CONTENTS,
    OLD,
    Box,
    eventually,
    files_in,
    filled,
)
from tests.core.workers.block.packed_node import delete
from tests.sim.harness.blocks import sequential_share
from tests.sim.harness.loop import run

NEW = {"/new": 1}


@pytest.fixture(autouse=True)
def short_reads(monkeypatch):
    monkeypatch.setattr(move, "READ_BYTES", 20_000)


async def check_without_old_disk(box, contents=CONTENTS):
    box = await Box.open(await box.close(), NEW)
    await box.check(contents)
    await box.close()


async def until_a_pack_has_moved(box):
    await box.start()
    await eventually(lambda: box.status().record.done_bytes)
    assert box.status().record.done_bytes < box.status().record.total_bytes


@pytest.mark.parametrize("most", [0, 5000, 20_000, 10**6])
def test_segments_cover_a_pack_and_cut_no_record(most):
    places = [(0, 100), (164, 30_000), (90_000, 10), (90_074, 4000), (98_304, 900)]
    records = [PackRecord(named(b""), Location(b"p", *place)) for place in places]
    cut = list(move.segments(iter(records), 0, 150_000, most))
    assert [0, *(each.end for each in cut)] == [*(each.start for each in cut), 150_000]
    assert [one for each in cut for one in each.records] == records
    for start, end, inside in cut:
        assert all(start <= at.offset and at.end <= end for _, at in inside)
        assert end - start <= most or not inside or end - start == inside[0].location.length + 64


def test_only_zeros_between_records_are_left_out():
    data = bytes(20_000) + b"an unlisted record" + bytes(20_000)
    record = PackRecord(named(b""), Location(b"p", 100, 9000))
    written = move.without_holes(move.Segment(100, 100 + len(data), [record]), data)
    assert list(written) == [(100, 12_288), (16_384, 20_480), (36_864, 100 + len(data))]


@pytest.mark.parametrize("stored_in_packs", [True, False])
def test_everything_moves_and_the_old_disk_is_not_changed(stored_in_packs):
    async def scenario():
        sim = await filled(packs=stored_in_packs)
        box = await Box.open(sim)
        before = files_in(sim, "/old")
        await box.start()
        await delete(box.node, CONTENTS[:1])
        late = [noise(number, 50) for number in range(100, 108)]
        for number, content in enumerate([*late, CONTENTS[0]], 100):
            await box.node.put(content, number)
        status = await box.finished()
        assert status.can_unplug and status.done_bytes == status.record.total_bytes > 90_000
        assert status.record.unreadable_blocks == status.record.lost_file_count == 0
        assert box.directory("/old").disk.state is DiskState.EMPTIED
        assert await box.start() == status
        await asyncio.sleep(20)
        assert files_in(sim, "/old") == before
        box.old.is_gone = True
        await box.check()
        await check_without_old_disk(box, CONTENTS + late)

    run(scenario())


def test_packs_are_read_in_order_and_copied_exactly():
    async def scenario():
        box = await Box.open(await filled())
        box.files.compaction.is_in_doubt = lambda: True
        await delete(box.node, CONTENTS[1:2])
        box.sim.reads = []
        await box.start()
        await box.finished()
        assert sequential_share(box.sim) > 0.7
        for path, content in files_in(box.sim, "/old/packs").items():
            copy = path.replace("/old", "/new")
            assert files_in(box.sim, "/new/packs")[copy] == content

    run(scenario())


def test_refusals_change_nothing():
    async def scenario():
        box = await Box.open(await filled(), OLD)
        with pytest.raises(InvalidArgument, match="only data directory"):
            await box.start()
        box = await Box.open(await box.close())
        with pytest.raises(InvalidArgument, match="can't take the data"):
            await box.start(target="/old")
        with pytest.raises(InvalidArgument, match="is not gone"):
            await box.start(is_gone=True)
        with pytest.raises(InvalidArgument, match="is not being emptied"):
            await box.jobs.cancel(box.directory("/old"))
        box.new.is_full = True
        with pytest.raises(InvalidArgument, match="needs 1 MB, but the other disks have 0 MB"):
            await box.start()
        box.old.is_gone = True
        with pytest.raises(InvalidArgument, match="confirm that it is gone"):
            await box.start()
        assert box.jobs.statuses() == [] and not box.directory("/old").is_leaving

    run(scenario())


@pytest.mark.parametrize("fault", ["bad sector", "corruption", "truncation"])
def test_damage_is_healed_from_a_peer_or_named(fault):
    async def scenario():
        box = await Box.open(await filled())
        for content in (CONTENTS[3], CONTENTS[7]):
            path, start = box.node.position(named(content))
            if fault == "bad sector":
                box.spoil(content)
            elif fault == "corruption":
                box.sim.rot(path, start + 9)
            else:
                box.sim.open(path, move.OpenMode.UPDATE).truncate(start + 9)
        box.node.peer[named(CONTENTS[3])] = CONTENTS[3]
        await box.start()
        record = (await box.finished()).record
        assert (record.unreadable_blocks, record.healed_blocks, record.lost_blocks) == (2, 1, 1)
        assert record.lost_files == ["file 7"]
        box = await Box.open(await box.close(), NEW)
        assert box.jobs.statuses()[0].record == record
        await box.check(CONTENTS[:7] + CONTENTS[8:])

    run(scenario())


@pytest.mark.parametrize("fault", ["bad sector", "corruption"])
def test_damaged_single_files(fault):
    async def scenario():
        box = await Box.open(await filled(packs=False))
        for content in CONTENTS[:2]:
            path, _ = box.node.position(named(content))
            box.sim.rot(path, 9) if fault == "corruption" else box.old.bad_bytes.add((path, 9))
        box.node.peer[named(CONTENTS[1])] = CONTENTS[1]
        await box.start()
        record = (await box.finished()).record
        assert (record.healed_blocks, record.lost_files) == (1, ["file 0"])
        await check_without_old_disk(box, CONTENTS[1:])

    run(scenario())


def test_bad_areas_come_last_and_are_read_a_few_times():
    async def scenario():
        box = await Box.open(await filled())
        first = min(CONTENTS, key=lambda content: box.files.index.location(named(content)))
        box.spoil(first)
        is_bad, moved_at_failure = box.old.is_bad, []

        def counting(*read):
            if is_bad(*read):
                moved_at_failure.append(len(files_in(box.sim, "/new/packs")))
            return is_bad(*read)

        box.old.is_bad = counting
        await box.start()
        await box.finished()
        assert moved_at_failure == [0] + [2] * move.RETRIES

    run(scenario())


@pytest.mark.parametrize("helper", ["peer", "backup"])
def test_it_waits_for_whoever_may_have_an_unreadable_block(helper):
    async def scenario():
        box = await Box.open(await filled())
        box.spoil(CONTENTS[0])
        for is_restarted in (False, True):
            box.are_peers_up = helper != "peer"
            box.await_backup(helper == "backup")
            await box.start()
            await box.waiting("not connected" if helper == "peer" else "backup")
            assert box.directory("/old").disk.state is DiskState.EMPTYING
            box = box if is_restarted else await Box.open(await box.close())
        box.node.peer[named(CONTENTS[0])] = CONTENTS[0]
        box.are_peers_up = True
        if helper == "backup":
            await eventually(lambda: box.files.has(named(CONTENTS[0])), box.status)
            box.await_backup(False)
        record = (await box.finished()).record
        assert (record.unreadable_blocks, record.healed_blocks, record.lost_files) == (1, 1, [])
        await check_without_old_disk(box)

    run(scenario())


@pytest.mark.parametrize(
    "disk, fault, words",
    [
        ("old", "is_gone", "is missing"),
        ("old", "is_dead", "Input/output error"),
        ("new", "is_full", "No other data disk has room"),
        ("new", "is_dead", "new disk"),
        ("new", "is_gone", "/new"),
        ("new", "is_read_only", "new disk"),
    ],
)
def test_it_waits_while_a_disk_is_out_of_order(disk, fault, words):
    async def scenario():
        box = await Box.open(await filled())
        await box.start(target="/new")
        await eventually(lambda: box.status().record.done_bytes)
        setattr(getattr(box, disk), fault, True)
        await box.waiting(words)
        assert box.status().phase == "copying"
        getattr(box, disk).recover()
        assert (await box.finished()).record.unreadable_blocks == 0
        assert box.new.stray_writes == [] and files_in(box.sim, "/new/tmp") == {}
        await check_without_old_disk(box)

    run(scenario())


def test_a_disk_that_is_gone_for_good():
    async def scenario():
        box = await Box.open(await filled())
        await until_a_pack_has_moved(box)
        box.old.is_gone = True
        await eventually(lambda: box.status().state is JobState.WAITING)
        await asyncio.sleep(1)
        io, index = box.files.packs.io, box.files.index
        left = [c for c in CONTENTS if io.directory_of(index.location(named(c)).pack).is_leaving]
        box.node.peer = {named(content): content for content in left[1:]}
        await box.start(is_gone=True)
        record = (await box.finished()).record
        assert (record.unreadable_blocks, record.healed_blocks) == (len(left), len(left) - 1)
        assert record.lost_files == [f"file {CONTENTS.index(left[0])}"]
        await check_without_old_disk(box, [each for each in CONTENTS if each != left[0]])

    run(scenario())


@pytest.mark.parametrize("is_configured", [True, False])
def test_the_old_files_are_used_again_if_the_new_disk_is_lost(is_configured):
    async def scenario():
        box = await Box.open(await filled())
        await until_a_pack_has_moved(box)
        box.new.is_gone = True
        await box.jobs.cancel(box.directory("/old"))
        await asyncio.sleep(20)
        if is_configured:
            await box.start("/new", is_gone=True)
            assert (await box.finished("/new")).record.lost_blocks == 0
        else:
            box = await Box.open(await box.close(), OLD)
        await asyncio.sleep(20)
        await box.check()

    run(scenario())


@pytest.mark.parametrize("is_canceled", [False, True])
def test_deleted_blocks_do_not_return_from_the_old_files(is_canceled):
    async def scenario():
        box = await Box.open(await filled())
        box.are_peers_up = False
        box.spoil(CONTENTS[0])
        await box.start()
        await box.waiting("not connected")
        await delete(box.node, CONTENTS[1:])
        await asyncio.sleep(20)
        (kept,) = files_in(box.sim, "/new/packs")
        offline = StoppedPacks(box.sim, ["/old", "/new"], box.node.replica.durable.get)
        assert list(offline.paths.values()) == [kept]
        if is_canceled:
            await box.jobs.cancel(box.directory("/old"))
        box = await Box.open(await box.close())
        box.are_peers_up = False
        await asyncio.sleep(20)
        assert [name.block for name in await box.node.copies()] == [named(CONTENTS[0])]
        assert len(files_in(box.sim, "/old/packs")) == (0 if is_canceled else 3)
        assert is_canceled == (box.files.packs.io.pins.packs() == [])

    run(scenario())


def test_it_resumes_without_copying_again_and_counts_nothing_twice():
    async def scenario():
        async def counted():
            async for _ in box.files.recount():
                pass
            return box.files.space.used_bytes

        box = await Box.open(await filled())
        used = await counted()
        await until_a_pack_has_moved(box)
        assert box.files.space.used_bytes == used
        sim = await box.close()
        moved, read = [path.replace("/new", "/old") for path in files_in(sim, "/new/packs")], set()
        sim.fail_if(lambda call, path: read.add(path) or 0 if call == "read" else 0)
        box = await Box.open(sim)
        await box.finished()
        assert moved and read.isdisjoint(moved) and any("/old/packs" in path for path in read)
        assert await counted() == used
        await check_without_old_disk(box)

    run(scenario())


def test_a_disk_can_be_emptied_back_after_a_cancellation():
    async def scenario():
        box = await Box.open(await filled())
        await until_a_pack_has_moved(box)
        await box.jobs.cancel(box.directory("/old"))
        assert box.status().state is JobState.CANCELED and not box.status().can_unplug
        await box.start("/new")
        await box.finished("/new")
        await asyncio.sleep(20)
        await box.check()
        await (await Box.open(await box.close(), OLD)).check()

    run(scenario())


def test_a_torn_pack_on_a_disk_that_is_being_emptied_is_indexed_and_moved():
    async def scenario():
        box = await Box.open(await filled(), OLD)
        await box.node.put(b"last", 99)
        path, _ = box.node.position(named(b"last"))
        box.directory("/old").disk.note(DiskEvent.EMPTYING_STARTED)
        await box.files.disks.save()
        sim = box.sim.copy()
        sim.open(path, move.OpenMode.UPDATE).write_at(4096, [b"torn"])
        box = await Box.open(sim)
        assert not box.files.is_indexing
        await box.start()
        await box.finished()
        await check_without_old_disk(box, [*CONTENTS, b"last"])

    run(scenario())


def test_the_old_disk_is_kept_and_copied_again_if_the_new_one_is_lost_before_the_end():
    async def scenario():
        box = await Box.open(await filled(), {**BOTH, "/third": 1})
        box.await_backup(True)
        box.spoil(CONTENTS[0])
        await box.start(target="/new")
        await box.waiting("backup")
        box.new.is_gone = True
        box.await_backup(False)
        await box.waiting("/new")
        await box.start("/new", is_gone=True)
        await box.finished("/new")
        assert (await box.finished()).record.lost_files == ["file 0"]
        await (await Box.open(await box.close(), {"/third": 1})).check(CONTENTS[1:])

    run(scenario())


async def replaced(directories=BOTH):
    box = await Box.open(await filled(), directories)
    await box.start(target="/new")
    await box.finished()
    await asyncio.sleep(20)
    return box


async def check_recovered(box):
    await asyncio.sleep(90)
    await box.check()
    assert not list(box.node.store.marked_lost()) and box.status().state is JobState.CANCELED
    assert not any(each.record.lost_file_count for each in box.jobs.statuses())
    await (await Box.open(await box.close(), OLD)).check()


@pytest.mark.parametrize("is_listed", [True, False])
def test_an_emptied_disk_supplies_what_was_lost_with_the_new_one(is_listed):
    async def scenario():
        box = await replaced(everything := {**BOTH, "/third": 1})
        if not is_listed:
            box = await Box.open(await box.close(), {"/new": 1, "/third": 1})
        box.new.is_gone = True
        await box.start("/new", is_gone=True)
        assert (await box.finished("/new")).record.lost_file_count == len(CONTENTS)
        await asyncio.sleep(20)
        assert "may still have them" in box.jobs.statuses()[0].error
        if is_listed:
            await box.jobs.cancel(box.directory("/old"))
        else:
            del everything["/new"]
            box = await Box.open(await box.close(), everything)
        await check_recovered(box)

    run(scenario())


def test_a_disk_that_was_given_up_is_used_when_it_turns_up():
    async def scenario():
        box = await Box.open(await filled())
        box.old.is_gone = True
        await box.start(is_gone=True)
        assert (await box.finished()).record.lost_file_count == len(CONTENTS)
        with pytest.raises(InvalidArgument, match="Connect it first"):
            await box.jobs.cancel(box.directory("/old"))
        assert box.directory("/old").is_emptied and box.old.stray_writes == []
        await asyncio.sleep(20)
        await check_recovered(await Box.open(await box.close()))

    run(scenario())


@pytest.mark.parametrize("ending", ["returns", "is given up", "returns without its packs"])
def test_an_emptied_disk_is_used_again_while_the_new_one_is_missing(ending):
    async def scenario():
        box = await replaced()
        assert box.status().can_unplug
        box.new.is_gone = True
        await box.files.disks.examine()
        assert "/new" in box.status().error and not box.status().can_unplug
        await box.jobs.cancel(box.directory("/old"))
        await box.check()
        if ending == "is given up":
            await box.start("/new", is_gone=True)
            assert (await box.finished("/new")).record.lost_blocks == 0
        elif ending == "returns without its packs":
            for path in files_in(box.sim, "/new/packs"):
                box.sim.remove(path)
        box.new.recover()
        await asyncio.sleep(90)
        await box.check()
        assert bool(files_in(box.sim, "/old/packs")) == (ending != "returns")

    run(scenario())


def test_old_files_replace_damaged_blocks_before_they_are_removed():
    async def scenario():
        box = await replaced()
        at = box.files.index.location(named(CONTENTS[0]))
        box.sim.rot(path := f"/new/packs/{at.pack.hex()}.pack", at.start + 9)
        assert not await box.node.store.is_readable(named(CONTENTS[0]))
        await box.jobs.cancel(box.directory("/old"))
        await asyncio.sleep(90)
        assert path.replace("/new", "/old") not in box.sim.paths()
        await box.check()

    run(scenario())


def test_an_emptied_disk_that_is_listed_alone_is_used():
    async def scenario():
        box = await Box.open(await (await replaced()).close(), OLD)
        await box.check()
        assert box.status().state is JobState.CANCELED

    run(scenario())


def test_the_old_files_are_read_while_the_new_disk_is_missing():
    async def scenario():
        box = await Box.open(await filled())
        box.await_backup(True)
        box.spoil(CONTENTS[0])
        await box.start()
        await box.waiting("backup")
        box.new.is_gone = True
        await box.check(CONTENTS[1:])
        assert "/new" in box.status().error
        await box.jobs.cancel(box.directory("/old"))
        await box.check(CONTENTS[1:])
        assert "/new" in box.status().error

    run(scenario())


def test_the_preferred_disk_gets_the_data():
    async def scenario():
        box = await Box.open(await filled(), {**BOTH, "/third": 9})
        await box.start(target="/new")
        await box.finished()
        assert len(files_in(box.sim, "/new/packs")) == 3 and not files_in(box.sim, "/third/packs")

    run(scenario())


@pytest.mark.tier("simulated-disks")
@pytest.mark.parametrize("packs", [True, False])
def test_a_power_cut_at_any_point(packs):
    async def before():
        box = await Box.open(await filled(packs=packs))
        box.sim.rot(box.node.position(named(CONTENTS[0]))[0], 100)
        box.node.peer[named(CONTENTS[0])] = CONTENTS[0]
        start = len(box.sim.journal)
        await box.start()
        await box.finished()
        return await box.close(), start

    async def after(sim):
        box = await Box.open(sim)
        box.node.peer[named(CONTENTS[0])] = CONTENTS[0]
        await box.check(CONTENTS[1:])
        if box.status() is None:
            await box.start()
        await delete(box.node, CONTENTS[8:])
        assert (await box.finished()).record.lost_blocks == 0
        await asyncio.sleep(20)
        box = await Box.open(await box.close())
        await box.check(CONTENTS[:8])
        assert not packs or not any(box.files.has(named(content)) for content in CONTENTS[8:])
        await check_without_old_disk(box, CONTENTS[:8])

    sim, start = run(before(), 1)
    chance = random.Random(5)
    for point in range(start, len(sim.journal) + 1):
        run(after(sim.crash(chance, chance.choice([0.0, 0.5, 1.0]), point)), point)


@pytest.mark.tier("simulated-disks")
def test_any_one_call_may_fail():
    async def scenario(nth):
        box, calls = await Box.open(sim := await filled()), []

        def fault(call, path):
            calls.extend([call] * path.startswith(("/old", "/new")))
            return errno.EIO if len(calls) == nth and not calls.append(call) else 0

        await box.start()
        sim.fail_if(fault)
        record = (await box.finished()).record
        sim.fail_if(None)
        assert record.unreadable_blocks == 0
        await check_without_old_disk(box)
        return len(calls)

    for nth in range(1, run(scenario(-1)) + 1):
        run(scenario(nth), nth)
