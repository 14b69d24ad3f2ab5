"""Copies or moves many files for a bounded time, and reports on each that failed."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial
from typing import Final, NamedTuple

from garage_lite.core.errors import CallerError, GarageLiteError, QuotaExceeded
from garage_lite.core.model.quotas import has_quotas
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.files.transfer import NotTransferred, Reason

BATCH_KEYS_MAX: Final = 1000
BATCH_US_MAX: Final = 2_000_000
"""A batch starts no further files after this time, so that its caller can show progress."""
CONCURRENCY_MAX: Final = 8


class Pair(NamedTuple):
    """The old and the new name of a file, or of a folder if they end with a slash."""

    source: bytes
    target: bytes


class Problem(NamedTuple):
    key: bytes
    reason: Reason
    error: GarageLiteError | None = None


class Overlap(StrEnum):
    SAME_PLACE = "same_place"
    INTO_ITSELF = "into_itself"
    OVERLAPPING = "overlapping"


def overlap(pairs: Sequence[Pair], is_same_bucket: bool) -> Overlap | None:
    """Return why the pairs cannot be handled at all, if they can't."""
    targets = {pair.target for pair in pairs}
    if is_same_bucket:
        for source, target in pairs:
            if source == target:
                return Overlap.SAME_PLACE
            if source.endswith(b"/") and target.startswith(source):
                return Overlap.INTO_ITSELF
        if any(pair.source in targets for pair in pairs):
            return Overlap.OVERLAPPING
    return Overlap.OVERLAPPING if len(targets) < len(pairs) else None


@dataclass(slots=True)
class Batch:
    """A share of a copy or move, and its results."""

    source: Files
    target: Files
    is_move: bool
    replace: bool = False
    files: int = 0
    size: int = 0
    problems: list[Problem] = field(default_factory=list)
    stopped: bool = False
    """Whether an error occurred that further files would meet too."""

    @property
    def is_same_bucket(self) -> bool:
        return self.source.bucket.id == self.target.bucket.id

    @property
    def is_rename(self) -> bool:
        return self.is_move and self.is_same_bucket

    async def authorize(self, pairs: Sequence[Pair]) -> None:
        """Raise AccessDenied if the names alone refuse one of the pairs."""
        for key, new_key in pairs:
            await self.source.require_transfer(
                key, self.target, new_key, is_move=self.is_move, replace=self.replace
            )

    async def run_files(self, pairs: Sequence[Pair], folder: bytes | None = None) -> int:
        """Handle the first pairs, at least one, and return their number."""
        clock = self.source.store.clock
        until_us = clock.monotonic_us() + BATCH_US_MAX
        # Concurrent writes could each pass the quota check and exceed the quota together.
        width = 1 if has_quotas(self.target.bucket) and not self.is_rename else CONCURRENCY_MAX
        handled = 0
        while group := pairs[handled : handled + width]:
            await asyncio.gather(*(self._report(pair, folder) for pair in group))
            handled += len(group)
            if self.stopped or clock.monotonic_us() >= until_us:
                break
        return handled

    async def run_folder(self, folder: Pair, after: bytes) -> bytes | None:
        """Handle the next files of a folder. Return the last key, or None if none are left."""
        keys, has_more = await self.source.keys_below(
            folder.source, after, BATCH_KEYS_MAX, with_deleted=self.is_rename
        )
        skip = len(folder.source)
        pairs = [Pair(key, folder.target + key[skip:]) for key in keys]
        if not pairs and not after:
            self.problems.append(Problem(folder.source, Reason.GONE))
        handled = await self.run_files(pairs, folder.source)
        if handled < len(pairs) or has_more:
            return pairs[handled - 1].source
        return None

    async def _report(self, pair: Pair, folder: bytes | None) -> None:
        transfer: Callable[..., Awaitable[int | None]] = self.source.copy
        if self.is_move:
            transfer = partial(self.source.move, deleted=folder is not None and self.is_rename)
        try:
            if folder is not None and self.is_same_bucket and pair.target.startswith(folder):
                # Moving a/a/ to a/ would put a/a/a/x in the place of a/a/x, which has yet to move.
                raise NotTransferred(Reason.OVERLAP)
            size = await transfer(pair.source, self.target, pair.target, replace=self.replace)
        except NotTransferred as refusal:
            self.problems.append(Problem(pair.source, refusal.reason))
        except GarageLiteError as error:
            is_quota = isinstance(error, QuotaExceeded)
            self.stopped |= is_quota or not isinstance(error, CallerError)
            reason = Reason.QUOTA if is_quota else Reason.ERROR
            self.problems.append(Problem(pair.source, reason, error))
        else:
            self.files += size is not None and not pair.source.endswith(b"/")
            self.size += size or 0
