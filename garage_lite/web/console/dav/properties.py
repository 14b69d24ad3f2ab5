"""Lists folders, and sets the dates of files.

A long listing is streamed. If a later page fails, the connection is aborted, because a sync app
takes the files that a listing lacks for deleted.
"""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from contextlib import aclosing
from http import HTTPStatus
from typing import ClassVar, Final, NamedTuple
from urllib.parse import quote_from_bytes

from garage_lite.core.limits import KIB, LIST_KEYS_MAX
from garage_lite.core.model.access.actions import PUT_OBJECT
from garage_lite.core.model.accounts import CREATOR
from garage_lite.core.model.file_dates import file_date_ms
from garage_lite.core.store.files.listing import START
from garage_lite.core.store.files.tree import Name, Tree
from garage_lite.core.store.listing.pages import ListMarker, ListPage
from garage_lite.core.tasks import yielding
from garage_lite.core.wire.features import Feature
from garage_lite.web.admin.handlers.statistics import free_data_bytes
from garage_lite.web.console.dav.errors import DavError
from garage_lite.web.console.dav.locking import SUPPORTED_LOCKS, lock_xml
from garage_lite.web.console.dav.request import (
    DAV,
    XML_TYPE,
    DavRequest,
    Target,
    is_finder,
    place_of,
)
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.media_types import media_type
from garage_lite.web.s3.documents.listing import etag_text
from garage_lite.web.s3.handlers.buckets import names_of
from garage_lite.web.s3.protocol.headers import http_date, iso_date, parse_http_date
from garage_lite.web.s3.protocol.xml import DECLARATION, Element, escape

PROPERTIES_MAX: Final = 100
_PIECE_CHARS: Final = 32 * KIB
_PAGE_ENTRIES_MIN: Final = 20
_START: Final = f'{DECLARATION}<D:multistatus xmlns:D="DAV:">'
_END: Final = "</D:multistatus>"
_USUAL: Final = tuple(
    DAV + name
    for name in ("resourcetype", "getcontentlength", "getlastmodified", "creationdate", "getetag")
)
"""The answer to a request for all properties. It is short, since Explorer reads only 1 MB."""
_LOCKS, _FREE, _USED = (
    DAV + "lockdiscovery",
    DAV + "quota-available-bytes",
    DAV + "quota-used-bytes",
)
_DATES: Final = (
    "urn:schemas-microsoft-com: Win32LastModifiedTime",
    DAV + "getlastmodified",
    DAV + "lastmodified",
)


class _Entry(NamedTuple):
    href: str
    key: bytes
    date_ms: int
    """A folder has none of its own, and shows that of its bucket's creation."""
    size: int = 0
    etag: str | None = None
    """None for a folder."""


