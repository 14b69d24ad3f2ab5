"""Clients of a simulated cluster. Each runs operations sequentially and records their results.

A client sends each request to any node, times out after a while, and never retries by itself. The
outcome of an operation without a response therefore stays unknown.
"""

from __future__ import annotations

import asyncio
import functools
import hashlib
import math
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from typing import Final

from garage_lite.core.errors import (
    CallerError,
    NodeError,
    NoSuchKey,
    PreconditionFailed,
    Unavailable,
)
from garage_lite.core.ids import VersionId
from garage_lite.core.model.buckets import Bucket, Permission
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.tags import (
    ATTRIBUTE,
    Tag,
    document,
    from_attributes,
    initial_attributes,
)
from garage_lite.core.store.copy import CopyPartRequest, CopyRequest, CopySource
from garage_lite.core.store.multipart.complete import CompletedPart, CompleteRequest
from garage_lite.core.store.multipart.service import CreateUploadRequest, PartRequest
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.objects.requests import PutRequest, WriteCondition
from garage_lite.node import Node
from tests.sim.harness.cluster import Cluster, NodeDied, SimNode
from tests.sim.harness.history import Kind, Operation, Outcome
from tests.support.objects import Bytes, begin_upload, get

CLIENT_SECONDS: Final = 40.0
"""Timeout of one client operation."""
SIZES: Final = (10, 700, 3072, 3073, 4096, 9000)
LIST_LIMIT: Final = 4
"""Keys per page, kept small so that listings have many pages."""


class WrongContent(AssertionError):
    """An object's content does not match any complete write."""


@functools.lru_cache(4096)
def content_of(value: int) -> bytes:
    """Return the content that `value` identifies. No two contents share a block."""
    size = SIZES[value % len(SIZES)]
    return b"%d " % value + random.Random(value).randbytes(size)


@functools.lru_cache(4096)
def etag_of(value: int) -> str:
    return hashlib.md5(content_of(value)).hexdigest()


def tags_of(key: str) -> str:
    """Return the key under which the journal records an object's tags."""
    return f"tags of {key}"


def value_of(content: bytes) -> int:
    """Return the value that identifies `content`. Raises WrongContent unless it matches exactly."""
    text = content[:12].split(b" ")[0]
    if not text.isdigit() or content != content_of(int(text)):
        raise WrongContent(f"{len(content)} bytes that begin with {content[:20]!r}")
    return int(text)


@dataclass
class Journal:
    """The operation history shared by all clients of a run."""

    operations: list[Operation] = field(default_factory=list)
    values: int = 0
    late: list[str] = field(default_factory=list)
    """Operations that took longer than any deadline allows."""

    moment: float = 0.0
    """Time of the most recently recorded event."""

    def after(self, now: float) -> float:
        """Return `now`, or a time just after the last recorded event if that is later.

        This preserves the order of two events that have the same simulated time.
        """
        self.moment = max(now, math.nextafter(self.moment, math.inf))
        return self.moment

    def value(self) -> int:
        """Return a value that has never been written."""
        self.values += 1
        return self.values


