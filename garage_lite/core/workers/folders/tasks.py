"""What each kind of job on a folder lists, checks and does. `run.py` repeats and reports it."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from itertools import takewhile
from typing import Final, NamedTuple, TypeVar

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.limits import MIB
from garage_lite.core.model.access.actions import LIST_VERSIONS
from garage_lite.core.model.accounts import CREATOR
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.quotas import Growth, check_growth, has_quotas
from garage_lite.core.model.rowkeys import object_prefix
from garage_lite.core.store.files.following import Sharing
from garage_lite.core.store.files.scope import Store
from garage_lite.core.store.files.selection import Item
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.files.transfer import NotTransferred, Reason
from garage_lite.core.store.listing.pages import VersionListMarker
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.store.versions.deleted import DeletedObject, DeletedPosition
from garage_lite.core.table.version_history import TOP, decode_versions
from garage_lite.core.tasks import TimeSlice
from garage_lite.core.workers.folders.record import Cost, Kind, Position, Record

T = TypeVar("T")

PAGE_KEYS: Final = 256
BATCH_WEIGHT: Final = 512
"""A batch ends at this sum of `Entry.weight`, which bounds its memory and its duration."""
_HEAVY: Final = BATCH_WEIGHT // 8
"""The highest weight. Large files and long histories are handled page by page."""
_CLUSTER_WEIGHT: Final = BATCH_WEIGHT // 32
"""The lowest weight in a cluster, where each file needs RPC slots."""


class FolderServices(NamedTuple):
    store: Store
    storage: Storage
    sharing: Sharing


class Entry(NamedTuple):
    key: bytes
    size: int | None
    """None if the key has no current file."""
    mtime_ms: int = 0
    deleted: DeletedObject | None = None
    weight: int = 0
    """An estimate of the rows that a move or copy writes."""


Outcome = NotTransferred | GarageLiteError | None
"""What kept an entry from being handled, if anything."""
_Page = tuple[list[Entry], bytes | None]
"""Entries, and the key after which the next page starts."""


async def for_each(
    step: Callable[[Entry], Awaitable[T]], entries: Sequence[Entry]
) -> list[T | NotTransferred | GarageLiteError]:
    """Take a step for all entries concurrently, so that their writes share syncs."""
    time_slice = TimeSlice()

    async def outcome_of(entry: Entry) -> T | NotTransferred | GarageLiteError:
        await time_slice.wait()
        try:
            return await step(entry)
        except (NotTransferred, GarageLiteError) as error:
            return error

    return await asyncio.gather(*map(outcome_of, entries))


def _weight_of(size: int | None) -> int:
    return 4 + (size or 0) // MIB


class Task(ABC):
    width = 64
    """Maximum entries in a batch."""

    def __init__(self, services: FolderServices, record: Record) -> None:
        """Raises NoSuchBucket."""
        self._services, self._record, self._request = services, record, record.request
        self._chosen, catalog = record.request.chosen, services.store.catalog
        bucket = catalog.bucket_by_id(record.request.source)
        self.files = Files(services.store, record.request.principal, bucket)
        self.target = self.files.in_bucket(catalog.bucket_by_id(record.request.target))

    async def authorize(self, item: Item) -> None:
        """Raise AccessDenied if an item's name alone refuses it. Each file is decided as well."""
        if self._chosen.is_contents:
            self.files.rights.listable(item.source)
            return
        await self._authorize(item)
        if item.is_folder:
            self.files.rights.require_list(item.source)

    def is_later(self, time_ms: int) -> bool:
        """Return whether a write with this date may have come after the job's confirmation."""
        return self._record.is_before_date(time_ms, self.files.store.clock)

    def is_named(self, key: bytes) -> bool:
        """Return whether a file was selected by its own name."""
        item = self._chosen.item_of(key)
        return item is not None and not item.is_folder

    async def page(self, at: Position) -> tuple[list[Entry], Position]:
        """Return the next selected keys, and the position after them."""
        items = self._chosen.items
        if not (item := items[at.item]).is_folder:
            files = takewhile(lambda each: not each.is_folder, items[at.item : at.item + PAGE_KEYS])
            keys = [each.source for each in files]
            return await self._named(keys), Position(at.item + len(keys))
        entries, after = await self._below(item.source, at.after)
        if self._chosen.is_contents:
            scope = self.files.rights.listable(item.source)
            entries = [one for one in entries if self._is_chosen(one.key) and scope.shows(one.key)]
        return entries, Position(at.item + 1) if after is None else Position(at.item, after)

    def batches(self, entries: Sequence[Entry]) -> Iterator[list[Entry]]:
        """Split a page into the entries that are handled at a time."""
        batch, weight = list[Entry](), 0
        for entry in entries:
            batch.append(entry)
            weight += entry.weight
            if len(batch) == self.width or weight >= BATCH_WEIGHT or entry is entries[-1]:
                yield batch
                batch, weight = [], 0

    def _is_chosen(self, key: bytes) -> bool:
        return self._chosen.item_of(key) is not None

    async def _named(self, keys: Sequence[bytes]) -> list[Entry]:
        found = await self.files.store.objects.heads(self._request.source, keys)
        return [
            Entry(key, one.size, one.mtime_ms) if one else Entry(key, None)
            for key, one in zip(keys, found, strict=True)
        ]

    async def _below(self, folder: bytes, after: bytes) -> _Page:
        page = await self.files.store.listing.objects(
            self._request.source, prefix=folder, after=after, limit=PAGE_KEYS
        )
        entries = [Entry(each.key, each.size, each.mtime_ms) for each in page.entries]
        return entries, None if page.next is None else entries[-1].key

    @abstractmethod
    async def _authorize(self, item: Item) -> None: ...

    @abstractmethod
    async def check(self, entry: Entry) -> Cost:
        """Raise what would keep an entry from being handled, and change nothing."""

    @abstractmethod
    async def act(self, entries: Sequence[Entry], *, is_repeat: bool) -> list[Outcome]:
        """Handle entries. `is_repeat` says that an interrupted attempt may have handled them."""

    async def check_room(self) -> None:
        """Raise QuotaExceeded if the checked files don't fit into the destination."""
        size, count, _ = self._record.cost
        source, target = self.files.bucket, self.target.bucket
        if not (has_quotas(target) and (size > 0 or count > 0)):
            return
        quotas, growth = self._services.storage.quotas, Growth(size, 0, count)
        frees_space = self._request.kind is Kind.MOVE and source.versioning.value == Versioning.OFF
        if frees_space and source.documents.get(CREATOR) == target.documents.get(CREATOR):
            return check_growth(target, await quotas.usage(target.id), growth)

        async def measure() -> Growth:
            return growth

        async with quotas.reserving(target, measure):
            return None


