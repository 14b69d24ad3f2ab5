"""What each kind of job on a folder lists, checks and does. `run.py` repeats and reports it.

A job acts on the files that a person has selected and confirmed. It goes through `Files`, which
decides each file by that person's rights at that moment.

- A deletion deletes the files that have not been written since the confirmation. They go to the
  bin if the bucket has one. A deletion that was meant for the bin stops if the bucket loses it.
- A move takes a file from its old name only once the file is at its new name.
- A move or copy replaces a different file only if the person chose `replace`, and only if neither
  file has been written since the confirmation.
- A restore brings files back from the bin.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from itertools import takewhile
from typing import Final, NamedTuple

from garage_lite.core.errors import GarageLiteError, InvalidBucketState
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
from garage_lite.core.text.message import coded
from garage_lite.core.workers.folders.record import Cost, Kind, Position, Record
from garage_lite.core.workers.folders.rules import Failure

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
    mtime_ms: int | None = None
    deleted: DeletedObject | None = None
    """What a restore brings back."""
    weight: int | None = None
    """An estimate of the rows that a move or copy writes, once it is known."""


class Page(NamedTuple):
    entries: list[Entry]
    next: Position
    """The job's position after these entries."""


class _Listed(NamedTuple):
    """A part of one folder's listing."""

    entries: list[Entry]
    last_key: bytes | None
    """The key after which the listing continues, or None at its end."""


async def for_each[T](
    step: Callable[[Entry], Awaitable[T]], entries: Sequence[Entry]
) -> list[T | Failure]:
    """Take a step for all entries concurrently, so that their writes share syncs."""
    time_slice = TimeSlice()

    async def outcome_of(entry: Entry) -> T | Failure:
        await time_slice.wait()
        try:
            return await step(entry)
        except (NotTransferred, GarageLiteError) as error:
            return error

    return await asyncio.gather(*map(outcome_of, entries))


def _weight_of(size: int | None) -> int:
    """Estimate the rows that a version of this size has: a few, and one for each block."""
    return 4 + (size or 0) // MIB


def _has_same_content(one: ObjectVersion, other: ObjectVersion) -> bool:
    return one.size == other.size and one.etag_text == other.etag_text


