"""Tests that scrub finds bit rot and orphans, resumes where it stopped, and follows commands."""

from __future__ import annotations

import asyncio
import errno

import pytest

from garage_lite.core.block.resync import BlockStatus
from garage_lite.core.block.scrub import DAY_US, ScrubPhase, ScrubState
from garage_lite.core.errors import BlockCorrupt, DiskUnavailable, NotAllowedHere, StorageFailed
from garage_lite.core.health.disks import DiskEvent, DiskState
from garage_lite.core.ids import BlockHash
from garage_lite.core.workers.block.resync import failed_entries
from garage_lite.core.workers.block.scrub import ScrubWorker
from garage_lite.core.workers.runtime.runner import WorkerRunner, WorkerState
from tests.core.blocks_on_disk import named, noise
from tests.core.disk.lsm.decoded_pages import decoded_pages
from tests.core.workers.block.block_node import Node
from tests.sim.harness.loop import run

pytestmark = pytest.mark.usefixtures("block_format")

FILES = 12
TWO = {"/data": 1, "/more": 1}


async def filled(directories: dict[str, int] | None = None) -> Node:
    node = await Node.open(directories=directories)
    for number in range(FILES):
        await node.put(noise(number, 40), number)
    return node


def scrub_of(node: Node, enabled: bool = True) -> ScrubWorker:
    scrub = ScrubWorker(node.store, node.state, node.variables, node.entropy, enabled)

    async def damaged(block: BlockHash) -> None:
        await node.store.queue_resync(block)
        await scrub.count_damage()

    node.store.files.context.on_corrupt = damaged
    return scrub


async def steps(scrub: ScrubWorker, most: int = 10**6) -> int:
    """Run the worker until it is idle, and return the number of files that it read."""
    files = 0
    for _ in range(most):
        step = await scrub.work()
        files += step.state is WorkerState.THROTTLED
        if step.state is WorkerState.IDLE:
            break
    return files


def test_a_run_reads_every_file_and_plans_the_next() -> None:
    async def scenario() -> None:
        node = await filled(TWO)
        scrub = scrub_of(node)
        assert await steps(scrub) == 0
        assert 25 * DAY_US <= scrub.state.due_us - node.clock.now_us() < 35 * DAY_US
        await scrub.command("start")
        assert await steps(scrub) == FILES
        state = scrub_of(node).state
        assert state == scrub.state
        assert state.phase is ScrubPhase.WAITING and state.completed_us and not state.corruptions
        assert scrub.progress().progress is None
        told = node.variables.all()
        assert told["scrub-corruptions_detected"] == "0"
        assert told["scrub-last-completed"][10:11] == "T" and told["scrub-next-run"][-1] == "Z"
        await node.close()

    run(scenario())


def test_a_restart_does_not_put_the_run_off() -> None:
    async def scenario() -> None:
        node = await filled()
        await steps(scrub_of(node))
        due_us = scrub_of(node).state.due_us
        await asyncio.sleep(20 * 86_400)
        assert scrub_of(node).state.due_us == due_us
        await asyncio.sleep(15 * 86_400)
        assert await steps(scrub_of(node)) == FILES

    run(scenario())


def test_rot_is_set_aside_counted_and_healed() -> None:
    async def scenario() -> None:
        node = await filled()
        for number in (3, 5):
            block = named(noise(number, 40))
            node.rot(block, 7)
            node.peer[block] = noise(number, 40)
        scrub = scrub_of(node)
        await scrub.command("start")
        assert await steps(scrub) == FILES
        assert scrub.state.corruptions == 2
        assert "2 corrupted" in scrub.progress().freeform[0]
        await node.drain()
        for number in range(FILES):
            assert await node.store.files.get(named(noise(number, 40))) == noise(number, 40)
        await scrub.command("start")
        await steps(scrub)
        assert scrub.state.corruptions == 2
        assert not [name for name in await node.copies() if name.corrupted]
        assert node.entries() == 0

    run(scenario())


