"""Copies the objects of a source to an export folder.

Several objects are read at a time, which hides the latency of a cluster. Their outcomes are
committed in key order, and all that are ready share one sync of the journal. The listing is merged
with the records of earlier runs, so that finished files are skipped and no file is forgotten.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import itertools
import re
from collections import deque
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import asdict, dataclass
from functools import partial
from typing import Any, Final

from garage_lite.core.limits import KIB
from garage_lite.core.model.file_paths import key_text, map_key
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.services.export.folder import Folder, Outcome, write_all
from garage_lite.services.export.manifest import (
    FILE_TIME,
    Position,
    Record,
    file_time_ms,
    object_record,
    position,
)
from garage_lite.services.export.source import (
    PREFETCH_BYTES,
    PREFETCH_OBJECTS,
    Content,
    DamagedEntry,
    Entry,
    ExportSource,
    Prefetch,
    Unreadable,
    entries,
    prefetched_bytes,
    with_prefixes,
)

Work = Callable[[], Coroutine[Any, Any, list[Outcome]]]

PENDING_MAX: Final = 64
"""Maximum number of objects that are being read or are waiting for their commit."""
SMALL_READS_MAX: Final = 32
LARGE_READS_MAX: Final = 4
SMALL_BYTES_MAX: Final = 128 * KIB
_PREVIOUS_BATCH: Final = 256


@dataclass
class Totals:
    """The counts of a run. They are the fields of the manifest's last record."""

    exported: int = 0
    bytes: int = 0
    unchanged: int = 0
    """The exported objects whose file an earlier run had written."""
    renamed: int = 0
    uncertain: int = 0
    failed: int = 0
    deleted: int = 0
    kept: int = 0
    damage: int = 0
    omitted: int = 0
    """Older versions that were not asked for."""

    @property
    def complete(self) -> bool:
        return not (self.failed or self.damage or self.uncertain)


async def in_thread[T](function: Callable[..., T], *arguments: Any) -> T:
    """Run a blocking function. A cancelled caller waits for it, so that its files stay open."""
    future = asyncio.get_running_loop().run_in_executor(None, function, *arguments)
    try:
        # `shield` would log the error of a call whose caller was cancelled.
        await asyncio.wait([future])
    except asyncio.CancelledError:
        await asyncio.gather(future, return_exceptions=True)
        raise
    return future.result()


