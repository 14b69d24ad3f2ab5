"""Handles PROPFIND, which lists the buckets, folders and files that an access key may see.

A long listing is streamed. If a later page fails, the connection is aborted, because a sync app
takes the files that a listing lacks for deleted.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator, Mapping
from contextlib import aclosing
from typing import ClassVar, Final, NamedTuple
from urllib.parse import quote_from_bytes

from garage_lite.core.limits import KIB, LIST_KEYS_MAX
from garage_lite.core.model.access.actions import PUT_OBJECT
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.accounts import CREATOR
from garage_lite.core.store.files.listing import START
from garage_lite.core.store.files.tree import Name, Tree
from garage_lite.core.store.listing.pages import ListMarker, ListPage
from garage_lite.core.tasks import yielding
from garage_lite.web.admin.handlers.statistics import free_data_bytes
from garage_lite.web.console.dav.locking import lock_xml
from garage_lite.web.console.dav.properties import (
    FREE_BYTES,
    LOCKS,
    MULTISTATUS_END,
    MULTISTATUS_START,
    USED_BYTES,
    Entry,
    Getter,
    Query,
    entry_getters,
    entry_of,
)
from garage_lite.web.console.dav.request import XML_TYPE, DavRequest, full_path_of, is_finder
from garage_lite.web.console.dav.target import Target
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.documents.listing import etag_text
from garage_lite.web.s3.handlers.buckets import names_of
from garage_lite.web.s3.protocol.xml import Element

_PIECE_CHARS: Final = 32 * KIB
_PAGE_ENTRIES_MIN: Final = 20


async def find(request: DavRequest) -> HttpResponse:
    """Handle a PROPFIND. The answer is streamed if it is longer than one piece."""
    document = await request.document("propfind") or Element("")
    depth = request.require_depth("0", "1", "infinity")
    pieces = _Listing(request, Query.parse(document, depth)).pieces(depth)
    first = await anext(pieces)  # Until now, an error can have its own status.
    if first.endswith(MULTISTATUS_END.encode()):
        await pieces.aclose()
        return HttpResponse(207, [XML_TYPE], first)
    is_chunked = request.http.message.version >= (1, 1)
    headers = [XML_TYPE, ("Transfer-Encoding", "chunked")] if is_chunked else [XML_TYPE]
    return HttpResponse(207, headers, stream=_framed(first, pieces, is_chunked=is_chunked))


async def _framed(
    piece: bytes, rest: AsyncGenerator[bytes], *, is_chunked: bool
) -> AsyncGenerator[bytes]:
    """Yield the first piece of a body and then the rest. Only a whole body gets the last chunk."""
    async with aclosing(rest):
        while piece:
            yield b"%x\r\n%b\r\n" % (len(piece), piece) if is_chunked else piece
            piece = await anext(rest, b"")
    if is_chunked:
        yield b"0\r\n\r\n"


class _Page(NamedTuple):
    entries: Iterable[Entry]
    getters: Mapping[str, Getter]
    """The locks and the free space differ from one bucket to the next."""


class _Listing:
    """Produces the answer to one PROPFIND."""

    _streams: ClassVar[int] = 0
    """The listings that this process is sending. They share the memory of two full pages."""

    def __init__(self, request: DavRequest, query: Query) -> None:
        self._request = request
        self._query = query
        storage = request.node.admin.storage
        self._getters = entry_getters(storage.clock.now_ms(), storage.entropy.token(16))
        asks_for_usage = FREE_BYTES in query.tags or USED_BYTES in query.tags
        # Since macOS 15.4, Finder takes 90 seconds to mount a drive that has these properties.
        self._shows_usage = asks_for_usage and not is_finder(request.http.headers)

    async def pieces(self, depth: str) -> AsyncGenerator[bytes]:
        """Yield the XML document in pieces of about `_PIECE_CHARS`."""
        _Listing._streams += 1
        try:
            text = MULTISTATUS_START
            async for page in await self._pages(depth):
                async for entry in yielding(page.entries):
                    text += self._query.answer(entry, page.getters)
                    if len(text) >= _PIECE_CHARS:
                        yield text.encode()
                        text = ""
            yield (text + MULTISTATUS_END).encode()
        finally:
            _Listing._streams -= 1

    async def _pages(self, depth: str) -> AsyncIterator[_Page]:
        """Return the pages for the request's URL. Raise if the principal may not see that name."""
        target = self._request.target
        if not target.bucket:
            return self._pages_of_top(depth)
        name = await self._request.locate(target)
        name.files.require_shown(name)
        return self._pages_of(target, name, depth)

    async def _pages_of_top(self, depth: str) -> AsyncIterator[_Page]:
        """Yield the top of the drive, and then the buckets as its folders."""
        request = self._request
        getters = dict(self._getters)
        if self._shows_usage:
            buckets = await _visible_buckets(request)
            measured = _measured_at_top(list(buckets.values()), request.key)
            getters |= await _usage_getters(request, measured)
        yield _Page([Entry("/dav/", b"", request.key.created_ms, is_folder=True)], getters)
        if depth == "0":
            return
        depth_in_bucket = "0" if depth == "1" else depth
        buckets = await _visible_buckets(request)
        for bucket_name, files in buckets.items():
            top = Name(files, b"", is_folder=True)
            async for page in self._pages_of(Target(bucket_name, b""), top, depth_in_bucket):
                yield page

    async def _pages_of(self, target: Target, name: Name, depth: str) -> AsyncIterator[_Page]:
        """Yield a file or folder itself, and then what the folder holds down to this depth."""
        request = self._request
        getters = {**self._getters, LOCKS: _locks_getter(request, target.bucket, name.files)}
        if self._shows_usage:
            getters |= await _usage_getters(request, [name.files])
        yield _Page([entry_of(target, name)], getters)
        if not name.is_folder or depth == "0":
            return
        start: ListMarker | None = START
        while start is not None:
            await request.node.s3.catalog.ensure_fresh()  # A grant can end during a long listing.
            share = 2 * LIST_KEYS_MAX // max(self._streams, 2)
            limit = max(share, _PAGE_ENTRIES_MIN)
            page = await name.files.children(name.key, start, limit, deep=depth == "infinity")
            start = page.next
            yield _Page(_entries_of(page, target, name), getters)


