"""The `backup` commands for the schedule, which belongs to the node."""

from __future__ import annotations

import shlex
from collections.abc import Callable
from typing import Final, NamedTuple

from garage_lite.cli.local.backup_location import (
    address_of,
    ask_passphrase,
    given_credentials,
    given_passphrase,
    given_region,
    given_retention,
    show_passphrase,
    warn_if_weak,
    warn_unencrypted,
)
from garage_lite.cli.local.backup_output import (
    print_generations,
    progress_text,
    retention_text,
    showing_progress,
)
from garage_lite.cli.local.backup_space import (
    given_buckets,
    is_away,
    names_of,
    print_plan,
    space_rows,
)
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.follow import follow
from garage_lite.cli.shell.inputs import parsed
from garage_lite.cli.shell.tables import Row, format_time, print_table
from garage_lite.cli.shell.terminal import print_warning
from garage_lite.core.health.backups import IS_TRIAL, Progress
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.passphrase import new_passphrase
from garage_lite.units import format_size, parse_duration_ms
from garage_lite.web.admin.api import Operation, ops
lazy from garage_lite.web.admin.api.backup import (
    BackupDestination,
    BackupProgress,
    BackupRetention,
    BackupSelection,
    BackupStatus,
    SetBackupScheduleRequest,
)

_WAITING: Final = {
    "run": "a backup",
    "verification": "a verification",
    "check": "the daily check",
    "restore": "because a file restore goes first",
    "healing": "because lost blocks are being fetched from the backup",
    "command": "because a command is using the destination",
    "others": "because the node is busy with other destinations",
    "lock": "because the backup was in use; it is tried again later",
}
_INTERVALS: Final = {"hourly": "1h", "daily": "1d", "weekly": "7d"}


class Scheduled(NamedTuple):
    """The result of `set_destination`."""

    status: BackupStatus
    destination: BackupDestination
    generated_passphrase: str | None


async def schedule(context: Context, api: Api) -> None:
    values = context.values
    address = None if values["dest"] is None else address_of(values["dest"])
    settings = _given_settings(context)
    if (settings or values["every"]) if values["off"] else address is None:
        raise CommandFailed("Specify the backup folder, or pass only --off.")
    if values["off"] or address is None:
        return await _turn_off(context, api, address)
    is_only_folder = address.startswith("/") and not settings
    every = values["every"] or ("1d" if is_only_folder else None)
    request: SetBackupScheduleRequest = {"force": values["force"], **settings}
    if every is not None:
        duration = _INTERVALS.get(every.lower(), every)
        request["intervalSeconds"] = parsed(parse_duration_ms, duration, "--every: ") // 1000
    found, own, generated = await set_destination(context, api, address, request)
    context.json.show({**found, "generatedPassphrase": generated})
    if given_passphrase(context) and not own["isEncrypted"]:
        warn_unencrypted(address)
    interval = _interval(own["intervalSeconds"])
    print(printable(f"The node backs itself up into {address} every {interval}."))
    print_plan(own)
    print("`garage-lite backup status` shows the progress.")


def _given_settings(context: Context) -> SetBackupScheduleRequest:
    values = context.values
    settings: SetBackupScheduleRequest = {}
    if values["add"]:
        settings["add"] = True
    if values["encrypt"]:
        settings["encrypt"] = True
    if counts := given_retention(context):
        retention: BackupRetention = {}
        for name in ("last", "daily", "weekly", "monthly"):
            if name in counts:
                retention[name] = counts[name]
        settings["retention"] = retention
    if values["bandwidth"] is not None:
        settings["bandwidth"] = values["bandwidth"]
    return {**settings, **given_buckets(context), **_given_rotation(context)}


def _given_rotation(context: Context) -> SetBackupScheduleRequest:
    values = context.values
    if values["no_rotate"] and (values["rotate"] or values["rotate_with"]):
        raise CommandFailed("Pass --no-rotate without --rotate and --rotate-with.")
    if values["rotate_with"] is not None:
        other = address_of(values["rotate_with"])
        return {"rotate": True, "rotateWith": other, "add": True}
    if values["rotate"]:
        return {"rotate": True, "add": True}
    return {"rotate": False} if values["no_rotate"] else {}


