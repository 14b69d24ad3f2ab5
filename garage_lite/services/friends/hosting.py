"""The host's side: keeps a guest's files as the objects of a vault, and serves them to the guest.

The bucket has no access key. Its quota is the space offered, and counts old versions. Its lock is
in governance mode, which binds the guest but lets the host's owner take the space back. Bodies
share the node's memory budget with those of S3 clients, under the same rules for slow clients.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Mapping
from itertools import islice
from typing import Any, Final

from garage_lite.core.block.refcount import Reference, references
from garage_lite.core.errors import (
    BadContent,
    BlockCorrupt,
    BlockMissing,
    InvalidArgument,
    NoSuchBucket,
    NoSuchKey,
    NoSuchVersion,
)
from garage_lite.core.ids import VERSION_ID_BYTES, BlockHash, BucketId, VersionId
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.guests import GUEST_TAG, host_of
from garage_lite.core.model.lifecycle import LifecycleRule, build_document
from garage_lite.core.model.object_lock.configuration import DefaultRetention, LockMode
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import VersionTimestamp, block_refs_prefix, timestamp_from_text
from garage_lite.core.model.vault import VAULT_RULE
from garage_lite.core.net.rpc.session import Handler, IncomingStream, RpcReply, RpcRequest
from garage_lite.core.ports import Buffer
from garage_lite.core.store.listing.pages import VersionEntry, VersionListMarker
from garage_lite.core.store.objects.block_users import ObjectUser, users_of
from garage_lite.core.store.objects.checksums import DigestSpec
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.objects.requests import PutRequest
from garage_lite.core.store.objects.sse_s3 import DOCUMENT as ENCRYPTION
from garage_lite.core.store.objects.sse_s3 import encrypts_by_default
from garage_lite.core.store.versions.emptying import STEP_VERSIONS
from garage_lite.core.store.versions.scan import START, page_after
from garage_lite.core.text.message import coded
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.mux import BUSY, WINDOW_BYTES, PeerFailed
from garage_lite.core.workers.block.resync import LISTED_MAX
from garage_lite.node import Node
from garage_lite.services.backup.repository.root import ROOT
from garage_lite.services.friends import protocol
from garage_lite.services.friends.protocol import PAGE_FILES, VAULT_DAYS, Selector, Status, is_name

BUCKET_PREFIX: Final = "friend-"
_LOWEST_ID: Final = VersionId(bytes(VERSION_ID_BYTES))
_BLOCKS_PER_STEP: Final = 64
_VERSIONS_MAX: Final = 4 * PAGE_FILES


async def prepare_bucket(node: Node, name: str, space: int) -> BucketId:
    """Make a friend's vault, or take over the one that a former friend of this name has left.

    Raises InvalidArgument if another bucket has its name, and the errors of `Buckets`.
    """
    bucket, me = find_bucket(node, name), node.key.node.hex()
    if bucket is not None:
        await _configure(node, bucket.id, me, space)
        return bucket.id
    made = await node.buckets.create(global_alias=BUCKET_PREFIX + name, object_lock=True)
    try:
        await _configure(node, made, me, space)
    except Exception:
        await node.buckets.delete(made)
        raise
    return made


def find_bucket(node: Node, name: str) -> Bucket | None:
    """Return the vault for this name, if there is one. Raises InvalidArgument."""
    try:
        bucket = node.catalog.resolve(BUCKET_PREFIX + name)
    except NoSuchBucket:
        return None
    if host_of(bucket) != node.key.node.hex():
        raise InvalidArgument(
            coded(
                "friend.bucket_exists",
                t"The bucket {BUCKET_PREFIX + name} already exists. Choose another name for the"
                t" friend.",
                names="bucket",
            )
        )
    return bucket


async def _configure(node: Node, bucket: BucketId, me: str, space: int) -> None:
    rule = LifecycleRule(
        id=VAULT_RULE, enabled=True, prefix="", noncurrent_days=VAULT_DAYS, expired_marker=True
    )
    settings = {"lifecycle": build_document([rule]), "quotas": [space, None], ENCRYPTION: None}
    await node.buckets.configure(bucket, {"tags": [[GUEST_TAG, me]], **settings})
    await node.buckets.set_object_lock(bucket, DefaultRetention(LockMode.GOVERNANCE, VAULT_DAYS))


async def delete_bucket(node: Node, bucket_id: BucketId) -> None:
    """Delete a vault with all its versions. Raises GarageLiteError."""
    with contextlib.suppress(NoSuchBucket):
        marker: VersionListMarker | None = START
        while marker is not None:
            page = await page_after(node.listing, bucket_id, marker, limit=STEP_VERSIONS)
            keys = [DeleteKey(each.key, each.version_id, bypass=True) for each in page.entries]
            await node.objects.delete_many(await node.catalog.confirmed_bucket(bucket_id), keys)
            marker = page.next
        await node.buckets.delete(bucket_id)  # It fails if a version was refused.


class _Body:
    """A stream as the body of a write, which fails unless it has the announced size."""

    digests: frozenset[DigestSpec] = frozenset()

    def __init__(self, size: int, pieces: AsyncIterator[Buffer]) -> None:
        self.size = self._left = size
        self._pieces = pieces

    async def read(self) -> bytes:
        try:
            async with asyncio.timeout(protocol.STALL_SECONDS):
                while (piece := await anext(self._pieces, None)) is not None and not piece:
                    pass
        except TimeoutError as error:
            raise BadContent("The file has stopped arriving.") from error
        self._left -= len(piece or b"")
        if self._left < 0 or (piece is None and self._left):
            raise BadContent("The file does not have the announced size.")
        return bytes(piece or b"")

    def finish(self, size: int, digests: Mapping[str, bytes]) -> None:
        """The guest verifies its files itself."""


def time_us(entry: VersionEntry) -> int:
    stamp = timestamp_from_text(entry.version_id)
    return entry.mtime_ms * 1000 if stamp is None else stamp.clock


class GuestFiles:
    """The files of one guest. Each method may raise GarageLiteError."""

    def __init__(self, node: Node, bucket_id: Callable[[], BucketId | None]) -> None:
        self._node = node
        self._bucket_id = bucket_id
        self._writes = 0
        self._damaged = DamagedFiles(node)
        self.handlers: dict[str, Handler] = {
            protocol.STATUS: self._serve_status,
            protocol.READ: self._serve_read,
            protocol.WRITE: self._serve_write,
            protocol.REMOVE: self._serve_remove,
            protocol.LIST: self._serve_list,
            protocol.HISTORY: self._serve_history,
            protocol.DAMAGED: self._serve_damaged,
        }

    @property
    def bucket(self) -> Bucket:
        if (bucket_id := self._bucket_id()) is not None:
            with contextlib.suppress(NoSuchBucket):
                return self._node.catalog.bucket_by_id(bucket_id)
        raise PeerFailed(protocol.NO_SPACE, "no space is offered", 404)

    async def status(self) -> Status:
        bucket = self.bucket
        usage = await self._node.storage.quotas.usage(bucket.id)
        space, root = (bucket.quotas.value or [None])[0], await self.find(ROOT)
        used = usage.version_bytes + usage.overhead_bytes(space or 0)
        return Status(space, used, root and root.mtime_ms)

    async def find(self, name: str, selector: Selector = None) -> ObjectVersion | None:
        bucket, key = self.bucket.id, name.encode()
        if isinstance(selector, int):
            async for entry in self._first_versions(key, b"", selector):
                return await self.find(name, entry.version_id) if entry.key == key else None
            return None
        try:
            return await self._node.objects.head(bucket, key, selector)
        except NoSuchKey, NoSuchVersion:
            return None

    async def put(self, name: str, size: int, pieces: AsyncIterator[Buffer]) -> None:
        """The guest has encrypted the file, and a restore must not need the host's key as well."""
        bucket = await self._node.catalog.confirmed_bucket(self.bucket.id)
        if encrypts_by_default(bucket):  # Version 0.2.0 applied the default of new buckets.
            await self._node.buckets.configure(self.bucket.id, {ENCRYPTION: None})
        await self._node.objects.put(PutRequest(self.bucket, name.encode(), _Body(size, pieces)))

    async def versions(self, prefix: bytes, after: bytes = b"") -> AsyncIterator[VersionEntry]:
        """Yield the versions and removals of the files, by name and then newest first."""
        marker: VersionListMarker | None = VersionListMarker(after, None)
        while marker is not None:
            page = await page_after(self._node.listing, self.bucket.id, marker, prefix)
            for entry in page.entries:
                yield entry
            marker = page.next

    async def _first_versions(
        self, prefix: bytes, after: bytes, before_us: int
    ) -> AsyncIterator[VersionEntry]:
        """Yield the first version of each file that was first written before a time."""
        first: VersionEntry | None = None
        async for entry in self.versions(prefix, after):
            if first is not None and entry.key != first.key:
                yield first
                first = None
            if not entry.is_marker and time_us(entry) < before_us:
                first = entry
        if first is not None:
            yield first

    async def _serve_status(self, request: RpcRequest) -> Any:
        return list(await self.status())

    async def _serve_read(self, request: RpcRequest) -> Any:
        name, selector, offset, length = protocol.read_request(request.payload)
        version = await self.find(name, selector)
        if version is None:
            return None
        end = min(offset + length, version.size)
        content = self.content(version, offset, end) if offset < end else None
        return RpcReply([version.timestamp.text, version.size], content)

    async def content(self, version: ObjectVersion, start: int, end: int) -> AsyncIterator[bytes]:
        """Lost data is sent as zeros. The guest finds it damaged, and can still read the rest."""
        try:
            chunks = await self._node.objects.read(self.bucket.id, version, start, end)
            async with contextlib.aclosing(chunks):
                async for chunk in chunks:
                    start += len(chunk)
                    yield chunk
        except BlockMissing, BlockCorrupt:
            yield bytes(end - start)

    async def _serve_write(self, request: RpcRequest) -> None:
        name, size = protocol.write_request(request.payload)
        if request.stream is None:
            raise WireDamaged("a request to write has no content")
        if self._writes >= protocol.WRITES_MAX:
            raise PeerFailed(BUSY, "too many files at once", 503)
        if isinstance(request.stream, IncomingStream):
            request.stream.widen(WINDOW_BYTES)  # One window does not fill 50 Mbps at 200 ms.
        self._writes += 1
        try:
            await self.put(name, size, request.stream)
        finally:
            self._writes -= 1

    async def _serve_remove(self, request: RpcRequest) -> None:
        name = protocol.remove_request(request.payload)
        if await self.find(name) is not None:
            bucket = await self._node.catalog.confirmed_bucket(self.bucket.id)
            await self._node.objects.delete(bucket, name.encode())

    async def _serve_list(self, request: RpcRequest) -> Any:
        text, last, before_us = protocol.list_request(request.payload)
        prefix, after = text.encode(), last.encode()
        files: list[tuple[str, int]] = []
        if before_us is not None:
            async for first in self._first_versions(prefix, after, before_us):
                if _add(files, first.key, first.size):
                    break
            return files
        while True:
            page = await self._node.listing.objects(
                self.bucket.id, prefix=prefix, after=after, limit=PAGE_FILES
            )
            for entry in page.entries:
                _add(files, entry.key, entry.size)
            if files or page.next is None:
                return files
            after = page.entries[-1].key

    async def _serve_damaged(self, request: RpcRequest) -> Any:
        return await self._damaged.names(self.bucket.id)

    async def _serve_history(self, request: RpcRequest) -> Any:
        name, before_us = protocol.history_request(request.payload)
        key, start = name.encode(), VersionTimestamp(before_us, 0, _LOWEST_ID)
        marker = VersionListMarker(key, start.text)
        page = await page_after(self._node.listing, self.bucket.id, marker, key, PAGE_FILES)
        return [
            [entry.version_id, None if entry.is_marker else entry.size]
            for entry in page.entries
            if entry.key == key
        ]


