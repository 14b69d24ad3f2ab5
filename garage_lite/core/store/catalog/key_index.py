"""Finds the buckets that concern each access key, without examining every pair of them."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterator
from typing import Final

from garage_lite.core.ids import BucketId
from garage_lite.core.model.access.settings import policy_of
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.tasks import yielding

_BUCKETS_PER_YIELD: Final = 20


class KeyIndex:
    """An index of the buckets as they were when it was built. It serves one request."""

    def __init__(self, catalog: CatalogCache) -> None:
        self._catalog = catalog
        self._buckets = {bucket.id: bucket for bucket in catalog.buckets()}
        self._by_key: dict[str, set[BucketId]] = {}
        self._by_name: list[tuple[str, BucketId]] = []

    @classmethod
    async def build(cls, catalog: CatalogCache) -> KeyIndex:
        index = cls(catalog)
        async for bucket in yielding(index._buckets.values(), _BUCKETS_PER_YIELD):
            for key_id in _named_keys(bucket):
                index._by_key.setdefault(key_id, set()).add(bucket.id)
            index._by_name += [(name, bucket.id) for name, _ in bucket.aliases.items()]
        index._by_name.sort()
        return index

    def candidates(self, key: AccessKey) -> list[Bucket]:
        """Return every bucket in which the key may have a right or an alias, sorted by id."""
        found = {BucketId(bytes.fromhex(target)) for _, target in key.local_aliases.items()}
        found.update(self._by_key.get(key.id, ()), self._of_identity(key))
        return [self._buckets[each] for each in sorted(found) if each in self._buckets]

    def _of_identity(self, key: AccessKey) -> Collection[BucketId]:
        account = self._catalog.account(key.account)
        has_identity = account and account.is_active if key.account else key.policy.value
        if not has_identity or self._catalog.key(key.id) is None:
            return ()
        return self._catalog.identity(key.id).reach(self._starting_with, self._buckets.keys())

    def _starting_with(self, start: str) -> Iterator[BucketId]:
        """Yield the buckets with a name for which "NAME/" and `start` agree as far as both go."""
        name, is_whole, _ = start.partition("/")
        for at in range(bisect_left(self._by_name, (name,)), len(self._by_name)):
            alias, bucket = self._by_name[at]
            if not (alias == name if is_whole else alias.startswith(name)):
                return
            yield bucket


def _named_keys(bucket: Bucket) -> Iterator[str]:
    yield from (key_id for key_id, _ in bucket.keys.items())
    if (document := bucket.policy.value) is None:
        return
    # The stored form lists the principals, so that most policies need not be compiled here. A
    # condition can name further keys, also in JSON escapes.
    yield from document.get("keys", ())
    text = document["text"].lower()
    is_listed = "keys" in document and "aws:userid" not in text and "\\" not in text
    if not is_listed and (policy := policy_of(bucket)) is not None:
        yield from policy.presets
        for statement in policy.statements:
            yield from statement.named_keys
