"""Dead ends that the workload "any button" has found."""

import asyncio

import pytest

from garage_lite.core.errors import DiskFull
from tests.sim.harness.bans import GOSSIP_SECONDS
from tests.sim.harness.loop import fast_forward
from tests.sim.harness.simulation import Workload, simulate
from tests.sim.workloads.buttons import Boxes


def play(story, boxes):
    async def drive(run):
        async with Boxes.begin(run) as made:
            await story(made)

    simulate(Workload(drive, (), (), nodes=(boxes,), copies=(min(boxes, 3),)), 1)


async def state_of(boxes, box):
    return (await boxes.membership(box))["state"]


async def split_and_join(boxes):
    """Leave the second of two boxes as a member with set-aside rows, and blocks that they hold."""
    a, b = boxes.all
    boxes.cut_off(a)
    await asyncio.sleep(20)
    assert await boxes.these_boxes_are_gone(a) and await boxes.these_boxes_are_gone(b)
    await boxes.uploads.add_each_size(b)
    boxes.heal()
    assert await boxes.join_by_invitation(b, a)
    await asyncio.sleep(30)
    assert await state_of(boxes, b) == "member"


def test_a_box_with_set_aside_rows_retires_once_it_has_handed_over_its_blocks():
    async def story(boxes):
        a, b = boxes.all
        await split_and_join(boxes)
        assert await boxes.retire(a, b)
        await boxes.cluster.until(lambda: b.id not in boxes.history(b).nodes())
        boxes.cut_off(a)
        await fast_forward(120)
        assert await state_of(boxes, b) == "stalled"
        boxes.heal()
        await fast_forward(1500)
        assert await state_of(boxes, b) == "retired"
        await boxes.uploads.check([a, b])

    play(story, 2)


def test_the_only_box_finishes_joining_when_a_retired_box_invites_it():
    async def story(boxes):
        a, b = boxes.all
        assert await boxes.retire(a, b)
        await asyncio.sleep(30)
        assert await boxes.join_by_invitation(a, b)
        await asyncio.sleep(10)
        found = await boxes.membership(a)
        assert (found["state"], found["isJoining"]) == ("alone", False)

    play(story, 2)


async def split_and_retire(boxes):
    """Make the first two boxes ban each other. The third retires from the second one's group."""
    a, b, c = boxes.all
    boxes.cut_off(a)
    await asyncio.sleep(20)
    assert await boxes.these_boxes_are_gone(a) and await boxes.these_boxes_are_gone(b)
    assert await boxes.retire(b, c)
    await boxes.cluster.until(lambda: c.running.membership.state.value == "retired")
    boxes.heal()


@pytest.mark.parametrize("is_stored", [True, False])
def test_a_joining_box_takes_no_ban_of_its_new_group_unless_it_stays(is_stored, monkeypatch):
    """Its former group gossips while it stores the request to join."""

    async def story(boxes):
        a, _, c = boxes.all
        await split_and_retire(boxes)
        store_request = c.running.membership._store_request

        async def store_slowly(request):
            await asyncio.sleep(2 * GOSSIP_SECONDS)
            if not is_stored:
                raise DiskFull("the disk is full")
            await store_request(request)

        monkeypatch.setattr(c.running.membership, "_store_request", store_slowly)
        assert await boxes.join_by_invitation(c, a) == is_stored
        await asyncio.sleep(40)
        assert boxes.bans.of(c.id).bans(a.id) != is_stored
        assert boxes.layout_text(c) == ("3: [0, 2]" if is_stored else "3: [1]")

    play(story, 3)


def test_a_joining_box_does_not_follow_its_former_group_again():
    """It has no rows after its restart, and the former group has the higher layout version."""

    async def story(boxes):
        a, _, c = boxes.all
        await split_and_retire(boxes)
        assert await boxes.join_by_invitation(c, a)
        boxes.cut_off(a)
        await asyncio.sleep(15)
        boxes.heal()
        await asyncio.sleep(40)
        layouts = [boxes.layout_text(box) for box in boxes.all]
        assert layouts == ["3: [0, 2]", "3: [1]", "3: [0, 2]"]
        await boxes.uploads.check(boxes.all)

    play(story, 3)


def test_a_box_that_cannot_take_its_role_does_not_keep_a_dead_one_from_being_removed():
    async def story(boxes):
        a, b, c = boxes.all
        assert await boxes.retire(a, c)
        await asyncio.sleep(30)
        await boxes.lose(b)
        assert await boxes.join_by_invitation(c, a)
        await asyncio.sleep(25)
        assert await boxes.these_boxes_are_gone(a)
        await asyncio.sleep(30)
        assert set(boxes.history(a).current.roles) == {a.id, c.id}

    play(story, 3)


def test_a_retired_box_brings_no_bucket_into_the_other_group():
    """It has no rows of files, and the other group has the higher layout version."""

    async def story(boxes):
        a, b, c = boxes.all
        boxes.cut_off(a)
        await asyncio.sleep(20)
        for _ in range(2):
            assert await boxes.these_boxes_are_gone(a) and await boxes.give_role(a, b)
        assert await boxes.these_boxes_are_gone(a)
        await b.run(lambda node: node.buckets.create(global_alias="of-the-majority"))
        assert await boxes.take_over(b, [a.id.hex(), c.id.hex()])
        await asyncio.sleep(5)
        assert await boxes.these_boxes_are_gone(b)
        await asyncio.sleep(30)
        await boxes.switch_off(b)
        for one, other in ((a, c), (c, a)):
            await boxes.admit(one, other)
        boxes.heal()
        await asyncio.sleep(20)
        assert await boxes.join_by_invitation(c, a)
        await asyncio.sleep(40)
        assert boxes.layout_text(a) == "7: [0, 2]"
        assert len(list(a.running.catalog.buckets())) == 2

    play(story, 3)
