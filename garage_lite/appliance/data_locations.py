"""Finds candidate locations for a node's data and checks whether a directory is suitable.

It uses only an ordinary user's permissions. Nothing is mounted, formatted or taken over.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from garage_lite.core.disk.fs.atomic import make_directory_durably
from garage_lite.core.disk.fs.foreign import is_system_entry
from garage_lite.core.disk.fs.mounts import Mount, is_removable, model, mounts
from garage_lite.core.disk.moved_metadata import MOVED_NAME, UNFINISHED_NAME
from garage_lite.core.errors import DataDirError
from garage_lite.core.health.file_systems import Risk, display_name, risk_of
from garage_lite.core.limits import GIB, MIB
from garage_lite.core.net.rpc.identity import PUBLIC_NAME, read_node_id
from garage_lite.core.ports import Clock, Entropy, File, Files, OpenMode
from garage_lite.node import RESTORE_MARKER
from garage_lite.privileged.protocol import attached_volume
from garage_lite.services.backup.host import nearest_existing
from garage_lite.web.console.state.machine import DataLocation

FREE_BYTES_MIN: Final = 2 * GIB
"""Minimum free space for a new node."""
FOLDER: Final = "garage-lite"
METADATA: Final = "meta"
DATA: Final = "data"
MOVING: Final = "moving"
"""Where earlier releases leave the copy of a node whose move was interrupted."""
SET_ASIDE: Final = ".old-node-"
"""Part of the name of a folder that "Set up again" has set aside."""
_PROBE_NAME: Final = "garage-lite-trial"
_PROBE_BYTES: Final = 4 * MIB
_PROBE_WRITES: Final = 16
_PROBE_US: Final = 3_000_000
"""Time limit of the write test, which is long enough to identify a slow disk."""
_SYSTEM_PATHS: Final = ("/boot", "/efi", "/snap", "/etc", "/usr", "/nix")


def own_storage(own_directory: str) -> str:
    """Return the folder that an appliance offers on its system disk."""
    return f"{own_directory}/storage"


def suggest_locations(files: Files, own_directory: str) -> list[DataLocation]:
    """Return candidate locations, best first: safe file systems, dedicated disks before the system
    disk, and then by free space."""
    places = []
    for mount in mounts(files):
        if mount.path.startswith(_SYSTEM_PATHS) or mount.read_only or attached_volume(mount.path):
            continue
        root = mount.path == "/"
        path = own_storage(own_directory) if root else f"{mount.path}/{FOLDER}"
        places.append(_describe(files, path, mount))
    if not places:
        places = [describe_location(files, own_storage(own_directory))]
    order = {"disk": 0, "usb": 1, "system": 2, "sd": 3}
    return sorted(
        places,
        key=lambda each: (
            bool(each.problem),
            bool(each.unsafe_file_system),
            order[each.kind],
            -each.free_bytes,
        ),
    )


def describe_location(files: Files, path: str) -> DataLocation:
    """Describe a directory without writing to it."""
    holding = [m for m in mounts(files) if _is_below(path, m.path)]
    mount = max(holding, key=lambda m: len(m.path), default=Mount("/", "", "", False))
    return _describe(files, path, mount)


def probe_location(files: Files, path: str, entropy: Entropy, clock: Clock) -> DataLocation:
    """Test a directory by writing, reading back and removing a file, and report the write speed.

    The directory is created if necessary.
    """
    place = describe_location(files, path)
    if place.problem:
        return place
    try:
        make_directory_durably(files, path)
        speed = write_and_read(files, path, entropy.token(_PROBE_BYTES), clock)
    except PermissionError:
        # The advice for "permission" changes the folder's owner, so it must hold nobody's files.
        is_unused = _is_empty_or_missing(files, path)
        return replace(place, problem="permission" if is_unused else "no_access")
    except OSError:
        return replace(place, problem="readonly")
    return replace(place, problem="broken") if speed is None else replace(place, speed=speed)


def write_and_read(files: Files, path: str, content: bytes, clock: Clock) -> int | None:
    """Return a directory's write speed, or None if it returns other bytes. Raises OSError."""
    probe_path = f"{path}/{_PROBE_NAME}"
    if files.exists(probe_path):
        files.remove(probe_path)
    file = files.open(probe_path, OpenMode.CREATE)
    try:
        speed = _measure_write_speed(file, content, clock)
        files.uncache(probe_path)
        return speed if file.read_at(0, len(content)) == content else None
    finally:
        file.close()
        files.remove(probe_path)


