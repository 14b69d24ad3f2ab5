"""Records what an import did with each key: a summary in its record, and files beside that.

    ID.N.list   a line "PATH <tab> MESSAGE" for each key that the last pass over bucket N left out
    ID.list     the same for the files that any pass has replaced, numbered or renamed
    ID.N.copied a digest of each copied entry, because a deletion may leave no trace in the bucket

The files are not synced, and an import continues without them. The record has the size that each
list should have, so a list that lacks lines says so.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable
from contextlib import closing
from hashlib import blake2b
from typing import Final

from garage_lite.core.disk.fs.atomic import read_whole
from garage_lite.core.disk.monitored_files import run_on_disk
from garage_lite.core.limits import MIB
from garage_lite.core.ports import OpenMode
from garage_lite.core.text.message import coded
from garage_lite.core.text.normalize import printable
from garage_lite.services.transfer.engine.interfaces import Entry
from garage_lite.services.transfer.importing.context import ImportContext
from garage_lite.services.transfer.importing.folder_source import Stamp
from garage_lite.services.transfer.importing.record import ImportRecord

log = logging.getLogger(__name__)

LISTS_BYTES_MAX: Final = 256 * MIB
PAGE_BYTES: Final = MIB // 2
_DIGEST_BYTES: Final = 8
_DIGESTS_BYTES_MAX: Final = 8 * MIB
"""A repeated pass has them in memory."""
_INCOMPLETE: Final = "This list is incomplete: the node could not save all of it.\n"


class Journal:
    def __init__(self, context: ImportContext, record: ImportRecord) -> None:
        self._files, self._directory, self.record = context.files, context.directory, record
        self._stem, self._lock = f"{self._directory}/{record.id}", asyncio.Lock()
        self._log_level = logging.WARNING
        self._copied = defaultdict[bytes, bytearray](bytearray)

    async def start_pass(self, bucket: str) -> None:
        """Forget what this pass will find again, and load what the earlier ones copied."""
        record, self._bucket = self.record, bucket
        self._part = f".{[each.name for each in record.buckets].index(bucket)}"
        record.causes = [each for each in record.causes if each.bucket != bucket or each.is_change]
        record.list_bytes |= {self._part: 0, "": record.list_bytes.get("", 0)}

        def load() -> None:
            self._copied.clear()
            if self._files.exists(path := f"{self._stem}{self._part}.list"):
                self._files.remove(path)
            digests = read_whole(self._files, f"{self._stem}{self._part}.copied") or b""
            for at in range(0, len(digests), _DIGEST_BYTES):
                self._copied[digests[at : at + 1]] += digests[at : at + _DIGEST_BYTES]

        await self._on_disk(load)

    def was_copied(self, entry: Entry) -> bool:
        """Return whether an earlier pass is known to have copied exactly this entry."""
        return (digest := _digest(entry)) in self._copied[digest[:1]]

    async def add_outcome(self, entry: Entry, failure: str | None) -> None:
        """See `RunOptions.on_outcome`."""
        if failure is None:
            return await self._append(f"{self._part}.copied", _digest(entry), _DIGESTS_BYTES_MAX)
        if entry.key.endswith("/") and Stamp.of(entry).problem:  # Its files were not listed.
            failure = coded(
                "import.whole_folder", t"A whole folder is missing. {failure:message}", names="why"
            )
        self.record.count_cause(self._bucket, entry.key, failure)
        await self.add_line(entry.key, failure)

    async def add_line(self, key: str, message: str, *, is_change: bool = False) -> None:
        sizes, part = self.record.list_bytes, "" if is_change else self._part
        if is_change:
            self.record.count_cause(self._bucket, key, message, is_change=True)
        line = f"{self._bucket}/{printable(key)}\t{printable(message)}\n".encode(errors="replace")
        sizes[part] += len(line)
        if sum(sizes.values()) <= LISTS_BYTES_MAX:
            await self._append(f"{part}.list", line, LISTS_BYTES_MAX)

    async def _append(self, suffix: str, content: bytes, size_max: int) -> None:
        def append(path: str = self._stem + suffix) -> None:
            mode = OpenMode.UPDATE if self._files.exists(path) else OpenMode.CREATE
            with closing(self._files.open(path, mode)) as file:
                if (size := file.size()) < min(size_max, self._files.free_bytes(path) // 4):
                    file.write_at(size, [content])

        await self._on_disk(append)

    async def _on_disk(self, step: Callable[[], None]) -> None:
        async with self._lock:
            try:
                await run_on_disk(self._files, self._directory, step)
            except OSError as error:
                log.log(self._log_level, "The import continues without its full list: %s", error)
                self._log_level = logging.DEBUG

    async def remove_others(self, ids: set[str]) -> None:
        """Remove the files of all imports but these."""

        def remove() -> None:
            for name in self._files.names(self._directory):
                if name.endswith((".list", ".copied")) and name.partition(".")[0] not in ids:
                    self._files.remove(f"{self._directory}/{name}")

        await self._on_disk(remove)

    def read(self, offset: int) -> tuple[str, int | None]:
        """Return some lines of the lists, and the next offset, if any. Blocks. Raises OSError."""
        start, is_whole = 0, bool(self.record.list_bytes)
        for part, expected in list(self.record.list_bytes.items()):
            path = f"{self._stem}{part}.list"
            size = self._files.file_size(path) if self._files.exists(path) else 0
            if offset < start + size:
                with closing(self._files.open(path, OpenMode.READ)) as file:
                    page = file.read_at(offset - start, PAGE_BYTES)
                page = page[: page.rfind(b"\n") + 1] or page
                return page.decode(errors="replace"), offset + len(page)
            start, is_whole = start + size, is_whole and size >= expected
        return "" if is_whole else _INCOMPLETE, None


def _digest(entry: Entry) -> bytes:
    return blake2b(repr(entry[:3]).encode(), digest_size=_DIGEST_BYTES).digest()
