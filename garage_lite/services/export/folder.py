"""The export folder: places finished files, records them, and resumes an earlier run.

    DIR/.garage-lite-export/
        owner.json        the format and the bucket's id; marks DIR as an export folder
        manifest.jsonl    the manifest; exists only after a run that reached the end of the bucket
        journal.jsonl     the manifest while it is being written
        previous.jsonl    during a run, the records of the earlier runs
        tmp/              files that are being written
        names/            empty; used to test which names the file system accepts

A file is written and synced in `tmp`, then recorded in the journal, and then renamed. Every file
under a final name is therefore complete and has a record, which is how a later run tells its own
files from foreign ones. After a crash, the renames that the journal records are completed.

All methods block. Only `commit` and `finish` must not run concurrently.
"""

from __future__ import annotations

import contextlib
import errno
import itertools
import json
import os
import stat
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import BinaryIO, Final

from blake3 import blake3

from garage_lite.core import optional
from garage_lite.core.disk.fs.atomic import make_directory_durably
from garage_lite.core.disk.fs.attributes import set_date_if_allowed
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.foreign import NOT_EMPTY_ERRNOS, is_foreign, is_system_entry
from garage_lite.core.disk.fs.lock import try_lock
from garage_lite.core.ids import BucketId
from garage_lite.core.model.file_paths import STATE_DIRECTORY, KeyPath, folded
from garage_lite.services.export import manifest
from garage_lite.services.export.manifest import FORMAT, Record, position
from garage_lite.services.export.source import ExportFailed
from garage_lite.services.export.tree import Tree, open_directory, stat_entry, sync_directory

MANIFEST: Final = "manifest.jsonl"
_OWNER: Final = "owner.json"
_JOURNAL: Final = "journal.jsonl"
_PREVIOUS: Final = "previous.jsonl"
_LINE_BYTES_MAX: Final = 16 << 20
_COARSE_TIME_NS: Final = 10_000_000
_TIME_ERROR_MS_MAX: Final = 2000
"""FAT stores times in steps of 2 s, and exFAT in steps of 10 ms."""


@dataclass
class Outcome:
    """A record for the manifest, and the file to place with it, if any."""

    record: Record
    wanted: KeyPath | None = None
    """Where to place the record's temporary file, or the directory of a folder marker."""
    replaces: Record | None = None
    """An earlier run's record of an older version, whose file this one replaces."""


