"""The cache of one backup: its index, its metadata, and small values that jobs keep between runs.

It is one SQLite file, which may be deleted or damaged at any time. Without a file, the same tables
are temporary. `index.py` says why a damaged index can't mislead a run. Every other value is sealed
with a key of the node, so a damaged one reads as missing, and a discarded disk reveals no row.

    state      small values, by name
    metadata   metadata blobs by their hash, and what is derived from one by a longer name
"""

from __future__ import annotations

import contextlib
import logging
import struct
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final
from urllib.parse import quote

from blake3 import blake3
from nacl.exceptions import CryptoError
from nacl.secret import SecretBox

from garage_lite.core.limits import BACKUP_CACHE_BYTES, KIB, MIB
from garage_lite.services.backup.repository.caches import (
    CacheFailed,
    CacheFile,
    Caches,
    Users,
    remove_cache,
)
from garage_lite.services.backup.repository.scratch import Scratch, ScratchFailed, open_scratch

log = logging.getLogger(__name__)

VERSION: Final = 2
"""Raise it when a table changes. A file with another number is replaced."""
GARBLED: Final = (TypeError, ValueError, LookupError, OverflowError, AttributeError, struct.error)
"""What a damaged row that SQLite has not noticed may cause."""
_SCHEMA: Final = (
    "CREATE TABLE cache.state (name PRIMARY KEY, value)",
    "CREATE TABLE cache.metadata (name PRIMARY KEY, value)",
)
_MARKS: Final = ("user_version", "application_id")
"""The fields of the header that hold VERSION and the checksum of the schema."""
_WAL_BYTES: Final = 4 * MIB


