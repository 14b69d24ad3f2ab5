"""The properties of files and folders, and the XML in which PROPFIND and PROPPATCH report them.

A property's name is its namespace, a space and its local name, as the XML parser returns it.

The store does not know when a folder has last changed. Sync programs skip a folder whose ETag or
date is the same as before, so every answer shows a folder as changed just now.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from hashlib import blake2b
from typing import Final, NamedTuple

from garage_lite.core.model.file_dates import file_date_ms
from garage_lite.core.store.files.tree import Name
from garage_lite.web.console.dav.errors import DavError
from garage_lite.web.console.dav.locking import SUPPORTED_LOCKS
from garage_lite.web.console.dav.request import DAV
from garage_lite.web.console.dav.target import Target
from garage_lite.web.media_types import media_type
from garage_lite.web.s3.protocol.headers import http_date, iso_date
from garage_lite.web.s3.protocol.xml import DECLARATION, Element, escape

PROPERTIES_MAX: Final = 100
MULTISTATUS_START: Final = f'{DECLARATION}<D:multistatus xmlns:D="DAV:">'
MULTISTATUS_END: Final = "</D:multistatus>"
LOCKS: Final = DAV + "lockdiscovery"
FREE_BYTES: Final = DAV + "quota-available-bytes"
USED_BYTES: Final = DAV + "quota-used-bytes"
_USUAL: Final = tuple(
    DAV + name
    for name in ("resourcetype", "getcontentlength", "getlastmodified", "creationdate", "getetag")
)
"""What a listing has if all properties are asked for. It is short, since Explorer reads 1 MB."""


class Entry(NamedTuple):
    """A file or folder in a response."""

    href: str
    key: bytes
    date_ms: int
    """For a folder, the creation of its bucket."""
    size: int = 0
    etag: str = ""
    is_folder: bool = False


Getter = Callable[[Entry], str | None]
"""Returns the XML content of one property, or None if the entry does not have it."""


def entry_getters(now_ms: int, salt: bytes) -> dict[str, Getter]:
    """Return the getters that need only an entry. Each answer must have its own random `salt`."""

    def modified(entry: Entry) -> str:
        return http_date((now_ms if entry.is_folder else entry.date_ms) // 1000)

    def etag(entry: Entry) -> str:
        if entry.is_folder:
            return f'"{blake2b(entry.href.encode(), digest_size=8, key=salt).hexdigest()}"'
        return f'"{entry.etag}"'

    def content_type(entry: Entry) -> str | None:
        return None if entry.is_folder else media_type(None, entry.key)

    return {
        DAV + "resourcetype": lambda entry: "<D:collection/>" if entry.is_folder else "",
        DAV + "getcontentlength": lambda entry: None if entry.is_folder else str(entry.size),
        DAV + "getlastmodified": modified,
        DAV + "creationdate": lambda entry: f"{iso_date(entry.date_ms)[:19]}Z",
        DAV + "getetag": etag,
        DAV + "getcontenttype": content_type,
        DAV + "supportedlock": lambda entry: SUPPORTED_LOCKS,
    }


ENTRY_PROPERTIES: Final = tuple(entry_getters(0, b""))


def entry_of(target: Target, name: Name) -> Entry:
    """Return the entry of an existing file or folder, with the URL as the client has spelled it."""
    version = name.version
    if version is None:
        return Entry(f"{target.href}/", name.key, name.files.bucket.created_ms, is_folder=True)
    date_ms = file_date_ms(version.headers, version.mtime_ms)
    return Entry(target.href, name.key, date_ms, version.size, version.etag_text)


def tag_of(name: str) -> str:
    """Return what stands between the brackets of a property's start tag."""
    namespace, _, local_name = name.rpartition(" ")
    if name.startswith(DAV):
        return f"D:{local_name}"
    return f'{local_name} xmlns="{escape(namespace)}"'


def propstat_xml(properties: str, status: str) -> str:
    line = f"<D:status>HTTP/1.1 {status}</D:status>"
    return f"<D:propstat><D:prop>{properties}</D:prop>{line}</D:propstat>"


def response_xml(href: str, propstats: str) -> str:
    return f"<D:response><D:href>{href}</D:href>{propstats}</D:response>"


def properties_in(*parents: Element | None) -> list[Element]:
    """Return the children of those elements that a request has. Refuse too many."""
    properties = []
    for parent in parents:
        if parent is not None:
            properties += parent.children
    if len(properties) > PROPERTIES_MAX:
        raise DavError(400, f"A request can name at most {PROPERTIES_MAX} properties.")
    return properties


class Query(NamedTuple):
    """The properties that a PROPFIND asks for."""

    tags: dict[str, str]
    """The tag of each property, by its name."""
    reports_missing: bool
    wants_values: bool

    @classmethod
    def parse(cls, propfind: Element, depth: str) -> Query:
        """Read a request's body. One without a `prop` element asks for all properties."""
        prop = propfind.child(DAV + "prop")
        names = [each.name for each in properties_in(prop, propfind.child(DAV + "include"))]
        if prop is None:
            names = [*_USUAL, *names]
            if depth == "0":  # The answer has only one entry, so its length does not matter.
                names += [*ENTRY_PROPERTIES, LOCKS]
        return cls(
            tags={name: tag_of(name) for name in names},
            reports_missing=prop is not None,
            wants_values=propfind.child(DAV + "propname") is None,
        )

    def answer(self, entry: Entry, getters: Mapping[str, Getter]) -> str:
        """Return the `response` element with the properties of one entry."""
        present = ""
        missing = ""
        for name, tag in self.tags.items():
            value = getters[name](entry) if name in getters else None
            if value is None:
                missing += f"<{tag}/>"
            elif value and self.wants_values:
                present += f"<{tag}>{value}</{tag}>"
            else:
                present += f"<{tag}/>"
        propstats = ""
        if present or not missing:  # A response needs a `propstat` even if nothing was asked for.
            propstats += propstat_xml(present, "200 OK")
        if missing and self.reports_missing:
            propstats += propstat_xml(missing, "404 Not Found")
        return response_xml(entry.href, propstats)
