"""Interfaces through which the core reaches the operating system: Clock, Entropy and Files.

Each has a real implementation (`system.py`, `core/disk/fs/files.py`) and a simulated one
(`tests/sim/`). One contract suite (`tests/contracts/`) runs against both. `Files` is blocking, so
code on the event loop calls it through an executor, except for short reads served by the page
cache.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum
from typing import NamedTuple, Protocol

Buffer = bytes | bytearray | memoryview


class Clock(Protocol):
    def now_us(self) -> int:
        """Return the wall-clock time in microseconds since 1970-01-01 UTC. It may jump."""
        ...

    def now_ms(self) -> int:
        return self.now_us() // 1000

    def monotonic_ms(self) -> int:
        return self.monotonic_us() // 1000

    def monotonic_us(self) -> int:
        """Return the microseconds since an arbitrary point.

        The value never decreases, and it keeps advancing while the machine is suspended.
        """
        ...


class Entropy(Protocol):
    def token(self, length: int) -> bytes:
        """Return `length` random bytes suitable for identifiers and secrets."""
        ...


class OpenMode(Enum):
    READ = "read"
    """Open an existing file that will not be written again."""
    CACHED = "cached"
    """Like READ, but raise BlockingIOError if finding the file may need the disk. On a file system
    that is not `VolumeState.is_local`, it may wait nevertheless."""
    CREATE = "create"
    """Create a file for reading and writing. Raises FileExistsError if it exists."""
    UPDATE = "update"
    """Open an existing file for reading and writing."""
    JOURNAL = "journal"
    """Like UPDATE, but every `write_at` is durable when it returns. Uses O_DSYNC, and O_DIRECT
    where the file system supports it, so callers must write whole, aligned 4 KiB pages."""


class File(Protocol):
    """An open file. Every method may raise OSError, and callers never retry."""

    def size(self) -> int: ...

    def read_at(self, offset: int, length: int) -> bytes:
        """Read up to `length` bytes. The result is shorter only at the end of the file."""
        ...

    def read_cached(self, offset: int, length: int) -> bytes | None:
        """Read exactly `length` bytes if they are in the page cache, and else return None."""
        ...

    def write_at(self, offset: int, buffers: Sequence[Buffer]) -> None:
        """Write the buffers consecutively from `offset`. Write all of them or raise OSError."""
        ...

    def sync(self) -> None:
        """Make the content and size durable (fdatasync)."""
        ...

    def start_writeback(self, offset: int, length: int) -> None:
        """Have the disk begin to write a range, without waiting for it. Only `sync` makes it
        durable. An OSError means that any unsynced write may be lost, as after a failed sync."""
        ...

    def wait_for_writeback(self, offset: int, length: int) -> None:
        """Wait until the disk has taken what `start_writeback` gave it of a range, where the system
        can tell. This makes nothing durable either, and an OSError means the same."""
        ...

    def truncate(self, size: int) -> None: ...

    def punch_hole(self, offset: int, length: int) -> None:
        """Free the space of a range, which then reads as zeros. The size does not change.

        Raises OSError with EOPNOTSUPP on a file system without holes.
        """
        ...

    def map(self, offset: int, length: int) -> memoryview:
        """Map up to `length` bytes of the current content, read-only (mmap).

        Accessing a page that the disk cannot read kills the process, so callers read the range
        first.
        """
        ...

    def close(self) -> None: ...


class VolumeState(NamedTuple):
    """What can prevent writing to a directory although its file system has free bytes."""

    writable: bool = True
    free_inodes: int = 0
    total_inodes: int = 0
    """0 for a file system without a fixed number of inodes."""
    is_local: bool = True
    """False if even a cached file is opened by another program or machine, as on FUSE or NFS."""
    is_read_only: bool = False
    """Whether the file system, and not a missing permission, is why it is not `writable`."""
    reserved_bytes: int = 0
    """The free bytes that only root may use, if this process is root's."""


class Files(Protocol):
    """A file system, addressed by absolute paths.

    Creating, renaming or removing an entry is durable only after `sync_directory` on its directory.
    """

    def open(self, path: str, mode: OpenMode) -> File: ...

    def exists(self, path: str) -> bool: ...

    def file_size(self, path: str) -> int: ...

    def allocated_bytes(self, path: str) -> int:
        """Return the space that a file takes on disk, which excludes its holes."""
        ...

    def file_mode(self, path: str) -> int:
        """Return the file's permission bits."""
        ...

    def names(self, directory: str) -> list[str]:
        """Return the sorted entries of a directory. Names of subdirectories end with '/'."""
        ...

    def make_directory(self, path: str) -> None:
        """Create the directory and its parents with mode 0700. It may already exist."""
        ...

    def make_directory_beside(self, marker: str, relative: str) -> None:
        """Like `make_directory`, for a path below the directory that holds the file `marker`.

        Raises FileNotFoundError without that file. Nothing is created in the mount point of a file
        system that is unmounted meanwhile.
        """
        ...

    def rename(self, source: str, target: str) -> None:
        """Rename atomically, replacing the target."""
        ...

    def link(self, source: str, target: str) -> None: ...

    def uncache(self, path: str, offset: int = 0, length: int = 0) -> None:
        """Drop clean pages from the page cache, by default all of a file's, and start the
        writeback of dirty ones. This is only a hint."""
        ...

    def remove(self, path: str) -> None: ...

    def remove_directory(self, path: str) -> None:
        """Remove an empty directory."""
        ...

    def sync_directory(self, path: str) -> None: ...

    def free_bytes(self, path: str) -> int:
        """Return the bytes available to an unprivileged writer on the file system of `path`."""
        ...

    def total_bytes(self, path: str) -> int: ...

    def volume(self, path: str) -> VolumeState: ...

    def keeps_partial_extents(self, path: str) -> bool:
        """Return whether the file system frees an extent only once none of it is in use (btrfs).

        A hole then lowers `allocated_bytes`, but may free nothing.
        """
        ...

    def sync_file_system(self, path: str) -> None:
        """Sync a whole file system. Only then does btrfs count the space that was just freed."""
        ...

    def device(self, path: str) -> int:
        """Return a device number, which is the same for all paths of one file system."""
        ...