async def _turn_off(context: Context, api: Api, address: str | None) -> None:
    found = await api.call(
        ops.SetBackupSchedule({"remove": True, "destination": address}), named=False
    )
    context.json.show({**found, "generatedPassphrase": None})
    if address is None:
        print("Scheduled backups are off. The folder keeps its last backup.")
    else:
        print(printable(f"Backups into {address} are off. It keeps its generations."))


async def set_destination(
    context: Context, api: Api, address: str, settings: SetBackupScheduleRequest
) -> Scheduled:
    """Call SetBackupSchedule with the secrets that it needs.

    This prompts for the passphrase of an existing backup, and shows that of a new one.
    """
    request: SetBackupScheduleRequest = {**settings}
    if credentials := given_credentials(context, address):
        request["accessKeyId"], request["secretAccessKey"], *token = credentials
        if token:
            request["sessionToken"] = token[0]
    if region := given_region(context, address):
        request["region"] = region
    generated = new_passphrase(Host().entropy.token)
    if passphrase := given_passphrase(context):
        request["passphrase"] = passphrase
    elif request.get("encrypt") or not address.startswith("/"):
        request["generatedPassphrase"] = generated
    request["destination"] = address
    try:
        found = await api.call(ops.SetBackupSchedule(request), named=False)
    except CommandFailed as error:
        if passphrase or getattr(error.__cause__, "code", None) != "PassphraseRequired":
            raise
        request["passphrase"] = passphrase = ask_passphrase(address)
        found = await api.call(ops.SetBackupSchedule(request), named=False)
    if is_generated := found.get("usedGeneratedPassphrase"):
        show_passphrase(generated)
        quoted = shlex.quote(address)
        print(printable(f"Then type it back with: garage-lite backup confirm {quoted}") + "\n")
    own = _of(found, address)
    if own is None:
        raise CommandFailed(f"{address} is no longer a destination.")
    if passphrase and own["isEncrypted"] and not own["generations"]:
        warn_if_weak(passphrase)
    return Scheduled(found, own, generated if is_generated else None)


def _of(status: BackupStatus, address: str | None) -> BackupDestination | None:
    return next((each for each in status["destinations"] if each["destination"] == address), None)


async def confirm(context: Context, api: Api) -> None:
    address = address_of(context.values["dest"])
    typed = given_passphrase(context) or ask_passphrase(address)
    await api.call(
        ops.ConfirmBackupPassphrase({"destination": address, "passphrase": typed}), named=False
    )
    print("The passphrase is correct.")


async def end_trial(context: Context, api: Api) -> None:
    context.require_yes(
        "This node will write to the original's backups and act in its name. Stop the original for"
        " good, and add --yes to confirm."
    )
    await api.call(ops.EndTrialRestore(), named=False)
    print("Restart the node. It then continues the backups, and everything else is on again.")


def _interval(seconds: int) -> str:
    for unit, name in ((86_400, "d"), (3600, "h"), (60, "min")):
        if seconds % unit == 0:
            return f"{seconds // unit} {name}"
    return f"{seconds} s"


async def run_now(context: Context, api: Api) -> int:
    """Start the scheduled backups, or one of them, wait for them, and print the status."""
    text = context.values["dest"]
    address = None if text is None else address_of(text)
    found = await _start_and_wait(api, ops.StartBackup, address)
    context.json.show(found)
    _print_status(found)
    asked = [each for each in found["destinations"] if address in (None, each["destination"])]
    if asked and all(map(is_away, asked)):
        raise CommandFailed("No backup was made, because the rotated disk is not connected.")
    return _exit_code(_of(found, address) or found)


async def pause(context: Context, api: Api) -> None:
    for address in await _set_paused(context, api, ops.PauseBackup):
        print(printable(f"Backups into {address} are paused."))
    print("They stay paused, also after a restart, until `garage-lite backup resume`.")


async def resume(context: Context, api: Api) -> None:
    for address in await _set_paused(context, api, ops.ResumeBackup):
        print(printable(f"Backups into {address} continue."))


async def _set_paused(
    context: Context, api: Api, operation: Operation[BackupSelection, BackupStatus]
) -> list[str]:
    text = context.values["dest"]
    address = None if text is None else address_of(text)
    found = await api.call(operation(_selection(address)), named=False)
    return [address] if address else [each["destination"] for each in found["destinations"]]


def _selection(address: str | None) -> BackupSelection:
    return {} if address is None else {"destination": address}


