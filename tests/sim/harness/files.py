"""A simulated implementation of the `Files` port, backed by a `Disk`, that journals every
operation.

`fail_nth` makes a call fail, `capacity` limits the space, and `rot` flips a bit. `crashes` yields
the states that a power cut at any point may leave. `mark` records an event such as an
acknowledgement in the journal, so that a test can tell whether it preceded a crash.
"""

from __future__ import annotations

import errno
import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from garage_lite.core.ports import Buffer, OpenMode, VolumeState
from tests.sim.harness.disk import Directory, Disk, Inode, Operation

PAGE_BYTES: Final = 4096
Fault = Callable[[str, str], int]
"""A function of (call, path) that returns an errno to inject, or 0 to let the call succeed."""


@dataclass(frozen=True)
class Crash:
    """One state that a power cut may leave."""

    point: int
    """Number of operations applied before the power cut."""
    marks: list[Any]
    """Marks recorded before the power cut."""
    files: SimFiles
    kind: str


class SimFile:
    def __init__(self, files: SimFiles, inode: Inode, path: str, mode: OpenMode) -> None:
        self._files = files
        self._inode = inode
        self._path = path
        self._mode = mode
        self._open = True

    def _check(self, call: str) -> None:
        if not self._open:
            raise OSError(errno.EBADF, "the file is closed", self._path)
        self._files.call(call, self._path)

    def size(self) -> int:
        self._check("size")
        return len(self._inode.content)

    def read_at(self, offset: int, length: int) -> bytes:
        self._check("read")
        if self._files.reads is not None:
            self._files.reads.append((self._path, offset, length))
        if self._files.is_spoilt(self._inode, offset, length):
            raise OSError(errno.EIO, "a bad sector", self._path)
        return bytes(memoryview(self._inode.content)[offset : offset + length])

    def read_cached(self, offset: int, length: int) -> bytes | None:
        """Every other read finds its pages in the cache, so that both paths are used."""
        self._check("read")
        if self._files.calls % 2 or self._files.is_spoilt(self._inode, offset, length):
            return None
        data = bytes(self._inode.content[offset : offset + length])
        return data if len(data) == length else None

    def punch_hole(self, offset: int, length: int) -> None:
        self._check("punch_hole")
        if self._mode is OpenMode.READ:
            raise OSError(errno.EBADF, "opened for reading", self._path)
        if not self._files.has_holes:
            raise OSError(errno.EOPNOTSUPP, "no holes here", self._path)
        self._files.do("punch", self._inode.number, offset, length)

    def write_at(self, offset: int, buffers: Sequence[Buffer]) -> None:
        if self._mode is OpenMode.READ:
            raise OSError(errno.EBADF, "opened for reading", self._path)
        data = b"".join(buffers)
        if self._mode is OpenMode.JOURNAL and (offset % PAGE_BYTES or len(data) % PAGE_BYTES):
            raise ValueError("a journal is written in whole pages")
        number = self._inode.number
        try:
            self._check("write")
        except OSError:
            self._files.do("write", number, offset, data[: len(data) // 2])
            raise
        self._files.grow(max(0, offset + len(data) - len(self._inode.content)), self._path)
        self._files.do("write", number, offset, data)
        if self._mode is OpenMode.JOURNAL:
            self._files.do("sync", number)

    def sync(self) -> None:
        try:
            self._check("sync")
        except OSError:
            self._files.do("lose", self._inode.number)
            raise
        self._files.do("sync", self._inode.number)

    def start_writeback(self, offset: int, length: int) -> None:
        self._write_back("start_writeback", offset, length)

    def wait_for_writeback(self, offset: int, length: int) -> None:
        self._write_back("wait_for_writeback", offset, length)

    def _write_back(self, call: str, offset: int, length: int) -> None:
        """Nothing becomes durable. A failure loses the pending writes, and no sync reports it."""
        assert length > 0, "to the kernel, 0 means the rest of the file"
        try:
            self._check(call)
        except OSError:
            self._files.do("lose", self._inode.number)
            raise

    def truncate(self, size: int) -> None:
        self._check("truncate")
        self._files.do("truncate", self._inode.number, size)

    def map(self, offset: int, length: int) -> memoryview:
        self._check("map")
        assert not self._files.is_spoilt(self._inode, offset, length), "SIGBUS ends the process"
        return memoryview(bytes(self._inode.content[offset : offset + length]))

    def close(self) -> None:
        try:
            self._check("close")
        finally:
            self._open = False


class SimFiles:
    """A simulated file system, as described in the module docstring."""

    def __init__(self, disk: Disk | None = None, capacity: int = 1 << 40) -> None:
        self.disk = disk or Disk()
        self.capacity = capacity
        self.reads: list[tuple[str, int, int]] | None = None
        """If set to a list, it receives the path, offset and length of each read from the disk."""
        self.journal: list[Operation] = []
        self.calls = 0
        self.has_holes = True
        self.is_btrfs = False
        """Only what the node is told. Holes still free their space."""
        self._base: Disk | None = self.disk.copy()
        """The disk before the first operation of the journal."""
        self._fault: Fault | None = None
        self._spoilt: list[tuple[int, int]] = []

    # --- test controls

    def mark(self, value: Any) -> None:
        self.do("mark", value)

    def fail_if(self, fault: Fault | None) -> None:
        """Consult `fault` before each call."""
        self._fault = fault

    def fail_nth(self, nth: int, error: int, *, forever: bool = False, only: str = "") -> None:
        """Make the nth call from now fail, where 0 is the next. If given, count only calls of kind
        `only`."""
        seen = 0

        def fault(call: str, _: str) -> int:
            nonlocal seen
            if only and call != only:
                return 0
            seen += 1
            return error if seen == nth + 1 or (forever and seen > nth) else 0

        self._fault = fault

    def rot(self, path: str, byte: int, bit: int = 0) -> None:
        """Flip one bit of a file on disk."""
        inode = self.disk.file(path)
        inode.content[byte] ^= 1 << bit
        inode.durable = inode.content.copy()
        inode.pending.clear()

    def spoil(self, path: str, byte: int) -> None:
        """Make the page that contains the given byte of a file unreadable."""
        self._spoilt.append((self.disk.file(path).number, byte - byte % PAGE_BYTES))

    def is_spoilt(self, inode: Inode, offset: int, length: int) -> bool:
        return bool(self._spoilt) and any(
            number == inode.number and offset < page + PAGE_BYTES and page < offset + length
            for number, page in self._spoilt
        )

    def crash(self, chance: random.Random, keep: float = 0.5, point: int | None = None) -> SimFiles:
        """Return the disk after a power cut, either now or after `point` operations."""
        after = SimFiles(self._disk_at(point).cut(chance, keep), self.capacity)
        after._spoilt = list(self._spoilt)
        after.has_holes = self.has_holes
        return after

    def copy(self, point: int | None = None) -> SimFiles:
        """Return the disk as the next process finds it after a kill, with its unsynced changes."""
        after = SimFiles(self._disk_at(point).copy(), self.capacity)
        after.has_holes = self.has_holes
        return after

    def _disk_at(self, point: int | None) -> Disk:
        if point is None or point >= len(self.journal):
            return self.disk
        disk = self._copy_of_base()
        for operation in self.journal[:point]:
            disk.apply(operation)
        return disk

    def _copy_of_base(self) -> Disk:
        assert self._base is not None, "the journal was dropped"
        return self._base.copy()

    def drop_journal(self) -> None:
        """Free the journal, which holds every byte written. No earlier state can be replayed."""
        self.journal.clear()
        self._base = None

    def discard(self) -> None:
        """Free a disk that is no longer used, but to which dead tasks or garbage still refer."""
        self.drop_journal()
        for inode in self.disk.inodes.values():
            inode.content, inode.durable, inode.pending = bytearray(), bytearray(), []

    def marks(self, point: int) -> list[Any]:
        return [arguments[0] for name, arguments in self.journal[:point] if name == "mark"]

    def crashes(self, seed: int, variants: int) -> Iterator[Crash]:
        """Yield crash states after every operation.

        Each operation gives one state with all unsynced changes lost, one with all kept, and
        `variants` random mixtures.
        """
        disk = self._copy_of_base()
        marks: list[Any] = []
        for point, operation in enumerate(self.journal, 1):
            disk.apply(operation)
            if operation[0] == "mark":
                marks.append(operation[1][0])
                continue
            for variant in range(variants + 2):
                chance = random.Random((seed << 40) + (point << 8) + variant)
                keep = (0.0, 1.0)[variant] if variant < 2 else chance.choice((0.1, 0.5, 0.9))
                after = SimFiles(disk.cut(chance, keep), self.capacity)
                after.has_holes = self.has_holes
                yield Crash(point, list(marks), after, f"seed {seed} point {point} keep {keep}")

    def paths(self) -> list[str]:
        return sorted(self.disk.paths())

    # --- internals shared with SimFile

    def call(self, name: str, path: str) -> None:
        self.calls += 1
        if self._fault is not None:
            error = self._fault(name, path)
            if error:
                raise OSError(error, f"injected into {name}", path)

    def do(self, name: str, *arguments: Any) -> Any:
        operation = (name, arguments)
        self.journal.append(operation)
        return self.disk.apply(operation)

    def used_bytes(self) -> int:
        return self.disk.used_bytes()

    def grow(self, more: int, path: str) -> None:
        if more and self.capacity < 1 << 40 and self.used_bytes() + more > self.capacity:
            raise OSError(errno.ENOSPC, "no space left", path)

    # --- the Files port

    def open(self, path: str, mode: OpenMode) -> SimFile:
        self.call("open", path)
        if mode is OpenMode.CREATE:
            parent, name = self.disk.place(path)
            if name in parent.entries:
                raise FileExistsError(errno.EEXIST, "it is there", path)
            return SimFile(self, self.do("create", path), path, mode)
        return SimFile(self, self.disk.file(path), path, mode)

    def exists(self, path: str) -> bool:
        self.call("exists", path)
        try:
            self.disk.node(path)
        except FileNotFoundError, NotADirectoryError:
            return False
        return True

    def file_size(self, path: str) -> int:
        self.call("file_size", path)
        return len(self.disk.file(path).content)

    def allocated_bytes(self, path: str) -> int:
        self.call("file_size", path)
        return self.disk.file(path).allocated

    def file_mode(self, path: str) -> int:
        self.call("file_mode", path)
        self.disk.file(path)
        return 0o600

    def names(self, directory: str) -> list[str]:
        self.call("names", directory)
        entries = self.disk.directory(directory).entries
        return sorted(n + "/" if isinstance(e, Directory) else n for n, e in entries.items())

    def make_directory_beside(self, marker: str, relative: str) -> None:
        if not self.exists(marker):
            raise FileNotFoundError(errno.ENOENT, "No such file or directory", marker)
        self.make_directory(f"{marker.rpartition('/')[0]}/{relative}")

    def make_directory(self, path: str) -> None:
        self.call("make_directory", path)
        whole = ""
        for name in path.strip("/").split("/"):
            whole += "/" + name
            parent, _ = self.disk.place(whole)
            if name not in parent.entries:
                self.do("make_directory", whole)
            else:
                self.disk.directory(whole)

    def rename(self, source: str, target: str) -> None:
        self.call("rename", source)
        self.disk.node(source)
        self.disk.place(target)
        self.do("rename", source, target)

    def uncache(self, path: str, offset: int = 0, length: int = 0) -> None:
        """Forget the writes that a failed sync has left only in the cache."""
        inode = self.disk.file(path)
        if not inode.pending and inode.content != inode.durable:
            self.do("uncache", inode.number, offset, length)

    def link(self, source: str, target: str) -> None:
        self.call("link", source)
        self.disk.file(source)
        parent, name = self.disk.place(target)
        if name in parent.entries:
            raise FileExistsError(errno.EEXIST, "it is there", target)
        self.do("link", source, target)

    def remove(self, path: str) -> None:
        self.call("remove", path)
        self.disk.file(path)
        self.do("remove", path)

    def remove_directory(self, path: str) -> None:
        self.call("remove_directory", path)
        if self.disk.directory(path).entries:
            raise OSError(errno.ENOTEMPTY, "not empty", path)
        self.do("remove", path)

    def sync_directory(self, path: str) -> None:
        self.call("sync_directory", path)
        self.disk.directory(path)
        self.do("sync_directory", path)

    def free_bytes(self, path: str) -> int:
        self.call("free_bytes", path)
        return max(0, self.capacity - self.used_bytes())

    def total_bytes(self, path: str) -> int:
        self.call("total_bytes", path)
        return self.capacity

    def volume(self, path: str) -> VolumeState:
        return VolumeState()

    def keeps_partial_extents(self, path: str) -> bool:
        return self.is_btrfs

    def sync_file_system(self, path: str) -> None:
        """Nothing may rely on this for durability, so it makes nothing durable."""
        self.call("sync_file_system", path)

    def device(self, path: str) -> int:
        return 0