def test_orphans_are_found_and_go_after_the_delay() -> None:
    async def scenario() -> None:
        node = await filled()
        orphan = await node.orphan(b"nobody's")
        dying = await node.put(b"dying", 99)
        await node.forget(dying, 99)
        entries = node.entries()
        scrub = scrub_of(node)
        await scrub.command("start")
        await steps(scrub)
        assert node.entries() == entries + 2
        await node.drain()
        assert node.store.files.has(orphan)
        await node.settle()
        assert not node.store.files.has(orphan) and not node.store.files.has(dying)
        assert node.store.files.has(named(noise(0, 40)))

    run(scenario())


def test_a_bad_file_that_nobody_misses_is_dropped() -> None:
    async def scenario() -> None:
        node = await Node.open()
        orphan = await node.orphan(b"nobody's")
        node.rot(orphan, 0)
        scrub = scrub_of(node)
        for _ in range(2):
            await scrub.command("start")
            await steps(scrub)
            await node.settle()
        assert not await node.copies()

    run(scenario())


def test_it_goes_on_where_it_was_after_a_restart() -> None:
    async def scenario() -> None:
        node = await filled(TWO)
        scrub = scrub_of(node)
        await scrub.command("start")
        read = 0
        while read < FILES // 2:
            read += (await scrub.work()).state is WorkerState.THROTTLED
        await scrub.command("pause")
        assert await steps(scrub) == 0
        again = scrub_of(node)
        assert again.state.phase is ScrubPhase.PAUSED
        assert again.progress().progress not in (None, "0.00%")
        await again.command("resume")
        rest = await steps(again)
        assert FILES - read <= rest <= FILES - read + 1

    run(scenario())


def test_a_pause_ends_after_a_day() -> None:
    async def scenario() -> None:
        node = await filled()
        scrub = scrub_of(node)
        await scrub.command("start")
        await scrub.command("pause")
        await asyncio.sleep(86_399)
        assert await steps(scrub) == 0
        await asyncio.sleep(2)
        assert await steps(scrub) == FILES

    run(scenario())


@pytest.mark.tier("slow")
def test_commands_at_any_moment_leave_no_nonsense() -> None:
    async def scenario(after: int) -> None:
        node = await filled()
        scrub = scrub_of(node)
        await scrub.command("start")
        working = asyncio.create_task(steps(scrub))
        await asyncio.sleep(after / 5000)
        if scrub.state.phase is ScrubPhase.RUNNING:
            await scrub.command("cancel")
        await working
        assert scrub.state.phase is ScrubPhase.WAITING
        assert (scrub.state.directory, scrub.state.leaf) == (b"", 0)
        await scrub.command("start")
        assert await steps(scrub) == FILES

    for after in range(0, 60, 7):
        run(scenario(after), after)


def test_commands_that_have_nothing_to_do_change_nothing() -> None:
    async def scenario() -> None:
        node = await filled()
        scrub = scrub_of(node)
        for commands in (("pause", "resume", "cancel"), ("start", "resume")):
            before = scrub.state
            for command in commands:
                await scrub.command(command)
                assert scrub.state == before
            await scrub.command("start")
        await scrub.command("pause")
        with pytest.raises(NotAllowedHere, match="can't start while it is paused"):
            await scrub.command("start")

    run(scenario())


def test_rot_that_a_read_meets_counts_too() -> None:
    async def scenario() -> None:
        node = await filled()
        scrub = scrub_of(node)
        block = named(noise(3, 40))
        node.rot(block, 7)
        with pytest.raises(BlockCorrupt):
            await node.store.files.get(block)
        assert scrub.state.corruptions == 1 and scrub_of(node).state.corruptions == 1

    run(scenario())


def test_unreadable_files_are_reported_and_left_where_they_are() -> None:
    async def scenario() -> None:
        node = await filled()
        scrub = scrub_of(node)
        await scrub.command("start")
        node.disk.fail_if(
            lambda call, path: errno.EIO if call == "read" and path.startswith("/data/") else 0
        )
        assert await steps(scrub) == FILES
        await node.drain()
        assert scrub.state.corruptions == FILES
        assert f"{FILES} blocks or folders could not be read" in scrub.progress().freeform[1]
        assert len(await failed_entries(node.store)) == FILES
        node.disk.fail_if(None)
        await node.settle(3)  # the read errors were transient
        assert node.entries() == 0
        assert all(node.store.files.has(named(noise(n, 40))) for n in range(FILES))

    run(scenario())


