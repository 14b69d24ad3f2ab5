"""The `friend` commands."""

from __future__ import annotations

import asyncio
import sys
from dataclasses import replace
from datetime import UTC, datetime
from typing import Literal

from garage_lite.cli.local.backup_location import absolute_path, announce_wait
from garage_lite.cli.local.backup_schedule import set_destination
from garage_lite.cli.local.backup_space import (
    estimate,
    given_buckets,
    need_text,
    offer_text,
    warn_of_small_offer,
)
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.follow import follow, percent_of
from garage_lite.cli.shell.inputs import parsed, read_file, text_of, typed_size
from garage_lite.cli.shell.tables import Row, format_time, print_table
from garage_lite.cli.shell.times import parse_time
from garage_lite.core.text.normalize import printable
from garage_lite.services.friends import codes, recovery
from garage_lite.services.friends.protocol import VAULT_DAYS
from garage_lite.services.transfer.mirror.bandwidth import normal_bandwidth
from garage_lite.system import SystemClock, SystemEntropy
from garage_lite.units import format_size, parse_duration_ms
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.fields import format_date
lazy from garage_lite.web.admin.api.backup import SetBackupScheduleRequest
lazy from garage_lite.web.admin.api.friends import (
    AddFriendRequest,
    Friend,
    FriendCopy,
    FriendThere,
    InviteFriendRequest,
    RemoveFriendRequest,
)


def _space(text: str | None) -> int:
    if text is None or text.strip().lower() == "none":
        return 0
    return parsed(typed_size, text, "--space: ")


async def invite(context: Context, api: Api) -> None:
    values = context.values
    if values["quiet"] and context.json.is_wanted:
        raise CommandFailed("Please specify only --quiet or --json")
    if values["space"] is None:
        advice = f" {offer_text(found, 200 * 10**9)}" if (found := await estimate(api)) else ""
        raise CommandFailed(
            f"Say how much space you offer, such as --space 200GB, or --space none.{advice}"
        )
    request: InviteFriendRequest = {"name": values["name"], "space": _space(values["space"])}
    if (duration := values["expires_in"]) is not None:
        request["expiresInSecs"] = parsed(parse_duration_ms, duration, "--expires-in: ") // 1000
    made = await api.call(ops.InviteFriend(request), named=False)
    if made["isLocalOnly"]:
        print(
            f"Warning: The code holds only local addresses ({', '.join(made['addresses'])}), so it"
            " works only in this network or over a VPN. Make this box reachable first, or ask your"
            " friend for a code instead.",
            file=sys.stderr,
        )
    if values["quiet"]:
        print(made["code"])
        return
    option = "" if request["space"] else " --space SIZE"
    print(f"Send this to {made['name']}, to paste into the console or to run:")
    print(f"\n    garage-lite friend add {made['code']}{option}\n")
    found = await estimate(api)
    context.json.show({**made, "estimate": found})
    if found:
        if request["space"]:
            print(offer_text(found, request["space"]))
        if found["bytes"]:
            print(need_text(found))
    print(f"Anyone who has it can use it once, until {format_time(made['expiresAt'])}.")
    print(f"To withdraw it: garage-lite friend remove {made['name']} --yes")


async def add(context: Context, api: Api) -> None:
    values = context.values
    text = " ".join(values["code"])
    if text == "-":
        text = text_of("-", read_file("-", 64 * 1024, stdin=True))
    code, space = codes.decode(text), _space(values["space"])
    settings: SetBackupScheduleRequest = {"add": True, **given_buckets(context)}
    if values["bandwidth"] is not None:
        settings["bandwidth"] = normal_bandwidth(values["bandwidth"])
    if values["leave_out"] and values["no_backup"]:
        raise CommandFailed("--leave-out needs a backup. Give it to `backup schedule` later.")
    found = await estimate(api, values["leave_out"])
    request: AddFriendRequest = {"code": code.encode(), "name": values["name"], "space": space}
    friend = await api.call(ops.AddFriend(request), named=False)
    name, there = friend["name"], friend["there"]
    print(f"{name} is now a friend of this box.")
    if space:
        print(f"{name} has {format_size(space)} here.")
        if found:
            print(offer_text(found, space))
    result: dict[str, object] = {
        "friend": friend,
        "estimate": found,
        "isScheduled": False,
        "generatedPassphrase": None,
        "recoveryCode": None,
    }
    if there is None:
        context.json.show(result)
        return
    if there["space"] is not None:
        print(f"You have {format_size(there['space'])} there.")
        if found:
            warn_of_small_offer(found, there["space"])
    later = f"To back up there: garage-lite backup schedule friend:{name} --add"
    if not values["no_backup"]:
        try:
            scheduled = await set_destination(context, api, f"friend:{name}", settings)
        except CommandFailed as error:
            raise CommandFailed(f"No backup is scheduled yet. {error}\n{later}") from error
        result |= {"isScheduled": True, "generatedPassphrase": scheduled.generated_passphrase}
    print(later if values["no_backup"] else f"The node backs itself up to {name} every day.")
    print("After a loss of this box, you need the passphrase and this recovery code:")
    recovery_text = await _recovery_code(api, name)
    context.json.show(result | {"recoveryCode": recovery_text})
    print(f"\n    {recovery_text}")


async def _recovery_code(api: Api, name: str) -> str:
    found = await api.call(ops.GetFriendRecoveryCode({"name": name}), named=False)
    return found["recoveryCode"]


