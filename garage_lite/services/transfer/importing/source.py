"""A bucket of another S3 server as the source of an import."""

from __future__ import annotations

import contextlib
import re
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator, Mapping, Sequence
from datetime import datetime
from functools import partial
from itertools import groupby
from typing import Final, NamedTuple

from garage_lite.core.model.object_lock.configuration import LockMode
from garage_lite.core.model.object_lock.retention import Retention, VersionLock
from garage_lite.core.model.tags import Tag, Tags
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.core.text.message import said
from garage_lite.services.transfer.client import errors
from garage_lite.services.transfer.client.documents import Listed, epoch_ms
from garage_lite.services.transfer.client.s3 import Download, S3Client
from garage_lite.services.transfer.engine.interfaces import (
    Content,
    Details,
    Entry,
    FatalError,
    History,
    ObjectChanged,
    ObjectError,
    TemporaryError,
    TransferError,
)
from garage_lite.services.transfer.importing.differences import CHECKSUM_LOST, has_checksum
from garage_lite.services.transfer.importing.plan import VERSIONS_PER_KEY_MAX, parse_etag

_HEADS_AT_A_TIME: Final = 8
_LISTED_BUT_MISSING: Final = (
    "The source lists the object but does not find it. It may be damaged there, or a proxy may"
    " have changed the path. Restore or delete it there, or import without the proxy."
)
_LEADING_SLASH: Final = (
    "The source lists this key, but ignores its leading slash when it is read. Copy the object to"
    " a key without that slash there, and delete the original with DeleteObjects."
)
_DENIED: Final = "Import with a key that may read the object."
_CUSTOMER_KEY: Final = "An object with SSE-C can only be copied by a client that has its key."
_ASKS_FOR_KEY: Final = re.compile("encrypt|customer|SSE-C", re.IGNORECASE)
_FATAL: Final = (
    errors.BadCredentials,
    errors.BadCertificate,
    errors.BucketMissing,
    errors.ClockSkewed,
)


class Clients(NamedTuple):
    """Two clients of one server, with different backoff."""

    listings: S3Client
    """Retries for long, because a failed listing has to start over."""
    objects: S3Client
    """Retries briefly, because the engine retries too and shows why."""


@contextlib.contextmanager
def remote_errors(otherwise: type[TransferError]) -> Iterator[None]:
    """Convert the client's errors to those of a transfer."""
    try:
        yield
    except errors.RemoteError as error:
        kind = otherwise
        if error.temporary:
            kind = TemporaryError
        elif isinstance(error, _FATAL):
            kind = FatalError
        raise kind(error.message) from error


