"""The `disk` commands that involve more than the running node: its metadata and garage.toml.

An appliance does the whole job (disk_appliance.py). For any other node, the command runs the same
driver for as long as it can, and says what its user must do before running it again.
"""

from __future__ import annotations

import asyncio
import json
import os
import shlex
import stat
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace as with_fields
from functools import partial
from typing import Any

from garage_lite.appliance import disk_checks, disk_plan
from garage_lite.appliance.config_edit import setting_line
from garage_lite.appliance.disk_job import DiskJobRunner
from garage_lite.cli.remote import disk_appliance, disk_jobs
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.progress import ProgressLine
from garage_lite.cli.shell.run import with_node
from garage_lite.config import find_config_file
from garage_lite.config.paths import absolute_path
from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.disk.fs.atomic import NEW_SUFFIX, read_whole
from garage_lite.core.disk.fs.attributes import give_to
from garage_lite.core.disk.fs.causes import explaining
from garage_lite.core.disk.fs.lock import is_locked
from garage_lite.core.errors import ConfigError, DataDirError, GarageLiteError
from garage_lite.core.tasks import in_background
from garage_lite.core.text.normalize import printable
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.services.backup.host import Host, is_within
from garage_lite.web.admin.api import NodeCall, ops
from garage_lite.web.console.state.disk_job import (
    LOSS_NOTE_NAME,
    DiskJob,
    DiskPlan,
    DiskStep,
    DoubtfulTarget,
)
lazy from garage_lite.web.admin.api.disks import DiskJob as Report


def replace(context: Context) -> int:
    """The exit code is 1 if the job did not finish, or if files are lost."""
    new = context.values["new"]
    if (source := _config_file(context)) is None:
        raise CommandFailed(
            "This command changes garage.toml. Run it on the node's machine, without --rpc-host,"
            " and name that file with -c. A node that has none needs one first."
        )
    if not new.strip() or absolute_path(new).startswith("/dev/"):
        raise CommandFailed(
            f"{new!r} is not a folder. Mount the new disk and name a folder on it, or use the"
            " console of a box, which can format it."
        )
    return _run(context, source, context.values["old"], absolute_path(new))


def remove(context: Context) -> int:
    source, values = _config_file(context), context.values
    if source is None:
        return asyncio.run(with_node(disk_jobs.remove, context))
    target = values["to"] and _path_of(context, values["to"])
    listed = [each.path for each in disk_plan.directories(_read(source))[1]]
    if target and not any(f"{path}/".startswith(f"{target.rstrip('/')}/") for path in listed):
        raise CommandFailed(
            f"{target} is not one of this node's data directories, which are {', '.join(listed)}."
            " `garage-lite disk replace` moves the data to a new one."
        )
    found = [path for path in listed if target and f"{path}/".startswith(f"{target.rstrip('/')}/")]
    return _run(context, source, values["disk"], min(found, key=len, default=""))


def cancel(context: Context) -> int:
    if (source := _config_file(context)) is not None:
        context.values["disk"] = _path_of(context, context.values["disk"])
    if context.values["go_back"]:
        disk_appliance.go_back(context, source, context.values["disk"])
        return 0
    if source is not None and disk_appliance.cancel(context, source, context.values["disk"]):
        return 0
    if source is not None:
        return asyncio.run(with_node(partial(_cancel, source), context))
    code = asyncio.run(with_node(disk_jobs.cancel, context))
    print("Make sure that data_dir in the node's garage.toml still lists it.")
    return code


async def _cancel(source: str, context: Context, api: Api) -> int:
    """The end of its job may have taken the directory out of garage.toml, so put it back."""
    await disk_jobs.cancel(context, api)
    text = _read(source)
    listed = disk_plan.directories(text)[1]
    unlisted = [
        DataDirectory(each["path"])
        for each in (await api.on_node(ops.ListDisks()))["disks"]
        if "data" in each["roles"]
        and is_within(each["path"], context.values["disk"])
        and each["path"] not in (one.path for one in listed)
    ]
    if unlisted:
        _edit(source, [("", "data_dir", disk_plan.data_dir_value(Host(), text, listed + unlisted))])
    return 0


