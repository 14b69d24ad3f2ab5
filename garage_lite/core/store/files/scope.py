"""What all operations of the file service share: the store, the principal and one bucket."""

from __future__ import annotations

from typing import Protocol, Self

from garage_lite.core.errors import NoSuchKey, NoSuchVersion
from garage_lite.core.model.authors import recorded_in
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.ports import Clock
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.copy import Copies
from garage_lite.core.store.files.principal import Principal
from garage_lite.core.store.files.rights import FileFacts, Rights
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.multipart.service import Uploads
from garage_lite.core.store.objects.service import Objects


class Store(Protocol):
    """The parts of the store that the file service uses."""

    @property
    def catalog(self) -> CatalogCache: ...
    @property
    def objects(self) -> Objects: ...
    @property
    def uploads(self) -> Uploads: ...
    @property
    def copies(self) -> Copies: ...
    @property
    def listing(self) -> Listing: ...
    @property
    def clock(self) -> Clock: ...


class Scope:
    """One principal in one bucket."""

    def __init__(self, store: Store, principal: Principal, bucket: Bucket) -> None:
        self.store = store
        self.rights = Rights(store.catalog, store.clock, principal, bucket)

    @property
    def bucket(self) -> Bucket:
        """The bucket as the catalog has it now. Raises NoSuchBucket."""
        return self.rights.bucket

    @property
    def writer(self) -> str | None:
        """The author to record in a new version, so that the owner can undo or purge it."""
        return recorded_in(self.bucket, self.rights.principal.author)

    def in_bucket(self, bucket: Bucket) -> Self:
        """Return the same principal's files in another bucket."""
        return type(self)(self.store, self.rights.principal, bucket)

    async def authorize(self, facts: FileFacts) -> None:
        """Apply an operation's rules, and load the stored object if they ask about it.

        Raises AccessDenied.
        """
        self.rights.require(facts)
        if facts.needs_version:
            version = await self._stored(facts.key, facts.version_id)
            self.rights.require(facts.load(version))

    async def _stored(self, key: bytes, version_id: str | None = None) -> ObjectVersion | None:
        """Return the current or the named version, if it exists. No right is checked."""
        try:
            return await self.store.objects.head(self.bucket.id, key, version_id)
        except NoSuchKey, NoSuchVersion:
            return None
