"""The `disk` commands that involve more than the running node: its metadata and garage.toml.

An appliance does the whole job (disk_appliance.py). For any other node, the command does the next
step that is possible, and says what its user must do before running it again.
"""

from __future__ import annotations

import asyncio
import os
import shlex
import stat
from contextlib import ExitStack, suppress
from functools import partial
from typing import TYPE_CHECKING

from garage_lite.appliance import disk_plan
from garage_lite.appliance.config_edit import setting_line
from garage_lite.cli.remote import disk_appliance, disk_checks, disk_jobs
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.progress import ProgressLine
from garage_lite.cli.shell.run import with_node
from garage_lite.config import find_config_file
from garage_lite.config.paths import absolute_path
from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.disk.fs.atomic import NEW_SUFFIX
from garage_lite.core.disk.fs.attributes import give_to
from garage_lite.core.disk.fs.causes import explaining
from garage_lite.core.disk.fs.lock import is_locked
from garage_lite.core.disk.moved_metadata import MOVED_NAME
from garage_lite.core.errors import ConfigError, GarageLiteError
from garage_lite.services.backup.host import Host, is_within
from garage_lite.web.admin.api import ops
from garage_lite.web.console.state.disk_job import DiskPlan

if TYPE_CHECKING:
    from garage_lite.web.admin.api.disks import DiskJob, LocalRemoveDiskRequest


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
        facts = _local_facts(source)
        result = asyncio.run(with_node(partial(disk_jobs.status, amend=facts.amend), context))
        result["metadataLoss"] = facts.loss_json()
        facts.print_rest()
    context.json.show(result)


def _local_facts(source: str) -> disk_checks.LocalFacts:
    return disk_checks.LocalFacts(Host(), source, disk_plan.directories(_read(source))[0])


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
    values, host, text = context.values, Host(), _read(source)
    disk_jobs.require_confirmation(context)
    old = _path_of(context, old)
    if (job := disk_appliance.running_job(source, old)) is not None and not values["gone"]:
        return disk_appliance.follow_job(context, source, job)
    if job is None and (code := _repeat_outcome(context, source, text, old)) is not None:
        return code
    with explaining():
        plan = disk_plan.plan_disk(
            host, text, source, old, new, keep_metadata=values["keep_metadata"]
        )
        if plan.is_missing and not values["gone"]:
            raise CommandFailed(
                f"The disk of {plan.data} is missing. Connect it. If it is gone for good, add"
                " --gone --yes."
            )
        if job is not None:  # The owner gives up a disk that has failed during the job.
            asyncio.run(with_node(partial(_start, plan), context))
            return disk_appliance.follow_job(context, source, job)
        if not values.get("force", True):  # `disk remove` uses no new disk.
            disk_checks.check_target(host, text, plan)
        if disk_appliance.is_running(source, disk_plan.directories(text)[0]):
            return disk_appliance.request(context, host, source, text, plan)
        if changes := disk_plan.changes_to_begin(host, text, plan):
            return _prepare(context, host, source, plan, changes)
    return asyncio.run(with_node(partial(_empty, source, plan), context))


def _repeat_outcome(context: Context, source: str, text: str, old: str) -> int | None:
    """If an earlier run has taken the disk out of garage.toml, print its outcome, and return
    the exit code."""
    metadata, listed = disk_plan.directories(text)
    if any(is_within(path, old) for path in (metadata, *(each.path for each in listed))):
        return None
    reports = asyncio.run(disk_appliance.node_reports(context))
    for report in reversed(reports or []):
        if report["state"] == "finished" and is_within(report["path"], old):
            disk_jobs.print_job(amended := _local_facts(source).amend(report))
            return disk_jobs.exit_code(amended)
    return None


