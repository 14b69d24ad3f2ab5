"""When a scheduled backup is due or overdue, how that is stored, and the conditions it raises."""

from dataclasses import replace

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.health.backups import (
    DESTINATIONS_MAX,
    INCOMPLETE,
    OLDER_DAMAGE,
    BackupRecord,
    CheckPass,
    FailedRun,
    GoodBackup,
    Verification,
)
from garage_lite.core.health.conditions import conditions
from garage_lite.core.health.events import (
    HealthEvent,
    Transition,
    new_events,
    newest_first,
    still_open,
)
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.migrations.messages import with_sentence_code
from garage_lite.core.records import unpack
from garage_lite.core.text.message import with_code
from garage_lite.services.backup.api.conditions import BACKUP_FAILED
from garage_lite.services.backup.due import (
    check_share,
    is_run_due,
    is_sample_due,
    pass_days,
)
from garage_lite.services.backup.service import BackupObservation
from garage_lite.web.admin.handlers.event_messages import sentence_of
from tests.core.health.services import observing, returning

HOUR_MS = 3_600_000
DAILY = BackupRecord().scheduled("/usb", 86_400, 0)
FRIEND = "friend:paul"
BOTH = BackupRecord().scheduled(FRIEND, 3600, 5).scheduled("/usb", 86_400, 0)


def test_a_daily_backup_is_due_after_a_day_and_overdue_half_a_day_later():
    assert is_run_due(DAILY.schedule, 0)
    schedule = DAILY.succeeded(GoodBackup(HOUR_MS, "/usb", 1, 1)).schedule
    assert [is_run_due(schedule, hours * HOUR_MS) for hours in (0, 24, 25)] == [True, False, True]
    assert [schedule.is_overdue(hours * HOUR_MS) for hours in (37, 38)] == [False, True]


def test_only_the_scheduled_folder_counts_for_the_schedule():
    record = DAILY.failed("/usb", FailedRun(0, "unplugged"))
    assert not is_run_due(record.schedule, HOUR_MS - 1) and is_run_due(record.schedule, HOUR_MS)
    record = record.succeeded(GoodBackup(40 * HOUR_MS, "/other", 1, 1))
    assert record.schedule.failure is not None and record.schedule.is_overdue(40 * HOUR_MS)
    assert DAILY.failed("/other", FailedRun(0, "full")) == DAILY


def test_a_backup_is_sampled_daily_also_if_the_clock_went_back():
    record = BOTH.succeeded(GoodBackup(0, FRIEND, 1, 1)).succeeded(GoodBackup(0, "/usb", 1, 1))
    assert [is_sample_due(each, 0) for each in record.destinations] == [True, False]
    assert is_sample_due(record.find("/usb"), 25 * HOUR_MS)
    sampled = record.changed(FRIEND, verification=Verification(HOUR_MS, None, True)).find(FRIEND)
    assert [is_sample_due(sampled, hours * HOUR_MS) for hours in (0, 24, 25)] == [True, False, True]


def test_only_a_single_folder_is_replaced_without_being_asked():
    assert BOTH.replaced_by("/new", add=False) == "/usb"
    assert BOTH.replaced_by("/new", add=True) is BOTH.replaced_by(FRIEND, add=False) is None
    for record, address in ((BOTH, "friend:ann"), (BOTH.scheduled("/b", 60, 0), "/new")):
        with pytest.raises(InvalidArgument, match="--add"):
            record.replaced_by(address, add=False)
    full = BackupRecord()
    for number in range(DESTINATIONS_MAX):
        full = full.scheduled(f"/{number}", 60, 0)
    with pytest.raises(InvalidArgument, match="at most"):
        full.replaced_by("/new", add=True)


def test_a_record_survives_saving():
    record = BOTH.succeeded(GoodBackup(7, "/usb", 1, 2)).failed("/usb", FailedRun(9, "full"))
    record = record.changed(FRIEND, verification=Verification(1, "x", True), is_encrypted=True)
    assert BackupRecord.load(record.rows().get) == record


def check(events, *backups):
    """Run one health check, and return the sentences that it adds to the displayed events."""
    seen = observing(backups=returning(observations=backups))
    now_ms = 10 * len(events)
    new = new_events(conditions(seen, still_open(events)), events, now_ms, seen)
    events += new
    return [sentence_of(event, "en") for event in newest_first(new)]


