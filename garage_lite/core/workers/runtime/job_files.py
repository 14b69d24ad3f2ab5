"""Saves the state of jobs, one JSON file for each.

A file may contain credentials. It has mode 0600 and is replaced atomically.
"""

from __future__ import annotations

import asyncio
import errno
import json
import logging
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from garage_lite.core.disk.fs.atomic import make_directory_durably, read_whole, replace_whole
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.disk.monitored_files import run_on_disk
from garage_lite.core.ports import Files

log = logging.getLogger(__name__)

_FILE_BYTES_MAX: Final = 8 * 1024 * 1024
_SUFFIX: Final = ".json"


class JobFiles:
    """The jobs in one directory. Changes take effect in the order of the calls. All methods raise
    OSError."""

    def __init__(self, files: Files, directory: str, marker: str | None = None) -> None:
        """Nothing is written while the path `marker` is missing, as below an unused mount point."""
        self._marker = marker
        self._files = files
        self._directory = directory
        self._lock = asyncio.Lock()
        self._run = partial(run_on_disk, files, directory)

    async def load(self) -> dict[str, Any]:
        """Return the documents by name. A file that is not JSON is logged, and is None here."""
        async with self._lock:
            return await self._run(self._load)

    async def read(self, name: str) -> Any:
        """Return one document, or None if there is none. Raises ValueError if it is not JSON."""
        async with self._lock:
            return await self._run(self._read, name + _SUFFIX)

    async def save(self, name: str, document: Any) -> None:
        """Replace a job's file. It is durable on return."""
        content = json.dumps(document).encode()
        await self._change(lambda: self._write(name + _SUFFIX, content))

    async def remove(self, name: str) -> None:
        await self._change(lambda: self._remove(name + _SUFFIX))

    async def flush(self) -> None:
        """Wait for the changes whose callers were canceled."""
        await self._change(lambda: None)

    async def _change(self, change: Callable[[], None]) -> None:
        async def in_turn() -> None:
            async with self._lock:
                await self._run(change)

        # A canceled caller must not release the lock while the thread still writes.
        await asyncio.shield(in_turn())

    def _load(self) -> dict[str, Any]:
        documents: dict[str, Any] = {}
        if not self._files.exists(self._directory):
            return documents
        for name in own_names(self._files, self._directory):
            path = f"{self._directory}/{name}"
            if name.endswith(_SUFFIX + ".new"):
                self._files.remove(path)
            elif name.endswith(_SUFFIX):
                try:
                    documents[name.removesuffix(_SUFFIX)] = self._read(name)
                except ValueError:
                    log.error("%s is damaged and is ignored", path)
                    documents[name.removesuffix(_SUFFIX)] = None
        return documents

    def _read(self, name: str) -> Any:
        content = read_whole(self._files, f"{self._directory}/{name}", _FILE_BYTES_MAX)
        return None if content is None else json.loads(content)

    def _write(self, name: str, content: bytes) -> None:
        if self._marker is not None and not self._files.exists(self._marker):
            raise FileNotFoundError(errno.ENOENT, "Its disk is missing", self._marker)
        if not self._files.exists(self._directory):
            make_directory_durably(self._files, self._directory)
        replace_whole(self._files, self._directory, name, content)

    def _remove(self, name: str) -> None:
        if self._files.exists(path := f"{self._directory}/{name}"):
            self._files.remove(path)
            self._files.sync_directory(self._directory)
