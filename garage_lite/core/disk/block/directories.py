"""The data directories of a node, and opening them safely.

A directory is opened only if it is clearly the expected one. `core/block/{markers,placement}.py`
make the decisions about markers and placement; this module reads, writes and persists them. Blocks
are then written to a `BlockDirectory`, which knows whether it is writable and how much space it
must leave free.
"""

from __future__ import annotations

import asyncio
import errno
import logging
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from typing import Final

from garage_lite.core.block.markers import (
    MARKER_NAME,
    POSITION_NAME,
    DataDirectory,
    IdentifiedDirectory,
    KnownDirectory,
    PathState,
    any_removed,
    check_any_present,
    decode_remembered,
    encode_remembered,
    identify_directories,
    is_emptied,
    mark_created,
    marker_id,
    marker_node,
    marker_text,
    readable_id,
    remember,
    still_emptied,
    with_current_format,
)
from garage_lite.core.block.pack_format import FOLDER
from garage_lite.core.block.placement import ID_BYTES, DirectoryWeight, Placement, place
from garage_lite.core.block.space import SHORT_INODES, is_low
from garage_lite.core.block.walk import WALK_STATE, BlockWalk
from garage_lite.core.disk.block.survey import DirectorySurvey
from garage_lite.core.disk.fs.atomic import (
    make_directory_durably,
    read_whole,
    replace_whole,
    write_and_rename,
)
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.disk.fs.mount_points import require_mounted, unmounted_point
from garage_lite.core.disk.monitor import (
    DISK_ERRNOS,
    DISK_MISSING,
    NO_SPACE_ERRNOS,
    STATES,
    Disk,
    Disks,
    SmallState,
)
from garage_lite.core.disk.monitored_files import MonitoredFiles
from garage_lite.core.errors import DataDirError, DiskFull, DiskUnavailable, NodeError, NotReadBack
from garage_lite.core.health.disks import MAY_TAKE_WRITES, Cause, DiskEvent, DiskRole, DiskState
from garage_lite.core.limits import GIB
from garage_lite.core.ports import Entropy, Files, OpenMode, VolumeState
from garage_lite.core.text.message import coded, said

log = logging.getLogger(__name__)

TEMPORARY: Final = "tmp"
BACKUP_CACHE: Final = "backup-cache"
RESERVE_BYTES_MAX: Final = GIB
RESERVE_PART: Final = 100
"""1/RESERVE_PART of the file system is kept free, up to RESERVE_BYTES_MAX."""
BLOCKS_LOST: Final = "blocks/lost"
"""Flag that is set when a directory is abandoned, until every block that it may have held is queued
for resync."""
DISK_JOBS: Final = "disk jobs"
"""The name under which the jobs that empty directories are stored."""
_MARKER_BYTES_MAX: Final = 4096
_STORE_ID_BYTES: Final = 16
"""The start of a position file."""
_PROBE: Final = "probe"
_OTHER_DISK: Final = "another disk is mounted there, or its marker has changed"
_EMPTIED: Final = (
    "%s was emptied. `garage-lite disk cancel` uses that disk again. If another disk is mounted "
    "there, create the empty file %s/%s and restart the node."
)
REMEMBERED: Final = "data_directories"
_PLACEMENT = "data_placement"
_WRITABLE: Final = MAY_TAKE_WRITES - {DiskState.READ_ONLY}
_NOT_ALLOWED = {errno.EACCES, errno.EPERM}


