"""The export source that reads one generation of a backup. It needs no node.

The rows of an object lie in different chunks of the backup, in the order of random ids. The
bucket's rows are therefore first copied to a temporary database.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterator, Sequence
from typing import Final

from garage_lite.config.key_path import CLUSTER_KEYS_NAME
from garage_lite.core.block.format import plain_content
from garage_lite.core.disk.lsm.recovery import remove_snapshot
from garage_lite.core.disk.lsm.salvage import Gap, ReadableRows
from garage_lite.core.ids import BlockHash, BucketId
from garage_lite.core.model.guests import is_guest_bucket
from garage_lite.core.model.rowkeys import (
    KEY_END,
    Table,
    after_prefix,
    escape,
    in_bucket,
    table_of,
    timestamp_of,
)
from garage_lite.core.store.keyring.key_file import decode_key_file
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.services.backup.format1 import extract_metadata
from garage_lite.services.backup.generations import settings_of
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.opening import Repository
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.backup.repository.blobs import Blobs
from garage_lite.services.backup.repository.root import Generation
from garage_lite.services.backup.repository.scratch import Scratch, open_scratch
from garage_lite.services.backup.repository.tables import Chunk, Manifest, read_manifest, scan
from garage_lite.services.backup.settings import saved_files
from garage_lite.services.export.exporter import in_thread
from garage_lite.services.export.offline import Rows, StoredSource, find_bucket
from garage_lite.services.export.source import ExportFailed, Unreadable

_FEW_ROWS: Final = 8
"""For up to this many versions, only their own rows are copied instead of the whole bucket's."""
_BATCH_ROWS: Final = 256
WHERE: Final = "in this backup"


class CopiedRows:
    """`Rows` in a database. An external value reads as empty; see `blob_of`."""

    losses: Sequence[str] = ()
    notes: Sequence[str] = ()

    def __init__(self, scratch: Scratch, blobs: Blobs, manifest: Manifest) -> None:
        """While no rows are being copied, one thread at a time may call the blocking methods."""
        self._scratch, self._db = scratch, scratch.db
        self._blobs, self._manifest = blobs, manifest

    def chunks(self, table: int) -> Sequence[Chunk]:
        return self._manifest.tables.get(table, ())

    async def copy(self, prefix: bytes) -> None:
        """Copy the rows whose keys start with `prefix`."""
        await self._scratch.query(
            "CREATE TABLE IF NOT EXISTS rows (key PRIMARY KEY, value, blob) WITHOUT ROWID"
        )
        batches = scan(self._blobs, self.chunks(table_of(prefix)), prefix, after_prefix(prefix))
        async with contextlib.aclosing(batches):
            async for rows in batches:
                await self._scratch.for_each(
                    "INSERT OR REPLACE INTO rows VALUES (?, ?, ?)",
                    ((k, v, None) if isinstance(v, bytes) else (k, b"", v[0]) for k, v in rows),
                )

    async def copy_objects(self, bucket: BucketId, listed: bytes) -> None:
        """Copy the object rows that start with `listed`, and the rows that lead to their data."""
        await self.copy(listed)
        few = await self._rows_in(Table.OBJECT, _FEW_ROWS + 1)
        ids = [b""] if len(few) > _FEW_ROWS else [timestamp_of(key).id for key, _ in few]
        for table in (Table.INLINE, Table.PART_LIST):
            for each in ids:
                await self.copy(in_bucket(table, bucket) + each)
        if await self._rows_in(Table.PART_LIST, 1):  # Each part has an id of its own.
            ids = [b""]
        for each in ids:
            await self.copy(in_bucket(Table.PAGE, bucket) + each)

    async def _rows_in(self, table: Table, most: int) -> list[tuple[bytes, bytes]]:
        statement = "SELECT key, value FROM rows WHERE key >= ? AND key < ? LIMIT ?"
        return await self._scratch.query(statement, bytes((table,)), bytes((table + 1,)), most)

    def _field(self, name: str, key: bytes) -> bytes | None:
        found = self._db.execute(f"SELECT {name} FROM rows WHERE key = ?", [key]).fetchone()
        return found[0] if found else None

    def get(self, key: bytes) -> bytes | None:
        return self._field("value", key)

    def blob_of(self, key: bytes) -> bytes | None:
        return self._field("blob", key)

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[list[bytes], list[bytes]]]:
        statement = "SELECT key, value FROM rows WHERE key >= ? AND key < ? ORDER BY key LIMIT ?"
        while rows := self._db.execute(statement, (start, end, _BATCH_ROWS)).fetchall():
            yield [key for key, _ in rows], [value for _, value in rows]
            start = rows[-1][0] + b"\0"

    def gaps(self, start: bytes, end: bytes) -> list[Gap]:
        return []


