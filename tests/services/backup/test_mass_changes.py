"""The generation that a backup keeps for an unanswered mass change."""

import asyncio

import pytest

from garage_lite.core.model.mass_changes import Hold
from garage_lite.services.backup.generations import set_retention
from garage_lite.services.backup.repository.retention import ONLY_THE_LAST
from garage_lite.services.backup.repository.root import Generation, Owner, Root, Summary
from garage_lite.services.backup.sources.running import node_claimant
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import LOCATION, SimHost
from tests.support.mass_changes import answer, delete, make_home, names


@pytest.mark.parametrize(
    ("until_ms", "is_unsure", "third", "expected"),
    [
        (None, False, {}, [30]),
        (35, False, {}, [30]),
        (25, False, {}, [20]),
        (35, True, {}, [30, 20]),
        (45, False, {"problems": ["lost"]}, [40, 30]),
        (35, False, {"problems": ["lost"]}, [30, 20]),
        (45, False, {"history": {"left_out": ["b"]}}, [40]),
    ],
)
def test_which_is_kept(until_ms, is_unsure, third, expected):
    made = [
        Generation(Summary(ms, "", "", 0, 0, 0, 0), [], 0, 0, **(third if ms == 30 else {}))
        for ms in (50, 40, 30, 20, 10)
    ]
    root = Root("", 0, Owner("", ""), ONLY_THE_LAST, tuple(made))
    kept = root.retained(holds=[Hold("b", 25, until_ms, is_unsure)]).generations
    assert [each.summary.made_ms for each in kept] == [50, *expected]


@pytest.mark.tier("medium")
@pytest.mark.parametrize("versions", [True, False])
@simulated
async def test_it_is_kept_until_the_answer(versions):
    host, made = SimHost(), []

    async def back_up():
        await asyncio.sleep(1)
        await box.back_up(retention=ONLY_THE_LAST)
        kept = (await host.root()).generations
        made.append(kept[0].summary.made_ms)
        assert all(each.is_complete for each in kept)
        return [made.index(each.summary.made_ms) for each in kept]

    async with host.running() as box:
        await make_home(box.node, names("a", 20), versions=versions)
        await back_up()
        await asyncio.sleep(1)
        await delete(box.node, names("a", 20))
        await back_up()
        assert await back_up() == [2, 1 if versions else 0]
    async with host.running() as box:
        if not versions:
            await box.node.buckets.delete(box.node.catalog.resolve("home").id)
        await set_retention(host, LOCATION, await node_claimant(host, box.node), ONLY_THE_LAST)
        assert await back_up() == ([3, 1] if versions else [3, 2, 0])
        await answer(box.node)
        assert await back_up() == [4]
