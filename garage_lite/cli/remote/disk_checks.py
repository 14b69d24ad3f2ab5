"""What the `disk` commands check on the node's machine, because the node can't know it."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import TYPE_CHECKING

from garage_lite.appliance import backup_search, disk_plan
from garage_lite.appliance.data_locations import DATA
from garage_lite.cli.remote.disk_jobs import loss_lines, unamended
from garage_lite.cli.shell.context import CommandFailed
from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.text.normalize import printable
from garage_lite.services.backup.host import Host, is_within, parent_of
from garage_lite.web.console.state.disk_job import LOSS_NOTE_NAME, DiskPlan

if TYPE_CHECKING:
    from garage_lite.cli.remote.disk_jobs import Outcome
    from garage_lite.web.admin.api.disks import DiskJob


def check_target(host: Host, text: str, plan: DiskPlan) -> None:
    """Raise CommandFailed if the new folder is probably not where its user wants the data."""
    new = plan.target or plan.new_metadata
    folder, old = host.resolve(parent_of(new)), host.resolve(plan.data or plan.metadata)
    listed = {each.path for each in disk_plan.directories(text)[1]}
    if listed & {new, parent_of(new), f"{parent_of(new)}/{DATA}"}:
        return
    mount = host.mount_point(new)
    is_same = not plan.is_missing and disk_plan.same_device(host, old, new)
    if is_same and _are_neighbors(old, folder, mount):
        print(printable(f"Note: {folder} is on the same file system as {plan.disk}."))
        return
    if mount == "/" and not own_names(host.files, folder):
        why = "is an empty folder on the system disk. Is the new disk mounted there?"
    elif is_same:
        why = f"is on the same file system as {plan.disk}. Name a folder on the new disk."
    elif mount != "/" and (backups := backup_search.search(host.files, mount)):
        why = (
            f"is on the disk with the backup in {backups[0].path}. If that disk failed, you would"
            " lose both the files and that backup."
        )
    else:
        return
    raise CommandFailed(f"{folder} {why} Nothing was changed. To use it anyway, add --force.")


def _are_neighbors(old: str, folder: str, mount: str) -> bool:
    """Return whether both are in one working directory, unlike /srv/garage and /srv/disk."""
    parent = parent_of(folder)
    return parent.count("/") > 1 and not is_within(mount, parent) and is_within(old, parent)


def holds_config(host: Host, source: str, directory: str) -> bool:
    """Return whether garage.toml is on the disk of a directory, other than the system disk."""
    mount = host.mount_point(source)
    is_below = mount != "/" and is_within(host.resolve(directory), mount)
    return is_below and disk_plan.same_device(host, source, directory)


def note_loss(host: Host, metadata: str, data: str, lost: list[str]) -> None:
    """Keep what the copy of the metadata has lost for the command's later runs."""
    content = json.dumps({"data": data, "lost": lost}).encode()
    replace_whole(host.files, metadata, LOSS_NOTE_NAME, content)


class LocalFacts:
    """Completes the node's reports of its jobs."""

    def __init__(self, host: Host, source: str, metadata: str) -> None:
        self._host, self._source, self._path = host, source, f"{metadata}/{LOSS_NOTE_NAME}"
        self._data, self._is_shown = "", False
        self._lost: list[str] = []
        with suppress(OSError, ValueError, KeyError, TypeError):  # `troubles` has the loss too.
            note = json.loads(read_whole(host.files, self._path) or b"{}")
            self._data, self._lost = note["data"], note["lost"]

    def amend(self, report: DiskJob) -> Outcome:
        job = unamended(report)
        if job["state"] != "finished":
            return job
        if job["path"] == self._data:
            job["lostMetadata"], self._is_shown = self._lost, True
        with suppress(OSError):  # The old disk may be dead.
            if holds_config(self._host, self._source, job["path"]):
                job["stillUsed"] = [*job["stillUsed"], {"role": "config", "path": self._source}]
                job["canUnplug"] = False
        return job

    def loss_json(self) -> dict[str, object] | None:
        return {"files": self._lost, "noteFile": self._path} if self._lost else None

    def print_rest(self) -> None:
        """Print the loss, unless a report has named it, and how to dismiss it."""
        if self._lost:
            lines = [] if self._is_shown else loss_lines(self._lost)
            for line in (*lines, f"To dismiss this warning, delete {self._path}."):
                print(printable(line))