def _add(files: list[tuple[str, int]], key: bytes, size: int) -> bool:
    """List a file, unless the host's owner has put it there under a name that no guest can use.
    Return whether the page is full."""
    if protocol.is_name(name := key.decode(errors="replace")):
        files.append((name, size))
    return len(files) >= PAGE_FILES


class DamagedFiles:
    """The damaged files of one guest.

    The host tells them to the guest, and reads no data for that. The scrub and ordinary reads find
    the lost blocks. Finding their files takes a scan of the guest's bucket, so that is done only
    when the set of lost blocks has changed.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._searching = asyncio.Lock()
        self._searched: int | None = None
        """The hash of the bucket and the blocks of the last search."""
        self._found: list[tuple[str, VersionId]] = []

    async def names(self, bucket: BucketId) -> list[str]:
        """Return up to PAGE_FILES names, newest file first. Raises GarageLiteError."""
        async with self._searching:
            blocks = await self._lost_blocks()
            if (search := hash((bucket, blocks))) != self._searched:
                self._found, self._searched = await self._files_with(bucket, blocks), search
            names: list[str] = []
            for name, version in self._found:
                # The vault keeps a file for weeks after the guest has replaced it.
                with contextlib.suppress(NoSuchKey):
                    current = await self._node.objects.head(bucket, name.encode(), None)
                    if current.id == version:
                        names.append(name)
                if len(names) == PAGE_FILES:
                    break
            return names

    async def _lost_blocks(self) -> frozenset[BlockHash]:
        """The marks outlast a restart. A block that a peer is about to supply is not lost."""
        queue = self._node.workers.resync
        lost = set(queue.not_found)
        for number, block in enumerate(list(islice(queue.store.marked_lost(), LISTED_MAX)), 1):
            entry = queue.store.entry(block)
            if entry is not None and (entry.errors or self._node.layout.single_node):
                lost.add(block)
            if not number % _BLOCKS_PER_STEP:
                await asyncio.sleep(0)
        return frozenset(lost)

    async def _files_with(
        self, bucket: BucketId, blocks: frozenset[BlockHash]
    ) -> list[tuple[str, VersionId]]:
        tables, wanted = self._node.storage.tables, dict[Reference, None]()
        for number, block in enumerate(blocks, 1):
            for each in references(tables.durable().with_prefix(block_refs_prefix(block))):
                if each.bucket == bucket and not each.deleted and len(wanted) < LISTED_MAX:
                    wanted[each] = None
            if not number % _BLOCKS_PER_STEP:
                await asyncio.sleep(0)
        users = [user for _, user in await users_of(tables, wanted) if isinstance(user, ObjectUser)]
        users.sort(key=lambda user: -user.version.mtime_ms)
        files = dict.fromkeys((e.key.decode(errors="replace"), e.version.id) for e in users)
        return [each for each in files if is_name(each[0])][:_VERSIONS_MAX]
