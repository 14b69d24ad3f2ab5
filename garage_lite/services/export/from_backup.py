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
from garage_lite.core.model.rowkeys import Table, after_prefix, in_bucket
from garage_lite.core.store.keyring.key_file import decode_key_file
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.services.backup.format1 import extract_metadata
from garage_lite.services.backup.generations import settings_of
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.opening import Repository
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.backup.repository.root import Generation
from garage_lite.services.backup.repository.scratch import Scratch, open_scratch
from garage_lite.services.backup.repository.tables import Manifest, read_manifest, scan
from garage_lite.services.backup.settings import saved_files
from garage_lite.services.export.exporter import in_thread
from garage_lite.services.export.offline import Rows, StoredSource, find_bucket
from garage_lite.services.export.source import ExportFailed, Unreadable

_BUCKET_TABLES: Final = (Table.OBJECT, Table.INLINE, Table.PAGE, Table.PART_LIST)
_BATCH_ROWS: Final = 256
_WHERE: Final = "in this backup"


class _CopiedRows:
    """`Rows` in a database. An external value reads as empty; see `blob_of`."""

    losses: Sequence[str] = ()
    notes: Sequence[str] = ()

    def __init__(self, scratch: Scratch) -> None:
        """Once the rows are copied, one thread at a time may call the blocking methods."""
        self._scratch, self._db = scratch, scratch.db

    async def copy(
        self, repository: Repository, manifest: Manifest, table: Table, prefix: bytes
    ) -> None:
        await self._scratch.query(
            "CREATE TABLE IF NOT EXISTS rows (key PRIMARY KEY, value, blob) WITHOUT ROWID"
        )
        batches = scan(
            repository.blobs, manifest.tables.get(table, ()), prefix, after_prefix(prefix)
        )
        async with contextlib.aclosing(batches):
            async for rows in batches:
                await self._scratch.for_each(
                    "INSERT OR REPLACE INTO rows VALUES (?, ?, ?)",
                    ((k, v, None) if isinstance(v, bytes) else (k, b"", v[0]) for k, v in rows),
                )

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
        self, repository: Repository, rows: Rows, bucket: BucketId, keys: ClusterKeys
    ) -> None:
        super().__init__(rows, bucket, keys)
        self._repository = repository

    def _locate(self, block: BlockHash) -> tuple[BlockHash]:
        return (block,)

    def _inline(self, row: bytes) -> bytes | tuple[BlockHash] | None:
        blob = self._rows.blob_of(row) if isinstance(self._rows, _CopiedRows) else None
        return self._rows.get(row) if blob is None else (BlockHash(blob),)

    async def _read_block(self, place: tuple[BlockHash]) -> bytes:
        repository, (block,) = self._repository, place
        if (content := (await repository.blobs.find(block)).content) is not None:
            return content
        if (stored := await repository.read_block(block)) is None:
            raise Unreadable(await repository.blobs.describe_damage(block))
        return await in_thread(plain_content, block, stored)


@contextlib.asynccontextmanager
async def backup_source(
    host: Host, repository: Repository, generation: Generation, name: str, keys: ClusterKeys
) -> AsyncIterator[BackupExportSource]:
    """Find a bucket as `find_bucket` does. The backup's cluster keys are added to `keys`.

    Raises ExportFailed or GarageLiteError.
    """
    async with contextlib.AsyncExitStack() as stack:
        rows: Rows
        try:
            saved = saved_files(await settings_of(repository, generation))
            if generation.format1 is None:
                rows = _CopiedRows(await stack.enter_async_context(open_scratch()))
                bucket = await _copy_bucket(repository, generation, rows, name)
            else:
                rows = await _extracted_rows(host, repository, generation, stack)
                bucket = await in_thread(find_bucket, rows, name, _WHERE)
        except BackupDamaged as error:
            raise ExportFailed(
                f"this generation of the backup is damaged: {error.message}. Choose an earlier one"
                " with --to."
            ) from error
        if CLUSTER_KEYS_NAME in saved:
            keys.add(decode_key_file(saved[CLUSTER_KEYS_NAME], "the backup").keys.secrets())
        source = await in_thread(BackupExportSource, repository, rows, bucket, keys)
        facts = source.bucket
        if facts.settings is not None and is_guest_bucket(facts.settings):
            raise ExportFailed(f"{name} holds a friend's backup, which backups leave out.")
        facts.damage += [f"The backup is incomplete. {each}." for each in generation.problems[:1]]
        yield source


async def _copy_bucket(
    repository: Repository, generation: Generation, rows: _CopiedRows, name: str
) -> BucketId:
    manifest = await read_manifest(repository.blobs, generation.manifest)
    for table in (Table.BUCKET, Table.ALIAS):
        await rows.copy(repository, manifest, table, bytes((table,)))
    bucket = await in_thread(find_bucket, rows, name, _WHERE)
    for table in _BUCKET_TABLES:
        await rows.copy(repository, manifest, table, in_bucket(table, bucket))
    return bucket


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
