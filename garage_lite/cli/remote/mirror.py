"""The `mirror` commands."""

from __future__ import annotations

import asyncio
import getpass
import sys
from functools import partial
from typing import Final, NotRequired, TypedDict

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.follow import follow
from garage_lite.cli.shell.inputs import ask, parsed, read_certificate
from garage_lite.cli.shell.run import with_node
from garage_lite.cli.shell.tables import Row, age, format_time, print_table
from garage_lite.cli.shell.terminal import print_error, print_warning
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.units import format_size, parse_duration_ms
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.mirrors import (
    CreateMirrorRequest,
    Mirror,
    MirrorList,
    MirrorOptions,
    MirrorProgress,
    MirrorRun,
    UpdateMirrorRequest,
)

_VARIABLES: Final = ("MIRROR_ACCESS_KEY_ID", "MIRROR_SECRET_ACCESS_KEY")
_WORDS: Final = {"hourly": "1h", "daily": "1d", "weekly": "7d", "0": "0s"}
_TEXTS: Final = ("bandwidth", "region", "addressing")


class _Key(TypedDict):
    accessKeyId: str
    secretAccessKey: str
    sessionToken: NotRequired[str | None]


def add(context: Context) -> None:
    """Ask for the key before the event loop starts, so that Ctrl-C interrupts the prompt."""
    options: MirrorOptions = {}
    _read_options(context, options)
    asyncio.run(with_node(partial(_add, options, _credentials(context)), context))


async def _add(options: MirrorOptions, key: _Key, context: Context, api: Api) -> None:
    values = context.values
    bucket = await api.call(ops.GetBucketInfo({"search": values["bucket"]}), named=False)
    request: CreateMirrorRequest = {
        "bucketId": bucket["id"],
        "url": values["url"],
        "name": values["name"],
        **options,
        **key,
    }
    mirror = await api.call(ops.CreateMirror(request), named=False)
    _show(context, mirror)
    print(
        f"\nThe first run has started. Follow it with: garage-lite mirror status {mirror['name']}"
    )
    if mirror["url"].startswith("http:"):
        print_warning("With http://, the objects are sent unencrypted.")


def change(context: Context) -> None:
    values = context.values
    changes: UpdateMirrorRequest = {"name": values["name"]}
    _read_options(context, changes)
    if (delete := _either(context, "delete", "no_delete")) is not None:
        changes["delete"] = delete
    if (paused := _either(context, "pause", "resume")) is not None:
        changes["paused"] = paused
    if values["credentials"]:
        key = _credentials(context)
        changes["accessKeyId"] = key["accessKeyId"]
        changes["secretAccessKey"] = key["secretAccessKey"]
        if "sessionToken" in key:
            changes["sessionToken"] = key["sessionToken"]
    if changes.keys() == {"name"}:
        raise CommandFailed("Nothing to change. See `garage-lite mirror set --help`.")
    asyncio.run(with_node(partial(_change, changes), context))


def _either(context: Context, on: str, off: str) -> bool | None:
    """Return which of two opposite flags was given, or None for neither."""
    values = context.values
    if values[on] and values[off]:
        raise CommandFailed(f"Give either --{on} or --{off.replace('_', '-')}.")
    return bool(values[on]) if values[on] or values[off] else None


async def _change(changes: UpdateMirrorRequest, context: Context, api: Api) -> None:
    _show(context, await api.call(ops.UpdateMirror(changes), named=False))


def _read_options(context: Context, options: MirrorOptions) -> None:
    """Add what the command line gives to `options`."""
    values = context.values
    if values["every"] is not None:
        options["intervalSeconds"] = _seconds(values["every"])
    if values["alert_after"] is not None:
        options["alertAfterSeconds"] = _seconds(values["alert_after"])
    if values["delete"]:
        options["delete"] = True
    if (certificate := read_certificate(values["ca_cert"])) is not None:
        options["caCertificate"] = certificate
    for name in _TEXTS:
        if values[name] is not None:
            options[name] = values[name]


def _seconds(text: str) -> int:
    return parsed(parse_duration_ms, _WORDS.get(text, text)) // 1000


def _credentials(context: Context) -> _Key:
    key_id, secret = (context.environ.get(name, "") for name in _VARIABLES)
    if not (key_id and secret):
        if not sys.stdin.isatty():
            raise CommandFailed(f"Set {' and '.join(_VARIABLES)} to a key of the other server.")
        try:
            key_id = key_id or ask("Access key ID of the other server: ")
            secret = secret or getpass.getpass("Secret access key: ")
        except EOFError:
            raise CommandFailed("No key was entered.") from None
    credentials: _Key = {"accessKeyId": key_id, "secretAccessKey": secret}
    if token := context.environ.get("MIRROR_SESSION_TOKEN"):
        credentials["sessionToken"] = token
    return credentials


async def run(context: Context, api: Api) -> int:
    """Wait for a run that starts after this command. The exit code is 1 if it fails."""
    name = context.values["name"]
    mirror = await api.call(ops.StartMirror({"name": name}), named=False)
    earlier = [each["startedAt"] for each in (mirror["progress"], mirror["lastRun"]) if each]

    def is_running(mirror: Mirror) -> bool:
        is_due = mirror["lastRun"] is None or mirror["lastRun"]["startedAt"] in earlier
        if is_due and mirror["paused"]:
            raise CommandFailed("The mirror was paused.")
        return is_due

    async def refresh(_: Mirror) -> Mirror:
        return _named(await api.call(ops.ListMirrors(), named=False), name)

    mirror = await follow(
        mirror, is_running, refresh, lambda now: _progress(now["progress"]), pause=0.25
    )
    last = mirror["lastRun"]
    assert last is not None, "`is_running` waits for it"
    context.json.show(mirror)
    _print_run(last)
    return 1 if last["error"] else 0


