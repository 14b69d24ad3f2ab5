"""The `backup` commands. `create`, `verify` and `restore` use the folder with the rights of the
user who runs them; the schedule belongs to the node."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shlex
import sys
from collections.abc import AsyncIterator, Iterable, Iterator
from typing import Any, Final

from garage_lite.cli.shell.connect import open_client
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.follow import follow
from garage_lite.cli.shell.inputs import parsed
from garage_lite.cli.shell.progress import ProgressLine
from garage_lite.cli.shell.tables import Row, format_time, print_table
from garage_lite.cli.shell.terminal import is_terminal, print_warning
from garage_lite.config import embedded_directory, find_config_file
from garage_lite.core.errors import DataDirError
from garage_lite.core.health.backups import Progress
from garage_lite.core.net.rpc.transport import Unreachable
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.services.backup.create import Created, Report, create
from garage_lite.services.backup.destination import Destination
from garage_lite.services.backup.format import Generation, Index
from garage_lite.services.backup.host import Host, nearest_existing, parent_of
from garage_lite.services.backup.remote import running_node
from garage_lite.services.backup.restore import restore
from garage_lite.services.backup.source import BackupSource, stopped_node
from garage_lite.services.backup.verify import verify
from garage_lite.units import format_size, parse_duration_ms
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.console.state.wizard_state import FILE_NAME as SETUP_NAME

LOG_SECONDS: Final = 10
"""Interval of the progress lines when stderr is not a terminal."""
_PHASES: Final = {
    "snapshot": "Taking and checking a snapshot",
    "metadata": "Copying metadata",
    "blocks": "Copying blocks",
    "cleanup": "Removing what is no longer needed",
    "verify": "Checking the backup",
    "restore": "Restoring",
}
_INTERVALS: Final = {"hourly": "1h", "daily": "1d", "weekly": "7d"}


def _progress_text(progress: Progress) -> str:
    text = _PHASES.get(progress.phase, progress.phase)
    if not progress.total:
        return text
    percent = 100 * progress.done // progress.total
    return f"{text}: {percent}% ({progress.done} of {progress.total}, {format_size(progress.size)})"


@contextlib.contextmanager
def _showing_progress(host: Host) -> Iterator[Report]:
    """Update one line on a terminal. Elsewhere, print a line for each phase, for each tenth of it,
    and every so often."""
    line, on_terminal = ProgressLine(), is_terminal(sys.stderr)
    shown, due_us = ("", 0), 0

    def report(progress: Progress) -> None:
        nonlocal shown, due_us
        now_us = host.clock.monotonic_us()
        step = progress.phase, 10 * progress.done // max(1, progress.total)
        if step == shown and now_us < due_us:
            return
        shown, due_us = step, now_us + (100_000 if on_terminal else LOG_SECONDS * 10**6)
        if on_terminal:
            line.show(_progress_text(progress))
        else:
            print(_progress_text(progress), file=sys.stderr, flush=True)

    try:
        yield report
    finally:
        line.clear()


def _absolute(path: str) -> str:
    if not path:
        raise CommandFailed("A path must not be empty.")
    try:
        path.encode()
    except UnicodeEncodeError:
        raise CommandFailed(f"The path {path!r} is not valid UTF-8.") from None
    return os.path.abspath(os.path.expanduser(path))


def _optional_path(path: str | None) -> str | None:
    return None if path is None else _absolute(path)


def _contents(generation: Generation) -> str:
    summary = generation.summary
    return (
        f"{format_count(summary.objects, 'object')} in {format_count(summary.buckets, 'bucket')}"
        f" ({format_size(summary.object_bytes)}), as of {format_time(format_date(summary.made_ms))}"
    )


def _last_complete(index: Index, path: str) -> str:
    return "".join(
        f" The last complete backup is kept too: {_contents(kept)}."
        f" `garage-lite backup restore {shlex.quote(path)} --last-complete --into DIR` restores it"
        " to a new directory."
        for kept in index.generations[1:]
    )


def _print_lines(lines: Iterable[str]) -> None:
    for line in lines:
        print(printable(line))


def create_backup(context: Context) -> None:
    host, path = Host(), _absolute(context.values["dir"])
    with _showing_progress(host) as report:
        created, directories = asyncio.run(_create(context, host, path, report))
    generation = created.generation
    copied = f"Copied {created.copied_blocks} of {generation.summary.blocks} blocks"
    print(f"{copied}; {format_size(created.copied_bytes)} written.")
    if not generation.is_complete:
        _print_lines(generation.problems)
        kept = _last_complete(created.index, path)
        raise CommandFailed(
            f"The backup in {path} is incomplete, because the node has lost the data listed above."
            f" Everything else is in it.{kept}"
        )
    print(printable(f"The backup in {path} is complete: {_contents(generation)}."))
    print("It holds the node's keys and secrets unencrypted: keep it private.")
    devices = {os.stat(nearest_existing(host.files, each)).st_dev for each in directories}
    if os.stat(path).st_dev in devices:
        print_warning("The backup is on the same disk as the node. It is lost if that disk fails.")


async def _create(
    context: Context, host: Host, path: str, report: Report
) -> tuple[Created, list[str]]:
    """Return the result and the node's directories, if they are known to be on this machine."""
    force, check_all = context.values["force"], context.values["verify"]
    async with _source(context, host) as source:
        created = await create(host, source, path, report, force=force, check_all=check_all)
    return created, [] if context.flags.rpc_host else list(source.claimant.directories)


