"""When a scheduled backup is due or overdue, and the conditions that this raises."""

from garage_lite.core.health.backups import BackupRecord, FailedRun, GoodBackup
from garage_lite.core.health.conditions import ConditionKind, Observations, conditions

HOUR_MS = 3_600_000
DAILY = BackupRecord().scheduled("/usb", 86_400, 0)


def test_a_daily_backup_is_due_after_a_day_and_overdue_half_a_day_later():
    assert DAILY.is_due(0)
    record = DAILY.succeeded(GoodBackup(HOUR_MS, "/usb", 1, 1))
    assert [record.is_due(hours * HOUR_MS) for hours in (0, 24, 25)] == [True, False, True]
    assert [record.overdue_folder(hours * HOUR_MS) for hours in (37, 38)] == [None, "/usb"]
    assert BackupRecord.decode(record.encode()) == record


def test_only_the_scheduled_folder_counts_for_the_schedule():
    record = DAILY.failed("/usb", FailedRun(0, "unplugged"))
    assert not record.is_due(HOUR_MS - 1) and record.is_due(HOUR_MS)
    record = record.succeeded(GoodBackup(40 * HOUR_MS, "/other", 1, 1))
    assert record.failure is not None and record.is_overdue(40 * HOUR_MS)
    assert DAILY.failed("/other", FailedRun(0, "full")) == DAILY


def test_failed_and_overdue_backups_are_conditions():
    observed = Observations("a", 0, (), backup_error="unplugged", overdue_backup="/usb")
    kinds = {each.kind for each in conditions(observed)}
    assert kinds == {ConditionKind.BACKUP_FAILED, ConditionKind.BACKUP_OVERDUE}
