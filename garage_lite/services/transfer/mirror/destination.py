"""A bucket on another S3 server, as the destination of a transfer.

An object is uploaded with its original part sizes, so its ETag is normally the same on both sides
and the listings show what differs. Where the ETags cannot agree, for example because the server
encrypts, the copy carries this cluster's ETag in SOURCE_ETAG, and a HEAD request compares that.
Every upload has a Content-MD5, so the server rejects damaged content.

The owner has set the mirror up to follow this bucket, so a copy that differs is replaced. There are
two exceptions. While this node may have outdated objects, such as after a restore, a copy that may
be newer than its object stays. And a key such as `/a` does not overwrite the copy of `a` on a
server that gives both one name. `review.py` decides which copies are deleted.
"""

from __future__ import annotations

import asyncio
import hashlib
from base64 import b64encode
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Mapping,
    Sequence,
)
from contextlib import asynccontextmanager
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from itertools import accumulate, pairwise
from typing import Final, NamedTuple, Protocol
from urllib.parse import quote, urlencode

from garage_lite.core.errors import IncompleteBody
from garage_lite.core.limits import METADATA_BYTES_MAX, MIB
from garage_lite.core.model.objects import REDIRECT_LOCATION_HEADER
from garage_lite.core.ports import Buffer
from garage_lite.core.text.message import said
from garage_lite.services.transfer.client import errors
from garage_lite.services.transfer.client.documents import Head
from garage_lite.services.transfer.client.providers import STRICTEST_PARTS, PartRules
from garage_lite.services.transfer.client.s3 import S3Client
from garage_lite.services.transfer.engine.headers import largest_beyond
from garage_lite.services.transfer.engine.interfaces import (
    Entry,
    FatalError,
    History,
    KeyTransfer,
    ObjectConflict,
    ObjectError,
    TemporaryError,
    TransferError,
    TransferSource,
)
from garage_lite.services.transfer.mirror.bandwidth import Pacer
from garage_lite.services.transfer.mirror.names import as_path
from garage_lite.services.transfer.mirror.record import CLOCK_MARGIN_MS, MirrorRecord, Settings
from garage_lite.services.transfer.mirror.uploads import Uploads
from garage_lite.web.s3.protocol.headers import STORED

Span = tuple[int, int]

SOURCE_ETAG: Final = "x-amz-meta-garage-lite-etag"
PART_BYTES_MIN: Final = 5 * MIB
"""The smallest part, other than the last, that AWS and MinIO accept."""
_PART_BYTES: Final = 16 * MIB
_COMPARED: Final = STORED - {"expires", REDIRECT_LOCATION_HEADER, "x-amz-storage-class"}
"""Servers reformat or drop the others."""
_DENIALS_MAX: Final = 32
_NO_TAGS: Final = "The server does not store object tags, or does not allow this key to use them."
_NO_REDIRECT: Final = "The server does not store website redirects, so the copy has none."
_NO_LARGE_HEADERS: Final = (
    "The server does not store headers of this size, so the copy lacks the largest of them."
)
_SAFE_BYTES: Final = METADATA_BYTES_MAX - 64
"""What every server stores, with room for SOURCE_ETAG."""
SAME_NAME: Final = (
    "The server stores this key and another one under the same name, so only one of them has a"
    " copy. Rename one of them here."
)


def _are_allowed(sizes: Sequence[int], rules: PartRules) -> bool:
    smallest = max(PART_BYTES_MIN, max(sizes) if rules.are_equal else 0)
    is_within_limits = len(sizes) <= rules.count_max and max(sizes) <= rules.bytes_max
    return is_within_limits and all(size >= smallest for size in sizes[:-1])


