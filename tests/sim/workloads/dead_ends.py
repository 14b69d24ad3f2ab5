"""Any owner presses any button at any time. Afterwards no box is in a dead end, and no file lost.

All workloads here end with `find_the_way_out`, which has the checks.
"""

from __future__ import annotations

import asyncio
import functools
from itertools import combinations

from tests.sim.harness.loop import fast_forward
from tests.sim.workloads.buttons import REFUSALS, Boxes
from tests.sim.workloads.owner import wait_days

RETURN_SECONDS = 30
"""Long enough for the boxes to connect, and to compare their layouts."""
ROLE_SECONDS = 120
"""Long enough for a role to bring back a box that first waits for other removed boxes."""
ROUNDS = 60
"""The retirement of a box can take two deletion delays."""
ROUND_SECONDS = 30
WORKING = ("member", "alone")
REMOVED = ("outdated", "banned")
ADVICE = ("skip_dead", "give_up_data", "accept_loss")
HARMLESS = ("rows_set_aside", "lifecycle_paused", "blocks_missing")
"""Troubles of a box that works. `Uploads.check` decides whether a block may be missing."""


# --- the final checks


async def find_the_way_out(boxes):
    """End the faults, and let each owner use the console until every box works."""
    for box in list(boxes.all):
        await boxes.switch_on(box)
    majorities = _majorities(boxes)
    boxes.heal()
    await asyncio.sleep(RETURN_SECONDS)
    await _check_majorities(boxes, majorities)
    await _check_roles(boxes)
    await _use_the_consoles(boxes)
    for box in boxes.up():
        await boxes.repair_blocks(box)
    await asyncio.sleep(10)
    await wait_days(0.1, 1.2, 0.1)  # Cascades run, and unused blocks are deleted.
    await boxes.uploads.check(boxes.up())
    await _keep_one_group(boxes)


def _majorities(boxes):
    """Return each group that has most storage nodes of its layout, with its active versions."""
    found = []
    for group in boxes.groups():
        active = boxes.history(group[0]).active
        staying = [box for box in group if box.is_up and not box.running.membership.is_joining]
        members = [box for box in staying if box.id in active[0].storage_nodes]
        if len(active) == 1 and 2 * len(members) > len(active[0].storage_nodes):
            found.append((members, active))
    return found


async def _check_majorities(boxes, majorities):
    """Check that they serve, unless they have banned each other, are recovering, or take part in a
    layout change that another box had begun."""
    for members, active in majorities:
        if any(boxes.bans.separate(a.id, b.id) for a, b in combinations(members, 2)):
            continue
        if any(box.is_up and box.running.workers.is_recovering() for box in members):
            continue
        if any(boxes.history(box).active != active for box in members):
            continue
        numbers = [box.number for box in members]
        for box in members:
            if not await boxes.uploads.can_store(box):
                boxes.run.wrong.append(f"box {box.number} of the majority {numbers} has stopped")


async def _check_roles(boxes):
    """Check that a role brings a removed box back, without a choice of its owner."""
    waiting = await _removed_with_role(boxes)
    if waiting:
        await asyncio.sleep(ROLE_SECONDS)
        for box in sorted(waiting & await _removed_with_role(boxes), key=lambda box: box.number):
            boxes.run.wrong.append(f"box {box.number} has a role again, and still serves nothing")


async def _removed_with_role(boxes):
    states = await _states(boxes)
    return {
        box
        for box, state in states.items()
        for peer, peer_state in states.items()
        if state == "outdated" and peer_state not in REMOVED
        if not boxes.bans.separate(box.id, peer.id)
        if box.id in boxes.history(peer).current.roles
        if boxes.history(peer).current.number > boxes.history(box).current.number
    }


async def _states(boxes):
    states = {}
    for box in boxes.all:
        await box.restarted()
        if box.is_up:
            states[box] = box.running.membership.state.value
    return states


async def _use_the_consoles(boxes):
    calm_rounds = 0
    for _ in range(ROUNDS):
        problems = {box.number: await _look_after(boxes, box) for box in list(boxes.all)}
        calm_rounds = 0 if any(problems.values()) else calm_rounds + 1
        if calm_rounds == 2:
            return
        await fast_forward(ROUND_SECONDS)
    for number, problem in problems.items():
        if problem:
            boxes.run.wrong.append(f"box {number} is in a dead end: {problem}")


