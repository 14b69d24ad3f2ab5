"""The files of a backup in a folder.

A disk can be unplugged at any moment, which leaves an empty mount point on another disk. Nothing is
therefore created in the folder, and no file is reported missing, without first checking that the
root file is still there.

A writer locks the folder. Readers share a lock on its directory of packs, which the writer takes
only while it removes a file, so they work side by side.

There are no links, and all names are valid on FAT, exFAT and NTFS.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import logging
import re
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from garage_lite.core import optional
from garage_lite.core.disk.fs.atomic import NEW_SUFFIX, make_directory_durably
from garage_lite.core.disk.fs.foreign import is_foreign, is_system_entry, remove_if_unused
from garage_lite.core.disk.monitor import NO_SPACE_ERRNOS
from garage_lite.core.health.disks import DiskEvent
from garage_lite.core.ports import Buffer, File, OpenMode
from garage_lite.core.text.message import said
from garage_lite.services.backup.errors import BackupInUse, needs_force
from garage_lite.services.backup.host import Host, InThread, is_within, nearest_existing, parent_of
from garage_lite.services.backup.location import Claimant, FolderDisk
from garage_lite.services.backup.repository import readers
from garage_lite.services.backup.repository.backend import (
    KEY_FILE,
    BackupDamaged,
    BackupFailed,
    DestinationFull,
    DestinationUnreachable,
)
from garage_lite.services.backup.repository.pack import INDEXES, PACKS, name_in
from garage_lite.services.backup.repository.root import ROOT, ROOT_COPY
from garage_lite.services.backup.repository.traffic import Transfer

log = logging.getLogger(__name__)

DAMAGE_FOUND: Final = "damage-found"
"""A file that a verification leaves, so that the next run repairs the backup."""
_SIGNS: Final = (ROOT, ROOT_COPY, KEY_FILE)
"""A folder that has one of these files holds a backup."""
_OWN_NAMES: Final = (*_SIGNS, DAMAGE_FOUND, PACKS, INDEXES, "metadata", "blocks")
_SUBDIRECTORY: Final = re.compile(r"[0-9a-f]{2}/")
_HOLDS_MOUNTS: Final = re.compile(r"/(mnt|srv|Volumes|run|(run/)?media(/[^/]+)?)?")
"""A missing directory directly below one of these is probably a disk that is not mounted."""
_LOCK_RETRY_SECONDS: Final = 0.05
_UNREADABLE: Final = frozenset({errno.EIO, optional.EUCLEAN, errno.EBADMSG, errno.EISDIR})


def roots_lost(address: str) -> BackupFailed:
    return BackupFailed(
        said(
            t"{address} holds the data of a backup, but its files {ROOT} and {ROOT_COPY} are"
            t" missing, and nothing can be read without them. Get them back if you can, or choose"
            t" a new or empty folder."
        )
    )


class _Staged(NamedTuple):
    name: str
    file: File
    """It stays open, because only this descriptor is sure to learn of a failed writeback."""
    size: int


class FolderBackend:
    is_offsite = False

    def __init__(
        self,
        host: Host,
        path: str,
        run: InThread,
        locks: contextlib.ExitStack,
        on: FolderDisk | None = None,
    ) -> None:
        """`locks` must be closed only after the last call in `run` has ended."""
        self.address = path
        self._host, self._run, self._locks = host, run, locks
        self._disk = None if on is None else on.disk
        self._files = host.files if on is None else on.files
        self._has_root = False
        self._root_failures = {ROOT: "", ROOT_COPY: ""}
        self._durable: set[str] = set()
        """The subdirectories that are known to survive a power cut."""
        self._staged: dict[str, _Staged] = {}
        """The files that await their commit, by name. A writer stages only a few."""

    async def _call[T](self, function: Callable[..., T], *arguments: Any) -> T:
        def explained() -> T:
            with self._explaining_errors():
                return function(*arguments)

        if self._disk is None:
            return await self._run(explained)
        return await self._run(self._disk.call, explained)

    @contextlib.contextmanager
    def _explaining_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            if error.errno in NO_SPACE_ERRNOS:
                raise DestinationFull(
                    said(
                        t"The disk of {self.address} is full. Free some space there or use a"
                        t" larger disk."
                    )
                ) from error
            with contextlib.suppress(OSError):  # the first error is the one to report
                self._check_present()
            where = error.filename or self.address
            raise BackupFailed(
                said(t"Can't use {where}: {error.strerror or error:message}.")
            ) from error

    def _path(self, name: str) -> str:
        return f"{self.address}/{name}".rstrip("/")

    def _check_present(self) -> None:
        if self._has_root and not any(self._files.exists(self._path(n)) for n in _SIGNS):
            raise DestinationUnreachable(
                said(t"The backup in {self.address} is gone. Was its disk unplugged?")
            )

    # --- the files

    async def read(self, name: str, offset: int, length: int) -> bytes | None:
        """A range that the disk can't read is empty, and so counts as damaged."""
        if data := await self._call(self._read, name, offset, length):
            Transfer(name).reach(len(data))
        return data

    def _read(self, name: str, offset: int, length: int) -> bytes | None:
        failure = ""
        try:
            with contextlib.closing(self._files.open(self._path(name), OpenMode.READ)) as file:
                data = file.read_at(offset, max(0, min(length, file.size() - offset)))
        except FileNotFoundError, NotADirectoryError:
            self._check_present()
            return None
        except OSError as error:
            if error.errno not in _UNREADABLE:
                raise
            self._check_present()
            data, failure = b"", error.strerror or str(error)
        if name in (ROOT, ROOT_COPY):
            self._root_failures[name] = failure
        if name in _SIGNS:
            self._has_root = True
        return data

    def check_roots_readable(self) -> None:
        """Raise BackupDamaged if the disk has failed the last read of both copies of the root."""
        if all(self._root_failures.values()):
            raise BackupDamaged(
                said(
                    t"The disk of {self.address} can't be read: {self._root_failures[ROOT]}. Check"
                    t" its cable and its power supply, and mount it again. The backup may still be"
                    t" intact."
                )
            )

    async def write(self, name: str, buffers: Sequence[Buffer]) -> None:
        await self._call(lambda: self._commit([self._stage(name, buffers)]))

    async def stage(self, name: str, buffers: Sequence[Buffer]) -> None:
        """See `StagesFiles`. The thread keeps the books, since its caller may be cancelled."""

        def stage() -> None:
            self._staged[name] = self._stage(name, buffers)

        await self._call(stage)

    async def commit(self, names: Sequence[str]) -> None:
        await self._call(lambda: self._commit([self._staged.pop(name) for name in names]))

    def _stage(self, name: str, buffers: Sequence[Buffer]) -> _Staged:
        """Write a temporary file, and wait for its writeback, so that its sync will be short."""
        files, path = self._files, self._path(name)
        temporary = path + NEW_SUFFIX
        self._check_present()
        if "/" in name and parent_of(path) not in self._durable:
            files.make_directory(parent_of(path))
        if files.exists(temporary):
            files.remove(temporary)
        staged = _Staged(name, files.open(temporary, OpenMode.CREATE), sum(map(len, buffers)))
        try:
            staged.file.write_at(0, buffers)
            if staged.size:
                staged.file.start_writeback(0, staged.size)
                staged.file.wait_for_writeback(0, staged.size)
        except OSError:
            self._discard([staged])
            raise
        return staged

    def _commit(self, staged: Sequence[_Staged]) -> None:
        """Each step is done for all files before the next. On a journaling file system, only the
        first sync of a step then makes the disk seek."""
        files, names = self._files, [each.name for each in staged]
        paths = [self._path(name) for name in names]
        try:
            for each in staged:
                each.file.sync()
                each.file.close()
            self._sync_new_directories(names)
            for path in paths:
                files.rename(path + NEW_SUFFIX, path)
        except OSError:
            self._discard(staged)
            raise
        for directory in dict.fromkeys(map(parent_of, paths)):
            files.sync_directory(directory)
        for path in paths:
            files.uncache(path)
        has_content = any(each.size for each in staged)  # A full disk has room for an empty file.
        if self._disk is not None and has_content:
            self._disk.note_write()
        if ROOT in names or ROOT_COPY in names:
            self._has_root = True

    def _keep_staged(self) -> None:
        """Commit what an interrupted run has staged. The next run finds it, and continues."""
        try:
            self._commit(list(self._staged.values()))
        except OSError as error:
            log.warning("The last files for %s are not kept: %s", self.address, error)

    def _sync_new_directories(self, names: Sequence[str]) -> None:
        """Make the subdirectories of these files survive a power cut."""
        new, parents = set(), set()
        for name in names:
            directory = parent_of(self._path(name))
            if "/" in name and directory not in self._durable:
                new.add(directory)
                for _ in range(name.count("/")):
                    directory = parent_of(directory)
                    parents.add(directory)
        for parent in sorted(parents, reverse=True):
            self._files.sync_directory(parent)
        self._durable |= new

    def _discard(self, staged: Iterable[_Staged]) -> None:
        """Remove temporary files. If that fails too, the next run's `recover` removes them."""
        for each in staged:
            with contextlib.suppress(OSError):  # It may be closed already.
                each.file.close()
            with contextlib.suppress(OSError):
                self._files.remove(self._path(each.name) + NEW_SUFFIX)

    async def files(self, directory: str) -> AsyncIterator[Sequence[tuple[str, int]]]:
        """Subdirectories that this program did not name are left out."""
        for each in await self._call(self._directories, directory):
            if found := await self._call(self._sizes, each):
                yield found

    def _names(self, directory: str) -> list[str]:
        try:
            return self._files.names(self._path(directory))
        except FileNotFoundError, NotADirectoryError:
            self._check_present()
            return []

    def _directories(self, top: str) -> list[str]:
        below = filter(_SUBDIRECTORY.fullmatch, self._names(top))
        return [top, *(f"{top}/{name[:-1]}" for name in below)]

    def _sizes(self, directory: str) -> list[tuple[str, int]]:
        found = []
        names = [n for n in self._names(directory) if not (n.endswith("/") or is_foreign(n))]
        for name in (f"{directory}/{n}" for n in names):
            try:
                found.append((name, self._files.file_size(self._path(name))))
            except FileNotFoundError:
                self._check_present()
            except OSError as error:
                if error.errno not in _UNREADABLE:
                    raise
                found.append((name, 0))
        return found

    async def remove(self, name: str) -> None:
        """Raises BackupInUse if readers may need the file."""
        if "/" in name:
            await self._once_unlocked(self._without_readers, self._remove, name)
        else:
            await self._call(self._remove, name)

    async def wait_for_readers(self) -> None:
        """Raises BackupInUse."""
        await self._once_unlocked(self._without_readers, bool)

    def _without_readers(self, function: Callable[..., object], *arguments: Any) -> None:
        with contextlib.ExitStack() as lock:
            if self._files.exists(packs := self._path(PACKS)):
                lock.enter_context(self._host.lock_folder(packs, to_write=True))
            function(*arguments)

    async def _once_unlocked(self, function: Callable[..., object], *arguments: Any) -> None:
        for _ in range(int(readers.WAIT_SECONDS / _LOCK_RETRY_SECONDS)):
            with contextlib.suppress(BackupInUse):
                await self._call(function, *arguments)
                return
            await asyncio.sleep(_LOCK_RETRY_SECONDS)
        await self._call(function, *arguments)

    def _remove(self, name: str) -> None:
        try:
            self._files.remove(self._path(name))
        except FileNotFoundError, NotADirectoryError:
            self._check_present()

    async def remove_empty_directories(self, top: str) -> None:
        def remove() -> None:
            for directory in reversed(self._directories(top)):
                path = self._path(directory)
                if self._files.exists(path) and all(map(is_foreign, self._names(directory))):
                    remove_if_unused(self._files, path)

        await self._call(remove)

    # --- opening

    async def exists(self) -> bool:
        return await self._call(self._files.exists, self.address)

    async def free_bytes(self) -> int | None:
        """Return None for a file system that states no size, as some on the network."""

        def measure() -> int | None:
            files, path = self._files, self.address
            free = files.free_bytes(path) + files.volume(path).reserved_bytes
            is_known = files.total_bytes(path) > 0
            self._check_present()
            return free if is_known else None

        return await self._call(measure)

    async def mount_point(self) -> str:
        def find() -> str:
            mount = self._host.mount_point(self.address)
            self._check_present()
            return mount

        return await self._call(find)

    async def lock_to_read(self) -> None:
        def lock(path: str) -> None:
            self._locks.enter_context(self._host.lock_folder(path, to_write=False))

        if await self._call(self._files.exists, packs := self._path(PACKS)):
            await self._once_unlocked(lock, packs)
        else:  # It has format 1, or no data yet.
            await self._call(lock, self.address)

    async def lock_to_write(self, claimant: Claimant, force: bool) -> None:
        """Create the folder if it is missing, and lock it.

        `force` accepts a place whose disk does not seem to be mounted.
        """
        await self._call(self._lock_to_write, claimant, force)

    def _lock_to_write(self, claimant: Claimant, force: bool) -> None:
        host, files, path = self._host, self._files, self.address
        for directory in claimant.directories:
            if is_within(host.resolve(path), host.resolve(directory)):
                raise BackupFailed(
                    said(t"{path} is inside the node's directory {directory}. Choose another.")
                )
        if not files.exists(path):
            self._check_mounted(claimant, force)
            if not files.exists(parent_of(path)):
                above = nearest_existing(files, path)
                is_on_system_disk = host.mount_point(above) in ("/", "/run")
                is_system = _HOLDS_MOUNTS.fullmatch(above) and is_on_system_disk
                if not force and (is_system or path in claimant.mounts):
                    raise BackupFailed(
                        said(
                            t"{parent_of(path)} does not exist. Mount its disk, or create the"
                            t" folder first."
                        )
                    )
                make_directory_durably(files, parent_of(path))
            files.make_directory(path)
        self._locks.enter_context(host.lock_folder(path, to_write=True))
        self._locks.callback(self._keep_staged)
        if not host.may_write(path):
            if self._disk is not None:
                self._disk.note(DiskEvent.FOUND_READ_ONLY)
            raise PermissionError(
                errno.EACCES, "it is read-only, or this user may not write to it", path
            )

    def _check_mounted(self, claimant: Claimant, force: bool) -> None:
        path, before = self.address, claimant.mounts.get(self.address)
        if not force and before is not None and not is_within(self._host.mount_point(path), before):
            raise needs_force(
                said(
                    t"The disk that held {path} is not mounted at {before}. Connect and mount it,"
                    t" or pass --force to start a new backup in this place."
                )
            )

    async def prepare_new(self, claimant: Claimant, force: bool) -> None:
        """Raise BackupFailed unless a new backup may begin in this folder, which has no root."""

        def prepare() -> None:
            if self._files.exists(self._path(PACKS)):
                raise roots_lost(self.address)
            names = [
                name for name in self._names("") if name not in (ROOT_COPY + NEW_SUFFIX, KEY_FILE)
            ]
            if foreign := [name for name in names if not is_system_entry(name)]:
                raise BackupFailed(
                    said(
                        t"{self.address} is not a Garage Lite backup and is not empty (it holds"
                        t" {foreign[0]}). Choose a new or empty folder."
                    )
                )
            self._check_mounted(claimant, force)
            with contextlib.suppress(PermissionError):  # then this user did not create the folder
                self._files.sync_directory(parent_of(self.address))

        await self._call(prepare)

    async def keep_owner(self) -> None:
        """Root may be updating the folder of the node's schedule, which must stay the node's."""

        def keep() -> None:
            if any(self._files.exists(self._path(name)) for name in (ROOT, KEY_FILE)):
                self._locks.enter_context(self._host.keeping_owner(self.address, _OWN_NAMES))

        await self._call(keep)

    async def recover(self) -> None:
        """Remove the unfinished files of an interrupted run, and make its other files durable."""

        def recover(directory: str) -> None:
            names = [f"{directory}/{name}" for name in self._names(directory)]
            for name in names:
                if name.endswith(NEW_SUFFIX) and name_in(name.removesuffix(NEW_SUFFIX)):
                    self._remove(name)
            if names:
                self._files.sync_directory(self._path(directory))

        for top in (PACKS, INDEXES):
            for directory in await self._call(self._directories, top):
                await self._call(recover, directory)
        await self._call(self._files.sync_directory, self.address)
