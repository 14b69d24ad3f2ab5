"""Copies the differences of one bucket, several keys at a time.

A run keeps no position. After an interruption, the next run compares the listings again and skips
what is already there.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final

from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.text.message import said
from garage_lite.services.transfer.client.backoff import may_pass
from garage_lite.services.transfer.engine.interfaces import (
    Destination,
    Entry,
    History,
    ObjectChanged,
    ObjectConflict,
    ObjectError,
    ObjectGone,
    ObjectSkipped,
    TemporaryError,
    TransferSource,
)
from garage_lite.services.transfer.engine.merge import Pair, pairs, without_repeats
from garage_lite.services.transfer.engine.report import Counts, Report
from garage_lite.services.transfer.engine.retry import retry

_CHANGES_MAX: Final = 4
"""How often a key may change at the source before its copy is given up."""
_FAILURES_IN_A_ROW_MAX: Final = 32
"""After this many keys in a row have used up their retries, the fault is not theirs."""
_ENTRIES_IN_FLIGHT_MAX: Final = 2000
"""No further key starts while those in progress have this many versions."""
_YIELD_KEYS: Final = 128


@dataclass(frozen=True, slots=True)
class RunOptions:
    concurrency: int = 16
    """Keys in progress at a time."""
    on_extra: Callable[[str], None] | None = None
    """Called with each key that the destination lists and the source has not listed so far."""
    on_outcome: Callable[[Entry, str | None], Awaitable[None]] = lambda *_: asyncio.sleep(0)
    """Called with each entry that was copied, and None, or that was not, and the cause."""


async def count_source(source: TransferSource, report: Report, bucket: str) -> None:
    """List the source to fill in the bucket's totals. Raises TransferError."""
    total = size = 0
    async with aclosing(source.listing()) as listing, aclosing(without_repeats(listing)) as unique:
        async for history in unique:
            total += 1
            size += _size(history)
    counts = report.counts(bucket)
    if counts.total is None:
        counts.total, counts.total_bytes = total, size


async def copy_bucket(
    source: TransferSource,
    destination: Destination,
    report: Report,
    bucket: str,
    options: RunOptions,
) -> bool:
    """Copy what differs, and record the outcome of every key in the report under `bucket`.

    Return whether keys failed during an outage that may have ended, so that another run is worth
    it. Raises TransferError if the run had to stop before the last key. It may be called again with
    the same report.
    """
    report.start_over(bucket)
    return await _Run(source, destination, report, bucket, options).run()


def _size(history: History) -> int:
    return sum(entry.size for entry in history)


class _KeyTransfer:
    """See `interfaces.KeyTransfer`."""

    def __init__(self, report: Report, bucket: str, pair: Pair) -> None:
        self._report = report
        self._bucket = bucket
        self._counts = report.counts(bucket)
        self._key = pair.key
        self._left = _size(pair.wanted)

    async def retry[T](self, step: Callable[[], Awaitable[T]]) -> T:
        return await retry(self._report, step)

    def advance(self, size: int) -> None:
        self._report.transferred_bytes += size
        counted = min(size, self._left)
        self._left -= counted
        self._counts.done_bytes += counted

    def note(self, message: str) -> None:
        self._report.add_note(self._bucket, self._key, message)

    def end(self) -> None:
        self._counts.done_bytes += self._left


