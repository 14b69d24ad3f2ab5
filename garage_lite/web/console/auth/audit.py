"""The audit log of changes made through the console: time, client address, action and result.

    GET /api/audit    [{"at", "address", "action", "about", "status"}], newest first

`about` is the id in the request's URL. Request bodies are not recorded, because they contain
secrets. File transfers and previews are not recorded either. The log is one small file in the
console's directory.
"""

from __future__ import annotations

import asyncio
import json
import logging
import re
from collections import deque
from typing import Any, Final

from garage_lite.core.disk.fs.atomic import make_directory_durably, read_whole, replace_whole
from garage_lite.core.limits import KIB
from garage_lite.core.ports import Clock, Files

log = logging.getLogger("garage_lite.web.console.audit")

NAME: Final = "audit.json"
LINES_MAX: Final = 500
_FILE_BYTES_MAX: Final = 512 * KIB
_TEXT_CHARS_MAX: Final = 100
_UNSAFE: Final = frozenset({"POST", "PUT", "DELETE"})
_NOT_AUDITED: Final = re.compile(
    r"/language|/setup/(?!claim|restore).*|/api/pairing/(read|look|begin|confirm)|/api/objects/[^/]*/"
    r"(content|present|uploads.*)|/v2/(Preview|Check|GetWorker|ListWorkers|GetBlockInfo).*"
)


class AuditLog:
    """The console's audit log."""

    def __init__(self, files: Files, directory: str, clock: Clock) -> None:
        """Load the log. An unreadable log is replaced by an empty one, because it must not block
        access to the console."""
        self._files, self._directory, self._clock = files, directory, clock
        self._entries: deque[dict[str, Any]] = deque(maxlen=LINES_MAX)
        self._saving: asyncio.Task[None] | None = None
        self._unsaved = False
        try:
            text = read_whole(files, f"{directory}/{NAME}", _FILE_BYTES_MAX)
            self._entries.extend(dict(line) for line in json.loads(text or b"[]"))
        except (OSError, ValueError, TypeError) as error:
            log.warning("The record of what was changed can't be read: %s", error)

    def entries(self) -> list[dict[str, Any]]:
        """Return the entries, newest first."""
        return list(reversed(self._entries))

    def record(self, method: str, path: str, about: str, address: str | None, status: int) -> None:
        """Record a request if it is an audited change. The entry becomes durable shortly
        afterwards."""
        if method not in _UNSAFE or _NOT_AUDITED.fullmatch(path):
            return
        action = path.removeprefix("/v2/") if path.startswith("/v2/") else f"{method} {path}"
        self._entries.append(
            {
                "at": self._clock.now_us() // 1_000_000,
                "address": address or "",
                "action": action[:_TEXT_CHARS_MAX],
                "about": about[:_TEXT_CHARS_MAX],
                "status": status,
            }
        )
        self._unsaved = True
        if self._saving is None or self._saving.done():
            self._saving = asyncio.create_task(self._save())

    async def _save(self) -> None:
        """Write the log repeatedly until no entry was added during the write."""
        while self._unsaved:
            self._unsaved = False
            content = json.dumps(list(self._entries), ensure_ascii=False).encode()
            try:
                await asyncio.to_thread(self._write, content)
            except OSError as error:
                log.warning("The record of what was changed can't be written: %s", error)
                return

    def _write(self, content: bytes) -> None:
        make_directory_durably(self._files, self._directory)
        replace_whole(self._files, self._directory, NAME, content)
