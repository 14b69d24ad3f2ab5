"""Works out what replacing or removing a disk involves, and how garage.toml changes.

The functions that take a `Host` block. They read no file on the old disk, and change only the
new directories and their marker.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, NamedTuple

from garage_lite.appliance.config_edit import Value, read_settings, with_setting
from garage_lite.appliance.data_locations import DATA, METADATA
from garage_lite.config.paths import absolute_path
from garage_lite.config.schema import ROOT_KEYS, parse_section
from garage_lite.core.block.markers import MARKER_NAME, DataDirectory
from garage_lite.core.disk.block.directories import is_unused, offer_directory, read_marker
from garage_lite.core.disk.fs.atomic import make_directory_durably
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.disk.fs.mount_points import require_mounted
from garage_lite.core.disk.moved_metadata import UNFINISHED_NAME, moved_to, refuse_moved_metadata
from garage_lite.core.errors import DataDirError
from garage_lite.core.text.message import coded
from garage_lite.node import METALOG
from garage_lite.services.backup.host import Host, is_within, nearest_existing, parent_of
from garage_lite.units import format_size
from garage_lite.web.console.state.disk_job import DiskPlan

Change = tuple[str, str, Value]
"""The section, name and new value of a setting."""

_PATH_SETTING: Final = re.compile(r".*_file|metadata_snapshots_dir|(tls|ca|client)_(cert.*|key)")
_DATA_MOUNT: Final = re.compile(r".*/disk-[0-9a-f]{8}(?=/)")


class _Extent(NamedTuple):
    """The folder whose content leaves the old disk."""

    folder: str
    is_whole_disk: bool
    """Whether the folder is the disk's mount point."""

    def holds(self, host: Host, path: str) -> bool:
        """Return whether a path is in the folder, and not on another disk mounted below it."""
        return is_within(host.resolve(path), self.folder) and same_device(host, path, self.folder)


def directories(text: str) -> tuple[str, list[DataDirectory]]:
    """Return `metadata_dir` and `data_dir`, without reading the secrets. Raises ConfigError."""
    values = parse_section(read_settings(text), "", ROOT_KEYS, "garage.toml")
    data = [DataDirectory(**e | {"path": absolute_path(e["path"])}) for e in values["data_dir"]]
    return absolute_path(values["metadata_dir"]), data


def describe_disk(
    host: Host, text: str, source: str, old: str, target: str = "", *, keep_metadata: bool = False
) -> DiskPlan:
    """Return what the disk at `old` holds, as a plan without the new paths.

    An empty `old` names the metadata's disk. `text` is the content of the configuration file
    `source`. With `keep_metadata`, only the data directory leaves the disk. The plan gives up the
    whole disk only if nothing of the node stays there. Raises GarageLiteError or OSError.
    """
    metadata, listed = directories(text)
    named = old or metadata
    data = _old_data(host, named, metadata, [each.path for each in listed])
    directory = data or metadata
    staying = [each.path for each in listed if each.path != data]
    if target:
        staying.append(target)
    extent = _extent(host, directory, staying)
    if not extent.is_whole_disk and not is_within(host.resolve(metadata), host.resolve(named)):
        # A folder with garage.toml stays in use, unless the user has named it.
        extent = _extent(host, directory, [*staying, source])

    if data:
        has_metadata = extent.holds(host, metadata)
        moves_metadata = has_metadata and not keep_metadata
    else:  # The disk has no data directory, so moving the metadata is the whole job.
        has_metadata = moves_metadata = True
    if moves_metadata:
        _require_metadata(host, metadata)

    others = _other_paths(host, text, extent, metadata)
    stays_in_use = extent.holds(host, source)  # garage.toml itself never moves.
    if keep_metadata and (has_metadata or others):
        stays_in_use = True
    return DiskPlan(
        disk=extent.folder if extent.is_whole_disk else directory,
        data=data,
        metadata=metadata if moves_metadata else "",
        others={} if keep_metadata else others,
        is_whole_disk=extent.is_whole_disk and not stays_in_use,
        is_missing=_is_missing(host, data),
    )