def status(context: Context) -> None:
    source = _config_file(context)
    if source is None:
        result = asyncio.run(with_node(disk_jobs.status, context))
    elif not (result := disk_appliance.print_status(context, source)):
        facts = _LocalFacts(source)
        result = asyncio.run(with_node(partial(disk_jobs.status, complete=facts.job_of), context))
        result["metadataLoss"] = facts.print_loss()
    context.json.show(result)


def _config_file(context: Context) -> str | None:
    """Return the configuration file of the node that the command is about, if it is known."""
    if context.flags.rpc_host is not None or context.values.get("node") is not None:
        return None
    path = find_config_file(context.flags)
    return path and os.path.abspath(path)


def _read(source: str) -> str:
    try:
        with open(source, encoding="utf-8", newline="") as file:
            return file.read()
    except (OSError, UnicodeDecodeError) as error:
        raise ConfigError(f"can't read the configuration file {source}: {error}") from error


def _path_of(context: Context, name: str) -> str:
    """Return the absolute path for a disk's name, which may also be its id."""
    if not name.strip():
        raise CommandFailed("Name a disk by a path that `garage-lite disk list` shows.")
    if "/" not in name and not os.path.exists(name):

        async def ask(_: Context, api: Api) -> dict[str, str]:
            return {
                each["id"]: each["path"] for each in (await api.on_node(ops.ListDisks()))["disks"]
            }

        with suppress(GarageLiteError, CommandFailed):
            name = asyncio.run(with_node(ask, context)).get(name, name)
    return absolute_path(name)


def _run(context: Context, source: str, old: str, new: str) -> int:
    disk_jobs.require_confirmation(context)
    values, old = context.values, _path_of(context, old)
    if (job := disk_appliance.running_job(source, old)) is not None:
        if values["gone"]:  # The owner gives up a disk that has failed during the job.
            target = job.plan.target or None
            call = ops.RemoveDisk({"disk": job.plan.data, "target": target, "gone": True})
            asyncio.run(with_node(lambda _, api: api.on_node(call), context))
        return disk_appliance.follow_job(context, source, job)
    if (job := _earlier_job(context, source, old)) is not None:
        return disk_jobs.print_outcome(job)
    with explaining():
        host, metadata = Host(), disk_plan.directories(_read(source))[0]
        is_appliance = disk_appliance.is_running(source, metadata)
        node = _OwnersNode(context, source, is_running=not is_appliance and is_locked(metadata))
        runner = DiskJobRunner(host, node, node, is_appliance=is_appliance)
        runner.job = disk_appliance.load_job(source) if is_appliance else None
        plan = asyncio.run(_checked_plan(context, runner, old, new))
        if node.is_running and (plan.metadata or plan.others):
            what = ", ".join(filter(None, [plan.metadata, *plan.others]))
            raise CommandFailed(
                f"The disk also holds {what}, which can only move while the node is stopped."
                " Nothing was changed. Stop the node, and run this command again."
                + (" To move only the data, add --keep-metadata." if plan.data else "")
            )
        folder = disk_checks.new_folder(host, _read(source), plan)
        if folder and disk_checks.shares_old_disk(host, plan, folder):
            print(printable(f"Note: {folder} is on the same file system as {plan.disk}."))
        job = asyncio.run(runner.new_job(plan, values["gone"], values["accept_loss"]))
        if is_appliance:
            return disk_appliance.request(context, source, job)
        if disk_plan.is_copied(host, plan):
            print(f"The metadata is in {plan.new_metadata} already.")
    drive = _first_run if job.step is DiskStep.PREPARE else _second_run
    return asyncio.run(drive(context, runner, node, job))


def _earlier_job(context: Context, source: str, old: str) -> DiskJob | None:
    """Return the job of an earlier run, if that has taken the disk out of garage.toml."""
    metadata, listed = disk_plan.directories(_read(source))
    if any(is_within(path, old) for path in (metadata, *(each.path for each in listed))):
        return None
    reports = asyncio.run(disk_appliance.node_reports(context))
    for report in reversed(reports or []):
        if report["state"] == "finished" and is_within(report["path"], old):
            return _LocalFacts(source).job_of(report)
    return None


