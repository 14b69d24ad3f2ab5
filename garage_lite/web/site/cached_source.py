"""Reads the objects for one website request in a cluster, from the node's cache where allowed."""

from __future__ import annotations

from collections.abc import Sequence

from garage_lite.core.limits import WEBSITE_CONTENT_BYTES_MAX
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import object_prefix
from garage_lite.core.model.website import CACHE_SECONDS
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.objects.website_cache import KeyLookup, WebsiteCache
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.site.source import PageSource


class CachedSource(PageSource):
    def __init__(self, objects: Objects, bucket: Bucket, cache: WebsiteCache) -> None:
        super().__init__(objects, bucket.id)
        self._cache = cache
        self._default_s: int = bucket.documents.get(CACHE_SECONDS) or 0
        self._page_lifetime_s = 0
        self._used: list[bytes] = []

    async def page(self, key: bytes) -> ObjectVersion | None:
        prefix, seconds = object_prefix(self._bucket, key), self._default_s
        found = self._cache.get(prefix, seconds) or await self._cache.load(prefix, seconds)
        self._page_lifetime_s = found.lifetime_s
        return self._use(prefix, found)

    async def variants(self, keys: Sequence[bytes]) -> list[ObjectVersion | None]:
        """A variant is sent with its page's headers, so it and its absence have that lifetime."""
        if not (seconds := self._page_lifetime_s):
            return await super().variants(keys)
        cache, prefixes = self._cache, [object_prefix(self._bucket, key) for key in keys]
        found = {one: hit for one in prefixes if (hit := cache.get(one, seconds, is_limit=True))}
        if missed := [one for one in prefixes if one not in found]:
            loaded = await gather_or_cancel(cache.load(one, seconds) for one in missed)
            found.update(zip(missed, loaded, strict=True))
        # Without a variant the page itself is sent, whose age is then the only one that counts.
        return [found[one].version and self._use(one, found[one]) for one in prefixes]

    def _use(self, prefix: bytes, found: KeyLookup) -> ObjectVersion | None:
        if found.age_us is not None:
            self._used.append(prefix)
            # Rounded up, so that no cache further on keeps the response beyond its lifetime.
            self.age_s = max(self.age_s or 0, -(-found.age_us // 1_000_000))
        return found.version

    async def attach(
        self, reply: HttpResponse, key: bytes, version: ObjectVersion, start: int, end: int
    ) -> None:
        if not self._page_lifetime_s or version.size > WEBSITE_CONTENT_BYTES_MAX:
            await super().attach(reply, key, version, start, end)
            return
        content = self._cache.content(self._bucket, version)
        if content is None:
            content = b"".join([chunk async for chunk in self.chunks(key, version)])
            self._cache.keep_content(self._bucket, version, content)
        reply.body = content[start:end]

    def drop_cached(self) -> bool:
        for prefix in self._used:
            self._cache.drop(prefix)
        return bool(self._used)