class Task(ABC):
    width = 64
    """Maximum entries in a batch."""

    def __init__(self, services: FolderServices, record: Record) -> None:
        """Raises NoSuchBucket."""
        self._services = services
        self._record = record
        self._request = record.request
        self._chosen = record.request.chosen
        catalog = services.store.catalog
        bucket = catalog.bucket_by_id(record.request.source)
        self.files = Files(services.store, record.request.principal, bucket)
        self.target = self.files.in_bucket(catalog.bucket_by_id(record.request.target))

    async def authorize(self, item: Item) -> None:
        """Raise AccessDenied if an item's name alone refuses it. Each file is decided as well."""
        if self._chosen.is_contents:
            # The folder itself stays, so it is enough that the person may list a part of it.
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

    async def page(self, at: Position) -> Page:
        """Return the next selected keys: a part of one folder, or consecutive named files."""
        items = self._chosen.items
        item = items[at.item]
        if not item.is_folder:
            files = takewhile(lambda each: not each.is_folder, items[at.item : at.item + PAGE_KEYS])
            keys = [each.source for each in files]
            return Page(await self._look_up(keys), Position(at.item + len(keys)))

        listed = await self._list_folder(item.source, at.after)
        entries = listed.entries
        if self._chosen.is_contents:
            # "Select all" means only what the person could see, without the excluded names.
            scope = self.files.rights.listable(item.source)
            entries = [one for one in entries if self._is_chosen(one.key) and scope.shows(one.key)]
        if listed.last_key is None:
            return Page(entries, Position(at.item + 1))
        return Page(entries, Position(at.item, listed.last_key))

    def batches(self, entries: Sequence[Entry]) -> Iterator[list[Entry]]:
        """Split a page into the entries that are handled at a time."""
        batch: list[Entry] = []
        weight = 0
        for entry in entries:
            batch.append(entry)
            weight += entry.weight or 0
            if len(batch) == self.width or weight >= BATCH_WEIGHT:
                yield batch
                batch = []
                weight = 0
        if batch:
            yield batch

    def _is_chosen(self, key: bytes) -> bool:
        return self._chosen.item_of(key) is not None

    async def _look_up(self, keys: Sequence[bytes]) -> list[Entry]:
        """Return the entries of files that were selected by name, including missing ones."""
        versions = await self.files.store.objects.heads(self._request.source, keys)
        return [
            Entry(key, version.size, version.mtime_ms) if version else Entry(key, size=None)
            for key, version in zip(keys, versions, strict=True)
        ]

    async def _list_folder(self, folder: bytes, after: bytes) -> _Listed:
        page = await self.files.store.listing.objects(
            self._request.source, prefix=folder, after=after, limit=PAGE_KEYS
        )
        entries = [Entry(each.key, each.size, each.mtime_ms) for each in page.entries]
        return _Listed(entries, None if page.next is None else entries[-1].key)

    @abstractmethod
    async def _authorize(self, item: Item) -> None: ...

    @abstractmethod
    async def check(self, entry: Entry) -> Cost:
        """Raise what would keep an entry from being handled, and change nothing."""

    @abstractmethod
    async def act(self, entries: Sequence[Entry], *, is_retry: bool) -> list[Failure | None]:
        """Handle entries, and return the failure of each, if any.

        `is_retry` says that an interrupted attempt may have handled them already.
        """

    async def check_room(self) -> None:
        """Raise QuotaExceeded if the checked files don't fit into the destination."""
        cost = self._record.cost
        source = self.files.bucket
        target = self.target.bucket
        adds_anything = cost.size > 0 or cost.objects > 0
        if not (has_quotas(target) and adds_anything):
            return
        quotas = self._services.storage.quotas
        growth = Growth(cost.size, 0, cost.objects)
        frees_space = self._request.kind is Kind.MOVE and source.versioning.value == Versioning.OFF
        if frees_space and source.documents.get(CREATOR) == target.documents.get(CREATOR):
            # The account's total stays the same, so only the bucket's quota can be exceeded.
            check_growth(target, await quotas.usage(target.id), growth)
            return

        async def measure() -> Growth:
            return growth

        async with quotas.reserving(target, measure):
            return  # The reservation has checked the quotas of the bucket and of its account.