async def _start_and_wait(
    api: Api, operation: Operation[BackupSelection, BackupStatus], address: str | None
) -> BackupStatus:
    is_verification = operation is ops.VerifyBackup

    def is_running(status: BackupStatus) -> bool:
        return any(
            _is_requested(each, is_verification) and each["pausedAt"] is None
            for each in status["destinations"]
            if address in (None, each["destination"])
        )

    def show(report: Callable[[Progress], None], status: BackupStatus) -> None:
        if progress := (_of(status, address) or status)["progress"]:
            report(_progress_of(progress))

    first = await api.call(operation(_selection(address)), named=False)
    for each in first["destinations"]:
        if address is None and each["pausedAt"]:
            print_warning(f"{each['destination']} is left out, because it is paused.")
    with showing_progress(Host(), estimate=False) as report:
        last = await follow(
            first,
            is_running,
            lambda _: api.call(ops.GetBackupStatus()),
            lambda status: show(report, status),
            pause=0.25,
            unreachable="{}. See `garage-lite backup status` when the node is back.",
        )
    for before in first["destinations"]:
        if address in (None, before["destination"]) and not before["pausedAt"]:
            _check_not_canceled(before, _of(last, before["destination"]), is_verification)
    return last


def _is_requested(destination: BackupDestination, is_verification: bool) -> bool:
    return destination["isVerificationRequested" if is_verification else "isRunRequested"]


def _check_not_canceled(
    before: BackupDestination, after: BackupDestination | None, is_verification: bool
) -> None:
    """Raise CommandFailed if a destination's job has ended without a result."""
    address = before["destination"]
    if after is None:
        raise CommandFailed(f"It was canceled, because {address} is no longer a destination.")
    if after["pausedAt"] and _is_requested(after, is_verification):
        raise CommandFailed(f"{address} was paused. `garage-lite backup resume` continues the job.")
    is_awaited = is_verification and before["state"] != "idle"
    if is_awaited and after["lastVerification"] == before["lastVerification"]:
        raise CommandFailed("The verification was canceled.")


async def verify_on_node(context: Context, api: Api) -> None:
    """Verify a destination that only the node can reach."""
    address = address_of(context.values["dest"])
    found = _of(await _start_and_wait(api, ops.VerifyBackup, address), address)
    result = found["lastVerification"] if found else None
    if not result or result["isSample"]:
        raise CommandFailed("The verification was canceled.")
    context.json.show(
        {"destination": address, "isIntact": result["error"] is None, "error": result["error"]}
    )
    if result["error"] is not None:
        raise CommandFailed(result["error"])
    print("Every file of the backup is intact.")


async def list_on_node(context: Context, api: Api) -> None:
    address = address_of(context.values["dest"])
    found = await api.call(ops.ListBackupGenerations({"destination": address}), named=False)
    context.json.show(found)
    print_generations(found)


def _progress_of(shown: BackupProgress) -> Progress:
    progress = Progress(shown["phase"], shown["done"], shown["total"], shown["bytes"])
    total, left = shown["totalBytes"] or 0, shown["secondsLeft"]
    return progress._replace(total_size=total, seconds_left=left)


async def status(context: Context, api: Api) -> int:
    found = await api.call(ops.GetBackupStatus())
    context.json.show(found)
    _print_status(found)
    return _exit_code(found)


def _exit_code(status: BackupStatus | BackupDestination) -> int:
    """Return 1 if the last scheduled backup failed or the next is overdue."""
    return int(status["lastError"] is not None or status["isOverdue"])


def _print_status(found: BackupStatus) -> None:
    """Print a block of lines for each destination."""
    destinations, planned = found["destinations"], found["schedule"]
    if len(destinations) > 1:
        blocks = [
            [
                *_state_rows(each, each, _Schedule(each["destination"], each["intervalSeconds"])),
                *_setting_rows(each),
            ]
            for each in destinations
        ]
    else:
        target = _Schedule(planned["folder"], planned["intervalSeconds"]) if planned else None
        blocks = [_state_rows(found, next(iter(destinations), None), target)]
        blocks[0] += [row for each in destinations for row in _setting_rows(each)]
    if buckets := found["inNoBackup"]:
        blocks[-1].append(("In no backup:", names_of(buckets)))
    if found["unavailableReason"] is not None:
        blocks[-1].append(("Unavailable:", found["unavailableReason"]))
    elif found["isTrialRestore"]:
        blocks[-1].append(("Trial:", IS_TRIAL))
    for number, rows in enumerate(blocks):
        if number:
            print()
        print_table(rows)


