"""A node dies while it takes over from a retiring one."""

import asyncio

import pytest

from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.errors import Unavailable
from garage_lite.web.admin.protocol.errors import AdminError
from tests.sim.cases.removals import (
    FILES,
    MANY,
    NEW,
    OLD,
    history,
    membership,
    objects,
    play,
    slowed,
    store,
    store_many_and_withhold_half,
    troubles,
)
from tests.sim.harness.blocks import stored_blocks
from tests.sim.harness.exports import set_aside_files, set_aside_folders
from tests.sim.harness.loop import fast_forward
from tests.sim.harness.simulation import Workload, simulate
from tests.sim.workloads.absences import pass_days
from tests.sim.workloads.directed import change
from tests.sim.workloads.layout_changes import acknowledged, skip
from tests.sim.workloads.operator import Operator
from tests.support.objects import get_or_none, put


async def lose_the_successor(run, chosen, upload=None):
    """Retire node 0 in favor of the `chosen` nodes. The last of them is new, and dies."""
    await store(run)
    with slowed(run, 0):
        await change(run, chosen)
        await acknowledged(run)
        if upload is not None:
            await run.cluster.nodes[0].run(put, run.bucket, upload, NEW)
        run.cluster.nodes[chosen[-1]].kill(power=True)
    await fast_forward(400)


@pytest.mark.parametrize(
    ("upload", "verdict", "reported"),
    [(None, "recent_writes", []), ("during the change", "unsure", ["blocks_missing"])],
)
def test_the_only_box_gets_its_role_back(upload, verdict, reported):
    """The content of a file that is uploaded during the change goes only to the new node."""

    async def drive(run):
        old, new = run.cluster.nodes
        operator, role = Operator(run), history(old).current.roles[old.id]
        await lose_the_successor(run, (1,), upload)
        with pytest.raises(Unavailable):
            await old.run(lambda node: node.catalog.ensure_fresh())
        assert not (await operator.troubles(0))["safety"]["readable"]
        preview = await operator.ask(0, "PreviewLostNodeRemoval")
        assert (preview["verdict"], preview["copiesAfter"]) == (verdict, 0)
        assert [each["id"] for each in preview["replacements"]] == [old.id.hex()]
        request = {"nodes": [new.id.hex()], "verdict": "safe", "replacement": old.id.hex()}
        with pytest.raises(AdminError, match="does not match"):
            await operator.ask(0, "RemoveLostNodes", request)
        await operator.remove_lost(0)
        await run.cluster.until(lambda: history(old).nodes() == (old.id,))
        assert history(old).current.roles == {old.id: role}
        await old.run(put, run.bucket, "later", b"later" * 2000)
        await fast_forward(4000)
        for key in FILES:
            assert await old.run(get_or_none, run.bucket, key) == OLD
        assert [kind for kind, _ in await troubles(operator, 0)] == reported

    play(drive, copies=1)


def test_a_retiring_box_is_no_replacement_while_the_others_suffice():
    async def drive(run):
        old, *_, new = run.cluster.nodes
        operator = Operator(run)
        await lose_the_successor(run, (1, 2, 3))
        assert old.id in history(old).nodes()
        preview = await operator.ask(1, "PreviewLostNodeRemoval")
        assert (preview["replacements"], preview["copiesAfter"]) == ([], 2)
        request = {"nodes": [new.id.hex()], "verdict": "unsure", "replacement": old.id.hex()}
        with pytest.raises(AdminError, match="does not match"):
            await operator.ask(1, "RemoveLostNodes", request)

    play(drive)


# --- after the layout change has ended


async def retire_until_some_blocks_have_moved(run):
    """Move the only role to node 1. Return the blocks that it refuses to store."""
    old, new = run.cluster.nodes[:2]
    blocks, withheld = await store_many_and_withhold_half(run)
    await change(run, (1,))
    await run.cluster.until(lambda: history(old).floor == 2)
    await fast_forward(1500)
    assert set(stored_blocks(new)) == blocks - withheld
    return withheld


