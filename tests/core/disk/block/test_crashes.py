"""Tests that block files survive a power failure while others are deleted or a disk is added."""

from __future__ import annotations

import errno
import random

import pytest

from garage_lite.core.errors import BlockCorrupt, DataDirError, DiskFull, StorageFailed
from tests.core.block_world import CONTENTS, ONE, World, check, heard
from tests.core.blocks_on_disk import named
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
        except DataDirError, DiskFull, StorageFailed:  # the store did not open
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
