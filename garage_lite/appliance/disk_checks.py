"""Checks the disks of a planned job before anything changes, for the command and the console.

disk_plan.py has already refused what is impossible. All calls block.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from garage_lite.appliance import disk_plan
from garage_lite.appliance.data_locations import DATA, METADATA, own_storage, write_and_read
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.disk.fs.mounts import MEMORY, storage_of
from garage_lite.core.disk.moved_metadata import refuse_moved_metadata
from garage_lite.core.errors import DataDirError
from garage_lite.core.text.message import coded
from garage_lite.node import METALOG
from garage_lite.services.backup.host import Host, is_within, parent_of
from garage_lite.services.backup.sources.mounts import known_mounts
from garage_lite.web.console.state.disk_job import DiskPlan, DoubtfulTarget
lazy from garage_lite.appliance.backup_search import search
lazy from garage_lite.appliance.disk_room import check_room

StorageByPath = Mapping[str, set[str]]
"""The physical disks below each directory, as `storage_of` names them."""

_TEST_BYTES: Final = 4096
_FOLDERS_MAX: Final = 500


def check_plan(
    host: Host, text: str, plan: DiskPlan, *, force: bool, appliance: str, is_begun: bool = False
) -> None:
    """Raise GarageLiteError unless the job may begin. `text` is the content of garage.toml.

    With `force`, the owner insists on a folder for which this raises DoubtfulTarget. `appliance` is
    the directory of the appliance that runs the node, or "". `is_begun` means that the node is
    emptying the disk already, or has done so.
    """
    if not is_begun or disk_plan.changes_to_begin(host, text, plan):
        _check_new_places(host, text, plan, force=force, appliance=appliance)
    if appliance:  # The owner of any other node can edit garage.toml.
        if disk_plan.is_copied(host, plan):  # garage.toml was changed back by hand
            refuse_moved_metadata(host.files, plan.metadata)
        text = disk_plan.with_changes(text, disk_plan.changes_to_begin(host, text, plan))
        disk_plan.with_changes(text, disk_plan.changes_to_end(host, text, plan))


def _check_new_places(
    host: Host, text: str, plan: DiskPlan, *, force: bool, appliance: str
) -> None:
    """Raise DataDirError unless the directories that receive the files are safe and have room.

    The test write comes last, so that nothing is written to a folder that is refused.
    """
    metadata, listed = disk_plan.directories(text)
    data_dirs = [each.path for each in listed]
    usable = disk_plan.usable_directories(host, listed, plan.data) if plan.data else []
    receivers = _receivers(plan, usable)
    real_metadata = host.resolve(metadata)
    node_dirs = [real_metadata, *map(host.resolve, data_dirs)]
    # A job first changes garage.toml and copies the metadata. Then the node empties the old disk.
    changes_config = bool(disk_plan.changes_to_begin(host, text, plan))

    if plan.target not in data_dirs:
        _check_outside_nodes(host, plan.target, allowed=[real_metadata])
    elif changes_config and plan.target not in usable:
        raise DataDirError(
            coded("disk.job.bad_target", t"{plan.target} can't take the data.", names="path")
        )
    _check_outside_nodes(host, plan.new_metadata, allowed=node_dirs)

    old_storage = _storage_by_path(host, _old_places(plan, metadata))
    new_storage = _storage_by_path(host, receivers)
    _refuse_move_into_memory(old_storage, new_storage)
    if changes_config or plan.is_missing:  # Otherwise the node checks, and nothing changes before.
        check_room(host, text, plan, [*receivers, *usable], force=force)

    folder = new_folder(host, text, plan)
    if not force:
        node_dirs.extend(map(host.resolve, receivers))
        if folder:
            _raise_doubt(_doubt(host, plan, folder, appliance))
            _raise_doubt(_other_node(host, folder, node_dirs))
        _raise_doubt(_own_backup(host, metadata, old_storage, new_storage))
    if folder:
        _check_writable(host, plan.target or plan.new_metadata)


def _receivers(plan: DiskPlan, usable: Sequence[str]) -> list[str]:
    """Return the directories that get files. Without a target, all usable ones get blocks."""
    receivers = [plan.target] if plan.target else list(usable)
    if plan.new_metadata:
        receivers.append(plan.new_metadata)
    return receivers


def _old_places(plan: DiskPlan, metadata: str) -> list[str]:
    """Return the directories that the files leave. The metadata's stands in for a missing one."""
    if plan.is_missing:
        return [metadata]
    return [path for path in (plan.data, plan.metadata) if path]


