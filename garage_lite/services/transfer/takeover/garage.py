"""Adds Garage's access keys and bucket aliases. What exists here already is never replaced."""

from __future__ import annotations

from collections.abc import Iterable

from garage_lite.core.errors import AliasTaken, InvalidArgument, InvalidName, KeyAlreadyExists
from garage_lite.core.ids import BucketId
from garage_lite.core.store.access_keys import AccessKeys
from garage_lite.core.store.bucket_config import BucketConfig
from garage_lite.core.store.catalog.names import weak_key_warning
from garage_lite.core.text.message import said
from garage_lite.services.transfer.client import errors
from garage_lite.services.transfer.takeover.garage_api import BucketNames, GarageAdmin, KeyInfo
from garage_lite.services.transfer.takeover.notes import Kind, Notes


class GarageTakeover:
    """Call `load` first. The methods raise Unavailable, which includes RemoteError."""

    def __init__(
        self, admin: GarageAdmin, config: BucketConfig, keys: AccessKeys, source_key_id: str
    ) -> None:
        self.admin = admin
        self._catalog = config.catalog
        self._buckets = config.buckets
        self._keys = keys
        self._source_key_id = source_key_id
        self._listed: list[BucketNames] = []
        self._by_name: dict[str, BucketNames] = {}
        self._usable: dict[str, bool] = {}
        self.notes = Notes()
        """The notes that concern no single bucket."""

    async def load(self) -> None:
        """Read the list of buckets, and check that it belongs to the server of the S3 key."""
        if self._source_key_id not in await self.admin.key_ids():
            raise errors.RequestRejected(
                said(
                    t"The Admin API does not know the access key {self._source_key_id}, so it"
                    t" belongs to a different server from the S3 address."
                )
            )
        self.notes.add(
            Kind.WARNING,
            "K2V items are not imported. If an application has any, copy them with it.",
        )
        self._listed = await self.admin.buckets()
        self._by_name = {name: each for each in self._listed for name in each.global_aliases}
        for each in self._listed:  # For the key that has it, a local alias hides a global one.
            own = (name for key_id, name in each.local_aliases if key_id == self._source_key_id)
            self._by_name |= dict.fromkeys(own, each)

    def bucket_named(self, name: str) -> BucketNames | None:
        return self._by_name.get(name)

    def distinct(self, names: Iterable[str]) -> list[str]:
        """Return one of the names for each bucket, so that no bucket is copied twice.

        A name that exists here is preferred, and then a global one.
        """

        def rank(name: str) -> tuple[bool, bool, str]:
            found = self._by_name.get(name)
            is_global = found is not None and name in found.global_aliases
            return not self._catalog.buckets_named(name), not is_global, name

        chosen: dict[tuple[bool, str], str] = {}
        for name in sorted(names, key=rank):
            found = self._by_name.get(name)
            chosen.setdefault((True, found.id) if found else (False, name), name)
        return sorted(chosen.values())

    async def take_the_rest(self, imported: Iterable[str]) -> None:
        """Add the keys that no imported bucket names, and report the buckets that were left out."""
        for key_id in await self.admin.key_ids():
            await self.take_key(key_id)
        copied = {found.id for name in imported if (found := self._by_name.get(name))}
        for each in self._listed:
            if each.id not in copied:
                names = [*each.global_aliases, *(name for _, name in each.local_aliases), each.id]
                reason = "It needs a global name, and the import's key must be allowed to read it"
                self.notes.skip(said(t"the bucket {names[0]}"), reason)

    async def take_key(self, key_id: str) -> bool:
        """Add a key unless it exists. Return whether the key here has the source's secret."""
        if key_id not in self._usable:
            try:
                self._usable[key_id] = await self._add_key(await self.admin.key(key_id))
            except (errors.Missing, errors.Denied, InvalidArgument) as error:
                self.notes.skip(said(t"the access key {key_id}"), error.message)
                self._usable[key_id] = False
        return self._usable[key_id]

    def is_refused(self, key_id: str) -> bool:
        """Return whether `take_key` has found that a key with this id here is not the source's."""
        return self._usable.get(key_id) is False

    async def _add_key(self, key: KeyInfo) -> bool:
        try:
            await self._keys.import_key(key.id, key.secret, key.name, key.expiration_ms)
        except KeyAlreadyExists:
            await self._catalog.fetch_latest()
        here = self._catalog.key(key.id)
        if here is None or here.secret != key.secret:
            reason = "was deleted here" if here is None else "exists here with another secret"
            self.notes.add(
                Kind.CONFLICT,
                said(
                    t"The access key {key.id} ({key.name[:100]}) {reason:message}. It gets no"
                    t" permissions or aliases from the source."
                ),
            )
            return False
        if key.create_bucket and not here.create_bucket.timestamp_us:
            await self._keys.allow_create_bucket(key.id, True)
        if warning := weak_key_warning(key.id, key.secret):
            self.notes.add(Kind.WARNING, warning)
        self.notes.count("access keys")
        return True

    async def take_aliases(self, source: BucketNames, bucket_id: BucketId, notes: Notes) -> None:
        """Add the aliases that the bucket has never had. One that the owner removed stays so."""
        bucket = self._catalog.bucket_by_id(bucket_id)
        for key_id, name in (*((None, n) for n in source.global_aliases), *source.local_aliases):
            what = (
                said(t"the name {name} for the access key {key_id}")
                if key_id
                else said(t"the name {name}")
            )
            if key_id is not None and not await self.take_key(key_id):
                continue
            known = bucket.aliases if key_id is None else bucket.local_aliases
            entry = known.entries.get(name if key_id is None else f"{key_id}:{name}")
            try:
                if entry is None and key_id is None:
                    await self._buckets.add_alias(bucket_id, name, imported=True)
                elif entry is None and key_id is not None:
                    await self._buckets.add_local_alias(bucket_id, key_id, name, imported=True)
            except AliasTaken:
                notes.add(
                    Kind.CONFLICT, said(t"Another bucket here has {what:message}, and keeps it.")
                )
            except InvalidName as error:
                notes.skip(what, error.message)
            else:
                if entry is None or entry.value:
                    notes.count("names")
                else:
                    notes.add(
                        Kind.CONFLICT,
                        said(t"Not added again after its removal here: {what:message}."),
                    )
