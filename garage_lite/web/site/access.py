"""Asks the file service's rights which objects a website may serve to a visitor."""

from __future__ import annotations

from collections.abc import Callable

from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.website import CACHE_SECONDS
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.files.principal import Kind, Principal
from garage_lite.core.store.files.rights import Rights
from garage_lite.web.http.origin import Environment, joined
from garage_lite.web.http.request import HttpExchange

ReadCheck = Callable[[bytes, ObjectVersion | None], bool]
"""Returns whether the visitor may read a version of a key, or learn that the key has none."""


def read_check(
    catalog: CatalogCache, bucket: Bucket, exchange: HttpExchange, environment: Environment
) -> ReadCheck:
    """Return the check for a visitor's request."""
    if bucket.policy.value is None and bucket.documents.entries.keys() <= {CACHE_SECONDS}:
        return _unrestricted
    # Only a policy's conditions ask about the client.
    client = bucket.policy.value and environment.client(exchange.protocol, joined(exchange.headers))
    visitor = Principal(Kind.VISITOR, client or None)
    return Rights(catalog, environment.clock, visitor, bucket).may_read


def _unrestricted(key: bytes, version: ObjectVersion | None) -> bool:
    return True
