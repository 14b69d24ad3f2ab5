"""The only box retires, but has no room to keep a copy of its files meanwhile."""

import contextlib
import errno
from unittest.mock import AsyncMock

import pytest

from garage_lite.core.disk.set_aside import SET_ASIDE_MAX
from garage_lite.core.errors import DiskFull
from garage_lite.core.limits import KIB
from garage_lite.core.workers import retirement
from tests.sim.cases.removals import (
    MANY,
    history,
    membership,
    objects,
    play,
    store_many_and_withhold_half,
    troubles,
)
from tests.sim.harness.blocks import stored_blocks
from tests.sim.harness.exports import set_aside_files, set_aside_folders
from tests.sim.harness.loop import fast_forward
from tests.sim.workloads.absences import pass_days
from tests.sim.workloads.directed import change
from tests.sim.workloads.operator import Operator, parameters_of, role_change
from tests.support.objects import get_or_none, put

WAITS = ("retirement_waits", ["await_handover", "give_up_copy"])


@pytest.fixture(autouse=True)
def several_steps(monkeypatch):
    monkeypatch.setattr(retirement, "BLOCKS_PER_STEP", 5)


def play_with_owner(drive):
    play(lambda run: drive(run, Operator(run)), copies=1)


def has_no_room(call, path):
    return errno.ENOSPC * (call == "write" and "set-aside" in path)


async def retire_without_room(run, operator):
    """Move the only role to node 1. Return the blocks that it refuses to store."""
    blocks, withheld = await store_many_and_withhold_half(run)
    run.cluster.nodes[0].files.fail_if(has_no_room)
    await change(run, (1,))
    await fast_forward(1500)
    await check_waiting(run, operator, blocks)
    assert set(stored_blocks(run.cluster.nodes[1])) == blocks - withheld
    return withheld


async def check_waiting(run, operator, blocks):
    old, new = run.cluster.nodes
    assert history(old).floor == history(new).floor == 1
    assert set(stored_blocks(old)) == blocks
    assert len(objects(old)) >= len(MANY)
    for number in (0, 1):
        assert WAITS in await troubles(operator, number)


async def check_files(run, node):
    assert {key: await node.run(get_or_none, run.bucket, key) for key in MANY} == MANY


async def check_retired(run, operator):
    old, new = run.cluster.nodes
    assert await membership(operator, 0) == ("retired", 0)
    assert not set_aside_folders(old.files) and not list(stored_blocks(old))
    assert WAITS not in await troubles(operator, 0)
    await old.stop()
    await check_files(run, new)


def test_it_has_every_file_if_the_new_box_dies():
    async def drive(run, operator):
        old, new = run.cluster.nodes
        await retire_without_room(run, operator)
        blocks = set(stored_blocks(old))
        await check_files(run, new)
        old.kill(power=True)
        await old.start()
        old.files.fail_if(has_no_room)
        await pass_days(run, 3)
        await fast_forward(1500)
        await check_waiting(run, operator, blocks)
        new.kill(power=True)
        await fast_forward(400)
        await operator.remove_lost(0)
        await run.cluster.until(lambda: history(old).nodes() == (old.id,))
        await fast_forward(1500)
        await check_files(run, old)
        assert WAITS not in await troubles(operator, 0)

    play_with_owner(drive)


def test_a_restart_does_not_end_the_wait():
    async def drive(run, operator):
        old, new = run.cluster.nodes
        await retire_without_room(run, operator)
        await new.stop()  # Without it, the old box does not get as far as reporting its handover.
        await old.stop()
        await old.start()
        old.files.fail_if(has_no_room)
        assert old.running.membership.retirement.wait is not None
        await fast_forward(300)
        assert WAITS in await troubles(operator, 0)

    play_with_owner(drive)


def test_a_restart_does_not_resume_a_wait_that_has_ended():
    async def drive(run, operator):
        old, new = run.cluster.nodes
        await retire_without_room(run, operator)
        await new.stop()
        old.files.fail_if(None)
        await fast_forward(200)
        retirement = old.running.membership.retirement
        assert retirement.name and retirement._resumed_wait() is None

    play_with_owner(drive)


def test_a_folder_that_cannot_be_made_gives_the_same_reason():
    async def drive(run, operator):
        old = run.cluster.nodes[0]
        await store_many_and_withhold_half(run)
        old.files.fail_if(lambda call, path: errno.ENOSPC * ("set-aside" in path))
        await change(run, (1,))
        await fast_forward(1500)
        assert old.running.membership.retirement.wait.reason == "no room on the metadata disk"

    play_with_owner(drive)


