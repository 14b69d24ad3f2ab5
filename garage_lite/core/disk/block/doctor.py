"""Offline check of the data directories.

It checks that the directories are the expected ones, and changes nothing. The blocks in them are
checked by `core/disk/pack/doctor.py` and `core/disk/block_files/doctor.py`, each as a `CopyCheck`.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, Protocol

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
from garage_lite.core.errors import DataDirError
from garage_lite.core.findings import Findings
from garage_lite.core.ids import BlockHash, NodeId
from garage_lite.core.ports import Files

CORRUPT_MAX: Final = 100_000
"""Maximum number of unusable blocks that one run handles. It then asks for another run."""


class CopyCheck(Protocol):
    """An offline check of the copies of blocks that are stored in one form."""

    counted: int
    verified_bytes: int

    @property
    def unusable(self) -> int:
        """How many unusable copies `walk` has recorded, at most CORRUPT_MAX."""

    def has(self, block: BlockHash) -> bool:
        """Return whether the block has a copy that was not found corrupt."""

    def is_corrupt(self, block: BlockHash) -> bool:
        """Return whether the block has copies and all of them are corrupt or quarantined."""


class DirectoryCheck:
    """An offline checker for the markers and temporary files of some data directories."""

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

    def check_temporary(self) -> None:
        """Note the files that a write left unfinished."""
        for directory in self._paths:
            temporary = f"{directory}/{TEMPORARY}"
            try:
                exists = self._files.exists(temporary)
                count = len(unfinished_files(self._files, directory)) if exists else 0
            except OSError as error:
                self._findings.damage("data directory", temporary, f"it can't be read: {error}")
                continue
            if count:
                self._findings.note("block file", temporary, f"{count} unfinished (a power cut)")


def _distinct_ids() -> Callable[[], bytes]:
    numbers = itertools.count()
    return lambda: next(numbers).to_bytes(ID_BYTES, "big")
