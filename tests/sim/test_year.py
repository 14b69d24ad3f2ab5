"""A year of two friends' backups, with faults. tests/sim/year describes the simulation."""

import itertools
import logging
import random

import pytest

from garage_lite.services.backup.repository.pack import Kind
from tests.sim.harness.loop import run
from tests.sim.year import checks
from tests.sim.year.checks import GAP_SECONDS
from tests.sim.year.model import PHOTO_BYTES, blocks_of
from tests.sim.year.scale import PACK_BYTES, scale_down
from tests.sim.year.story import DAY, HOUR, Friendship
from tests.support.mass_changes import alerts, answer
from tests.support.objects import get_or_none
from tests.support.seeds import SEED_OFFSET

log = logging.getLogger(__name__)

FASTER = 30
"""After the first backups, a pack takes minutes, which is nearer to the jobs' unscaled turns."""


async def check_partial_restore(backup):
    """Every object whose blocks the friend has received can be restored."""
    arrived = {blob for each in backup.traffic.packs.values() for blob in each.blobs}
    (generation,) = await checks.generations_of(backup)
    state = backup.model.at(generation.summary.made_ms)[-1]
    sent = {key: data for key, data in state.items() if data and {*blocks_of(data)} <= arrived}
    assert sum(map(len, sent.values())) >= PACK_BYTES // 2
    assert not generation.is_complete and sent.keys() < state.keys()
    async with checks.new_machine(backup) as (machine, location):
        await machine.restore(path=location, partial=True)
        async with machine.running() as node:
            for key, data in sent.items():
                assert await get_or_none(node.node, await node.bucket(), key) == data, key


async def first_backups(world, photos, days, space):
    """They take days, and go on after a power cut, an outage and a restart."""
    anna, ben = world.homes
    await world.set_up(photos, days, space)
    await world.live_until(1)
    await check_partial_restore(world.offsite[anna])
    async with world.power_cut(anna):
        await world.wait(600)
    await world.wait(8 * HOUR)
    async with world.outage():
        await world.wait(2 * HOUR)
    await world.live_until(2)
    await world.restart(ben)
    assert not any(each.made_ms for each in world.offsite.values())
    await check_partial_restore(world.offsite[ben])
    while not any(each.made_ms for each in world.offsite.values()):
        assert world.day < 2 * days
        await world.live_until(world.day + 1)
    for each in world.local.values():
        times = [*each.made_ms, each.home.host.clock.now_ms()]
        assert len(times) > days
        assert max(b - a for a, b in itertools.pairwise(times)) <= 1000 * GAP_SECONDS, times
    world.wire.bytes_per_second *= FASTER
    await world.wait_for(lambda: all(each.made_ms for each in world.offsite.values()), 12)


def is_current(backup):
    schedule, now_ms = backup.schedule, backup.home.host.clock.now_ms()
    is_new = now_ms - schedule.good_ms <= 1000 * GAP_SECONDS
    return is_new and schedule.failure is None and backup.state == "idle"


async def check_all(world, chance):
    await world.wait_for(lambda: all(map(is_current, world.backups)), 6)
    for each in world.backups:
        await checks.check_history(each, chance)
        figures = {"space": await checks.check_space(each)}
        checks.check_packs_stay(each, await each.files())
        if not each.is_local:
            figures["vault"] = await checks.check_vault(each, world.loop.time())
            figures["sent"] = checks.check_sent(each, world.day)
            figures["received"] = checks.check_received(each, world.day)
        log.info("day %d, %s: %s", world.day, each, {k: [*map(int, v)] for k, v in figures.items()})
    log.info("the link: %d bytes of %d", *checks.check_link(world))
    for home in world.homes:
        (counted,) = home.node.catalog.settings("mass-changes:").values()
        answered_ms = max((until_ms for *_, until_ms in counted["accepted"]), default=0)
        is_just_answered = home.host.clock.now_ms() - answered_ms < 2000 * DAY
        assert counted["bursts"] or is_just_answered, counted
        assert not home.node.storage.mass_changes.open()
    assert not world.loop.unforeseen


async def check_coverage(world):
    for each in world.backups:
        checks.check_coverage(each, await each.files())


# --- the faults


async def lose_and_damage_packs(world):
    await world.offsite[world.anna].lose_pack()
    await world.offsite[world.ben].damage_pack()
    await world.local[world.anna].damage_pack()
    await world.local[world.ben].lose_pack()


