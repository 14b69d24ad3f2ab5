"""Tests that acknowledged blocks in packs survive a crash or an error at any point."""

from __future__ import annotations

import errno

import pytest

from garage_lite.core.block.pack_index import record_row
from garage_lite.core.table.schema import Removal
from tests.core.blocks_on_disk import named
from tests.core.disk.pack import crash_world
from tests.core.disk.pack.crash_world import (
    CHANGES,
    CONTENTS,
    TWO,
    WORKLOADS,
    World,
    check_errors,
    check_kills,
    check_power_cuts,
)
from tests.core.pack_world import move_packs
from tests.sim.harness.loop import run

each_workload = pytest.mark.parametrize("workload", WORKLOADS, ids=lambda one: one.__name__)


@pytest.mark.parametrize(
    "workload",
    [
        pytest.param(one, marks=pytest.mark.tier("standard") if one.__name__ == "deletes" else ())
        for one in WORKLOADS
    ],
    ids=lambda one: one.__name__,
)
def test_a_power_cut_at_any_point_loses_nothing_acknowledged(workload):
    assert run(check_power_cuts(workload)) > 50


@pytest.mark.parametrize("workload", [crash_world.deletes, crash_world.compaction_on_a_full_disk])
def test_a_power_cut_loses_nothing_on_a_file_system_without_holes(workload):
    assert run(check_power_cuts(workload, holes=False)) > 50


@each_workload
def test_a_kill_and_then_a_power_cut_lose_nothing_acknowledged(workload):
    run(check_kills(workload))


@each_workload
def test_a_failed_change_is_never_acknowledged(workload):
    assert run(check_errors(workload, errno.EIO, only=CHANGES)) > 5


@pytest.mark.parametrize("workload", [crash_world.deletes, crash_world.compaction_on_a_full_disk])
def test_any_call_may_fail(workload):
    assert run(check_errors(workload, errno.EIO)) > 20


@pytest.mark.parametrize("error", [errno.EIO, errno.ENOSPC])
def test_a_disk_that_keeps_failing_loses_nothing_acknowledged(error):
    """The records of a failed sync stay in the page cache, since the pack cannot be cut back."""
    assert run(check_errors(crash_world.appends, error, forever=True, only=CHANGES)) > 5


def test_a_pack_is_not_compacted_while_it_waits_for_a_rescan():
    run(crash_world.check_compaction_during_a_rescan())


def test_rebalance_keeps_a_block_whose_record_row_was_lost():
    async def scenario():
        world = World()
        async with world.running():
            await world.put(*CONTENTS)
        async with world.running(TWO) as store:
            for copy in await world.copies():
                await store.index.write([Removal(record_row(*copy.location[:2]))])
            source, target = sorted(store.directories, key=lambda each: each.path)
            await move_packs(store, source, target)
            assert {copy.directory for copy in await world.copies()} == {target}
            assert [await store.get(named(one)) for one in CONTENTS] == CONTENTS

    run(scenario())