class BlockDirectory:
    """A data directory. Its methods block and may be called from several threads."""

    def __init__(
        self, disks: Disks, id: bytes, directory: DataDirectory, reserve: int | None
    ) -> None:
        """The directory is closed until `disk.examine` has found it."""
        self.id = id
        self.disk: Disk = disks.add(DiskRole.DATA, directory.path, id.hex())
        self.disk.is_present, self.disk.is_closed = self._is_present, True
        if not directory.read_only:
            self.disk.probe_path = f"{directory.path}/{TEMPORARY}/{_PROBE}"
        self.path = directory.path
        self.read_only = directory.read_only
        self.capacity = directory.capacity
        self.reserve_bytes = reserve or 0
        self.keeps_partial_extents = False
        self.openings = 0
        """How often the directory has been opened. What is cached about it ends with each time."""
        self.is_copied = False
        """Whether emptying has copied all that it holds, so that no block is looked for in it."""
        self.has_old_marker = False
        """Whether its marker was last seen with a format below the current one."""
        self.format_obstacle: str | None = None
        """Why its format or that of the metadata was not raised (`data_format.py`)."""
        self._reserve = reserve
        self._marker = f"{directory.path}/{MARKER_NAME}"
        self.files = MonitoredFiles(disks)
        self._disks, self._unmonitored = disks, disks.files

    @property
    def weight(self) -> int:
        """Its share of the new blocks."""
        return 0 if self.read_only else self.capacity or 1

    @property
    def is_leaving(self) -> bool:
        """Whether it is being emptied or has been, whatever else is wrong with its disk."""
        causes = self.disk.health.causes
        return Cause.EMPTYING in causes or Cause.EMPTIED in causes

    @property
    def writable(self) -> bool:
        """Whether its files may be changed or removed. This asks only the disk's state."""
        return not (self.read_only or self.disk.is_closed) and self.disk.state in _WRITABLE

    def check_writable(self) -> None:
        if not self.writable:
            raise DiskUnavailable(said(t"no data can be written to {self.path} now"))

    def note_failed_write(self, error: OSError, folder: str) -> None:
        """Record a failed write. The disk's test writes then go to its folder, because the others
        may have another owner or mode, or be on another disk of a pool."""
        self.disk.note_failed_write(error)
        with suppress(OSError):
            if self.files.exists(f"{self.path}/{folder}"):
                self.disk.probe_path = f"{self.path}/{folder}/{_PROBE}"

    @property
    def is_emptied(self) -> bool:
        return self.disk.state is DiskState.EMPTIED

    @property
    def is_available(self) -> bool:
        """Whether the directory is open and its disk responds. This makes no system call."""
        return not self.disk.is_closed and not self.disk.is_stalled

    def mounted(self) -> bool:
        """Return whether the directory is available and its marker file still exists. A disk can be
        unmounted while the node runs."""
        if self.is_available and not self.files.exists(self._marker):
            self.disk.note_presence(False)
        return self.is_available

    def has_own_marker(self) -> bool:
        """Like `mounted`, but also notice another disk at the path."""
        if self.mounted():
            with suppress(OSError):  # The disk has the error, and the blocks may be readable.
                if readable_id(self._marker_text(self.files)) not in (self.id, None):
                    self.disk.note(DiskEvent.VANISHED, _OTHER_DISK)
        return self.is_available

    def check_mounted(self) -> None:
        """Raise StorageFailed if the disk is missing or hangs, so that no block is reported
        missing. An emptied directory has none."""
        if not self.has_own_marker() and not self.is_emptied:
            raise self.missing_error()

    def missing_error(self) -> NodeError:
        if self.disk.state is DiskState.NOT_RESPONDING:
            return self.disk.not_responding()
        return DiskUnavailable(said(t"the data of {self.path} is missing; is its disk mounted?"))

    def full_error(self) -> DiskFull:
        return DiskFull(said(t"disk full: {self.path} has only its reserved space left"))

    def not_read_back(self, *, has_old_copy: bool = True) -> NotReadBack:
        """Mark the disk as failing, and return the error for a copy that it has not kept."""
        self.disk.note(DiskEvent.READ_FAILED, coded("disk.lost_copy", "a copy can't be read back"))
        if not has_old_copy:
            return NotReadBack(
                coded(
                    "repair.not_read_back",
                    t"The disk of {self.path} is faulty: what was written to it can't be read"
                    t" back.",
                    names="path",
                )
            )
        return NotReadBack(
            coded(
                "disk.job.not_read_back",
                t"The new disk, {self.path}, is faulty: what was copied to it can't be read back."
                t" The old disk still has that data. Check the new disk's cable, or replace it.",
                names="path",
            )
        )

    @property
    def has_current_format(self) -> bool:
        return not self.has_old_marker and self.format_obstacle is None

    def format_error(self) -> DiskUnavailable:
        path, why = self.path, self.format_obstacle
        if why is None:  # Its disk has returned since the last attempt.
            return DiskUnavailable(
                coded(
                    "disk.format_not_raised",
                    t"{path} takes no data until the data format has been raised",
                )
            )
        return DiskUnavailable(
            coded(
                "disk.format_obstacle",
                t"{path} takes no data until the data format has been raised: {why:message}",
            )
        )

    def check_format(self) -> None:
        """Raise DiskUnavailable unless the formats allow pack files here."""
        if not self.has_current_format:
            raise self.format_error()

    def check_room(self, size: int) -> None:
        """Raise DiskUnavailable or DiskFull unless it can take `size` bytes of new blocks."""
        if not self.mounted():
            raise self.missing_error()
        if not self.has_room(size):
            raise self.full_error()
        self.check_format()

    def raise_marker(self) -> None:
        """Give the marker the current format, durably. Raises OSError, DiskUnavailable."""
        self.check_mounted()
        if (marker := self._recognized_marker(self.files)) is None:
            raise self.missing_error()
        # It is written even if it reads as current, because the last attempt may not be durable.
        content = with_current_format(marker).encode()
        _replace_beside_marker(self.files, self.path, MARKER_NAME, content)
        self.has_old_marker = False

    def create_file(self, name: str) -> None:
        """Create an empty file beside the marker. Raises OSError."""
        _replace_beside_marker(self.files, self.path, name, b"")

    def _marker_text(self, files: Files) -> str | None:
        content = read_whole(files, self._marker, _MARKER_BYTES_MAX)
        return None if content is None else content.decode("utf-8", "replace")

    def _is_present(self) -> bool:
        """Return whether the directory is there, and open it if it is closed."""
        if not self.disk.is_closed:
            return self._unmonitored.exists(self._marker)
        try:
            return self._open(self._unmonitored)
        except OSError as error:
            self.disk.note(DiskEvent.VANISHED, error.strerror or str(error))
            self.disk.note_error(error, is_write=False)
            return False

    def _has_own_position(self, files: Files) -> bool:
        """Return whether the directory was last used with this node's metadata. Raises OSError."""
        ours = [disk.path for disk in self._disks if disk.role is DiskRole.METADATA]
        here, *stores = (
            read_whole(files, f"{path}/{POSITION_NAME}", _STORE_ID_BYTES)
            for path in (self.path, *ours)
        )
        return bool(here) and here in stores

    def _recognized_marker(self, files: Files) -> str | None:
        """Like `_marker_text`, but one bad sector does not put all the blocks out of reach."""
        try:
            return self._marker_text(files)
        except OSError as error:
            if error.errno not in DISK_ERRNOS or not self._has_own_position(files):
                raise
            self.disk.note_error(error, is_write=False)
            return marker_text(self.id, "")

    def _open(self, files: Files) -> bool:
        text = self._recognized_marker(files)
        if text is None or readable_id(text) != self.id:
            self.disk.note(DiskEvent.VANISHED, DISK_MISSING if text is None else _OTHER_DISK)
            return False
        if f"{FOLDER}/" in files.names(self.path):
            files.names(f"{self.path}/{FOLDER}")  # No pack is found without this list.
        self.reserve_bytes = self.disk.reserve_bytes = reserve_of(files, self.path, self._reserve)
        self.keeps_partial_extents = files.keeps_partial_extents(self.path)
        self.has_old_marker = with_current_format(text) != text
        if not self.read_only:
            self._try_writing(files)
        self.openings += 1
        self.disk.is_closed = self.is_emptied
        return True

    def _try_writing(self, files: Files) -> None:
        """A directory that refuses writes is still opened, for its blocks to be read."""
        try:
            _clean(files, self.path)
        except OSError as error:
            self.disk.note_failed_write(error)
            self.disk.note_error(error, is_write=True)

    def has_room(self, size: int) -> bool:
        return self.files.free_bytes(self.path) >= self.reserve_bytes + size

    def volume(self) -> VolumeState:
        """Raises OSError."""
        return self.files.volume(self.path)

    def has_inodes(self) -> bool:
        """Return whether a block's file and its two directories can be created. Raises OSError."""
        volume = self.volume()
        return not volume.total_inodes or volume.free_inodes >= 3

    def is_low(self) -> bool:
        """Return whether the file system is short of bytes or inodes. Raises OSError."""
        free, volume = self.files.free_bytes(self.path) - self.reserve_bytes, self.volume()
        return is_low(free, self.files.total_bytes(self.path)) or is_low(
            volume.free_inodes, volume.total_inodes, SHORT_INODES
        )


