"""Both sides of the search for the rows in which two replicas of a large shard differ.

The rules are in core/sync/ranges.py. The server keeps no state between requests, and both sides
keep accepting writes. A range that differed only by a write in flight is equal in the next request.

    sync/ranges: [layout version, group, partition, bounds, [[digest | nil, question], ...]]
                 -> [bits of the receiver's index, [answer, ...]]       for the first few ranges
        question: bits                 answer: the range's parts at these bits
        question: the sender's hashes  answer: [[key, hash, ...] of the receiver's other rows,
                                                the sender's hashes that the receiver lacks]
        The answer is true if the range has the given digest, and nil if it is too large.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from itertools import chain
from typing import Any, Final

from garage_lite.core.cluster.sync.digests import PAGE_BYTES, PAGE_ROWS, RowDigests
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.sync.digest import HASH_BYTES, Shard, row_hash
from garage_lite.core.sync.range_index import END, START
from garage_lite.core.sync.ranges import (
    BITS_MAX,
    LISTED_ROWS_MAX,
    Division,
    KeyRange,
    Step,
    decode_bounds,
    decode_parts,
    division_bits,
    encode_bounds,
    encode_parts,
    plan,
)

RANGES_MAX: Final = 256
"""Maximum number of ranges in one request."""
PARTS_MAX: Final = 256
"""Maximum parts of one range. A replica with more has many times the rows of the other."""
DIVIDED_ROWS_MAX: Final = 4 * PAGE_ROWS
"""Maximum rows read to divide one range."""
LISTED_BYTES_MAX: Final = 2 * PAGE_BYTES
"""Maximum size of the keys and hashes of one range. A message is full once it has this many."""
_LISTED_ROW_BYTES: Final = 16

RowHashes = dict[bytes, bytes]
Page = tuple[RowHashes, RowHashes]
"""This node's and the peer's hashes, by key. Rows that are equal may be left out of both."""


class LocalRanges:
    """Describes this node's rows in ranges of one shard. Raises DamagedRow or StorageFailed."""

    def __init__(self, digests: RowDigests, shard: Shard) -> None:
        self._digests = digests
        self._shard = shard
        self.rows_read = 0

    def digest(self, after: bytes, up_to: bytes) -> int | None:
        """Return the range's digest if that requires no reads."""
        index = self._digests.index(self._shard)
        return None if index is None else index.digest(after, up_to)

    async def divide(self, after: bytes, up_to: bytes, bits: int) -> Division | None:
        """Return the range's parts, or None if it is too large. Only what the index lacks is
        read."""
        division, most = Division(up_to, bits), self.rows_read + DIVIDED_ROWS_MAX
        while after < up_to:
            index = self._digests.index(self._shard) if bits >= self._digests.bits else None
            if index is not None:
                for end, hashed, digest, count in index.ranges(after, up_to):
                    division.add(end, hashed, digest, count)
                    after = end
            if after < up_to:
                end = up_to if index is None else min(up_to, index.end_after(after))
                rows, after = await self._read(after, end)
                for key, value in rows:
                    hashed = int.from_bytes(row_hash(key, value))
                    division.add(key, hashed, hashed, 1)
            if len(division.parts) >= PARTS_MAX or self.rows_read > most:
                return None
        division.finish()
        return division

    async def hashes(self, after: bytes, up_to: bytes) -> RowHashes | None:
        """Return the hashes of the range's rows, or None if it is too large."""
        found: RowHashes = {}
        while after < up_to:
            rows, after = await self._read(after, up_to)
            found.update((key, row_hash(key, value)) for key, value in rows)
            if len(found) > 2 * LISTED_ROWS_MAX or _size(found) > LISTED_BYTES_MAX:
                return None
        return found

    async def _read(self, after: bytes, up_to: bytes) -> tuple[list[tuple[bytes, bytes]], bytes]:
        await asyncio.sleep(0)
        rows, reached = self._digests.read(self._shard, after, up_to)
        self.rows_read += len(rows)
        return rows, reached


def _size(hashes: RowHashes) -> int:
    return sum(map(len, hashes)) + _LISTED_ROW_BYTES * len(hashes)


def _split_hashes(joined: bytes) -> set[bytes]:
    return {joined[at : at + HASH_BYTES] for at in range(0, len(joined), HASH_BYTES)}