def _is_missing(host: Host, data: str) -> bool:
    """Return whether the disk has a data directory whose marker can't be found."""
    return bool(data) and not host.files.exists(f"{data}/{MARKER_NAME}")


def _require_metadata(host: Host, metadata: str) -> None:
    if not host.files.exists(f"{metadata}/{METALOG}"):
        raise DataDirError(
            coded(
                "replace.no_metadata",
                t"The node's metadata is not at {metadata}. Connect its disk. If that disk is"
                t" lost, set the node up again from a backup or its recovery kit.",
                names="path",
            )
        )


def _other_paths(host: Host, text: str, extent: _Extent, metadata: str) -> dict[str, str]:
    """Map each further path that garage.toml names in the extent to the name of its setting.

    Paths inside the metadata directory are left out, because they move with it.
    """
    return {
        path: f"{section}.{name}".lstrip(".")
        for section, name, path in _path_settings(read_settings(text))
        if extent.holds(host, path) and not is_within(path, metadata)
    }


def plan_disk(
    host: Host, text: str, source: str, old: str, new: str = "", *, keep_metadata: bool = False
) -> DiskPlan:
    """Plan to replace the disk at `old` by the folder `new`, or without `new` to remove it."""
    metadata, listed = directories(text)
    data = _old_data(host, old or metadata, metadata, [each.path for each in listed])
    kept = [each.path for each in listed if each.path != data]
    target = _target(host, new, data, kept) if new else ""
    usable = usable_directories(host, listed, data)
    if not (target or usable):
        raise DataDirError(
            coded(
                "replace.last_disk",
                "The node has no other disk that can take the data. Replace this disk instead.",
            )
        )
    plan = describe_disk(host, text, source, old, target, keep_metadata=keep_metadata)
    if plan.metadata:
        home = target or max(usable, key=lambda path: _free_bytes(host, path))
        metadata = _metadata_beside(host, home)
        plan = replace(plan, new_metadata=metadata)
        _check_new_metadata(host, plan)
    others = {path: f"{metadata}/moved-{name}" for path, name in plan.others.items()}
    return replace(plan, target=target if data else "", others=others)


def _old_data(host: Host, old: str, metadata: str, listed: Sequence[str]) -> str:
    """Return the data directory that `old` names, or "" if it names a disk with only metadata."""
    wanted = host.resolve(old)
    real = {path: host.resolve(path) for path in listed}
    may_be_parent = wanted != "/"  # The root contains every disk, so it names none of them.
    matches = [path for path in listed if real[path] == wanted]
    if not matches and may_be_parent:
        matches = [path for path in listed if is_within(real[path], wanted)]
        if not matches and is_within(host.resolve(metadata), wanted):
            matches = _data_with_metadata(host, metadata, listed, real)
            if not matches:
                return ""
    if len(matches) != 1:
        raise DataDirError(
            coded(
                "replace.unknown",
                t"{old[:200]} does not name one of this node's directories, which are"
                t" {', '.join(dict.fromkeys([*listed, metadata]))}.",
                names="path paths",
            )
        )
    return matches[0]


def _data_with_metadata(
    host: Host, metadata: str, listed: Sequence[str], real: Mapping[str, str]
) -> list[str]:
    """Return the data directories beside the metadata, or else the others on its disk.

    `real` has the resolved path of each listed directory.
    """
    on_device = [path for path in listed if same_device(host, path, metadata)]
    beside = [path for path in on_device if parent_of(path) == parent_of(metadata)]
    disk = _extent(host, metadata, staying=()).folder
    return beside or [path for path in on_device if is_within(real[path], disk)]


def _target(host: Host, new: str, data: str, kept: Sequence[str]) -> str:
    """Return the data directory that the folder `new` is or gets."""
    files, real = host.files, {host.resolve(path): path for path in kept}
    target = new if new.endswith(f"/{DATA}") else f"{new.rstrip('/')}/{DATA}"
    for path in map(host.resolve, (new, target)):
        if data and is_within(path, host.resolve(data)):
            raise DataDirError(
                coded("replace.same", t"{new} is where the data is now.", names="path")
            )
        if path in real:
            return real[path]
    if not files.exists(f"{parent_of(target)}/."):  # A mistyped name must not fill the system disk.
        raise DataDirError(
            coded(
                "replace.no_folder",
                t"{parent_of(target)} is not a folder. Mount the new disk, and name an existing"
                t" folder on it.",
                names="path",
            )
        )
    if read_marker(files, target).marker or not is_unused(files, target):
        raise _occupied(target)
    require_mounted(files, target)
    return target