@contextlib.asynccontextmanager
async def _source(context: Context, host: Host) -> AsyncIterator[BackupSource]:
    """Yield the running node, or its files if it is stopped."""
    async with contextlib.AsyncExitStack() as stack:
        try:
            client, _ = await stack.enter_async_context(open_client(context))
        except Unreachable as unreachable:
            if context.flags.rpc_host is not None:
                raise
            config = context.config
            try:
                stack.enter_context(host.lock_node(config.metadata_dir))
            except DataDirError:
                raise unreachable from None
            print("The node is not running. Backing it up from its files.", file=sys.stderr)
            console = parent_of(host.resolve(config.source or config.metadata_dir))
            if not host.files.exists(f"{console}/{SETUP_NAME}"):
                console = config.metadata_dir
            source = stopped_node(host, config, os.uname().nodename, console)
        else:
            source = running_node(client)
        yield await stack.enter_async_context(source)


def verify_backup(context: Context) -> None:
    host, path = Host(), _absolute(context.values["dir"])
    with _showing_progress(host) as report:
        verified = asyncio.run(verify(host, path, report))
    generation, damage = verified.index.generations[0], verified.damage
    name = f"{verified.index.owner.node[:16]} ({generation.summary.hostname})"
    _print_lines([f"Backup of node {name}: {_contents(generation)}.", *verified.problems])
    _print_lines(damage.named)
    _print_lines(f"In the last complete backup, {text}" for text in verified.older_damage.named)
    if damage.count:
        option = "" if verified.is_noted else "--verify "
        raise CommandFailed(
            f"The backup is damaged (files affected: {damage.count}). To repair it from the node,"
            f" run: garage-lite backup create {option}{shlex.quote(path)}"
        )
    if verified.problems:
        raise CommandFailed(
            "The backup is incomplete: the node had lost the data listed above."
            + _last_complete(verified.index, path)
        )
    print("Every file of the backup is intact.")