_VALUES: Final[dict[str, Callable[[_Entry], str | None]]] = {
    DAV + "resourcetype": lambda entry: "" if entry.etag else "<D:collection/>",
    DAV + "getcontentlength": lambda entry: entry.etag and str(entry.size),
    DAV + "getlastmodified": lambda entry: http_date(entry.date_ms // 1000),
    DAV + "creationdate": lambda entry: f"{iso_date(entry.date_ms)[:19]}Z",
    DAV + "getetag": lambda entry: entry.etag and f'"{entry.etag}"',
    DAV + "getcontenttype": lambda entry: entry.etag and media_type(None, entry.key),
    DAV + "supportedlock": lambda entry: SUPPORTED_LOCKS,
}


def _tag(name: str) -> str:
    """Return what stands between the brackets of a start tag."""
    space, _, local = name.rpartition(" ")
    return f"D:{local}" if name.startswith(DAV) else f'{local} xmlns="{escape(space)}"'


def _propstat(content: str, status: str) -> str:
    line = f"<D:status>HTTP/1.1 {status}</D:status>"
    return f"<D:propstat><D:prop>{content}</D:prop>{line}</D:propstat>"


def _properties_in(*parents: Element | None) -> list[Element]:
    found = [each for parent in parents if parent for each in parent.children]
    if len(found) > PROPERTIES_MAX:
        raise DavError(400, f"A request can name at most {PROPERTIES_MAX} properties.")
    return found


class _Listing:
    _streams: ClassVar[int] = 0
    """The listings that this process is sending. They share the memory of two full pages."""

    def __init__(self, request: DavRequest, asked: Element) -> None:
        self._request, self._depth = request, request.depth("0", "1")
        named, more = asked.child(DAV + "prop"), asked.child(DAV + "include")
        self._is_named, self._has_values = named is not None, not asked.child(DAV + "propname")
        names = [*(() if named else _USUAL), *(each.name for each in _properties_in(named, more))]
        if not named and self._depth == "0":
            names += [*_VALUES, _LOCKS]
        self._tags = {name: _tag(name) for name in names}
        self._values = dict(_VALUES)

    def _xml(self, entry: _Entry) -> str:
        found = missing = ""
        for name, tag in self._tags.items():
            value = self._values[name](entry) if name in self._values else None
            if value is None:
                missing += f"<{tag}/>"
            else:
                found += f"<{tag}>{value}</{tag}>" if value and self._has_values else f"<{tag}/>"
        found = _propstat(found, "200 OK") if found or not missing else ""
        missing = _propstat(missing, "404 Not Found") if missing and self._is_named else ""
        return f"<D:response><D:href>{entry.href}</D:href>{found}{missing}</D:response>"

    async def _measure(self, files: Tree | None) -> None:
        """Since macOS 15.4, Finder takes 90 seconds to mount a drive that has these properties."""
        admin = self._request.node.admin
        if self._tags.keys().isdisjoint([_FREE, _USED]) or is_finder(self._request.http.headers):
            return
        quotas, trees = admin.storage.quotas, [files] if files else (await self._buckets()).values()
        # The top shows the account's own buckets, or else those in which the key can write.
        own = [t for t in trees if t.bucket.documents.get(CREATOR) == self._request.key.account]
        ok = (t for t in trees for f in t.rights.folders() if t.rights.may(PUT_OBJECT, f.encode()))
        trees, disk = own or [*{*ok}] or trees, await free_data_bytes(admin)
        free = max([min([disk, *await quotas.room(each.bucket)]) for each in trees], default=0)
        whole = {each.bucket.id for each in trees if each.rights.may_list(b"", deep=True)}
        used = sum(n.total_bytes for n in (await admin.buckets.counters_of([*whole])).values())
        self._values[_FREE] = lambda entry: None if entry.etag else str(free)
        self._values[_USED] = lambda entry: None if entry.etag else str(used)

    async def _buckets(self) -> dict[str, Tree]:
        request, store, found = self._request, self._request.node.s3, dict[str, Tree]()
        await store.catalog.fetch_latest()
        local = request.key.aliases_by_bucket()
        async for bucket in yielding(store.catalog.buckets(), 20):
            if (files := Tree(store, request.principal, bucket)).rights.sees_bucket:
                for name in names_of(bucket, local):
                    if request.key.local_aliases.get(name) in (None, bucket.id.hex()):
                        found[name] = files
        return dict(sorted(found.items()))

    async def _pages(self) -> AsyncIterator[Iterator[_Entry]]:
        request, depth = self._request, self._depth
        if request.target.bucket:
            name = await request.locate(request.target)
            name.files.require_shown(name)
            names = {request.target: name}
        else:
            await self._measure(None)
            yield iter([_Entry("/dav/", b"", request.key.created_ms)])
            buckets = {} if depth == "0" else await self._buckets()
            names = {Target(one, b""): Name(buckets[one], b"", None, True) for one in buckets}
            depth = "0" if depth == "1" else depth
        for target, name in names.items():
            await self._measure(name.files)
            self._values[_LOCKS] = self._locks_in(target.bucket, name.files)
            yield iter([_entry_of(target, name)])
            start: ListMarker | None = START if name.is_folder and depth != "0" else None
            while start is not None:
                await request.node.s3.catalog.ensure_fresh()
                limit = max(2 * LIST_KEYS_MAX // max(self._streams, 2), _PAGE_ENTRIES_MIN)
                page = await name.files.children(name.key, start, limit, depth != "1")
                start = page.next
                yield _entries_of(page, target, name)

    def _locks_in(self, bucket: str, files: Tree) -> Callable[[_Entry], str]:
        request = self._request
        return lambda entry: "".join(
            lock_xml(request, bucket, lock)
            for lock in request.locks.covering(place_of(files, entry.key), request.now_s)
        )

    async def pieces(self) -> AsyncGenerator[bytes, None]:
        _Listing._streams += 1
        try:
            text = _START
            async for page in self._pages():
                async for entry in yielding(page):
                    text += self._xml(entry)
                    if len(text) >= _PIECE_CHARS:
                        yield text.encode()
                        text = ""
            yield (text + _END).encode()
        finally:
            _Listing._streams -= 1


def _entry_of(target: Target, name: Name) -> _Entry:
    if (version := name.version) is None:
        return _Entry(f"{target.href}/", name.key, name.files.bucket.created_ms)
    date_ms = file_date_ms(version.headers, version.mtime_ms)
    return _Entry(target.href, name.key, date_ms, version.size, version.etag_text)


def _entries_of(page: ListPage, target: Target, folder: Name) -> Iterator[_Entry]:
    """The folder keeps the client's spelling, by which the client recognizes its entries."""
    base, cut, created_ms = f"{target.href}/", len(folder.key), folder.files.bucket.created_ms
    for key in page.prefixes:
        yield _Entry(base + quote_from_bytes(key[cut:]), key, created_ms)
    for key, size, etag, parts, date_ms, *_ in page.entries:
        yield _Entry(base + quote_from_bytes(key[cut:]), key, date_ms, size, etag_text(etag, parts))


async def _framed(
    piece: bytes, rest: AsyncGenerator[bytes, None], is_chunked: bool
) -> AsyncGenerator[bytes, None]:
    async with aclosing(rest):
        while piece:
            yield b"%x\r\n%b\r\n" % (len(piece), piece) if is_chunked else piece
            piece = await anext(rest, b"")
    if is_chunked:
        yield b"0\r\n\r\n"


async def find(request: DavRequest) -> HttpResponse:
    pieces = _Listing(request, await request.document("propfind") or Element("")).pieces()
    first = await anext(pieces)  # Until now, an error can have its own status.
    if first.endswith(_END.encode()):
        await pieces.aclose()
        return HttpResponse(207, [XML_TYPE], first)
    is_chunked = request.http.message.version >= (1, 1)
    headers = [XML_TYPE, ("Transfer-Encoding", "chunked")] if is_chunked else [XML_TYPE]
    return HttpResponse(207, headers, stream=_framed(first, pieces, is_chunked))


async def patch(request: DavRequest) -> HttpResponse:
    """Apply a file's date. Other properties, such as Explorer's attributes, are acknowledged and
    not stored."""
    if (update := await request.document("propertyupdate")) is None:
        raise DavError(400, "The body is missing.")
    name = await request.changeable(request.target)
    await name.files.require_write(name.key)
    if not name.exists:
        name.files.require_shown(name)
    await request.check_conditions(name)
    request.require_unlocked(name)
    named = _properties_in(*(each.child(DAV + "prop") for each in update.children))
    refused, seconds = dict[str, int](), None
    for each in named:
        if each.name in _DATES and (text := each.text.strip()):
            seconds = int(text) if re.fullmatch("-?[0-9]{1,10}", text) else parse_http_date(text)
            refused |= {each.name: 409} if seconds is None else {}
        elif each.name in (*_VALUES, _LOCKS, _FREE, _USED) and each.name != DAV + "creationdate":
            refused[each.name] = 403
    if seconds is not None and name.version is not None and not refused:
        # Nodes below this feature's level cannot read a version that has attributes.
        if not request.node.admin.features.may_store(Feature.OBJECT_LOCK):
            raise DavError(403, "Update all nodes of the cluster before you change a file's date.")
        await name.files.set_date(name.path, name.version, seconds * 1000)
    statuses = {e.name: HTTPStatus(refused.get(e.name, 424 if refused else 200)) for e in named}
    found = "".join(
        _propstat(f"<{_tag(n)}/>", f"{s.value} {s.phrase}") for n, s in statuses.items()
    )
    href = _entry_of(request.target, name).href
    body = f"{_START}<D:response><D:href>{href}</D:href>{found}</D:response>{_END}"
    return HttpResponse(207, [XML_TYPE], body.encode())
