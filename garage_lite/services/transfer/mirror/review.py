"""The end of a run: checks the names of the copies, and then propagates deletions.

A server may list a copy under another name than its key (see names.py). That copy looks like an
object that the bucket lacks. The first pass therefore finds the keys that the server serves but
does not list. Later passes delete only objects that cannot be the copy of such a key, and report
keys that overwrite each other. Nothing is deleted unless both listings were read to their end.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from functools import partial
from typing import Final

from garage_lite.core.tasks import gather_or_cancel
from garage_lite.services.transfer.engine.interfaces import (
    Entry,
    FatalError,
    ObjectError,
    TemporaryError,
    TransferSource,
)
from garage_lite.services.transfer.engine.merge import Pair, pairs
from garage_lite.services.transfer.engine.report import FAILURES_MAX, Report
from garage_lite.services.transfer.engine.retry import retry
from garage_lite.services.transfer.mirror.destination import SAME_NAME, RemoteDestination
from garage_lite.services.transfer.mirror.names import KeyFilter, as_path, folded
from garage_lite.services.transfer.mirror.record import Run, Settings

_YIELD_KEYS: Final = 128
_RENAMED: Final = (
    "The server lists some copies under other names, for example without a leading slash. They are"
    " kept up to date, but a restore brings them back under those names."
)
_KEPT: Final = (
    "Some objects that the bucket lacks were not deleted, because they may be copies that the"
    " server lists under other names."
)


class Review:
    """Lasts for one run. `run` raises TransferError."""

    def __init__(
        self,
        source: TransferSource,
        destination: RemoteDestination,
        settings: Settings,
        run: Run,
        concurrency: int,
    ) -> None:
        self._source, self._destination, self._settings = source, destination, settings
        self._report: Report = run.report
        self._counts = run.report.counts(settings.name)
        self._started_ms = run.started_ms
        self._concurrency = concurrency
        self._unlisted = KeyFilter(str(run.started_ms).encode())
        """The folded names and the sizes of the copies that are not listed under their keys."""
        self._has_unlisted = self._has_extra = self._has_undecided = False
        self._unmatched = 0
        """Unlisted copies for which no object with a similar name has been found."""

    async def run(self) -> None:
        await self._each_pair(self._find_unlisted)
        if self._has_unlisted or self._has_extra:
            await self._each_pair(self._sweep)
        if self._has_undecided:
            await self._each_pair(self._sweep_undecided)

    async def _each_pair(self, handle: Callable[[Pair], Awaitable[None]]) -> None:
        async with (
            aclosing(self._source.listing()) as wanted,
            aclosing(self._destination.listing()) as found,
            aclosing(pairs(wanted, found, with_extra=self._settings.delete)) as paired,
        ):
            taking, taken = asyncio.Lock(), 0

            async def work() -> None:
                nonlocal taken
                while True:
                    async with taking:
                        pair = await anext(paired, None)
                        if (taken := taken + 1) % _YIELD_KEYS == 0:
                            await asyncio.sleep(0)
                    if pair is None:
                        return
                    await handle(pair)

            await gather_or_cancel(work() for _ in range(self._concurrency))

    async def _find_unlisted(self, pair: Pair) -> None:
        self._has_extra |= not pair.wanted
        if pair.found:
            return
        entry = pair.wanted[0]
        try:
            size = await self._check_copy(entry)
            if size is None:
                return
            self._unmatched += 1
            self._report.add_note(self._settings.name, entry.key, _RENAMED)
        except ObjectError:  # The server refuses this key, but may have an earlier copy.
            size = entry.size
        self._has_unlisted = True
        self._unlisted.add(f"name {folded(entry.key)}")
        self._unlisted.add(f"size {size}")

    async def _check_copy(self, entry: Entry) -> int | None:
        """Return the size of what the server has for a key, and report it if it is not the copy."""
        size, is_copy = await retry(self._report, partial(self._destination.compare, entry))
        if size is not None and not is_copy and entry.mtime_ms < self._started_ms:
            failures = self._report.failures
            if len(failures) < FAILURES_MAX and all(each.key != entry.key for each in failures):
                self._counts.conflicts += 1
                self._report.add_failure(self._settings.name, entry.key, SAME_NAME)
        return size

    def _is_similar(self, key: str) -> bool:
        return self._has_unlisted and f"name {folded(key)}" in self._unlisted

    async def _sweep(self, pair: Pair) -> None:
        if not pair.found:
            return
        found = pair.found[0]
        if pair.wanted:
            if self._is_similar(pair.key) and pair.wanted[0].etag != found.etag:
                await self._check_copy(pair.wanted[0])
        elif self._is_similar(pair.key):
            self._unmatched -= f"size {found.size}" in self._unlisted
        elif f"size {found.size}" in self._unlisted:
            self._has_undecided = True
        else:
            await self._delete(found)

    async def _sweep_undecided(self, pair: Pair) -> None:
        """Objects with the size of an unlisted copy stay unless every such copy was recognized."""
        if pair.wanted or not pair.found or self._is_similar(pair.key):
            return
        if self._unmatched > 0:
            self._report.add_note(self._settings.name, pair.key, _KEPT)
        else:
            await self._delete(pair.found[0])

    async def _delete(self, found: Entry) -> None:
        key = found.key
        try:
            if await retry(self._report, partial(self._source.lookup, key)):
                return
        except (ObjectError, TemporaryError) as error:
            raise FatalError(str(error)) from error
        await self._destination.restore.before_change(self._settings, found.mtime_ms)
        if doubt := await self._destination.doubt():
            raise FatalError(doubt)
        try:
            # The request might reach the object with the plain name instead.
            compare = partial(self._destination.compare, found)
            if as_path(key) != key and not (await retry(self._report, compare))[1]:
                self._report.add_note(self._settings.name, key, _KEPT)
                return
            await retry(self._report, partial(self._destination.delete, key))
            self._counts.deleted += 1
        except ObjectError as error:
            self._counts.failed += 1
            self._report.add_failure(self._settings.name, key, str(error))