async def answer(
    digests: RowDigests, shard: Shard, bounds: list[Any], questions: list[Any]
) -> list[Any]:
    """Return the response to sync/ranges. Raises InvalidArgument, DamagedRow or StorageFailed."""
    if len(questions) > RANGES_MAX or len(bounds) != 4 * len(questions):
        raise _malformed()
    await digests.split_ranges(shard)
    local = LocalRanges(digests, shard)
    answers: list[Any] = []
    size = 0
    for (after, up_to), question in zip(decode_bounds(bounds), questions, strict=True):
        found: Any = None
        match question:
            case [int() as digest, *_] if digest == local.digest(after, up_to):
                found = True
            case [_, int() as bits, *_] if 0 < bits < BITS_MAX:
                if (division := await local.divide(after, up_to, bits)) is not None:
                    found = encode_parts(division.parts)
                    size += len(found)
            case [_, bytes() as joined, *_] if len(joined) <= 2 * LISTED_ROWS_MAX * HASH_BYTES:
                if (mine := await local.hashes(after, up_to)) is not None:
                    theirs = _split_hashes(joined)
                    others = {key: hashed for key, hashed in mine.items() if hashed not in theirs}
                    lacking = b"".join(sorted(theirs.difference(mine.values())))
                    found = [list(chain.from_iterable(others.items())), lacking]
                    size += _size(others) + len(lacking)
            case _:
                raise _malformed()
        answers.append(found)
        if size >= LISTED_BYTES_MAX or local.rows_read >= PAGE_ROWS:
            break
    return [digests.bits, answers]


class RangeSearch:
    """The client side of one search. It goes depth first, which bounds the ranges that wait."""

    def __init__(
        self,
        digests: RowDigests,
        shard: Shard,
        ask: Callable[[list[Any], list[Any]], Awaitable[Any]],
        page: Callable[[bytes, bytes], Awaitable[tuple[RowHashes, RowHashes, bytes | None]]],
    ) -> None:
        """`ask(bounds, questions)` sends sync/ranges. `page(after, up_to)` returns both sides'
        first hashes in a range, and the key at which they end unless they are complete."""
        self._digests = digests
        self._shard = shard
        self._local = LocalRanges(digests, shard)
        self._ask = ask
        self._page = page
        self._their_bits = 0
        index = digests.index(shard)
        rows = 0 if index is None else index.rows
        self._left = deque(plan([KeyRange(START, END, rows, rows)]))

    async def next_page(self) -> Page | None:
        """Return more rows that may differ, or None at the end.

        Raises RPC errors, InvalidArgument, DamagedRow or StorageFailed.
        """
        while self._left:
            if self._left[0][0] is Step.PAGE:
                _, keys = self._left.popleft()
                mine, theirs, end = await self._page(keys.after, keys.up_to)
                if end is not None and end < keys.up_to:
                    self._left.appendleft((Step.PAGE, keys._replace(after=end)))
            else:
                mine, theirs = await self._compare_ranges()
            if mine or theirs:
                return mine, theirs
        return None

    async def _compare_ranges(self) -> Page:
        """Send one request for the first ranges, and replace them with what remains to be done."""
        await self._digests.split_ranges(self._shard)
        asked = await self._take_questions()
        page: Page = {}, {}
        if not asked:
            return page
        questions = [
            [
                self._local.digest(keys.after, keys.up_to),
                question if isinstance(question, int) else b"".join(question.values()),
            ]
            for keys, question in asked
        ]
        match await self._ask(encode_bounds(keys for keys, _ in asked), questions):
            case [int() as bits, list() as answers, *_] if 0 < len(answers) <= len(asked):
                self._their_bits = bits
            case _:
                raise _malformed()
        left: list[tuple[Step, KeyRange]] = []
        for (keys, question), found in zip(asked, answers, strict=False):
            match question, found:
                case _, True:
                    pass
                case _, None:
                    left.append((Step.PAGE, keys))
                case int() as bits, bytes() as parts:
                    left += await self._differing(keys, bits, parts)
                case dict() as mine, [list() as flat, bytes() as joined] if len(flat) % 2 == 0:
                    lacking = _split_hashes(joined)
                    page[0].update(row for row in mine.items() if row[1] in lacking)
                    page[1].update(zip(flat[::2], flat[1::2], strict=True))
                case _:
                    raise _malformed()
        left += plan(keys for keys, _ in asked[len(answers) :])
        self._left.extendleft(reversed(left))
        return page

    async def _take_questions(self) -> list[tuple[KeyRange, int | RowHashes]]:
        """Remove the ranges for one request. Return each with its bits or its hashes."""
        asked: list[tuple[KeyRange, int | RowHashes]] = []
        size = 0
        while self._left and len(asked) < RANGES_MAX and size < LISTED_BYTES_MAX:
            step, keys = self._left[0]
            if step is Step.PAGE:
                break
            self._left.popleft()
            size += len(keys.after) + len(keys.up_to)
            if step is Step.DIVIDE:
                asked.append((keys, division_bits(keys, max(self._digests.bits, self._their_bits))))
            elif (mine := await self._local.hashes(keys.after, keys.up_to)) is not None:
                asked.append((keys, mine))
                size += _size(mine)
            else:
                self._left.appendleft((Step.PAGE, keys))
        return asked

    async def _differing(
        self, keys: KeyRange, bits: int, parts: bytes
    ) -> list[tuple[Step, KeyRange]]:
        division = await self._local.divide(keys.after, keys.up_to, bits)
        if division is None:
            return [(Step.PAGE, keys)]
        return plan(division.differing(keys.after, decode_parts(parts)))


def _malformed() -> InvalidArgument:
    return InvalidArgument("a peer sent a malformed range")