class _Schedule(NamedTuple):
    address: str
    interval_s: int


def _state_rows(
    state: BackupStatus | BackupDestination,
    destination: BackupDestination | None,
    schedule: _Schedule | None,
) -> list[Row]:
    """Return the rows that say how backups are going.

    `state` is that of the destination, or the whole status if the node has at most one.
    """
    rows: list[Row] = [
        ("Schedule:", _schedule_text(schedule)),
        ("Last good backup:", _last_good_text(state, destination, schedule)),
    ]
    if destination:
        rows += _hindrance_rows(destination)
    progress = state["progress"]
    has_begun = progress or state.get("isRunning")
    if has_begun and not _is_waiting(destination):
        rows.append(("Running:", progress_text(_progress_of(progress)) if progress else "yes"))
    if (error := state["lastError"]) is not None:
        rows.append(("Last run failed:", f"{format_time(error['at'])}: {error['message']}"))
    if state["isOverdue"]:
        rows.append(("Overdue:", "yes"))
    return rows


def _schedule_text(schedule: _Schedule | None) -> str:
    if schedule is None:
        return "none"
    return f"every {_interval(schedule.interval_s)} into {schedule.address}"


def _last_good_text(
    state: BackupStatus | BackupDestination,
    destination: BackupDestination | None,
    schedule: _Schedule | None,
) -> str:
    good = state["lastGood"]
    if good is not None:
        totals = f"{format_count(good['objects'], 'object')}, {format_size(good['bytes'])}"
        place = good.get("folder", schedule.address if schedule else None)
        return f"{format_time(good['madeAt'])} in {place} ({totals})"
    is_running = destination is not None and destination["state"] == "running"
    if is_running and state["progress"]:
        return "none; the first backup is in progress"
    return "none"


def _is_waiting(destination: BackupDestination | None) -> bool:
    if destination is None:
        return False
    return bool(destination["waiting"]) or destination["state"] == "waiting"


def _hindrance_rows(destination: BackupDestination) -> list[Row]:
    """Return the rows about what holds up a destination's scheduled jobs."""
    rows: list[Row] = []
    if paused := destination["pausedAt"]:
        rows.append(("Paused:", f"since {format_time(paused)}; see `garage-lite backup resume`"))
    if restore := destination["restoreProgress"]:
        phase = "Paused" if destination["isRestorePaused"] else restore["phase"]
        rows.append(("File restore:", progress_text(_progress_of(restore)._replace(phase=phase))))
    if waiting := destination["waiting"]:
        job = _WAITING.get(waiting["job"], waiting["job"])
        reason = _WAITING.get(waiting["reason"], waiting["reason"])
        rows.append(("Waiting:", f"{job}, {reason}"))
    return rows


def _setting_rows(destination: BackupDestination) -> list[Row]:
    keeps = retention_text(destination["retention"])
    if destination["suggestsHistory"]:
        keeps += " (to keep more, see `garage-lite backup schedule --help`)"
    rows: list[Row] = [("Keeps:", keeps), *space_rows(destination)]
    if not destination["isPassphraseConfirmed"]:
        rows.append(("Encrypted:", "yes; confirm its passphrase with `garage-lite backup confirm`"))
    elif destination["isEncrypted"]:
        rows.append(("Encrypted:", "yes"))
    if destination["bandwidth"]:
        rows.append(("Bandwidth:", destination["bandwidth"]))
    if checked := destination["lastVerification"]:
        label = "Last sample:" if checked["isSample"] else "Last verified:"
        rows.append((label, f"{format_time(checked['at'])}: {checked['error'] or 'intact'}"))
    for number, made_at in enumerate(destination["damagedGenerations"]):
        rows.append(
            ("" if number else "Lacking data:", f"the generation of {format_time(made_at)}")
        )
    if check := destination["check"]:
        share = 100 * check["checkedBytes"] // max(check["totalBytes"], 1)
        part = f"{share}% of {format_size(check['totalBytes'])}"
        rows.append(("Checked:", f"{part} since {format_time(check['startedAt'])}"))
        if check["lastCompletedAt"]:
            rows.append(("All checked:", format_time(check["lastCompletedAt"])))
    return rows