class Transfer(Task):
    """A move or a copy."""

    @property
    def _is_move(self) -> bool:
        return self._request.kind is Kind.MOVE

    @property
    def is_rename(self) -> bool:
        return self._is_move and self._request.source == self._request.target

    async def _authorize(self, item: Item) -> None:
        source, target, replace = item.source, item.target, self._request.replace
        await self.files.require_transfer(
            source, self.target, target, is_move=self._is_move, replace=replace
        )

    async def _below(self, folder: bytes, after: bytes) -> _Page:
        """A rename also takes the deleted files along."""
        if not (self.is_rename and self.files.rights.may_list(folder, LIST_VERSIONS, deep=True)):
            return await super()._below(folder, after)
        page = await self.files.store.listing.versions(
            self._request.source, prefix=folder, key_marker=after, limit=PAGE_KEYS
        )
        weights = Counter({page.next.key: _HEAVY} if page.next else {})  # It may have more.
        for each in page.entries:
            weights[each.key] += _weight_of(each.size)
        entries = [
            Entry(e.key, None if e.is_marker else e.size, e.mtime_ms, weight=weights[e.key])
            for e in page.entries
            if e.is_latest
        ]
        return entries, None if page.next is None else page.next.key

    async def page(self, at: Position) -> tuple[list[Entry], Position]:
        entries, following = await super().page(at)
        least = 0 if self._services.storage.tables.single_node else _CLUSTER_WEIGHT
        if self._is_move and not self.is_rename and has_quotas(self.target.bucket):
            least = _HEAVY  # A quota may cover both buckets, and count the batch's files twice.
        weighed = []
        for entry in entries:
            weight = entry.weight or await self._weigh(entry)
            weighed.append(entry._replace(weight=min(max(least, weight), _HEAVY)))
        return weighed, following

    async def _weigh(self, entry: Entry) -> int:
        if not self.is_rename:
            return _weight_of(entry.size)
        prefix = object_prefix(self._request.source, entry.key)
        rows = await self._services.storage.tables.active.versions_if_local(prefix)
        if rows is None or len(rows) >= TOP:
            return _HEAVY
        return sum(_weight_of(version.size) for version in decode_versions(rows))

    def _new_key(self, entry: Entry) -> bytes:
        new_key = self._chosen.target_of(entry.key)
        assert new_key is not None
        if self._request.source == self._request.target and self._is_chosen(new_key):
            # Moving a/a/ to a/ would put a/a/a/x in the place of a/a/x, which has yet to move.
            raise NotTransferred(Reason.OVERLAP)
        return new_key

    def _takes_deleted(self, entry: Entry) -> bool:
        return self.is_rename and not self.is_named(entry.key)

    async def check(self, entry: Entry) -> Cost:
        key, new_key, replace = entry.key, self._new_key(entry), self._request.replace
        if self._request.is_repeat and await self._copied(key, new_key):
            return Cost()
        if not self._is_move:
            await self.files.check_copy(key, self.target, new_key, replace=replace)
        else:
            has_history = await self.files.check_move(
                key, self.target, new_key, replace=replace, deleted=self._takes_deleted(entry)
            )
            if has_history:
                return Cost()
        bucket, stays = self.target.bucket, int(self.is_rename and not key.endswith(b"/"))
        if entry.size is None or not has_quotas(bucket):
            return Cost(without_history=stays)
        (there,) = await self.files.store.objects.heads(bucket.id, [new_key])
        is_replaced = there and there.null and bucket.versioning.value != Versioning.ENABLED
        size = entry.size - (there.size if there and is_replaced else 0)
        return Cost(size, int(there is None and not self.is_rename), stays)

    async def act(self, entries: Sequence[Entry], *, is_repeat: bool) -> list[Outcome]:
        self.files.keeps, is_repeat = self._keeps, is_repeat or self._request.is_repeat
        return await for_each(lambda entry: self._act(entry, is_repeat), entries)

    def _keeps(self, new: ObjectVersion, there: ObjectVersion) -> bool:
        """Nobody has chosen that a later file replaces anything, or is replaced."""
        writes = (there, new) if there.has_data else (there,)
        is_later = any(self._record.is_before(each, self.files.store.clock) for each in writes)
        return is_later and (new.size, new.etag_text) != (there.size, there.etag_text)

    async def _act(self, entry: Entry, is_repeat: bool) -> None:
        new_key = self._new_key(entry)
        copied = await self._copied(entry.key, new_key) if is_repeat else None
        try:
            await self._transfer(entry, new_key, copied)
        except NotTransferred as error:
            # A disk that hung may have stored the earlier attempt's copy only now.
            is_late = is_repeat and copied is None and error.reason is Reason.EXISTS
            if not is_late or (copied := await self._copied(entry.key, new_key)) is None:
                raise
            await self._transfer(entry, new_key, copied)

    async def _transfer(self, entry: Entry, new_key: bytes, copied: ObjectVersion | None) -> None:
        replace = self._request.replace
        if self._is_move:
            deleted, replace = self._takes_deleted(entry), replace or copied is not None
            await self.files.move(
                entry.key, self.target, new_key, replace=replace, deleted=deleted, copied=copied
            )
        elif copied is None:
            await self.files.copy(entry.key, self.target, new_key, replace=replace)

    async def _copied(self, key: bytes, new_key: bytes) -> ObjectVersion | None:
        """Return the file if its content has been written to the new name since the job began."""
        objects = self.files.store.objects
        (here,) = await objects.heads(self._request.source, [key])
        (there,) = await objects.heads(self._request.target, [new_key])
        if here is None or there is None:
            return None
        is_new = there.mtime_ms == self._record.created_ms or self.is_later(there.mtime_ms)
        if not (is_new or self._request.is_repeat):
            return None
        return here if (here.size, here.etag_text) == (there.size, there.etag_text) else None


