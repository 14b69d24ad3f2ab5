"""The `backup` commands for the schedule, which belongs to the node."""

from __future__ import annotations

import shlex
from collections.abc import Callable
from typing import Any, Final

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

Json = dict[str, Any]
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
_REQUESTED: Final = {"StartBackup": "isRunRequested", "VerifyBackup": "isVerificationRequested"}
_INTERVALS: Final = {"hourly": "1h", "daily": "1d", "weekly": "7d"}


async def schedule(context: Context, api: Api) -> None:
    values = context.values
    address = None if values["dest"] is None else address_of(values["dest"])
    settings = {
        "add": values["add"] or None,
        "encrypt": values["encrypt"] or None,
        "retention": given_retention(context) or None,
        "bandwidth": values["bandwidth"],
        **given_buckets(context),
        **_given_rotation(context),
    }
    settings = {name: value for name, value in settings.items() if value is not None}
    if (settings or values["every"]) if values["off"] else address is None:
        raise CommandFailed("Specify the backup folder, or pass only --off.")
    if values["off"] or address is None:
        return await _turn_off(api, address)
    is_only_folder = address.startswith("/") and not settings
    every = values["every"] or ("1d" if is_only_folder else None)
    request = {"destination": address, "force": values["force"], **settings}
    if every is not None:
        duration = _INTERVALS.get(every.lower(), every)
        request["intervalSeconds"] = parsed(parse_duration_ms, duration, "--every: ") // 1000
    found = await set_destination(context, api, request)
    if given_passphrase(context) and not found.get("isEncrypted"):
        warn_unencrypted(address)
    interval = _interval(found["intervalSeconds"])
    print(printable(f"The node backs itself up into {found['destination']} every {interval}."))
    print_plan(found)
    print("`garage-lite backup status` shows the progress.")


def _given_rotation(context: Context) -> Json:
    values = context.values
    if values["no_rotate"] and (values["rotate"] or values["rotate_with"]):
        raise CommandFailed("Pass --no-rotate without --rotate and --rotate-with.")
    if values["rotate_with"] is not None:
        other = address_of(values["rotate_with"])
        return {"rotate": True, "rotateWith": other, "add": True}
    if values["rotate"]:
        return {"rotate": True, "add": True}
    return {"rotate": False} if values["no_rotate"] else {}


async def _turn_off(api: Api, address: str | None) -> None:
    await api.call_by_name(
        "SetBackupSchedule", {"remove": True, "destination": address}, named=False
    )
    if address is None:
        print("Scheduled backups are off. The folder keeps its last backup.")
    else:
        print(printable(f"Backups into {address} are off. It keeps its generations."))


async def set_destination(context: Context, api: Api, request: Json) -> Json:
    """Call SetBackupSchedule with the secrets that it needs, and return the destination's status.

    This prompts for the passphrase of an existing backup, and shows that of a new one.
    """
    address, request = request["destination"], dict(request)
    if credentials := given_credentials(context, address):
        request.update(
            zip(("accessKeyId", "secretAccessKey", "sessionToken"), credentials, strict=False)
        )
    if region := given_region(context, address):
        request["region"] = region
    generated = new_passphrase(Host().entropy.token)
    if passphrase := given_passphrase(context):
        request["passphrase"] = passphrase
    elif request.get("encrypt") or not address.startswith("/"):
        request["generatedPassphrase"] = generated
    if address.startswith("/") and "intervalSeconds" in request:
        request["folder"] = request.pop("destination")  # which an older node understands too
    try:
        found = await api.call_by_name("SetBackupSchedule", request, named=False)
    except CommandFailed as error:
        if passphrase or getattr(error.__cause__, "code", None) != "PassphraseRequired":
            raise
        request["passphrase"] = ask_passphrase(address)
        found = await api.call_by_name("SetBackupSchedule", request, named=False)
    if found.get("usedGeneratedPassphrase"):
        show_passphrase(generated)
        quoted = shlex.quote(address)
        print(printable(f"Then type it back with: garage-lite backup confirm {quoted}") + "\n")
    own = _of(found, address)
    if "passphrase" in request and own and own["isEncrypted"] and not own["generations"]:
        warn_if_weak(request["passphrase"])
    return own or {**found["schedule"], "destination": address}


