"""The index of a backup in its cache: which files it has, and where each blob is.

    packs      each file below packs/ and indexes/. The id is the beginning of the name.
    contents   the table of contents of each pack whose kind is known
    entries    the same by blob, with the copies that are known to be damaged
    blobs      a view of the entries that can be relied on; a blob may be in several packs
    totals     a checksum of `packs`, and how often something was lost

A pack never changes and its name fixes its contents, so an entry can't become false. It counts only
while its pack is in `packs` and long enough, and every run makes that table equal to a new listing.
The ids are sparse, so an entry with a damaged id counts for no pack. A damaged cache can therefore
hide a blob, which is then sent again, but can't make one up. `audit` tells that from damage to the
backup. A pack of a wrong size is also a suspect, and only reading it shows which blobs are intact.

Remove a pack only with `remove`, which does not count as a loss.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Collection, Iterable, Sequence
from typing import Any, Final

from garage_lite.core.text.message import said
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.backend import Backend, BackupFailed
from garage_lite.services.backup.repository.cache import GARBLED, Cache
from garage_lite.services.backup.repository.keys import Keys
from garage_lite.services.backup.repository.pack import Kind

FILES_MAX: Final = 1 << 22
"""Ends a listing that would go on for ever. That many full packs hold 32 TiB."""
SUSPECT, DAMAGED = 1, 2
"""Values of `is_suspect`. A DAMAGED file has been read in full, so all its bad copies are known."""
_FILE_BYTES_MAX: Final = 1 << 40
_SHARE: Final = "(1 + {}.id % 1000000007)"
"""What a row of `packs` adds to the checksum."""
_SCHEMA: Final = (
    # `listed_in` is the id of an index file that lists the pack. In an index file's own row, it is
    # null until the file has been read.
    """CREATE TABLE cache.packs (
        id INTEGER PRIMARY KEY, name, kind, size, listed_in, is_suspect DEFAULT 0)""",
    "CREATE TABLE cache.contents (id INTEGER PRIMARY KEY, data)",
    """CREATE TABLE cache.entries (
        blob, pack INTEGER, offset, length, compressed, is_damaged DEFAULT 0,
        PRIMARY KEY (blob, pack)) WITHOUT ROWID""",
    """CREATE VIEW cache.blobs AS SELECT blob, pack, offset, length, compressed FROM entries
        WHERE NOT is_damaged
        AND EXISTS (SELECT 1 FROM packs WHERE id = pack AND offset + length <= size)""",
    "CREATE TABLE cache.totals AS SELECT 0 AS checksum, 0 AS losses",
    f"""CREATE TRIGGER cache.added AFTER INSERT ON packs
        BEGIN UPDATE totals SET checksum = checksum + {_SHARE.format("new")}; END""",
    f"""CREATE TRIGGER cache.removed AFTER DELETE ON packs
        BEGIN UPDATE totals SET checksum = checksum - {_SHARE.format("old")}; END""",
)
_PRIVATE_SCHEMA: Final = (
    """CREATE TABLE listing (id INTEGER, name, size, is_index, PRIMARY KEY (id, name, is_index))
        WITHOUT ROWID""",
    "CREATE TABLE written (id INTEGER PRIMARY KEY)",
    "CREATE TABLE found (id INTEGER, kind, size, listed_in, data)",
    "CREATE TABLE found_entries (blob, pack INTEGER, offset, length, compressed)",
)
_LISTED: Final = (
    "FROM listing l WHERE l.id = packs.id AND l.name = packs.name AND is_index = (kind IS 2)"
)
_ADD_FOUND: Final = (
    # Rows are inserted in key order. In any other, each of them would write a page.
    """INSERT OR IGNORE INTO contents SELECT id, data FROM
        (SELECT min(rowid) AS number FROM found WHERE data NOTNULL GROUP BY id ORDER BY id)
        CROSS JOIN found ON found.rowid = number""",
    """INSERT OR IGNORE INTO entries (blob, pack, offset, length, compressed)
        SELECT * FROM found_entries ORDER BY blob, pack""",
    """INSERT INTO packs (id, kind, size, listed_in)
        SELECT id, kind, size, listed_in FROM found
        WHERE EXISTS (SELECT 1 FROM packs WHERE packs.id = found.id) ORDER BY id
        ON CONFLICT (id) DO UPDATE SET
            is_suspect = is_suspect OR (kind IS NULL AND size != excluded.size),
            kind = excluded.kind, listed_in = coalesce(listed_in, excluded.listed_in)""",
    "DELETE FROM found",
    "DELETE FROM found_entries",
)


def id_of(name: bytes) -> int:
    return int.from_bytes(name[:8]) >> 4


class Index:
    """The methods that are not coroutines run in `scratch.run`, or in `scratch.write` if they
    change the index. All may raise BackupFailed."""

    def __init__(self, cache: Cache, keys: Keys) -> None:
        self._cache, self._keys = cache, keys
        self._scratch, self._db = cache.scratch, cache.scratch.db

    def create(self) -> None:
        for statement in (*_SCHEMA * self._cache.is_new, *_PRIVATE_SCHEMA):
            self._db.execute(statement)

    def stored_size(self, contents: bytes) -> int:
        return self._keys.stored_size(pack.padded_size(contents, self._keys.is_encrypting))

    # --- reading

    def has(self, blob: bytes) -> bool:
        return self._db.execute("SELECT 1 FROM blobs WHERE blob = ?", [blob]).fetchone() is not None

    def has_sound_copy(self, blob: bytes) -> bool:
        """Return whether a pack without known damage has the blob."""
        statement = "SELECT 1 FROM blobs JOIN packs ON id = pack WHERE blob = ? AND NOT is_suspect"
        return self._db.execute(statement, [blob]).fetchone() is not None

    def is_just_written(self, number: int) -> bool:
        """Return whether this job has written the pack."""
        return bool(self._db.execute("SELECT 1 FROM written WHERE id = ?", [number]).fetchone())

    def contents(self, number: int) -> tuple[bytes, bytes]:
        """Return a pack's name and its verified table of contents, which is empty if unknown."""
        name, kind, contents = self._db.execute(
            "SELECT name, kind, data FROM packs LEFT JOIN contents USING (id) WHERE id = ?",
            [number],
        ).fetchone()
        if kind in (None, Kind.INDEX) and contents is None:
            return name, b""
        if type(contents) is not bytes or (self._keys.name_of(contents), contents[0]) != (
            name,
            kind,
        ):
            raise self._cache.damaged("a table of contents is altered")
        return name, contents

    def losses(self) -> int:
        """Return a number that changes whenever a blob may have been lost."""
        return int(self._db.execute("SELECT losses FROM totals").fetchone()[0])

    def has_damaged_file(self) -> bool:
        """Return whether a file below indexes/ is known to be damaged."""
        return bool(
            self._db.execute("SELECT 1 FROM packs WHERE kind = 2 AND is_suspect").fetchone()
        )

    async def unread(self, kind: Kind | None) -> AsyncIterator[tuple[bytes, int]]:
        """Yield the name and size of each new index file, or of each pack of an unknown kind."""
        statement = "SELECT name, size FROM packs WHERE kind IS ? AND listed_in IS NULL"
        async for rows in self._scratch.batches(statement, kind):
            for row in rows:
                yield row

    # --- following the destination

    async def follow_listing(self, backend: Backend) -> None:
        """List the destination. Forget the files that it has lost, and add its new ones unread."""
        await self._scratch.query("DELETE FROM listing")
        for directory in (pack.PACKS, pack.INDEXES):
            count = 0
            async for files in backend.files(directory):
                count += max(len(files), 1)
                if count > FILES_MAX:
                    raise BackupFailed(
                        said(t"{backend.address} lists more files than a backup has.")
                    )
                await self._scratch.run(self._add_listed, directory, files)
        await self._scratch.write(self._apply_listing)

    def _add_listed(self, directory: str, files: Iterable[tuple[str, int]]) -> None:
        self._db.executemany(
            "INSERT OR IGNORE INTO listing VALUES (?, ?, ?, ?)",
            (
                (id_of(name), name, min(max(size, 0), _FILE_BYTES_MAX), directory == pack.INDEXES)
                for path, size in files
                if (name := pack.name_in(path)) and path.startswith(directory)
            ),
        )

    def _apply_listing(self) -> None:
        db = self._db
        self._check_totals()
        db.execute(
            f"CREATE TABLE lost AS SELECT id FROM packs WHERE NOT EXISTS (SELECT 1 {_LISTED})"
        )
        if db.execute("SELECT 1 FROM lost JOIN packs USING (id) WHERE kind < 2").fetchone():
            self._count_loss()
        self.remove(number for (number,) in db.execute("SELECT id FROM lost"))
        db.execute("DROP TABLE lost")
        size = f"(SELECT l.size {_LISTED})"
        resized = (
            f"UPDATE packs SET size = {size}, is_suspect = kind NOTNULL WHERE size IS NOT {size}"
        )
        if db.execute(resized).rowcount:
            self._count_loss()
        db.execute(
            "INSERT OR IGNORE INTO packs (id, name, kind, size)"
            " SELECT id, name, nullif(2 * is_index, 0), size FROM listing"
            " WHERE NOT EXISTS (SELECT 1 FROM packs WHERE packs.id = listing.id)"
        )
        db.execute("DELETE FROM listing")

    def _check_totals(self) -> None:
        checksum = f"SELECT coalesce(sum({_SHARE.format('packs')}), 0) FROM packs"
        if self._db.execute(f"SELECT checksum IS ({checksum}) FROM totals").fetchall() != [(1,)]:
            raise self._cache.damaged("its list of packs is altered")

    def _count_loss(self) -> None:
        self._db.execute("UPDATE totals SET losses = losses + 1")

    def note_contents(self, tables: Iterable[bytes], listed_in: bytes | None) -> None:
        """Collect tables of contents for `add_noted`. This does not change the index yet."""
        db, index_file = self._db, listed_in and id_of(listed_in)
        for contents in tables:
            number = id_of(name := self._keys.name_of(contents))
            statement = "SELECT kind FROM packs WHERE id = ? AND name = ? AND kind IS NOT 2"
            row = db.execute(statement, (number, name)).fetchone()
            if row is None or contents[0] == Kind.INDEX:
                continue  # The pack was removed.
            is_new, size = row[0] is None, self.stored_size(contents)
            db.execute(
                "INSERT INTO found VALUES (?, ?, ?, ?, ?)",
                (number, contents[0], size, index_file, contents if is_new else None),
            )
            if is_new:
                db.executemany(
                    "INSERT INTO found_entries VALUES (?, ?, ?, ?, ?)",
                    ((blob, number, *place) for blob, *place in pack.entries(contents)),
                )

    def add_noted(self, read: Sequence[tuple[bytes, bool]] = ()) -> None:
        """`read` has the name of each index file that was read, and whether it was intact."""
        for statement in _ADD_FOUND:
            self._db.execute(statement)
        self._db.executemany(
            "UPDATE packs SET listed_in = id, is_suspect = ? WHERE id = ?",
            ((not is_intact, id_of(name)) for name, is_intact in read),
        )

    # --- changes

    def add_written(self, name: bytes, contents: bytes, size: int, lists: Iterable[bytes]) -> None:
        """Add a pack that is now durable. `lists` names the packs that an index file lists."""
        db, number, kind = self._db, id_of(name), contents[0]
        row = number, name, kind, size, number if kind == Kind.INDEX else None
        statement = (
            "INSERT OR IGNORE INTO packs (id, name, kind, size, listed_in) VALUES (?,?,?,?,?)"
        )
        if not db.execute(statement, row).rowcount:
            raise BackupFailed("Two files of the backup have similar names. Run the backup again.")
        if kind == Kind.INDEX:
            listed = ((number, id_of(each)) for each in lists)
            db.executemany("UPDATE packs SET listed_in = ? WHERE id = ?", listed)
            return
        db.execute("REPLACE INTO written VALUES (?)", [number])
        db.execute("REPLACE INTO contents VALUES (?, ?)", (number, contents))
        db.executemany(
            "REPLACE INTO entries (blob, pack, offset, length, compressed) VALUES (?, ?, ?, ?, ?)",
            sorted((blob, number, *place) for blob, *place in pack.entries(contents)),
        )

    def remove(self, numbers: Iterable[int]) -> None:
        """Forget packs or index files. Do so before their files are removed."""
        db, has_index_file = self._db, False
        for number in numbers:
            contents = self.contents(number)[1]
            has_index_file |= not contents
            places = ((entry.blob, number) for entry in pack.entries(contents))
            db.executemany("DELETE FROM entries WHERE blob = ? AND pack = ?", places)
            db.execute("DELETE FROM contents WHERE id = ?", [number])
            db.execute("DELETE FROM packs WHERE id = ?", [number])
        if has_index_file:
            db.execute(
                "UPDATE packs SET listed_in = NULL WHERE listed_in NOTNULL"
                " AND listed_in NOT IN (SELECT id FROM packs WHERE kind = 2)"
            )

    def note_damage(self, name: bytes, blobs: Iterable[bytes]) -> None:
        """Record that a file is damaged, and with it its copies of these blobs."""
        db, number = self._db, id_of(name)
        db.execute("UPDATE packs SET is_suspect = max(is_suspect, 1) WHERE id = ?", [number])
        statement = (
            "UPDATE entries SET is_damaged = 1 WHERE blob = ? AND pack = ? AND NOT is_damaged"
        )
        if db.executemany(statement, ((blob, number) for blob in blobs)).rowcount > 0:
            self._count_loss()

    def note_bad_read(self, name: bytes, blobs: Iterable[bytes]) -> bool:
        """Make a pack a suspect, unless these copies are known as damaged. Return whether it was
        none before. The copies still count, because the next read may succeed."""
        statement = (
            f"UPDATE packs SET is_suspect = {SUSPECT} WHERE id = ? AND is_suspect != {SUSPECT}"
            " AND EXISTS (SELECT 1 FROM entries WHERE blob = ? AND pack = id AND NOT is_damaged)"
        )
        return self._db.executemany(statement, ((id_of(name), b) for b in blobs)).rowcount > 0

    def note_checked(self, number: int, is_intact: bool, bad: Collection[bytes]) -> bool:
        """Record what reading a whole file has shown, in place of what was known about it.

        Return whether it has damage that no such read had found.
        """
        db, (name, contents) = self._db, self.contents(number)
        ((before,),) = db.execute("SELECT is_suspect FROM packs WHERE id = ?", [number])
        losses = self.losses()
        if before:
            db.executemany(
                "UPDATE entries SET is_damaged = 0 WHERE blob = ? AND pack = ? AND is_damaged",
                ((each.blob, number) for each in pack.entries(contents) if each.blob not in bad),
            )
        self.note_damage(name, bad)
        state = 0 if is_intact else DAMAGED
        db.execute("UPDATE packs SET is_suspect = ? WHERE id = ?", (state, number))
        return not is_intact and (before != DAMAGED or losses != self.losses())

    # --- checking the cache itself

    def audit(self) -> None:
        """Compare the index with the tables of contents, which reads all of it once.

        Raises BackupFailed if the cache is damaged, and it is then rebuilt.
        """
        try:
            self._check_totals()
            is_sound = self._is_sound()
        except (*GARBLED, self._db.OperationalError, self._db.IntegrityError) as error:
            if getattr(error, "sqlite_errorname", "").startswith(
                ("SQLITE_INTERRUPT", "SQLITE_BUSY")
            ):
                raise
            raise self._cache.damaged(str(error)) from error
        if not is_sound:
            raise self._cache.damaged("its index is altered")

    def _is_sound(self) -> bool:
        db, expected = self._db, 0
        for number, size, is_suspect in db.execute("SELECT id, size, is_suspect FROM packs"):
            name, contents = self.contents(number)
            if id_of(name) != number or type(size) is not int or is_suspect not in (0, 1, 2):
                return False
            expected += sum(hash((number, *entry)) for entry in pack.entries(contents))
        # Each row must also be found by its key, and only a suspect pack has damaged copies.
        rows: Iterable[tuple[Any, ...]] = db.execute(
            "SELECT pack, blob, offset, length, compressed FROM entries e"
            " WHERE EXISTS (SELECT 1 FROM entries WHERE blob = e.blob AND pack = e.pack)"
            " AND (is_damaged = 0 OR (SELECT is_suspect FROM packs WHERE id = pack))"
        )
        return sum(map(hash, rows)) == expected