async def _look_after(boxes, box):
    """Take the next step in one box's console. Return what is wrong with the box, or ""."""
    await box.restarted()
    try:
        found = await boxes.membership(box)
        troubles = (await boxes.ask(box, "ListClusterTroubles"))["troubles"]
    except REFUSALS as error:
        return f"its console fails with {error!r}"
    state, kinds = found["state"], sorted({one["kind"] for one in troubles} - set(HARMLESS))
    problem = f"it is {state}, with the choices {found['choices']} and the troubles {kinds}"
    if found["isJoining"] and state not in REMOVED and _has_group(boxes, box):
        return f"it does not finish joining ({found['error']}); {problem}"
    has_lost_its_place = state in (*REMOVED, "stalled", "retired", "spare")
    if has_lost_its_place or (state == "split" and box not in _strongest_group(boxes)):
        await _choose(boxes, box, found)
        return problem
    has_acted = await _go_on_without_others(boxes, box, troubles)
    if has_acted or kinds or state not in WORKING:
        return problem
    if found["isJoining"] or len(boxes.history(box).active) > 1:
        return f"its change does not end; {problem}"
    return "" if await boxes.uploads.can_store(box) else f"it refuses uploads; {problem}"


def _strongest_group(boxes):
    """Return the group that the owners agree to keep."""
    serving = [[box for box in group if _serves(box)] for group in boxes.groups()]
    return max(serving, key=len)


def _has_group(boxes, box):
    """Return whether a box can reach a box of its own group that serves."""
    group = next(group for group in boxes.groups() if box in group)
    peers = [one for one in group if one is not box and _serves(one)]
    return any(not boxes.bans.separate(box.id, one.id) for one in peers)


def _serves(box):
    return box.is_up and box.running.membership.state.value in (*WORKING, "split")


async def _choose(boxes, box, found):
    """Take any of the choices. Few owners set a box up again, since that excuses losses."""
    chance, inviters = boxes.run.random, _strongest_group(boxes)
    weights = {"go_on_alone": 3, "join_again": 6 * bool(inviters), "set_up_again": 0.5}
    if not found["choices"]:
        return
    choice = chance.choices(found["choices"], [weights[one] for one in found["choices"]])[0]
    if choice == "go_on_alone":
        await boxes.go_on_alone(box)
    elif choice == "set_up_again":
        await boxes.set_up_again(box)
    elif found["hasRole"] and chance.random() < 0.5:
        await boxes.join_with_role(box)
    else:
        await boxes.join_by_invitation(box, chance.choice(inviters))


async def _go_on_without_others(boxes, box, troubles):
    """Follow the advice about boxes that don't come back. Return whether there was any."""
    offered = [action for one in troubles for action in one["actions"] if not action["refusal"]]
    for action in offered:
        if action["name"] in ADVICE:
            await boxes.follow_advice(box, action["name"], action)
            return True
    try:
        preview = await boxes.ask(box, "PreviewLostNodeRemoval")
    except REFUSALS:
        return True
    gone = [one["id"] for one in preview["nodes"]]
    if preview["verdict"] == "no_copy":  # The dialog then has no button.
        await boxes.take_over(box, gone)
    elif gone and not await boxes.these_boxes_are_gone(box):
        await boxes.discard_staged_changes(box)
    return bool(gone)


async def _keep_one_group(boxes):
    """Leave one cluster for the checks that follow every workload."""
    kept = _strongest_group(boxes)
    for box in boxes.all:
        if box not in kept:
            await boxes.switch_off(box)
    boxes.cluster.nodes = kept


def with_way_out(story):
    @functools.wraps(story)
    async def drive(run):
        async with Boxes.begin(run) as boxes:
            await story(boxes)
            await find_the_way_out(boxes)

    return drive


# --- directed stories


@with_way_out
async def one_box_declares_the_others_gone(boxes):
    """Its internet is down, and both sides go on uploading. With an odd seed it bans them too."""
    a, b, c = boxes.all
    boxes.cut_off(a)
    await asyncio.sleep(20)
    assert await boxes.these_boxes_are_gone(a)
    if boxes.cluster.seed % 2:
        await boxes.ban(a, b)
        await boxes.ban(a, c)
    await asyncio.sleep(30)
    for box in (a, b):
        assert all(one.is_acked for one in await boxes.uploads.add_each_size(box))


@with_way_out
async def an_unplugged_box_is_declared_gone(boxes):
    """With an odd seed, the other box then breaks, so that only the removed one has the files."""
    a, b = boxes.all
    await asyncio.sleep(5)
    await boxes.switch_off(b, "power cut")
    await asyncio.sleep(20)
    assert await boxes.these_boxes_are_gone(a)
    if boxes.cluster.seed % 2:
        await boxes.admit(a, b)
    await asyncio.sleep(30)
    await boxes.switch_on(b)
    await asyncio.sleep(RETURN_SECONDS)
    if boxes.cluster.seed % 2:
        await boxes.lose(a)