def test_an_interrupted_attempt_leaves_no_folder_behind():
    async def drive(run, operator):
        old = run.cluster.nodes[0]
        await retire_without_room(run, operator)
        set_aside = old.running.membership.set_aside
        suffix = retirement._suffix(history(old).current)
        left = set_aside.path("earlier" + suffix)
        other = set_aside.path("of a join")
        for path in (left, other):
            old.files.make_directory(path)
        old.files.fail_if(None)
        await fast_forward(200)
        assert not old.files.exists(left) and old.files.exists(other)
        await old.run(lambda _: set_aside.remove_incomplete(suffix))
        assert await set_aside_files(old, run.bucket) == MANY

    play_with_owner(drive)


@pytest.mark.parametrize("last", [min, max])
def test_it_retires_when_the_new_box_has_the_last_block(last):
    async def drive(run, operator):
        withheld = await retire_without_room(run, operator)
        withheld.intersection_update({last(withheld)})
        await fast_forward(4500)
        assert history(run.cluster.nodes[0]).floor == 1
        withheld.clear()
        await fast_forward(9000)
        await check_retired(run, operator)

    play_with_owner(drive)


def test_it_does_not_wait_for_the_blocks_of_deleted_files():
    async def drive(run, operator):
        old = run.cluster.nodes[0]
        await retire_without_room(run, operator)
        for key in MANY:
            await old.run(lambda node, key=key: node.objects.delete(run.bucket, key.encode()))
        await fast_forward(4500)
        assert history(old).floor == 2

    play_with_owner(drive)


def test_it_keeps_a_copy_as_soon_as_it_has_room():
    async def drive(run, operator):
        old = run.cluster.nodes[0]
        await retire_without_room(run, operator)
        old.files.fail_if(None)
        await fast_forward(200)
        assert history(old).floor == 2
        assert WAITS not in await troubles(operator, 0)
        assert await set_aside_files(old, run.bucket) == MANY

    play_with_owner(drive)


def test_its_owner_gives_the_copy_up_from_the_other_box():
    async def drive(run, operator):
        old = run.cluster.nodes[0]
        withheld = await retire_without_room(run, operator)
        found = (await operator.troubles(1))["troubles"]
        (trouble,) = (each for each in found if each["kind"] == "retirement_waits")
        assert trouble["detail"]["reason"] == "no room on the metadata disk"
        give_up = trouble["actions"][1]
        assert give_up["isFinal"]
        (call,) = give_up["calls"]
        assert not (await operator.ask(1, call["operation"], parameters_of(call)))["error"]
        await fast_forward(60)
        assert history(old).floor == 2
        repeated = await operator.ask(1, call["operation"], parameters_of(call))
        assert "not waiting to retire" in repeated["error"][old.id.hex()]
        withheld.clear()
        await fast_forward(4500)
        await check_retired(run, operator)

    play_with_owner(drive)


def test_a_copy_is_given_up_for_one_retirement_only():
    async def drive(run, operator):
        old = run.cluster.nodes[0]
        withheld = await retire_without_room(run, operator)
        await operator.ask(0, "GiveUpRetirementCopy", {"node": "self"})
        withheld.clear()
        await fast_forward(4500)
        await change(run, (0,))
        await fast_forward(4500)
        assert history(old).floor == 3
        withheld.update(stored_blocks(old))
        await change(run, (1,))
        await fast_forward(1500)
        assert history(old).floor == 3
        assert WAITS in await troubles(operator, 0)

    play_with_owner(drive)


def test_it_waits_on_a_disk_that_uploads_have_filled():
    async def drive(run, operator):
        old = run.cluster.nodes[0]
        blocks, withheld = await store_many_and_withhold_half(run)
        old.files.capacity = old.files.used_bytes() + 100 * KIB
        with contextlib.suppress(DiskFull):
            for number in range(3000):
                await old.run(put, run.bucket, f"small {number}", b"%d" % number * 500)
        assert number < 2999

        def take_freed_space(call, path):
            if "set-aside" in path:
                old.files.capacity = min(old.files.capacity, old.files.used_bytes())
            return 0

        old.files.fail_if(take_freed_space)
        await change(run, (1,))
        await fast_forward(1500)
        await check_waiting(run, operator, blocks)
        withheld.clear()
        await fast_forward(9000)
        await check_retired(run, operator)

    play_with_owner(drive)


