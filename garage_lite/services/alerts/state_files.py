"""The small JSON files in which alerts survive a restart. They have mode 0600, and all methods
block."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from typing import Any, Final

from garage_lite.core.disk.fs.atomic import NEW_SUFFIX, read_whole, replace_whole
from garage_lite.core.limits import MIB
from garage_lite.core.net.rpc.identity import SECRET_NAME
from garage_lite.core.ports import Files
from garage_lite.core.records import dumps, loads

log = logging.getLogger(__name__)

_BYTES_MAX: Final = 2 * MIB


class StateFile:
    """A document that is written only when it changes. An empty one has no file.

    No method raises OSError, because an alert must be sent even if this disk has failed.
    """

    def __init__(self, files: Files, directory: str, name: str) -> None:
        self._files, self._directory, self._name = files, directory, name
        self._path = f"{directory}/{name}"
        self._lock = threading.Lock()
        self._stored: bytes | None = None
        self._loaded: dict[str, Any] = {}
        self._device: int | None = None
        self.is_behind = False
        """Whether the last attempt to save has failed."""

    def load(self) -> dict[str, Any]:
        try:
            self._device = self._files.device(self._directory)
            self._stored = read_whole(self._files, self._path, _BYTES_MAX)
            document = {} if self._stored is None else loads(self._stored)
        except (OSError, ValueError, RecursionError) as error:
            log.warning("%s can't be read and is ignored: %s", self._path, error)
            self._stored = b""
            return {}
        document = document if isinstance(document, dict) else {}
        self._loaded = dict(document)
        return document

    def save(self, current: Callable[[], dict[str, Any]]) -> None:
        """Store `current()` without its empty values, and the loaded keys that it never had."""
        with self._lock:
            known = current()
            self._loaded = {key: value for key, value in self._loaded.items() if key not in known}
            document = self._loaded | {key: value for key, value in known.items() if value}
            content = dumps(document, sort_keys=True) if document else None
            if content == self._stored and not self.is_behind:
                return
            try:
                self._replace(content)
            except OSError as error:
                if not self.is_behind:
                    log.warning("%s can't be written: %s", self._path, error)
                self.is_behind = True
            else:
                self._stored, self.is_behind = content, False

    def _replace(self, content: bytes | None) -> None:
        # A disk that was unplugged comes back as another device, and with the node's key.
        is_other = self._files.device(self._directory) != self._device
        if is_other and not self._files.exists(f"{self._directory}/{SECRET_NAME}"):
            raise OSError("its disk is not mounted")
        if content is not None:
            replace_whole(self._files, self._directory, self._name, content)
            return
        for path in (self._path, self._path + NEW_SUFFIX):
            if self._files.exists(path):
                self._files.remove(path)
        self._files.sync_directory(self._directory)