def _occupied(path: str) -> DataDirError:
    return DataDirError(
        coded("replace.occupied", t"{path} already holds files. Choose another folder.")
    )


def usable_directories(host: Host, listed: Sequence[DataDirectory], old: str) -> list[str]:
    """Return the data directories besides `old` that are connected and take writes."""
    paths = [each.path for each in listed if each.path != old and not each.read_only]
    return [p for p in paths if host.files.exists(f"{p}/{MARKER_NAME}") and host.may_write(p)]


def _extent(host: Host, directory: str, staying: Sequence[str]) -> _Extent:
    """Return the folder whose content leaves with `directory`, and whether it is a whole disk.

    On a file system that stays in use, that is the folder which the wizard would have made.
    """
    real = host.resolve(directory)
    mount = managed_mount(real) or host.mount_point(real)
    for folder in (mount, parent_of(real)):
        if folder != "/" and not any(is_within(host.resolve(path), folder) for path in staying):
            return _Extent(folder, is_whole_disk=folder == mount)
    return _Extent(real, is_whole_disk=False)


def managed_mount(path: str) -> str:
    """Return the mount point if the privileged service has mounted the disk of a path, or ""."""
    return found[0] if (found := _DATA_MOUNT.match(path)) else ""


def same_device(host: Host, first: str, second: str) -> bool:
    one, other = (host.files.device(nearest_existing(host.files, p)) for p in (first, second))
    return one == other


def holds_config(host: Host, source: str, directory: str) -> bool:
    """Return whether garage.toml is on the disk of a directory, other than the system disk."""
    with suppress(OSError):  # The old disk may be dead.
        mount = host.mount_point(source)
        is_below = mount != "/" and is_within(host.resolve(directory), mount)
        return is_below and same_device(host, source, directory)
    return False


def _free_bytes(host: Host, path: str) -> int:
    return host.files.free_bytes(nearest_existing(host.files, path))


def _metadata_beside(host: Host, data: str) -> str:
    """A data directory with a name of its own may be a mount point, so it gets a subfolder."""
    is_beside = data.endswith(f"/{DATA}") and same_device(host, data, parent_of(data))
    return f"{parent_of(data) if is_beside else data}/{METADATA}"


def _check_new_metadata(host: Host, plan: DiskPlan) -> None:
    files, new = host.files, plan.new_metadata
    if is_within(host.resolve(new), host.resolve(plan.metadata)):
        raise DataDirError(coded("replace.same", t"{new} is where the data is now.", names="path"))
    is_unfinished = files.exists(f"{new}/{UNFINISHED_NAME}")
    if moved_to(files, plan.metadata) == new and (
        is_unfinished or files.exists(f"{new}/{METALOG}")
    ):
        return
    refuse_moved_metadata(files, plan.metadata)
    if not is_unfinished and files.exists(new) and own_names(files, new):
        raise _occupied(new)


def is_copied(host: Host, plan: DiskPlan) -> bool:
    """Return whether an earlier attempt has completed the copy. A node may have run on it since."""
    files, new = host.files, plan.new_metadata
    is_moved = bool(new) and moved_to(files, plan.metadata) == new
    return is_moved and not files.exists(f"{new}/{UNFINISHED_NAME}")


def no_room(path: str, needed: int, free: int) -> DataDirError:
    return DataDirError(
        coded(
            "replace.no_room",
            t"{path} has too little free space: {format_size(needed)} are needed, and"
            t" {format_size(free)} are free.",
            names="path needed free",
        )
    )


def faulty(path: str) -> DataDirError:
    return DataDirError(
        coded("replace.faulty", t"{path} differs from what was written: its disk is faulty.")
    )


