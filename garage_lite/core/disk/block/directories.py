"""The data directories of a node, and opening them safely.

A directory is opened only if it is clearly the expected one. `core/block/{markers,placement}.py`
make the decisions about markers and placement; this module reads, writes and persists them. Blocks
are then written to a `BlockDirectory`, which knows whether it is writable and how much space it
must leave free.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, TypeVar

from garage_lite.core.block.markers import (
    MARKER_NAME,
    POSITION_NAME,
    DataDirectory,
    IdentifiedDirectory,
    KnownDirectory,
    PathState,
    any_removed,
    decode_remembered,
    encode_remembered,
    identify_directories,
    mark_created,
    marker_id,
    marker_node,
    marker_text,
    remember,
    with_packs,
)
from garage_lite.core.block.placement import ID_BYTES, DirectoryWeight, Placement, place
from garage_lite.core.block.space import SHORT_INODES, is_low
from garage_lite.core.disk.fs.atomic import (
    make_directory_durably,
    read_file,
    read_whole,
    replace_whole,
)
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.disk.monitor import NO_SPACE_ERRNOS, STATES, Disk, Disks, SmallState
from garage_lite.core.disk.monitored_files import MonitoredFiles
from garage_lite.core.errors import DataDirError, DiskUnavailable
from garage_lite.core.health.disks import DiskRole
from garage_lite.core.limits import GIB
from garage_lite.core.ports import Entropy, Files, OpenMode, VolumeState

TEMPORARY: Final = "tmp"
RESERVE_BYTES_MAX: Final = GIB
RESERVE_PART: Final = 100
"""1/RESERVE_PART of the file system is kept free, up to RESERVE_BYTES_MAX."""
BLOCKS_LOST: Final = "blocks/lost"
"""Flag that is set when a directory is abandoned, until every block that it may have held is queued
for resync."""
_MARKER_BYTES_MAX: Final = 4096
_PROBE: Final = "probe"
_REMEMBERED = "data_directories"
_PLACEMENT = "data_placement"
T = TypeVar("T")
_NOT_ALLOWED = {errno.EACCES, errno.EPERM, errno.EROFS}


class BlockDirectory:
    """An open data directory. Its methods block and may be called from several threads."""

    def __init__(self, disks: Disks, id: bytes, directory: DataDirectory, reserve: int) -> None:
        files = MonitoredFiles(disks)
        self.id = id
        self.disk: Disk = disks.add(DiskRole.DATA, directory.path, id.hex())
        self.disk.is_present = partial(disks.files.exists, f"{directory.path}/{MARKER_NAME}")
        self.disk.reserve_bytes = reserve
        if not directory.read_only:
            self.disk.probe_path = f"{directory.path}/{TEMPORARY}/{_PROBE}"
        self.path = directory.path
        self.read_only = directory.read_only
        self.capacity = directory.capacity
        self.reserve_bytes = reserve
        self.keeps_partial_extents = files.keeps_partial_extents(directory.path)
        self.failed: str | None = None
        """Reason why the directory accepts no more blocks until the node restarts, or None."""
        self._files = files

    @property
    def writable(self) -> bool:
        return not self.read_only and self.failed is None

    def mounted(self) -> bool:
        """Return whether the marker file still exists. A disk can be unmounted while the node
        runs."""
        is_present = self._files.exists(f"{self.path}/{MARKER_NAME}")
        self.disk.note_presence(is_present)
        return is_present

    def check_mounted(self) -> None:
        """Raise StorageFailed if the disk is unmounted, so that no block is reported missing."""
        if not self.mounted():
            raise DiskUnavailable(f"the data of {self.path} is missing; is its disk mounted?")

    def allow_packs(self) -> None:
        """Raise the marker's format durably. Raises OSError or StorageFailed."""
        self.check_mounted()
        marker = read_whole(self._files, f"{self.path}/{MARKER_NAME}", _MARKER_BYTES_MAX) or b""
        raised = with_packs(marker.decode("utf-8", "replace")).encode()
        if raised != marker:
            replace_whole(self._files, self.path, MARKER_NAME, raised)

    def has_room(self, size: int) -> bool:
        return self._files.free_bytes(self.path) >= self.reserve_bytes + size

    def volume(self) -> VolumeState:
        """Raises OSError."""
        return self._files.volume(self.path)

    def has_inodes(self) -> bool:
        """Return whether a block's file and its two directories can be created. Raises OSError."""
        volume = self.volume()
        return not volume.total_inodes or volume.free_inodes >= 3

    def is_low(self) -> bool:
        """Return whether the file system is short of bytes or inodes. Raises OSError."""
        free, volume = self._files.free_bytes(self.path) - self.reserve_bytes, self.volume()
        return is_low(free, self._files.total_bytes(self.path)) or is_low(
            volume.free_inodes, volume.total_inodes, SHORT_INODES
        )


async def open_directories(
    disks: Disks,
    wanted: Sequence[DataDirectory],
    state: SmallState,
    entropy: Entropy,
    node: str,
    reserve_bytes: int | None,
) -> tuple[list[BlockDirectory], Placement]:
    """Open or create the configured directories. Raises DataDirError with a user-facing message.

    The decisions are made durable first, then the markers are written, and then the directories are
    recorded as created. After a crash between these steps, the next startup completes them.
    """
    files = disks.files
    wanted = [DataDirectory(d.path.rstrip("/") or "/", d.capacity, d.read_only) for d in wanted]
    before = decode_remembered(state.get(_REMEMBERED))
    found = [_read_marker(files, directory) for directory in wanted]
    decisions = identify_directories(wanted, found, before, lambda: entropy.token(ID_BYTES))
    now = remember(decisions, before)
    if any_removed(decisions, before):
        await state.set(BLOCKS_LOST, b"\x01")
    if now != before:
        await state.set(_REMEMBERED, encode_remembered(now))
    for decision in decisions:
        _prepare(files, decision, node)
    if mark_created(now) != now:
        await state.set(_REMEMBERED, encode_remembered(mark_created(now)))
    placement = await _update_placement(decisions, state)
    directories = [
        BlockDirectory(disks, d.id, d.directory, _reserve(files, d.directory.path, reserve_bytes))
        for d in decisions
    ]
    return directories, placement