async def _checked_plan(context: Context, runner: DiskJobRunner, old: str, new: str) -> DiskPlan:
    """Add to a refusal the flag that overrules it."""
    values = context.values
    plan = await runner.plan(old, new, keep_metadata=values["keep_metadata"])
    try:
        await runner.check(plan, is_gone=values["gone"], force=values["force"])
    except DoubtfulTarget as error:
        hint = "Nothing was changed. To use it anyway, add --force."
        raise CommandFailed(f"{error.message} {hint}") from error
    except DataDirError as error:
        if plan.is_missing and not values["gone"]:
            raise CommandFailed(f"{error.message} To confirm, add --gone --yes.") from error
        raise
    return plan


async def _first_run(
    context: Context, runner: DiskJobRunner, node: _OwnersNode, job: DiskJob
) -> int:
    """Follow the job until the owner must start the node."""

    async def follow(**options: Any) -> None:
        await disk_jobs.follow_job(
            job, until=lambda: job.step is not DiskStep.PREPARE, interrupted=None, **options
        )

    async def discard_copy() -> None:
        job.is_canceled = True
        await follow()

    async with in_background(runner.run(job)):
        await follow(cancel=discard_copy)
    if not job.is_running:
        raise CommandFailed(" ".join(disk_jobs.outcome_lines(job)))
    plan, source = job.plan, node.path
    disk_jobs.print_lines(disk_jobs.metadata_lines(job))
    if disk_plan.holds_config(Host(), source, plan.data or plan.metadata):
        print(f"{source} is on the old disk too. Move it before you unplug that disk.")
    start = "restart" if node.is_running else "start"
    if not plan.data:
        print(f"Next, {start} the node. It then no longer uses {plan.disk}.")
        return int(bool(job.lost))
    words = ["garage-lite", *(["-c", source] if context.flags.config_file else []), "disk"]
    words += ["replace", plan.data, plan.target] if plan.target else ["remove", plan.data]
    flags = ("keep_metadata", "gone", "yes", "force")
    words += [f"--{name}".replace("_", "-") for name in flags if context.values[name]]
    print(f"The data has not moved yet. Next, {start} the node, and move it while the node serves:")
    print(f"  {shlex.join(words)}")
    return int(bool(job.lost))


async def _second_run(
    context: Context, runner: DiskJobRunner, node: _OwnersNode, job: DiskJob
) -> int:
    """Follow the job to its end, for as long as the node answers."""
    plan, no_wait = job.plan, context.values["no_wait"]
    if (answer := await node.call_node(ops.ListDisks())) is None:
        raise CommandFailed(node.absence)
    if plan.target and all(each["path"] != plan.target for each in answer["disks"]):
        raise CommandFailed(
            f"The node does not use {plan.target} yet. Restart it, and run this command again."
        )

    def may_leave() -> bool:
        return bool(node.absence or (no_wait and job.report and job.report["ended"] is None))

    async with in_background(runner.run(job)):
        await disk_jobs.follow_job(job, until=may_leave)
    if job.is_running and node.absence:
        raise CommandFailed(disk_jobs.UNREACHABLE.format(node.absence.rstrip(".")))
    if job.is_running:
        print(f"Emptying {plan.data}. Run this command again to follow the job and to finish it.")
        return 0
    if job.failure and job.report is None:
        raise CommandFailed(" ".join(disk_jobs.outcome_lines(job)))
    if job.state is JobState.FINISHED:
        job.lost = _LocalFacts(node.path).lost_with(plan.data)
    return disk_jobs.print_outcome(job)


