"""Blocking operations on single files, except for writing them. OSError propagates.

The rules of `blocking_io.py` for threads apply.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, suppress
from typing import Final, NamedTuple, TypeVar

from garage_lite.core.block.format import (
    LEAVES,
    LEAVES_PER_FOLDER,
    BlockName,
    folder_path,
    leaf_of,
    leaf_path,
    parse_name,
)
from garage_lite.core.block.space import PAGE_BYTES, allocated_bytes
from garage_lite.core.disk.block.blocking_io import (
    BlockCopy,
    BlockIo,
    CorruptCopy,
    UnreadableFolder,
)
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.block.usage import BlockUsage
from garage_lite.core.disk.fs.foreign import is_foreign, remove_if_unused
from garage_lite.core.errors import BlockMissing
from garage_lite.core.health.disks import UNAVAILABLE
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import Files

T = TypeVar("T")

_HEX: Final = frozenset("0123456789abcdef")


class UnsyncedChange(NamedTuple):
    """A change that becomes durable once the directories in `paths` are synced."""

    directory: BlockDirectory
    paths: list[str]
    leaf: int
    stored_bytes: int = 0
    is_removal: bool = False
    """Another removal may delete the leaf directory before it is synced."""


class Leaves:
    """The leaf directories of one data directory, and which of them are known to be durable."""

    def __init__(self, files: Files, path: str) -> None:
        self._files = files
        self._path = path
        self._durable = bytearray(LEAVES)

    def make(self, leaf: int) -> None:
        """Ensure that a leaf directory exists."""
        if not self._durable[leaf]:
            self._files.make_directory(leaf_path(self._path, leaf))

    def unsynced_parents(self, leaf: int) -> list[str]:
        """Return the directories that must be synced to make a leaf directory itself durable."""
        if self._durable[leaf]:
            return []
        folder = folder_path(self._path, leaf)
        return [folder] if 1 in self._durable[_sibling_leaves(leaf)] else [folder, self._path]

    def mark_durable(self, leaf: int) -> None:
        self._durable[leaf] = 1

    def remove_if_empty(self, leaf: int) -> bool:
        """Remove a leaf directory that has no files, and return whether it is gone."""
        try:
            self._files.remove_directory(leaf_path(self._path, leaf))
        except OSError as error:
            if error.errno in (errno.ENOTEMPTY, errno.EEXIST):
                return False
            if error.errno != errno.ENOENT:
                raise
        self._durable[leaf] = 0
        return True

    def invalidate(self, leaf: int) -> None:
        """Forget that a leaf and its siblings are durable, after a write to the leaf failed.

        The leaf directory or its parent may have been removed.
        """
        self._durable[_sibling_leaves(leaf)] = bytes(LEAVES_PER_FOLDER)


def _sibling_leaves(leaf: int) -> slice:
    """Return the range of all leaves that have the same parent directory as this one."""
    first = leaf - leaf % LEAVES_PER_FOLDER
    return slice(first, first + LEAVES_PER_FOLDER)


class SingleFileIo:
    """The single files in several data directories."""

    def __init__(self, io: BlockIo) -> None:
        self.usage = BlockUsage()
        self.leaves = {each: Leaves(io.files, each.path) for each in io.directories.values()}
        self.abandoned: set[BlockDirectory] = set()
        """The directories whose files have been copied elsewhere, and are no longer used."""
        self._io = io
        self._files = io.files

    # --- lookup

    def search_order(self, block: BlockHash) -> list[BlockDirectory]:
        """Return the directories that may have a block's files, most likely first."""
        used, io = self._io.used_directories, self._io
        found = (io.directories[id] for id in io.placement.search_order(block, io.directories))
        return [each for each in found if each in used and each not in self.abandoned]

    def candidates(self, block: BlockHash, directory: BlockDirectory) -> list[BlockCopy]:
        return [BlockCopy(directory, BlockName(block, compressed=each)) for each in (False, True)]

    def copies(self, block: BlockHash) -> list[BlockCopy]:
        """Return a block's files on the disks that are neither slow nor unavailable."""
        return [
            copy
            for directory in self.search_order(block)
            if not (directory.disk.is_slow or directory.disk.state in UNAVAILABLE)
            for copy in self.candidates(block, directory)
            if self._files.exists(copy.path)
        ]

    def size_in(self, block: BlockHash, directory: BlockDirectory) -> int | None:
        """Return the size of a block's file in a directory, or None if it has none."""
        for copy in self.candidates(block, directory):
            with suppress(FileNotFoundError, NotADirectoryError):
                return self._files.file_size(copy.path)
        return None

    def fetch(
        self,
        block: BlockHash,
        directory: BlockDirectory,
        read: Callable[[BlockCopy], T],
        skip: Sequence[BlockCopy] = (),
    ) -> T:
        """Return the result of `read` for a directory's first readable copy that is not in `skip`.

        The search runs twice, because one pass can miss a block that is being replaced. Raises
        CorruptCopy for the first corrupt copy, BlockMissing, DiskUnavailable, OSError.
        """
        unreadable: OSError | None = None
        for copy in 2 * self.candidates(block, directory):
            if copy in skip:
                continue
            try:
                return read(copy)
            except FileNotFoundError:
                continue
            except OSError as error:
                unreadable = error
        if unreadable is not None:
            raise unreadable
        directory.check_mounted()
        raise BlockMissing(f"block {block.hex()} is not on this node")

    # --- quarantining and removing

    def quarantine(self, copy: BlockCopy) -> bool:
        """Read a copy again and quarantine it if it is still corrupt.

        Return False if it is good, missing or in a read-only directory.
        """
        try:
            self._io.read(copy)
        except FileNotFoundError:
            return False
        except CorruptCopy:
            pass
        else:
            return False
        if not copy.directory.writable:
            return False
        quarantined = BlockCopy(copy.directory, copy.name._replace(corrupted=True))
        with self.changing(copy, quarantined):
            self._files.rename(copy.path, quarantined.path)
        return True

    def restore(self, copy: BlockCopy) -> bool:
        """Read a quarantined file again and restore it if it matches its hash. Return whether it
        did."""
        try:
            self._io.read(copy)
        except CorruptCopy:
            return False
        restored = BlockCopy(copy.directory, copy.name._replace(corrupted=False))
        with self.changing(copy, restored):
            self._files.rename(copy.path, restored.path)
        return True

    def remove(self, *copies: BlockCopy) -> UnsyncedChange:
        """Remove those of a block's files in one directory that exist, and then an empty leaf.

        A directory must be synced either way, because an earlier removal may have stopped before
        the sync.
        """
        directory, leaf = copies[0].directory, leaf_of(copies[0].name.block)
        with self.changing(*copies):
            for copy in copies:
                with suppress(FileNotFoundError):
                    self._files.remove(copy.path)
            is_gone = self.leaves[directory].remove_if_empty(leaf)
        changed = (folder_path if is_gone else leaf_path)(directory.path, leaf)
        return UnsyncedChange(directory, [changed] if self._io.fsync else [], leaf, is_removal=True)

    def remove_all(self, block: BlockHash, directory: BlockDirectory) -> list[UnsyncedChange]:
        """Remove every file of a block in a directory, including quarantined ones."""
        directory.check_mounted()
        if not self._files.exists(folder_path(directory.path, leaf_of(block))):
            return []
        names = [
            BlockName(block, compressed=is_compressed, corrupted=is_corrupted)
            for is_compressed in (False, True)
            for is_corrupted in (True, False)
        ]
        return [self.remove(*(BlockCopy(directory, name) for name in names))]

    def remove_empty_leaf(self, directory: BlockDirectory, leaf: int) -> None:
        """Remove a leaf directory if it is empty. The removal need not be durable."""

        def measure() -> int:
            return PAGE_BYTES * self._files.exists(leaf_path(directory.path, leaf))

        with self.usage.changing(directory, leaf, measure):
            if not self.leaves[directory].remove_if_empty(leaf) and remove_if_unused(
                self._files, leaf_path(directory.path, leaf)
            ):
                self.leaves[directory].invalidate(leaf)

    def has_folders(self, directory: BlockDirectory) -> bool:
        """Return whether a data directory has a folder for single files, apart from those that
        only foreign entries keep from being removed."""
        return any(
            not self._has_only_foreign(folder_path(directory.path, folder * LEAVES_PER_FOLDER))
            for folder in folder_numbers(self._files, directory.path)
        )

    def _has_only_foreign(self, path: str) -> bool:
        try:
            names = self._files.names(path)
        except OSError:  # It may hold blocks. The walk over its files reports the error.
            return False
        return bool(names) and all(
            is_foreign(name) or (_is_folder(name) and self._has_only_foreign(f"{path}/{name[:2]}"))
            for name in names
        )

    def remove_empty_folders(self, directory: BlockDirectory) -> None:
        """Remove the first-level folders that are empty. The removal need not be durable."""
        for folder in folder_numbers(self._files, directory.path):
            first = folder * LEAVES_PER_FOLDER
            with self.usage.changing(directory, first, lambda: 0):
                if remove_if_unused(self._files, folder_path(directory.path, first)):
                    self.leaves[directory].invalidate(first)

    # --- walking

    def next_leaf(self, directory: BlockDirectory, leaf: int) -> tuple[int, list[BlockCopy]] | None:
        """Return the number and block files of the first leaf directory at or after `leaf`.

        Raises UnreadableFolder, StorageFailed (the data directory is unmounted), OSError.
        """
        directory.check_mounted()
        for folder in folder_numbers(self._files, directory.path, leaf // LEAVES_PER_FOLDER):
            first = folder * LEAVES_PER_FOLDER
            number = first + LEAVES_PER_FOLDER - 1
            path = folder_path(directory.path, first)
            try:
                for last in folder_numbers(self._files, path, max(leaf - first, 0)):
                    number = first + last
                    path = leaf_path(directory.path, number)
                    parsed = [parse_name(text) for text in self._names_in_leaf(path)]
                    return number, [
                        BlockCopy(directory, name) for name in parsed if name is not None
                    ]
            except OSError as error:
                raise UnreadableFolder(path, number) from error
        return None

    def _names_in_leaf(self, path: str) -> list[str]:
        try:
            return self._files.names(path)
        except FileNotFoundError:  # Its last block was just deleted.
            return []

    # --- counting

    def changing(self, *copies: BlockCopy) -> AbstractContextManager[None]:
        """Return the context in which files of one leaf, and the leaf itself, may be changed."""
        leaf = leaf_of(copies[0].name.block)

        def measure() -> int:
            if not self._files.exists(leaf_path(copies[0].directory.path, leaf)):
                return 0
            return PAGE_BYTES + sum(self._allocated(copy.path) for copy in copies)

        return self.usage.changing(copies[0].directory, leaf, measure)

    def discount(self, directory: BlockDirectory, block: BlockHash, size: int) -> None:
        """Stop counting a file that stays on a disk that is being emptied."""
        sizes = iter((allocated_bytes(size), 0))
        with self.usage.changing(directory, leaf_of(block), sizes.__next__):
            return

    def _allocated(self, path: str) -> int:
        try:
            return allocated_bytes(self._files.file_size(path))
        except FileNotFoundError:
            return 0

    def leaves_in(self, folder: int, directory: BlockDirectory) -> list[int]:
        """Return the leaves of a top-level folder. Raises DiskUnavailable, OSError."""
        first = folder * LEAVES_PER_FOLDER
        path = folder_path(directory.path, first)
        directory.check_mounted()
        found = folder_numbers(self._files, path) if self._files.exists(path) else []
        return [first + last for last in found]

    def leaf_bytes(self, directory: BlockDirectory, leaf: int) -> int:
        path = leaf_path(directory.path, leaf)
        if not self._files.exists(path):
            return 0
        names = filter(parse_name, self._files.names(path))
        return PAGE_BYTES + sum(self._allocated(f"{path}/{name}") for name in names)


def folder_numbers(files: Files, path: str, least: int = 0) -> list[int]:
    """Return the numbers of the two-digit hexadecimal subdirectories of `path`, from `least` on."""
    numbers = [int(name[:2], 16) for name in files.names(path) if _is_folder(name)]
    return [number for number in numbers if number >= least]


def _is_folder(name: str) -> bool:
    return name[2:] == "/" and _HEX.issuperset(name[:2])