async def lose_and_damage_caches(world):
    await world.wait_for(lambda: all(each.state == "idle" for each in world.backups), 6)
    deleted, damaged = (home.host.cache_files() for home in world.homes)
    assert len(deleted) == len(damaged) == 2
    for path in deleted:
        path.unlink()
    for path in damaged:
        content = bytearray(path.read_bytes())
        for at in world.ben.random.sample(range(0, len(content), 512), len(content) // 5120):
            content[at : at + 512] = world.ben.random.randbytes(512)
        path.write_bytes(content)
    for each in world.backups:
        each.lost_caches += 1


async def interrupt_runs(world):
    """Each fault comes in the middle of a run, and hits the guest or its host."""
    anna, ben = world.homes
    await world.while_sending(anna)
    async with world.power_cut(world.anna.random.choice(world.homes)):
        await world.wait(HOUR)
    await world.while_sending(ben)
    await world.restart(world.anna.random.choice(world.homes))


async def pause(world, days):
    backup = world.offsite[world.anna]
    home, traffic = backup.home, backup.traffic
    await world.while_sending(home)
    world.interrupt()
    await home.run(home.backups.set_paused(backup.address, True))
    await world.wait(600)
    before = traffic.sent.total(), traffic.received.total()
    await world.restart(home)
    await world.live_for(days)
    assert backup.state == "paused"
    assert (traffic.sent.total(), traffic.received.total()) == before
    await world.wait_for(lambda: is_current(world.local[home]), 3)
    await home.run(home.backups.set_paused(backup.address, False))
    await world.wait_for(lambda: is_current(backup), 6)


async def outage(world, days):
    async with world.outage():
        await world.live_for(days)
        assert all(each.schedule.failure for each in world.offsite.values())
        await world.wait_for(lambda: all(map(is_current, world.local.values())), 3)
    await world.wait_for(lambda: all(map(is_current, world.backups)), 8)


async def exceed_quotas(world, days, space):
    """Anna's run with new videos has sent eight packs when Ben stops her space from growing. Ben
    gets half of what he uses. After some days, she deletes the videos and he gets it back."""
    anna, ben = offsite = world.offsite[world.anna], world.offsite[world.ben]
    videos = [f"videos/{number}" for number in range(16 * PACK_BYTES // PHOTO_BYTES)]
    sent = anna.traffic.sent[Kind.DATA]
    for key in videos:
        await anna.model.store(key, PHOTO_BYTES)
    await anna.home.run(anna.request_run())
    await world.wait_for(lambda: anna.traffic.sent[Kind.DATA] >= sent + 8 * PACK_BYTES, 12, 60)
    await anna.set_quota(await anna.used())
    await ben.set_quota(await ben.used() // 2)
    await world.live_for(days)
    for each in offsite:
        assert " is full" in each.schedule.failure.message, each
    anna.refused_bytes += max(0, 16 * PACK_BYTES - (anna.traffic.sent[Kind.DATA] - sent))
    assert not await anna.home.run(alerts(anna.home.node))
    for key in videos:
        await anna.model.store(key, None)
    # The videos were over a fifth of her files, so she is asked whether that was intended.
    ((_, deleted, _),) = await anna.home.run(alerts(anna.home.node))
    assert deleted >= len(videos)
    await anna.home.run(answer(anna.home.node))
    await ben.set_quota(space)
    await world.wait_for(lambda: is_current(ben), 8)


async def recover_by_itself(world, space):
    """Anna's quota stays. Her unused packs are removed, and the vault then lets them expire."""
    anna, end = world.offsite[world.anna], world.loop.time() + checks.VAULT_SECONDS + DAY
    while not is_current(anna):
        assert world.loop.time() < end
        await world.live_for(1)
    log.info("recovered %.0f days early", (end - world.loop.time()) / DAY)
    await anna.set_quota(space)


def simulate(story, monkeypatch, seed):
    async def main():
        world = Friendship(monkeypatch, seed)
        await story(world, random.Random(seed))
        for home in world.homes:
            await home.stop()

    scale_down(monkeypatch)
    run(main(), seed)


async def first_days(world, chance):
    """It leaves out what takes a pass of the daily check, or the vault's 30 days."""
    await first_backups(world, 20, 2.5, 20 * 10**6)
    for each in world.backups:
        await each.lose_pack()
    await pause(world, 0)
    await lose_and_damage_caches(world)
    await world.live_for(1)
    await check_all(world, chance)


async def a_year(world, chance):
    space = 40 * 10**6

    async def month_over_quota():
        await exceed_quotas(world, 30, space)
        for each in world.backups:
            await world.wait_for(lambda each=each: each.state == "idle", 6, 600)
            await checks.check_history(each, chance)
        await recover_by_itself(world, space)

    await first_backups(world, 64, 4, space)
    faults = {
        2: lambda: lose_and_damage_packs(world),
        3: lambda: outage(world, 9),
        4: lambda: lose_and_damage_caches(world),
        5: lambda: pause(world, 10),
        7: month_over_quota,
        10: lambda: lose_and_damage_caches(world),
        11: lambda: outage(world, 2),
    }
    for month in range(1, 13):
        if world.day >= month * 365 // 12:
            continue  # The recovery has taken this month.
        if month in faults:
            await faults[month]()
        else:
            await world.live_for(chance.randrange(1, 20))
            await interrupt_runs(world)
        await world.live_until(month * 365 // 12)
        await check_all(world, chance)
        if month > 1:
            await check_coverage(world)


def test_first_days(monkeypatch):
    simulate(first_days, monkeypatch, SEED_OFFSET)


@pytest.mark.timeout(3600)
def test_a_year(monkeypatch):
    simulate(a_year, monkeypatch, SEED_OFFSET)