def _of(status: Json, address: str | None) -> Json | None:
    known = status.get("destinations", ())
    return next((each for each in known if each["destination"] == address), None)


async def confirm(context: Context, api: Api) -> None:
    address = address_of(context.values["dest"])
    typed = given_passphrase(context) or ask_passphrase(address)
    request = {"destination": address, "passphrase": typed}
    await api.call_by_name("ConfirmBackupPassphrase", request, named=False)
    print("The passphrase is correct.")


async def end_trial(context: Context, api: Api) -> None:
    context.require_yes(
        "This node will write to the original's backups and act in its name. Stop the original for"
        " good, and add --yes to confirm."
    )
    await api.call_by_name("EndTrialRestore", named=False)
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
    found = await _start_and_wait(api, "StartBackup", address)
    _print_status(found)
    asked = [
        each for each in found.get("destinations", ()) if address in (None, each["destination"])
    ]
    if asked and all(map(is_away, asked)):
        raise CommandFailed("No backup was made, because the rotated disk is not connected.")
    return _exit_code(_of(found, address) or found)


async def pause(context: Context, api: Api) -> None:
    for address in await _set_paused(context, api, "PauseBackup"):
        print(printable(f"Backups into {address} are paused."))
    print("They stay paused, also after a restart, until `garage-lite backup resume`.")


async def resume(context: Context, api: Api) -> None:
    for address in await _set_paused(context, api, "ResumeBackup"):
        print(printable(f"Backups into {address} continue."))


async def _set_paused(context: Context, api: Api, operation: str) -> list[str]:
    text = context.values["dest"]
    request = None if text is None else {"destination": address_of(text)}
    found = await api.call_by_name(operation, request, named=False)
    return [each["destination"] for each in ([request] if request else found["destinations"])]


async def _start_and_wait(api: Api, operation: str, address: str | None) -> Json:
    requested = _REQUESTED[operation]

    def is_running(status: Json) -> bool:
        own = [e for e in status.get("destinations", ()) if address in (None, e["destination"])]
        if all(requested in each for each in own) and own:  # An earlier release does not say.
            return any(each[requested] and each["pausedAt"] is None for each in own)
        if address is None:
            return bool(status["isRunning"])
        return any(each["state"] != "idle" for each in own)

    def show(report: Callable[[Progress], None], status: Json) -> None:
        if progress := (_of(status, address) or status)["progress"]:
            report(_progress_of(progress))

    request = None if address is None else {"destination": address}
    first: Json = await api.call_by_name(operation, request, named=False)
    for each in first.get("destinations", ()):
        if address is None and each.get("pausedAt"):
            print_warning(f"{each['destination']} is left out, because it is paused.")
    with showing_progress(Host(), estimate=False) as report:
        last: Json = await follow(
            first,
            is_running,
            lambda _: api.call_by_name("GetBackupStatus"),
            lambda status: show(report, status),
            pause=0.25,
            unreachable="{}. See `garage-lite backup status` when the node is back.",
        )
    for before in first.get("destinations", ()):
        if address in (None, before["destination"]) and not before.get("pausedAt"):
            _check_not_canceled(operation, before, _of(last, before["destination"]))
    return last


def _check_not_canceled(operation: str, before: Json, after: Json | None) -> None:
    """Raise CommandFailed if a destination's job has ended without a result."""
    address = before["destination"]
    if after is None:
        raise CommandFailed(f"It was canceled, because {address} is no longer a destination.")
    if after.get("pausedAt") and after[_REQUESTED[operation]]:
        raise CommandFailed(f"{address} was paused. `garage-lite backup resume` continues the job.")
    is_awaited = operation == "VerifyBackup" and before["state"] != "idle"
    if is_awaited and after["lastVerification"] == before["lastVerification"]:
        raise CommandFailed("The verification was canceled.")


async def verify_on_node(context: Context, api: Api) -> None:
    """Verify a destination that only the node can reach."""
    address = address_of(context.values["dest"])
    found = _of(await _start_and_wait(api, "VerifyBackup", address), address)
    result = found and found["lastVerification"]
    if not result or result["isSample"]:
        raise CommandFailed("The verification was canceled.")
    if result["error"] is not None:
        raise CommandFailed(result["error"])
    print("Every file of the backup is intact.")


