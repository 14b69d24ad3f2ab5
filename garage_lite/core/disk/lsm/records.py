"""The records that wait for the WAL, and the observers of the rows that they change."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from garage_lite.core.errors import DiskNotResponding
from garage_lite.core.lsm.manifest import Range
from garage_lite.core.lsm.overlay import Overlay

_log: Final = logging.getLogger(__name__)

_ALL_KEYS: Final = (b"\x00", b"\xff" * 3)


@dataclass(slots=True)
class PendingRecord:
    payload: bytes
    kind: int
    rows: Sequence[tuple[bytes, bytes | None]]
    drops: list[Range]
    future: asyncio.Future[None]
    then: Callable[[], None] | None = None
    """Callback to run once the record is durable, even if no caller still awaits `future`."""

    def complete(self) -> None:
        """Run the callback and resolve the future, now that the record is durable."""
        if self.then is not None:
            try:
                self.then()
            except Exception:  # one failing callback must not affect the others
                _log.exception("a metadata change listener failed")
        if not self.future.done():
            self.future.set_result(None)


def overlay_of(batch: Sequence[PendingRecord], suffix_bytes: Mapping[int, int]) -> Overlay:
    """Return an overlay with the net rows of some records and the ranges dropped beneath them."""
    left = Overlay(suffix_bytes)
    for waiting in batch:
        for dropped in waiting.drops:
            left.drop(*dropped)
        left.add(waiting.rows)
    return left


class RowObserver(Protocol):
    """An observer that is called for each batch of records just before readers can see it.

    No other code runs between the call and the batch becoming visible.
    """

    def written(
        self,
        rows: Mapping[bytes, bytes | None],
        drops: Iterable[tuple[bytes, bytes]],
        before: Callable[[bytes], bytes | None],
    ) -> None:
        """Observe a batch that drops the ranges `drops` and then leaves `rows`.

        Each key occurs once, and None means deleted. `before(key)` returns the value that readers
        have seen so far and may raise DamagedRow or DiskNotResponding. This method may raise only
        the latter, and is then told that all rows were dropped.
        """
        ...


def notify(observer: RowObserver, batch: Overlay, before: Callable[[bytes], bytes | None]) -> None:
    try:
        observer.written(batch.rows, batch.drops, before)
    except DiskNotResponding:
        observer.written({}, [_ALL_KEYS], before)  # It forgets what it has derived.