def restore_backup(context: Context) -> int:
    """Restore a node. The exit code is 1 if it lacks data, even though it can be started."""
    host, values = Host(), context.values
    path = _absolute(values["dir"])
    if context.flags.rpc_host is not None:
        raise CommandFailed("A restore works on this machine's files. Leave out --rpc-host.")
    destination = Destination(
        config_file=_optional_path(find_config_file(context.flags)),
        into=_optional_path(values["into"]),
        appliance=_optional_path(values["directory"]),
        embedded=embedded_directory(context.environ),
        owner=values["owner"],
        may_leave_config=True,
    )
    partial, older = values["partial"], values["last_complete"]
    with _showing_progress(host) as report:
        done = asyncio.run(
            restore(host, path, destination, report, partial=partial, last_complete=older)
        )
    generation, plan = done.generation, done.plan
    _print_lines(
        [
            f"Restored node {done.node[:16]} in {plan.metadata_dir}: {_contents(generation)}.",
            *plan.notes,
            *generation.problems,
            f"Start it with: {plan.start_command}",
        ]
    )
    if done.missing_blocks or not generation.is_complete:
        sys.stdout.flush()
        print_warning(
            f"The node is incomplete (blocks missing: {done.missing_blocks})."
            " `garage-lite doctor` names the objects that are affected."
        )
        return 1
    return 0


async def schedule(context: Context, api: Api) -> None:
    values = context.values
    if values["off"] == (values["dir"] is not None) or (values["off"] and values["every"]):
        raise CommandFailed("Specify the backup folder, or pass only --off.")
    if values["off"]:
        await api.call("SetBackupSchedule", {"remove": True}, named=False)
        print("Scheduled backups are off. The folder keeps its last backup.")
        return
    every = values["every"] or "1d"
    interval_s = (
        parsed(parse_duration_ms, _INTERVALS.get(every.lower(), every), "--every: ") // 1000
    )
    folder = _absolute(values["dir"])
    request = {"folder": folder, "intervalSeconds": interval_s, "force": values["force"]}
    await api.call("SetBackupSchedule", request, named=False)
    print(printable(f"The node backs itself up into {folder} every {_interval(interval_s)}."))
    print("`garage-lite backup status` shows the progress.")


def _interval(seconds: int) -> str:
    for unit, name in ((86_400, "d"), (3600, "h"), (60, "min")):
        if seconds % unit == 0:
            return f"{seconds // unit} {name}"
    return f"{seconds} s"


async def run_now(context: Context, api: Api) -> int:
    """Start a scheduled backup, wait for it, and print the status."""
    found = await api.call("StartBackup", named=False)
    with _showing_progress(Host()) as report:
        found = await follow(
            found,
            lambda now: now["isRunning"],
            lambda _: api.call("GetBackupStatus"),
            lambda now: now["progress"] and report(_progress_of(now["progress"])),
            pause=0.25,
        )
    return _print_status(found)


def _progress_of(shown: dict[str, Any]) -> Progress:
    return Progress(shown["phase"], shown["done"], shown["total"], shown["bytes"])


async def status(context: Context, api: Api) -> int:
    return _print_status(await api.call("GetBackupStatus"))


def _print_status(found: dict[str, Any]) -> int:
    """Print the status. Return 1 if the last scheduled backup failed or the next is overdue."""
    planned, good, error = found["schedule"], found["lastGood"], found["lastError"]
    rows: list[Row] = [("Schedule:", "none"), ("Last good backup:", "none")]
    if planned is not None:
        rows[0] = (
            "Schedule:",
            f"every {_interval(planned['intervalSeconds'])} into {planned['folder']}",
        )
    if good is not None:
        totals = f"{format_count(good['objects'], 'object')}, {format_size(good['bytes'])}"
        rows[1] = (rows[1][0], f"{format_time(good['madeAt'])} in {good['folder']} ({totals})")
    if found["isRunning"]:
        progress = found["progress"]
        rows.append(("Running:", _progress_text(_progress_of(progress)) if progress else "yes"))
    if error is not None:
        rows.append(("Last run failed:", f"{format_time(error['at'])}: {error['message']}"))
    if found["isOverdue"]:
        rows.append(("Overdue:", "yes"))
    if found["unavailableReason"] is not None:
        rows.append(("Unavailable:", found["unavailableReason"]))
    print_table(rows)
    return int(error is not None or found["isOverdue"])
