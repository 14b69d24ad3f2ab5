"""Chooses a precompressed variant that belongs to the current page.

A gzip or Zstandard variant is decoded and compared with the page, so upload order and clocks do not
matter. Versions never change, so the result is cached by the ids of both.

There is no decoder for Brotli. Such a variant must declare the page's length and be newer than the
page, and no other variant that the client accepts may be outdated. An old variant of the same
length that is uploaded alone after the page is therefore not detected.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Sequence
from contextlib import aclosing
from enum import Enum, auto
from typing import Final, NamedTuple

from garage_lite.core.errors import NodeError
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.ports import Clock
from garage_lite.web.site.decoding import (
    BROTLI_HEADER_BYTES,
    GzipDecoder,
    Undecodable,
    ZstdDecoder,
    first_meta_block,
)
from garage_lite.web.site.encodings import Variant
from garage_lite.web.site.source import PageSource

log: Final = logging.getLogger(__name__)

PAGE_BYTES_MAX: Final = 64 * MIB
"""A larger page is always sent as it is."""
CHECK_SECONDS_MAX: Final = 10
WAIT_SECONDS_MAX: Final = 1
"""Checks run one at a time, which bounds their memory. A request waits this long for its turn."""
RETRY_US: Final = 60_000_000
"""How long a variant is left unused after a check that could not finish."""
_CACHE_BYTES: Final = 512 * KIB
_ENTRY_BYTES: Final = 400
_YIELD_BYTES: Final = 256 * KIB
_DECODERS: Final[dict[str, type[GzipDecoder | ZstdDecoder]]] = {
    "gzip": GzipDecoder,
    "zstd": ZstdDecoder,
}


class Match(Enum):
    SAME = auto()
    SAME_LENGTH = auto()
    DIFFERENT = auto()
    UNKNOWN = auto()


class _Entry(NamedTuple):
    match: Match
    checked_us: int


class VariantChecker:
    """Compares variants with their pages, for all websites of a listener."""

    def __init__(self, clock: Clock) -> None:
        self._now_us = clock.monotonic_us
        self._results = ByteCache[_Entry](_CACHE_BYTES)
        self._turn = asyncio.Lock()

    async def choose(
        self, source: PageSource, key: bytes, page: ObjectVersion, variants: Sequence[Variant]
    ) -> Variant | None:
        """Return the first of the variants that belongs to the page."""
        if page.size > PAGE_BYTES_MAX:
            return None
        for variant in variants:
            match = await self._match(source, key, page, variant)
            if match is Match.SAME:
                return variant
            if match is Match.SAME_LENGTH and _is_newer(variant.version, page):
                others = [one for one in variants if one is not variant]
                matches = {await self._match(source, key, page, one) for one in others}
                if matches <= {Match.SAME}:
                    return variant
        return None

    async def _match(
        self, source: PageSource, key: bytes, page: ObjectVersion, variant: Variant
    ) -> Match:
        version = variant.version
        name = page.id + page.etag + version.id + version.etag + variant.coding.suffix
        if (match := self._cached(name)) is not None:
            return match
        try:
            async with asyncio.timeout(WAIT_SECONDS_MAX):
                await self._turn.acquire()
        except TimeoutError:
            return Match.UNKNOWN
        try:
            if (match := self._cached(name)) is None:
                match = await _compare_in_time(source, key, page, variant)
                self._results.drop(name)
                self._results.put(name, _Entry(match, self._now_us()), _ENTRY_BYTES)
            return match
        finally:
            self._turn.release()

    def _cached(self, name: bytes) -> Match | None:
        entry = self._results.get(name)
        if entry is None:
            return None
        is_due = entry.match is Match.UNKNOWN and self._now_us() - entry.checked_us >= RETRY_US
        return None if is_due else entry.match


def _is_newer(version: ObjectVersion, page: ObjectVersion) -> bool:
    """An import keeps the dates of its source, whatever the order in which it writes."""
    return version.mtime_ms > page.mtime_ms


async def _compare_in_time(
    source: PageSource, key: bytes, page: ObjectVersion, variant: Variant
) -> Match:
    # Compression adds little even to random bytes.
    if not 0 < variant.version.size <= page.size + page.size // 64 + 2 * KIB:
        return Match.DIFFERENT
    compare = _compare_decoded if variant.coding.name in _DECODERS else _compare_brotli
    try:
        async with asyncio.timeout(CHECK_SECONDS_MAX):
            return await compare(source, key, page, variant)
    except Undecodable:
        return Match.DIFFERENT
    except (NodeError, TimeoutError) as error:
        log.warning("%r is not used, because it could not be checked: %r", variant.key, error)
        return Match.UNKNOWN


async def _compare_decoded(
    source: PageSource, key: bytes, page: ObjectVersion, variant: Variant
) -> Match:
    decoder, digest = _DECODERS[variant.coding.name](), hashlib.md5(usedforsecurity=False)
    size = yielded_at = 0
    async with aclosing(source.chunks(variant.key, variant.version)) as chunks:
        async for chunk in chunks:
            for piece in decoder.decode(chunk):
                size += len(piece)
                if size > page.size:
                    return Match.DIFFERENT
                digest.update(piece)
                if size - yielded_at >= _YIELD_BYTES:
                    yielded_at = size
                    await asyncio.sleep(0)
    if size != page.size or not decoder.is_complete:
        return Match.DIFFERENT
    return await _compare_digest(source, key, page, digest.digest())


async def _compare_brotli(
    source: PageSource, key: bytes, page: ObjectVersion, variant: Variant
) -> Match:
    version = variant.version
    header = source.chunks(variant.key, version, 0, min(BROTLI_HEADER_BYTES, version.size))
    block = first_meta_block(b"".join([chunk async for chunk in header]))
    if block is None or block.size != page.size:
        return Match.DIFFERENT
    if block.stored_at is None:
        return Match.SAME_LENGTH
    # Encoders store very short pages as they are, followed by one byte that ends the stream.
    end = block.stored_at + block.size
    if version.size != end + 1:
        return Match.DIFFERENT
    digest = await _md5(source, variant.key, version, block.stored_at, end)
    return await _compare_digest(source, key, page, digest)


async def _compare_digest(source: PageSource, key: bytes, page: ObjectVersion, md5: bytes) -> Match:
    """The page is read only if its ETag differs, as that of a multipart upload always does."""
    is_same = md5 == page.etag or md5 == await _md5(source, key, page, 0, page.size)
    return Match.SAME if is_same else Match.DIFFERENT


async def _md5(
    source: PageSource, key: bytes, version: ObjectVersion, start: int, end: int
) -> bytes:
    digest = hashlib.md5(usedforsecurity=False)
    async with aclosing(source.chunks(key, version, start, end)) as chunks:
        async for chunk in chunks:
            digest.update(chunk)
            await asyncio.sleep(0)
    return digest.digest()
