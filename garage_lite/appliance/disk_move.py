"""Moves a stopped node's metadata, and the blocks beside it, to another disk. All calls block.

The files are copied into a staging directory and read back from the disk. Only a complete copy gets
its final name, and the node uses it once garage.toml names it. Until then the old files are not
changed, so the node can start from them after a failure at any step.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from itertools import filterfalse
from typing import Final

from garage_lite.appliance.config_edit import read_settings, with_setting
from garage_lite.appliance.data_locations import DATA, METADATA, MOVING
from garage_lite.core.disk.fs.atomic import make_directory_durably
from garage_lite.core.disk.fs.foreign import is_system_entry, remove_tree
from garage_lite.core.errors import ConfigError, DataDirError
from garage_lite.core.limits import GIB, KIB, MIB
from garage_lite.core.ports import File, OpenMode
from garage_lite.services.backup.host import Host, is_within, parent_of

_SPARE_BYTES: Final = GIB
"""The space that must remain free on the new disk."""
_PAGE: Final = bytes(4 * KIB)


class DiskMove:
    """The move of the node that `config_text` describes into the directory `new`."""

    def __init__(self, host: Host, config_text: str, new: str) -> None:
        """Raises GarageLiteError or OSError if the node can't be moved there."""
        self._host, self._files, self.new = host, host.files, new
        self.old = parent_of(str(read_settings(config_text).get("metadata_dir", "")))
        self._staging = f"{new}/{MOVING}"
        if is_within(host.resolve(new), host.resolve(self.old)):
            raise DataDirError(f"{new} is where the node's data is now")
        if not self._files.exists(new):
            raise DataDirError(f"{new} is gone. Was its disk unplugged?")
        if any(self._files.exists(f"{new}/{name}") for name in (METADATA, DATA)):
            raise DataDirError(f"{new} already holds a node's data")
        self.edit(config_text)

    def edit(self, text: str) -> str:
        """Return garage.toml with the new paths. Raises ConfigError if an old one would remain."""
        for is_ascii in (True, False):
            old, new = (json.dumps(p, ensure_ascii=is_ascii)[:-1] for p in (self.old, self.new))
            pattern = rf'{re.escape(old)}(?=/(?:{METADATA}|{DATA})["/])'
            text = new.join(re.split(pattern, text))
        settings = read_settings(text)
        entries = settings.get("data_dir")
        moved = f"{self.new}/{DATA}"
        listed = entries if isinstance(entries, list) else [{"path": entries}]
        own = [each for each in listed if isinstance(each, dict) and each.get("path") == moved]
        remaining = re.escape(json.dumps(self.old)[:-1]) + f'/(?:{METADATA}|{DATA})["/]'
        if (
            not own
            or settings.get("metadata_dir") != f"{self.new}/{METADATA}"
            or re.search(remaining, json.dumps(settings, default=str))
        ):
            raise ConfigError("The console can't edit the paths as they are written in garage.toml")
        if "capacity" in own[0]:
            own[0]["capacity"] = str(self._files.total_bytes(self.new))
            return with_setting(text, "", "data_dir", listed)
        return text

    def copy(self, report: Callable[[int], None]) -> None:
        """Make a verified, durable copy under the final names, and `report` the percentage done.

        Raises GarageLiteError, OSError or what `report` raises. Then call `discard`.
        """
        files = self._files
        remove_tree(self._files, self._staging)  # left by a power cut
        total = 0
        for path in self._entries():
            report(0)
            total += files.allocated_bytes(f"{self.old}/{path}")
        if files.free_bytes(self.new) < total + _SPARE_BYTES:
            raise DataDirError(f"{self.new} has too little free space for the node's data")
        make_directory_durably(files, self._staging)
        done = 0
        for path in self._entries():
            source, target = f"{self.old}/{path}", f"{self._staging}/{path}"
            if path.endswith("/"):
                files.make_directory(target)
            else:
                percent = min(99, 100 * done // max(1, total))
                self._copy_file(source, target, partial(report, percent))
            done += files.allocated_bytes(source)
        for path in self._entries():
            if path.endswith("/"):
                files.sync_directory(f"{self._staging}/{path}")
        for name in (DATA, METADATA):
            files.rename(f"{self._staging}/{name}", f"{self.new}/{name}")
        remove_tree(files, self._staging)
        files.sync_directory(self.new)

    def discard(self) -> None:
        """Delete the copy, which garage.toml must not name. Raises OSError."""
        for name in (METADATA, DATA, MOVING):
            remove_tree(self._files, f"{self.new}/{name}")

    def remove_old(self) -> None:
        """Delete the originals, once the node runs on the copy. Raises OSError."""
        for name in (METADATA, DATA):
            remove_tree(self._files, f"{self.old}/{name}")
        self._files.sync_directory(self.old)

    def _entries(self, directory: str = "") -> Iterator[str]:
        """Yield the relative paths to move, parents first. Those of directories end with "/"."""
        root = self._host.resolve(self.old)
        names = (
            self._files.names(f"{root}/{directory}") if directory else (f"{METADATA}/", f"{DATA}/")
        )
        for name in filterfalse(is_system_entry, names):
            path = f"{directory}{name}"
            if self._host.resolve(f"{root}/{path}") != f"{root}/{path}".rstrip("/"):
                raise DataDirError(f"{self.old}/{path} is a symbolic link, which can't be moved")
            yield path
            if name.endswith("/"):
                yield from self._entries(path)

    def _copy_file(self, source: str, target: str, tick: Callable[[], None]) -> None:
        written = hashlib.sha256()
        with closing(self._files.open(target, OpenMode.CREATE)) as file:
            size = 0
            for chunk in self._chunks(source, tick):
                written.update(chunk)
                _write_sparse(file, size, chunk)
                size += len(chunk)
            file.truncate(size)
            file.sync()
        self._files.uncache(target)
        found = hashlib.sha256()
        for chunk in self._chunks(target, tick):
            found.update(chunk)
        if found.digest() != written.digest():
            raise DataDirError(f"{target} differs from what was written: its disk is faulty")

    def _chunks(self, path: str, tick: Callable[[], None]) -> Iterator[bytes]:
        with closing(self._files.open(path, OpenMode.READ)) as file:
            for offset in range(0, file.size(), MIB):
                tick()
                yield file.read_at(offset, MIB)


def _write_sparse(file: File, offset: int, chunk: bytes) -> None:
    """Leave out pages of zeros, so that the holes in pack files take no space in the copy."""
    if _PAGE not in chunk:
        file.write_at(offset, [chunk])
        return
    for at in range(0, len(chunk), len(_PAGE)):
        if (page := chunk[at : at + len(_PAGE)]) != _PAGE:
            file.write_at(offset + at, [page])