async def _update_placement(
    decisions: Sequence[IdentifiedDirectory], state: SmallState
) -> Placement:
    shares = [
        DirectoryWeight(d.id, 0 if d.directory.read_only else d.directory.capacity or 1)
        for d in decisions
    ]
    stored = state.get(_PLACEMENT)
    present = Placement.decode(stored) if stored is not None else None
    try:
        placement = place(shares, present)
    except ValueError as error:
        raise DataDirError(f"data_dir: {error}") from error
    if placement != present:
        await save_placement(state, placement)
    return placement


async def save_placement(state: SmallState, placement: Placement) -> None:
    await state.set(_PLACEMENT, placement.encode())


async def forget_placement(state: SmallState) -> None:
    """Make the next `open_directories` place blocks as if there were none yet."""
    await state.set(_PLACEMENT, None)


async def forget_directories(state: SmallState) -> None:
    """Make the next `open_directories` treat every directory as new, for a restore."""
    await state.set(_REMEMBERED, None)
    await state.set(STATES, None)
    await forget_placement(state)


def knows_directories(state: SmallState) -> bool:
    """Return whether this metadata has ever been used with a data directory."""
    return state.get(_REMEMBERED) is not None


def is_unused(files: Files, path: str) -> bool:
    """Return whether a directory is missing, or holds nothing but what opening it creates."""
    own = {MARKER_NAME, f"{MARKER_NAME}.new", POSITION_NAME, f"{TEMPORARY}/"}
    return not files.exists(path) or own.issuperset(own_names(files, path))


def unfinished_files(files: Files, path: str) -> list[str]:
    """Return the names of the node's files in the temporary folder of a data directory."""
    return [name for name in own_names(files, f"{path}/{TEMPORARY}") if not name.endswith("/")]


def remarked_directories(
    files: Files,
    wanted: Sequence[DataDirectory],
    remembered: Mapping[bytes, KnownDirectory],
    node: str,
) -> list[str]:
    """Return the directories that hold blocks, and that `node` marked while it had other metadata.

    That happens if a node is started once before its snapshot is put back. Raises DataDirError.
    """
    found = []
    for directory in wanted:
        text = _read_marker(files, directory).marker or ""
        if marker_node(text) != node or marker_id(directory.path, text) in remembered:
            continue
        if not directory.read_only and not is_unused(files, directory.path):
            found.append(directory.path)
    return found


def reclaim_directories(
    files: Files, wanted: Sequence[DataDirectory], state: SmallState, node: str
) -> list[str]:
    """Empty the markers of the `remarked_directories`, so that `open_directories` accepts them.

    Return their paths. Raises DataDirError.
    """
    paths = remarked_directories(files, wanted, decode_remembered(state.get(_REMEMBERED)), node)
    for path in paths:
        _with_advice(path, "written to", partial(replace_whole, files, path, MARKER_NAME, b""))
    return paths


def _reserve(files: Files, path: str, configured: int | None) -> int:
    if configured is not None:
        return configured
    return min(RESERVE_BYTES_MAX, files.total_bytes(path) // RESERVE_PART)


def read_marker(files: Files, path: str) -> PathState:
    """Raises OSError."""
    marker = f"{path}/{MARKER_NAME}"
    if not files.exists(path):
        return PathState(False, None)
    if not files.exists(marker):
        return PathState(True, None)
    return PathState(True, read_file(files, marker, _MARKER_BYTES_MAX).decode("utf-8", "replace"))


def _read_marker(files: Files, directory: DataDirectory) -> PathState:
    return _with_advice(directory.path, "read", partial(read_marker, files, directory.path))


def _prepare(files: Files, decision: IdentifiedDirectory, node: str) -> None:
    """Create the directory if it is new, check that it is writable, and remove leftover temporary
    files."""
    path = decision.directory.path
    if decision.directory.read_only:
        return

    def prepare() -> None:
        if decision.new:
            make_directory_durably(files, path)
            replace_whole(files, path, MARKER_NAME, marker_text(decision.id, node).encode())
        temporary = f"{path}/{TEMPORARY}"
        files.make_directory(temporary)
        for name in unfinished_files(files, path):
            files.remove(f"{temporary}/{name}")
        _probe(files, f"{temporary}/{_PROBE}")

    _with_advice(path, "written to", prepare)


def _probe(files: Files, path: str) -> None:
    """Create and remove a test file. A full disk passes, since its blocks can still be read and
    deleted."""
    try:
        files.open(path, OpenMode.CREATE).close()
    except OSError as error:
        if error.errno not in NO_SPACE_ERRNOS:
            raise
    else:
        files.remove(path)


def _with_advice(path: str, operation: str, action: Callable[[], T]) -> T:
    """Run `action`, converting an OSError to a DataDirError that suggests a remedy."""
    try:
        return action()
    except OSError as error:
        if error.errno in _NOT_ALLOWED:
            advice = (
                "give the node's user that permission, or mark the directory read_only"
                if operation == "written to"
                else "give the node's user that permission"
            )
        elif error.errno == errno.ENOSPC:
            advice = "its disk is full; free some space"
        else:
            advice = "check its disk"
        raise DataDirError(f"{path} can't be {operation} ({error.strerror}): {advice}") from error
