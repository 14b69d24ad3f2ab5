"""Finds what a generation lacks before a restore, and selects the rows that are then restored.

Rows that only a lost row leads to are left out, because nothing could ever read or delete them. So
are the objects that an unfinished first backup had not sent: a client must not take them for
stored. Both are found by the id of the version, upload or part that a row belongs to:

    unsent   the ids that need a blob which a checkpoint lacks
    used     the ids that the rows restored so far lead to
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import BucketId
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import decode_part_list
from garage_lite.core.model.file_paths import key_text
from garage_lite.core.model.objects import LiveVersionFilter, ObjectVersion
from garage_lite.core.model.rowkeys import Table, bucket_of, table_of, timestamp_of
from garage_lite.core.table.catalog_check import CatalogCheck
from garage_lite.core.table.specs import SPECS
from garage_lite.core.text.message import said
from garage_lite.services.backup.contents import CATALOG_TABLES, TABLES, blobs_of
from garage_lite.services.backup.readers.new_store import AffectedObjects
from garage_lite.services.backup.readers.salvage import LostRows, readable_chunks
from garage_lite.services.backup.repository.backend import BackupDamaged
from garage_lite.services.backup.repository.blobs import Blobs
from garage_lite.services.backup.repository.root import Generation
from garage_lite.services.backup.repository.tables import Row, read_manifest

_FIRST: Final = (*CATALOG_TABLES, Table.OBJECT, Table.UPLOAD, Table.PART, Table.PART_LIST)
RESTORE_ORDER: Final = (*_FIRST, *(table for table in TABLES if table not in _FIRST))
"""Each table comes after those that lead to its rows."""
_BY_ID: Final = (Table.INLINE, Table.PART, Table.PAGE, Table.PART_LIST)
"""The tables whose keys begin with a bucket and an id."""


@dataclass(slots=True)
class Survey:
    is_conclusive: bool = True
    """Whether missing files and damaged metadata show here, and not only in a full check."""
    lost: list[LostRows] = field(default_factory=list)
    absent: int = 0
    """The blobs that no file lists, except those that the node had lost or had not sent."""
    first_absent: bytes = b""
    unsent: int = 0
    """The number of rows in the table `unsent`."""
    catalog: CatalogCheck = field(default_factory=CatalogCheck)
    buckets: set[BucketId] = field(default_factory=set)

    def describe_lost(self) -> Iterator[str]:
        for lost in self.lost:
            if table_of(lost.first) != Table.OBJECT:
                yield lost.describe()
                continue
            for bucket in sorted(self.buckets | {bucket_of(lost.first)}):
                if text := lost.describe_objects(bucket):
                    yield said(t"{self.catalog.name(bucket)}: {text:message}")

    def learn(self, rows: list[Row]) -> None:
        for key, value in rows:
            if isinstance(value, bytes) and (decode := SPECS[table_of(key)].decode):
                self.catalog.learn(key, decode(key, value))
            if table_of(key) == Table.BUCKET:
                self.buckets.add(bucket_of(key))


def _id_of(key: bytes) -> bytes:
    return bucket_of(key) + rowkeys.data_id_of(key)


def _parts_in(key: bytes, value: bytes) -> list[bytes]:
    """Return the ids of the parts in a row of PART or PART_LIST."""
    if table_of(key) == Table.PART_LIST:
        return [bucket_of(key) + part.data for part in decode_part_list(value)]
    decode = SPECS[Table.PART].decode
    assert decode is not None
    return [bucket_of(key) + decode(key, value).data]


async def survey(blobs: Blobs, generation: Generation) -> Survey:
    """Read all metadata of a generation of format 2. Raises BackupDamaged without its manifest."""
    found, db = Survey(), blobs.scratch.db
    tables = (await read_manifest(blobs, generation.manifest)).tables
    await blobs.need_nothing()
    await blobs.scratch.query("CREATE TABLE unsent (id PRIMARY KEY) WITHOUT ROWID")

    def is_sent(row: Row) -> bool:
        key, value = row
        if table_of(key) == Table.PART_LIST and isinstance(value, bytes):
            statement = "SELECT 1 FROM unsent WHERE id = ?"
            return not any(db.execute(statement, [id]).fetchone() for id in _parts_in(key, value))
        return all(map(blobs.has, blobs_of([row])))

    def note_unsent(rows: list[Row]) -> None:
        ids = [(_id_of(row[0]),) for row in rows if not is_sent(row)]
        found.unsent += db.executemany("INSERT OR IGNORE INTO unsent VALUES (?)", ids).rowcount

    for table in TABLES:
        async with contextlib.aclosing(readable_chunks(blobs, tables.get(table, ()))) as chunks:
            async for rows, lost in chunks:
                found.lost += [lost] if lost else []
                try:
                    if table in (Table.BUCKET, Table.ALIAS):
                        found.learn(rows)
                    elif not generation.is_checkpoint:
                        await blobs.need(await blobs.run(list, blobs_of(rows)))
                    elif table in _BY_ID:
                        await blobs.scratch.run(note_unsent, rows)
                except (StorageFailed, TypeError, LookupError) as error:
                    raise BackupDamaged("a generation's rows are not valid") from error
    async for absent in blobs.absent():
        found.first_absent = found.first_absent or absent[0][0]
        found.absent += len(absent)
    found.absent = max(0, found.absent - generation.lost_blocks)
    return found


class RowSelection:
    """Selects rows, which must come in RESTORE_ORDER, and names the objects that are affected."""

    def __init__(self, blobs: Blobs, found: Survey, report: AffectedObjects) -> None:
        self._scratch, self._db = blobs.scratch, blobs.scratch.db
        self._found, self._report = found, report
        self._lost = [each for each in found.lost if table_of(each.first) == Table.OBJECT]
        self._prefix, self._live = b"", LiveVersionFilter()
        self._has_current = self._lacks_newer = False

    async def select(self, rows: list[Row]) -> list[Row]:
        """Raises StorageFailed or OSError."""
        if not (self._found.lost or self._found.unsent):
            return rows
        await self._scratch.query("CREATE TABLE IF NOT EXISTS used (id PRIMARY KEY) WITHOUT ROWID")
        return await self._scratch.run(lambda: [row for row in rows if self._admit(*row)])

    def _is_in(self, table: str, id: bytes) -> bool:
        return bool(self._db.execute(f"SELECT 1 FROM {table} WHERE id = ?", [id]).fetchone())

    def _use(self, *ids: bytes) -> None:
        self._db.executemany("INSERT OR IGNORE INTO used VALUES (?)", zip(ids))

    def _admit(self, key: bytes, value: bytes | tuple[bytes, int]) -> bool:
        table = table_of(key)
        if table in _BY_ID and not self._is_in("used", _id_of(key)):
            return False
        if not isinstance(value, bytes):
            return True
        if table == Table.OBJECT:
            return self._admit_version(key, ObjectVersion.decode(timestamp_of(key), value))
        if table == Table.UPLOAD:
            self._use(bucket_of(key) + rowkeys.upload_id_of(key))
        elif table in (Table.PART, Table.PART_LIST):
            parts = _parts_in(key, value)
            if any(self._is_in("unsent", id) for id in parts):
                return False
            self._use(*parts)
        return True

    def _admit_version(self, key: bytes, version: ObjectVersion) -> bool:
        if rowkeys.object_prefix_of(key) != self._prefix:
            self._prefix, self._live = rowkeys.object_prefix_of(key), LiveVersionFilter()
            self._has_current = self._lacks_newer = False
        if not self._live.admit(version):  # The rows of one key may be those of two runs.
            return False
        id, is_current = bucket_of(key) + version.id, not self._has_current
        if self._is_in("unsent", id):
            is_newest = is_current and not self._lacks_newer
            self._report.add_unsent(self._name(key), None if is_newest else version.timestamp.text)
            self._lacks_newer = True
            return False
        self._use(id)
        self._has_current = True
        is_doubtful = self._lacks_newer or any(each.may_hide_newer(key) for each in self._lost)
        if is_current and is_doubtful and version.has_data:
            self._report.add_outdated(self._name(key))
        return True

    def _name(self, key: bytes) -> str:
        bucket = self._found.catalog.name(bucket_of(key))
        return f"{bucket}/{key_text(rowkeys.object_name_of(key))}"
