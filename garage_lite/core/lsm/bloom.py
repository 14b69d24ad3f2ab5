"""A blocked Bloom filter that rules out a key with one 64-bit memory access.

A key's crc32, mixed by an odd multiplier, selects one word and one of 4096 five-bit masks. At 16
bits per key, the false positive rate is about 1%. See Putze, Sanders, Singler, "Cache-, Hash- and
Space-Efficient Bloom Filters", 2007; the block size here is one word.

A key is hashed without its table's suffix, so one lookup covers all versions of an object.
"""

from __future__ import annotations

import sys
from array import array
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final
from zlib import crc32

BITS_PER_KEY: Final = 16
_MASKS: Final = 4096
_BITS_PER_MASK: Final = 5
_STEP: Final = 512
"""Number of keys inserted between two yields."""
_SPREAD: Final = 0x9E3779B97F4A7C15
_WORD: Final = (1 << 64) - 1
_CHUNK_BYTES: Final = 256


def _mask(seed: int) -> int:
    """Return a mask of five distinct bits, which is the same on every machine."""
    mask = 0
    state = seed
    while mask.bit_count() < _BITS_PER_MASK:
        state = (state * 6364136223846793005 + 1442695040888963407) & _WORD
        mask |= 1 << (state >> 58)
    return mask


MASKS: Final = tuple(_mask(seed) for seed in range(_MASKS))


def key_hash(key: bytes, suffix_bytes: Mapping[int, int]) -> int:
    """Return the crc32 of the key without its suffix. Only this hash is kept while a filter is
    built."""
    suffix = suffix_bytes.get(key[0], 0) if key else 0
    return crc32(key[:-suffix]) if suffix else crc32(key)


def probe(hashed: int) -> tuple[int, int]:
    """Return the (position, mask) of a hash.

    The key may be present only if word `position * words >> 32` has all bits of `mask` set.
    """
    spread = hashed * _SPREAD & _WORD
    return spread >> 32, MASKS[spread >> 20 & _MASKS - 1]


class CheckedFilter:
    """The words of a filter that stays in its file. Each access reads one chunk and verifies it.

    The kernel caches the file, so a node's memory does not grow with its rows. A word that cannot
    be read or verified matches every key, so the lookup continues in the SSTable's blocks.
    """

    __slots__ = ("_checksums", "_on_damage", "_read", "_size")

    def __init__(self, pieces: Iterable[bytes], on_damage: Callable[[], None]) -> None:
        """`pieces` are the right bytes of the filter. All but the last are whole chunks."""
        self._checksums, self._size = array("I"), 0
        for piece in pieces:
            starts = range(0, len(piece), _CHUNK_BYTES)
            self._checksums.extend(crc32(piece[at : at + _CHUNK_BYTES]) for at in starts)
            self._size += len(piece)
        self._on_damage = on_damage
        self._read: Callable[[int, int], bytes | None] | None = None

    def use(self, read: Callable[[int, int], bytes | None] | None) -> None:
        """Call `read(offset, length)` for the filter's bytes from now on. It returns None if they
        are not available. Without it, every key matches."""
        self._read = read

    def __getitem__(self, index: int) -> int:
        read, (number, within) = self._read, divmod(8 * index, _CHUNK_BYTES)
        at = number * _CHUNK_BYTES
        if read is None or (chunk := read(at, min(_CHUNK_BYTES, self._size - at))) is None:
            return _WORD
        if crc32(chunk) == self._checksums[number]:
            return int.from_bytes(chunk[within : within + 8], sys.byteorder)
        self._read = None
        self._on_damage()
        return _WORD


def word_count(keys: int) -> int:
    return max(1, keys * BITS_PER_KEY // 64)


def fill(words: array[int], hashes: Sequence[int]) -> Iterator[None]:
    """Insert the hashes into the zeroed `words`. Yields periodically so that the caller can
    pause."""
    count = len(words)
    masks = MASKS
    for start in range(0, len(hashes), _STEP):
        for hashed in hashes[start : start + _STEP]:
            spread = hashed * _SPREAD & _WORD
            words[(spread >> 32) * count >> 32] |= masks[spread >> 20 & 4095]
        yield