class _Run:
    def __init__(
        self,
        source: TransferSource,
        destination: Destination,
        report: Report,
        bucket: str,
        options: RunOptions,
    ) -> None:
        self._source = source
        self._destination = destination
        self._report = report
        self._bucket = bucket
        self._options = options
        self._counts: Counts = report.counts(bucket)
        self._copied_earlier = self._counts.copied
        """Keys that an interrupted pass copied. This pass finds them unchanged."""
        self._running: dict[str, asyncio.Task[None]] = {}
        self._entries_in_flight = 0
        self._key_ended = asyncio.Event()
        self._error: BaseException | None = None
        self._failures_in_a_row = 0
        self._has_recovered = False

    async def run(self) -> bool:
        on_extra = self._options.on_extra
        try:
            async with (
                aclosing(self._source.listing()) as wanted,
                aclosing(without_repeats(wanted)) as unique,
                aclosing(self._destination.listing()) as found,
                aclosing(pairs(unique, found, with_extra=on_extra is not None)) as paired,
            ):
                async for pair in paired:
                    if pair.wanted:
                        await self._dispatch(pair)
                    elif on_extra is not None:
                        on_extra(pair.key)
            while self._running:
                await self._wait_for_a_key()
            self._raise_error()
        finally:
            await cancel_and_wait(*self._running.values())
        self._counts.total, self._counts.total_bytes = self._counts.done, self._counts.done_bytes
        return self._has_recovered

    async def _dispatch(self, pair: Pair) -> None:
        self._raise_error()
        if pair.found and self._destination.is_up_to_date(pair.wanted, pair.found):
            self._counts.done_bytes += _size(pair.wanted)
            self._count_unchanged()
            if self._counts.done % _YIELD_KEYS == 0:
                await asyncio.sleep(0)
            return
        while (
            len(self._running) >= self._options.concurrency
            or self._entries_in_flight >= _ENTRIES_IN_FLIGHT_MAX
            or pair.key in self._running
        ):
            await self._wait_for_a_key()
        self._entries_in_flight += len(pair.wanted) + len(pair.found or ())
        self._running[pair.key] = asyncio.create_task(self._handle(pair))

    async def _wait_for_a_key(self) -> None:
        self._key_ended.clear()
        await self._key_ended.wait()
        self._raise_error()

    def _raise_error(self) -> None:
        if self._error is not None:
            raise self._error

    async def _handle(self, pair: Pair) -> None:
        try:
            await self._record_outcome(pair)
        except Exception as error:  # `run` raises it.
            self._error = self._error or error
        finally:
            del self._running[pair.key]
            self._entries_in_flight -= len(pair.wanted) + len(pair.found or ())
            self._key_ended.set()

    async def _record_outcome(self, pair: Pair) -> None:
        counts, transfer = self._counts, _KeyTransfer(self._report, self._bucket, pair)
        try:
            await self._copy(pair, transfer)
            self._has_recovered |= self._failures_in_a_row > 0
            self._failures_in_a_row = 0
        except ObjectGone:
            counts.gone += 1
        except ObjectSkipped as error:
            transfer.note(str(error))
        except (ObjectError, TemporaryError) as error:
            counts.conflicts += isinstance(error, ObjectConflict)
            counts.failed += not isinstance(error, ObjectConflict)
            self._report.add_failure(self._bucket, pair.key, str(error))
            await self._options.on_outcome(pair.wanted[0], str(error))
            if isinstance(error, TemporaryError):
                self._report.mark_retryable(self._bucket)
                self._failures_in_a_row += 1
            else:
                self._has_recovered |= may_pass(error)
            if self._failures_in_a_row >= _FAILURES_IN_A_ROW_MAX:
                raise
        transfer.end()

    async def _copy(self, pair: Pair, transfer: _KeyTransfer) -> None:
        key, wanted, found = pair
        previous = None
        for _ in range(_CHANGES_MAX):
            if found is None:
                found = await retry(self._report, lambda: self._destination.lookup(key))
            try:
                size = None
                if not (found and self._destination.is_up_to_date(wanted, found)):
                    size = await self._destination.store(self._source, wanted, found, transfer)
            except ObjectChanged as error:
                cause = str(error)
                is_stable, previous = previous == (wanted, found), (wanted, found)
                wanted, found = await retry(self._report, lambda: self._source.lookup(key)), None
                if not wanted:
                    raise ObjectGone from None
                continue
            if size is None:
                self._count_unchanged()
            else:
                self._counts.copied += 1
                self._counts.copied_bytes += size
                await self._options.on_outcome(wanted[0], None)
            return
        if is_stable:
            raise ObjectError(
                said(t"The object is not as the listing describes it. {cause:message}")
            )
        self._report.mark_retryable(self._bucket)
        raise ObjectError(
            said(t"The object kept changing while it was being copied. {cause:message}")
        )

    def _count_unchanged(self) -> None:
        if self._copied_earlier:
            self._copied_earlier -= 1
        else:
            self._counts.unchanged += 1
