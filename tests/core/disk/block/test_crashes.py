"""Tests that acknowledged blocks survive a power failure during puts, deletes and moves."""

from __future__ import annotations

import asyncio
import errno
import random

import pytest

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.errors import BlockCorrupt, DataDirError, DiskFull, StorageFailed
from garage_lite.core.health.disks import DiskState
from tests.core.block_world import CONTENTS, ONE, TWO, World, check, heard
from tests.core.blocks_on_disk import named, put_batch
from tests.sim.harness.loop import run

SEEDS = range(4)
STATES_MIN = 8_000 // len(SEEDS)


async def _every_state(seed: int) -> int:
    world = World.new(seed)
    await world.script()
    assert not world.refused
    states = 0
    for crash in world.files.crashes(seed, variants=15):
        try:
            await check(crash.files, crash.marks, seed)
        except Exception as error:
            raise AssertionError(f"after {crash.kind}: {error}") from error
        states += 1
    return states


@pytest.mark.parametrize("seed", SEEDS)
def test_a_power_cut_at_any_moment_loses_nothing_acknowledged(seed: int) -> None:
    assert run(_every_state(seed), seed) >= STATES_MIN


@pytest.mark.parametrize("directories", [ONE, TWO], ids=["one disk", "two disks"])
def test_an_acknowledged_batch_survives_a_power_cut(directories: dict[str, int]) -> None:
    async def scenario() -> None:
        world = World.new(1)
        await world.open(directories)
        await asyncio.gather(
            world.put_batch([*CONTENTS[:4], CONTENTS[0]]), world.put_batch(CONTENTS[:2:-1])
        )
        assert not world.refused
        for crash in world.files.crashes(1, variants=3):
            await check(crash.files, crash.marks, 1)

    run(scenario(), 1)


@pytest.mark.parametrize("call", ["write", "sync", "rename", "sync_directory"])
def test_a_batch_fails_if_a_later_block_does(call: str) -> None:
    async def scenario() -> None:
        world = World.new(1)
        await world.open(ONE)
        world.files.fail_nth(2, errno.EIO, only=call)
        await world.put_batch(CONTENTS[:4])
        assert world.refused == 1

    run(scenario(), 1)


async def _goes_on_after(seed: int) -> int:
    """Check that a node that restarts after a crash can run the whole workload without errors."""
    world = World.new(seed)
    await world.script()
    chance = random.Random(seed)
    points = range(0, len(world.files.journal), 7)
    for point in points:
        files = world.files.crash(chance, 0.5, point)
        values, _ = heard(world.files.marks(point))
        back = World(files, World.new(seed).state, seed + 1)
        back.state.files, back.state.values = files, dict(values)
        await back.script()
        assert not back.refused
        await check(files.crash(chance, 0.0), back.files.marks(len(files.journal)), seed)
    return len(points)


def test_a_crashed_node_goes_on() -> None:
    assert run(_goes_on_after(5), 5) > 20


@pytest.mark.parametrize("error", [errno.EIO, errno.ENOSPC])
@pytest.mark.parametrize("forever", [False, True])
def test_a_call_that_fails_is_never_acknowledged(error: int, forever: bool) -> None:
    """Each call in turn fails, once or permanently, and then all unsynced data is lost."""

    async def one(nth: int) -> tuple[int, int]:
        world = World.new(nth)
        world.files.fail_nth(nth, error, forever=forever)
        try:
            await world.script()
        except (DataDirError, DiskFull, StorageFailed):  # the store did not open
            world.refused += 1
        calls, world.files.calls = world.files.calls, 0
        world.files.fail_if(None)
        everything = world.files.marks(len(world.files.journal))
        for keep in (0.0, 1.0):
            await check(world.files.crash(random.Random(nth), keep), everything, nth)
        return calls, world.refused

    nth = tried = refused = 0
    while True:
        calls, refusals = run(one(nth), nth)
        if nth >= calls:
            break
        refused += refusals > 0
        tried += 1
        nth += 5 if forever else 2
    assert tried > 50
    # In the other runs, the result of the failed call was also available another way, or the
    # other disk took the block.
    assert refused > tried // 3