@with_way_out
async def a_removed_box_gets_a_role(boxes):
    """It has missed deletions whose tombstones are gone."""
    a, _, c = boxes.all
    await asyncio.sleep(5)
    await boxes.switch_off(c)
    await asyncio.sleep(20)
    assert await boxes.these_boxes_are_gone(a)
    await asyncio.sleep(30)
    for upload in boxes.uploads.all[::2]:
        await boxes.uploads.delete(a, upload)
    await wait_days(1.2, 1.2, 1.2)  # The tombstones are collected.
    await boxes.switch_on(c)
    assert await boxes.give_role(a, c)


@with_way_out
async def the_majority_joins_one_box(boxes):
    """Both groups have deleted and uploaded. One of the joined boxes then becomes the only one,
    which runs its queued cascades without asking anybody."""
    a, b, c = boxes.all
    uploads = boxes.uploads
    shared = list(uploads.all)
    await asyncio.sleep(5)
    boxes.cut_off(a)
    await asyncio.sleep(20)
    assert await boxes.these_boxes_are_gone(a)
    await asyncio.sleep(15)
    await uploads.add_each_size(b)
    for upload in shared:
        await uploads.delete(a if upload.value % 2 else b, upload)
    boxes.heal()
    for box in (b, c):
        await asyncio.sleep(15)
        assert await boxes.join_by_invitation(box, a)
    for box in (c, a):
        await asyncio.sleep(30)
        assert await boxes.retire(b, box)


# --- any button at any time


@with_way_out
async def owners_press_any_button(boxes):
    """Each fault is followed by a few presses, which may overlap. Uploads go on all the time."""
    chance = boxes.run.random
    presses, ending = [], asyncio.Event()
    uploading = asyncio.create_task(_keep_uploading(boxes, ending))
    try:
        for _ in range(chance.randint(3, 7)):
            await _cause_a_fault(boxes)
            await asyncio.sleep(chance.choice((1, 15, 15, 30)))
            for _ in range(chance.randint(1, 3)):
                presses.append(asyncio.create_task(_press_something(boxes)))
                await asyncio.sleep(chance.choice((0.01, 0.3, 5, 20, 40)))
        await asyncio.gather(*presses)
    finally:
        ending.set()
        await uploading


async def _keep_uploading(boxes, ending):
    chance = boxes.run.random
    while not ending.is_set():
        if running := boxes.up():
            await boxes.uploads.change_something(chance.choice(running))
        await asyncio.sleep(chance.expovariate(1 / 4))


async def _cause_a_fault(boxes):
    chance = boxes.run.random
    box, fault = chance.choice(boxes.all), chance.random()
    if fault < 0.35:
        boxes.heal()
        boxes.cut_off(*chance.sample(boxes.all, chance.randint(1, max(1, len(boxes.all) // 2))))
    elif fault < 0.55:
        await boxes.switch_off(box, chance.choice(("stop", "kill", "power cut")))
    elif fault < 0.58 and len(boxes.all) > 1:
        await boxes.lose(box)
    elif fault < 0.68:
        boxes.run.seen.append("days pass")
        await wait_days(1.2, 1.2)
    else:
        boxes.heal()
        for one in list(boxes.all):
            if chance.random() < 0.8:
                await boxes.switch_on(one)


async def _press_something(boxes):
    """Press a button of any running box. One that suits the box's state is more likely."""
    chance = boxes.run.random
    if not boxes.up():
        return
    box = chance.choice(boxes.up())
    other = chance.choice([one for one in boxes.all if one is not box] or [box])
    roles, membership = boxes.history(box).current.roles, box.running.membership
    is_anyone_off = not roles.keys() <= {box.id, *box.peers.links}
    has_choices = membership.state.value != "member"
    weights = {
        functools.partial(boxes.these_boxes_are_gone, box): 10 if is_anyone_off else 0.2,
        functools.partial(boxes.ban, box, other): other is not box,
        functools.partial(boxes.give_role, box, other): 0 if other.id in roles else 5,
        functools.partial(boxes.retire, box, chance.choice((box, other))): 1,
        functools.partial(boxes.go_on_alone, box): 3 if has_choices else 0.2,
        functools.partial(boxes.join_with_role, box): 1 if has_choices else 0.2,
        functools.partial(boxes.join_by_invitation, box, other): 4 if has_choices else 0.2,
        functools.partial(boxes.set_up_again, box): 1 if has_choices else 0.2,
        functools.partial(boxes.invite_new_box, box): 4 * boxes.unused,
        functools.partial(boxes.delete_set_aside_rows, box): 3 * len(membership.set_aside.names),
    }
    await chance.choices(list(weights), list(weights.values()))[0]()
