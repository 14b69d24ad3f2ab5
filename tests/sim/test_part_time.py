"""A box that is mostly off still frees the space of old versions, and never frees it early."""

import pytest

from garage_lite.core.block.scrub import INTERVAL_SPREAD_US, INTERVAL_US
from garage_lite.core.model.rowkeys import Table
from tests.services.backup.world import FOLDER
from tests.sim.harness.loop import run
from tests.sim.year.part_time import RULE_DAYS, PartTimeBox
from tests.sim.year.scale import scale_down
from tests.sim.year.story import DAY
from tests.support.seeds import SEED_OFFSET

PAUSED = "lifecycle_paused"
TEN_YEARS = 3650


def simulate(story, monkeypatch):
    async def main():
        box = PartTimeBox(monkeypatch, SEED_OFFSET)
        await box.set_up()
        for key in "abcdefgh":
            await box.change(key)
        await story(box)
        await box.stop()

    scale_down(monkeypatch)
    run(main(), SEED_OFFSET)


async def spend(box, day, *, wrong_days=0, changes="", pulls_plug=False):
    """Switch the box off, and on again for three hours."""
    await box.switch_off(pulls_plug=pulls_plug)
    await box.switch_on(day, wrong_days)
    for key in changes:
        await box.change(key.lower(), deletes=key.isupper())
    await box.stay_on(3)
    await box.check_nothing_is_early()


def alerts_of(box):
    return [(day, turn) for day, kind, turn in box.alerts if kind == PAUSED]


@pytest.mark.timeout(1200)
def test_a_year_of_three_hours_a_day(monkeypatch):
    holiday, wrong_day, last_change = range(200, 230), 100, 320

    async def story(box):
        await box.run(box.backups.set_schedule(FOLDER, 7 * DAY))
        for day in (each for each in range(1, 366) if each not in holiday):
            changes = box.random.choice("abcdefA") * (day <= last_change)
            wrong_days = TEN_YEARS * (day == wrong_day)
            changes += "gH" * (day == wrong_day)
            await spend(box, day, wrong_days=wrong_days, changes=changes, pulls_plug=day % 9 == 0)
            if day not in (wrong_day, *range(holiday.stop, holiday.stop + 9)):
                assert await box.troubles() == [], day
                assert await box.stored_versions() <= box.kept_versions(day - 2), day
        await box.check_space_is_back()
        assert [turn for _, turn in alerts_of(box)] == ["begun", "ended"] * 2

    simulate(story, monkeypatch)


def test_a_holiday_and_a_clock_that_is_far_ahead(monkeypatch):
    async def story(box):
        await spend(box, 1, changes="ab")
        await spend(box, 40, changes="")
        assert await box.troubles() == [PAUSED]
        await spend(box, 41, wrong_days=TEN_YEARS)
        for day in range(42, 48):
            assert await box.stored_versions() == 10
            await spend(box, day)
        await spend(box, 48)
        assert await box.stored_versions() == 8
        await spend(box, 50)
        await box.check_space_is_back()
        assert [turn for _, turn in alerts_of(box)] == ["begun", "ended"]

    simulate(story, monkeypatch)


def test_a_pause_ends_although_the_plug_is_pulled_each_day(monkeypatch):
    async def story(box):
        await spend(box, 1, changes="ab")
        for day in range(40, 56):
            await spend(box, day, pulls_plug=True)
        await box.check_space_is_back()

    simulate(story, monkeypatch)


def test_a_box_that_is_on_twice_a_month(monkeypatch):
    async def story(box):
        await spend(box, 1, changes="abC")
        for day in range(15, 200, 15):
            await spend(box, day)
        assert await box.stored_versions() == 7
        assert box.rows(Table.BLOCK_REF) == 3 * 7
        assert await box.troubles() == [PAUSED]

    simulate(story, monkeypatch)


@pytest.mark.parametrize("wrong_days", [TEN_YEARS, -TEN_YEARS])
def test_the_changes_of_a_day_with_a_wrong_clock_expire_on_time(monkeypatch, wrong_days):
    async def story(box):
        await spend(box, 1, changes="a")
        await spend(box, 1.25, wrong_days=wrong_days, changes="bC")
        for day in range(2, RULE_DAYS + 8):
            await spend(box, day)
        await box.check_space_is_back()

    simulate(story, monkeypatch)


def test_what_a_clock_that_was_ahead_has_scheduled_is_brought_forward(monkeypatch):
    """The clock is wrong for so long that it is trusted, and the rule removes a version."""

    async def story(box):
        await box.change("a")
        await box.switch_off()
        await box.switch_on(1, TEN_YEARS)
        await box.stay_on(25)
        assert await box.stored_versions() == 8 and box.rows(Table.TOMBSTONE)
        box.versions.remove(["a", 0])
        await box.run(box.node.workers.snapshot_hold.begin())
        await box.run(box.node.workers.scrub.command("start"))
        await box.stay_on(1)
        for day in range(3, 7):
            await spend(box, day)
        await box.check_space_is_back()
        assert not box.node.storage.blocks.store.leases.holds_all_blocks
        left_us = box.node.workers.scrub.state.due_us - box.host.clock.now_us()
        assert left_us <= INTERVAL_US + INTERVAL_SPREAD_US

        await spend(box, 30)
        await spend(box, 31)
        assert alerts_of(box)[-1] == (30, "begun"), "once, although it last ended in the future"

    simulate(story, monkeypatch)