def test_it_waits_if_it_has_set_rows_aside_too_often():
    async def drive(run, operator):
        old = run.cluster.nodes[0]
        blocks, _ = await store_many_and_withhold_half(run)
        old.running.membership.set_aside.names = [str(n) for n in range(SET_ASIDE_MAX)]
        await change(run, (1,))
        await fast_forward(1500)
        await check_waiting(run, operator, blocks)

    play_with_owner(drive)


def test_a_newer_layout_with_one_copy_needs_the_copy_too():
    async def drive(run, operator):
        old, new = run.cluster.nodes
        await retire_without_room(run, operator)
        blocks = set(stored_blocks(old))
        await operator.ask(
            1, "UpdateClusterLayout", {"roles": [role_change(new) | {"tags": ["a"]}]}
        )
        await operator.ask(1, "ApplyClusterLayout", {"version": 3})
        await fast_forward(1500)
        await check_waiting(run, operator, blocks)

    play_with_owner(drive)


def test_a_box_that_reported_its_handover_without_a_copy_takes_one_at_the_end():
    """0.6.0 reports it first, and the box may be updated before the layout change ends."""

    async def drive(run, operator):
        old = run.cluster.nodes[0]
        await store_many_and_withhold_half(run)
        old.running.layout.before_last_handover = AsyncMock()
        await change(run, (1,))
        await run.cluster.until(lambda: history(old).floor == 2)
        assert await set_aside_files(old, run.bucket) == MANY

    play_with_owner(drive)


async def report_and_find_no_room(run, operator):
    """Retire node 0, which reports its handover before it needs a copy. Return the blocks that
    node 1 refuses to store."""
    old = run.cluster.nodes[0]
    blocks, withheld = await store_many_and_withhold_half(run)
    old.files.fail_if(has_no_room)
    old.running.layout.before_last_handover = AsyncMock()
    await change(run, (1,))
    await fast_forward(1500)
    await check_waiting_after_retiring(run, operator, blocks)
    return withheld


async def check_waiting_after_retiring(run, operator, blocks):
    old = run.cluster.nodes[0]
    assert old.running.layout.stores_nothing
    assert set(stored_blocks(old)) == blocks and len(objects(old)) >= len(MANY)
    assert WAITS in await troubles(operator, 0)
    assert (await membership(operator, 0))[0] != "retired"


def test_a_box_that_has_reported_its_handover_has_every_file_if_the_new_box_dies():
    async def drive(run, operator):
        old, new = run.cluster.nodes
        await report_and_find_no_room(run, operator)
        blocks = set(stored_blocks(old))
        tagged = role_change(new) | {"tags": ["a"]}
        await operator.ask(1, "UpdateClusterLayout", {"roles": [tagged]})
        await operator.ask(1, "ApplyClusterLayout", {"version": 3})
        await fast_forward(100)
        old.kill(power=True)
        await old.start()
        old.files.fail_if(has_no_room)
        await fast_forward(4500)
        await check_waiting_after_retiring(run, operator, blocks)
        new.kill(power=True)
        await fast_forward(400)
        await operator.ask(0, "GoOnAlone")
        await fast_forward(1500)
        await check_files(run, old)
        assert WAITS not in await troubles(operator, 0)

    play_with_owner(drive)


@pytest.mark.parametrize("end", ["last block", "room", "given up"])
def test_a_box_that_waits_after_its_handover_retires_in_the_end(end):
    async def drive(run, operator):
        old = run.cluster.nodes[0]
        withheld = await report_and_find_no_room(run, operator)
        if end == "room":
            old.files.fail_if(None)
            await fast_forward(200)
            assert await set_aside_files(old, run.bucket) == MANY
        elif end == "given up":
            await operator.ask(0, "GiveUpRetirementCopy", {"node": "self"})
            assert WAITS not in await troubles(operator, 0)
        withheld.clear()
        await fast_forward(9000)
        assert not objects(old)
        await check_retired(run, operator)

    play_with_owner(drive)


def test_a_new_role_drops_no_rows_of_a_box_that_waits():
    async def drive(run, operator):
        old = run.cluster.nodes[0]
        await report_and_find_no_room(run, operator)
        blocks = set(stored_blocks(old))
        await operator.give_role(1, old)
        await fast_forward(1500)
        await check_waiting_after_retiring(run, operator, blocks)
        old.files.fail_if(None)
        await fast_forward(400)
        assert await set_aside_files(old, run.bucket) == MANY
        assert not old.running.layout.stores_nothing

    play_with_owner(drive)
