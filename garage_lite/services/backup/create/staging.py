"""Collects the rows of a source in the scratch database, and finds those that a generation keeps.

    named     versions and uploads; `resolve` deletes those that are not live
    content   inline data, parts, part lists and pages, with the number of their live users
    plain     the rows of all other tables
    lacking   the external values that are still to be written
    uses      one row for each time that a block gained or lost a user
    broken    the objects that lack content or their newest version, by their `object_prefix`
    unchanged the broken objects that were the same when they were read again

The unit of work is an object: all versions and uploads of one key. No two objects share a row, so
an object can be removed and read again without touching another.

Every method blocks, and runs in the scratch database's thread.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby
from typing import Any, Final
lazy import sqlite3

from blake3 import blake3

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import BucketId, DataId
from garage_lite.core.limits import KIB
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import ENCRYPTION_OVERHEAD, decode_page, decode_part_list
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.guests import is_guest_bucket
from garage_lite.core.model.objects import LiveVersionFilter, ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import Table, after_prefix, bucket_of, table_of, with_table
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState
from garage_lite.core.table.catalog_check import CatalogCheck
from garage_lite.core.table.specs import EMPTY_IS_REMOVED, SPECS, bloom_prefix_of
from garage_lite.services.backup.contents import is_external
from garage_lite.services.backup.repository.blobs import stored_form
from garage_lite.services.backup.repository.tables import Row

_ROWS_PER_STEP: Final = 512
_VALUE_BYTES_PER_STEP: Final = 512 * KIB
_NAMED_TABLES: Final = (Table.OBJECT, Table.UPLOAD)
_CONTENT_TABLES: Final = (Table.INLINE, Table.PART, Table.PAGE, Table.PART_LIST)
MALFORMED: Final = (StorageFailed, ValueError, TypeError, LookupError)
_ROW: Final = "(key PRIMARY KEY, value, size, users DEFAULT {}) WITHOUT ROWID"
"""`size` is null unless `value` is the hash of an external value."""
_SCHEMA: Final = {
    "named": _ROW.format(1),
    "content": _ROW.format(0),
    "plain": _ROW.format(1),
    "lacking": "(blob UNIQUE, key, compressed, data)",
    "owners": "(row, rank INTEGER)",
    "used": "(change, key)",
    "uses": "(block, size, clock, change)",
    "broken": "(name PRIMARY KEY, problem) WITHOUT ROWID",
    "unchanged": "(name PRIMARY KEY) WITHOUT ROWID",
}
USED_BLOCKS: Final = (
    "SELECT block, size, min(clock) AS clock, min(rowid) AS number FROM uses"
    " GROUP BY block HAVING sum(change) > 0"
)
"""Each block of a live version once. `clock` and `number` give the order of their uploads."""
LACKING_VALUES: Final = (
    "SELECT rowid FROM lacking ORDER BY (SELECT rank FROM owners WHERE row = key), rowid"
)
_BLOCK_MISSING: Final = ""
"""The problem of an object whose rows are complete."""
ALL_OBJECTS: Final = bytes((Table.OBJECT,))
NO_OBJECT: Final = blake3().digest()
"""The `identity` of a key that has neither a version nor an upload."""


def _place_of(table: int) -> str:
    return "named" if table in _NAMED_TABLES else "content" if table in _CONTENT_TABLES else "plain"


class Staging:
    """The rows of one run. Stage the catalog first, and call `learn_catalog`."""

    def __init__(
        self,
        db: sqlite3.Connection,
        has_blob: Callable[[bytes], bool],
        left_out: Iterable[BucketId] = (),
    ) -> None:
        """This discards the rows of an earlier `Staging` of the database."""
        self._db, self._has_blob = db, has_blob
        for table, columns in _SCHEMA.items():
            db.execute(f"DROP TABLE IF EXISTS {table}")
            db.execute(f"CREATE TABLE {table} {columns}")
        self.lacking_bytes = 0
        self._has_owners = False
        self.buckets: set[BucketId] = set()
        """The buckets that are not deleted."""
        self.left_out = set(left_out)
        """The buckets whose contents are not backed up."""
        self.objects = self.object_bytes = self.malformed_rows = 0
        self._catalog = CatalogCheck()

    def learn_catalog(self) -> None:
        self._catalog = CatalogCheck()
        for table in (Table.BUCKET, Table.ALIAS):
            decode = SPECS[table].decode
            assert decode is not None
            for key, value, _ in self._rows("plain", bytes((table,))):
                self._catalog.learn(key, row := decode(key, value))
                if isinstance(row, Bucket):
                    (self.buckets.discard if row.deleted else self.buckets.add)(row.id)
                    if row.deleted or is_guest_bucket(row):
                        self.left_out.add(row.id)

    def add(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        """Stage rows. The external values that the backup lacks go to the table `lacking`."""
        by_table: dict[int, list[tuple[bytes, bytes, int | None]]] = {}
        for key, value in rows:
            if not self._is_wanted(key, value):
                continue
            size = None
            if is_external(key, value):
                blob = blake3(value).digest()
                if not self._has_blob(blob):
                    stored = stored_form(value)[1]
                    row = blob, key, stored.compressed, b"".join(stored.buffers)
                    self._db.execute("INSERT OR IGNORE INTO lacking VALUES (?, ?, ?, ?)", row)
                    self.lacking_bytes += stored.size
                value, size = blob, len(value)
            by_table.setdefault(table_of(key), []).append((key, value, size))
        for table, some in by_table.items():
            statement = f"REPLACE INTO {_place_of(table)} (key, value, size) VALUES (?, ?, ?)"
            self._db.executemany(statement, some)

    def rank_inline_rows(self) -> Iterator[None]:
        """Fill the table `owners` once, with the place of each inline row's version among all.

        Inline rows are ordered by random ids, but neighbouring objects are restored together.
        """
        if self._has_owners:
            return
        self._has_owners, db = True, self._db
        for rank, (key, _, _) in enumerate(self._rows("named", ALL_OBJECTS)):
            with contextlib.suppress(*MALFORMED):  # `resolve` counts it.
                row = rowkeys.inline_row(bucket_of(key), rowkeys.timestamp_of(key).id)
                db.execute("INSERT INTO owners VALUES (?, ?)", (row, rank))
            if rank % (8 * _ROWS_PER_STEP) == _ROWS_PER_STEP:
                yield
        db.execute("CREATE INDEX owners_by_row ON owners (row, rank)")

    def lacking_values(self, numbers: Sequence[tuple[int]]) -> list[tuple[bytes, StoredBlock]]:
        """Return the first few of these rows of `lacking`."""
        found, size = [], 0
        for number in numbers:
            statement = "SELECT blob, compressed, data FROM lacking WHERE rowid = ?"
            ((blob, is_compressed, data),) = self._db.execute(statement, number)
            found.append((blob, StoredBlock(bool(is_compressed), [data])))
            if (size := size + len(data)) >= _VALUE_BYTES_PER_STEP:
                break
        return found

    def _is_wanted(self, key: bytes, value: bytes) -> bool:
        table = table_of(key)
        if Table.OBJECT <= table <= Table.K2V_ITEM and bucket_of(key) in self.left_out:
            return table == Table.BUCKET_STATE and bucket_of(key) in self.buckets
        if not value and table in EMPTY_IS_REMOVED:
            return False
        # The rows of objects are decoded when they are resolved.
        decode = SPECS[table].decode
        if decode is None or table in _NAMED_TABLES or table in _CONTENT_TABLES:
            return True
        try:
            row = decode(key, value)
        except MALFORMED:
            self.malformed_rows += 1
            return False
        return table != Table.K2V_ITEM or not row.deleted

    def _rows(self, place: str, prefix: bytes) -> Iterator[tuple[bytes, bytes, int | None]]:
        """Yield the rows with a prefix. The table may change between any two of them."""
        statement = (
            f"SELECT key, value, size FROM {place} WHERE key >= ? AND key < ? ORDER BY key"
            f" LIMIT {_ROWS_PER_STEP}"
        )
        start, end = prefix, after_prefix(prefix)
        while True:
            rows = self._db.execute(statement, (start, end)).fetchall()
            yield from rows
            if len(rows) < _ROWS_PER_STEP:
                return
            start = rows[-1][0] + b"\x00"

    def _delete(self, place: str, column: str, prefix: bytes) -> None:
        statement = f"DELETE FROM {place} WHERE {column} >= ? AND {column} < ?"
        self._db.execute(statement, (prefix, after_prefix(prefix)))

    # --- objects

    def resolve(self, prefix: bytes, change: int, *, check_blocks: bool = False) -> Iterator[None]:
        """Add `change` to the users of all that the objects with this prefix lead to, and record
        the broken ones. Yield now and then, so that the caller can be cancelled."""
        walk = _Walk(self._db, self._rows, change, self._has_blob if check_blocks else None)
        for table in _NAMED_TABLES:
            visit = walk.version if table == Table.OBJECT else walk.upload
            for count, (key, value, _) in enumerate(self._rows("named", with_table(table, prefix))):
                try:
                    is_live = visit(key, value)
                except MALFORMED:
                    is_live = False
                    self.malformed_rows += 1
                if not is_live:
                    self._db.execute("DELETE FROM named WHERE key = ?", (key,))
                if count % _ROWS_PER_STEP == _ROWS_PER_STEP - 1:
                    walk.save()
                    yield
        walk.save()
        # In key order, because the content of a million objects does not fit in the page cache.
        self._db.execute(
            "INSERT INTO content (key, users) SELECT key, sum(change) FROM used GROUP BY key"
            " ORDER BY key ON CONFLICT (key) DO UPDATE SET users = users + excluded.users"
        )
        self._db.execute("DELETE FROM used")
        self.objects += change * walk.objects
        self.object_bytes += change * walk.object_bytes

    def remove(self, prefix: bytes) -> Iterator[None]:
        """Remove the resolved objects with this prefix."""
        yield from self.resolve(prefix, -1)
        for table in _NAMED_TABLES:
            self._delete("named", "key", with_table(table, prefix))
        self._delete("broken", "name", prefix)

    def remove_bucket(self, bucket: BucketId) -> Iterator[None]:
        yield from self.remove(rowkeys.in_bucket(Table.OBJECT, bucket))
        statement = "DELETE FROM plain WHERE key >= ? AND key < ? AND substr(key, 3, 32) = ?"
        first = Table.K2V_ITEM if bucket in self.buckets else Table.BUCKET_STATE
        self._db.execute(statement, (bytes((first,)), bytes((Table.K2V_ITEM + 1,)), bucket))

    def notice_new_versions(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        """Record as broken each object whose current version is among these rows, has data, and is
        not staged."""
        db = self._db
        for name, versions in groupby(rows, lambda row: rowkeys.object_prefix_of(row[0])):
            key = None if bucket_of(name) in self.left_out else _current_with_data(versions)
            if key and not db.execute("SELECT 1 FROM named WHERE key = ?", (key,)).fetchone():
                db.execute("DELETE FROM unchanged WHERE name = ?", (name,))
                db.execute("INSERT OR IGNORE INTO broken VALUES (?, ?)", (name, _BLOCK_MISSING))

    def identity(self, name: bytes) -> bytes:
        """Return a digest that changes when an object gains or loses a version, upload or part."""
        digest = blake3()
        for table in _NAMED_TABLES:
            for key, _, _ in self._rows("named", with_table(table, name)):
                digest.update(key)
                if table == Table.UPLOAD:
                    for part, _, _ in self._rows("content", _parts_prefix(key)):
                        digest.update(part)
        return digest.digest()

    def incomplete_content(self, name: bytes) -> list[bytes]:
        """Return the prefixes of the inline data, part lists and pages that an object's staged rows
        lead to, as far as they are incomplete."""
        walk = _Walk(self._db, self._rows, 0, None)
        for table, visit in ((Table.OBJECT, walk.version), (Table.UPLOAD, walk.upload)):
            for key, value, _ in self._rows("named", with_table(table, name)):
                visit(key, value)
        return list(walk.incomplete)

    def describe(self, name: bytes) -> str:
        key = rowkeys.object_name_of_prefix(name).decode("utf-8", "backslashreplace")
        return f"{self._catalog.name(bucket_of(name))}/{key}"

    # --- the result

    def rows_from(self, table: int, start: bytes, all_rows: bool = False) -> list[Row]:
        """Return the next rows of the generation in a table, or none after the last.

        `all_rows` includes the content that no version uses, or that is not resolved yet.
        """
        statement = (
            f"SELECT key, value, size FROM {_place_of(table)}"
            f" WHERE key >= ? AND key < ? AND users >= ? ORDER BY key LIMIT {_ROWS_PER_STEP}"
        )
        rows = self._db.execute(statement, (start, bytes((table + 1,)), not all_rows))
        return [(key, value if size is None else (value, size)) for key, value, size in rows]

    def kept_bytes(self) -> int:
        total = "SELECT total(length(key) + coalesce(size, length(value))) FROM {} WHERE users > 0"
        places = ("named", "content", "plain")
        return sum(int(self._db.execute(total.format(each)).fetchone()[0]) for each in places)


def _current_with_data(versions: Iterable[tuple[bytes, bytes]]) -> bytes | None:
    """Return the key of the current one of an object's rows, unless the object is deleted."""
    newer = LiveVersionFilter()
    for key, value in versions:
        with contextlib.suppress(*MALFORMED):  # `resolve` has counted it.
            version = ObjectVersion.decode(rowkeys.timestamp_of(key), value)
            if newer.admit(version):
                return key if version.has_data else None
    return None