class BackupExportSource(StoredSource[tuple[BlockHash]]):
    def __init__(
        self, repository: Repository, rows: Rows, bucket: BucketId, keys: ClusterKeys, listed: bytes
    ) -> None:
        super().__init__(rows, bucket, keys, listed)
        self._repository = repository

    def _locate(self, block: BlockHash) -> tuple[BlockHash]:
        return (block,)

    def _inline(self, row: bytes) -> bytes | tuple[BlockHash] | None:
        blob = self._rows.blob_of(row) if isinstance(self._rows, CopiedRows) else None
        return self._rows.get(row) if blob is None else (BlockHash(blob),)

    async def _read_block(self, place: tuple[BlockHash]) -> bytes:
        repository, (block,) = self._repository, place
        if (content := (await repository.blobs.find(block)).content) is not None:
            return content
        if (stored := await repository.read_block(block)) is None:
            raise Unreadable(await repository.blobs.describe_damage(block))
        return await in_thread(plain_content, block, stored)


@contextlib.asynccontextmanager
async def open_rows(repository: Repository, generation: Generation) -> AsyncIterator[Rows]:
    """Provide at least the buckets and their aliases. Raises ExportFailed or GarageLiteError."""
    async with contextlib.AsyncExitStack() as stack:
        if generation.format1 is not None:
            yield await _extracted_rows(repository.host, repository, generation, stack)
            return
        manifest = await read_manifest(repository.blobs, generation.manifest)
        scratch = await stack.enter_async_context(open_scratch())
        rows = CopiedRows(scratch, repository.blobs, manifest)
        for table in (Table.BUCKET, Table.ALIAS):
            await rows.copy(bytes((table,)))
        yield rows


@contextlib.asynccontextmanager
async def backup_source(
    repository: Repository,
    generation: Generation,
    name: str,
    keys: ClusterKeys,
    prefix: bytes = b"",
    is_one_key: bool = False,
) -> AsyncIterator[BackupExportSource]:
    """Provide the objects of a bucket whose keys start with `prefix`, or are equal to it.

    The backup's cluster keys are added to `keys`. Raises ExportFailed or GarageLiteError.
    """
    async with contextlib.AsyncExitStack() as stack:
        try:
            saved = saved_files(await settings_of(repository, generation))
            rows = await stack.enter_async_context(open_rows(repository, generation))
            bucket = await in_thread(find_bucket, rows, name, WHERE)
            listed = in_bucket(Table.OBJECT, bucket) + escape(prefix) + KEY_END * is_one_key
            if isinstance(rows, CopiedRows):
                await rows.copy_objects(bucket, listed)
        except BackupDamaged as error:
            raise ExportFailed(
                f"this generation of the backup is damaged: {error.message}. Choose an earlier one"
                " with --to."
            ) from error
        if CLUSTER_KEYS_NAME in saved:
            keys.add(decode_key_file(saved[CLUSTER_KEYS_NAME], "the backup").keys.secrets())
        source = await in_thread(BackupExportSource, repository, rows, bucket, keys, listed)
        facts = source.bucket
        if facts.settings is not None and is_guest_bucket(facts.settings):
            raise ExportFailed(f"{name} holds a friend's backup, which backups leave out.")
        facts.damage += [f"The backup is incomplete. {each}." for each in generation.problems[:1]]
        yield source


async def _extracted_rows(
    host: Host, repository: Repository, generation: Generation, stack: contextlib.AsyncExitStack
) -> ReadableRows:
    """Copy the metadata files of a generation of format 1 to a temporary directory."""
    parent = host.temporary_directory()
    directory = f"{parent}/garage-lite-export-{host.entropy.token(8).hex()}"
    try:
        await in_thread(host.files.make_directory, directory)
        stack.push_async_callback(in_thread, remove_snapshot, host.files, directory)
        await extract_metadata(repository, generation, host.files, directory)
    except OSError as error:
        raise ExportFailed(
            f"an older version made this backup. Reading it needs a copy of its metadata in"
            f" {parent}, which failed: {error.strerror}. Set TMPDIR to another folder."
        ) from error
    rows = await in_thread(ReadableRows, host.files, directory, SUFFIX_BYTES)
    stack.callback(rows.close)
    return rows