def no_answer(path: str) -> DataDirError:
    return DataDirError(
        coded(
            "replace.no_answer",
            t"The disk of {path} has stopped answering. Check its cable, and try again.",
        )
    )


def _path_settings(settings: Mapping[str, Any]) -> Iterator[tuple[str, str, str]]:
    """Yield the section, name and path of each setting that names another file or folder."""
    tables = {"": settings, **{n: v for n, v in settings.items() if isinstance(v, dict)}}
    for section, table in tables.items():
        for name, value in table.items():
            if _PATH_SETTING.fullmatch(name) and isinstance(value, str) and value:
                yield section, name, absolute_path(value)


def changes_to_begin(host: Host, text: str, plan: DiskPlan) -> list[Change]:
    """Return the settings with which the node uses the copied files and both data directories.

    There are none once garage.toml has them.
    """
    metadata, listed = directories(text)
    found: list[Change] = []
    if metadata == plan.metadata:
        found.append(("", "metadata_dir", plan.new_metadata))
    if plan.target and all(each.path != plan.target for each in listed):
        listed.append(DataDirectory(plan.target))
        found.append(("", "data_dir", data_dir_value(host, text, listed)))
    for section, name, path in _path_settings(read_settings(text)):
        if plan.metadata and is_within(path, plan.metadata):
            found.append((section, name, plan.new_metadata + path.removeprefix(plan.metadata)))
        elif path in plan.others:
            found.append((section, name, plan.others[path]))
    return found


def changes_to_undo(host: Host, text: str, plan: DiskPlan) -> list[Change]:
    """Return the present values of the settings that the whole job changes."""
    settings = read_settings(text)
    names = {change[:2] for change in changes_to_begin(host, text, plan)} | {("", "data_dir")}
    return [(s, name, (settings[s] if s else settings)[name]) for s, name in sorted(names)]


def create_directories(host: Host, text: str, plan: DiskPlan) -> None:
    """Create the new directories for the node's user, who may not be allowed to. After a restart,
    they show that the new disk is mounted."""
    user = host.user_for(None, [directories(text)[0]])
    for path in filter(None, (plan.target, plan.new_metadata)):
        make_directory_durably(host.files, path)
        if user is not None:
            host.give(path, user, recursive=False)


def offer_target(host: Host, text: str, plan: DiskPlan) -> None:
    """Mark a target as new before it is listed. An emptied directory may have had its path."""
    metadata, listed = directories(text)
    if plan.target and all(each.path != plan.target for each in listed):
        offer_directory(host.files, plan.target)
        marker, user = f"{plan.target}/{MARKER_NAME}", host.user_for(None, [metadata])
        if user is not None and host.files.exists(marker):
            host.give(marker, user, recursive=False)


def withdraw_offer(host: Host, plan: DiskPlan) -> None:
    """Undo `offer_target` after garage.toml could not be changed."""
    files, target = host.files, plan.target
    if target and read_marker(files, target).marker == "" and is_unused(files, target):
        files.remove(f"{target}/{MARKER_NAME}")


def changes_to_end(host: Host, text: str, plan: DiskPlan) -> list[Change]:
    """Return the setting without the emptied directory, unless garage.toml has it already."""
    listed = directories(text)[1]
    kept = [each for each in listed if each.path != plan.data]
    return [] if kept == listed else [("", "data_dir", data_dir_value(host, text, kept))]


def data_dir_value(host: Host, text: str, listed: Sequence[DataDirectory]) -> Value:
    """Return a value of `data_dir`. Entries stay as `text` has them, and a new one gets the size
    of its disk as its capacity."""
    if len(listed) == 1:
        return listed[0].path
    before = read_settings(text).get("data_dir")
    written = {absolute_path(e["path"]): e for e in before} if isinstance(before, list) else {}
    for path in (each.path for each in listed if each.path not in written):
        size = host.files.total_bytes(nearest_existing(host.files, path))
        written[path] = {"path": path, "capacity": str(size)}
    return [written[each.path] for each in listed]


def with_changes(text: str, changes: Sequence[Change]) -> str:
    """Raises ConfigError if the file is laid out so that a setting can't be edited."""
    for change in changes:
        text = with_setting(text, *change)
    return text
