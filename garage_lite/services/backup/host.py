"""What backup and restore need from the operating system beyond `Files`: locks, mount points and
file ownership. All calls block."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import os
import pwd
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from typing import Any, Protocol

from garage_lite.config import Config
from garage_lite.core.disk.block.directories import BACKUP_CACHE, TEMPORARY
from garage_lite.core.disk.fs.attributes import give_to
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.foreign import is_system_entry
from garage_lite.core.disk.fs.lock import locked, try_lock
from garage_lite.core.disk.monitor import Disk
from garage_lite.core.errors import DiskNotResponding
from garage_lite.core.executor import ThreadPool
from garage_lite.core.health.backups import TRIAL_MARKER
from garage_lite.core.ports import Clock, Entropy, Files
from garage_lite.core.text.message import said
from garage_lite.services.backup.errors import BackupFailed, BackupInUse
from garage_lite.system import SystemClock, SystemEntropy

User = tuple[int, int]
"""A user id and a group id."""


class Host:
    """This machine. Tests replace it with one that has a simulated disk."""

    def __init__(self) -> None:
        self.files: Files = LocalFiles()
        self.clock: Clock = SystemClock()
        self.entropy: Entropy = SystemEntropy()

    @contextlib.contextmanager
    def lock_folder(self, path: str, *, to_write: bool) -> Iterator[None]:
        """Lock a directory of a backup, alone or shared. Raises BackupInUse, OSError.

        The lock is on the directory itself, so it also works on a read-only disk.
        """
        descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            if not try_lock(descriptor, shared=not to_write):
                raise BackupInUse(
                    said(
                        t"{path} is in use by another backup, verification or restore. Try again"
                        t" when that has finished. `garage-lite backup pause` stops a scheduled"
                        t" one."
                    )
                )
            yield
        finally:
            os.close(descriptor)

    def lock_node(self, directory: str) -> AbstractContextManager[None]:
        """Take the lock that a running node holds. Raises DataDirError."""
        return locked(directory, to_write=False)

    def temporary_directory(self) -> str:
        """Return a place for large temporary files. /tmp is often in memory."""
        return os.environ.get("TMPDIR") or "/var/tmp"

    def cache_folder(self, data_dir: str, *, create: bool = True) -> str | None:
        """Return the real path of a data directory's folder for SQLite's files, or None.

        An empty mount point has none. Raises OSError.
        """
        temporary, path = f"{data_dir}/{TEMPORARY}", f"{data_dir}/{BACKUP_CACHE}"
        if create and os.path.isdir(temporary) and self.may_write(temporary):
            with contextlib.suppress(FileExistsError):
                os.mkdir(path, 0o700)
        return path if os.path.isdir(path) and self.may_write(path) else None

    def is_another_users(self, path: str) -> bool:
        """Return whether this process must not open files there, because it runs as root and the
        owner could replace them with links. Raises OSError."""
        return not os.geteuid() and bool(os.stat(path).st_uid)

    def resolve(self, path: str) -> str:
        """Return the absolute path without symbolic links."""
        return os.path.realpath(path)

    def mount_point(self, path: str) -> str:
        """Return the mount point of the file system that holds `path`, or would hold it."""
        path = self.resolve(nearest_existing(self.files, path))
        while path != "/" and self.files.device(parent_of(path)) == self.files.device(path):
            path = parent_of(path)
        return path

    def file_stamp(self, path: str) -> object:
        """Return a value that changes when a file is replaced. It reads no data. Raises OSError."""
        found = os.stat(path)
        return found.st_dev, found.st_size, found.st_mtime_ns

    def may_write(self, directory: str) -> bool:
        return os.access(directory, os.W_OK | os.X_OK)

    def user_for(self, name: str | None, paths: Sequence[str]) -> User | None:
        """Return the user who is to own restored files, or None to leave them as they are.

        That is `name`. Without it, root restores for the owner of the first of `paths` (or of its
        nearest existing ancestor) that root does not own. Raises BackupFailed.
        """
        if name is not None:
            try:
                entry = pwd.getpwuid(int(name)) if name.isdecimal() else pwd.getpwnam(name)
            except KeyError, OverflowError, ValueError:
                raise BackupFailed(f"There is no user {name!r} on this machine.") from None
            if os.geteuid() not in (0, entry.pw_uid):
                raise BackupFailed("Only root can restore for another user.")
            return None if os.geteuid() else (entry.pw_uid, entry.pw_gid)
        if os.geteuid():
            return None
        found = (os.stat(nearest_existing(self.files, path)) for path in paths)
        return next(((each.st_uid, each.st_gid) for each in found if each.st_uid), None)

    def give(self, path: str, user: User, *, recursive: bool) -> None:
        """Change the owner of a file or directory. Links inside a directory are not followed."""
        give_to(path, *user)
        if recursive:
            _give_below(self.resolve(path), user)

    @contextlib.contextmanager
    def keeping_owner(self, directory: str, names: Sequence[str]) -> Iterator[None]:
        """As root, give these entries of `directory` and all below them to the user who owned the
        first one before. Links are not followed."""
        before = os.lstat(f"{directory}/{names[0]}")
        try:
            yield
        finally:
            if before.st_uid and not os.geteuid():
                # A disk without owners may refuse, and one that was unplugged has no such file.
                with contextlib.suppress(PermissionError, FileNotFoundError):
                    _give_below(self.resolve(directory), (before.st_uid, before.st_gid), names)

    def sync(self) -> None:
        """Make the changes of `give` durable."""
        os.sync()


def _give_below(top: str, user: User, only: Sequence[str] | None = None) -> None:
    for path, directories, names, descriptor in os.fwalk(top):
        for entries in (directories, names):
            chosen = entries if only is None or path != top else set(entries).intersection(only)
            entries[:] = [name for name in chosen if not is_system_entry(name)]
        for name in (*directories, *names):
            give_to(name, *user, dir_fd=descriptor, follow_symlinks=False)


def parent_of(path: str) -> str:
    return path.rpartition("/")[0] or "/"


def is_within(path: str, directory: str) -> bool:
    return f"{path}/".startswith(f"{directory.rstrip('/')}/")


def nearest_existing(files: Files, path: str) -> str:
    while path != "/" and not files.exists(path):
        path = parent_of(path)
    return path


class InThread(Protocol):
    """Runs a blocking function outside the event loop."""

    def __call__[T](self, function: Callable[..., T], *arguments: Any) -> Awaitable[T]: ...


def _not_responding(disk: Disk) -> BackupFailed:
    return BackupFailed(
        said(t"The disk of {disk.path} is not responding. Check its cable and its power supply.")
    )


@contextlib.asynccontextmanager
async def threads(
    count: int, disk: Disk | None = None
) -> AsyncIterator[tuple[InThread, contextlib.ExitStack]]:
    """Yield a way to run blocking calls, and a stack for the locks and files that they use.

    The stack is closed after the last call has ended, even if its caller was cancelled. Once `disk`
    is not responding, entering and the calls raise BackupFailed, and leaving does not wait.
    """
    if disk is not None and disk.is_stalled:
        raise _not_responding(disk)
    loop, stack = asyncio.get_running_loop(), contextlib.ExitStack()
    pool, closer = ThreadPool(count, "backup"), ThreadPool(1, "backup-close")

    async def in_time[T](job: asyncio.Future[T], disk: Disk) -> T:
        try:
            return await disk.wait(job)
        except DiskNotResponding as error:
            raise _not_responding(disk) from error

    def run[T](function: Callable[..., T], *arguments: Any) -> Awaitable[T]:
        if disk is None:
            return loop.run_in_executor(pool, function, *arguments)
        if disk.is_stalled:
            raise _not_responding(disk)
        return asyncio.create_task(in_time(loop.run_in_executor(pool, function, *arguments), disk))

    def close() -> None:
        pool.shutdown()
        stack.close()

    try:
        yield run, stack
    finally:
        closed = asyncio.shield(loop.run_in_executor(closer, close))
        closer.shutdown(wait=False)
        with contextlib.suppress(DiskNotResponding):  # the stack is closed when it responds
            await (closed if disk is None else disk.wait(closed))


def is_trial_restore(host: Host, config: Config) -> bool:
    """This blocks."""
    return host.files.exists(f"{config.metadata_dir}/{TRIAL_MARKER}")


async def import_in_thread(name: str) -> None:
    """Import a module of the backup service in a thread, because it would stall the event loop."""
    await asyncio.to_thread(importlib.import_module, f"garage_lite.services.backup.{name}")
