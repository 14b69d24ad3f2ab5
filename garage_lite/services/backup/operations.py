"""Operations on this node's scheduled backups. None of them returns the content of a backup."""

from __future__ import annotations

from typing import Any, Final

from garage_lite.services.backup.service import BackupService
from garage_lite.web.admin.protocol.context import AdminContext, ServiceKey
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields, format_date, format_optional_date
from garage_lite.web.admin.protocol.operation import Body, changes, reads

BACKUPS: Final[ServiceKey[BackupService]] = ServiceKey()


@reads("GetBackupStatus", refresh=False)
async def get_status(context: AdminContext, fields: AdminFields) -> Any:
    return _status(context)


@changes("SetBackupSchedule", password=True, refresh=False)
async def set_schedule(context: AdminContext, fields: AdminFields) -> Any:
    """Set the folder and the interval, or remove the schedule."""
    folder, interval_s = fields.optional_text("folder"), fields.optional_number("intervalSeconds")
    force, remove = fields.flag("force"), fields.flag("remove")
    fields.end()
    if folder is not None and interval_s is not None and not remove:
        await context.services.require(BACKUPS).set_schedule(folder, interval_s, force)
    elif remove and folder is None and interval_s is None:
        await context.services.require(BACKUPS).clear_schedule()
    else:
        raise bad_request("Give either folder and intervalSeconds, or remove.")
    return _status(context)


@changes("StartBackup", body=Body.NONE, password=False, refresh=False)
async def start(context: AdminContext, fields: AdminFields) -> Any:
    context.services.require(BACKUPS).run_now()
    return _status(context)


@changes("VerifyBackup", body=Body.NONE, password=False, refresh=False)
async def verify(context: AdminContext, fields: AdminFields) -> Any:
    context.services.require(BACKUPS).verify_now()
    return _status(context)


def _status(context: AdminContext) -> dict[str, Any]:
    backups = context.services.require(BACKUPS)
    record, progress, verified = backups.record, backups.progress, backups.verification
    schedule, good, failure = record.schedule, record.last_good, record.failure
    return {
        "schedule": schedule
        and {
            "folder": schedule.folder,
            "intervalSeconds": schedule.interval_s,
            "lastGoodAt": format_optional_date(schedule.good_ms),
        },
        "lastGood": good
        and {
            "madeAt": format_date(good.made_ms),
            "ageSeconds": max(0, context.clock.now_ms() - good.made_ms) // 1000,
            "folder": good.folder,
            "objects": good.objects,
            "bytes": good.size,
        },
        "lastError": failure and {"at": format_date(failure.at_ms), "message": failure.message},
        "lastVerification": verified
        and {"at": format_date(verified.at_ms), "error": verified.error},
        "isOverdue": record.is_overdue(context.clock.now_ms()),
        "isRunning": backups.is_running,
        "progress": progress
        and {
            "phase": progress.phase,
            "done": progress.done,
            "total": progress.total,
            "bytes": progress.size,
        },
        "unavailableReason": backups.refusal,
    }
