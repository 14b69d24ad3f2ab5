"""Caches the results of quorum reads for websites: a key's current version, or that it has none.

The age of a result counts from the start of its read, on the monotonic clock. It therefore includes
every write that was acknowledged longer ago than that. A result is dropped when a write of its key
through this node ends, with any outcome, and when this node stores one as a replica. Reads that are
in flight at that moment are not cached.

Bucket settings are not cached here. Callers check access on every request.
"""

from __future__ import annotations

import logging
from typing import Final, NamedTuple

from garage_lite.core.cluster.block.read_leases import RENEW_SECONDS
from garage_lite.core.errors import NodeError
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import (
    KIB,
    WEBSITE_MISSING_BYTES,
    WEBSITE_QUEUE_BYTES,
    WEBSITE_VERSIONS_BYTES,
)
from garage_lite.core.lsm.cache import ByteCache
from garage_lite.core.model.freshness import Freshness, declared_lifetime_s, freshness
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.objects.content_cache import cached_content, keep_content
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.tasks import CONCURRENCY_MAX, TaskSet

log: Final = logging.getLogger(__name__)

STREAMED_SECONDS_MAX: Final = int(RENEW_SECONDS / 2)
"""The longest lifetime of a version of several blocks. If it has been replaced, its reader must get
a lease before the data is deleted, because a response that has begun cannot be retried."""
_ENTRY_BYTES: Final = 400
_VERSION_BYTES: Final = KIB
_FIELD_BYTES: Final = 200
_QUEUED_BYTES: Final = 120


class KeyLookup(NamedTuple):
    version: ObjectVersion | None
    lifetime_s: int
    age_us: int | None
    """None if the version was read for this lookup."""


class _Entry(NamedTuple):
    version: ObjectVersion | None
    declared_s: int | None
    read_us: int


