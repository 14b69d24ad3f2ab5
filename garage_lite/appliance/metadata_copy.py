"""Copies a stopped node's metadata to another disk, also from a failing one. All calls block.

Each file is read back and compared. What can't be read is left for last, tried again page by page
after pauses, and then filled with zeros. Unless redundancy makes up for that, the copy fails or the
owner accepts the loss.

Checksums reveal the zeros to the node, except at the end of the WAL, where they look like a write
that was never acknowledged. That case is recorded as a loss here.

A disk that has stopped answering fails every read. The copy then fails instead of being all zeros.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, nullcontext, suppress
from typing import Final, NamedTuple

from garage_lite.appliance.card_copy import COPY_NAME
from garage_lite.appliance.disk_plan import faulty, no_answer, no_room
from garage_lite.config.secret_files import RPC_SECRET_BYTES
from garage_lite.core.block.markers import (
    MARKER_NAME,
    POSITION_NAME,
    decode_remembered,
    readable_id,
)
from garage_lite.core.block.pack_format import FOLDER
from garage_lite.core.disk.block.directories import BACKUP_CACHE, REMEMBERED, TEMPORARY, read_marker
from garage_lite.core.disk.fs.atomic import make_directory_durably, replace_whole
from garage_lite.core.disk.fs.bad_sectors import read_skipping_bad_pages
from garage_lite.core.disk.fs.foreign import is_system_entry, own_names, remove_tree
from garage_lite.core.disk.high_water import read_mark
from garage_lite.core.disk.losses import LOSSES_NAME, read_losses, record_loss
from garage_lite.core.disk.lsm.doctor import ExaminedStore
from garage_lite.core.disk.lsm.parity import finish
from garage_lite.core.disk.lsm.recovery import (
    MANIFEST,
    MANIFEST_COPY,
    load_manifest,
    recover,
    write_manifest,
)
from garage_lite.core.disk.lsm.sstable_files import SSTableFile
from garage_lite.core.disk.lsm.wal_writer import LOG_PREFIX, SPARE_PREFIX, numbered_path, numbers_in
from garage_lite.core.disk.monitor import DISK_ERRNOS
from garage_lite.core.disk.moved_metadata import MOVED_NAME, UNFINISHED_NAME, mark_moved, moved_to
from garage_lite.core.errors import DataDirError, StorageFailed
from garage_lite.core.health.losses import Loss, LossKind
from garage_lite.core.limits import LOG_FILE_BYTES, MIB
from garage_lite.core.lsm.wal import PAGE_BYTES, WalReader
from garage_lite.core.model.rowkeys import Table, local_row
from garage_lite.core.net.rpc.identity import PUBLIC_NAME, SECRET_NAME
from garage_lite.core.optional import unmap_file_pages
from garage_lite.core.ports import File, OpenMode
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.core.text.message import coded
from garage_lite.node import METALOG
from garage_lite.services.backup.host import Host, User, nearest_existing, parent_of
from garage_lite.system import pause
from garage_lite.web.console.state.disk_job import LOSS_NOTE_NAME, DiskPlan

log = logging.getLogger(__name__)

RETRY_SECONDS: Final = (0, 3, 10)
"""The pause before each further attempt at what could not be read."""
_SPARE_BYTES: Final = 64 * MIB
"""The space that must remain free on the new disk."""
_RPC_SECRET: Final = "rpc_secret"
_NOT_COPIED: Final = frozenset({"lock", "probe", MOVED_NAME, LOSS_NOTE_NAME})
_EXPENDABLE: Final = (POSITION_NAME, PUBLIC_NAME, COPY_NAME, f"{METALOG}/{SPARE_PREFIX}")
"""How the paths of the files begin whose content the node does not need."""
_BLOCK_ENTRY: Final = re.compile(
    rf"{MARKER_NAME}|({FOLDER}|{TEMPORARY}|{BACKUP_CACHE}|[0-9a-f]{{2}})/"
)
"""What is not metadata, if one directory holds both."""


class _Entry(NamedTuple):
    source: str
    target: str
    size: int | None
    """None for a directory."""


class MetadataCopy:
    """The copy that a plan calls for. Methods raise GarageLiteError or OSError."""

    def __init__(
        self,
        host: Host,
        plan: DiskPlan,
        data_directories: Sequence[str],
        *,
        accepts_loss: bool = False,
    ) -> None:
        self.lost: list[str] = []
        """The originals of the files that are incomplete beyond repair, as `run` has found."""
        self._accepts_loss = accepts_loss
        self._unsized: set[str] = set()
        """The files whose size could not be read."""
        self._host, self._files, self._plan = host, host.files, plan
        self._data = {host.resolve(path) for path in data_directories}
        self._readable: tuple[str, int] | None = None
        """A page that the old disk has delivered."""
        self._holes: dict[str, list[int]] = {}
        """The pages that could not be read, by the path of the copy."""

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Keep a node or another copy from using the original, unless neither could write there.
        After an error, the copy is discarded before the lock is released."""
        old = self._plan.metadata
        with self._host.lock_node(old) if old and self._host.may_write(old) else nullcontext():
            try:
                yield
            except Exception:
                with suppress(OSError):  # The next attempt removes it.
                    self.discard()
                raise

    def needed_bytes(self) -> int:
        """Return the free space that `run` requires, or 0 if there is nothing to copy."""
        sizes = [entry.size or 0 for entry in self._entries()]
        return sum(sizes) + _SPARE_BYTES * bool(sizes)

    def run(self, report: Callable[[int], None]) -> list[str]:
        """Make a durable copy, and return the paths of the files that are incomplete in it.

        `report` receives the percentage done, and may raise. Call it in `locked`.
        """
        files, new = self._files, self._plan.new_metadata
        self.discard()
        for seconds in RETRY_SECONDS:
            _wait(seconds, lambda: report(0))
            self._unsized.clear()
            entries = list(self._entries())
            if not self._unsized:
                break
        total = sum(entry.size or 0 for entry in entries)
        place = nearest_existing(files, new or entries[0].target) if entries else ""
        if place and (free := files.free_bytes(place)) < total + _SPARE_BYTES:
            raise no_room(place, total + _SPARE_BYTES, free)
        if new:
            make_directory_durably(files, new)
            files.open(f"{new}/{UNFINISHED_NAME}", OpenMode.CREATE).close()
            files.sync_directory(new)
        done, skipped = 0, []
        for entry in entries:
            if entry.size is None:
                files.make_directory(entry.target)
                continue
            with closing(files.open(entry.target, OpenMode.CREATE)) as copy:
                copy.truncate(entry.size)
                for offset in range(0, entry.size, MIB):
                    report(min(99, 100 * (done + offset) // total))
                    if not self._copy_range(entry, copy, offset, MIB):
                        skipped.append((entry, offset))
                copy.sync()
            done += entry.size
        self._copy_again(skipped, lambda: report(99))
        self._check({entry.target: entry.source for entry in entries})
        for folder in {parent_of(entry.target) for entry in entries}:
            files.sync_directory(folder)
        return list(self._holes)

    def commit(self, user: User | None = None) -> bool:
        """Make the copy usable, as that of `user`. Return whether the original could be marked as
        out of date."""
        files, plan, is_marked = self._files, self._plan, True
        for path in filter(None, [plan.new_metadata, *plan.others.values()]):
            if user is not None and files.exists(path):
                self._host.give(path, user, recursive=True)
                files.sync_file_system(path)
        if not plan.metadata:
            return True
        try:
            mark_moved(files, plan.metadata, plan.new_metadata)
        except OSError as error:
            log.warning("%s can't be marked as out of date: %s", plan.metadata, error)
            is_marked = False
        if user is not None:
            with suppress(OSError):  # Its existence is what counts.
                self._host.give(f"{plan.metadata}/{MOVED_NAME}", user, recursive=False)
        if files.exists(mark := f"{plan.new_metadata}/{UNFINISHED_NAME}"):
            files.remove(mark)
            files.sync_directory(plan.new_metadata)
        return is_marked

    def discard(self) -> None:
        """Undo `run` and `commit`. No node may have started on the copy."""
        files, plan = self._files, self._plan
        new = plan.new_metadata
        try:
            if new and files.exists(new) and own_names(files, new):
                # Until the rest is gone, the mark keeps a node from starting on it.
                with suppress(OSError):
                    replace_whole(files, new, UNFINISHED_NAME, b"")
                for name in set(own_names(files, new)) - {UNFINISHED_NAME}:
                    remove_tree(files, f"{new}/{name.rstrip('/')}")
                remove_tree(files, f"{new}/{UNFINISHED_NAME}")
            for path in plan.others.values():
                remove_tree(files, path)
        finally:
            if new and moved_to(files, plan.metadata) == new:
                files.remove(f"{plan.metadata}/{MOVED_NAME}")
                files.sync_directory(plan.metadata)

    def _entries(self) -> Iterator[_Entry]:
        plan, resolve = self._plan, self._host.resolve
        if plan.metadata:
            yield from self._tree(resolve(plan.metadata), plan.new_metadata)
        for source, target in plan.others.items():
            if self._files.exists(f"{source}/."):
                yield _Entry(source, target, None)
                yield from self._tree(resolve(source), target)
            elif self._files.exists(source):
                yield self._file(source, target)

    def _tree(self, source: str, target: str) -> Iterator[_Entry]:
        """Yield what a directory holds, parents first."""
        for name in self._files.names(source):
            old, new = (f"{folder}/{name.rstrip('/')}" for folder in (source, target))
            is_block = old in self._data or (source in self._data and _BLOCK_ENTRY.fullmatch(name))
            if is_block or name in _NOT_COPIED or is_system_entry(name):
                continue
            if not name.endswith("/"):
                yield self._file(old, new)
            elif self._host.resolve(old) != old:
                raise DataDirError(
                    coded(
                        "replace.link",
                        t"{old} is a symbolic link, which can't be moved.",
                        names="path",
                    )
                )
            else:
                yield _Entry(old, new, None)
                yield from self._tree(old, new)

    def _file(self, source: str, target: str) -> _Entry:
        try:
            return _Entry(source, target, self._files.file_size(source))
        except OSError as error:
            if error.errno not in DISK_ERRNOS:
                raise
            self._unsized.add(source)
            return _Entry(source, target, 1)  # One unreadable byte makes it count as damaged.

    def _read(self, path: str, offset: int, length: int, *, is_fresh: bool = False) -> bytes | None:
        """Return None if the disk reports an error."""
        try:
            if is_fresh:
                self._files.uncache(path)
            with closing(self._files.open(path, OpenMode.READ)) as file:
                return file.read_at(offset, length)
        except OSError as error:
            if error.errno not in DISK_ERRNOS:
                raise
            return None

    def _copy_range(self, entry: _Entry, copy: File, offset: int, length: int) -> bool:
        """Return whether the range could be read."""
        is_sized = entry.source not in self._unsized
        if not is_sized or (content := self._read(entry.source, offset, length)) is None:
            return False
        if any(content[:PAGE_BYTES]):  # Zeros may be a hole, for which no disk is asked.
            self._readable = self._readable or (entry.source, offset)
        copy.write_at(offset, [content])
        copy.sync()
        if self._read(entry.target, offset, len(content), is_fresh=True) != content:
            raise faulty(entry.target)
        return True

    def _copy_again(
        self, skipped: Sequence[tuple[_Entry, int]], check_canceled: Callable[[], None]
    ) -> None:
        """Copy the skipped ranges page by page. Those that stay unreadable become holes."""
        bad: dict[_Entry, list[int]] = {}
        for entry, start in skipped:
            end = min(start + MIB, entry.size or 0)
            bad.setdefault(entry, []).extend(range(start, end, PAGE_BYTES))
        for seconds in RETRY_SECONDS:
            if bad:
                _wait(seconds, check_canceled)
                left = ((e, self._copy_pages(e, at, check_canceled)) for e, at in bad.items())
                bad = {entry: offsets for entry, offsets in left if offsets}
        self._holes = {e.target: [at // PAGE_BYTES for at in left] for e, left in bad.items()}

    def _copy_pages(
        self, entry: _Entry, offsets: Sequence[int], check_canceled: Callable[[], None]
    ) -> list[int]:
        """Return the offsets of the pages that could not be read."""
        left = []
        with closing(self._files.open(entry.target, OpenMode.UPDATE)) as copy:
            for offset in offsets:
                check_canceled()
                if not self._copy_range(entry, copy, offset, PAGE_BYTES):
                    self._require_answer()
                    left.append(offset)
        return left

    def _check(self, originals: Mapping[str, str]) -> None:
        """Repair the copy and set `lost`. Raises DataDirError unless the owner accepts that."""
        files, new, lost = self._files, self._plan.new_metadata, set(self._holes)
        if new and self._holes:
            kinds = {loss.kind for loss in read_losses(files, new)}
            if LossKind.UNREADABLE_RECORD not in kinds:  # It has two copies.
                lost.discard(f"{new}/{LOSSES_NAME}")
            self._replace_keys()
            judged, damaged = self._record_losses()
            needed = {p for p in lost if not p.removeprefix(f"{new}/").startswith(_EXPENDABLE)}
            lost = (needed - judged) | damaged
        if new:
            lost |= self._open()
        self.lost = sorted(originals.get(path, path) for path in lost)
        if lost and not self._accepts_loss:
            paths = ", ".join(self.lost[:3]) + (", …" if len(lost) > 3 else "")
            raise DataDirError(
                coded(
                    "replace.incomplete",
                    t"Parts of {paths} can be neither read nor repaired. Nothing was changed."
                    t" Check the disk's cable and power supply, and try again.",
                )
            )

    def _require_answer(self) -> None:
        if self._readable is None or not self._read(*self._readable, PAGE_BYTES, is_fresh=True):
            raise no_answer(self._plan.disk)

    def _replace_keys(self) -> None:
        """Let a single node start without its unreadable keys. In a cluster, they can only come
        from its recovery kit."""
        new = self._plan.new_metadata
        if f"{new}/{SECRET_NAME}" in self._holes:
            self._files.remove(f"{new}/{SECRET_NAME}")
        if f"{new}/{_RPC_SECRET}" in self._holes:
            secret = self._host.entropy.token(RPC_SECRET_BYTES).hex()
            replace_whole(self._files, new, _RPC_SECRET, f"{secret}\n".encode())

    def _record_losses(self) -> tuple[set[str], set[str]]:
        """Repair the store from its redundancy, and record what the zeros may have cost.

        Return the files that this has dealt with, and those of them that have lost something.
        """
        files, store = self._files, f"{self._plan.new_metadata}/{METALOG}"
        names = own_names(files, store)
        loaded = load_manifest(files, store, names)
        judged, lost = {f"{store}/{MANIFEST}", f"{store}/{MANIFEST_COPY}"}, set()
        if loaded is not None and loaded.damaged:  # The node would blame its new disk.
            write_manifest(files, store, loaded.manifest)
        for entry in loaded.manifest.sstables if loaded else ():
            with closing(SSTableFile(files, store, entry.number, entry.size)) as sstable:
                if {sstable.path, sstable.parity_path} & self._holes.keys():
                    finish(sstable.repair())
                    judged |= {sstable.path, sstable.parity_path}
                    if sstable.damage:
                        lost.add(sstable.path)
                        self._record(LossKind.DAMAGED_METADATA, sstable.damage)
        # The node finds missing records by itself if a later record or its mark follows them.
        mark, doubt = read_mark(files, self._plan.new_metadata), ""
        flushed = newest = loaded.manifest.sequence if loaded else 0
        for use in numbers_in(names, LOG_PREFIX):
            path = numbered_path(store, LOG_PREFIX, use)
            content, holes = read_skipping_bad_pages(files, path)[0], self._holes.get(path, [])
            reader = WalReader(content, use, holes, flushed, unmap_file_pages)
            for record in reader:
                doubt, newest = "", max(newest, record.sequence)
            if holes and (reader.damage or len(content) < PAGE_BYTES):
                doubt = path
            judged.add(path)
        if doubt and not (mark and mark.has_stopped and mark.sequence == newest):
            self._record(LossKind.DAMAGED_WAL, f"{doubt}: the old disk could not read all of it")
            lost.add(doubt)
        return judged, lost

    def _open(self) -> set[str]:
        """Open the copy as the node will, and return the files in which that finds a new loss.

        Raises DataDirError if neither the node nor `doctor --repair` could use it.
        """
        files, store = self._files, f"{self._plan.new_metadata}/{METALOG}"
        try:
            found = recover(files, store, bytes(16), LOG_FILE_BYTES, only_reads=True)
        except StorageFailed:  # A complete copy of damaged metadata is repaired on its new disk.
            return {path for path in self._holes if parent_of(path) == store}
        for sstable in found.opened.values():
            sstable.close()
        logs = {path for path in self._holes if path.startswith(f"{store}/{LOG_PREFIX}")}
        rows = ExaminedStore(files, store, SUFFIX_BYTES, found.manifest, memtable=found.memtable)
        if logs:
            with closing(rows), suppress(StorageFailed):  # A damaged SSTable is a loss already.
                rows.open_sstables()
                self._require_directories(rows)
        known = found.written.damage if found.written else ()
        return logs if set(found.manifest.damage) - set(known) else set()

    def _require_directories(self, rows: ExaminedStore) -> None:
        """A node does not start on metadata that does not know its data directories."""
        known = decode_remembered(rows.get(local_row(Table.NODE, f"state/{REMEMBERED}".encode())))
        for path in self._data:
            with suppress(OSError):
                if readable_id(read_marker(self._files, path).marker) not in (None, *known):
                    raise DataDirError(
                        coded(
                            "replace.unusable",
                            t"So little of the metadata in {self._plan.metadata} could be read"
                            t" that the node would not start on the copy. Nothing was changed."
                            t" Check the disk's cable and power supply, and try again. If the"
                            t" errors stay, restore a backup, as the manual's Recovery page"
                            t" explains.",
                            names="path",
                        )
                    )

    def _record(self, kind: LossKind, detail: str) -> None:
        loss = Loss(kind, self._host.clock.now_ms(), (detail,))
        record_loss(self._files, self._plan.new_metadata, loss)


def _wait(seconds: int, check_canceled: Callable[[], None]) -> None:
    for _ in range(seconds):
        check_canceled()
        pause(1)