class _OwnersNode:
    """The runner's `NodeControl` and `ConfigFile`, for a node that its owner stops and starts."""

    def __init__(self, context: Context, source: str, *, is_running: bool) -> None:
        self._context, self.path, self.is_running = context, source, is_running
        self.absence = ""
        """Why the node has not answered the last call."""

    async def stop_for_job(self) -> bool:
        return True  # If the metadata moves, the owner has stopped it, and the copy takes its lock.

    async def resume(self) -> None:
        await asyncio.Event().wait()  # The command's next run continues.

    async def call_node[Response](self, call: NodeCall[Response]) -> Response | None:
        try:
            answers, self.absence = await disk_appliance.ask_node(self._context, call), ""
        except (GarageLiteError, CommandFailed) as error:
            self.absence = str(error)
            return None
        for message in answers["error"].values():
            raise DataDirError(message)
        return next(iter(answers["success"].values()))

    def backup_folders(self) -> list[str]:
        return []  # The node's report names them.

    async def release_disk(self, mount: str) -> bool:
        return False

    def read(self) -> str:
        return _read(self.path)

    async def apply(self, changes: Callable[[str], list[disk_plan.Change]]) -> None:
        ProgressLine().clear()
        _edit(self.path, changes(self.read()))


class _LocalFacts:
    """Completes the node's reports of its jobs with what only its machine knows."""

    def __init__(self, source: str) -> None:
        self._source, self._data, self._is_shown = source, "", False
        self._path = f"{disk_plan.directories(_read(source))[0]}/{LOSS_NOTE_NAME}"
        self._lost: list[str] = []
        with suppress(OSError, ValueError, KeyError, TypeError):  # `troubles` has the loss too.
            note = json.loads(read_whole(Host().files, self._path) or b"{}")
            self._data, self._lost = note["data"], note["lost"]

    def lost_with(self, data: str) -> list[str]:
        """Return the metadata that was lost in the first run for a data directory."""
        self._is_shown |= data == self._data
        return self._lost if data == self._data else []

    def job_of(self, report: Report) -> DiskJob:
        """Also adds garage.toml to what the report says is still used."""
        job, path = disk_jobs.job_of(report), report["path"]
        if report["state"] != "finished":
            return job
        job.lost = self.lost_with(path)
        with suppress(OSError):  # The old disk may be dead.
            job.plan = with_fields(job.plan, is_whole_disk=Host().mount_point(path) != "/")
            if disk_plan.holds_config(Host(), self._source, path):
                report["stillUsed"].append({"role": "config", "path": self._source})
                report["canUnplug"] = False
        return job

    def print_loss(self) -> dict[str, object] | None:
        """Print the loss unless a job has named it, and return it for --json."""
        if not self._lost:
            return None
        lines = [] if self._is_shown else disk_jobs.loss_lines(self._lost)
        disk_jobs.print_lines([*lines, f"To dismiss this warning, delete {self._path}."])
        return {"files": self._lost, "noteFile": self._path}


def _edit(source: str, changes: list[disk_plan.Change]) -> None:
    """Change garage.toml, or else tell the user to."""
    try:
        _write(os.path.realpath(source), disk_plan.with_changes(_read(source), changes))
        print(f"{source} now has:")
    except (OSError, ConfigError) as error:
        why = error.strerror if isinstance(error, OSError) else "its layout is unusual"
        print(f"{source} can't be changed ({why}). Replace these settings in it yourself:")
    for section, name, value in changes:
        print(f"  {setting_line(name, value)}" + (f"  # in [{section}]" if section else ""))


def _write(path: str, text: str) -> None:
    """Replace a file atomically, with its owner and mode. Raises OSError."""
    before, temporary = os.stat(path), path + NEW_SUFFIX
    if not before.st_mode & stat.S_IWUSR:
        raise PermissionError(0, "it is read-only")
    files = Host().files
    try:
        with suppress(FileNotFoundError):
            os.unlink(temporary)
        with open(temporary, "xb", opener=partial(os.open, mode=0o600)) as file:
            give_to(temporary, before.st_uid, before.st_gid)
            os.chmod(temporary, stat.S_IMODE(before.st_mode))
            file.write(text.encode())
            file.flush()
            os.fsync(file.fileno())
        files.rename(temporary, path)
    except OSError:
        with suppress(OSError):
            os.unlink(temporary)
        raise
    files.sync_directory(os.path.dirname(path))