def test_each_destination_has_its_own_alerts_and_turning_one_off_is_no_recovery():
    events, usb = [], BackupObservation("/usb", "Unplugged.", is_overdue=True)
    friend = BackupObservation(FRIEND, is_unconfirmed=True)
    failed, overdue, unconfirmed = check(events, usb, friend)
    assert "in /usb failed. Unplugged." in failed and "in /usb is overdue" in overdue
    assert "not yet confirmed" in unconfirmed
    (second,) = check(events, usb, replace(friend, error="Offline."))
    assert "in friend:paul failed. Offline." in second
    (off,) = check(events, replace(friend, error="Offline."))
    assert off.endswith("in /usb was turned off.")
    confirmed, recovered = check(events, BackupObservation(FRIEND))
    assert confirmed.endswith("is confirmed.") and recovered.endswith("is no longer failing.")
    assert newest_first(events + events) == newest_first(events)


def test_a_failure_that_began_before_an_update_continues():
    begun = HealthCondition(BACKUP_FAILED, "a", {"name": "a", "reason": "Full."})
    events = [HealthEvent(0, Transition.BEGUN, begun)]
    assert check(events, BackupObservation("/usb", "Full.")) == []
    (off,) = check(events)
    assert off.endswith("was turned off.") and "?" not in off


@pytest.mark.parametrize(("address", "days"), [("/usb", 90), (FRIEND, 365), ("https://s/b", 730)])
def test_the_daily_shares_add_up_to_the_backup_whatever_the_clock_says(address, days):
    total, day = 2 * 10**12, 24 * HOUR_MS
    share = check_share(address, total, 0, day)
    assert (days - 1) * share < total <= days * share and pass_days(address) == days
    assert check_share(address, total, None, 0) == check_share(address, total, 9 * day, 0) == share
    assert check_share(address, total, 0, day // 4) == pytest.approx(share / 4)
    assert check_share(address, total, 0, 10_000 * day) == pytest.approx(2 * share)
    assert check_share(address, 10**9, 0, day) == 16 << 20


def test_the_position_of_a_check_is_stored_and_may_gain_fields():
    check = CheckPass("id", 5, b"name", 1, 2)
    record = BOTH.changed(FRIEND, check=check, full_check=check._replace(position=None))
    assert BackupRecord.load(record.rows().get).destinations == record.destinations
    assert unpack(CheckPass, [*check, "later"]) == check


@pytest.mark.parametrize(
    ("lost_blocks", "unaccepted"),
    [
        (
            "The backup is incomplete. Blocks that the node has lost: 2",
            "The backup is incomplete. The node has a loss that is not accepted yet (rows).",
        ),
        (
            with_code("Any words", INCOMPLETE, problems=""),
            with_code("Other words", INCOMPLETE, problems="backup.own_loss"),
        ),
    ],
    ids=["stored by a release", "reworded"],
)
def test_incomplete_runs_are_soon_repeated_only_at_the_interval(lost_blocks, unaccepted):
    def hours_of_runs(message, **options):
        record, hours = BackupRecord().scheduled("/usb", 86_400, 0), []
        for hour in range(60):
            if is_run_due(record.schedule, hour * 3_600_000, **options):
                record = record.failed(
                    "/usb", FailedRun(hour * 3_600_000, with_sentence_code(message))
                )
                record = BackupRecord.load(record.rows().get)
                hours.append(hour)
        return hours

    assert hours_of_runs(lost_blocks, has_loss=False) == [0, 1, 7, 31, 55]
    assert hours_of_runs(unaccepted) == [0, 1, 7, 31, 55]
    assert hours_of_runs(unaccepted, has_loss=False) == list(range(60))
    assert hours_of_runs("The disk is full.") == list(range(60))


def test_damage_of_older_generations_is_known_after_a_restart():
    error = with_code("Any words", OLDER_DAMAGE)
    record = DAILY.changed("/usb", verification=Verification(1, error))
    assert BackupRecord.load(record.rows().get).schedule.has_only_older_damage


def test_a_backup_that_is_dated_in_the_future_is_overdue_unless_the_next_one_can_run():
    record = DAILY.succeeded(GoodBackup(80_000 * HOUR_MS, "/usb", 1, 1))
    assert is_run_due(record.schedule, 0) and not record.schedule.is_overdue(0)
    assert record.failed("/usb", FailedRun(0, "unplugged")).schedule.is_overdue(0)