class WebsiteCache:
    """One node's cache for all its websites. Keys are given as their `object_prefix`."""

    def __init__(self, storage: Storage) -> None:
        self._storage = storage
        self._tables = storage.tables
        self._now_us = storage.clock.monotonic_us
        self._reads: dict[bytes, list[object]] = {}
        """A token for each read in flight whose result may be cached, oldest first."""
        self._queue: dict[bytes, int] = {}
        """The keys to revalidate, each with its default lifetime."""
        self._queue_bytes = 0
        self._tasks = TaskSet()
        self._workers = 0
        self.lookups = {"hit": 0, "miss": 0, "uncacheable": 0}
        self.revalidations = {"ok": 0, "failed": 0}
        self._clear()
        self._tables.watch_objects(self.drop)
        self._tables.layout.on_change(self._clear_if_alone)

    def _clear(self) -> None:
        # Separate, so that requests for random names cannot evict the pages.
        self._versions = ByteCache[_Entry](WEBSITE_VERSIONS_BYTES)
        self._missing = ByteCache[_Entry](WEBSITE_MISSING_BYTES)
        self._reads.clear()

    def _clear_if_alone(self) -> None:
        if self._tables.layout.single_node:
            self._clear()

    @property
    def size_bytes(self) -> int:
        """The estimated memory in use, without content."""
        return self._versions.bytes + self._missing.bytes + self._queue_bytes

    async def close(self) -> None:
        await self._tasks.cancel()

    # --- versions

    def get(self, prefix: bytes, default_s: int, *, is_limit: bool = False) -> KeyLookup | None:
        """Return a fresh cached result, and have it revalidated if that is due.

        `default_s` is the lifetime of a missing key, and of a version that declares none. With
        `is_limit`, no version has a longer one.
        """
        entry = self._versions.get(prefix) or self._missing.get(prefix)
        if entry is None:
            return None
        age_us, lifetime_s = self._now_us() - entry.read_us, self._lifetime_s(entry, default_s)
        if is_limit:
            lifetime_s = min(lifetime_s, default_s)
        state = freshness(age_us, lifetime_s)
        if state is Freshness.EXPIRED:
            return None
        if state is Freshness.DUE:
            self._enqueue(prefix, default_s)
        self.lookups["hit"] += 1
        return KeyLookup(entry.version, lifetime_s, age_us)

    async def load(self, prefix: bytes, default_s: int) -> KeyLookup:
        """Read a key from a quorum, and cache the result if it has a lifetime. Raises NodeError."""
        found = await self._read(prefix, default_s)
        self.lookups["miss" if found.lifetime_s else "uncacheable"] += 1
        return found

    def drop(self, prefix: bytes) -> None:
        self._reads.pop(prefix, None)
        self._versions.drop(prefix)
        self._missing.drop(prefix)

    def _lifetime_s(self, entry: _Entry, default_s: int) -> int:
        seconds = default_s if entry.declared_s is None else entry.declared_s
        if entry.version is not None and entry.version.size > self._storage.options.block_bytes:
            return min(seconds, STREAMED_SECONDS_MAX)
        return seconds

    async def _read(self, prefix: bytes, default_s: int) -> KeyLookup:
        token, begun_us = object(), self._now_us()
        reads = self._reads.setdefault(prefix, [])
        reads.append(token)
        try:
            version = await self._tables.active.current_version(prefix)
            if version is None or not version.has_data:
                entry = _Entry(None, None, begun_us)
            else:
                entry = _Entry(version, declared_lifetime_s(version.meta.headers), begun_us)
            lifetime_s = self._lifetime_s(entry, default_s)
            if token in self._reads.get(prefix, ()):
                del reads[: reads.index(token)]  # An earlier read must not replace this result.
                self._versions.drop(prefix)
                self._missing.drop(prefix)
                if lifetime_s:
                    cache = self._missing if entry.version is None else self._versions
                    cache.put(prefix, entry, _entry_bytes(prefix, entry.version))
            return KeyLookup(entry.version, lifetime_s, None)
        finally:
            if token in self._reads.get(prefix, ()):
                reads.remove(token)
                if not reads:
                    del self._reads[prefix]

    def _enqueue(self, prefix: bytes, default_s: int) -> None:
        """If the queue is full, a later visit tries again or finds the result expired."""
        size = self._queue_bytes + len(prefix) + _QUEUED_BYTES
        if prefix in self._queue or prefix in self._reads or size > WEBSITE_QUEUE_BYTES:
            return
        self._queue[prefix], self._queue_bytes = default_s, size
        if self._workers < CONCURRENCY_MAX:
            self._workers += 1
            self._tasks.spawn(self._revalidate_queued())

    async def _revalidate_queued(self) -> None:
        try:
            while self._queue:
                prefix = next(iter(self._queue))
                self._queue_bytes -= len(prefix) + _QUEUED_BYTES
                try:
                    await self._read(prefix, self._queue.pop(prefix))
                except NodeError as error:
                    self.revalidations["failed"] += 1
                    log.debug("a cached page was not revalidated, and will expire: %s", error)
                else:
                    self.revalidations["ok"] += 1
        finally:
            self._workers -= 1

    # --- content

    def content(self, bucket: BucketId, version: ObjectVersion) -> bytes | None:
        """Return a version's plaintext if it is cached. It never changes, so it has no lifetime."""
        return cached_content(self._storage, bucket, version)

    def keep_content(self, bucket: BucketId, version: ObjectVersion, content: bytes) -> None:
        keep_content(self._storage, bucket, version, content)


def _entry_bytes(prefix: bytes, version: ObjectVersion | None) -> int:
    size = _ENTRY_BYTES + len(prefix)
    if version is None:
        return size
    # An attribute is either a short value, or a list such as the tags.
    lists = [value for _, value in version.attributes.items() if isinstance(value, list)]
    fields = len(version.meta.headers) + len(version.attributes.entries) + sum(map(len, lists))
    return size + _VERSION_BYTES + len(version.encode()) + fields * _FIELD_BYTES