class Deletion(Task):
    async def _authorize(self, item: Item) -> None:
        await self.files.authorize(self.files.rights.facts("DeleteObject", item.source))

    async def _named(self, keys: Sequence[bytes]) -> list[Entry]:
        return [each for each in await super()._named(keys) if each.size is not None]

    async def check(self, entry: Entry) -> Cost:
        await self._authorize(Item(entry.key))
        return Cost()

    async def act(self, entries: Sequence[Entry], *, is_repeat: bool) -> list[Outcome]:
        return [*await self.files.delete_older([each.key for each in entries], self._record)]


class Restoring(Task):
    async def authorize(self, item: Item) -> None:
        """A row of the bin can be a folder above those that a member was given."""
        self.files.rights.listable(item.source, LIST_VERSIONS)
        if item.source and self.files.rights.may_list(item.source):
            await self._authorize(item)

    async def _authorize(self, item: Item) -> None:
        await self.files.authorize_copy(item.source, None, self.files, item.source)

    async def page(self, at: Position) -> tuple[list[Entry], Position]:
        prefix, selection = self._chosen.items[at.item].source, self._request.deleted
        assert selection is not None
        start = DeletedPosition(VersionListMarker(at.after, None))
        while True:
            found, _, following = await self.files.selected_deleted(selection, prefix, start)
            entries = [Entry(each.version.key, each.version.size, deleted=each) for each in found]
            if following is None:
                return entries, Position(at.item + 1)
            if following.deletion is None:
                return entries, Position(at.item, following.marker.key)
            if entries:  # The page ends among the delete markers of a later key.
                return entries, Position(at.item, entries[-1].key)
            start = following

    async def check(self, entry: Entry) -> Cost:
        assert entry.deleted is not None
        files, version_id = self.files, entry.deleted.version.version_id
        await files.authorize_copy(entry.key, None, files, entry.key, version_id=version_id)
        return Cost()

    async def act(self, entries: Sequence[Entry], *, is_repeat: bool) -> list[Outcome]:
        errors = await self.files.restore_found([each.deleted for each in entries if each.deleted])
        return [errors.get(each.key) for each in entries]


TASKS: Final[dict[Kind, Callable[[FolderServices, Record], Task]]] = {
    Kind.MOVE: Transfer,
    Kind.COPY: Transfer,
    Kind.DELETE: Deletion,
    Kind.RESTORE: Restoring,
}
