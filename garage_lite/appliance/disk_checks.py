"""Checks the disks of a planned job before anything changes, for the command and the console.

disk_plan.py has already refused what is impossible. All calls block.
"""

from __future__ import annotations

from typing import Final

from garage_lite.appliance import disk_plan
from garage_lite.appliance.data_locations import DATA, own_storage, write_and_read
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.disk.moved_metadata import refuse_moved_metadata
from garage_lite.core.errors import DataDirError
from garage_lite.core.text.coded import coded
from garage_lite.services.backup.host import Host, is_within, parent_of
from garage_lite.web.console.state.disk_job import DiskPlan, DoubtfulTarget

_TEST_BYTES: Final = 4096


def check_plan(host: Host, text: str, plan: DiskPlan, *, force: bool, appliance: str) -> None:
    """Raise GarageLiteError unless the job may begin. `text` is the content of garage.toml.

    With `force`, the owner insists on a folder for which this raises DoubtfulTarget. `appliance` is
    the directory of the appliance that runs the node, or "".
    """
    if folder := new_folder(host, text, plan):
        if not force and (doubt := _doubt(host, plan, folder, appliance)):
            raise DoubtfulTarget(doubt)
        _check_writable(host, plan.target or plan.new_metadata)
    if appliance:  # The owner of any other node can edit garage.toml.
        if disk_plan.is_copied(host, plan):  # garage.toml was changed back by hand
            refuse_moved_metadata(host.files, plan.metadata)
        text = disk_plan.with_changes(text, disk_plan.changes_to_begin(host, text, plan))
        disk_plan.with_changes(text, disk_plan.changes_to_end(host, text, plan))


def new_folder(host: Host, text: str, plan: DiskPlan) -> str:
    """Return the folder that gets the new directories, or "" if the node uses it already."""
    new = plan.target or plan.new_metadata
    listed = {each.path for each in disk_plan.directories(text)[1]}
    is_used = not new or listed & {new, parent_of(new), f"{parent_of(new)}/{DATA}"}
    return "" if is_used else host.resolve(parent_of(new))


def shares_old_disk(host: Host, plan: DiskPlan, folder: str) -> bool:
    old, managed = host.resolve(plan.data or plan.metadata), disk_plan.managed_mount(f"{folder}/")
    if plan.is_missing:
        return False
    return is_within(old, managed) if managed else disk_plan.same_device(host, old, folder)


def _doubt(host: Host, plan: DiskPlan, folder: str, appliance: str) -> str | None:
    """Return why the folder is probably not where its owner wants the data."""
    from garage_lite.appliance.backup_search import search  # imported on first use

    mount = disk_plan.managed_mount(f"{folder}/") or host.mount_point(folder)
    is_same = shares_old_disk(host, plan, folder)
    if is_same and _are_neighbors(host.resolve(plan.data or plan.metadata), folder, mount):
        return None
    is_offered = bool(appliance) and folder == host.resolve(own_storage(appliance))
    if mount == "/" and not is_offered and not own_names(host.files, folder):
        text = "{path} is an empty folder on the system disk. Is the new disk mounted there?"
        return coded("replace.system_disk", text, path=folder)
    if is_same:
        text = "{path} is on the same file system as {disk}. Name a folder on the new disk."
        return coded("replace.old_disk", text, path=folder, disk=plan.disk)
    if mount != "/" and (backups := search(host.files, mount)):
        text = (
            "{path} is on the disk with the backup in {backup}. If that disk failed, you would"
            " lose both the files and that backup."
        )
        return coded("replace.backup_disk", text, path=folder, backup=backups[0].path)
    return None


def _are_neighbors(old: str, folder: str, mount: str) -> bool:
    """Return whether both are in one working directory, unlike /srv/garage and /srv/disk."""
    parent = parent_of(folder)
    return parent.count("/") > 1 and not is_within(mount, parent) and is_within(old, parent)


def _check_writable(host: Host, new: str) -> None:
    """The test file is written beside the new directory, which must stay empty."""
    folder, content = parent_of(new), host.entropy.token(_TEST_BYTES)
    if host.may_write(new) and not host.may_write(folder):  # It was created for the node's user.
        return
    try:
        if write_and_read(host.files, folder, content, host.clock) is None:
            raise disk_plan.faulty(folder)
    except OSError as error:
        raise unwritable(folder, error) from None


def unwritable(path: str, error: OSError) -> DataDirError:
    text = "{path} can't be written to: {why}. Check its disk, and that the node's user owns it."
    why = error.strerror or str(error)
    return DataDirError(coded("replace.unwritable", text, path=path, why=why))