class Folder:
    """An open export folder, locked against other exports. Create it with `open_folder`."""

    def __init__(self, root: int, state: int, stack: contextlib.ExitStack) -> None:
        self.lacks_dates = False
        """Whether a file of this run did not get its object's date."""
        self._state = state
        self._temporary = open_directory(state, "tmp", create=True)
        stack.callback(os.close, self._temporary)
        scratch = open_directory(state, "names", create=True)
        stack.callback(os.close, scratch)
        _empty(scratch)
        self._tree = Tree(root, scratch)
        self._recover()
        self._journal = stack.enter_context(_open(state, _JOURNAL, "xb", buffering=0))
        sync_directory(state)

    # --- earlier runs

    def _recover(self) -> None:
        """Combine the records of all earlier runs in the file `previous.jsonl`."""
        self.clean_up()
        if stat_entry(self._state, MANIFEST) is not None:
            self._rename(MANIFEST, _PREVIOUS)
        if stat_entry(self._state, _JOURNAL) is None:
            return
        with _open(self._state, _JOURNAL, "r+b") as journal:
            end, last = 0, (b"", b"")
            for line, record in _records(journal):
                end += len(line)
                last = position(record) if record["type"] == "object" else last
            journal.seek(end)
            journal.truncate()
            for record in self.previous():
                if position(record) > last:
                    journal.write(manifest.encode(record))
            journal.flush()
            os.fsync(journal.fileno())
        self._rename(_JOURNAL, _PREVIOUS)

    def clean_up(self) -> None:
        """Complete the renames that the journal records, and delete the other temporary files."""
        left = set(os.listdir(self._temporary))
        if left and stat_entry(self._state, _JOURNAL) is not None:
            with _open(self._state, _JOURNAL, "r+b") as journal:
                os.fsync(journal.fileno())
                for _, record in _records(journal):
                    if record.get("status") == "exported" and _temporary_name(record) in left:
                        # If the path is no longer usable, the next run exports the object again.
                        with contextlib.suppress(
                            FileExistsError, FileNotFoundError, NotADirectoryError
                        ):
                            self._place([record])
        _empty(self._temporary)

    def previous(self) -> Iterator[Record]:
        """Yield the records of the files that earlier runs wrote, in the order of `position`."""
        if stat_entry(self._state, _PREVIOUS) is not None:
            with _open(self._state, _PREVIOUS, "rb") as file:
                for _, record in _records(file):
                    if record["type"] == "object" and record["path"]:
                        record.pop("replaced", None)
                        yield record

    def is_intact(self, record: Record) -> bool:
        """Return whether a record's file still has the size and date that the export gave it."""
        found = None if record["path"].endswith("/") else self._tree.stat(record["path"])
        if found is None or not stat.S_ISREG(found.st_mode) or found.st_size != record["size"]:
            return False
        return _has_date(found, manifest.file_time_ms(record))

    # --- temporary files

    def create(self, record: Record) -> BinaryIO:
        """Create the temporary file of a record. Pass it to `seal` or `discard`."""
        return _open(self._temporary, _temporary_name(record), "xb", buffering=0)

    def seal(self, file: BinaryIO, record: Record) -> None:
        """Give a complete temporary file its date, make it durable and close it.

        If the file system refuses or ignores the date, the record gets the one that the file has.
        """
        time_ms = manifest.file_time_ms(record)
        with file:
            set_date_if_allowed(file.fileno(), time_ms * 1_000_000)
            os.fsync(file.fileno())
        found = os.stat(_temporary_name(record), dir_fd=self._temporary)
        if not _has_date(found, time_ms):
            record[manifest.FILE_TIME] = found.st_mtime_ns // 1_000_000
            self.lacks_dates = True

    def discard(self, file: BinaryIO, record: Record) -> None:
        file.close()
        os.unlink(_temporary_name(record), dir_fd=self._temporary)

    # --- the journal

    def commit(self, outcomes: Sequence[Outcome]) -> None:
        """Set the path of each new file, record the outcomes and place the files, all durably."""
        batch: list[Outcome] = []
        claimed: set[str] = set()
        for outcome in outcomes:
            if outcome.wanted is not None:
                names = [folded(name) + "/" for name in outcome.wanted.preferred()]
                if not claimed.isdisjoint(itertools.accumulate(names)):
                    # Only the file system knows whether the two names are equal.
                    self._write(batch)
                    batch, claimed = [], set()
                if outcome.wanted.file is not None:
                    claimed.add("".join(names))
                self._choose_path(outcome, outcome.wanted)
            batch.append(outcome)
        self._write(batch)

    def _choose_path(self, outcome: Outcome, wanted: KeyPath) -> None:
        old, record = outcome.replaces, outcome.record
        if old is not None and self.is_intact(old):
            record.update(path=old["path"], replaced=True)
            sync_directory(self._temporary)
        else:
            record["path"] = self._tree.prepare(wanted)

    def _write(self, batch: Sequence[Outcome]) -> None:
        write_all(self._journal, b"".join(manifest.encode(each.record) for each in batch))
        optional.sync_data(self._journal.fileno())
        self._place([each.record for each in batch if each.wanted and each.wanted.file])

    def _place(self, records: Sequence[Record]) -> None:
        for parents, group in itertools.groupby(records, lambda r: r["path"].split("/")[:-1]):
            with self._tree.directory(parents) as directory:
                for record in group:
                    name = record["path"].rpartition("/")[2]
                    if not record.get("replaced") and stat_entry(directory, name) is not None:
                        raise FileExistsError(errno.EEXIST, f"{record['path']} already exists")
                    os.rename(
                        _temporary_name(record),
                        name.encode(),
                        src_dir_fd=self._temporary,
                        dst_dir_fd=directory,
                    )
                sync_directory(directory)

    def finish(self, summary: Record) -> None:
        """Write the last record, and turn the journal into the manifest."""
        self._write([Outcome(summary)])
        self._rename(_JOURNAL, MANIFEST)
        if stat_entry(self._state, _PREVIOUS) is not None:
            os.unlink(_PREVIOUS, dir_fd=self._state)
        for name in ("tmp", "names"):
            try:
                os.rmdir(name, dir_fd=self._state)
            except OSError as error:
                if error.errno not in NOT_EMPTY_ERRNOS:  # other software has put something there
                    raise

    def _rename(self, source: str, target: str) -> None:
        os.rename(source, target, src_dir_fd=self._state, dst_dir_fd=self._state)
        sync_directory(self._state)


