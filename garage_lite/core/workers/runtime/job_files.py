"""Loads, saves and forgets the records of jobs, one JSON file for each.

A file may contain credentials. It has mode 0600 and is replaced atomically.
"""

from __future__ import annotations

import asyncio
import errno
import hashlib
import logging
from collections.abc import Callable
from functools import partial
from typing import Any, Final, Protocol

from garage_lite.core.disk.fs.atomic import make_directory_durably, read_whole, replace_whole
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.disk.monitored_files import run_on_disk
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ports import Files
from garage_lite.core.records import dumps, loads, pack, unpack
from garage_lite.core.workers.runtime.job import JobState

log = logging.getLogger(__name__)

_FILE_BYTES_MAX: Final = 8 * 1024 * 1024
_SUFFIX: Final = ".json"
_ENDED: Final = object()
"""The mark of a job whose outcome is recorded, so that no late checkpoint may follow."""


class _HasState(Protocol):
    @property
    def state(self) -> JobState: ...


class JobFiles:
    """The files in one directory. Changes take effect in the order of the calls. All methods raise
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
        content = dumps(document)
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
        return None if content is None else loads(content)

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


class JobStore[R]:
    """The records of one kind of job, by name. Methods raise OSError unless they say otherwise."""

    def __init__(
        self,
        kind: type[R],
        files: JobFiles,
        ended: JobFiles | None = None,
        *,
        migrate: Callable[[Any], Any] = lambda document: document,
    ) -> None:
        """With `ended`, outcomes are kept apart, so that `files` shows whether there is work.
        `migrate` converts a stored document to its current form (core/migrations/jobs.py)."""
        self.files, self._kind, self._ended, self._migrate = files, kind, ended, migrate
        self.records: dict[str, R] = {}
        """Oldest first."""
        self.damaged: dict[str, ValueError] = {}
        """The files that `load` could not understand, and why."""
        self._marks: dict[str, object] = {}
        """What `save` last wrote, for each name that may have a file."""
        self._displaced: list[str] = []

    async def load(self, started: Callable[[R], int]) -> None:
        """Read all records, and order them by `started`."""
        ended = {} if self._ended is None else await self._ended.load()
        active, found = await self.files.load(), {}
        for name, document in (active | ended).items():
            self._marks[name] = None
            try:
                record = unpack(self._kind, self._migrate(document))
                if not isinstance(started(record), int):
                    raise ValueError("its time is not a number")
                found[name] = record
            except ValueError as error:
                self.damaged[name] = error
        for name in active.keys() & ended.keys():
            await _discard(self.files, name)
        self.records = dict(sorted(found.items(), key=lambda item: started(item[1])))

    async def read(self, name: str) -> R | None:
        """Return one record without listing it. Raises ValueError if it is damaged."""
        document = await self.files.read(name)
        return None if document is None else unpack(self._kind, self._migrate(document))

    def running[S: _HasState](self: JobStore[S]) -> list[S]:
        """Return the jobs that have not ended. After `load`, these are the ones to resume."""
        return [each for each in self.records.values() if each.state is JobState.RUNNING]

    def add(self, name: str, record: R) -> None:
        """List a record as the newest."""
        self.records.pop(name, None)
        self.records[name] = record

    async def save(self, name: str, record: R, mark: object = None) -> None:
        """Make a record durable. Write nothing if it is unchanged, so that the disk can sleep.

        A record with the same `mark` as in the last call counts as unchanged.
        """
        document = pack(record)
        mark = mark or hashlib.blake2b(dumps(document), digest_size=16).digest()
        if self._marks.get(name) not in (mark, _ENDED):
            writing = self._marks[name] = object()
            await self.files.save(name, document)
            if self._marks.get(name) is writing:
                self._marks[name] = mark

    async def finish(self, name: str, record: R) -> None:
        """Save an outcome. Even if that fails, the next start does not find the job running."""
        self._marks[name], is_replaced = _ENDED, False
        try:
            await (self._ended or self.files).save(name, pack(record))
            is_replaced = self._ended is None
        finally:
            if not is_replaced:
                await _discard(self.files, name)

    async def remove(self, name: str) -> None:
        """Delete a record. If that fails, it stays listed."""
        self._marks.pop(name, None)
        await self.files.remove(name)
        self.records.pop(name, None)
        self.damaged.pop(name, None)

    async def forget(self, name: str) -> None:
        """Like `remove`, but an error is only logged. The next start then finds the file again."""
        for known in (self.records, self.damaged, self._marks):
            known.pop(name, None)
        for files in filter(None, (self._ended, self.files)):
            await _discard(files, name)

    def make_room[S: _HasState](
        self: JobStore[S], most: int, choose: Callable[[list[S]], S] = lambda ended: ended[0]
    ) -> None:
        """Drop ended jobs until `most` records are left. `clean` removes their files."""
        while len(self.records) > most:
            ended = {n: e for n, e in self.records.items() if e.state is not JobState.RUNNING}
            chosen = choose([*ended.values()])
            del self.records[name := next(n for n, each in ended.items() if each is chosen)]
            self._displaced += [name] if name in self._marks else []

    async def clean(self, *, with_damaged: bool = False) -> None:
        """Forget the files of the records that `make_room` has dropped."""
        self._displaced += self.damaged if with_damaged else ()
        while self._displaced:
            await self.forget(self._displaced.pop())


async def _discard(files: JobFiles, name: str) -> None:
    try:
        await files.remove(name)
    except (GarageLiteError, OSError) as error:
        log.error("The record of the job %s can't be removed: %s", name, error)
