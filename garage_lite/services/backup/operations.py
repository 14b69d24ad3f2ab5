"""Operations on this node's scheduled backups. None of them returns the content of a backup, a
passphrase or a secret key."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, cast

from garage_lite.core.health.backups import (
    FRIEND_PREFIX,
    RETENTION_FIELDS,
    BackupSchedule,
    FailedRun,
    Progress,
    ScheduleOptions,
    Verification,
    pass_days,
)
from garage_lite.core.text.normalize import trim
from garage_lite.services.backup.priorities import Kind
from garage_lite.services.backup.service import BackupService
from garage_lite.services.backup.space_operations import named_buckets, space_json
from garage_lite.web.admin.protocol.context import AdminContext, ServiceKey
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields, format_date, format_optional_date
from garage_lite.web.admin.protocol.operation import Body, untyped_changes, untyped_reads

if TYPE_CHECKING:
    from garage_lite.services.backup.file_job import NodeFileRestore

BACKUPS: Final[ServiceKey[BackupService]] = ServiceKey()
RESTORE_KIND: Final = "backup restore"
"""That of `FileRestoreJob`."""


@untyped_reads("GetBackupStatus", refresh=False)
async def get_status(context: AdminContext, fields: AdminFields) -> Any:
    return _status(context)


@untyped_changes("SetBackupSchedule", password=True, refresh=False)
async def set_schedule(context: AdminContext, fields: AdminFields) -> Any:
    """Add, change or replace a destination, or remove one or all."""
    backups = context.services.require(BACKUPS)
    folder, destination = fields.optional_text("folder"), fields.optional_text("destination")
    interval_s, options = fields.optional_number("intervalSeconds"), _options(fields)
    force, remove = fields.flag("force"), fields.flag("remove")
    fields.end()
    is_generated = False
    if remove and folder is None and interval_s is None and options == ScheduleOptions():
        await backups.clear_schedule(destination)
    elif not remove and destination is not None and folder is None:
        is_generated = await backups.set_schedule(destination, interval_s, force, options)
    elif not remove and destination is None and folder is not None and interval_s is not None:
        if not folder.startswith("/"):
            raise bad_request("The folder must be an absolute path, such as /mnt/disk/backup.")
        is_generated = await backups.set_schedule(folder, interval_s, force, options)
    else:
        raise bad_request("Give either folder and intervalSeconds, or destination, or remove.")
    return {**_status(context), "usedGeneratedPassphrase": is_generated}


def _options(fields: AdminFields) -> ScheduleOptions:
    key, secret = fields.optional_text("accessKeyId"), fields.optional_text("secretAccessKey")
    token = trim(fields.optional_text("sessionToken") or "")
    if (key is None) != (secret is None) or (token and key is None):
        raise bad_request("Give both accessKeyId and secretAccessKey.")
    return ScheduleOptions(
        add=fields.flag("add"),
        encrypt=fields.flag("encrypt"),
        passphrase=fields.optional_text("passphrase"),
        generated_passphrase=fields.optional_text("generatedPassphrase"),
        credentials=None if key is None or secret is None else (trim(key), trim(secret), token),
        region=fields.optional_text("region"),
        bandwidth=fields.optional_text("bandwidth"),
        refuse_weak=fields.flag("refuseWeakPassphrase"),
        retention=fields.inner("retention", _retention) or {},
        leave_out=tuple(fields.texts("leaveOut")),
        include=tuple(fields.texts("include")),
        is_rotated=fields.flag("rotate") if fields.has("rotate") else None,
        rotated_with=fields.optional_text("rotateWith"),
    )


def _retention(fields: AdminFields) -> dict[str, int]:
    return {name: fields.number(name) for name in RETENTION_FIELDS if fields.has(name)}


@untyped_changes("StartBackup", "destination", body=Body.NONE, password=False, refresh=False)
async def start(context: AdminContext, fields: AdminFields) -> Any:
    backups, destination = context.services.require(BACKUPS), fields.optional_text("destination")
    fields.end()
    backups.run_now(destination)
    await backups.save_requests()
    return _status(context)


@untyped_changes("VerifyBackup", "destination", body=Body.NONE, password=False, refresh=False)
async def verify(context: AdminContext, fields: AdminFields) -> Any:
    destination = fields.optional_text("destination")
    fields.end()
    context.services.require(BACKUPS).verify_now(destination)
    await context.services.require(BACKUPS).save_requests()
    return _status(context)


@untyped_changes("PauseBackup", "destination", body=Body.NONE, password=False, refresh=False)
async def pause(context: AdminContext, fields: AdminFields) -> Any:
    return await _set_paused(context, fields, True)


@untyped_changes("ResumeBackup", "destination", body=Body.NONE, password=False, refresh=False)
async def resume(context: AdminContext, fields: AdminFields) -> Any:
    return await _set_paused(context, fields, False)


async def _set_paused(context: AdminContext, fields: AdminFields, is_paused: bool) -> Any:
    destination = fields.optional_text("destination")
    fields.end()
    await context.services.require(BACKUPS).set_paused(destination, is_paused)
    return _status(context)


@untyped_changes("ConfirmBackupPassphrase", password=False, refresh=False)
async def confirm_passphrase(context: AdminContext, fields: AdminFields) -> Any:
    destination, typed = fields.text("destination"), fields.text("passphrase")
    fields.end()
    await context.services.require(BACKUPS).confirm_passphrase(destination, typed)
    return _status(context)


@untyped_changes("ChangeBackupPassphrase", password=True, refresh=False)
async def change_passphrase(context: AdminContext, fields: AdminFields) -> Any:
    destination, chosen = fields.text("destination"), fields.optional_text("passphrase")
    generated = fields.optional_text("generatedPassphrase")
    fields.end()
    if (chosen is None) == (generated is None):
        raise bad_request("Give either passphrase or generatedPassphrase.")
    backups = context.services.require(BACKUPS)
    await backups.change_passphrase(destination, chosen or generated or "", chosen is None)
    return _status(context)


@untyped_changes("EndTrialRestore", body=Body.NONE, password=True, refresh=False)
async def end_trial(context: AdminContext, fields: AdminFields) -> Any:
    fields.end()
    await context.services.require(BACKUPS).end_trial()
    return _status(context)


@untyped_reads("ListBackupGenerations", "destination", refresh=False)
async def list_generations(context: AdminContext, fields: AdminFields) -> Any:
    destination = fields.text("destination")
    fields.end()
    return await context.services.require(BACKUPS).generations(destination)


def _status(context: AdminContext) -> dict[str, Any]:
    backups, now_ms = context.services.require(BACKUPS), context.clock.now_ms()
    destinations, good = backups.record.destinations, backups.record.last_good
    first = backups.record.schedule or next(iter(destinations), None)
    failures = [each.failure for each in destinations if each.failure]
    verifications = [each.verification for each in destinations if each.verification]
    return {
        "schedule": first
        and {
            "folder": first.address,
            "intervalSeconds": first.interval_s,
            "lastGoodAt": format_optional_date(first.good_ms),
        },
        "lastGood": good
        and {**_good(good.made_ms, good.objects, good.size, now_ms), "folder": good.folder},
        "lastError": _failure(max(failures, default=None)),
        "lastVerification": _verification(
            max(verifications, key=lambda each: (each.error is not None, each.at_ms), default=None)
        ),
        "isOverdue": any(backups.record.is_overdue(each, now_ms) for each in destinations),
        "isRunning": backups.is_running,
        "progress": _progress(backups.progress),
        "isTrialRestore": context.facts.is_trial_restore,
        "unavailableReason": backups.refusal,
        "destinations": [
            _destination(backups, each, now_ms)
            | space_json(context, each, now_ms)
            | _restore(context, each.address)
            for each in destinations
        ],
        "inNoBackup": named_buckets(context, backups.record.in_no_backup()),
    }


def _destination(backups: BackupService, schedule: BackupSchedule, now_ms: int) -> dict[str, Any]:
    address, good_ms = schedule.address, schedule.good_ms
    secrets, runner = backups.secrets.of(address), backups.dispatcher.runner(address)
    waiting = backups.dispatcher.obstacle(address)
    offsite_kind = "friend" if address.startswith(FRIEND_PREFIX) else "s3"
    return {
        "destination": address,
        "kind": "folder" if schedule.is_folder else offsite_kind,
        "intervalSeconds": schedule.interval_s,
        "bandwidth": schedule.bandwidth,
        "retention": dict(zip(RETENTION_FIELDS, schedule.retention, strict=True)),
        "suggestsHistory": schedule.suggests_history,
        "generations": schedule.generations,
        "isEncrypted": schedule.is_encrypted,
        "isPassphraseConfirmed": not (schedule.is_encrypted and secrets.is_unconfirmed),
        "accessKeyId": secrets.access_key_id,
        "lastGood": None
        if good_ms is None
        else _good(good_ms, schedule.objects, schedule.size, now_ms),
        "lastError": _failure(schedule.failure),
        "lastVerification": _verification(schedule.verification),
        "damagedGenerations": [format_date(each.made_ms) for each in schedule.damaged],
        "check": _check(schedule),
        "isOverdue": backups.record.is_overdue(schedule, now_ms),
        "state": runner.state,
        "progress": _progress(runner.progress),
        "waiting": waiting and {"job": waiting[0].name.lower(), "reason": waiting[1].value},
        "pausedAt": format_optional_date(schedule.paused_ms),
        "isRunRequested": runner.is_requested(Kind.RUN),
        "isVerificationRequested": runner.is_requested(Kind.VERIFICATION),
    }


def _restore(context: AdminContext, address: str) -> dict[str, Any]:
    """Describe the active file restore, or else the oldest one that is paused or waits."""
    progress = context.services.require(BACKUPS).dispatcher.restore_progress(address)
    is_paused = False
    if progress is None and (jobs := context.bucket_jobs.loaded) is not None:
        for report in jobs.of(None, RESTORE_KIND):
            job = cast("NodeFileRestore | None", jobs.running(report))
            if job is not None and job.request.destination == address:
                progress, is_paused = job.amounts, job.is_paused
                if job.waiting_for:
                    progress = progress._replace(phase="connect")
    return {"restoreProgress": _progress(progress), "isRestorePaused": is_paused}


def _good(made_ms: int, objects: int, size: int, now_ms: int) -> dict[str, Any]:
    return {
        "madeAt": format_date(made_ms),
        "ageSeconds": max(0, now_ms - made_ms) // 1000,
        "objects": objects,
        "bytes": size,
    }


def _failure(failure: FailedRun | None) -> dict[str, Any] | None:
    if failure is None:
        return None
    return {"at": format_date(failure.at_ms), "message": failure.message}


def _check(schedule: BackupSchedule) -> dict[str, Any] | None:
    if (found := schedule.check) is None:
        return None
    return {
        "checkedBytes": found.checked,
        "totalBytes": found.total,
        "startedAt": format_date(found.began_ms),
        "lastCompletedAt": format_optional_date(found.ended_ms),
        "passDays": pass_days(schedule.address),
    }


def _verification(found: Verification | None) -> dict[str, Any] | None:
    if found is None:
        return None
    return {"at": format_date(found.at_ms), "error": found.error, "isSample": found.is_sample}


def _progress(found: Progress | None) -> dict[str, Any] | None:
    if found is None:
        return None
    return {
        "phase": found.phase,
        "done": found.done,
        "total": found.total,
        "bytes": found.size,
        "totalBytes": found.total_size or None,
        "secondsLeft": found.seconds_left,
    }
