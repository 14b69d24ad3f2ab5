"""A temporary database for the lists of a backup, which are too long to keep in memory.

It is one of SQLite's private temporary databases: it is written to disk only when it outgrows its
cache, its file has no name, and it ends with the connection. Nothing durable depends on it.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, Final, TypeVar

from garage_lite.core import optional
from garage_lite.core.limits import BACKUP_SCRATCH_BYTES, KIB
from garage_lite.services.backup.host import InThread, threads
from garage_lite.services.backup.repository.backend import BackupFailed

if TYPE_CHECKING:
    import sqlite3

T = TypeVar("T")
_BATCH_ROWS: Final = 512
_DISK_ERRORS: Final = ("SQLITE_FULL", "SQLITE_IOERR", "SQLITE_CANTOPEN", "SQLITE_CORRUPT")
"""An extended result code adds a suffix to one of these names."""


class Scratch:
    """All methods raise BackupFailed once the temporary file could not be written.

    Without a journal the tables are undefined after that, and pruning must not act on them.
    """

    def __init__(self, db: sqlite3.Connection, run: InThread) -> None:
        self.db = db
        """Use it only in a function that `run` calls."""
        self._run = run
        self._failure: str | None = None

    def run(self, function: Callable[..., T], *arguments: Any) -> Awaitable[T]:
        """Call a function in the database's one thread."""
        return self._run(self._call, function, arguments)

    def _call(self, function: Callable[..., T], arguments: Sequence[Any]) -> T:
        if self._failure is None:
            try:
                return function(*arguments)
            except self.db.DatabaseError as error:
                if not getattr(error, "sqlite_errorname", "").startswith(_DISK_ERRORS):
                    raise
                self._failure = str(error)
        raise BackupFailed(
            f"The temporary file of the backup can't be written ({self._failure}). Free some space"
            " in /var/tmp, or set TMPDIR to another folder."
        )

    def query(self, statement: str, *values: Any) -> Awaitable[list[Any]]:
        return self.run(lambda: self.db.execute(statement, values).fetchall())

    async def for_each(self, statement: str, values: Iterable[Sequence[Any]]) -> None:
        await self.run(lambda: self.db.executemany(statement, values).close())

    async def batches(self, statement: str, *values: Any) -> AsyncIterator[list[Any]]:
        """Yield the rows of a query. The tables that it reads must not change meanwhile."""
        cursor = await self.run(self.db.execute, statement, values)
        while rows := await self.run(cursor.fetchmany, _BATCH_ROWS):
            yield rows


@contextlib.asynccontextmanager
async def open_scratch() -> AsyncIterator[Scratch]:
    """Raises BackupFailed if Python lacks SQLite. Lists in memory would exceed a node's budget."""
    sqlite = optional.sqlite()
    if sqlite is None:
        raise BackupFailed(
            "Backups need Python's sqlite3 module, and this Python was built without it. Install"
            " libsqlite3-dev and build it again, or use another Python."
        )
    async with threads(1) as (run, stack):
        db = sqlite.connect("", isolation_level=None, check_same_thread=False)
        stack.callback(db.close)
        db.execute("PRAGMA journal_mode = OFF")
        db.execute(f"PRAGMA cache_size = -{BACKUP_SCRATCH_BYTES // KIB}")
        # One open transaction, so that pages are written only when the cache is full.
        db.execute("BEGIN")
        yield Scratch(db, run)