class Exporter:
    """One run of an export."""

    def __init__(
        self,
        source: ExportSource,
        folder: Folder,
        report: Callable[[Record], None],
        *,
        all_versions: bool = False,
        customer_keys: Mapping[str, CustomerKey] | None = None,
        prefetch: Prefetch | None = None,
    ) -> None:
        """`report` receives each record once it is durable. `customer_keys` are keyed by MD5."""
        self._source = source
        self._folder = folder
        self._report = report
        self._all_versions = all_versions
        self._customer_keys = customer_keys or {}
        self.totals = Totals()
        self.bytes_read = 0
        self._small_reads = asyncio.Semaphore(SMALL_READS_MAX)
        self._large_reads = asyncio.Semaphore(LARGE_READS_MAX)
        self._pending: deque[asyncio.Task[list[Outcome]]] = deque()
        self._prefetch = prefetch
        self._batch: list[tuple[Work, Entry | None]] = []
        self._batch_bytes = 0
        self._previous = folder.previous()
        self._upcoming: deque[Record] = deque()
        self._previous_ended = False

    async def run(self, header: Record) -> None:
        """Export the bucket and write the manifest. Raises OSError and the source's errors."""
        damage = [{"type": "damage", "reason": text} for text in self._source.bucket.damage]
        try:
            await self._commit([Outcome(record) for record in (header, *damage)])
            await self._export_all()
        finally:
            for task in self._pending:
                task.cancel()
            await asyncio.gather(*self._pending, return_exceptions=True)
        summary = {"type": "summary", "complete": self.totals.complete, **asdict(self.totals)}
        await in_thread(self._folder.finish, summary)

    async def _export_all(self) -> None:
        damaged_key = None
        async for entry in with_prefixes(entries(self._source)):
            if isinstance(entry, DamagedEntry):
                damaged_key = entry.key
                await self._add(partial(_damaged, entry))
            elif self._all_versions or (entry.current and entry.version.has_data):
                uncertain = entry.key == damaged_key or self._source.may_be_outdated(entry)
                record = object_record(entry)
                earlier = await self._earlier_records(position(record))
                is_new = all(each["timestamp"] != record["timestamp"] for each in earlier)
                work = partial(self._export, entry, record, earlier, uncertain)
                await self._add(work, entry if is_new else None)
            else:
                self.totals.omitted += entry.version.has_data
        await self._earlier_records(None)
        await self._start_batch()
        while self._pending:
            await self._commit_ready()

    async def _earlier_records(self, at: Position | None) -> list[Record]:
        """Return the earlier runs' records for a position, after carrying over those before it."""
        found: list[Record] = []
        while True:
            if not self._upcoming and not self._previous_ended:
                batch = itertools.islice(self._previous, _PREVIOUS_BATCH)
                await in_thread(self._upcoming.extend, batch)
                self._previous_ended = not self._upcoming
            if not self._upcoming or (at is not None and position(self._upcoming[0]) > at):
                return found
            record = self._upcoming.popleft()
            if position(record) == at:
                found.append(record)
            else:
                await self._add(partial(self._carry_over, record))

    async def _add(self, work: Work, needed: Entry | None = None) -> None:
        """`needed` is the version that the work is expected to read."""
        if self._prefetch is None:
            return await self._start(work())
        self._batch.append((work, needed))
        self._batch_bytes += prefetched_bytes(needed.version) if needed else 0
        if len(self._batch) >= PREFETCH_OBJECTS or self._batch_bytes >= PREFETCH_BYTES:
            await self._start_batch()

    async def _start_batch(self) -> None:
        batch, self._batch, self._batch_bytes = self._batch, [], 0
        if self._prefetch is not None and batch:
            while self._pending:
                await self._commit_ready()
            await self._prefetch([needed for _, needed in batch if needed])
        for work, _ in batch:
            await self._start(work())

    async def _start(self, work: Coroutine[Any, Any, list[Outcome]]) -> None:
        self._pending.append(asyncio.create_task(work))
        if len(self._pending) >= PENDING_MAX or self._pending[0].done():
            await self._commit_ready()

    async def _commit_ready(self) -> None:
        """Wait for the oldest object, and commit it with the finished ones that follow it."""
        await asyncio.wait([self._pending[0]])
        outcomes: list[Outcome] = []
        while self._pending and self._pending[0].done():
            if outcomes and self._pending[0].exception() is not None:
                break  # Keep what is finished. The next call raises the error.
            outcomes += self._pending.popleft().result()
        await self._commit(outcomes)

    async def _commit(self, outcomes: list[Outcome]) -> None:
        await in_thread(self._folder.commit, outcomes)
        totals = self.totals
        for outcome in outcomes:
            record, status = outcome.record, outcome.record.get("status")
            totals.damage += record["type"] == "damage"
            totals.failed += status == "failed"
            totals.deleted += status == "deleted"
            totals.kept += status == "kept"
            if status == "exported":
                totals.exported += 1
                totals.bytes += record["size"]
                totals.unchanged += outcome.wanted is None
                totals.renamed += is_renamed(record)
                totals.uncertain += "uncertain" in record
            self._report(record)

    async def _carry_over(self, record: Record) -> list[Outcome]:
        return _kept([record]) if await in_thread(self._folder.is_intact, record) else []

    async def _export(
        self, entry: Entry, record: Record, earlier: list[Record], uncertain: bool
    ) -> list[Outcome]:
        """Return the outcome of one version, followed by the earlier files that stay beside it."""
        intact = [each for each in earlier if await in_thread(self._folder.is_intact, each)]
        same = next((each for each in intact if each["timestamp"] == record["timestamp"]), None)
        if not entry.version.has_data:
            outcome = Outcome(record)
        elif same is not None:
            file = {"path": same["path"], FILE_TIME: file_time_ms(same)}
            outcome = Outcome(record | {"status": "exported", **file})
        else:
            try:
                outcome = await self._fetch(entry, record)
            except Unreadable as error:
                outcome = Outcome(record | {"status": "failed", "reason": str(error)})
        if outcome.wanted is not None and outcome.wanted.file is not None:
            # A newer file is never replaced: the source may be an outdated replica.
            older = (each for each in intact if each["timestamp"] <= outcome.record["timestamp"])
            outcome.replaces = next(older, None)
        if uncertain:
            outcome.record["uncertain"] = True
        others = [each for each in intact if each is not same and each is not outcome.replaces]
        return [outcome, *_kept(others)]

    async def _fetch(self, entry: Entry, record: Record) -> Outcome:
        """Write a version to its temporary file. Raises Unreadable."""
        encryption = entry.version.meta.encryption
        key = self._customer_keys.get(encryption.key_md5) if encryption else None
        if entry.version.meta.needs_customer_key and key is None:
            raise Unreadable("it is encrypted with SSE-C; pass its key with --sse-c-key-file")
        is_small = entry.version.size <= SMALL_BYTES_MAX
        async with self._small_reads if is_small else self._large_reads:
            content = await self._source.read(entry, not self._all_versions, key)
            if content is None:
                return Outcome(record | {"status": "deleted"})
            version = content.version
            record = object_record(entry._replace(version=version)) | {"status": "exported"}
            wanted = map_key(
                entry.key,
                empty=not version.size,
                is_prefix=entry.is_prefix,
                version="" if entry.current else record["timestamp"],
                label="" if entry.current else "." + re.sub(r"[-:]|\.\d+", "", record["modified"]),
            )
            if wanted.file is None:
                await _drain(content)
            else:
                await self._write(content, record)
        return Outcome(record, wanted)

    async def _write(self, content: Content, record: Record) -> None:
        with contextlib.ExitStack() as stack:
            # The stack closes the file even if this task is cancelled while it is being created.
            file = await in_thread(lambda: stack.enter_context(self._folder.create(record)))
            try:
                size = 0
                async for chunk in content.chunks:
                    await in_thread(write_all, file, chunk)
                    size += len(chunk)
                    self.bytes_read += len(chunk)
                if size != record["size"]:
                    raise Unreadable(f"{size} bytes were read instead of {record['size']}")
            except (Unreadable, OSError) as error:
                if isinstance(error, OSError) and error.errno != errno.EFBIG:
                    raise
                await in_thread(self._folder.discard, file, record)
                if isinstance(error, Unreadable):
                    raise
                await _drain(content)
                raise Unreadable("it is too large for a file on this file system") from error
            await in_thread(self._folder.seal, file, record)


def is_renamed(record: Record) -> bool:
    """Return whether the current version of a key was exported to a path other than the key."""
    return bool(record["current"] and record["path"] != record["key"])


def _kept(records: list[Record]) -> list[Outcome]:
    return [Outcome(record | {"status": "kept"}) for record in records]


async def _damaged(entry: DamagedEntry) -> list[Outcome]:
    key = key_text(entry.key)
    reason = f"a version of {key} is lost: {entry.reason}"
    return [Outcome({"type": "damage", "key": key, "reason": reason})]


async def _drain(content: Content) -> None:
    async for _ in content.chunks:
        pass
