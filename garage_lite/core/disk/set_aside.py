"""The metadata that a node had before it joined its cluster again, or retired.

    metadata_dir/set-aside/NAME/metalog     a snapshot of the store
    metadata_dir/set-aside/NAME/...         the jobs that were running on those rows

The node never merges these rows. `export` and an import read them, and so the blocks that they
refer to stay in the data directories. Deleting a folder here releases its blocks. Only the owner
does that, except at the end of a retirement (core/workers/retirement.py).
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from garage_lite.core.block.refcount import live_count
from garage_lite.core.disk.fs.atomic import make_directory_durably
from garage_lite.core.disk.fs.foreign import own_names, remove_tree
from garage_lite.core.disk.lsm.recovery import has_manifest, remove_snapshot
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.disk.monitor import NO_SPACE_ERRNOS, Disk
from garage_lite.core.errors import (
    Conflict,
    DataDirError,
    DiskFull,
    GarageLiteError,
    InvalidArgument,
    StorageFailed,
)
from garage_lite.core.findings import Findings
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import KIB
from garage_lite.core.model.rowkeys import block_refs_prefix
from garage_lite.core.ports import Files
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.core.text.message import coded
lazy from garage_lite.core.disk.lsm.doctor import ExaminedStore, Thoroughness, examine

log = logging.getLogger(__name__)

SET_ASIDE: Final = "set-aside"
SET_ASIDE_MAX: Final = 8
"""Each keeps its files open, and two small caches, once a block was to be deleted."""
_STORE: Final = "metalog"
_CACHE_BYTES: Final = 128 * KIB
_UNKNOWN_STORE_ID: Final = bytes(16)


def set_aside_path(metadata_dir: str, name: str) -> str:
    """Return the folder that `export` takes as a metadata directory."""
    return f"{metadata_dir}/{SET_ASIDE}/{name}"


def set_aside_names(files: Files, metadata_dir: str) -> list[str]:
    """Return the names of the folders with a complete snapshot, oldest first. Raises OSError."""
    parent = f"{metadata_dir}/{SET_ASIDE}"
    entries = own_names(files, parent) if files.exists(parent) else []
    names = [entry.removesuffix("/") for entry in entries if entry.endswith("/")]
    return sorted(name for name in names if _has_store(files, f"{parent}/{name}/{_STORE}"))


def _has_store(files: Files, path: str) -> bool:
    return files.exists(path) and has_manifest(files.names(path))


class SetAsideRows:
    """The set-aside rows of a running node. Its methods raise StorageFailed, DiskFull or
    DiskNotResponding if the disk fails."""

    def __init__(self, files: Files, metadata_dir: str, disk: Disk) -> None:
        self.names: list[str] = []
        self.needs_all_blocks: Callable[[], bool] = lambda: False
        """Returns whether the node's rows are still to be set aside."""
        self._files = files
        self._metadata_dir = metadata_dir
        self._disk = disk
        self._opened: dict[str, ExaminedStore] = {}
        self._readers: Counter[str] = Counter()
        self._lock = asyncio.Lock()

    def path(self, name: str) -> str:
        return set_aside_path(self._metadata_dir, name)

    async def load(self) -> None:
        self.names = await self._run(set_aside_names, self._files, self._metadata_dir)

    def check_room(self) -> None:
        """Raise Conflict if no more rows can be set aside."""
        if len(self.names) >= SET_ASIDE_MAX:
            raise Conflict(
                coded(
                    "membership.too_many",
                    t"Rows have been set aside {len(self.names)} times on this node. Delete some"
                    t" of them first.",
                    names="n",
                )
            )

    async def add(self, name: str, store: MetadataStore) -> None:
        """Take a snapshot, in place of one that an interrupted attempt has left. Raises
        DataDirError too."""
        await self._run(self._make_empty_folder, self.path(name))
        try:
            await store.snapshot(_STORE, self.path(name), for_backup=True)
        except GarageLiteError:
            await self._run(remove_tree, self._files, self.path(name))
            raise
        await self.load()

    async def remove_incomplete(self, suffix: str) -> None:
        """Remove what interrupted attempts have left under the names with this ending."""

        def remove() -> None:
            parent = f"{self._metadata_dir}/{SET_ASIDE}"
            complete = set_aside_names(self._files, self._metadata_dir)
            for entry in own_names(self._files, parent) if self._files.exists(parent) else ():
                name = entry.removesuffix("/")
                if name.endswith(suffix) and name not in complete:
                    remove_tree(self._files, self.path(name))

        await self._run(remove)

    def _make_empty_folder(self, path: str) -> None:
        remove_tree(self._files, path)
        make_directory_durably(self._files, path)

    async def move_into(self, name: str, folders: Sequence[str]) -> None:
        """Move those of these folders of the metadata directory that exist beside a snapshot."""

        def move() -> None:
            for folder in folders:
                if self._files.exists(f"{self._metadata_dir}/{folder}"):
                    target = f"{self.path(name)}/{folder}"
                    self._files.rename(f"{self._metadata_dir}/{folder}", target)
            self._files.sync_directory(self.path(name))
            self._files.sync_directory(self._metadata_dir)

        await self._run(move)

    async def refers_to(self, block: BlockHash) -> bool:
        """Return whether any set-aside rows need a block. Rows that can't be read need all."""
        if self.needs_all_blocks():
            return True
        if not self.names:
            return False
        async with self._lock:
            return await self._run(self._any_refers_to, block)

    def _any_refers_to(self, block: BlockHash) -> bool:
        for name in self.names:
            try:
                rows = self._open(name)
                is_damaged = bool(rows.losses or rows.manifest.damage)
                if is_damaged or live_count(rows.with_prefix(block_refs_prefix(block))):
                    return True
            except (StorageFailed, DataDirError) as error:
                log.debug("a block is kept, because %s can't be read: %s", name, error.message)
                return True
        return False

    def _open(self, name: str) -> ExaminedStore:
        if name not in self._opened:
            self._opened[name] = examine(
                self._files,
                f"{self.path(name)}/{_STORE}",
                SUFFIX_BYTES,
                _UNKNOWN_STORE_ID,
                Findings(),
                _CACHE_BYTES,
                Thoroughness.FOOTERS,
            )
        return self._opened[name]

    @contextmanager
    def in_use(self, name: str) -> Iterator[None]:
        """Keep these rows from being deleted. Raises InvalidArgument if there are none."""
        self._require(name)
        self._readers[name] += 1
        try:
            yield
        finally:
            self._readers -= Counter([name])

    async def delete(self, name: str) -> None:
        """Delete these rows. Raises InvalidArgument, or Conflict while they are in use."""
        async with self._lock:
            self._require(name)
            if self._readers[name]:
                text = "An import is reading these rows. Wait for its end, or cancel it."
                raise Conflict(coded("membership.in_use", text))
            before, self.names = self.names, [one for one in self.names if one != name]
            try:
                await self._run(self._remove, name)
            except BaseException:
                self.names = before  # Their blocks stay, and the owner can try again.
                raise

    def _remove(self, name: str) -> None:
        if name in self._opened:
            self._opened.pop(name).close()
        store = f"{self.path(name)}/{_STORE}"
        if self._files.exists(store):
            remove_snapshot(self._files, store)
        remove_tree(self._files, self.path(name))
        if self._files.exists(parent := f"{self._metadata_dir}/{SET_ASIDE}"):
            self._files.sync_directory(parent)

    def _require(self, name: str) -> None:
        if name not in self.names:
            raise InvalidArgument(
                coded(
                    "membership.no_such_rows",
                    t"No rows are set aside under the name {name[:64]}.",
                    names="name",
                )
            )

    def close(self) -> None:
        while self._opened:
            self._opened.popitem()[1].close()

    async def _run[T](self, function: Callable[..., T], *arguments: object) -> T:
        try:
            return await self._disk.run(function, *arguments)
        except OSError as error:
            if error.errno in NO_SPACE_ERRNOS:
                raise DiskFull from error
            raise StorageFailed(f"{self._metadata_dir}/{SET_ASIDE}: {error}") from error
