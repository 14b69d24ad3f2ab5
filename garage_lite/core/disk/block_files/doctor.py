"""The offline check of the block files, which optionally verifies them against their hashes.

Everything except `quarantine` is read-only. The module knows nothing of objects.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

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
    DataDirectory,
)
from garage_lite.core.disk.block.doctor import CORRUPT_MAX
from garage_lite.core.disk.block_files.folders import folder_numbers
from garage_lite.core.disk.fs.atomic import read_file
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.errors import BlockCorrupt
from garage_lite.core.findings import Findings
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import Files


class FileCheck:
    """The `CopyCheck` of the block files in some data directories."""

    def __init__(
        self, files: Files, directories: Sequence[DataDirectory], findings: Findings
    ) -> None:
        self._files = files
        self._wanted = [replace(each, path=each.path.rstrip("/") or "/") for each in directories]
        self._paths = [each.path for each in self._wanted]
        self._findings = findings
        self._decompressor = zstandard.ZstdDecompressor()
        self.corrupt: dict[str, BlockHash] = {}
        """Files whose content does not match their hash, by path."""
        self.counted = 0
        self.verified_bytes = 0

    @property
    def unusable(self) -> int:
        return len(self.corrupt)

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