class Cache:
    """Every method may raise BackupFailed."""

    def __init__(self, scratch: Scratch, key: bytes) -> None:
        self.scratch, self._key = scratch, key
        self.users = Users()
        self.path: Path | None = None
        """None if the cache ends with this job."""
        self.is_new = True
        """Whether this job has created it. Other jobs then wait for `publish`."""
        self._is_building = False

    def damaged(self, cause: str) -> ScratchFailed:
        """Stop using the cache, and return the error to raise. The file is removed at the end."""
        self.scratch.failure = ScratchFailed(cause, is_damage=True)
        return ScratchFailed(cause, is_damage=True)

    # --- values

    def _box_key(self, name: bytes) -> bytes:
        return blake3(name, key=self._key).digest()

    def _get(self, table: str, name: bytes) -> bytes | None:
        statement = f"SELECT CAST(value AS BLOB) FROM {table} WHERE name = ?"
        if (row := self.scratch.db.execute(statement, [name]).fetchone()) is None:
            return None
        try:
            return SecretBox(self._box_key(name)).decrypt(row[0] or b"")
        except CryptoError:
            return None

    def _put(self, table: str, name: bytes, value: bytes | None) -> None:
        db, key = self.scratch.db, self._box_key(name)
        if value is None:
            db.execute(f"DELETE FROM {table} WHERE name = ?", [name])
            return
        nonce = blake3(value, key=key).digest(SecretBox.NONCE_SIZE)
        sealed = bytes(SecretBox(key).encrypt(value, nonce))
        db.execute(f"REPLACE INTO {table} VALUES (?, ?)", (name, sealed))

    async def get(self, name: str) -> bytes | None:
        return await self.scratch.run(self._get, "state", name.encode())

    async def put(self, name: str, value: bytes | None) -> None:
        """None removes the value. After a power cut, an earlier value may be back."""
        await self.scratch.write(self._put, "state", name.encode(), value)

    async def get_metadata(self, name: bytes) -> bytes | None:
        return await self.scratch.run(self._get, "metadata", name)

    async def put_metadata(self, name: bytes, value: bytes) -> None:
        """`name` begins with the hash of a blob, and the value is kept while that is needed."""
        await self.scratch.write(self._put, "metadata", name, value)

    async def remove_unneeded(self) -> None:
        """Remove the metadata whose blob is not in the table `needed`."""
        await self.scratch.query(
            "DELETE FROM metadata WHERE name IN (SELECT name FROM metadata WHERE NOT EXISTS"
            " (SELECT 1 FROM needed WHERE blob = substr(name, 1, 32)))"
        )

    # --- the file

    async def attach(self, file: CacheFile | None, users: Users) -> None:
        """Use this file, or a temporary one if there is none or another process has it."""
        await users.building.acquire()
        self.users, self._is_building = users, True
        await self.scratch.configure(self._attach, file)
        if self.path is None or not self.is_new:
            self.release()
        if self.path is None:
            self.users = Users()
        elif self.is_new:
            users.writers.clear()  # They have the file that this one replaces.

    def _attach(self, file: CacheFile | None) -> None:
        db = self.scratch.db
        # The setting holds for the whole process. Sorting writes there too.
        folder = "" if file is None else str(file.folder)
        if (db.execute("PRAGMA temp_store_directory").fetchone() or [""])[0] != folder:
            with contextlib.suppress(db.OperationalError, UnicodeError):  # TMPDIR is used then
                db.execute("PRAGMA temp_store_directory = '{}'".format(folder.replace("'", "''")))
        if file is not None and file.name is not None:
            self.path = file.folder / file.name
            if not self._attach_file(self.path):
                self.path = None
        if self.path is None:
            db.execute("ATTACH '' AS cache")
        db.execute(f"PRAGMA cache.cache_size = -{BACKUP_CACHE_BYTES // KIB}")
        db.execute("PRAGMA cache.secure_delete = OFF")
        if self.is_new:
            db.execute("PRAGMA cache.journal_mode = OFF")
            db.execute("PRAGMA cache.synchronous = OFF")
            for statement in _SCHEMA:
                db.execute(statement)
        else:
            self._log_changes()

    def _attach_file(self, path: Path) -> bool:
        """Return False if another process uses the file."""
        db = self.scratch.db
        # This VFS maps no file into memory, so an unplugged disk can't crash the process.
        address = f"file:{quote(bytes(path))}?vfs=unix-excl"
        ((waiting_ms,),) = db.execute("PRAGMA busy_timeout").fetchall()
        db.execute("PRAGMA busy_timeout = 1000")
        try:
            db.execute("ATTACH ? AS cache", [address])
            marks = [db.execute(f"PRAGMA cache.{name}").fetchall() for name in _MARKS]
            if marks == [[(VERSION,)], [(self._schema_checksum(),)]]:
                self.is_new = False
                return True
            db.execute("DETACH cache")
        except (db.DatabaseError, UnicodeError) as error:
            if getattr(error, "sqlite_errorname", "").startswith("SQLITE_BUSY"):
                return False
            log.warning("The cache %s can't be opened, and is rebuilt: %s", path, error)
            with contextlib.suppress(db.OperationalError):  # It may not be attached.
                db.execute("DETACH cache")
        finally:
            db.execute(f"PRAGMA busy_timeout = {waiting_ms}")
        try:
            remove_cache(path)
        except OSError as error:
            raise ScratchFailed(error.strerror or str(error)) from error
        db.execute("ATTACH ? AS cache", [address])
        return True

    def _schema_checksum(self) -> int:
        """SQLite does not notice a damaged name in the schema, until a statement needs it."""
        rows = self.scratch.db.execute("SELECT CAST(sql AS BLOB) FROM cache.sqlite_master")
        return int.from_bytes(blake3(repr(rows.fetchall()).encode()).digest(4), signed=True)

    def _log_changes(self) -> None:
        for setting in ("synchronous = NORMAL", f"journal_size_limit = {_WAL_BYTES}"):
            self.scratch.db.execute(f"PRAGMA cache.{setting}").fetchall()

    async def publish(self) -> None:
        """Let other jobs use a new cache. It has had no journal so far, which halves the writes."""

        def publish() -> None:
            self._log_changes()
            self.scratch.db.execute("PRAGMA cache.journal_mode = WAL").fetchall()
            self.scratch.db.execute(f"PRAGMA cache.application_id = {self._schema_checksum()}")
            self.scratch.db.execute(f"PRAGMA cache.user_version = {VERSION}")

        if self._is_building:
            await self.scratch.configure(publish)
            self.release()

    def release(self) -> None:
        if self._is_building:
            self._is_building = False
            self.users.building.release()


@contextlib.asynccontextmanager
async def open_cache(caches: Caches | None, address: str, backup: bytes) -> AsyncIterator[Cache]:
    """Provide the cache of the backup with this keyed hash of its id.

    If it turns out damaged or its disk fails, it is removed and CacheFailed is raised.
    """
    file = None if caches is None else await caches.choose(address, backup)
    if caches is None or file is None:
        async with open_scratch() as scratch:
            cache = Cache(scratch, bytes(32))
            await cache.attach(None, Users())
            yield cache
        return
    async with open_scratch(file.place.disk) as scratch:
        cache = Cache(scratch, caches.key)
        try:
            await cache.attach(file, caches.users(file.name or ""))
            yield cache
        except Exception as error:
            if isinstance(error, ScratchFailed) or scratch.failure is not None:
                failure = scratch.failure or error
                assert isinstance(failure, ScratchFailed)
                if cache.is_new or not failure.is_damage:
                    caches.avoid(file.place)
                message = f"The backup's cache in {file.folder} was given up: {failure.cause}."
                log.warning("%s", message)
                raise CacheFailed(message) from error
            raise
        finally:
            cache.release()
            if scratch.failure is not None and cache.path is not None:
                await caches.remove(file)