class RemoteSource:
    """See `engine.interfaces.TransferSource`."""

    def __init__(
        self, clients: Clients, bucket: str, versions: bool, note: Callable[[str, str], None]
    ) -> None:
        """`note` receives a key and a message."""
        self._listings, self._client = clients
        self._bucket = bucket
        self._versions = versions
        self._note = note
        self._tells_checksums = True

    async def listing(self) -> AsyncGenerator[History]:
        with remote_errors(FatalError):
            if self._versions:
                async for history in self._histories(""):
                    yield history
                return
            async for page in self._listings.list_objects(self._bucket, any_order=True):
                for each in page:
                    yield (Entry(each.key, each.size, each.etag, each.modified_ms),)

    async def _histories(self, prefix: str) -> AsyncGenerator[History]:
        group: list[Listed] = []
        async for page in self._listings.list_versions(self._bucket, prefix):
            for each in _grouped_by_key(page, group[0].key if group else ""):
                if group and group[0].key != each.key:
                    yield _history(group)
                    group = []
                if len(group) <= VERSIONS_PER_KEY_MAX:
                    group.append(each)
        if group:
            yield _history(group)

    async def lookup(self, key: str) -> History:
        with remote_errors(ObjectError):
            if self._versions:
                async for history in self._histories(key):
                    if history[0].key >= key:
                        return history if history[0].key == key else ()
                return ()
            try:
                head = await self._client.head(self._bucket, key)
            except errors.Missing:
                if await self._listed(key):
                    cause = _LEADING_SLASH if key.startswith("/") else _LISTED_BUT_MISSING
                    raise ObjectError(cause) from None
                return ()
            # During an outage, a maintenance page may answer for every key.
            if head.headers.get("content-type", "").startswith("text/html"):
                await self._client.probe(self._bucket, key)
            if key.startswith("/"):  # The response may describe the key without the slash.
                if (listed := await self._listed(key)) is None:
                    return ()
                if listed.etag != head.etag:
                    raise ObjectError(_LEADING_SLASH)
        if head.size is None or head.modified_ms is None:
            raise ObjectError("The source does not report the object's size and time.")
        return (Entry(key, head.size, head.etag, head.modified_ms),)

    async def _listed(self, key: str) -> Listed | None:
        pages = self._listings.list_objects(self._bucket, key, any_order=True)
        return next((each for each in await anext(pages, None) or () if each.key == key), None)

    @contextlib.contextmanager
    def _reading(self) -> Iterator[None]:
        with remote_errors(ObjectError):
            try:
                yield
            except errors.BucketMissing:
                raise
            except (errors.Changed, errors.Missing) as error:
                raise ObjectChanged(error.message) from error
            except errors.RequestRejected as error:
                if error.status == 416:  # The object has become shorter.
                    raise ObjectChanged(error.message) from error
                if _ASKS_FOR_KEY.search(error.message.partition("(")[2]):
                    raise ObjectError(
                        said(t"{error.message:message} {_CUSTOMER_KEY:message}")
                    ) from error
                raise
            except errors.Denied as error:
                if type(error) is errors.Denied:  # Its subclasses name other causes.
                    raise ObjectError(said(t"{error.message:message} {_DENIED:message}")) from error
                raise

    @contextlib.asynccontextmanager
    async def open(
        self, entry: Entry, span: tuple[int, int] | None = None
    ) -> AsyncIterator[Content]:
        start, end = span or (0, None)
        version_id = entry.version_id or ""
        get = partial(
            self._client.get,
            self._bucket,
            entry.key,
            version_id=version_id,
            etag=entry.etag,
            size=entry.size,
        )
        async with contextlib.AsyncExitStack() as stack:
            with self._reading():
                try:
                    head, chunks = await self._enter(
                        stack, partial(get, start=start, end=end), is_whole=span is None
                    )
                except errors.Unsupported:
                    if span is None:
                        raise
                    head, whole = await stack.enter_async_context(get())
                    chunks = _within(whole, *span)
            if head.size not in (None, entry.size):
                raise ObjectChanged("The object's size differs from the one in the listing.")

            async def read() -> bytes:
                try:
                    return await anext(chunks, b"")
                except errors.RemoteError as error:
                    raise TemporaryError(error.message) from error

            yield Content(head.headers, read)

    async def _enter(
        self,
        stack: contextlib.AsyncExitStack,
        get: Callable[..., contextlib.AbstractAsyncContextManager[Download]],
        *,
        is_whole: bool,
    ) -> Download:
        """Start a download, with the object's checksum unless the server refuses that."""
        if not (is_whole and self._tells_checksums):
            return await stack.enter_async_context(get())
        try:
            return await stack.enter_async_context(get(checksum=True))
        except errors.Archived:
            raise
        except errors.RequestRejected, errors.Unsupported:
            download = await stack.enter_async_context(get())
            self._tells_checksums = False
            return download

    async def part_sizes(self, entry: Entry) -> Sequence[int] | None:
        count = (parse_etag(entry.etag) or (b"", 0))[1]
        if count:
            await self._note_checksum(entry)
        if count <= 1:
            return [entry.size] if count else None
        sizes: list[int] = []
        with self._reading():
            while len(sizes) < count and sum(sizes) <= entry.size:
                numbers = range(len(sizes) + 1, min(len(sizes) + _HEADS_AT_A_TIME, count) + 1)
                found = await gather_or_cancel(self._part_size(entry, each) for each in numbers)
                if not all(found):
                    return None
                sizes += found
        return sizes if sum(sizes) == entry.size else None

    async def _note_checksum(self, entry: Entry) -> None:
        """A multipart object is read in ranges, which come without its checksum."""
        # If the object cannot be read, the copy gets an error that has a message.
        unclear = (
            errors.RequestRejected,
            errors.Unsupported,
            errors.NotS3,
            errors.Missing,
            errors.Denied,
        )
        with self._reading(), contextlib.suppress(*unclear):
            head = await self._client.head(
                self._bucket, entry.key, version_id=entry.version_id or "", checksum=True
            )
            if has_checksum(head.headers):
                self._note(entry.key, CHECKSUM_LOST)

    async def _part_size(self, entry: Entry, number: int) -> int:
        """Return 0 if the source does not tell it."""
        try:
            head = await self._client.head(
                self._bucket,
                entry.key,
                version_id=entry.version_id or "",
                part_number=number,
                etag=entry.etag,
            )
        except errors.RequestRejected, errors.Unsupported, errors.NotS3, errors.Missing:
            return 0
        return head.length or 0

    async def details(self, entry: Entry, headers: Mapping[str, str]) -> Details:
        is_tagged = headers.get("x-amz-tagging-count", "0") != "0"
        return Details(await self._tags(entry) if is_tagged else (), self._lock(entry, headers))

    async def _tags(self, entry: Entry) -> Tags:
        version_id = entry.version_id or ""
        with self._reading():
            try:
                pairs = await self._client.get_tags(self._bucket, entry.key, version_id=version_id)
            except errors.BadCredentials:
                raise
            except (errors.Denied, errors.Unsupported) as error:
                raise ObjectError(
                    said(t"The object's tags cannot be read: {error.message:message}")
                ) from error
        return tuple(Tag(*pair) for pair in pairs)

    def _lock(self, entry: Entry, headers: Mapping[str, str]) -> VersionLock:
        hold = True if headers.get("x-amz-object-lock-legal-hold", "").upper() == "ON" else None
        mode = headers.get("x-amz-object-lock-mode", "").upper()
        if not mode:
            return VersionLock(None, hold)
        try:
            until = datetime.fromisoformat(headers.get("x-amz-object-lock-retain-until-date", ""))
            return VersionLock(Retention(LockMode(mode), epoch_ms(until)), hold)
        except ValueError:
            self._note(entry.key, "The retention was not kept: its mode or date is not valid.")
            return VersionLock(None, hold)