async def recovery_code(context: Context, api: Api) -> None:
    code = await _recovery_code(api, context.values["name"])
    context.json.show({"recoveryCode": code})
    print(code)


def _usage(status: FriendThere | None) -> tuple[str, str]:
    if status is None:
        return "-", "-"
    if status["used"] is None:
        return "unknown", "unknown"
    space = "no limit" if status["space"] is None else format_size(status["space"])
    return f"{format_size(status['used'])} of {space}", format_time(status["lastRunAt"], "never")


async def list_friends(context: Context, api: Api) -> None:
    friends = await api.call(ops.ListFriends(), named=False)
    context.json.show(friends)
    if not friends:
        print("This box has no friends. See `garage-lite friend invite --help`.")
        return
    rows: list[Row] = [("Name", "State", "Theirs here", "Last run", "Yours there", "Last run")]
    rows += [(f["name"], f["state"], *_usage(f["here"]), *_usage(f["there"])) for f in friends]
    print_table(rows)
    for each in friends:
        if each["lastError"] is not None:
            print(printable(f"{each['name']}: {each['lastError']}"))


async def remove(context: Context, api: Api) -> None:
    values = context.values
    fate = "is deleted for good" if values["delete_backup"] else "stays, without --delete-backup"
    context.require_yes(
        f"The friend loses access, and its backup here {fate}. Your backups to it stop."
        " Add --yes to confirm."
    )
    request: RemoveFriendRequest = {"name": values["name"], "deleteBackup": values["delete_backup"]}
    removed = await api.call(ops.RemoveFriend(request), named=False)
    print(f"{removed['name']} is no longer a friend of this box.")
    if removed["keptBucket"] is not None:
        print(
            f"Its backup stays in the bucket {removed['keptBucket']}. A new friend of the same name"
            " gets access to it."
        )


async def _copy(context: Context, api: Api, kind: Literal["import", "export"]) -> tuple[str, str]:
    """Run an "import" or an "export" on the node. Return the friend's name and the size."""
    name, folder = context.values["name"], absolute_path(context.values["dir"])
    operation = ops.ImportFriendBackup if kind == "import" else ops.ExportFriendBackup
    friend = await api.call(operation({"name": name, "folder": folder}), 600.0, named=False)

    def copy_among(friends: list[Friend]) -> FriendCopy:
        for each in friends:
            if each["name"] == friend["name"] and (copy := each[kind]) is not None:
                return copy
        raise CommandFailed(f"The {kind} was interrupted. Run it again to continue.")

    async def refresh(_: FriendCopy) -> FriendCopy:
        return copy_among(await api.call(ops.ListFriends(), named=False))

    def text(now: FriendCopy) -> str:
        done, total = format_size(now["doneBytes"]), format_size(now["totalBytes"])
        return f"{kind.title()}ed {done} of {total}"

    job = await follow(
        copy_among([friend]),
        lambda now: now["isRunning"],
        refresh,
        text,
        logged=True,
        percent=lambda now: percent_of(now["doneBytes"], now["totalBytes"]),
    )
    if job["error"] is not None:
        raise CommandFailed(job["error"])
    return friend["name"], format_size(job["totalBytes"])


async def import_backup(context: Context, api: Api) -> None:
    name, size = await _copy(context, api, "import")
    print(f"Imported {size}. {name} can now back up here.")
    print(f"Only {name} can check these files. Keep the disk until their next backup has finished.")


async def export_backup(context: Context, api: Api) -> None:
    name, size = await _copy(context, api, "export")
    print(f"Exported {size}. {name} can restore from this folder, with the backup's passphrase.")
    print(f"Keep the backup here until {name} has done so. Only they can check that it is whole.")


async def cancel(context: Context, api: Api) -> None:
    friend = await api.call(ops.CancelFriendCopy({"name": context.values["name"]}), named=False)
    copies = [each for each in (friend["import"], friend.get("export")) if each]
    if any(each["isRunning"] for each in copies):
        print("The copy is waiting for a disk, and ends when that responds.")
    elif any(each["isCanceled"] for each in copies):
        print("Canceled. The copy continues where it stopped if you start it again.")
    else:
        print("The copy has ended by itself.")


def history(context: Context) -> None:
    code, text = codes.decode_recovery(context.values["code"]), context.values["before"]
    if text is not None:
        now = datetime.fromtimestamp(SystemClock().now_ms() / 1000, UTC)
        moment = parsed(lambda each: parse_time(each, now), text, "--before: ")
        code = replace(code, before_us=max(int(moment.timestamp() * 1_000_000), 1))

    if not (versions := asyncio.run(recovery.history(code, SystemEntropy(), announce_wait))):
        raise CommandFailed(
            f"The friend's box has no state of the backup{' before that time' if text else ''}."
            f" It keeps each one for {VAULT_DAYS} days after it was replaced."
        )
    states = [
        {
            "receivedAt": format_date(each.time_us // 1000),
            "change": "deleted" if each.size is None else "written",
        }
        for each in versions
    ]
    context.json.show({"states": states, "recoveryCode": None if text is None else code.encode()})
    rows = [(format_time(each["receivedAt"]), each["change"]) for each in states]
    print_table([("Received", "Change"), *rows])
    if text is not None:
        print("\nThis code shows the backup as it was then. Use it in place of the recovery code:")
        print(f"\n    {code.encode()}")
