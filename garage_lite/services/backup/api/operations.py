"""Operations on this node's scheduled backups. None of them returns the content of a backup, a
passphrase or a secret key."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, Literal, cast

from garage_lite.context.node import NodeContext
from garage_lite.context.services import NodeServices
from garage_lite.core.health.backups import (
    FRIEND_PREFIX,
    BackupSchedule,
    FailedRun,
    Progress,
    ScheduleOptions,
    Verification,
)
from garage_lite.core.text.message import code_of
from garage_lite.core.text.normalize import trim
from garage_lite.services.backup.api.space_operations import named_buckets, space_json
from garage_lite.services.backup.due import (
    pass_days,
)
from garage_lite.services.backup.repository.retention import retention_json
from garage_lite.services.backup.schedule.priorities import Kind
from garage_lite.services.backup.service import BackupService
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.errors import available, bad_request
from garage_lite.web.admin.protocol.fields import format_date, format_optional_date
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.services.backup.files.job import NodeFileRestore
lazy from garage_lite.web.admin.api.backup import (
    BackupDestination,
    BackupDestinationCheck,
    BackupDestinationLastGood,
    BackupDestinationRestore,
    BackupError,
    BackupGenerations,
    BackupProgress,
    BackupSelection,
    BackupStatus,
    BackupVerification,
    ChangeBackupPassphraseRequest,
    ConfirmBackupPassphraseRequest,
    ListBackupGenerationsParameters,
    SetBackupScheduleRequest,
)

RESTORE_KIND: Final = "backup restore"
"""That of `FileRestoreJob`."""
_JOBS: Final[dict[Kind, Literal["run", "verification", "check"]]] = {
    Kind.RUN: "run",
    Kind.VERIFICATION: "verification",
    Kind.CHECK: "check",
}


@dataclass
class WithBackups(NodeServices):
    """The services of a node that makes backups."""

    backups: BackupService | None = None


@reads(ops.GetBackupStatus, refresh=False)
async def get_status(context: NodeContext[WithBackups], request: None) -> BackupStatus:
    return _status(context)


@changes(ops.SetBackupSchedule, password=True, refresh=False)
async def set_schedule(
    context: NodeContext[WithBackups], request: SetBackupScheduleRequest
) -> BackupStatus:
    """Add, change or replace a destination, or remove one or all."""
    backups = available(context.services.backups)
    folder, destination = request.get("folder"), request.get("destination")
    interval_s, options = request.get("intervalSeconds"), _options(request)
    force, remove = bool(request.get("force")), bool(request.get("remove"))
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


def _options(request: SetBackupScheduleRequest) -> ScheduleOptions:
    key, secret = request.get("accessKeyId"), request.get("secretAccessKey")
    token = trim(request.get("sessionToken") or "")
    if (key is None) != (secret is None) or (token and key is None):
        raise bad_request("Give both accessKeyId and secretAccessKey.")
    counts = (request.get("retention") or {}).items()
    return ScheduleOptions(
        add=bool(request.get("add")),
        encrypt=bool(request.get("encrypt")),
        passphrase=request.get("passphrase"),
        generated_passphrase=request.get("generatedPassphrase"),
        credentials=None if key is None or secret is None else (trim(key), trim(secret), token),
        region=request.get("region"),
        bandwidth=request.get("bandwidth"),
        refuse_weak=bool(request.get("refuseWeakPassphrase")),
        retention={name: count for name, count in counts if isinstance(count, int)},
        leave_out=tuple(request.get("leaveOut", ())),
        include=tuple(request.get("include", ())),
        is_rotated=request.get("rotate"),
        rotated_with=request.get("rotateWith"),
    )


@changes(ops.StartBackup, body=Body.NONE, password=False, refresh=False)
async def start(context: NodeContext[WithBackups], request: BackupSelection) -> BackupStatus:
    backups, destination = available(context.services.backups), request.get("destination")
    backups.run_now(destination)
    await backups.save_requests()
    return _status(context)


@changes(ops.VerifyBackup, body=Body.NONE, password=False, refresh=False)
async def verify(context: NodeContext[WithBackups], request: BackupSelection) -> BackupStatus:
    destination = request.get("destination")
    available(context.services.backups).verify_now(destination)
    await available(context.services.backups).save_requests()
    return _status(context)


@changes(ops.PauseBackup, body=Body.NONE, password=False, refresh=False)
async def pause(context: NodeContext[WithBackups], request: BackupSelection) -> BackupStatus:
    await available(context.services.backups).set_paused(request.get("destination"), True)
    return _status(context)


@changes(ops.ResumeBackup, body=Body.NONE, password=False, refresh=False)
async def resume(context: NodeContext[WithBackups], request: BackupSelection) -> BackupStatus:
    await available(context.services.backups).set_paused(request.get("destination"), False)
    return _status(context)


@changes(ops.ConfirmBackupPassphrase, password=False, refresh=False)
async def confirm_passphrase(
    context: NodeContext[WithBackups], request: ConfirmBackupPassphraseRequest
) -> BackupStatus:
    destination, typed = request["destination"], request["passphrase"]
    await available(context.services.backups).confirm_passphrase(destination, typed)
    return _status(context)


@changes(ops.ChangeBackupPassphrase, password=True, refresh=False)
async def change_passphrase(
    context: NodeContext[WithBackups], request: ChangeBackupPassphraseRequest
) -> BackupStatus:
    destination, chosen = request["destination"], request.get("passphrase")
    generated = request.get("generatedPassphrase")
    if (chosen is None) == (generated is None):
        raise bad_request("Give either passphrase or generatedPassphrase.")
    backups = available(context.services.backups)
    await backups.change_passphrase(destination, chosen or generated or "", chosen is None)
    return _status(context)


@changes(ops.EndTrialRestore, body=Body.NONE, password=True, refresh=False)
async def end_trial(context: NodeContext[WithBackups], request: None) -> BackupStatus:
    await available(context.services.backups).end_trial()
    return _status(context)


@reads(ops.ListBackupGenerations, refresh=False)
async def list_generations(
    context: NodeContext[WithBackups], request: ListBackupGenerationsParameters
) -> BackupGenerations:
    destination = request["destination"]
    return await available(context.services.backups).generations(destination)


def _status(context: NodeContext[WithBackups]) -> BackupStatus:
    backups, now_ms = available(context.services.backups), context.clock.now_ms()
    destinations, good = backups.record.destinations, backups.record.last_good
    first = backups.record.schedule or next(iter(destinations), None)
    failures = [each.failure for each in destinations if each.failure]
    verifications = [each.verification for each in destinations if each.verification]
    return {
        "schedule": None
        if first is None
        else {
            "folder": first.address,
            "intervalSeconds": first.interval_s,
            "lastGoodAt": format_optional_date(first.good_ms),
        },
        "lastGood": None
        if good is None
        else {**_good(good.made_ms, good.objects, good.size, now_ms), "folder": good.folder},
        "lastError": _failure(max(failures, default=None)),
        "lastVerification": _verification(
            max(verifications, key=lambda each: (each.error is not None, each.at_ms), default=None)
        ),
        "isOverdue": any(backups.record.is_overdue(each, now_ms) for each in destinations),
        "isRunning": backups.is_running,
        "progress": _progress(backups.progress),
        "isTrialRestore": context.facts.is_trial_restore,
        "unavailableReason": backups.refusal,
        "destinations": [_destination(context, each, now_ms) for each in destinations],
        "inNoBackup": named_buckets(context, backups.record.in_no_backup()),
    }


def _destination(
    context: NodeContext[WithBackups], schedule: BackupSchedule, now_ms: int
) -> BackupDestination:
    backups = available(context.services.backups)
    address, good_ms = schedule.address, schedule.good_ms
    secrets, runner = backups.secrets.of(address), backups.dispatcher.runner(address)
    waiting = backups.dispatcher.obstacle(address)
    return {
        "destination": address,
        "kind": "folder"
        if schedule.is_folder
        else "friend"
        if address.startswith(FRIEND_PREFIX)
        else "s3",
        "intervalSeconds": schedule.interval_s,
        "bandwidth": schedule.bandwidth,
        "retention": retention_json(schedule.retention),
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
        "waiting": {"job": _JOBS[waiting[0]], "reason": waiting[1].value} if waiting else None,
        "pausedAt": format_optional_date(schedule.paused_ms),
        "isRunRequested": runner.is_requested(Kind.RUN),
        "isVerificationRequested": runner.is_requested(Kind.VERIFICATION),
        **space_json(context, schedule, now_ms),
        **_restore(context, address),
    }


def _restore(context: NodeContext[WithBackups], address: str) -> BackupDestinationRestore:
    """Describe the active file restore, or else the oldest one that is paused or waits."""
    progress = available(context.services.backups).dispatcher.restore_progress(address)
    is_paused = False
    if progress is None and (jobs := context.bucket_jobs.loaded) is not None:
        for report in jobs.of(None, RESTORE_KIND):
            job = cast("NodeFileRestore | None", jobs.running(report))
            if job is not None and not job.is_preview and job.request.destination == address:
                progress, is_paused = job.amounts, job.is_paused
                if job.waiting_for:
                    progress = progress._replace(phase="connect")
    return {"restoreProgress": _progress(progress), "isRestorePaused": is_paused}


def _good(made_ms: int, objects: int, size: int, now_ms: int) -> BackupDestinationLastGood:
    return {
        "madeAt": format_date(made_ms),
        "ageSeconds": max(0, now_ms - made_ms) // 1000,
        "objects": objects,
        "bytes": size,
    }


def _failure(failure: FailedRun | None) -> BackupError | None:
    if failure is None:
        return None
    shown: BackupError = {"at": format_date(failure.at_ms), "message": failure.message}
    if code := code_of(failure.message):
        shown["messageCode"] = code
    return shown


def _check(schedule: BackupSchedule) -> BackupDestinationCheck | None:
    if (found := schedule.check) is None:
        return None
    return {
        "checkedBytes": found.checked,
        "totalBytes": found.total,
        "startedAt": format_date(found.began_ms),
        "lastCompletedAt": format_optional_date(found.ended_ms),
        "passDays": pass_days(schedule.address),
    }


def _verification(found: Verification | None) -> BackupVerification | None:
    if found is None:
        return None
    return {"at": format_date(found.at_ms), "error": found.error, "isSample": found.is_sample}


def _progress(found: Progress | None) -> BackupProgress | None:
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