async def list_on_node(context: Context, api: Api) -> None:
    request = {"destination": address_of(context.values["dest"])}
    print_generations(await api.call_by_name("ListBackupGenerations", request, named=False))


def _progress_of(shown: Json) -> Progress:
    progress = Progress(shown["phase"], shown["done"], shown["total"], shown["bytes"])
    total, left = shown.get("totalBytes") or 0, shown.get("secondsLeft")
    return progress._replace(total_size=total, seconds_left=left)


async def status(context: Context, api: Api) -> int:
    found = await api.call_by_name("GetBackupStatus")
    _print_status(found)
    return _exit_code(found)


def _exit_code(status: Json) -> int:
    """Return 1 if the last scheduled backup failed or the next is overdue."""
    return int(status["lastError"] is not None or status["isOverdue"])


def _print_status(found: Json) -> None:
    """Print a block of lines for each destination."""
    destinations, planned = found.get("destinations", ()), found["schedule"]
    if len(destinations) > 1:
        blocks = [
            [*_state_rows(each, each, each["destination"]), *_setting_rows(each)]
            for each in destinations
        ]
    else:
        state = {**next(iter(destinations), {}), **found}
        blocks = [_state_rows(state, planned, planned and planned["folder"])]
        blocks[0] += [row for each in destinations for row in _setting_rows(each)]
    if buckets := found.get("inNoBackup"):
        blocks[-1].append(("In no backup:", names_of(buckets)))
    if found["unavailableReason"] is not None:
        blocks[-1].append(("Unavailable:", found["unavailableReason"]))
    elif found.get("isTrialRestore"):
        blocks[-1].append(("Trial:", IS_TRIAL))
    for number, rows in enumerate(blocks):
        if number:
            print()
        print_table(rows)


def _state_rows(state: Json, planned: Json | None, address: str | None) -> list[Row]:
    """`state` is the whole status, or that of one destination."""
    good, error, progress = state["lastGood"], state["lastError"], state["progress"]
    rows: list[Row] = [("Schedule:", "none"), ("Last good backup:", "none")]
    if planned is not None:
        rows[0] = ("Schedule:", f"every {_interval(planned['intervalSeconds'])} into {address}")
    if good is not None:
        totals = f"{format_count(good['objects'], 'object')}, {format_size(good['bytes'])}"
        place = good.get("folder", address)
        rows[1] = (rows[1][0], f"{format_time(good['madeAt'])} in {place} ({totals})")
    if good is None and progress and state.get("state") == "running":
        rows[1] = (rows[1][0], "none; the first backup is in progress")
    if paused := state.get("pausedAt"):
        rows.append(("Paused:", f"since {format_time(paused)}; see `garage-lite backup resume`"))
    if restore := state.get("restoreProgress"):
        phase = "Paused" if state.get("isRestorePaused") else restore["phase"]
        rows.append(("File restore:", progress_text(_progress_of(restore)._replace(phase=phase))))
    if waiting := state.get("waiting"):
        job, reason = (_WAITING.get(each, each) for each in (waiting["job"], waiting["reason"]))
        rows.append(("Waiting:", f"{job}, {reason}"))
    elif (progress or state.get("isRunning")) and state.get("state") != "waiting":
        rows.append(("Running:", progress_text(_progress_of(progress)) if progress else "yes"))
    if error is not None:
        rows.append(("Last run failed:", f"{format_time(error['at'])}: {error['message']}"))
    if state["isOverdue"]:
        rows.append(("Overdue:", "yes"))
    return rows


def _setting_rows(destination: Json) -> list[Row]:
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
    for number, made_at in enumerate(destination.get("damagedGenerations", ())):
        rows.append(
            ("" if number else "Lacking data:", f"the generation of {format_time(made_at)}")
        )
    if check := destination.get("check"):
        share = 100 * check["checkedBytes"] // max(check["totalBytes"], 1)
        part = f"{share}% of {format_size(check['totalBytes'])}"
        rows.append(("Checked:", f"{part} since {format_time(check['startedAt'])}"))
        if check["lastCompletedAt"]:
            rows.append(("All checked:", format_time(check["lastCompletedAt"])))
    return rows
