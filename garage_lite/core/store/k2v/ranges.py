"""Forward and reverse key ranges for K2V listings. Pure, except for iterating over rows."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import dataclass
from typing import Final, NamedTuple

from garage_lite.core.errors import InvalidArgument, Unavailable
from garage_lite.core.limits import K2V_RESPONSE_BYTES_MAX, K2V_RESPONSES_TOTAL_BYTES_MAX
from garage_lite.core.model.rowkeys import KEY_END, after_prefix, escape


@dataclass(frozen=True, slots=True)
class K2vRange:
    """A range of partition keys or sort keys. Keys are UTF-8 and ordered bytewise."""

    prefix: bytes | None = None
    start: bytes | None = None
    """The first key. In a reverse range it is the greatest."""
    end: bytes | None = None
    """Exclusive end. In a reverse range it is below `start`."""
    limit: int | None = None
    reverse: bool = False

    def check(self) -> None:
        """Raise InvalidArgument if the range is invalid."""
        if self.start is not None and not self.start.startswith(self.prefix or b""):
            raise InvalidArgument("The start key does not begin with the prefix.")

    def bounds(self, encoding: NameEncoding) -> tuple[bytes, bytes | None]:
        """Return the inclusive lower and exclusive upper bound, encoded as in row keys.

        An upper bound of None means unbounded.
        """
        part, whole = encoding
        first, after = (self.end, self.start) if self.reverse else (self.start, self.end)
        low = part(self.prefix or b"")
        highs = [after_prefix(low)] if low else []
        if first is not None:
            low = max(low, whole(first) + b"\x00" if self.reverse else part(first))
        if after is not None:
            highs.append(whole(after) + b"\x00" if self.reverse else part(after))
        high = min(highs, default=None)
        return low, high if high is None else max(low, high)


class NameEncoding(NamedTuple):
    """An order-preserving encoding of names in row keys."""

    part: Callable[[bytes], bytes]
    """Encodes a prefix of a name."""
    whole: Callable[[bytes], bytes]


SORT_KEYS: Final = NameEncoding(bytes, bytes)
PARTITION_KEYS: Final = NameEncoding(escape, lambda name: escape(name) + KEY_END)


def rows_between(base: bytes, low: bytes, high: bytes | None) -> tuple[bytes, bytes]:
    """Return the range of row keys that consist of `base` followed by a name within the bounds."""
    return base + low, after_prefix(base) if high is None else base + high


class ResponseBudget:
    """The memory budget shared by all K2V responses that are being built."""

    def __init__(self, size: int = K2V_RESPONSES_TOTAL_BYTES_MAX) -> None:
        self._left = size

    @contextmanager
    def reserve(self) -> Iterator[ResponseReservation]:
        """Yield a reservation for one response, and release it when the response is built."""
        reservation = ResponseReservation(shared=self)
        try:
            yield reservation
        finally:
            self._left += reservation.taken

    def take(self, size: int) -> None:
        """Take `size` bytes from the budget. Raises Unavailable if too few are left."""
        if size > self._left:
            raise Unavailable("This node is handling too many large responses.")
        self._left -= size


class ResponseReservation:
    """The memory reserved for one response."""

    def __init__(
        self, size: int = K2V_RESPONSE_BYTES_MAX, shared: ResponseBudget | None = None
    ) -> None:
        self.taken = 0
        self._size = size
        self._shared = shared

    def take(self, size: int) -> None:
        """Reserve `size` more bytes, or release bytes if `size` is negative.

        Raises InvalidArgument if the response becomes too large, or Unavailable if too many large
        responses are being built.
        """
        if self.taken + size > self._size:
            raise InvalidArgument(
                "The response would be too large. Request a smaller range, or set a limit."
            )
        if self._shared is not None:
            self._shared.take(size)
        self.taken += size


@dataclass(frozen=True, slots=True)
class K2vPage[T]:
    entries: list[tuple[bytes, T]]
    """(name, value) pairs, ordered by name."""
    next_start: bytes | None = None
    """The first name that the limit excluded."""


async def page_of[T](
    found: AsyncGenerator[tuple[bytes, T, int]],
    wanted: K2vRange,
    reservation: ResponseReservation,
) -> K2vPage[T]:
    """Build the page for a range from (name, value, size) entries in ascending order.

    For a reverse range, all entries are read and only as many are kept as the page needs.
    """
    most = None if wanted.limit is None else wanted.limit + 1
    kept: deque[tuple[bytes, T, int]] = deque()
    async with aclosing(found):
        async for one in found:
            reservation.take(one[2])
            kept.append(one)
            if most is not None and len(kept) >= most:
                if not wanted.reverse:
                    break
                if len(kept) > most:
                    reservation.take(-kept.popleft()[2])
    entries = [(name, value) for name, value, _ in kept]
    if wanted.reverse:
        entries.reverse()
    if most is not None and len(entries) == most:
        return K2vPage(entries[:-1], entries[-1][0])
    return K2vPage(entries)


async def iter_rows(
    batches: AsyncIterator[tuple[list[bytes], list[bytes]]],
) -> AsyncGenerator[tuple[bytes, bytes]]:
    """Iterate over the rows of the batches, yielding to the event loop after each batch."""
    async for keys, values in batches:
        for row in zip(keys, values, strict=True):
            yield row
        await asyncio.sleep(0)