async def _within(chunks: AsyncIterator[bytes], start: int, end: int) -> AsyncIterator[bytes]:
    """Cut the bytes [start, end) from a whole object, for a server that ignores ranges."""
    at = 0
    async for chunk in chunks:
        if piece := chunk[max(start - at, 0) : max(end - at, 0)]:
            yield piece
        at += len(chunk)


def _grouped_by_key(page: Sequence[Listed], continued: str) -> list[Listed]:
    """Bring each key's entries together, because some servers list the delete markers apart.

    `continued` is the key that the previous page ended with. A page without such a split keeps
    its order, whatever that is, so that its last key can continue on the next page.
    """
    keys = [key for key, _ in groupby(each.key for each in page)]
    kinds = [kind for kind, _ in groupby(each.is_delete_marker for each in page)]
    if len(keys) == len(set(keys)) and (len(kinds) != 2 or keys == sorted(keys)):
        return list(page)
    return sorted(page, key=lambda each: (each.key != continued, each.key))


def _history(group: Sequence[Listed]) -> History:
    """Order the versions of one key, newest first."""
    if not group[0].is_latest or any(each.is_delete_marker for each in group):
        group = sorted(group, key=lambda each: (not each.is_latest, -each.modified_ms))
    return [
        Entry(
            each.key,
            each.size,
            each.etag,
            each.modified_ms,
            each.version_id or None,
            each.is_delete_marker,
        )
        for each in group
    ]
