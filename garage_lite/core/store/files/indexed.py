"""Asks the replicas' file indexes for sorted folders, searches, the bin and folder sizes.

Each query returns None if the indexes can't tell, and its caller then scans the object rows.
That scan also repairs a replica that is behind. `prefixes` are those of `Rights.wholly_listable`.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

from garage_lite.core.cluster.table.index_queries import Answers
from garage_lite.core.ids import BucketId
from garage_lite.core.store.files.bin import PartialBin
from garage_lite.core.store.files.index_messages import (
    BinQuery,
    EntriesAnswer,
    EntriesQuery,
    Query,
    UsageQuery,
    unpack_bin,
    unpack_usage,
)
from garage_lite.core.store.files.search import PartialListing, Ranked, SortKey, View, ranked_entry
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.table.file_index import Usage

DISPUTED_MAX: Final = 100
"""If the replicas differ in more entries, a scan is cheaper than a read of each."""


class ComparedAnswers:
    """Compares the entries of several replicas, which differ while one is behind. Pure."""

    def __init__(self, answers: Sequence[EntriesAnswer]) -> None:
        """An answer that has left entries out must have at least one."""
        self._answers = answers
        ends = [answer.entries[-1].sort_key for answer in answers if answer.left_out]
        self._end: SortKey | None = min(ends, default=None)
        """The last entry that can be compared. A replica may have left out any later one."""
        votes: Counter[Ranked] = Counter()
        for answer in answers:
            votes.update(filter(self._is_comparable, answer.entries))
        self._agreed: list[Ranked] = []
        self.disputed: set[bytes] = set()
        """The keys that some replica lacks, or has in another version."""
        for entry, count in votes.items():
            if count == len(answers):
                self._agreed.append(entry)
            else:
                self.disputed.add(entry.key)

    def _is_comparable(self, entry: Ranked) -> bool:
        return self._end is None or entry.sort_key <= self._end

    def merged(self, current: Sequence[Ranked], after: SortKey, read: int) -> PartialListing | None:
        """Return the agreed entries together with the `current` state of the disputed ones.

        Return None if further entries follow but none is left to continue after.
        """
        answers = self._answers
        # Its current size or date may put a file before or after the compared entries.
        following = [entry for entry in current if entry.sort_key > after]
        entries = self._agreed + list(filter(self._is_comparable, following))

        if self._end is None:
            limit = max(len(entries), answers[0].limit)
        elif entries:
            limit = len(entries)  # A caller that kept more would skip those that were left out.
        else:
            return None
        positions = [answer.next for answer in answers if answer.next is not None]
        return PartialListing(
            entries=sorted(entries),
            found=len(entries) + max(map(self._count_after_end, answers)),
            read=read,
            next=min(positions, default=None),
            limit=limit,
            has_hidden=any(answer.has_hidden for answer in answers),
        )

    def _count_after_end(self, answer: EntriesAnswer) -> int:
        later = [entry for entry in answer.entries if not self._is_comparable(entry)]
        return len(later) + answer.left_out


async def indexed_listing(
    listing: Listing, bucket: BucketId, query: EntriesQuery, *, build: bool
) -> PartialListing | None:
    """Return the first entries of a sorted or searched folder.

    Entries on which the replicas differ are read from a quorum's object rows.
    """
    responses = await _ask(listing, bucket, query, build=build)
    if responses is None:
        return None
    answers = list(map(EntriesAnswer.unpack, responses.each))
    if any(answer.left_out and not answer.entries for answer in answers):
        return None  # Nothing says where that replica's entries begin.
    compared = ComparedAnswers(answers)
    if len(compared.disputed) > DISPUTED_MAX:
        return None
    lookups = [_current(listing, bucket, query.view, key) for key in sorted(compared.disputed)]
    current = [entry for entry in await asyncio.gather(*lookups) if entry is not None]
    return compared.merged(current, query.view.after, responses.read)


async def _current(listing: Listing, bucket: BucketId, view: View, key: bytes) -> Ranked | None:
    """Return a file or folder as a quorum's object rows have it, or None if it does not exist."""
    page = await listing.objects(bucket, prefix=key, limit=1, file_dates=True)
    if not page.entries:
        return None
    first = page.entries[0]
    # Any key below a folder proves the folder. A longer name does not prove a file.
    exists = key.endswith(b"/") or first.key == key
    if not exists:
        return None
    return ranked_entry(view, key[len(view.folder) :], first)


async def indexed_bin(listing: Listing, bucket: BucketId, query: BinQuery) -> PartialBin | None:
    """Return the first rows of a folder's bin, if a quorum agrees on them."""
    responses = await _ask(listing, bucket, query, build=True)
    if responses is None or not _has_agreement(responses):
        return None
    return unpack_bin(responses.each[0], responses.read)


class IndexedUsage(NamedTuple):
    usage: Usage
    is_exact: bool
    """Whether a quorum agrees. If not, `usage` is that of the replica with the most objects."""


async def indexed_usage(
    listing: Listing, bucket: BucketId, prefixes: list[bytes], *, build: bool
) -> IndexedUsage | None:
    """Return what the keys below the prefixes hold."""
    responses = await _ask(listing, bucket, UsageQuery(prefixes), build=build)
    if responses is None:
        return None
    usages = map(unpack_usage, responses.each)
    # The other fields break a tie, so that the result does not depend on who answered first.
    largest = max(usages, key=lambda usage: (usage.objects, usage))
    return IndexedUsage(largest, is_exact=_has_agreement(responses))


async def _ask(listing: Listing, bucket: BucketId, query: Query, *, build: bool) -> Answers | None:
    if listing.index is None:
        return None
    return await listing.index.ask(bucket, query.pack(), build=build)


def _has_agreement(responses: Answers) -> bool:
    """Return whether a quorum gave the same answer. Only that answer is passed on then."""
    return len(responses.each) == 1