@pytest.mark.parametrize("block_format", ["single files"], indirect=True)
def test_a_folder_that_can_not_be_read_stops_no_run() -> None:
    async def scenario() -> None:
        node = await filled()
        (path,) = (p for p in node.disk.paths() if named(noise(3, 40)).hex() in p)
        for folder in (path[:11], path[:8]):

            def unlisted(call: str, at: str, bad: str = folder) -> int:
                return errno.EIO if call == "names" and at == bad else 0

            node.disk.fail_if(unlisted)
            scrub = scrub_of(node)
            before = scrub.state.corruptions
            await scrub.command("start")
            assert await steps(scrub) == FILES - 1
            assert scrub.state.phase is ScrubPhase.WAITING and scrub.state.corruptions == before + 1

    run(scenario())


def test_no_run_ends_without_its_disk() -> None:
    async def scenario() -> None:
        node = await filled()
        scrub = scrub_of(node)
        await scrub.command("start")
        node.disk.rename("/data", "/away")
        node.disk.make_directory("/data")
        with pytest.raises(StorageFailed, match="mounted"):
            await steps(scrub)
        node.disk.remove_directory("/data")
        node.disk.rename("/away", "/data")
        await node.store.files.disks.examine()
        await node.store.files.use_returned_disks()
        async for _ in node.store.files.rescan.steps():
            pass
        assert await steps(scrub) == FILES

    run(scenario())


def test_what_a_bad_sector_took_is_written_again() -> None:
    async def scenario() -> None:
        node = await filled()
        block = named(noise(3, 40))
        node.disk.spoil(*node.position(block))
        node.peer[block] = noise(3, 40)
        scrub = scrub_of(node)
        await scrub.command("start")
        assert await steps(scrub) == FILES
        assert await node.store.status(block) is BlockStatus.NEEDED
        await node.drain()
        assert await node.store.files.get(block) == noise(3, 40)
        assert await node.store.status(block) is BlockStatus.HELD
        assert node.entries() == 0 and node.fetches == 1

    run(scenario())


def test_what_a_bad_sector_took_and_nobody_needs_is_removed() -> None:
    async def scenario() -> None:
        node = await filled()
        block = named(noise(3, 40))
        await node.forget(block, 3)
        node.disk.spoil(*node.position(block))
        scrub = scrub_of(node)
        await scrub.command("start")
        assert await steps(scrub) == FILES
        await node.settle()
        assert block not in [name.block for name in await node.copies()] and node.entries() == 0

    run(scenario())


def test_it_can_be_left_off_and_still_be_started_by_hand() -> None:
    async def scenario() -> None:
        node = await filled()
        scrub = scrub_of(node, enabled=False)
        await asyncio.sleep(40 * 86_400)
        assert await steps(scrub) == 0
        await scrub.command("start")
        assert await steps(scrub) == FILES

    run(scenario())


def test_in_the_runner_a_command_starts_it_at_once() -> None:
    async def scenario() -> None:
        node = await filled()
        scrub = scrub_of(node)
        runner = WorkerRunner(node.clock, lambda: True)
        runner.add(scrub)
        runner.start()
        await asyncio.sleep(1)
        await scrub.command("start")
        await asyncio.sleep(5)
        assert scrub.state.completed_us
        await runner.stop()
        await node.close()

    run(scenario())