class Transfer(Task):
    """A move or a copy."""

    @property
    def _is_move(self) -> bool:
        return self._request.kind is Kind.MOVE

    async def _authorize(self, item: Item) -> None:
        replace = self._request.replace
        await self.files.require_transfer(
            item.source, self.target, item.target, is_move=self._is_move, replace=replace
        )

    async def _list_folder(self, folder: bytes, after: bytes) -> _Listed:
        """List the next files. A rename takes deleted files along if the person may list them."""
        rights = self.files.rights
        with_deleted = self._request.is_rename and rights.may_list(folder, LIST_VERSIONS, deep=True)
        if not with_deleted:
            return await super()._list_folder(folder, after)
        page = await self.files.store.listing.versions(
            self._request.source, prefix=folder, key_marker=after, limit=PAGE_KEYS
        )
        last_key = None if page.next is None else page.next.key
        weights = Counter[bytes]()
        if last_key is not None:
            weights[last_key] = _HEAVY  # It may have more versions than this page shows.
        for version in page.entries:
            weights[version.key] += _weight_of(version.size)
        entries = []
        for version in page.entries:
            if version.is_latest:
                size = None if version.is_marker else version.size
                weight = weights[version.key]
                entries.append(Entry(version.key, size, version.mtime_ms, weight=weight))
        return _Listed(entries, last_key)

    async def page(self, at: Position) -> Page:
        """Return the next selected keys with their weights."""
        page = await super().page(at)
        lowest = self._lowest_weight()
        weighed = []
        for entry in page.entries:
            weight = await self._weigh(entry) if entry.weight is None else entry.weight
            weighed.append(entry._replace(weight=min(max(lowest, weight), _HEAVY)))
        return Page(weighed, page.next)

    def _lowest_weight(self) -> int:
        """Return the weight that even a small file gets, which limits the files of a batch."""
        is_between_buckets = self._is_move and not self._request.is_rename
        if is_between_buckets and has_quotas(self.target.bucket):
            return _HEAVY  # A quota may cover both buckets, and count the batch's files twice.
        return 0 if self._services.storage.tables.single_node else _CLUSTER_WEIGHT

    async def _weigh(self, entry: Entry) -> int:
        """Estimate the rows that a file's transfer writes. A rename writes all its versions."""
        if not self._request.is_rename:
            return _weight_of(entry.size)
        prefix = object_prefix(self._request.source, entry.key)
        rows = await self._services.storage.tables.active.versions_if_local(prefix)
        if rows is None or len(rows) >= TOP:  # The length of its history is unknown.
            return _HEAVY
        return sum(_weight_of(version.size) for version in decode_versions(rows))

    def _new_key(self, entry: Entry) -> bytes:
        """Return a file's new name. Raises NotTransferred if that name is itself selected."""
        new_key = self._chosen.target_of(entry.key)
        assert new_key is not None
        if self._request.source == self._request.target and self._is_chosen(new_key):
            # Moving a/a/ to a/ would put a/a/a/x in the place of a/a/x, which has yet to move.
            raise NotTransferred(Reason.OVERLAP)
        return new_key

    def _takes_deleted(self, entry: Entry) -> bool:
        """Return whether a key moves even if its file is in the bin, as part of its folder."""
        return self._request.is_rename and not self.is_named(entry.key)

    async def check(self, entry: Entry) -> Cost:
        key = entry.key
        new_key = self._new_key(entry)
        replace = self._request.replace
        if self._request.is_repeat and await self._copied(key, new_key):
            return Cost()
        if self._is_move:
            history_follows = await self.files.check_move(
                key, self.target, new_key, replace=replace, deleted=self._takes_deleted(entry)
            )
            if history_follows:  # Nothing stays behind, so the bucket does not grow.
                return Cost()
        else:
            await self.files.check_copy(key, self.target, new_key, replace=replace)
        return await self._cost_of_copy(entry, new_key)

    async def _cost_of_copy(self, entry: Entry, new_key: bytes) -> Cost:
        """Return the cost of a file of which only the current version reaches the new name."""
        bucket = self.target.bucket
        leaves_history = self._request.is_rename and not entry.key.endswith(b"/")
        cost = Cost(without_history=1 if leaves_history else 0)
        if entry.size is None or not has_quotas(bucket):
            return cost
        (existing,) = await self.files.store.objects.heads(bucket.id, [new_key])
        if existing is None:
            return cost._replace(size=entry.size, objects=0 if self._request.is_rename else 1)
        removes_existing = existing.null and bucket.versioning.value != Versioning.ENABLED
        freed_bytes = existing.size if removes_existing else 0
        return cost._replace(size=entry.size - freed_bytes)

    async def act(self, entries: Sequence[Entry], *, is_retry: bool) -> list[Failure | None]:
        self.files.keeps = self._keeps
        may_be_copied = is_retry or self._request.is_repeat
        return await for_each(lambda entry: self._act(entry, may_be_copied), entries)

    def _keeps(self, incoming: ObjectVersion, existing: ObjectVersion) -> bool:
        """Return whether the destination's file or delete marker stays in spite of `replace`.

        The person chose to replace what existed at the confirmation. That choice covers neither a
        later change of the destination, nor a later file that would replace one there.
        """
        clock = self.files.store.clock
        is_later = self._record.is_before(existing, clock) or (
            existing.has_data and self._record.is_before(incoming, clock)
        )
        return is_later and not _has_same_content(incoming, existing)

    async def _act(self, entry: Entry, may_be_copied: bool) -> None:
        """Move or copy one file. Continue from a copy that an earlier attempt or request made."""
        new_key = self._new_key(entry)
        if not may_be_copied:
            await self._transfer(entry, new_key, copied=None)
            return
        copied = await self._copied(entry.key, new_key)
        try:
            await self._transfer(entry, new_key, copied)
        except NotTransferred as error:
            # A disk that hung may have stored the earlier attempt's copy only now.
            may_be_late_copy = copied is None and error.reason is Reason.EXISTS
            if not may_be_late_copy:
                raise
            copied = await self._copied(entry.key, new_key)
            if copied is None:
                raise
            await self._transfer(entry, new_key, copied)

    async def _transfer(self, entry: Entry, new_key: bytes, copied: ObjectVersion | None) -> None:
        """Move or copy one file. `copied` is its version if the new name has that content already.

        A copy then has nothing left to do. A move must still take the file from its old name, and
        may replace the equal file for that.
        """
        if self._is_move:
            replace = self._request.replace or copied is not None
            deleted = self._takes_deleted(entry)
            await self.files.move(
                entry.key, self.target, new_key, replace=replace, deleted=deleted, copied=copied
            )
        elif copied is None:
            await self.files.copy(entry.key, self.target, new_key, replace=self._request.replace)

    async def _copied(self, key: bytes, new_key: bytes) -> ObjectVersion | None:
        """Return a file's version if an earlier attempt seems to have copied it to the new name.

        The copy must have the same content. It must also be no older than the job, unless the job
        repeats an earlier request.
        """
        objects = self.files.store.objects
        (original,) = await objects.heads(self._request.source, [key])
        (copy,) = await objects.heads(self._request.target, [new_key])
        if original is None or copy is None:
            return None
        is_since_start = copy.mtime_ms == self._record.created_ms or self.is_later(copy.mtime_ms)
        if not (is_since_start or self._request.is_repeat):
            return None
        return original if _has_same_content(original, copy) else None