def _measure_write_speed(file: File, content: bytes, clock: Clock) -> int:
    """Write and sync the content repeatedly, and return the bytes per second. Raises OSError."""
    begun = clock.monotonic_us()
    for number in range(_PROBE_WRITES):
        file.write_at(number * len(content), [content])
        file.sync()
        taken = clock.monotonic_us() - begun
        if taken > _PROBE_US:
            break
    return (number + 1) * len(content) * 1_000_000 // max(1, taken)


def _is_empty_or_missing(files: Files, path: str) -> bool:
    """Return whether a listing proves that a folder is empty, or that it does not exist.

    `files.exists` is no proof, because it is also false below a folder that this user can't enter.
    """
    visible = nearest_existing(files, path)
    try:
        names = [name.removesuffix("/") for name in files.names(visible)]
    except OSError:
        return False
    next_name = path.removeprefix(visible).lstrip("/").partition("/")[0]
    if next_name:
        return next_name not in names
    return all(map(is_system_entry, names))


def _kind(files: Files, mount: Mount) -> str:
    if mount.device.startswith("mmcblk"):
        return "sd"
    if mount.path == "/":
        return "system"
    return "usb" if is_removable(files, mount.device) else "disk"


def _marked_problem(files: Files, path: str) -> str:
    """Return the problem that a marker of a restore or of a disk's replacement names, or ""."""
    for marker, problem in (
        (RESTORE_MARKER, "restoring"),
        (MOVED_NAME, "replaced"),
        (UNFINISHED_NAME, "unfinished_copy"),
    ):
        if files.exists(f"{path}/{METADATA}/{marker}"):
            return problem
    return ""


def _describe(files: Files, path: str, mount: Mount) -> DataLocation:
    """Of several problems, a read-only disk counts first, then a marker, then the folder's content
    or access, and last the free space."""
    here, kind = nearest_existing(files, path), _kind(files, mount)
    problem, holds, free, total = "", "", 0, 0
    try:
        free, total = files.free_bytes(here), files.total_bytes(here)
        holds = _owner(files, path)
        if not holds and files.exists(path) and _has_other_files(files.names(path)):
            problem = "occupied"
    except OSError, DataDirError:
        problem = "no_access"
    if mount.read_only:
        problem = "readonly"
    elif marked := _marked_problem(files, path):
        problem, holds = marked, ""  # That data is incomplete or outdated, so no node may use it.
    elif not problem and not holds and free < FREE_BYTES_MIN:
        problem = "small"
    name = model(files, mount.device)
    is_unsafe = risk_of(mount.file_system, ()) is Risk.NO_JOURNAL
    unsafe = display_name(mount.file_system, ()) if is_unsafe else ""
    return DataLocation(
        path, free, total, kind, name, holds, problem, mount.device, unsafe_file_system=unsafe
    )


def _owner(files: Files, path: str) -> str:
    """Return the id of the node whose data is stored at `path`, or "" if there is none."""
    if not files.exists(f"{path}/{METADATA}/{PUBLIC_NAME}"):
        return ""
    node = read_node_id(files, f"{path}/{METADATA}")
    return "" if node is None else node.hex()


def _has_other_files(names: list[str]) -> bool:
    """Return whether somebody keeps files here. A node's files must not be mixed with them."""
    own = {f"{METADATA}/", f"{DATA}/", f"{MOVING}/", _PROBE_NAME}
    return not all(name in own or SET_ASIDE in name or is_system_entry(name) for name in names)


def _is_below(path: str, directory: str) -> bool:
    return directory == "/" or path == directory or path.startswith(f"{directory}/")
