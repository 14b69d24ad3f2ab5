"""Chooses a precompressed variant that belongs to the current page.

A variant is decoded and compared with the page, so upload order and clocks do not matter. Versions
never change, so the result is cached by the ids of both.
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
    BROTLI_LIBRARY,
    BrotliDecoder,
    GzipDecoder,
    Undecodable,
    ZstdDecoder,
    brotli_library,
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
_DECODERS: Final[dict[str, type[BrotliDecoder | GzipDecoder | ZstdDecoder]]] = {
    "br": BrotliDecoder,
    "gzip": GzipDecoder,
    "zstd": ZstdDecoder,
}


class Match(Enum):
    SAME = auto()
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
            if await self._match(source, key, page, variant) is Match.SAME:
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


async def _compare_in_time(
    source: PageSource, key: bytes, page: ObjectVersion, variant: Variant
) -> Match:
    # Compression adds little even to random bytes.
    if not 0 < variant.version.size <= page.size + page.size // 64 + 2 * KIB:
        return Match.DIFFERENT
    try:
        async with asyncio.timeout(CHECK_SECONDS_MAX):
            if variant.coding.name == "br" and not await asyncio.to_thread(brotli_library):
                log.warning("%r is not used, because %s is missing", variant.key, BROTLI_LIBRARY)
                return Match.DIFFERENT
            return await _compare_decoded(source, key, page, variant)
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
    # The page is read only if its ETag differs, as that of a multipart upload always does.
    is_same = digest.digest() == page.etag or digest.digest() == await _md5(source, key, page)
    return Match.SAME if is_same else Match.DIFFERENT


async def _md5(source: PageSource, key: bytes, version: ObjectVersion) -> bytes:
    digest = hashlib.md5(usedforsecurity=False)
    async with aclosing(source.chunks(key, version)) as chunks:
        async for chunk in chunks:
            digest.update(chunk)
            await asyncio.sleep(0)
    return digest.digest()
