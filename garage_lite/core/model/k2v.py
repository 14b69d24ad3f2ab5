"""K2V items as sets of concurrent values, with causality tokens and seen markers. Does no I/O.

Items are dotted version vector sets, in Garage's variant (Almeida, Baquero, Goncalves, Preguica,
Fonte, "Scalable and Accurate Causality Tracking for Eventually Consistent Data Stores", 2014). Each
write gets a *dot*, which is the id of the replica that timestamped it and a time that only
increases on that replica. For each replica id, an item holds a list of values ordered by time, and
the time up to which values are discarded because a client read and overwrote them. A *context* maps
each id to the greatest time seen.

    token = base64url( checksum (8) | [ id (8) | time (8) ]* )   checksum: XOR of all other words

A replica that has the dot (id, t) also has every earlier dot of that id that is not discarded. A
context therefore never covers a value that its reader was not shown.

A *seen marker* records what a client that polls a range has seen. Most of that fits in a few
numbers: once a replica has reported its own contents, one time covers all of its dots up to then.
Items that these times do not cover are listed individually. The marker is opaque to clients:

    marker = base64url( zlib( [tag, [id, time, ...], [[sort key, [id, time, ...]], ...]] ) )
"""

from __future__ import annotations

from base64 import urlsafe_b64encode
from binascii import Error, a2b_base64
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import reduce
from itertools import chain
from operator import xor
from struct import pack, unpack
from typing import Any, Final, NamedTuple
from zlib import compress, decompressobj
from zlib import error as ZlibError

from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.errors import InvalidArgument, InvalidToken, StorageFailed
from garage_lite.core.limits import K2V_RESPONSE_BYTES_MAX

TAG = 1
DOTS_MAX: Final = 512
"""Maximum dots in a token. This exceeds the number of replicas that will ever timestamp one
item."""
TIME_MAX: Final = (1 << 63) - 1

Context = Mapping[int, int]
"""Maps a replica id to the greatest time seen."""


def encode_token(context: Context) -> str:
    """Encode a context as a causality token, in URL-safe base64 without padding."""
    numbers = [number for pair in sorted(context.items()) for number in pair]
    data = pack(f">{len(numbers) + 1}Q", reduce(xor, numbers, 0), *numbers)
    return urlsafe_b64encode(data, padded=False).decode()


def decode_token(text: str) -> dict[int, int]:
    """Decode a causality token. Raises InvalidToken."""
    try:
        plain = text.encode("ascii")
        if plain.translate(None, _TOKEN_BYTES):
            raise InvalidToken
        data = a2b_base64(plain.translate(_STANDARD) + b"=" * (-len(plain) % 4))
    except (UnicodeEncodeError, Error) as error:
        raise InvalidToken from error
    if len(data) % 16 != 8 or len(data) > 8 + 16 * DOTS_MAX:
        raise InvalidToken
    checksum, *numbers = unpack(f">{len(data) // 8}Q", data)
    context = dict(zip(numbers[::2], numbers[1::2], strict=True))
    if reduce(xor, numbers, 0) != checksum or any(t > TIME_MAX for t in context.values()):
        raise InvalidToken
    return context


_TOKEN_BYTES: Final = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
_STANDARD: Final = bytes.maketrans(b"-_", b"+/")


class TimedValue(NamedTuple):
    """One write. A value of None is a deletion."""

    time: int
    value: bytes | None


class ReplicaValues(NamedTuple):
    """The values that one replica timestamped and that have not been overwritten."""

    discarded: int = 0
    """All values up to and including this time are discarded."""
    kept: tuple[TimedValue, ...] = ()
    """The remaining values in ascending time order, all later than `discarded`."""

    @property
    def newest(self) -> int:
        return self.kept[-1].time if self.kept else self.discarded

    def merge(self, other: ReplicaValues) -> ReplicaValues:
        discarded = max(self.discarded, other.discarded)
        by_time: dict[int, TimedValue] = {}
        for one in (*self.kept, *other.kept):
            if one.time > discarded:
                same = by_time.get(one.time, one)
                by_time[one.time] = max(one, same, key=_order)
        return ReplicaValues(discarded, tuple(by_time[time] for time in sorted(by_time)))