async def open_directories(
    disks: Disks,
    wanted: Sequence[DataDirectory],
    state: SmallState,
    entropy: Entropy,
    node: str,
    reserve_bytes: int | None,
    survey: DirectorySurvey | None = None,
) -> tuple[list[BlockDirectory], Placement]:
    """Open or create the configured directories. Raises DataDirError with a user-facing message.

    A known directory that is absent, unreadable or hung stays closed until its disk is back. It is
    an error if all of them are absent, which is as likely to be a mistake in the configuration. An
    emptied directory is used again if no other is configured to take data.
    """
    files = disks.files
    survey = survey or DirectorySurvey()
    wanted = [replace(each, path=each.path.rstrip("/") or "/") for each in wanted]
    before = decode_remembered(state.get(REMEMBERED))
    emptied_before = _emptied(disks, before)
    path_states = await _find(files, wanted, survey)

    new_id = partial(entropy.token, ID_BYTES)
    decisions = identify_directories(wanted, path_states, before, new_id, emptied_before)
    emptied = still_emptied(decisions, emptied_before)
    check_any_present(decisions, emptied, survey.hung)
    for each, here in zip(decisions, path_states, strict=True):
        # With an empty marker file, the operator has accepted the directory as it is.
        if each.new and here.marker is None:
            require_mounted(files, each.directory.path)

    # This comes first, because the next start sees no change once the directories are recorded.
    await _request_block_checks(state, decisions, before, emptied)
    await _record_and_create(files, state, decisions, before, node)
    placement = await _update_placement(decisions, emptied, state)

    directories = [BlockDirectory(disks, d.id, d.directory, reserve_bytes) for d in decisions]
    for directory in directories:
        if directory.id in emptied:
            log.warning(_EMPTIED, directory.path, directory.path, MARKER_NAME)
        elif directory.is_emptied:  # It is used again.
            directory.disk.note(DiskEvent.EMPTYING_STOPPED)
    await asyncio.gather(*(_open_at_start(each, survey) for each in directories))
    for each in decisions:
        if each.absence is not None and each.id not in emptied:
            log.warning("The node starts without a data directory: %s", each.absence)
    return directories, placement