def _entries_of(page: ListPage, target: Target, folder: Name) -> Iterator[Entry]:
    """Yield the subfolders and files of a page.

    Their URLs keep the client's spelling of the folder, by which the client recognizes them.
    """
    base = f"{target.href}/"
    prefix_length = len(folder.key)
    created_ms = folder.files.bucket.created_ms
    for key in page.prefixes:
        href = base + quote_from_bytes(key[prefix_length:])
        yield Entry(href, key, created_ms, is_folder=True)
    for file in page.entries:
        href = base + quote_from_bytes(file.key[prefix_length:])
        yield Entry(href, file.key, file.mtime_ms, file.size, etag_text(file.etag, file.parts))


async def _visible_buckets(request: DavRequest) -> dict[str, Tree]:
    """Return the buckets in which the access key has a grant, sorted by each of their names."""
    store = request.node.s3
    await store.catalog.fetch_latest()
    local_aliases = request.key.aliases_by_bucket()
    visible: dict[str, Tree] = {}
    async for bucket in yielding(store.catalog.buckets(), 20):
        files = Tree(store, request.principal, bucket)
        if not files.rights.sees_bucket:
            continue
        for name in names_of(bucket, local_aliases):
            # A local alias of the key hides another bucket that has the same global name.
            if request.key.local_aliases.get(name) in (None, bucket.id.hex()):
                visible[name] = files
    return dict(sorted(visible.items()))


def _locks_getter(request: DavRequest, bucket_name: str, files: Tree) -> Getter:
    """Return the getter of the locks that cover an entry of this bucket."""

    def locks_xml(entry: Entry) -> str:
        locks = request.locks.covering(full_path_of(files, entry.key), request.now_s)
        return "".join(lock_xml(request, bucket_name, lock) for lock in locks)

    return locks_xml


def _measured_at_top(visible: list[Tree], key: AccessKey) -> list[Tree]:
    """Return the buckets whose free and used bytes the top of the drive shows.

    They are those that the key's account has created, or else those it can write in, or else all.
    """
    created = [files for files in visible if files.bucket.documents.get(CREATOR) == key.account]
    if created:
        return created
    writable = {files for files in visible if _may_write_somewhere(files)}
    if writable:
        return list(writable)
    return visible


def _may_write_somewhere(files: Tree) -> bool:
    rights = files.rights
    return any(rights.may(PUT_OBJECT, folder.encode()) for folder in rights.folders())


async def _usage_getters(request: DavRequest, buckets: list[Tree]) -> dict[str, Getter]:
    """Return the getters of a folder's free and used bytes.

    The free bytes are the most that the disks and the quotas allow in any one of the buckets. A
    bucket's used bytes count only if the principal may list all of it.
    """
    admin = request.node.admin
    free_on_disk = await free_data_bytes(admin)
    free_by_bucket = []
    for files in buckets:
        free_in_quotas = await admin.storage.quotas.room(files.bucket)
        free_by_bucket.append(min([free_on_disk, *free_in_quotas]))
    free = max(free_by_bucket, default=0)

    listable = {files.bucket.id for files in buckets if files.rights.may_list(b"", deep=True)}
    counters = await admin.buckets.counters_of(list(listable))
    used = sum(each.total_bytes for each in counters.values())
    return {
        FREE_BYTES: lambda entry: str(free) if entry.is_folder else None,
        USED_BYTES: lambda entry: str(used) if entry.is_folder else None,
    }
