"""One request of a drive that has logged in: its names, its body and its conditions."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final, NamedTuple
from urllib.parse import quote_from_bytes, unquote_to_bytes

from garage_lite.core.errors import KeyTooLong, NoSuchBucket, PreconditionFailed
from garage_lite.core.limits import KEY_BYTES_MAX, KIB, STORED_KEY_BYTES_MAX
from garage_lite.core.model.access.actions import PUT_OBJECT
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.file_dates import file_date_ms
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.files.principal import Principal
from garage_lite.core.store.files.selection import parent_of
from garage_lite.core.store.files.tree import Name, Tree, has_no_path
from garage_lite.core.store.objects.requests import (
    ANY,
    ConditionOutcome,
    WriteCondition,
    etag_matches,
)
from garage_lite.web.console.dav.errors import DavError
from garage_lite.web.console.dav.if_header import StateList, parse_if
from garage_lite.web.console.dav.locks import Lock, Locks, signed_lock
from garage_lite.web.console.state.context import AttachedNode
from garage_lite.web.http.origin import joined
from garage_lite.web.http.request import HttpExchange
from garage_lite.web.s3.body.integrity import DeclaredBody
from garage_lite.web.s3.body.stream import RequestBody
from garage_lite.web.s3.protocol.headers import parse_http_date, read_condition, write_condition
from garage_lite.web.s3.protocol.xml import Element, MalformedXml, parse

DOCUMENT_BYTES_MAX: Final = 64 * KIB
REPEAT_SECONDS: Final = 600
DAV: Final = "DAV: "
"""The start of the parsed names in WebDAV's namespace."""
XML_TYPE: Final = ("Content-Type", "application/xml; charset=utf-8")
_SERVER: Final = re.compile(r"^[A-Za-z]+://[^/]*")
_MAY_MATCH: Final = re.compile(r"\*|[0-9a-f]{32}").search
_TOP: Final = "The top folders of a drive are buckets. Work inside one, or use the console."


def is_finder(headers: Mapping[str, str]) -> bool:
    return headers.get("User-Agent", "").startswith(("WebDAVFS", "WebDAVLib"))


def is_microsoft(headers: Mapping[str, str]) -> bool:
    return headers.get("User-Agent", "").startswith(("Microsoft", "DavClnt"))


def path_of(url: str) -> str:
    """The host does not count, because a proxy may have changed it."""
    return _SERVER.sub("", url).partition("?")[0]


class Target(NamedTuple):
    """A URL as the client has spelled it."""

    bucket: str
    """Empty for the top of the drive."""
    path: bytes

    @classmethod
    def parse(cls, url: str) -> Target:
        """Raises DavError or KeyTooLong."""
        raw = path_of(url).encode(errors="surrogateescape")
        names = [unquote_to_bytes(each) for each in raw.split(b"/") if each]
        if names[:1] != [b"dav"]:
            raise DavError(400, "The address is not on this drive.")
        if b"#" in raw or any(b"/" in each or has_no_path(each) for each in names):
            raise DavError(400, "No file can have this path.")
        try:
            bucket, _, path = b"/".join(names[1:]).decode().partition("/")
        except UnicodeDecodeError as error:
            raise DavError(400, "A name must be valid UTF-8.") from error
        if len(path.encode()) > STORED_KEY_BYTES_MAX:
            raise KeyTooLong
        return cls(bucket, path.encode())

    @property
    def href(self) -> str:
        """The path for a response, without a final slash."""
        return quote_from_bytes(b"/dav/%b/%b" % (self.bucket.encode(), self.path)).rstrip("/")


def place_of(files: Tree, key: bytes) -> bytes:
    """See `Lock.place`."""
    return (b"%b/%b" % (files.bucket.id.hex().encode(), key)).removesuffix(b"/") + b"/"


@dataclass(slots=True)
class SeenBody:
    """A PUT's body. After a login challenge, some clients send only what is left of it."""

    origin: int = 0  # a hash of the client and the path
    until_s: float = 0
    size: int = 0
    start: bytes = b""

    def add(self, data: bytes) -> None:
        self.size += len(data)
        self.start += data[: 256 - len(self.start)]


class FailedUpload(NamedTuple):
    key_id: str
    bucket: bytes
    path: bytes
    at_s: float