class Client:
    """One client. Several run concurrently."""

    def __init__(
        self, name: str, cluster: Cluster, bucket: Bucket, journal: Journal, home: int | None = None
    ) -> None:
        """Create a client that only uses node `home`, or any node if `home` is None."""
        self.name = name
        self.random = random.Random(f"{cluster.seed} {name}")
        self.journal = journal
        self.bucket = bucket
        self._cluster = cluster
        self._home = home

    # --- object operations

    async def put(self, key: str, value: int | None = None) -> Operation:
        value = self.journal.value() if value is None else value
        return await self._write(Kind.PUT, key, value, self._putting(key, value, None))

    async def create(self, key: str) -> Operation:
        value = self.journal.value()
        condition = WriteCondition(if_none_match="*")
        return await self._write(Kind.CREATE, key, value, self._putting(key, value, condition))

    async def swap(self, key: str, expected: int) -> Operation:
        value = self.journal.value()
        condition = WriteCondition(if_match=etag_of(expected))
        put = self._putting(key, value, condition)
        return await self._write(Kind.SWAP, key, value, put, expected)

    async def delete_if(self, key: str, expected: int) -> Operation:
        condition = WriteCondition(if_match=etag_of(expected))

        async def delete(node: Node) -> None:
            await node.objects.delete(self.bucket, key.encode(), condition=condition)

        return await self._write(Kind.SWAP, key, None, delete, expected)

    async def delete(self, key: str) -> Operation:
        async def delete(node: Node) -> None:
            await node.objects.delete(self.bucket, key.encode())

        return await self._write(Kind.DELETE, key, None, delete)

    async def delete_many(self, keys: list[str]) -> None:
        operations = [self._begin(Kind.DELETE, key) for key in keys]

        async def delete(node: Node) -> None:
            await node.objects.delete_many(self.bucket, [DeleteKey(key.encode()) for key in keys])

        whole = Operation(self.name, Kind.DELETE, "", self._now())
        await self._run(whole, delete)
        for operation in operations:
            operation.outcome, operation.end = whole.outcome, whole.end
            operation.note = whole.note

    async def get(self, key: str, at: SimNode | None = None) -> Operation:
        operation = self._begin(Kind.GET, key)

        async def read(node: Node) -> int | None:
            try:
                return value_of(await get(node, self.bucket, key.encode()))
            except NoSuchKey:
                return None

        operation.found = await self._run(operation, read, at)
        return operation

    async def listing(self, at: SimNode | None = None) -> Operation:
        """List the keys of the whole bucket, reading all pages."""
        operation = self._begin(Kind.LIST, "")
        operation.found = await self._run(operation, self._all_keys, at)
        return operation

    async def copy(self, source: str, target: str) -> Operation:
        """Copy an object.

        The response identifies the copied value. Without a response, it may be any value that the
        source has had.
        """
        operation = Operation(self.name, Kind.PUT, target, self._now(), note=f"copy of {source}")

        async def copy(node: Node) -> int:
            request = CopyRequest(
                CopySource(self.bucket.id, source.encode(), authorize=None),
                self.bucket,
                target.encode(),
                headers=(),
            )
            version, _ = await node.copies.copy_object(request)
            return self._value_with(version)

        value = await self._run(operation, copy)
        operation.value = value
        if operation.outcome is Outcome.OK:
            self.journal.operations.append(operation)
        elif operation.outcome is Outcome.UNKNOWN:
            for written in [op for op in self.journal.operations if op.key == source]:
                if written.value is not None:
                    self.journal.operations.append(replace(operation, value=written.value))
        return operation

    async def copy_by_parts(self, source: str, target: str) -> None:
        """Copy an object as two parts, split at a random offset."""

        async def parts(node: Node) -> tuple[int, CompleteRequest]:
            key = target.encode()
            upload = await begin_upload(node, self.bucket, key)
            named = CopySource(self.bucket.id, source.encode(), authorize=None)
            whole = CopyPartRequest(named, self.bucket, key, upload, 1)
            version = await node.copies.source_of_part(whole)
            cut, claims = self.random.randrange(1, version.size), []
            for number, first, last in ((1, 0, cut - 1), (2, cut, version.size - 1)):
                request = replace(whole, number=number, first=first, last=last)
                part = await node.copies.copy_part(request, version)
                claims.append(CompletedPart(number, part.etag_text))
            return self._value_with(version), CompleteRequest(self.bucket, key, upload, claims)

        at = self._somewhere()
        if copied := await self._run(self._aside(f"parts of {source}"), parts, at):
            value, request = copied
            operation = self._begin(Kind.PUT, target, value)
            await self._run(operation, lambda node: node.uploads.complete(request), at)

    # --- tags

    async def put_tagged(self, key: str) -> None:
        """Put an object with a single tag that holds the object's value."""
        value = self.journal.value()

        async def put(node: Node) -> None:
            body = Bytes(content_of(value), 1000)
            registers = initial_attributes([Tag("value", str(value))])
            request = PutRequest(self.bucket, key.encode(), body, attributes=registers)
            await node.objects.put(request)

        await self._with_tags(Kind.PUT, key, value, put)

    async def delete_tagged(self, key: str) -> None:
        async def delete(node: Node) -> None:
            await node.objects.delete(self.bucket, key.encode())

        await self._with_tags(Kind.DELETE, key, None, delete)

    async def _with_tags(
        self, kind: Kind, key: str, value: int | None, work: Callable[[Node], Awaitable[None]]
    ) -> None:
        """Run a write that changes an object and its tags, and record an operation for each."""
        tags = self._begin(kind, tags_of(key), value)
        written = await self._write(kind, key, value, work)
        tags.end, tags.outcome = written.end, written.outcome

    async def tag(self, key: str, value: int | None) -> None:
        """Set the single tag of the current object, or remove it if `value` is None."""

        async def tag(node: Node) -> None:
            tags = None if value is None else document([Tag("value", str(value))])
            await node.objects.set_attribute(self.bucket.id, key.encode(), None, ATTRIBUTE, tags)

        kind = Kind.DELETE if value is None else Kind.PUT
        await self._write(kind, tags_of(key), value, tag)

    async def head(self, key: str, at: SimNode | None = None) -> None:
        """Read the value and the tag of the current object with a HEAD request."""
        content, tags = self._begin(Kind.GET, key), self._begin(Kind.GET, tags_of(key))

        async def read(node: Node) -> tuple[int | None, int | None]:
            try:
                version = await node.objects.head(self.bucket.id, key.encode())
            except NoSuchKey:
                return None, None
            tag = next(iter(from_attributes(version.attributes)), None)
            return self._value_with(version), None if tag is None else int(tag.value)

        content.found, tags.found = await self._run(content, read, at) or (None, None)
        tags.end, tags.outcome = content.end, content.outcome

    # --- multipart

    async def begin_upload(self, key: str, value: int) -> tuple[VersionId, str] | None:
        """Create an upload with one part. Return its id and the part's ETag, or None on failure."""

        async def begin(node: Node) -> tuple[VersionId, str]:
            request = CreateUploadRequest(self.bucket, key.encode(), "GK")
            upload, _ = await node.uploads.create(request)
            body = Bytes(content_of(value), 1000)
            part = await node.uploads.put_part(
                PartRequest(self.bucket, key.encode(), upload, 1, body)
            )
            return upload, part.etag_text

        return await self._run(Operation(self.name, Kind.PUT, key, self._now()), begin)

    async def complete(self, key: str, upload: VersionId, etag: str, value: int) -> Operation:
        async def complete(node: Node) -> None:
            claims = [CompletedPart(1, etag)]
            await node.uploads.complete(CompleteRequest(self.bucket, key.encode(), upload, claims))

        return await self._write(Kind.PUT, key, value, complete)

    async def abort(self, key: str, upload: VersionId) -> Outcome:
        async def abort(node: Node) -> None:
            await node.uploads.abort(self.bucket.id, key.encode(), upload)

        operation = Operation(self.name, Kind.DELETE, key, self._now(), note="abort")
        await self._run(operation, abort)
        return operation.outcome

    # --- access keys

    async def make_key(self, name: str) -> str | None:
        async def make(node: Node) -> str:
            return (await node.keys.create(name)).id

        return await self._run(self._aside("make a key"), make)

    async def allow(self, key: str) -> Outcome:
        async def allow(node: Node) -> None:
            await node.buckets.allow(self.bucket.id, key, Permission.ALL)

        operation = self._aside(f"allow {key}")
        await self._run(operation, allow)
        return operation.outcome

    async def revoke(self, key: str) -> Outcome:
        """Revoke the key's permissions on the bucket or delete the key, at random."""
        whole = self.random.random() < 0.5

        async def revoke(node: Node) -> None:
            if whole:
                await node.keys.delete(key)
            else:
                await node.buckets.deny(self.bucket.id, key, Permission.ALL)

        operation = self._aside(f"revoke {key}")
        await self._run(operation, revoke)
        return operation.outcome

    async def usable_keys(self) -> list[str]:
        """Return the access keys that this client's node currently allows to read the bucket."""

        async def usable(node: Node) -> list[str]:
            await node.catalog.ensure_fresh()
            bucket = node.catalog.bucket_by_id(self.bucket.id)
            keys = [key.id for key in node.catalog.access_keys()]
            return [key for key in keys if Permission.READ in bucket.permissions_of(key)]

        return await self._run(self._aside("use"), usable) or []

    def _aside(self, note: str) -> Operation:
        """Return an operation that is not in the journal, so that the object checkers ignore it."""
        return Operation(self.name, Kind.LIST, "", self._now(), note=note)

    # --- internals

    def _putting(
        self, key: str, value: int, condition: WriteCondition | None
    ) -> Callable[[Node], Awaitable[None]]:
        async def put(node: Node) -> None:
            body = Bytes(content_of(value), 1000)
            await node.objects.put(PutRequest(self.bucket, key.encode(), body, guard=condition))

        return put

    async def _all_keys(self, node: Node) -> frozenset[str]:
        found: set[str] = set()
        after = b""
        while True:
            page = await node.listing.objects(self.bucket.id, after=after, limit=LIST_LIMIT)
            found.update(entry.key.decode() for entry in page.entries)
            if page.next is None:
                return frozenset(found)
            after = page.entries[-1].key

    def _value_with(self, version: ObjectVersion) -> int:
        for value in range(1, self.journal.values + 1):
            if etag_of(value) == version.etag_text:
                return value
        raise WrongContent(f"an unknown ETag {version.etag_text}")

    async def _write(
        self,
        kind: Kind,
        key: str,
        value: int | None,
        work: Callable[[Node], Awaitable[object]],
        expected: int | None = None,
    ) -> Operation:
        operation = self._begin(kind, key, value, expected)
        await self._run(operation, work)
        return operation

    def _begin(
        self, kind: Kind, key: str, value: int | None = None, expected: int | None = None
    ) -> Operation:
        operation = Operation(self.name, kind, key, self._now(), value, expected)
        self.journal.operations.append(operation)
        return operation

    def _now(self) -> float:
        return self.journal.after(self._cluster.loop.time())

    async def _run[T](
        self,
        operation: Operation,
        work: Callable[[Node], Awaitable[T]],
        at: SimNode | None = None,
    ) -> T | None:
        """Run `work` on a node, and record the outcome in `operation`.

        An unexpected exception that is not a GarageLiteError indicates a bug, and propagates.
        """
        node = at or self._somewhere()
        result = None

        async def once_ready(running: Node) -> T:
            if not running.layout.ready:  # the S3 API makes the same check
                raise Unavailable("there is no layout here yet")
            return await work(running)

        try:
            async with asyncio.timeout(CLIENT_SECONDS):
                result = await node.run(once_ready)
            operation.outcome = Outcome.OK
        except (PreconditionFailed, NoSuchKey) as error:
            refused = operation.kind in (Kind.SWAP, Kind.CREATE)
            operation.outcome = Outcome.REFUSED if refused else Outcome.FAILED
            operation.note = type(error).__name__
        except CallerError as error:
            operation.outcome, operation.note = Outcome.FAILED, repr(error)
        except (NodeError, NodeDied, TimeoutError) as error:
            unseen = operation.kind in (Kind.GET, Kind.LIST)
            operation.outcome = Outcome.FAILED if unseen else Outcome.UNKNOWN
            operation.note = repr(error)[:120]
        operation.end = self._now()
        operation.note += f" @{node.number}"
        return result

    def _somewhere(self) -> SimNode:
        """Pick the home node or a random running one. If none is running, pick a stopped one."""
        if self._home is not None:
            return self._cluster.nodes[self._home]
        return self.random.choice(self._cluster.up() or self._cluster.nodes)