@pytest.mark.parametrize("at_once", [1, 5, 64])
def test_files_that_have_vanished_come_back(at_once: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Files can vanish after fsck, or when a data disk is restored from an older backup.

    No client reads them, and a walk over the existing files cannot notice them.
    """

    async def scenario() -> None:
        node = await filled()
        node.peer = {named(noise(n, 40)): noise(n, 40) for n in range(FILES)}
        scrub = scrub_of(node)
        for lost in (sorted(node.peer)[::2], sorted(node.peer)):
            for block in lost:
                await node.store.files.delete(block)
            await scrub.command("start")
            await steps(scrub)
            assert scrub.state.phase is ScrubPhase.WAITING and node.entries() == 2 * len(lost)
            await node.drain()
            assert all(map(node.store.files.has, node.peer))
        await node.close()

    monkeypatch.setattr("garage_lite.core.workers.block.scrub.SOUGHT_AT_ONCE", at_once)
    run(scenario())


@pytest.mark.parametrize("block_format", ["packs"], indirect=True)
@pytest.mark.parametrize("is_resumed", [False, True])
def test_packs_are_read_from_start_to_end(is_resumed: bool, monkeypatch) -> None:
    """A run that 0.1.0 (data format 2) began has a position among the hashes, so it reads
    them all."""

    async def scenario() -> None:
        node = await filled(TWO)
        await node.close()
        node = await Node.open(node.disk, TWO)
        await node.put(noise(FILES, 40), FILES)
        if is_resumed:
            halfway = ScrubState(ScrubPhase.RUNNING, 0, node.store.files.directories[1].id, 30_000)
            await node.state.set("scrub", halfway.encode())
        scrub, check, read = scrub_of(node), node.store.files.check, []
        monkeypatch.setattr(
            node.store.files, "check", lambda copy: read.append(copy.location) or check(copy)
        )
        await scrub.command("start")
        progress = []
        while (await scrub.work()).state is not WorkerState.IDLE:
            progress.append(float(scrub.progress().progress[:-1]))
        assert len({at.pack for at in read}) == 3
        assert read == sorted(set(read)) and len(read) == FILES + 1
        assert progress == sorted(progress) and progress[0] < 20 and progress[-1] > 80

    run(scenario())


def test_only_a_whole_run_without_errors_ends_a_disks_failing_state() -> None:
    async def scenario() -> None:
        node = await filled()
        scrub, disk = scrub_of(node), node.store.files.directories[0].disk
        await scrub.command("start")
        await steps(scrub, 3)
        disk.note(DiskEvent.READ_FAILED)
        await steps(scrub)
        assert disk.state is DiskState.FAILING
        await scrub.command("start")
        await steps(scrub)
        assert disk.state is DiskState.WORKING
        await node.close()

    run(scenario(), 1)


@pytest.mark.parametrize("returns", [True, False])
def test_a_run_waits_an_hour_for_a_hung_disk_and_then_leaves_it_out(returns) -> None:
    async def scenario() -> None:
        node = await filled(TWO)
        files, scrub, read = node.store.files, scrub_of(node), []
        hung, check = files.directories[0], files.check
        good = [n for n in range(FILES) if files.directory_of(named(noise(n, 40))) is not hung]

        async def counted(copy):
            result = await check(copy)
            read.append(copy)
            return result

        files.check = counted
        await scrub.command("start")
        hung.disk.note(DiskEvent.STALLED)
        with pytest.raises(DiskUnavailable):
            await steps(scrub)
        await asyncio.sleep(3600)
        if returns:
            hung.disk.note(DiskEvent.RESPONDED)
        await steps(scrub)
        assert scrub.state.phase is ScrubPhase.WAITING and not scrub.state.corruptions
        assert len(read) == FILES if returns else 0 < len(read) == len(good) < FILES
        assert ("was left out" in (scrub.progress().failure or "")) != returns
        assert bool(scrub.state.completed_us) == returns
        assert node.entries() == 0

    run(scenario())


def test_a_run_with_a_bad_sector_is_not_completed_even_after_a_restart() -> None:
    async def scenario() -> None:
        node = await filled()
        scrub = scrub_of(node)
        await scrub.command("start")
        node.disk.fail_if(lambda call, path: errno.EIO * (call == "read" and "/data/" in path))
        while not scrub.state.corruptions:
            await scrub.work()
        node.disk.fail_if(None)
        await scrub.command("pause")
        assert scrub.progress().failure == "the scrub is paused"
        scrub = scrub_of(node)
        await scrub.command("resume")
        await steps(scrub)
        assert node.variables.get("scrub-last-completed") == "never"
        assert scrub_of(node).progress().failure == "1 blocks or folders could not be read"

        await asyncio.sleep(36 * 86_400)
        await steps(scrub)
        assert scrub.state.completed_us and scrub_of(node).progress().failure is None
        assert node.store.files.directories[0].disk.state is DiskState.WORKING

        await scrub.command("start")
        await scrub.command("cancel")
        assert scrub.progress().failure == "the run was canceled"

    run(scenario())


@pytest.mark.parametrize("fault", ["metadata is damaged", "metadata hangs", "a lookup fails"])
def test_a_run_that_leaves_out_a_check_is_not_completed(fault) -> None:
    class Metadata:
        async def scrub(self) -> bool:
            if fault == "metadata hangs":
                raise DiskUnavailable("not responding")
            return fault != "metadata is damaged"

        async def flush(self) -> None:
            return

    def has(_: BlockHash) -> bool:
        raise StorageFailed("no lookup")

    async def scenario() -> None:
        node = await Node.open()
        await node.refer(named(b"absent"), 1)
        scrub = ScrubWorker(node.store, node.state, node.variables, node.entropy, True, Metadata())
        await scrub.command("start")
        if fault == "metadata hangs":
            with pytest.raises(DiskUnavailable):
                await scrub.work()
        elif fault == "a lookup fails":
            node.store.files.has = has
        await steps(scrub)
        assert scrub.state.phase is ScrubPhase.WAITING and not scrub.state.completed_us
        assert ("looked up" if "lookup" in fault else "metadata") in scrub.progress().failure

    run(scenario())


@pytest.mark.tier("medium")
@pytest.mark.parametrize("block_format", ["packs"], indirect=True)
def test_a_run_decodes_under_half_a_metadata_page_for_a_block(monkeypatch) -> None:
    async def scenario() -> None:
        pages, node = decoded_pages(monkeypatch), await Node.open()
        await asyncio.gather(*(node.put(noise(number, 40), number) for number in range(1000)))
        await node.metadata.flush()
        await asyncio.sleep(60)
        pages.clear()
        scrub = scrub_of(node)
        await scrub.command("start")
        await steps(scrub)
        assert scrub.state.completed_us and 0 < len(pages) < 500

    run(scenario())


@pytest.mark.parametrize("block_format", ["packs"], indirect=True)
def test_the_search_for_orphans_continues_after_a_restart() -> None:
    async def scenario() -> None:
        node = await Node.open()
        orphans = await asyncio.gather(*(node.orphan(noise(number, 40)) for number in range(150)))
        scrub = scrub_of(node)
        await scrub.command("start")
        while not node.entries():
            await scrub.work()
        await scrub.command("pause")
        await scrub.command("resume")
        assert not all(map(node.store.entry, orphans))
        node.disk.reads = []
        for _ in range(2):  # One step of 64 blocks after each restart
            await steps(scrub_of(node), 1)
        assert all(map(node.store.entry, orphans))
        assert not [path for path, *_ in node.disk.reads if path.endswith(".pack")]

    run(scenario())


@pytest.mark.parametrize("block_format", ["packs"], indirect=True)
@pytest.mark.parametrize("change", ["deleted", "moved", "moved and damaged"])
def test_a_record_that_changes_after_it_was_listed_is_judged_where_it_is_now(change) -> None:
    async def scenario() -> None:
        node = await filled()
        scrub, block = scrub_of(node), named(noise(9, 40))
        await scrub.command("start")
        await steps(scrub, 3)
        node.rot(block, 0)
        await (node.store.files.delete(block) if change == "deleted" else node.put(noise(9, 40), 9))
        if change == "moved and damaged":
            node.rot(block, 0)
        await steps(scrub)
        assert scrub.state.corruptions == (change == "moved and damaged")
        assert node.store.files.has(block) == (change == "moved")

    run(scenario())


def test_a_quarantined_block_that_reads_correctly_again_is_restored() -> None:
    async def scenario() -> None:
        node = await filled()
        scrub, block = scrub_of(node), named(noise(3, 40))
        for is_good in (False, True):
            node.rot(block, 7)  # The second time, this flips the bit back.
            await scrub.command("start")
            await steps(scrub)
            assert node.store.files.has(block) == is_good

    run(scenario())