class DavRequest:
    def __init__(
        self, node: AttachedNode, locks: Locks, http: HttpExchange, key: AccessKey, by: Principal
    ) -> None:
        self.node, self.locks, self.http, self.key, self.principal = node, locks, http, key, by
        self.header = joined(http.headers)
        self.target = Target.parse(http.target)
        self.challenged: list[SeenBody] = []
        self.failed = deque[FailedUpload]()
        self.held: set[Lock] = set()
        """The locks that the request has shown to be its own."""

    @property
    def now_s(self) -> float:
        return self.node.s3.clock.monotonic_us() / 1e6

    def close(self) -> None:
        for lock in self.held:
            lock.requests, lock.used_s = lock.requests - 1, self.now_s

    def failed_beside(self, name: Name) -> list[FailedUpload]:
        """Return this key's uploads into the same folder that have failed in the last minute."""
        own = self.key.id, name.files.bucket.id, parent_of(name.path)
        recent = (each for each in self.failed if self.now_s - each.at_s < 60)
        return [each for each in recent if (*each[:2], parent_of(each.path)) == own]

    def depth(self, *allowed: str) -> str:
        depth = (self.header("depth") or "infinity").strip().lower()
        if depth not in (*allowed, "infinity"):
            raise DavError(400, "This request can't have this Depth.")
        return depth

    async def document(self, root: str) -> Element | None:
        """Return the XML body, or None if there is no body."""
        http = self.http
        body = RequestBody(http.payload, DeclaredBody(None), None, http.send_continue)
        with closing(body):
            text = await body.read_all(DOCUMENT_BYTES_MAX)
        try:
            return parse(text, DAV + root, namespaces=True) if text.strip() else None
        except MalformedXml as error:
            raise DavError(400, f"The body is not a valid {root} document.") from error

    # --- names

    async def files(self, bucket: str) -> Tree:
        store = self.node.s3
        if bucket.startswith("."):  # Desktops look for many such names. No bucket has one.
            raise NoSuchBucket
        return Tree(store, self.principal, await store.catalog.find(bucket, self.key.id))

    async def locate(self, target: Target) -> Name:
        files = await self.files(target.bucket)
        return await files.locate(target.path, composes=is_finder(self.http.headers))

    async def changeable(self, target: Target) -> Name:
        """Like `locate`, for a request that changes the name."""
        if not target.path:
            raise DavError(403, _TOP)
        return await self.locate(target)

    async def require_parent(self, name: Name, *, as_folder: bool = False) -> None:
        """Refuse a new name that is too long, or whose folder does not exist."""
        if not name.exists:
            if len(name.path) + as_folder > KEY_BYTES_MAX:
                raise KeyTooLong
            if await name.files.has_folder(parent_of(name.path)) is False:
                raise DavError(409, "The folder for this name does not exist.")

    # --- conditions and locks

    @cached_property
    def _lists(self) -> list[StateList]:
        return parse_if(" ".join(self.http.headers.getall("If", ())))

    @cached_property
    def tokens(self) -> set[str]:
        """Office may send its token in Lock-Token instead of If."""
        found = {test.value for each in self._lists for test in each.tests if not test.is_etag}
        return found | {(self.header("lock-token") or "").strip("<> ")}

    def dated(self, version: ObjectVersion) -> ObjectVersion:
        """For If-Unmodified-Since, an upload is a change unless the client knows its date."""
        date_ms = file_date_ms(version.headers, version.mtime_ms)
        is_known = parse_http_date(self.header("if-unmodified-since")) in (None, date_ms // 1000)
        return version._replace(mtime_ms=date_ms if is_known else max(date_ms, version.mtime_ms))

    def condition(self, name: Name) -> WriteCondition | None:
        """Return what the store must check again when it commits a change of this file."""
        found = write_condition(self.header) or WriteCondition()
        if not _MAY_MATCH(found.if_none_match or ""):  # Joplin invents one for each request.
            found = replace(found, if_none_match=None)
        has_etag = any(test.is_etag for each in self._lists for test in each.tests)
        if name.version and not found.if_match and (has_etag or self.header("if-unmodified-since")):
            found = replace(found, if_match=name.version.etag_text)
        return None if found == WriteCondition() else found

    async def check_conditions(self, name: Name, *others: Name) -> None:
        """Raise PreconditionFailed unless the conditions of a change hold, and find `held`."""
        for each in (name, *others):
            self._take_locks(each)
        if (asked := read_condition(self.header)) is not None:
            if name.version is not None:
                asked = replace(asked, if_modified_since=None)
                holds = asked.outcome(self.dated(name.version))[0] is ConditionOutcome.PROCEED
            elif name.is_folder:
                holds = asked.if_match in (None, ANY) and asked.if_none_match != ANY
            else:
                holds = asked.if_match is None
            if not holds:
                raise PreconditionFailed
        for one in self._lists:
            if await self._holds(one, [name, *others]):
                return
        if self._lists:
            raise PreconditionFailed

    async def _holds(self, asked: StateList, names: list[Name]) -> bool:
        if asked.url is not None and (target := Target.parse(asked.url)) != self.target:
            try:
                self._take_locks(other := await self.locate(target))
            except NoSuchBucket:
                return False
            names = [other]
        version = names[0].version
        tokens = {lock.token for each in names for lock in self.locks_on(each, removes=True)}
        return all(
            (bool(version and etag_matches(value, version)) if is_etag else value in tokens)
            != is_negated
            for value, is_etag, is_negated in asked.tests
        )

    def locks_on(self, name: Name, *, removes: bool = False) -> set[Lock]:
        """Return the locks that protect a name. Adding or removing it changes its folder too."""
        place, now_s = place_of(name.files, name.path), self.now_s
        found = self.locks.covering(place, now_s, below=removes and name.is_folder)
        if removes or not name.exists:
            found += self.locks.covering(parent_of(place), now_s)
        return set(found)

    def _take_locks(self, name: Name) -> None:
        """A lock that the node has lost holds again, if its place is free and may be written."""
        locks, place = self.locks, place_of(name.files, name.path)
        for token in self.tokens:
            if (lock := signed_lock(token, place, self.key)) and locks.may_return(lock, self.now_s):
                key = name.key if lock.place == place else lock.place.partition(b"/")[2]
                if name.files.rights.may(PUT_OBJECT, key):
                    locks.add(lock, self.now_s)
        # Office leaves out its token when it sets a date.
        needs_none = self.http.method == "PROPPATCH" and is_microsoft(self.http.headers)
        for lock in self.locks_on(name, removes=True) - self.held:
            if lock.key.id == self.key.id and (needs_none or lock.token in self.tokens):
                lock.requests += 1
                self.held.add(lock)

    def require_unlocked(self, name: Name, *, removes: bool = False) -> None:
        """Of the shared locks on one place, any is enough. Call `check_conditions` first."""
        locks, own = self.locks_on(name, removes=removes), {lock.place for lock in self.held}
        if any(lock.place not in own for lock in locks):
            raise DavError(423, "Another program has locked this file or folder.")