class Deletion(Task):
    async def _authorize(self, item: Item) -> None:
        await self.files.authorize(self.files.rights.facts("DeleteObject", item.source))

    async def _look_up(self, keys: Sequence[bytes]) -> list[Entry]:
        """Return only the files that exist. Deleting a missing file is no failure."""
        return [each for each in await super()._look_up(keys) if each.size is not None]

    async def check(self, entry: Entry) -> Cost:
        await self._authorize(Item(entry.key))
        return Cost()

    async def act(self, entries: Sequence[Entry], *, is_retry: bool) -> list[Failure | None]:
        has_bin = self.files.bucket.versioning.value == Versioning.ENABLED
        if self._request.to_bin and not has_bin:
            raise InvalidBucketState(
                coded("folder_job.no_bin", "Deleted files no longer go to the bin here.")
            )
        return [*await self.files.delete_older([each.key for each in entries], self._record)]


class Restoring(Task):
    async def authorize(self, item: Item) -> None:
        """Raise AccessDenied if a prefix alone refuses the restore. Each file is decided as well.

        A prefix can be the whole bucket, or a folder above those of a member's grants. It is then
        enough that the person may list some versions below it.
        """
        self.files.rights.listable(item.source, LIST_VERSIONS)
        if item.source and self.files.rights.may_list(item.source):
            await self._authorize(item)

    async def _authorize(self, item: Item) -> None:
        await self.files.authorize_copy(item.source, None, self.files, item.source)

    async def page(self, at: Position) -> Page:
        """Return the next selected files of the bin.

        A job's position can only lie between two keys. A listing that ends among the delete markers
        of a key is therefore cut back to its last file, or continued if it has none.
        """
        prefix = self._chosen.items[at.item].source
        selection = self._request.deleted
        assert selection is not None
        start = DeletedPosition(VersionListMarker(at.after, None))
        while True:
            listed = await self.files.selected_deleted(selection, prefix, start)
            entries = [Entry(e.version.key, e.version.size, deleted=e) for e in listed.found]
            end = listed.next
            if end is None:
                return Page(entries, Position(at.item + 1))
            ends_between_keys = end.deletion is None
            if ends_between_keys:
                return Page(entries, Position(at.item, end.marker.key))
            if entries:
                return Page(entries, Position(at.item, entries[-1].key))
            start = end

    async def check(self, entry: Entry) -> Cost:
        assert entry.deleted is not None
        files = self.files
        version_id = entry.deleted.version.version_id
        await files.authorize_copy(entry.key, None, files, entry.key, version_id=version_id)
        return Cost()

    async def act(self, entries: Sequence[Entry], *, is_retry: bool) -> list[Failure | None]:
        errors = await self.files.restore_found([each.deleted for each in entries if each.deleted])
        return [errors.get(each.key) for each in entries]


TASKS: Final[dict[Kind, Callable[[FolderServices, Record], Task]]] = {
    Kind.MOVE: Transfer,
    Kind.COPY: Transfer,
    Kind.DELETE: Deletion,
    Kind.RESTORE: Restoring,
}