def _order(one: TimedValue) -> bytes:
    return b"" if one.value is None else b"\x01" + one.value


@dataclass(frozen=True, slots=True)
class Item:
    """All values stored under one partition key and sort key."""

    writes: Mapping[int, ReplicaValues] = field(default_factory=dict)

    def merge(self, other: Item) -> Item:
        merged = dict(self.writes)
        for replica, theirs in other.writes.items():
            mine = merged.get(replica)
            merged[replica] = theirs if mine is None else mine.merge(theirs)
        return Item(merged)

    def with_write(self, replica: int, time: int, value: bytes | None, seen: Context) -> Item:
        """Return the item after a write that `replica` timestamped with `time`.

        `time` must exceed all earlier times of that replica. The values that the writer has `seen`
        are discarded.
        """
        discards = {other: ReplicaValues(up_to) for other, up_to in seen.items()}
        own = ReplicaValues(
            discards.pop(replica, ReplicaValues()).discarded, (TimedValue(time, value),)
        )
        return self.merge(Item({**discards, replica: own}))

    @property
    def context(self) -> dict[int, int]:
        """The causal context of a client that reads the item now."""
        return {replica: writes.newest for replica, writes in self.writes.items()}

    def values(self) -> list[bytes | None]:
        """Return the concurrent values without duplicates. A retried write is stored twice."""
        return list(dict.fromkeys(one.value for one in self._kept()))

    def _kept(self) -> Iterator[TimedValue]:
        for replica in sorted(self.writes):
            yield from self.writes[replica].kept

    @property
    def deleted(self) -> bool:
        """Whether the item holds only deletions."""
        return all(one.value is None for one in self._kept())

    @property
    def conflicting(self) -> bool:
        return len(self.values()) > 1

    def newer_than(self, seen: Context) -> bool:
        """Return whether the item has a write that the context `seen` does not cover."""
        return is_newer(self.context, seen)

    def bytes_of(self, replica: int) -> int:
        """Return the size in bytes of the values that `replica` timestamped."""
        kept = self.writes.get(replica, ReplicaValues()).kept
        return sum([_DOT_BYTES + len(one.value or b"") for one in kept])

    def encode(self) -> bytes:
        rows = [
            [replica, writes.discarded, [list(one) for one in writes.kept]]
            for replica, writes in sorted(self.writes.items())
        ]
        return encode(TAG, [rows])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> Item:
        (rows,) = decode(data, TAG)
        return cls({_id(replica): _writes(up_to, kept) for replica, up_to, kept in rows})


_DOT_BYTES: Final = 16


def _id(replica: Any) -> int:
    if type(replica) is not int:
        raise TypeError("a replica's id is a number")
    return replica


def _writes(discarded: Any, kept: Any) -> ReplicaValues:
    times = [discarded, *(time for time, _ in kept)]
    if any(type(time) is not int for time in times) or times != sorted(set(times)):
        raise ValueError("times must be ascending")
    if any(not isinstance(value, bytes | None) for _, value in kept):
        raise TypeError("a value is bytes or nothing")
    return ReplicaValues(discarded, tuple(TimedValue(time, value) for time, value in kept))


def is_newer(context: Context, seen: Context) -> bool:
    """Return whether `context` has a dot that `seen` does not cover."""
    return any(time > seen.get(replica, 0) for replica, time in context.items())


def merge_contexts(one: Context, other: Context) -> dict[int, int]:
    """Return the context that covers everything in either argument."""
    return {replica: max(one.get(replica, 0), other.get(replica, 0)) for replica in {*one, *other}}


