"""The audit log of changes made through the console: time, account, address, action and result.

    [{"at", "account", "address", "action", "about", "status", "details"}]

`about` is the id in the request's URL. `details` has the names of what was changed, as
handlers/audit.py selects them; a list that was shortened has its full length in `NAME_count`. File
transfers and previews are not recorded. The log is one small file in the console's directory.
"""

from __future__ import annotations

import asyncio
import json
import logging
import re
from collections import Counter, deque
from collections.abc import Mapping
from typing import Any, Final

from garage_lite.core.disk.fs.atomic import make_directory_durably, read_whole, replace_whole
from garage_lite.core.limits import KIB
from garage_lite.core.migrations.console import audit_entry
from garage_lite.core.model.accounts import NODE_ADMIN
from garage_lite.core.ports import Clock, Files

log = logging.getLogger(__name__)

NAME: Final = "audit.json"
LINES_MAX: Final = 500
_FILE_BYTES_MAX: Final = 512 * KIB
_TEXT_CHARS_MAX: Final = 100
_NAME_CHARS_MAX: Final = 160
_NAMES_MAX: Final = 3
_REPEAT_SECONDS: Final = 60
_UNSAFE: Final = frozenset({"POST", "PUT", "DELETE"})
_NOT_AUDITED: Final = re.compile(
    r"/language|/setup/(?!claim|restore).*|/api/pairing/(read|look|begin|confirm)|/api/objects/[^/]*/"
    r"(content|present|jobs/preview|thumbnail|uploads.*|zip.*)"
)


def is_audited(method: str, path: str) -> bool:
    return method in _UNSAFE and not _NOT_AUDITED.fullmatch(path)


def _bounded(details: Mapping[str, Any]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for name, value in details.items():
        if isinstance(value, list):
            found[name] = [_shortened(text) for text in value[:_NAMES_MAX]]
            if len(value) > _NAMES_MAX:
                found[f"{name}_count"] = len(value)
        else:
            found[name] = _shortened(value) if isinstance(value, str) else value
    return found


def _shortened(text: str) -> str:
    """Keep both ends of a long name. JSON can carry lone surrogates, which UTF-8 cannot."""
    half = _NAME_CHARS_MAX // 2
    text = f"{text[:half]}…{text[-half:]}" if len(text) > _NAME_CHARS_MAX else text
    return text.encode(errors="replace").decode()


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
            self._entries.extend(audit_entry(dict(line)) for line in json.loads(text or b"[]"))
        except (OSError, ValueError, TypeError) as error:
            log.warning("The audit log can't be read: %s", error)

    def entries(self) -> list[dict[str, Any]]:
        """Return the entries, newest first."""
        return list(reversed(self._entries))

    def record(
        self,
        method: str,
        path: str,
        about: str,
        address: str | None,
        status: int,
        details: Mapping[str, Any] | None = None,
        *,
        account: str = NODE_ADMIN,
        is_batch: bool = False,
    ) -> None:
        """Record a request if it is an audited change. The entry becomes durable shortly
        afterwards. The batches of one operation on a folder or bucket share an entry."""
        if not is_audited(method, path):
            return
        action = path.removeprefix("/v2/") if path.startswith("/v2/") else f"{method} {path}"
        now_s = self._clock.now_us() // 1_000_000
        entry: dict[str, Any] = {
            "at": now_s,
            "account": account,
            "address": address or "",
            "action": action[:_TEXT_CHARS_MAX],
            "about": about[:_TEXT_CHARS_MAX],
            "status": status,
            "details": _bounded(details or {}),
        }
        is_batch |= path.startswith("/api/objects/") and "folder" in entry["details"]
        if self._entries and is_batch:
            last = self._entries[-1]
            if {**last, "at": now_s} == entry and now_s - last["at"] <= _REPEAT_SECONDS:
                self._entries.pop()
        if len(self._entries) == LINES_MAX:
            self._drop_one()
        self._entries.append(entry)
        self._unsaved = True
        if self._saving is None or self._saving.done():
            self._saving = asyncio.create_task(self._save())

    async def flush(self) -> None:
        """Wait for the background write, and repeat a failed one once. Errors are logged."""
        if self._saving is not None:
            await self._saving
        await self._save()

    def _drop_one(self) -> None:
        """Drop the oldest entry of the account that has most, so that nobody can push out the
        entries of the others."""
        accounts = [str(each["account"]) for each in self._entries]
        del self._entries[accounts.index(Counter(accounts).most_common(1)[0][0])]

    async def _save(self) -> None:
        """Write the log repeatedly until no entry was added during the write."""
        while self._unsaved:
            self._unsaved = False
            content = self._encoded()
            try:
                await asyncio.to_thread(self._write, content)
            except OSError as error:
                log.warning("The audit log can't be written: %s", error)
                self._unsaved = True
                return

    def _encoded(self) -> bytes:
        """Return the file's content, after dropping the oldest entries that do not fit into it."""
        while True:
            content = json.dumps(list(self._entries), ensure_ascii=False).encode()
            if len(content) < _FILE_BYTES_MAX:
                return content
            for _ in range(1 + len(self._entries) // 20):
                self._drop_one()

    def _write(self, content: bytes) -> None:
        make_directory_durably(self._files, self._directory)
        replace_whole(self._files, self._directory, NAME, content)