@contextlib.contextmanager
def open_folder(path: str, bucket: BucketId) -> Iterator[Folder]:
    """Open a new or empty directory, or the folder of an earlier export of this bucket.

    Raises ExportFailed for any other directory, which is then unchanged. Raises OSError.
    """
    if not os.path.lexists(path):
        make_directory_durably(LocalFiles(), os.path.abspath(path))
    with contextlib.ExitStack() as stack:
        root = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        stack.callback(os.close, root)
        if not try_lock(root, shared=False):
            raise ExportFailed(f"another export is writing to {path}")
        is_new = _check_owner(root, path, bucket)
        state = open_directory(root, STATE_DIRECTORY, create=True)
        stack.callback(os.close, state)
        if is_new:
            with _open(state, _OWNER, "wb") as file:
                file.write(manifest.encode({"format": FORMAT, "bucketId": bucket.hex()}))
                file.flush()
                os.fsync(file.fileno())
        folder = Folder(root, state, stack)
        try:
            yield folder
        except BaseException:
            # The first error is the one to report, and the next run repeats the cleanup.
            with contextlib.suppress(OSError):
                folder.clean_up()
            raise


def _check_owner(root: int, path: str, bucket: BucketId) -> bool:
    """Return whether no export has used the directory yet. Raises ExportFailed if it is in use
    for something else."""
    text, names = b"", []
    if stat_entry(root, STATE_DIRECTORY) is not None:
        state = open_directory(root, STATE_DIRECTORY)
        try:
            names = [name for name in os.listdir(state) if not is_foreign(name)]
            if _OWNER in names:
                with _open(state, _OWNER, "rb") as file:
                    text = file.read(4096)
        finally:
            os.close(state)
    if not text:
        with os.scandir(root) as found:
            foreign = any(e.name != STATE_DIRECTORY and not is_system_entry(e.name) for e in found)
        if foreign or set(names) - {_OWNER}:
            raise ExportFailed(
                f"{path} is not empty and is not the folder of an earlier export. Choose a new or "
                "empty directory."
            )
        return True
    try:
        owner = json.loads(text)
        version, owner_id = owner["format"], owner["bucketId"]
    except ValueError, LookupError, TypeError:
        problem = f"has a damaged {STATE_DIRECTORY}/{_OWNER}"
    else:
        if version == FORMAT and owner_id == bucket.hex():
            return False
        problem = f"holds an export of another bucket ({str(owner_id)[:16]})"
        if version != FORMAT:
            problem = "was written by a newer version of garage-lite"
    raise ExportFailed(f"{path} {problem}. Choose a new or empty directory.")


def write_all(file: BinaryIO, data: bytes | bytearray | memoryview) -> None:
    """Write to an unbuffered file, which may accept only a part at a time."""
    rest = memoryview(data)
    while rest:
        rest = rest[file.write(rest) :]


def _open(directory: int, name: str, mode: str, buffering: int = -1) -> BinaryIO:
    def opener(path: str, flags: int) -> int:
        return os.open(path, flags | os.O_NOFOLLOW, 0o666, dir_fd=directory)

    return open(name, mode, buffering, opener=opener)  # type: ignore[return-value]


def _records(file: BinaryIO) -> Iterator[tuple[bytes, Record]]:
    """Yield the lines of a manifest with their records, up to the first invalid one."""
    while (record := manifest.decode(line := file.readline(_LINE_BYTES_MAX))) is not None:
        yield line, record


def _has_date(found: os.stat_result, time_ms: int) -> bool:
    is_coarse = found.st_mtime_ns % _COARSE_TIME_NS == 0
    return abs(found.st_mtime_ns // 1_000_000 - time_ms) <= (_TIME_ERROR_MS_MAX if is_coarse else 0)


def _temporary_name(record: Record) -> str:
    key, order = position(record)
    return blake3(order.hex().encode() + b"/" + key).hexdigest(16)


def _empty(directory: int) -> None:
    for name in os.listdir(directory):
        try:
            os.unlink(name, dir_fd=directory)
        except OSError:
            if not is_foreign(name):
                raise