def _storage_by_path(host: Host, paths: Sequence[str]) -> StorageByPath:
    return {path: storage_of(host.files, host.resolve(path)) for path in paths}


def _refuse_move_into_memory(old: StorageByPath, new: StorageByPath) -> None:
    """Raise DataDirError if files that are on a disk would move to a file system in memory."""
    if all(MEMORY in storage for storage in old.values()):
        return
    for path, storage in new.items():
        if MEMORY in storage:
            raise DataDirError(
                coded(
                    "replace.memory",
                    t"{path} is in memory, so a restart would lose its files. Choose a disk.",
                )
            )


def _raise_doubt(doubt: str | None) -> None:
    if doubt is not None:
        raise DoubtfulTarget(doubt)


def _is_nodes(host: Host, path: str) -> bool:
    return any(host.files.exists(f"{path}/{name}") for name in (MARKER_NAME, METALOG))


def _check_outside_nodes(host: Host, new: str, allowed: Sequence[str]) -> None:
    """Raise DataDirError if `new` is inside a directory of a node, other than those `allowed`.

    That node would take the new directory for its own files, and may move or remove it.
    """
    path = host.resolve(new or "/")
    while (path := parent_of(path)) != "/":
        if path not in allowed and _is_nodes(host, path):
            raise DataDirError(
                coded(
                    "replace.inside_node",
                    t"{new} is inside {path}, which holds a node's files. Choose another folder.",
                    names="path other",
                )
            )


def _other_node(host: Host, folder: str, own: Sequence[str]) -> str | None:
    """Return a doubt if the folder has another node's directory, at most two levels down."""
    with suppress(OSError):  # It may belong to root.
        children = [f"{folder.rstrip('/')}/{n}" for n in host.files.names(folder) if n[-1] == "/"]
        for child in children[:_FOLDERS_MAX]:
            for path in (child[:-1], child + METADATA, child + DATA):
                if not any(is_within(each, child) for each in own) and _is_nodes(host, path):
                    return coded(
                        "replace.around_node",
                        t"{folder} contains {path}, which holds another node's files.",
                        names="path other",
                    )
    return None


def _own_backup(host: Host, metadata: str, old: StorageByPath, new: StorageByPath) -> str | None:
    """Return a doubt if files move to the physical disk of one of the node's backups.

    A disk that has the files already raises no doubt. No other backup disk is asked.
    """
    for backup, mount in known_mounts(host, metadata).items():
        for path, storage in new.items():
            new_disks = storage.difference(*old.values())
            if new_disks & storage_of(host.files, mount) and search(host.files, backup):
                return _beside_backup(path, backup)
    return None


def _beside_backup(path: str, backup: str) -> str:
    return coded(
        "replace.backup_disk",
        t"{path} is on the disk with the backup in {backup}. If that disk failed, you would lose"
        t" both the files and that backup.",
    )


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
    mount = disk_plan.managed_mount(f"{folder}/") or host.mount_point(folder)
    is_same = shares_old_disk(host, plan, folder)
    if is_same and _are_neighbors(host.resolve(plan.data or plan.metadata), folder, mount):
        return None
    is_offered = bool(appliance) and folder == host.resolve(own_storage(appliance))
    if mount == "/" and not is_offered and not own_names(host.files, folder):
        return coded(
            "replace.system_disk",
            t"{folder} is an empty folder on the system disk. Is the new disk mounted there?",
            names="path",
        )
    if is_same:
        return coded(
            "replace.old_disk",
            t"{folder} is on the same file system as {plan.disk}. Name a folder on the new disk.",
            names="path disk",
        )
    if mount != "/" and (backups := search(host.files, mount)):
        return _beside_backup(folder, backups[0].path)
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
    why = error.strerror or str(error)
    return DataDirError(
        coded(
            "replace.unwritable",
            t"{path} can't be written to: {why:message}. Check its disk, and that the node's user"
            t" owns it.",
        )
    )
