"""The live files of the LSM tree: the manifest, the open SSTables, and all changes to them.

The state belongs to the event loop's thread, and blocking calls run in the background executor.
Crash safety depends on ordering. An SSTable is durable before the manifest lists it, and the
manifest is durable before obsolete files are recycled or removed. A range drop changes only the
in-memory state; its record stays in the WAL until a manifest that includes the drop is written.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Executor
from contextlib import suppress
from dataclasses import replace
from typing import Final

from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.disk.lsm.parity import PARITY_PREFIX
from garage_lite.core.disk.lsm.recovery import repair_manifest, snapshot_folders, write_manifest
from garage_lite.core.disk.lsm.sstable_files import SSTABLE_PREFIX, SSTableFile, SSTableSet
from garage_lite.core.disk.lsm.wal_writer import LOG_PREFIX, SPARE_PREFIX, parse_file_number
from garage_lite.core.limits import MEMORY_BLOOM_FILTERS
from garage_lite.core.lsm.compaction import with_drop
from garage_lite.core.lsm.manifest import LsmManifest, Range, SSTableEntry
from garage_lite.core.lsm.parity import parity_bytes
from garage_lite.core.ports import Files

_log: Final = logging.getLogger(__name__)

Entries = tuple[SSTableEntry, ...]


def _stored_bytes(manifest: LsmManifest) -> int:
    return sum([entry.size + parity_bytes(entry.size) for entry in manifest.sstables])


class LiveFiles:
    """The live SSTables and their manifest."""

    def __init__(
        self,
        files: Files,
        directory: str,
        manifest: LsmManifest,
        written: LsmManifest | None,
        opened: dict[int, SSTableFile],
        suffix_bytes: Mapping[int, int],
        numbers: Iterator[int],
        pool: Executor,
    ) -> None:
        self.files = files
        self.directory = directory
        self.manifest = manifest
        self.opened = opened
        self.suffix_bytes = suffix_bytes
        self.numbers = numbers
        self.lock = asyncio.Lock()
        """Lock held while the files on disk change, and while a snapshot is taken."""
        self._pool = pool
        self.view = SSTableSet(manifest.sstables, opened, suffix_bytes)
        self.stored_bytes = _stored_bytes(manifest)
        """The size of the SSTables with their parity, including parity that is yet to be added."""
        self.repaired: list[str] = []
        """Descriptions of damage to removed SSTables that has not been reported yet."""
        self._written = written
        """The manifest as it is on disk, or None if that is unknown."""
        self._wake_scrubber: Callable[[], None] = lambda: None

    def watch(self, wake: Callable[[], None]) -> None:
        """Call `wake`, from any thread, whenever an SSTable may need repair or parity."""
        self._wake_scrubber = wake
        for sstable in self.opened.values():
            sstable.suspicion.on_raised = wake

    def filter_room(self) -> int:
        """Return the memory that is left for the Bloom filter of a new SSTable."""
        return MEMORY_BLOOM_FILTERS - sum([s.filter_bytes for s in list(self.opened.values())])

    def close(self) -> None:
        for sstable in self.opened.values():
            sstable.close()

    def drop(self, dropped: Range) -> None:
        """Hide the rows of a range from now on. The drop's WAL record must already be durable."""
        self._publish(replace(self.manifest, sstables=with_drop(self.manifest.sstables, dropped)))

    def damage(self) -> tuple[str, ...]:
        """Return descriptions of all known damage."""
        return (*self.manifest.damage, *self.sstable_damage())

    def sstable_damage(self) -> tuple[str, ...]:
        return tuple([each.damage for each in self.opened.values() if each.damage])

    async def change(
        self,
        edit: Callable[[Entries], Entries],
        made: SSTableFile | None,
        sequence: int,
        then: Callable[[], None],
    ) -> None:
        """Write and install a manifest that lists `edit(entries)`.

        The manifest states that all records up to `sequence` are in SSTables. `then` runs in the
        background once it is durable. Raises OSError, after which it is unknown which manifest is
        on disk, so no file listed by either may be touched.
        """

        def edited() -> LsmManifest:
            floor = max(sequence, self.manifest.sequence)
            return replace(
                self.manifest,
                sequence=floor,
                next_number=next(self.numbers),
                sstables=edit(self.manifest.sstables),
            )

        async with self.lock:
            loop = asyncio.get_running_loop()
            if made is not None:
                self.opened[made.number] = made
                made.suspicion.on_raised = self._wake_scrubber
            manifest = edited()
            await loop.run_in_executor(self._pool, self._write, manifest, then)
            self._publish(edited())  # edit again: ranges may have been dropped during the write
            live = {entry.number for entry in self.manifest.sstables}
            retired = [self.opened.pop(number) for number in set(self.opened) - live]
            self.repaired += filter(None, [sstable.take_repair() for sstable in retired])
            if self.repaired or (made is not None and made.needs_check):
                self._wake_scrubber()
            if retired:
                paths = [path for each in retired for path in (each.path, each.parity_path)]
                del retired
                await loop.run_in_executor(self._pool, self._remove, paths)

    async def check_manifest(self) -> str:
        """Verify both copies of the manifest, and rewrite them if necessary. Return a description
        of the damage, or "" if there was none."""
        async with self.lock:
            if self._written is None:
                return ""
            return await asyncio.get_running_loop().run_in_executor(
                self._pool, repair_manifest, self.files, self.directory, self._written
            )

    async def forget_damage(self, then: Callable[[], None]) -> None:
        """Write a manifest without recorded damage, then run `then` in the background.

        Raises OSError, after which it is unknown which manifest is on disk.
        """
        async with self.lock:
            loop = asyncio.get_running_loop()
            manifest = replace(self.manifest, damage=(), next_number=next(self.numbers))
            await loop.run_in_executor(self._pool, self._write, manifest, then)
            self._publish(replace(self.manifest, damage=()))

    async def set_format(self, format_: int) -> None:
        """Write a manifest with this data format, which all later manifests keep.

        Raises OSError. Both manifests list the same files, so the store remains usable.
        """
        async with self.lock:
            loop = asyncio.get_running_loop()
            manifest = replace(self.manifest, format=format_, next_number=next(self.numbers))
            await loop.run_in_executor(self._pool, self._write, manifest, lambda: None)
            self._publish(replace(self.manifest, format=format_))

    async def disk_usage(self) -> tuple[int, int]:
        """Return the size of all files in the store's directory, and of its WAL files among them.

        Raises OSError.
        """
        async with self.lock:
            loop = asyncio.get_running_loop()
            sizes = await loop.run_in_executor(self._pool, self._sizes, self.directory)
        wal = [size for name, size in sizes.items() if name.startswith((LOG_PREFIX, SPARE_PREFIX))]
        return sum(sizes.values()), sum(wal)

    async def kept_by_snapshots(self, parent: str) -> dict[int, int]:
        """Return the sizes, by number, of the SSTables and parity in the snapshots in `parent`.

        Snapshots on another file system are ignored, because they use none of the store's space.
        """

        def find() -> dict[int, int]:
            kept: dict[int, int] = {}
            try:
                if self.files.device(parent) != self.files.device(self.directory):
                    return kept
                for folder, _ in snapshot_folders(self.files, parent):
                    sizes = self._sizes(folder)
                    for name, size in sizes.items():
                        if (number := parse_file_number(name, SSTABLE_PREFIX)) is not None:
                            parity = PARITY_PREFIX + name.removeprefix(SSTABLE_PREFIX)
                            kept[number] = size + sizes.get(parity, 0)
            except FileNotFoundError:
                pass  # No snapshot has been taken, or the operator is removing one.
            except OSError as error:
                _log.warning("the snapshots in %s can't be listed: %s", parent, error)
            return kept

        return await asyncio.get_running_loop().run_in_executor(self._pool, find)

    def _sizes(self, directory: str) -> dict[str, int]:
        sizes = {}
        for name in own_names(self.files, directory):
            if not name.endswith("/"):
                with suppress(FileNotFoundError):  # The WAL writer renames spares at any time.
                    sizes[name] = self.files.file_size(f"{directory}/{name}")
        return sizes

    def _publish(self, manifest: LsmManifest) -> None:
        self.manifest = manifest
        self.stored_bytes = _stored_bytes(manifest)
        self.view = SSTableSet(manifest.sstables, self.opened, self.suffix_bytes)

    def _write(self, manifest: LsmManifest, then: Callable[[], None]) -> None:
        self._written = None
        write_manifest(self.files, self.directory, manifest)
        self._written = manifest
        then()

    def _remove(self, paths: list[str]) -> None:
        for path in paths:
            try:
                self.files.remove(path)
            except FileNotFoundError:
                pass  # An SSTable need not have parity.
            except OSError as error:
                _log.warning("%s can't be removed until the next start: %s", path, error)