def _named(listing: MirrorList, name: str) -> Mirror:
    if name in listing["damaged"]:
        raise CommandFailed(_damaged(name))
    found = [each for each in listing["mirrors"] if each["name"] == name]
    if not found:
        raise CommandFailed(f"This node has no mirror named {name!r}.")
    return found[0]


def _damaged(name: str) -> str:
    return f"The file of the mirror {name!r} is damaged. Remove the mirror and add it again."


async def status(context: Context, api: Api) -> int:
    """The exit code is 1 if a mirror is behind or damaged, or its last run failed."""
    listing = await api.call(ops.ListMirrors(), named=False)
    if (name := context.values["name"]) is not None:
        mirror = _named(listing, name)
        _show(context, mirror)
        if mirror["progress"]:
            print(f"\nThis run: {printable(_progress(mirror['progress']))}")
        if mirror["lastRun"]:
            print()
            _print_run(mirror["lastRun"])
        return int(_has_problem(mirror))
    context.json.show(listing)
    rows: list[Row] = [("Name", "Bucket", "Destination", "State", "Last complete run")]
    rows += [
        (each["name"], each["bucket"] or "(deleted)", _target(each), _state(each), _good(each))
        for each in listing["mirrors"]
    ]
    if listing["mirrors"]:
        print_table(rows)
    elif not listing["damaged"]:
        print("This node has no mirrors.")
    for each in listing["mirrors"]:
        if _has_problem(each) and each["lastRun"] and each["lastRun"]["error"]:
            print_error(printable(f"{each['name']}: {each['lastRun']['error']}"))
    for name in listing["damaged"]:
        print_error(_damaged(name))
    return int(bool(listing["damaged"]) or any(map(_has_problem, listing["mirrors"])))


async def remove(context: Context, api: Api) -> None:
    context.require_yes("Add --yes to remove the mirror. Its copy stays on the other server.")
    result = await api.call(ops.DeleteMirror({"name": context.values["name"]}), named=False)
    print("The mirror was removed. Its copy stays on the other server.")
    for key in result["unfinishedUploads"]:
        print_warning(f"A multipart upload of {key!r} may be left there. Abort it on that server.")


def _has_problem(mirror: Mirror) -> bool:
    failed = mirror["lastRun"] and mirror["lastRun"]["error"] and not mirror["paused"]
    return bool(mirror["isBehind"] or failed)


def _target(mirror: Mirror) -> str:
    return f"{mirror['url']}/{mirror['remoteBucket']}/{mirror['remotePrefix']}".removesuffix("/")


def _state(mirror: Mirror) -> str:
    return f"{mirror['state']}, behind" if mirror["isBehind"] else mirror["state"]


def _good(mirror: Mirror) -> str:
    return age(mirror["lagSeconds"]) if mirror["lastGoodAt"] else "never"


def _duration(seconds: int) -> str:
    parts = []
    for size, unit in ((86_400, "d"), (3600, "h"), (60, "min"), (1, "s")):
        count, seconds = divmod(seconds, size)
        parts += [f"{count} {unit}"] if count else []
    return " ".join(parts[:2]) or "0 s"


def _show(context: Context, mirror: Mirror) -> None:
    context.json.show(mirror)
    print_table(
        [
            ("Mirror:", mirror["name"]),
            ("Bucket:", mirror["bucket"] or "(deleted)"),
            ("Destination:", _target(mirror)),
            ("Access key ID:", mirror["accessKeyId"]),
            ("Runs every:", _duration(mirror["intervalSeconds"])),
            ("Alert after:", _duration(mirror["alertAfterSeconds"])),
            ("Deletions:", "propagated" if mirror["delete"] else "not propagated"),
            ("Bandwidth limit:", "none" if mirror["bandwidth"] == "0" else mirror["bandwidth"]),
            ("State:", _state(mirror)),
            ("Last complete run:", _good(mirror)),
            ("Next run:", format_time(mirror["nextRunAt"], "-")),
        ]
    )


def _progress(progress: MirrorProgress | None) -> str:
    if progress is None:
        return "waiting to start"
    counts = progress["counts"]
    if counts["total"] is None:
        return "counting the objects"
    parts = [
        f"{counts['done']} of {format_count(counts['total'], 'object')}",
        f"{format_size(counts['doneBytes'])} of {format_size(counts['totalBytes'] or 0)}",
    ]
    if progress["bytesPerSecond"] is not None:
        parts.append(f"{format_size(progress['bytesPerSecond'])}/s")
    if progress["secondsLeft"] is not None:
        parts.append(f"{_duration(progress['secondsLeft'])} left")
    if progress["retrying"]:
        parts.append(f"retrying: {progress['retrying']}")
    return ", ".join(parts)


def _print_run(last: MirrorRun) -> None:
    counts = last["counts"]
    print_table(
        [
            ("Last run ended:", format_time(last["endedAt"])),
            ("Copied:", f"{counts['copied']} ({format_size(counts['copiedBytes'])})"),
            ("Unchanged:", str(counts["unchanged"])),
            ("Deleted there:", str(counts["deleted"])),
            ("Failed:", str(counts["failed"] + counts["conflicts"])),
        ]
    )
    for note in last["notes"]:
        print(printable(f"Note: {note['message']}"))
    for failure in last["failures"]:
        print(printable(f"Failed: {failure['key']}: {failure['message']}"))
    if last["error"]:
        print_error(printable(last["error"]))