def test_errors_of_each_kind_of_call_keep_their_kind() -> None:
    async def one(call: str, error: int) -> str:
        world = World.new(1)
        store = await world.open(ONE)
        world.files.fail_if(lambda name, path: error * (name == call and MARKER_NAME not in path))
        plain = CONTENTS[0]
        try:
            await put_batch(store, [(named(plain), [plain])], compress=True)
        except Exception as failed:
            return type(failed).__name__
        return "stored"

    for call in ("write", "sync", "close", "rename", "sync_directory", "make_directory"):
        assert run(one(call, errno.EIO)) == "DiskUnavailable", call
        assert run(one(call, errno.ENOSPC)) == "DiskFull", call
        assert run(one(call, errno.EDQUOT)) == "DiskFull", call


def test_a_disk_that_fills_up_refuses_and_stays_whole() -> None:
    async def full(capacity: int) -> int:
        world = World.new(2, capacity)
        try:
            await world.script()
        except DataDirError:
            world.refused += 1
        everything = world.files.marks(len(world.files.journal))
        world.files.capacity = 1 << 40
        await check(world.files, everything, 2)
        return world.refused

    refusals = [run(full(capacity)) for capacity in range(0, 6000, 250)]
    assert refusals[0] and not refusals[-1]


def test_a_file_whose_directory_sync_failed_is_written_again() -> None:
    async def scenario() -> None:
        world = World.new(3)
        store = await world.open(ONE)
        world.files.fail_nth(0, errno.EIO, only="sync_directory")
        await world.put(CONTENTS[0])
        assert (world.refused, store.directories[0].disk.state) == (1, DiskState.FAILED)
        calls: list[str] = []
        world.files.fail_if(lambda call, _: calls.append(call) or 0)
        await world.put(CONTENTS[1])
        assert store.directories[0].disk.state is DiskState.FAILING
        # Its file exists, but a second sync would not make its name durable.
        await world.put(CONTENTS[0])
        assert (world.refused, calls.count("rename")) == (1, 2)
        assert await store.get(named(CONTENTS[0])) == CONTENTS[0]

    run(scenario())


def test_another_disk_takes_over_from_a_failing_one() -> None:
    async def scenario() -> None:
        world = World.new(4)
        await world.open(TWO)
        bad = "/two"

        def fault(call: str, path: str) -> int:
            return errno.EIO if call == "sync_directory" and path.startswith(bad) else 0

        world.files.fail_if(fault)
        for _ in range(2):
            for plain in CONTENTS:
                await world.put(plain)
        assert not world.refused
        world.files.fail_if(None)
        lost = world.files.crash(random.Random(1), 0.0)
        await check(lost, world.files.marks(len(world.files.journal)), 4)

    run(scenario())


def test_rot_anywhere_is_never_served() -> None:
    async def scenario() -> int:
        world = World.new(6)
        store = await world.open(ONE)
        plain = CONTENTS[6]
        block = named(plain)
        await world.put(plain)
        (path,) = (path for path in world.files.paths() if block.hex() in path)
        caught = 0
        for byte in range(len(world.files.disk.file(path).content)):
            world.files.rot(path, byte, byte % 8)
            try:
                assert await store.get(block) == plain
                world.files.rot(path, byte, byte % 8)
            except BlockCorrupt:
                caught += 1
                assert path not in world.files.paths()
                await world.put(plain)
        assert not world.refused
        return caught

    assert run(scenario()) > 20


def test_a_full_disk_is_refused_by_its_reserve_before_it_fails() -> None:
    async def scenario() -> None:
        world = World.new(7, capacity=10_000)
        store = await world.open(ONE)
        store.directories[0].reserve_bytes = 9_000
        await world.put(CONTENTS[0])
        assert not world.refused
        with pytest.raises(DiskFull):
            await put_batch(store, [(named(CONTENTS[1]), [CONTENTS[1]])], compress=False)
        await world.delete(CONTENTS[0])
        assert not world.refused

    run(scenario())


def test_without_fsync_a_put_does_not_endanger_the_file_that_it_replaces() -> None:
    async def scenario() -> None:
        world = World.new(8)
        await world.open(ONE)
        await world.put(CONTENTS[0])
        await world.open(ONE, fsync=False)
        await world.put(CONTENTS[0])
        assert not world.refused
        for crash in world.files.crashes(8, variants=3):
            await check(crash.files, crash.marks, 8)

    run(scenario())