async def _request_block_checks(
    state: SmallState,
    decisions: Sequence[IdentifiedDirectory],
    before: Mapping[bytes, KnownDirectory],
    emptied: Collection[bytes],
) -> None:
    """Have the workers look for every referenced block if a directory was removed or is new."""
    may_have_lost_blocks = any_removed(decisions, before, emptied)
    if may_have_lost_blocks:
        await state.set(BLOCKS_LOST, b"\x01")
    if may_have_lost_blocks or any(each.new for each in decisions):  # After a restore, all are new.
        walk = BlockWalk.decode(state.get(WALK_STATE))
        await state.set(WALK_STATE, walk._replace(after=b"").encode())


async def _record_and_create(
    files: Files,
    state: SmallState,
    decisions: Sequence[IdentifiedDirectory],
    before: Mapping[bytes, KnownDirectory],
    node: str,
) -> None:
    """Record which directories the node uses, and create the new ones.

    The decisions are made durable first, then the markers are written, and then the directories are
    recorded as created. After a crash between these steps, the next startup completes them.
    """
    planned = remember(decisions, before)
    if planned != before:
        await state.set(REMEMBERED, encode_remembered(planned))
    for each in decisions:
        if each.new:
            _with_advice(each.directory.path, "written to", partial(_create, files, each, node))
    created = mark_created(planned)
    if created != planned:
        await state.set(REMEMBERED, encode_remembered(created))


def _emptied(disks: Disks, remembered: Iterable[bytes]) -> set[bytes]:
    return {id for id in remembered if disks.stored_state(id.hex()) is DiskState.EMPTIED}


async def _find(
    files: Files, wanted: Sequence[DataDirectory], survey: DirectorySurvey
) -> list[PathState]:
    def look(path: str) -> PathState:
        try:
            here = _read_marker(files, DataDirectory(path))
            return replace(here, is_blank_disk=here.marker is None and _is_blank_disk(files, path))
        except DataDirError as error:
            return PathState(False, None, error.message)

    paths = [each.path for each in wanted]
    found = await survey.run(paths, look)
    return [
        found.get(path) or PathState(False, None, said(t"the disk of {path} does not respond"))
        for path in paths
    ]


def _is_blank_disk(files: Files, path: str) -> bool:
    """Return whether a directory, or the parent of a missing one, is an empty file system."""
    with suppress(OSError):
        root = path if files.exists(path) else path.rpartition("/")[0] or "/"
        return files.device(root) != files.device(f"{root}/..") and not own_names(files, root)
    return False


def offer_directory(files: Files, path: str) -> None:
    """Make the next start take an unused directory for a new one, even if an emptied one was at
    its path. Nothing is written into an empty mount point. Raises OSError."""
    is_marked = files.exists(f"{path}/{MARKER_NAME}")
    if not is_marked and is_unused(files, path) and not unmounted_point(files, path):
        make_directory_durably(files, path)
        replace_whole(files, path, MARKER_NAME, b"")


