"""One job's connection to SQLite, for the lists of a backup, which are too long to keep in memory.

The main database is a private temporary one: it is written to disk only when it outgrows its page
cache, its file has no name, and it ends with the connection. The backup's cache is attached to it,
so a query can join the tables of both. Nothing durable depends on either.

Other jobs use the same cache, so each call is one transaction and no cursor outlives a call.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from typing import Any, Final
lazy import sqlite3

from garage_lite.core import optional
from garage_lite.core.health.disks import DiskState
from garage_lite.core.limits import BACKUP_SCRATCH_BYTES, BACKUP_SQLITE_BYTES, KIB
from garage_lite.core.text.message import said
from garage_lite.services.backup.host import InThread, threads
from garage_lite.services.backup.repository.backend import BackupFailed
lazy from garage_lite.core.disk.monitor import Disk

_BATCH_ROWS: Final = 512
_BUSY_SECONDS: Final = 600.0
"""How long a write waits for that of another job."""
_DISK_ERRORS: Final = ("SQLITE_FULL", "SQLITE_IOERR", "SQLITE_CANTOPEN", "SQLITE_READONLY")
_DAMAGE_ERRORS: Final = ("SQLITE_CORRUPT", "SQLITE_NOTADB")
"""An extended result code adds a suffix to one of these names."""


class ScratchFailed(BackupFailed):
    """SQLite could not use its files."""

    def __init__(self, cause: str = "", is_damage: bool = False) -> None:
        super().__init__(
            said(
                t"The temporary file of the backup can't be written ({cause}). Free some space in"
                t" /var/tmp, or set TMPDIR to another folder."
            )
        )
        self.cause, self.is_damage = cause, is_damage


class Scratch:
    """All methods raise ScratchFailed once a file could not be used.

    Without a journal the tables are undefined after that, and pruning must not act on them.
    """

    def __init__(self, db: sqlite3.Connection, run: InThread, disk: Disk | None = None) -> None:
        self.db = db
        """Use it only in a function that `run` or `write` calls."""
        self.failure: ScratchFailed | None = None
        self.is_busy = False
        self._run, self._disk = run, disk
        self._numbers = itertools.count()

    def run[T](self, function: Callable[..., T], *arguments: Any) -> Awaitable[T]:
        """Call a function in the database's one thread. It may read the cache."""
        return self._run(self._call, "BEGIN", function, arguments)

    def write[T](self, function: Callable[..., T], *arguments: Any) -> Awaitable[T]:
        """Like `run`, for a function that changes the cache. It does so entirely or not at all."""
        return self._run(self._call, "BEGIN IMMEDIATE", function, arguments)

    def configure[T](self, function: Callable[..., T], *arguments: Any) -> Awaitable[T]:
        """Like `run`, but outside a transaction."""
        return self._run(self._call, "", function, arguments)

    def _call[T](self, begin: str, function: Callable[..., T], arguments: Sequence[Any]) -> T:
        db = self.db
        if self._disk is not None and self._disk.state is DiskState.EMPTIED:
            self.failure = ScratchFailed("its disk has been emptied")
        if self.failure is None:
            try:
                self.is_busy = True
                db.execute(begin)
                try:
                    result = function(*arguments)
                except BaseException:
                    (db.commit if begin == "BEGIN" else db.rollback)()
                    raise
                db.commit()
                return result
            except db.DatabaseError as error:
                name = getattr(error, "sqlite_errorname", "")
                if not name.startswith((*_DISK_ERRORS, *_DAMAGE_ERRORS)):
                    raise
                self.failure = ScratchFailed(str(error), name.startswith(_DAMAGE_ERRORS))
            finally:
                self.is_busy = False
        raise ScratchFailed(self.failure.cause, self.failure.is_damage)

    def query(self, statement: str, *values: Any) -> Awaitable[list[Any]]:
        """Run one statement, which may change the cache."""
        return self.run(lambda: self.db.execute(statement, values).fetchall())

    async def for_each(self, statement: str, values: Iterable[Sequence[Any]]) -> None:
        await self.run(lambda: self.db.executemany(statement, values).close())

    async def batches(self, statement: str, *values: Any) -> AsyncIterator[list[Any]]:
        """Yield the rows of a query, as they were when it began. They are copied to a table."""
        table, last = f"result_{next(self._numbers)}", 0
        await self.query(f"CREATE TABLE {table} AS {statement}", *values)
        page = f"SELECT * FROM {table} WHERE _rowid_ > ? ORDER BY _rowid_ LIMIT {_BATCH_ROWS}"
        while rows := await self.query(page, last):
            yield rows
            last += len(rows)
        await self.query(f"DROP TABLE {table}")


@contextlib.asynccontextmanager
async def open_scratch(disk: Disk | None = None) -> AsyncIterator[Scratch]:
    """Raises BackupFailed if Python lacks SQLite. Lists in memory would exceed a node's budget.

    The calls fail once `disk` is not responding, or has been emptied and is to be unplugged.
    """
    sqlite = optional.sqlite()
    if sqlite is None:
        raise BackupFailed(
            "Backups need Python's sqlite3 module, and this Python was built without it. Install"
            " libsqlite3-dev and build it again, or use another Python."
        )
    async with threads(1, disk) as (run, stack):
        db = sqlite.connect(
            "", timeout=_BUSY_SECONDS, isolation_level=None, check_same_thread=False, uri=True
        )
        stack.callback(db.close)
        db.execute("PRAGMA journal_mode = OFF")
        db.execute("PRAGMA secure_delete = OFF")
        db.execute(f"PRAGMA cache_size = -{BACKUP_SCRATCH_BYTES // KIB}")
        db.execute(f"PRAGMA soft_heap_limit = {BACKUP_SQLITE_BYTES}")  # for the whole process
        scratch = Scratch(db, run, disk)
        try:
            yield scratch
        finally:
            if scratch.is_busy:  # A cancelled job does not wait for a long query.
                db.interrupt()