@pytest.mark.parametrize("way", ["go on alone", "a role", "a role for a third box"])
def test_the_old_box_has_every_file_until_the_last_block_has_moved(way):
    async def drive(run):
        old, new, _ = run.cluster.nodes
        operator = Operator(run)
        await retire_until_some_blocks_have_moved(run)
        assert await membership(operator, 0) == ("retiring", 0)
        assert "rows_set_aside" not in dict(await troubles(operator, 0))
        with pytest.raises(AdminError, match="does not have this choice"):
            await operator.ask(0, "GoOnAlone")
        new.kill(power=True)
        old.kill(power=True)
        await old.start()
        await fast_forward(3000)
        assert await membership(operator, 0) == ("stalled", 0)
        notices = (await operator.troubles(0))["notices"]
        assert [each["kind"] for each in notices] == ["offline", "stalled"]
        if way == "go on alone":
            assert (await operator.ask(0, "PreviewGoingOnAlone"))["setAsideOn"] is not None
            await operator.ask(0, "GoOnAlone")
        else:
            heir = 0 if way == "a role" else 2
            await change(run, (heir,))
            await skip(run, heir, allow=True)
        await pass_days(run, 2)
        await fast_forward(3000)
        assert "rows_set_aside" in dict(await troubles(operator, 0))
        assert await set_aside_files(old, run.bucket) == MANY

    simulate(Workload(drive, (), (), nodes=(1,), copies=(1,), spare=2), 1)


def test_the_old_box_is_emptied_when_the_last_block_has_moved():
    async def drive(run):
        old, new = run.cluster.nodes
        operator = Operator(run)
        withheld = await retire_until_some_blocks_have_moved(run)
        name = old.running.membership.retirement.name
        with pytest.raises(AdminError, match="not known which blocks"):
            await operator.ask(0, "DeleteSetAsideRows", {"name": name})
        withheld.clear()
        await fast_forward(4500)
        assert await membership(operator, 0) == ("retired", 0)
        assert not set_aside_folders(old.files) and not list(stored_blocks(old))
        assert not await troubles(operator, 0)
        await old.stop()
        for key, content in MANY.items():
            assert await new.run(get_or_none, run.bucket, key) == content

    play(drive, copies=1)


@pytest.mark.parametrize(
    ("owner", "fact", "value"),
    [(BlockStore, "has_all_disks", False), (PackedBlocks, "is_indexing", True)],
)
def test_the_old_box_keeps_its_copy_while_it_may_overlook_blocks(monkeypatch, owner, fact, value):
    async def drive(run):
        old = run.cluster.nodes[0]
        await old.run(put, run.bucket, "inline", b"No block is found, and none is queued.")
        await change(run, (1,))
        await run.cluster.until(lambda: history(old).floor == 2)
        with monkeypatch.context() as patch:
            patch.setattr(owner, fact, value)
            await fast_forward(300)
            assert not old.running.workers.resync.length and set_aside_folders(old.files)
        await fast_forward(300)
        assert not set_aside_folders(old.files)

    play(drive, copies=1)


def test_a_box_is_not_called_empty_because_it_was_before_it_got_its_role():
    async def drive(run):
        first, second = run.cluster.nodes
        await store(run)
        await run.cluster.until(lambda: second.running.workers.drain.empty)
        await change(run, (0, 1))
        await acknowledged(run)
        assert second.id in history(first).current.roles
        assert second.running.workers.drain.empty is None

    play(drive, copies=1)


def test_no_file_outlives_its_block_references_on_a_box_that_goes_on_alone():
    async def drive(run):
        old, new = run.cluster.nodes
        operator = Operator(run)

        async def never():
            pass

        old.running.workers.sync._drop_strays = never
        await retire_until_some_blocks_have_moved(run)
        new.kill(power=True)
        await asyncio.sleep(30)
        assert objects(old)
        await operator.ask(0, "GoOnAlone")
        assert not objects(old)
        assert await set_aside_files(old, run.bucket) == MANY

    play(drive, copies=1)


def test_a_box_keeps_no_copy_for_a_layout_with_several():
    async def drive(run):
        await store(run)
        await change(run, (1, 2, 3))
        old = run.cluster.nodes[0]
        await run.cluster.until(lambda: history(old).floor == 2)
        assert not set_aside_folders(old.files)

    play(drive)
