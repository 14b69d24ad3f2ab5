"""Offline check of the data directories.

It checks that the directories are the expected ones, finds the blocks that have a file each, and
optionally verifies them against their hashes. Everything except `quarantine` is read-only. The
module knows nothing of objects. `core/disk/pack/doctor.py` checks the packs.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

import zstandard

from garage_lite.core.block.format import (
    LEAVES_PER_FOLDER,
    BlockName,
    content,
    folder_path,
    leaf_of,
    leaf_path,
    parse_name,
)
from garage_lite.core.block.markers import (
    MARKER_NAME,
    DataDirectory,
    KnownDirectory,
    PathState,
    identify_directories,
    marker_id,
    marker_node,
)
from garage_lite.core.block.placement import ID_BYTES
from garage_lite.core.disk.block.directories import (
    TEMPORARY,
    read_marker,
    remarked_directories,
    unfinished_files,
)
from garage_lite.core.disk.block.files import folder_numbers
from garage_lite.core.disk.fs.atomic import read_file
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.errors import BlockCorrupt, DataDirError
from garage_lite.core.findings import Findings
from garage_lite.core.ids import BlockHash, NodeId
from garage_lite.core.ports import Files

CORRUPT_MAX: Final = 100_000
"""Maximum number of unusable blocks that one run handles. It then asks for another run."""


class BlockCheck:
    """An offline checker for the block files of some data directories."""

    def __init__(
        self,
        files: Files,
        directories: Sequence[DataDirectory],
        findings: Findings,
        skipped: Collection[str] = (),
    ) -> None:
        """Of the `skipped` paths, only the markers are read."""
        self._files = files
        self._wanted = [replace(each, path=each.path.rstrip("/") or "/") for each in directories]
        self._paths = [d.path.rstrip("/") or "/" for d in directories if d.path not in skipped]
        self._findings = findings
        self._decompressor = zstandard.ZstdDecompressor()
        self.corrupt: dict[str, BlockHash] = {}
        """Files whose content does not match their hash, by path."""
        self.counted = 0
        self.verified_bytes = 0

    def check_markers(
        self,
        remembered: Mapping[bytes, KnownDirectory],
        single_node: NodeId | None = None,
        emptied: Collection[bytes] = (),
    ) -> None:
        """Check that each directory is the one that this node has on record.

        `single_node` is the node's id if it is alone, and so takes back directories that it marked.
        """
        try:
            taken = []
            if single_node is not None:
                used = [each for each in self._wanted if each.path in self._paths]
                taken = remarked_directories(self._files, used, remembered, single_node.hex())
            for path in taken:
                self._findings.note("data directory", path, "the node takes it over when it starts")
            found = [
                PathState(True, "") if each.path in taken else self._read_marker(each.path)
                for each in self._wanted
            ]
            new_id = _distinct_ids()
            for each in identify_directories(self._wanted, found, remembered, new_id, emptied):
                if each.id in emptied:
                    text = "it has been emptied, and the node no longer uses it"
                    self._findings.note("data directory", each.directory.path, text)
                elif each.absence is not None:
                    self._findings.damage("data directory", each.directory.path, each.absence)
        except DataDirError as error:
            self._findings.damage("data directory", ", ".join(self._paths), error.message)

    def own_directories(self, node: NodeId) -> dict[bytes, KnownDirectory]:
        """Return the directories whose markers name `node`, for a node that has lost its record."""
        found = {}
        for path in self._paths:
            with suppress(DataDirError):  # `check_markers` reports it
                text = self._read_marker(path).marker or ""
                if marker_node(text) == node.hex():
                    found[marker_id(path, text)] = KnownDirectory(path, created=True)
        return found

    def _read_marker(self, path: str) -> PathState:
        try:
            return read_marker(self._files, path)
        except OSError as error:
            return PathState(False, None, f"{path}/{MARKER_NAME} can't be read: {error}")

    def has(self, block: BlockHash) -> bool:
        """Return whether the block has a file that was not found corrupt."""
        return any(path not in self.corrupt for path in self._present(block))

    def is_corrupt(self, block: BlockHash) -> bool:
        """Return whether the block has files and all of them are corrupt or quarantined."""
        if self.has(block):
            return False
        aside = (BlockName(block, zst, corrupted=True) for zst in (False, True))
        set_aside = any(
            self._files.exists(name.path_in(path)) for name in aside for path in self._paths
        )
        return set_aside or any(True for _ in self._present(block))

    def _present(self, block: BlockHash) -> Iterator[str]:
        for directory in self._paths:
            for zst in (False, True):
                path = BlockName(block, zst).path_in(directory)
                if self._files.exists(path):
                    yield path

    def walk(self, verify: bool, progress: Callable[[int], None]) -> None:
        """Check every file, and with `verify` also its content.

        `progress` receives the number of files checked so far.
        """
        for directory in self._paths:
            try:
                for path, name in self._block_files(directory):
                    if name.corrupted:
                        text = "quarantined earlier because it was corrupt"
                        self._findings.note("block file", path, text)
                    elif verify:
                        self._verify(path, name)
                    self.counted += 1
                    progress(self.counted)
                self._check_temporary(directory)
            except OSError as error:
                self._findings.damage("data directory", directory, f"it can't be read: {error}")

    def _verify(self, path: str, name: BlockName) -> None:
        try:
            stored = read_file(self._files, path)
            self.verified_bytes += len(stored)
            content(name, stored, self._decompressor)
        except OSError as error:
            self._findings.damage("block file", path, f"it can't be read: {error}")
        except BlockCorrupt:
            self._findings.damage("block file", path, "its content does not match its hash")
        else:
            return
        if len(self.corrupt) < CORRUPT_MAX:
            self.corrupt[path] = name.block

    def _check_temporary(self, directory: str) -> None:
        temporary = f"{directory}/{TEMPORARY}"
        names = unfinished_files(self._files, directory) if self._files.exists(temporary) else []
        if names:
            self._findings.note("block file", temporary, f"{len(names)} unfinished (a power cut)")

    def _block_files(self, directory: str) -> Iterator[tuple[str, BlockName]]:
        for folder in self._folders(directory):
            first = folder * LEAVES_PER_FOLDER
            for last in self._folders(folder_path(directory, first)):
                leaf = leaf_path(directory, first + last)
                for text in own_names(self._files, leaf):
                    name = parse_name(text)
                    if name is None:
                        self._findings.note(
                            "block file", f"{leaf}/{text}", "it is not a block file"
                        )
                    elif leaf_of(name.block) != first + last:
                        self._findings.damage("block file", f"{leaf}/{text}", "in the wrong folder")
                    else:
                        yield f"{leaf}/{text}", name

    def _folders(self, path: str) -> list[int]:
        return folder_numbers(self._files, path) if self._files.exists(path) else []

    def quarantine(self) -> list[str]:
        """Rename the corrupt files to `.corrupted`, except those in read-only directories.

        Return descriptions of the actions taken. Raises OSError.
        """
        done = []
        fixed = tuple(f"{each.path}/" for each in self._wanted if each.read_only)
        for path, block in self.corrupt.items():
            if path.startswith(fixed):
                continue
            directory, _, text = path.rpartition("/")
            name = parse_name(text)
            assert name is not None and name.block == block
            target = name._replace(corrupted=True).file_name()
            self._files.rename(path, f"{directory}/{target}")
            self._files.sync_directory(directory)
            done.append(f"{path} was quarantined as {target}")
        return done


def _distinct_ids() -> Callable[[], bytes]:
    numbers = itertools.count()
    return lambda: next(numbers).to_bytes(ID_BYTES, "big")