class Counts(NamedTuple):
    """The index statistics of one partition key."""

    entries: int = 0
    """Items that are not deleted."""
    conflicts: int = 0
    """Items with several concurrent values. A deletion counts as a value."""
    values: int = 0
    total_bytes: int = 0
    """Total size of the values."""

    def plus(self, more: Counts) -> Counts:
        return Counts(*[max(0, mine + one) for mine, one in zip(self, more, strict=True)])

    def minus(self, less: Counts) -> Counts:
        return Counts(*[mine - one for mine, one in zip(self, less, strict=True)])

    def encode(self) -> bytes:
        return encode(TAG, list(self))

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> Counts:
        entries, conflicts, values, size = decode(data, TAG)
        return cls(entries, conflicts, values, size)


def counts_of(item: Item) -> Counts:
    """Return one item's contribution to the index statistics."""
    values = item.values()
    sizes = [len(value) for value in values if value is not None]
    return Counts(int(bool(sizes)), int(len(values) > 1), len(sizes), sum(sizes))


def max_counts(counted: Iterable[Counts]) -> Counts:
    """Combine the counts of several replicas by maximum. Each replica counts only what it has
    received."""
    return Counts(*map(max, zip(*counted, strict=True)))


_TOKEN: Final = bytes.maketrans(b"-_", b"+/")


@dataclass(frozen=True, slots=True)
class SeenMarker:
    clock: Context = field(default_factory=dict)
    """For each replica id, the time up to which all dots were seen, in every item."""
    items: Mapping[bytes, Context] = field(default_factory=dict)
    """The contexts seen beyond `clock`, by sort key."""

    def covers(self, sort_key: bytes, context: Context) -> bool:
        """Return whether an item with this context holds nothing unseen."""
        if not is_newer(context, self.clock):
            return True
        return not is_newer(context, merge_contexts(self.clock, self.items.get(sort_key, {})))

    def after(self, items: Mapping[bytes, Item], clocks: Context) -> SeenMarker:
        """Return the marker of a client that has also seen `items`, and thereby everything up to
        `clocks`."""
        clock = merge_contexts(self.clock, clocks)
        seen = dict(self.items)
        for sort_key, item in items.items():
            seen[sort_key] = merge_contexts(seen.get(sort_key, {}), item.context)
        return SeenMarker(
            clock, {key: seen[key] for key in sorted(seen) if is_newer(seen[key], clock)}
        )

    def encode(self) -> bytes:
        items = [[key, _flat(context)] for key, context in self.items.items()]
        return encode(TAG, [_flat(self.clock), items])

    @classmethod
    def decode(cls, data: bytes) -> SeenMarker:
        """Decode a marker. Raises InvalidArgument."""
        try:
            clock, items = decode(data, TAG)
            return cls(_context(clock), {_name(key): _context(flat) for key, flat in items})
        except (StorageFailed, ValueError, TypeError) as error:
            raise InvalidArgument("The seen marker is not valid.") from error

    @property
    def text(self) -> str:
        return urlsafe_b64encode(compress(self.encode()), padded=False).decode()


def parse_marker(text: str) -> SeenMarker:
    """Parse the result of `SeenMarker.text`. Raises InvalidArgument."""
    try:
        packed = a2b_base64(text.encode("ascii").translate(_TOKEN) + b"=" * (-len(text) % 4))
        stream = decompressobj()
        data = stream.decompress(packed, K2V_RESPONSE_BYTES_MAX)
    except (UnicodeEncodeError, Error, ZlibError) as error:
        raise InvalidArgument("The seen marker is not valid.") from error
    if not stream.eof:
        raise InvalidArgument("The seen marker is not valid.")
    return SeenMarker.decode(data)


def _flat(context: Context) -> list[int]:
    return list(chain(*sorted(context.items())))


def _context(flat: Any) -> dict[int, int]:
    if any(type(number) is not int or number < 0 for number in flat):
        raise ValueError("a context is numbers")
    return dict(zip(flat[::2], flat[1::2], strict=True))


def _name(key: Any) -> bytes:
    if not isinstance(key, bytes):
        raise TypeError("a sort key is bytes")
    return key