def _parts_prefix(upload_key: bytes) -> bytes:
    return rowkeys.parts_prefix(bucket_of(upload_key), rowkeys.upload_id_of(upload_key))


class _Walk:
    """Follows versions and uploads, in key order, to their content."""

    def __init__(
        self,
        db: sqlite3.Connection,
        rows: Callable[[str, bytes], Iterator[tuple[bytes, bytes, int | None]]],
        change: int,
        has_block: Callable[[bytes], bool] | None,
    ) -> None:
        self._db, self._rows, self._change, self._has_block = db, rows, change, has_block
        self.objects = self.object_bytes = 0
        self.incomplete: dict[bytes, None] = {}
        """The prefixes of the incomplete content, since the last `save`."""
        self._name = b""
        self._newer = LiveVersionFilter()
        self._is_first = True
        self._clock = 0
        self._used: list[tuple[int, bytes]] = []
        self._uses: list[tuple[bytes, int, int, int]] = []
        self._broken: dict[bytes, str] = {}

    def save(self) -> None:
        db = self._db
        db.executemany("INSERT INTO used VALUES (?, ?)", self._used)
        db.executemany("INSERT INTO uses VALUES (?, ?, ?, ?)", self._uses)
        db.executemany("INSERT OR IGNORE INTO broken VALUES (?, ?)", self._broken.items())
        self._used, self._uses, self._broken, self.incomplete = [], [], {}, {}

    def _use(self, key: bytes) -> None:
        if self._change:
            self._used.append((self._change, key))
            if len(self._used) + len(self._uses) > 8 * _ROWS_PER_STEP:  # a very large object
                self.save()

    def _lacks(self, prefix: bytes, problem: str) -> None:
        self.incomplete[prefix] = None
        self._broken.setdefault(self._name, problem)

    def version(self, key: bytes, value: bytes) -> bool:
        """Return whether the version is live."""
        name, bucket = rowkeys.object_prefix_of(key), bucket_of(key)
        if name != self._name:
            self._name, self._newer, self._is_first = name, LiveVersionFilter(), True
        version = ObjectVersion.decode(rowkeys.timestamp_of(key), value)
        if not self._newer.admit(version) or version.is_tombstone:
            return False
        self.objects += self._is_first and version.has_data
        self.object_bytes += version.size
        self._is_first, self._clock = False, version.timestamp.clock >> 1  # SQLite's are signed
        overhead = ENCRYPTION_OVERHEAD if version.meta.encryption else 0
        if version.kind is VersionKind.BLOCKS:
            self._data(bucket, DataId(version.id), version.size, overhead)
        elif version.kind is VersionKind.INLINE:
            row = rowkeys.inline_row(bucket, version.id)
            if self._db.execute("SELECT 1 FROM content WHERE key = ?", (row,)).fetchone():
                self._use(row)
            else:
                self._lacks(row, "its content is missing")
        elif version.kind is VersionKind.MULTIPART:
            prefix = rowkeys.part_lists_prefix(bucket, version.id, version.part_lists_name)
            absent = version.parts
            for _, parts in self._lists(prefix, decode_part_list):
                absent -= len(parts)
                for part in parts:
                    self._data(bucket, part.data, part.size, overhead)
            if absent > 0:
                self._lacks(prefix, f"{absent} of its {version.parts} parts are missing")
        return True

    def upload(self, key: bytes, value: bytes) -> bool:
        """Return whether the upload is open."""
        self._name, upload = with_table(Table.OBJECT, bloom_prefix_of(key)), Upload.decode(value)
        if upload.state is not UploadState.OPEN or self._has_version(rowkeys.upload_id_of(key)):
            return False
        overhead, number = ENCRYPTION_OVERHEAD if upload.meta.encryption else 0, None
        for row, encoded, _ in self._rows("content", _parts_prefix(key)):
            is_newest, number = rowkeys.part_number_of(row) != number, rowkeys.part_number_of(row)
            if is_newest and not (part := UploadPart.decode(encoded)).removed:
                self._use(row)
                self._clock = rowkeys.timestamp_of(row).clock >> 1
                self._data(bucket_of(key), part.data, part.size, overhead)
        return True

    def _has_version(self, upload: bytes) -> bool:
        """In a cluster, an upload may be completed after it was read."""
        versions = self._rows("named", self._name)
        return any(rowkeys.timestamp_of(key).id == upload for key, _, _ in versions)

    def _lists(
        self, prefix: bytes, decode: Callable[[bytes], list[Any]]
    ) -> Iterator[tuple[bytes, list[Any]]]:
        """Yield the pages or part lists with this prefix. A malformed one counts as missing."""
        for key, value, _ in self._rows("content", prefix):
            if len(key) != len(prefix) + rowkeys.END_OFFSET_BYTES:
                continue  # It belongs to another completion of the upload.
            try:
                entries = decode(value)
            except MALFORMED:
                continue
            self._use(key)
            yield key, entries

    def _data(self, bucket: BucketId, data: DataId, size: int, overhead: int) -> None:
        """`size` and the offsets count plaintext. Encryption has added `overhead` to each block."""
        prefix, end = rowkeys.pages_prefix(bucket, data), 0
        for key, blocks in self._lists(prefix, decode_page):
            start, end = end, rowkeys.end_of_page(key)
            if sum(block.size - overhead for block in blocks) != end - start:
                self._lacks(prefix, f"pages between its bytes {start} and {end} are missing")
            if self._change:
                self._uses += [(each.hash, each.size, self._clock, self._change) for each in blocks]
            if self._has_block and not all(self._has_block(block.hash) for block in blocks):
                self._broken.setdefault(self._name, _BLOCK_MISSING)
        if end < size:
            self._lacks(prefix, f"its list of blocks ends at byte {end}")


def upload_parts(rows: Sequence[tuple[bytes, bytes]]) -> list[bytes]:
    """Return the prefixes of the parts of the open ones among these uploads."""
    return [
        _parts_prefix(key) for key, value in rows if Upload.decode(value).state is UploadState.OPEN
    ]