async def directories_in_use(
    disks: Disks, wanted: Sequence[DataDirectory], state: SmallState, survey: DirectorySurvey
) -> list[DataDirectory]:
    """Return the configured directories that can be read and are not emptied."""
    emptied = _emptied(disks, remembered := decode_remembered(state.get(REMEMBERED)))
    found = await _find(disks.files, wanted, survey)
    return [
        each
        for each, here in zip(wanted, found, strict=True)
        if here.failure is None and not is_emptied(each.path.rstrip("/"), here, remembered, emptied)
    ]


async def _open_at_start(directory: BlockDirectory, survey: DirectorySurvey) -> None:
    disk, is_hung = directory.disk, directory.path in survey.hung
    if directory.is_emptied:
        return
    await disk.examine(0 if is_hung else survey.seconds)
    if disk.is_closed and (disk.operations or disk.state is not DiskState.MISSING):
        disk.note(DiskEvent.STALLED)


async def _update_placement(
    decisions: Sequence[IdentifiedDirectory], emptied: Collection[bytes], state: SmallState
) -> Placement:
    shares = [
        DirectoryWeight(id, 0 if each.read_only or id in emptied else each.capacity or 1)
        for id, each, *_ in decisions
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
    await state.set(REMEMBERED, None)
    await state.set(STATES, None)
    await state.set(DISK_JOBS, None)
    await forget_placement(state)


def knows_directories(state: SmallState) -> bool:
    """Return whether this metadata has ever been used with a data directory."""
    return state.get(REMEMBERED) is not None


def is_unused(files: Files, path: str) -> bool:
    """Return whether a directory is missing, or holds only caches and what opening it creates."""
    own = {MARKER_NAME, f"{MARKER_NAME}.new", POSITION_NAME, f"{TEMPORARY}/", f"{BACKUP_CACHE}/"}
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
    paths = remarked_directories(files, wanted, decode_remembered(state.get(REMEMBERED)), node)
    for path in paths:
        _with_advice(path, "written to", partial(replace_whole, files, path, MARKER_NAME, b""))
    return paths


def reserve_of(files: Files, path: str, configured: int | None = None) -> int:
    """Return the bytes that a data directory leaves free."""
    if configured is not None:
        return configured
    return min(RESERVE_BYTES_MAX, files.total_bytes(path) // RESERVE_PART)


def read_marker(files: Files, path: str) -> PathState:
    """Raises OSError."""
    marker = f"{path}/{MARKER_NAME}"
    if (content := read_whole(files, marker, _MARKER_BYTES_MAX)) is None:
        return PathState(files.exists(path), None)
    return PathState(True, content.decode("utf-8", "replace"))


def _read_marker(files: Files, directory: DataDirectory) -> PathState:
    return _with_advice(directory.path, "read", partial(read_marker, files, directory.path))


def _create(files: Files, decision: IdentifiedDirectory, node: str) -> None:
    path = decision.directory.path
    make_directory_durably(files, path)
    replace_whole(files, path, MARKER_NAME, marker_text(decision.id, node).encode())
    _clean(files, path)


def _clean(files: Files, path: str) -> None:
    """Remove leftover temporary files, and test that the disk responds and can be written to.

    A full disk passes, since its blocks can still be read and deleted.
    """
    temporary = f"{path}/{TEMPORARY}"
    files.make_directory_beside(f"{path}/{MARKER_NAME}", TEMPORARY)
    for name in unfinished_files(files, path):
        files.remove(f"{temporary}/{name}")
    try:
        with closing(files.open(f"{temporary}/{_PROBE}", OpenMode.CREATE)) as file:
            file.sync()
    except OSError as error:
        if error.errno not in NO_SPACE_ERRNOS:
            raise
    else:
        files.remove(f"{temporary}/{_PROBE}")


def _replace_beside_marker(files: Files, path: str, name: str, content: bytes) -> None:
    """Replace a file durably. It is written in a folder that an empty mount point does not have."""
    temporary = f"{path}/{TEMPORARY}/{name}"
    files.make_directory_beside(f"{path}/{MARKER_NAME}", TEMPORARY)
    write_and_rename(files, temporary, content)
    files.rename(temporary, f"{path}/{name}")
    files.sync_directory(path)


def _with_advice[T](path: str, operation: str, action: Callable[[], T]) -> T:
    """Run `action`, converting an OSError to a DataDirError that suggests a remedy."""
    try:
        return action()
    except OSError as error:
        if error.errno in _NOT_ALLOWED:
            advice = "give the node's user that permission"
        elif error.errno == errno.EROFS:
            advice = "mount its disk writable"
        elif error.errno == errno.ENOSPC:
            advice = "its disk is full; free some space"
        else:
            advice = "check its disk"
        raise DataDirError(f"{path} can't be {operation} ({error.strerror}): {advice}") from error