def _prepare(
    context: Context, host: Host, source: str, plan: DiskPlan, changes: list[disk_plan.Change]
) -> int:
    """Copy the metadata, and put the new directories into garage.toml."""
    metadata, listed = disk_plan.directories(_read(source))
    is_running = is_locked(metadata)
    if is_running and (plan.metadata or plan.others):
        what = ", ".join(filter(None, [plan.metadata, *plan.others]))
        raise CommandFailed(
            f"The disk also holds {what}, which can only move while the node is stopped. Nothing"
            " was changed. Stop the node, and run this command again."
            + (" To move only the data, add --keep-metadata." if plan.data else "")
        )
    disk_appliance.create_directories(host, plan, metadata)
    lost = []
    if disk_plan.is_copied(host, plan):
        print(f"The metadata is in {plan.new_metadata} already.")
    elif plan.metadata or plan.others:
        data = [each.path for each in listed]
        lost = _copy(host, plan, metadata, data, accepts_loss=context.values["accept_loss"])
    disk_plan.offer_target(host, _read(source), plan)
    _edit(source, changes)
    if disk_checks.holds_config(host, source, plan.data or plan.metadata):
        print(f"{source} is on the old disk too. Move it before you unplug that disk.")
    start = "restart" if is_running else "start"
    if not plan.data:
        print(f"Next, {start} the node. It then no longer uses {plan.disk}.")
        return int(bool(lost))
    words = ["garage-lite", *(["-c", source] if context.flags.config_file else []), "disk"]
    words += ["replace", plan.data, plan.target] if plan.target else ["remove", plan.data]
    words += [
        f"--{n}".replace("_", "-") for n in ("keep_metadata", "gone", "yes") if context.values[n]
    ]
    print(f"The data has not moved yet. Next, {start} the node, and move it while the node serves:")
    print(f"  {shlex.join(words)}")
    return int(bool(lost))


def _copy(
    host: Host, plan: DiskPlan, metadata: str, data: list[str], *, accepts_loss: bool
) -> list[str]:
    """Return the files that have lost something."""
    from garage_lite.appliance.metadata_copy import MetadataCopy

    copy, line = MetadataCopy(host, plan, data, accepts_loss=accepts_loss), ProgressLine()
    user = host.user_for(None, [metadata])
    with ExitStack() as stack:
        stack.enter_context(copy.lock())
        stack.callback(line.clear)
        try:
            unreadable = copy.run(lambda percent: line.show(f"Copying the metadata: {percent}%"))
            if copy.lost:
                disk_checks.note_loss(host, plan.new_metadata or metadata, plan.data, copy.lost)
            for path in filter(host.files.exists, [plan.new_metadata, *plan.others.values()]):
                if user is not None:
                    host.give(path, user, recursive=True)
                    host.files.sync_file_system(path)
            is_marked = copy.commit()
        except BaseException as error:
            with suppress(OSError):  # The next attempt removes it.
                copy.discard()
            if isinstance(error, GarageLiteError) and copy.lost and not accepts_loss:
                raise CommandFailed(f"{error.message} {disk_appliance.LOSS_HINT}") from error
            raise
    if user is not None and plan.metadata:
        with suppress(OSError):  # Its existence is what counts.
            host.give(f"{plan.metadata}/{MOVED_NAME}", user, recursive=False)
    if plan.metadata:
        print(f"Copied the metadata to {plan.new_metadata}.")
    disk_appliance.print_warnings(unreadable, copy.lost, [] if is_marked else [plan.metadata])
    return copy.lost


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


async def _start(plan: DiskPlan, context: Context, api: Api) -> DiskJob:
    body: LocalRemoveDiskRequest = {
        "disk": plan.data,
        "target": plan.target or None,
        "gone": context.values["gone"],
    }
    return await api.on_node(ops.RemoveDisk(body))


async def _empty(source: str, plan: DiskPlan, context: Context, api: Api) -> int:
    known = [each["path"] for each in (await api.on_node(ops.ListDisks()))["disks"]]
    if plan.target and plan.target not in known:
        raise CommandFailed(
            f"The node does not use {plan.target} yet. Restart it, and run this command again."
        )
    job = await _start(plan, context, api)
    if context.values["no_wait"] and job["state"] != "finished":
        print(f"Emptying {plan.data}. Run this command again to follow the job and to finish it.")
        return 0
    code = await disk_jobs.follow_job(api, job, None, _local_facts(source).amend)
    jobs = (await api.on_node(ops.GetDiskJobs()))["jobs"]
    if any(each["disk"] == job["disk"] and each["state"] == "finished" for each in jobs):
        _edit(source, disk_plan.changes_to_end(Host(), _read(source), plan))
    return code
