"""Removes boxes that are off, goes on working for days, and then switches them on again."""

from __future__ import annotations

import asyncio

from tests.sim.workloads.directed import SYNC, change, holding
from tests.sim.workloads.layout_changes import acknowledged, keep_apart, losing, settled
from tests.sim.workloads.operator import Operator
from tests.sim.workloads.owner import Owner, members, wait_days

RETURN_SECONDS = 25
"""Long enough for a box to learn the layout, and to try twice to exchange its rows."""


async def _switch_off(run, owner, node):
    run.seen.append(f"node {node.number} is switched off")
    owner.note_leaving(node)
    if run.random.random() < 0.5:
        await node.stop()
    else:
        node.kill(power=False)


async def _remove(run, owner, gone):
    """Remove the boxes in the console or with the layout commands, and return the operator."""
    operator = Operator(run, on_risk=owner.report_loss)
    operator.lost = {node.number for node in gone}
    await asyncio.sleep(20)
    remove = run.random.choice((operator.remove_lost, operator.remove_with_commands))
    await remove(members(run)[0].number)
    await settled(run)
    await asyncio.sleep(10)
    return operator


# --- ways to return


async def _starts(run, operator, node):
    await node.start()


async def _restarts_while_a_member_is_off(run, operator, node):
    member = run.random.choice(members(run))
    await member.stop()
    await node.start()
    await asyncio.sleep(10)
    await node.stop()
    await node.start()
    await asyncio.sleep(10)
    await member.start()


async def _gets_a_role_and_starts(run, operator, node):
    await operator.give_role(members(run)[0].number, node)
    await node.start()


async def _starts_and_gets_a_role(run, operator, node):
    member = members(run)[0]
    await node.start()
    await asyncio.sleep(run.random.choice((0.5, 15)))
    await operator.give_role(member.number, node)


RETURNS = (
    _starts,
    _restarts_while_a_member_is_off,
    _gets_a_role_and_starts,
    _starts_and_gets_a_role,
)


async def _switch_on(run, owner, operator, gone):
    """Bring the first box back in the way that the seed selects, and later the others."""
    first, way = gone[0], RETURNS[run.cluster.seed % len(RETURNS)]
    run.seen.append(f"node {first.number}{way.__name__.replace('_', ' ')}")
    keep_apart(run, gone)
    await way(run, operator, first)
    await asyncio.sleep(RETURN_SECONDS)
    await first.restarted()
    if first in members(run):
        with owner.allowing_failures():
            await owner.check()
        await settled(run)
    await run.cluster.mend()
    await asyncio.sleep(RETURN_SECONDS)
    await owner.check()
    await owner.change_files(members(run))
    await wait_days(0.6, 0.6)  # Rules apply to revived markers, and unused blocks are deleted.
    await owner.check()
    for node in gone:
        owner.check_only_copies(node)


# --- workloads


async def a_removed_box_returns(run):
    """Remove one or two boxes that have no write that the others lack."""
    chance, cluster = run.random, run.cluster
    *boxes, spare = cluster.nodes
    owner = await Owner.begin(run)
    gone = chance.sample(boxes, chance.choice((1, 1, 2)) if len(boxes) == 3 else 1)
    everyone = range(len(cluster.nodes))
    if len(gone) == 1 and chance.random() < 0.4:
        run.seen.append("a layout change begins")
        late = holding(run, SYNC, everyone)
        await change(run, everyone)
        await acknowledged(run)
        await _switch_off(run, owner, gone[0])
        late.let_go()
    else:
        if chance.random() < 0.5:
            await spare.stop()
        for node in gone:
            await _switch_off(run, owner, node)
    operator = await _remove(run, owner, gone)
    await owner.work_for_days(members(run))
    await _switch_on(run, owner, operator, gone)


async def recent_writes_are_given_up(run):
    """Remove two boxes that have acknowledged writes while the third was off."""
    chance, cluster = run.random, run.cluster
    owner = await Owner.begin(run)
    behind, first, second = chance.sample(cluster.nodes, 3)
    await behind.stop()
    await owner.change_files([first, second])
    await asyncio.sleep(2)
    await _switch_off(run, owner, first)
    await wait_days(chance.choice((0.1, 2, 2)))
    with losing(holding(run, "sync/digests", range(3))):  # The contact is too short to catch up.
        await behind.start()
        await asyncio.sleep(chance.choice((0, 5, 5)))
        await _switch_off(run, owner, second)
    operator = await _remove(run, owner, [first, second])
    await owner.check()
    await owner.work([behind])
    await _switch_on(run, owner, operator, [first, second])