def part_spans(size: int, original: Sequence[int] | None, rules: PartRules) -> list[Span] | None:
    """Return the byte ranges of an object's parts, or None if it is sent in one request."""
    if not original and size <= rules.bytes_max:
        return None
    if original and sum(original) == size and _are_allowed(original, rules):
        return list(pairwise(accumulate(original, initial=0)))
    step = max(_PART_BYTES, -(-size // rules.count_max))
    return [(start, min(start + step, size)) for start in range(0, size or 1, step)]


def _md5(content: bytes = b"") -> hashlib._Hash:
    return hashlib.md5(content, usedforsecurity=False)


def _content_md5(digest: bytes) -> dict[str, str]:
    return {"content-md5": b64encode(digest).decode()}


def _comparable(headers: Mapping[str, str]) -> dict[str, str]:
    return {
        name: " ".join(value.split())
        for name, value in headers.items()
        if value and name != SOURCE_ETAG and (name in _COMPARED or name.startswith("x-amz-meta-"))
    }


def _is_too_large(cause: BaseException | None) -> bool:
    return isinstance(cause, errors.RemoteError) and (
        cause.status == 431 or cause.code in ("MetadataTooLarge", "RequestHeaderSectionTooLarge")
    )


def _has_content(entry: Entry, head: Head) -> bool:
    etags = (head.etag, head.headers.get(SOURCE_ETAG))
    return head.size == entry.size and entry.etag in etags


class _Comparison(NamedTuple):
    """How the server's copy relates to an object."""

    has_content: bool
    is_identical: bool
    """Whether it has the object's content and headers. The tags are compared later."""
    may_be_newer: bool
    modified_ms: int
    """When the copy was written, or 0 if that is unknown."""


def _compare_copy(
    entry: Entry, headers: Mapping[str, str], listed: History, head: Head | None
) -> _Comparison:
    """Compare an object with what the server's listing and a HEAD request say of its copy."""
    has_content = is_identical = False
    if head is not None and _has_content(entry, head):
        has_content = True
        is_identical = _comparable(head.headers) == _comparable(headers)
    modified_ms = 0
    if listed:
        modified_ms = listed[0].mtime_ms
    elif head is not None:
        modified_ms = head.modified_ms or 0
    # A server may report whole seconds, so a copy of the same second may be the newer one.
    may_be_newer = modified_ms != 0 and modified_ms // 1000 >= entry.mtime_ms // 1000
    return _Comparison(has_content, is_identical, may_be_newer, modified_ms)


class _Action(Enum):
    KEEP = auto()
    REPORT_CONFLICT = auto()
    SYNC_TAGS = auto()
    UPLOAD = auto()


def _choose_action(comparison: _Comparison, *, is_protected: bool) -> _Action:
    """Decide what happens to a copy. A protected one may be newer than what this node has."""
    if is_protected:
        # Even if the content is the same, the copy's headers and tags may be newer.
        return _Action.KEEP if comparison.has_content else _Action.REPORT_CONFLICT
    return _Action.SYNC_TAGS if comparison.is_identical else _Action.UPLOAD


class _OtherEtag(Exception):
    """The server's ETag is not the predicted one, so the copy needs SOURCE_ETAG."""


@dataclass(slots=True)
class _Copy:
    """One object on its way."""

    source: TransferSource
    entry: Entry
    transfer: KeyTransfer
    key: str
    headers: dict[str, str]
    tags: list[tuple[str, str]]
    tags_in_upload: bool
    """False until the server is known to store tags. They are then added after the upload."""


async def _refuse_shared_name(copy: _Copy) -> None:
    """Raise ObjectConflict if the name that the server gives this key is another key's here."""
    path = as_path(copy.entry.key)
    if path in ("", copy.entry.key):
        return
    if await copy.transfer.retry(partial(copy.source.lookup, path)):
        raise ObjectConflict(SAME_NAME)


class RestoreCheck(Protocol):
    """Notices that a destination is ahead of the backup from which this node was restored."""

    async def before_change(self, settings: Settings, there_ms: int, here_ms: int = 0) -> None:
        """Put the source in doubt if a copy that is about to be deleted or replaced may be newer
        than the backup. `here_ms` is the time of the object that would replace it."""

    async def settle(self, settings: Settings) -> None:
        """End the check for a destination that has nothing left to protect."""


class RemoteDestination:
    """See `interfaces.Destination`. It lasts for one run."""

    def __init__(
        self,
        client: S3Client,
        record: MirrorRecord,
        uploads: Uploads,
        pacer: Pacer,
        doubt: Callable[[], Awaitable[str | None]],
        restore: RestoreCheck,
    ) -> None:
        """See `MirrorServices.doubt`."""
        self.doubt, self.restore = doubt, restore
        self.needs_review = False
        """Whether a key was written, or was missing from the listing or from the bucket."""
        self._client = client
        self._record = record
        self._bucket = record.settings.remote_bucket
        self._prefix = record.settings.remote_prefix
        self._uploads = uploads
        self._pacer = pacer
        self._part_rules = client.endpoint.regions.provider.parts
        self._has_tags: bool | None = None
        self._denials = 0

    @asynccontextmanager
    async def _translated(self) -> AsyncIterator[None]:
        """Convert the client's errors for the engine."""
        try:
            yield
        except errors.RemoteError as error:
            raise self._transfer_error(error) from error
        except IncompleteBody as error:
            raise ObjectError(error.message) from error

    def _transfer_error(self, error: errors.RemoteError) -> TransferError:
        if error.temporary or error.code == "InvalidDigest":
            return TemporaryError(error.message)
        if type(error) is errors.Denied:  # A policy or a lock may concern only some keys.
            self._denials += 1
            return (ObjectError if self._denials < _DENIALS_MAX else FatalError)(error.message)
        if type(error) in (
            errors.RequestRejected,
            errors.Archived,
            errors.Unsupported,
            errors.Missing,
            errors.NotS3,
        ):
            return ObjectError(error.message)
        return FatalError(error.message)

    async def _retry[T](self, transfer: KeyTransfer, step: Callable[[], Awaitable[T]]) -> T:
        async def attempt() -> T:
            async with self._translated():
                return await step()

        return await transfer.retry(attempt)

    async def listing(self) -> AsyncGenerator[History]:
        async with self._translated():
            async for page in self._client.list_objects(self._bucket, self._prefix):
                for each in page:
                    key = each.key.removeprefix(self._prefix)
                    if key and each.key.startswith(self._prefix):
                        yield [Entry(key, each.size, each.etag, each.modified_ms)]

    async def lookup(self, key: str) -> History:
        async with self._translated():
            head = await self._head(self._prefix + key)
        return [Entry(key, head.size or 0, head.etag, head.modified_ms or 0)] if head else ()

    async def _head(self, key: str, size: int | None = None) -> Head | None:
        try:
            return await self._client.head(self._bucket, key, size=size)
        except errors.Missing:
            return None

    async def compare(self, entry: Entry) -> tuple[int | None, bool]:
        """Return the size of what the server has for a key, and whether it has this content."""
        async with self._translated():
            head = await self._head(self._prefix + entry.key, entry.size)
        return (None, False) if head is None else (head.size or 0, _has_content(entry, head))

    def note_extra(self, key: str) -> None:
        self.needs_review = True

    async def delete(self, key: str) -> None:
        async with self._translated():
            await self._client.delete(self._bucket, self._prefix + key)

    def is_up_to_date(self, wanted: History, found: History) -> bool:
        here, there = wanted[0], found[0]
        same = (here.size, here.etag) == (there.size, there.etag)
        return same and here.mtime_ms < self._record.compared_ms

    async def store(
        self, source: TransferSource, wanted: History, found: History, transfer: KeyTransfer
    ) -> int | None:
        """Bring the copy of a key up to date. `found` is the key's entry in the server's listing.

        Return the bytes that were uploaded, which are 0 if only tags changed, or None if nothing
        changed. Raises ObjectConflict if the copy differs and must stay.
        """
        copy = await transfer.retry(partial(self._prepare, source, wanted[0], transfer))
        if not found:
            self.needs_review = True
        head = await self._existing(copy, found)
        comparison = _compare_copy(copy.entry, copy.headers, found, head)
        if comparison.has_content and copy.entry.mtime_ms < self._record.compared_ms:
            return None  # An earlier run has compared the headers and tags.

        doubt = await self._reason_to_protect(copy, comparison)
        match _choose_action(comparison, is_protected=bool(doubt)):
            case _Action.KEEP:
                return None
            case _Action.REPORT_CONFLICT:
                raise ObjectConflict(
                    said(t"Its copy is newer, and was not replaced. {doubt:message}")
                )
            case _Action.SYNC_TAGS:
                tags_differed = await self._retry(transfer, partial(self._sync_tags, copy))
                return 0 if tags_differed else None
            case _Action.UPLOAD:
                is_listed_under_other_name = head is not None and not found
                if is_listed_under_other_name and not comparison.has_content:
                    await _refuse_shared_name(copy)
                await self._upload(copy)
                return copy.entry.size

    async def _reason_to_protect(self, copy: _Copy, comparison: _Comparison) -> str | None:
        """If the copy may be newer, return why this node's objects may be outdated, if they may."""
        if not comparison.may_be_newer:
            return None
        if not comparison.is_identical:  # This check can itself put the node in doubt.
            await self.restore.before_change(
                self._record.settings, comparison.modified_ms, copy.entry.mtime_ms
            )
        return await self.doubt()

    async def _upload(self, copy: _Copy) -> None:
        """Write an object to the server, with its tags."""
        self.needs_review = True
        sizes = await copy.transfer.retry(partial(copy.source.part_sizes, copy.entry))
        await self._send(copy, sizes)
        if copy.tags and not copy.tags_in_upload:
            await self._retry(copy.transfer, partial(self._sync_tags, copy))
        self._denials = 0

    async def _send(self, copy: _Copy, sizes: Sequence[int] | None) -> None:
        """Upload an object, and again in another form if the server turns out to need that."""
        while True:
            spans = part_spans(copy.entry.size, sizes, self._part_rules)
            try:
                return await (self._put(copy) if spans is None else self._put_parts(copy, spans))
            except _OtherEtag:
                self._record.other_etags = True
            except ObjectError as error:
                cause = error.__cause__
                if (
                    isinstance(cause, errors.Unsupported)
                    and REDIRECT_LOCATION_HEADER in copy.headers
                ):
                    del copy.headers[REDIRECT_LOCATION_HEADER]
                    copy.transfer.note(_NO_REDIRECT)
                elif (
                    isinstance(cause, errors.RequestRejected)
                    and cause.code in errors.PART_CODES
                    and spans != part_spans(copy.entry.size, sizes, STRICTEST_PARTS)
                ):
                    self._part_rules = STRICTEST_PARTS
                elif _is_too_large(cause) and (names := largest_beyond(copy.headers, _SAFE_BYTES)):
                    copy.headers = {n: v for n, v in copy.headers.items() if n not in names}
                    copy.transfer.note(_NO_LARGE_HEADERS)
                else:
                    raise

    async def _existing(self, copy: _Copy, found: History) -> Head | None:
        """Look the copy up if it may be current, or may be listed under another name."""
        entry, last = copy.entry, self._record.last_run
        if found:
            is_possible = found[0].size == entry.size
        else:
            was_offered = last is not None and entry.mtime_ms < last.ended_ms + CLOCK_MARGIN_MS
            is_possible = was_offered or as_path(entry.key) != entry.key
        if not is_possible:
            return None
        return await self._retry(copy.transfer, partial(self._head, copy.key, entry.size))

    async def _prepare(self, source: TransferSource, entry: Entry, transfer: KeyTransfer) -> _Copy:
        async with source.open(entry, (0, 0)) as content:
            headers = dict(content.headers)
        tags = [(tag.key, tag.value) for tag in (await source.details(entry, headers)).tags]
        # A storage class is only a label here, but there it would change the price or be refused.
        for name in (SOURCE_ETAG, "x-amz-storage-class"):
            headers.pop(name, None)
        key = self._prefix + entry.key
        return _Copy(source, entry, transfer, key, headers, tags, bool(self._has_tags))

    async def _sync_tags(self, copy: _Copy) -> bool:
        """Make the tags equal if the server has tags. Return whether they differed."""
        if self._has_tags is not False:
            there = None
            try:
                there = await self._client.get_tags(self._bucket, copy.key)
                if differ := sorted(there) != sorted(copy.tags):
                    await self._client.put_tags(self._bucket, copy.key, copy.tags)
            except (errors.Unsupported, errors.Denied, errors.NotS3, errors.ResponseTooLarge) as e:
                if e.may_pass:  # An outage must not count as a server without tags.
                    await self._client.probe(self._bucket, self._prefix)
                self._has_tags = False
            except errors.RequestRejected as error:
                if there is not None or error.code != "InvalidArgument":
                    raise
                self._has_tags = False  # The server does not know the query parameter.
            else:
                self._has_tags = self._has_tags or bool(copy.tags) or None
                return differ
        if copy.tags:
            copy.transfer.note(_NO_TAGS)
        return False

    def _headers(self, copy: _Copy, predicted_etag: str) -> dict[str, str]:
        headers = dict(copy.headers)
        if self._record.other_etags or predicted_etag != copy.entry.etag:
            headers[SOURCE_ETAG] = copy.entry.etag
        if copy.tags and copy.tags_in_upload:
            headers["x-amz-tagging"] = urlencode(copy.tags, quote_via=quote)
        return headers

    async def _digest(self, copy: _Copy, span: Span) -> bytes:
        digest = _md5()
        async with copy.source.open(copy.entry, span) as content:
            while chunk := await content.read():
                await asyncio.to_thread(digest.update, chunk)
        return digest.digest()

    async def _body(self, copy: _Copy, span: Span) -> AsyncGenerator[Buffer]:
        async with copy.source.open(copy.entry, span) as content:
            while chunk := await content.read():
                async for piece in self._pacer.pieces(chunk):
                    copy.transfer.advance(len(piece))
                    yield piece

    async def _put(self, copy: _Copy) -> None:
        size = copy.entry.size
        # The ETag cannot serve as the digest, because an imported one need not be an MD5.
        digest = await copy.transfer.retry(partial(self._digest, copy, (0, size)))
        headers = self._headers(copy, digest.hex()) | _content_md5(digest)

        async def attempt() -> str:
            chunks = self._body(copy, (0, size))
            return await self._client.put(self._bucket, copy.key, chunks, size, headers)

        if await self._retry(copy.transfer, attempt) != digest.hex() and SOURCE_ETAG not in headers:
            raise _OtherEtag

    async def _put_parts(self, copy: _Copy, spans: Sequence[Span]) -> None:
        retry = copy.transfer.retry
        digests = [await retry(partial(self._digest, copy, span)) for span in spans]
        predicted = f"{_md5(b''.join(digests)).hexdigest()}-{len(spans)}"
        headers = self._headers(copy, predicted)

        async def put_part(upload_id: str, index: int) -> str:
            start, end = spans[index]
            chunks, md5 = self._body(copy, spans[index]), _content_md5(digests[index])
            return await self._client.put_part(
                self._bucket, copy.key, upload_id, index + 1, chunks, end - start, md5
            )

        async with self._translated(), self._uploads.upload(copy.key, headers) as upload_id:
            etags = []
            for index, digest in enumerate(digests):
                etags.append(await self._retry(copy.transfer, partial(put_part, upload_id, index)))
                if etags[-1] != digest.hex() and SOURCE_ETAG not in headers:
                    raise _OtherEtag
            etag = await self._retry(copy.transfer, partial(self._complete, copy, upload_id, etags))
        if etag != predicted and SOURCE_ETAG not in headers:
            raise _OtherEtag

    async def _complete(self, copy: _Copy, upload_id: str, etags: Sequence[str]) -> str:
        try:
            return await self._client.complete_upload(self._bucket, copy.key, upload_id, etags)
        except errors.Missing:
            # An earlier attempt may have succeeded although its response was lost.
            head = await self._head(copy.key, copy.entry.size)
            if head is None or not _has_content(copy.entry, head):
                raise
            return head.etag
