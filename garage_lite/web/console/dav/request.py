"""One request of a drive that has logged in: its names, its body, its conditions and its locks."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import closing
from functools import cached_property
from typing import Final

from garage_lite.core.errors import KeyTooLong, NoSuchBucket, PreconditionFailed
from garage_lite.core.limits import KEY_BYTES_MAX, KIB
from garage_lite.core.model.access.actions import PUT_OBJECT
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.store.files.principal import Principal
from garage_lite.core.store.files.selection import parent_of
from garage_lite.core.store.files.tree import Name, Tree
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.web.console.dav.challenged_uploads import ChallengedUpload
from garage_lite.web.console.dav.conditions import (
    allows_change,
    condition_at_commit,
    stated_condition,
)
from garage_lite.web.console.dav.errors import DavError, TopOfDrive
from garage_lite.web.console.dav.failed_uploads import FailedUploads
from garage_lite.web.console.dav.if_header import StateList, StateTest, parse_if
from garage_lite.web.console.dav.locks import Lock, Locks, signed_lock
from garage_lite.web.console.dav.target import Target
from garage_lite.web.console.state.context import AttachedNode
from garage_lite.web.http.origin import joined
from garage_lite.web.http.request import HttpExchange
from garage_lite.web.s3.body.integrity import DeclaredBody
from garage_lite.web.s3.body.stream import RequestBody
from garage_lite.web.s3.protocol.xml import Element, MalformedXml, parse

DOCUMENT_BYTES_MAX: Final = 64 * KIB
DAV: Final = "DAV: "
"""The start of the parsed names in WebDAV's namespace."""
XML_TYPE: Final = ("Content-Type", "application/xml; charset=utf-8")


def is_finder(headers: Mapping[str, str]) -> bool:
    return headers.get("User-Agent", "").startswith(("WebDAVFS", "WebDAVLib"))


def is_microsoft(headers: Mapping[str, str]) -> bool:
    return headers.get("User-Agent", "").startswith(("Microsoft", "DavClnt"))


def full_path_of(files: Tree, key: bytes) -> bytes:
    """Return a key's *full path*: its bucket's id in hex and its path, each with a final slash.

    One full path begins with another exactly if it is the same or lies inside it.
    """
    full_path = b"%b/%b" % (files.bucket.id.hex().encode(), key)
    return full_path.removesuffix(b"/") + b"/"


class DavRequest:
    """The argument of each method's handler. It must be closed."""

    def __init__(
        self,
        node: AttachedNode,
        locks: Locks,
        http: HttpExchange,
        key: AccessKey,
        principal: Principal,
    ) -> None:
        self.node = node
        self.locks = locks
        self.http = http
        self.key = key
        self.principal = principal
        self.header = joined(http.headers)
        self.target = Target.parse(http.target)
        self.challenged_uploads: list[ChallengedUpload] = []
        """This client's earlier uploads of this path that got a login challenge."""
        self.failed_uploads = FailedUploads()
        self.held_locks: set[Lock] = set()
        """The locks that `check_conditions` has found to belong to this request."""

    @property
    def now_s(self) -> float:
        return self.node.s3.clock.monotonic_us() / 1e6

    def close(self) -> None:
        """Stop using the held locks, whose timeouts then begin again."""
        for lock in self.held_locks:
            lock.requests -= 1
            lock.used_s = self.now_s

    def require_depth(self, *allowed: str) -> str:
        """Return the Depth header, which is "infinity" by default. It must be an allowed one."""
        depth = (self.header("depth") or "infinity").strip().lower()
        if depth not in allowed:
            raise DavError(400, "This request can't have this Depth.")
        return depth

    async def document(self, root: str) -> Element | None:
        """Return the XML body, or None if there is no body."""
        http = self.http
        body = RequestBody(http.payload, DeclaredBody(None), None, http.send_continue)
        with closing(body):
            text = await body.read_all(DOCUMENT_BYTES_MAX)
        if not text.strip():
            return None
        try:
            return parse(text, DAV + root, namespaces=True)
        except MalformedXml as error:
            raise DavError(400, f"The body is not a valid {root} document.") from error

    # --- names

    async def files(self, bucket: str) -> Tree:
        """Return the principal's view of the bucket with this name. Raises NoSuchBucket."""
        store = self.node.s3
        if bucket.startswith("."):  # Desktops look for many such names. No bucket has one.
            raise NoSuchBucket
        return Tree(store, self.principal, await store.catalog.find(bucket, self.key.id))

    async def locate(self, target: Target) -> Name:
        """Return the file, folder or free name at a URL. Raises NoSuchBucket or AccessDenied."""
        files = await self.files(target.bucket)
        # Finder sends accents decomposed. Its new names are stored composed, like those of others.
        return await files.locate(target.path, composes=is_finder(self.http.headers))

    async def changeable(self, target: Target) -> Name:
        """Locate a name that is to be changed. Refuse a whole bucket, and the top of the drive."""
        if not target.path:
            raise TopOfDrive
        return await self.locate(target)

    async def require_parent(self, name: Name, *, as_folder: bool = False) -> None:
        """Refuse a new name that is too long, or whose folder is known not to exist."""
        if name.exists:
            return
        key = name.path + b"/" if as_folder else name.path
        if len(key) > KEY_BYTES_MAX:
            raise KeyTooLong
        # A principal that may write but not list gets None, and is not told what exists.
        if await name.files.has_folder(parent_of(name.path)) is False:
            raise DavError(409, "The folder for this name does not exist.")

    # --- conditions

    @cached_property
    def _if_lists(self) -> list[StateList]:
        return parse_if(" ".join(self.http.headers.getall("If", ())))

    @property
    def _if_tests(self) -> list[StateTest]:
        return [test for state_list in self._if_lists for test in state_list.tests]

    @property
    def tests_etag(self) -> bool:
        """Whether the If header tests the ETag of any resource."""
        return any(test.is_etag for test in self._if_tests)

    def condition(self, name: Name) -> WriteCondition | None:
        """Return what the store must check again when it commits a change of this file."""
        stated = stated_condition(self.header)
        has_other_tests = self.tests_etag or bool(self.header("if-unmodified-since"))
        return condition_at_commit(stated, name.version, has_other_tests=has_other_tests)

    async def check_conditions(self, name: Name, destination: Name | None = None) -> None:
        """Raise PreconditionFailed unless the conditions of a change hold.

        First, the request's locks on the name and its destination are added to `held_locks`.
        """
        names = [name] if destination is None else [name, destination]
        for each in names:
            self._hold_locks(each)
        if not allows_change(self.header, name):
            raise PreconditionFailed
        if not self._if_lists:
            return
        for state_list in self._if_lists:
            if await self._list_holds(state_list, name, names):
                return
        raise PreconditionFailed

    async def _list_holds(self, state_list: StateList, name: Name, changed: Sequence[Name]) -> bool:
        """Return whether all tests in one list of the If header hold.

        They are about the ETag of `name` and the locks on any name that is `changed`, unless the
        list has the URL of another resource. The request then holds its locks there too.
        """
        tested = self.target if state_list.url is None else Target.parse(state_list.url)
        if tested == self.target:
            version = name.version
            tokens = self._tokens_on(changed)
        else:
            try:
                other = await self.locate(tested)
                self._hold_locks(other)
            except NoSuchBucket:
                return False
            version = other.version
            tokens = self._tokens_on([other])
        return all(test.holds(version, tokens) for test in state_list.tests)

    # --- locks

    @property
    def lock_token(self) -> str:
        """The Lock-Token header without its brackets. It is empty if there is none."""
        return (self.header("lock-token") or "").strip("<> ")

    @cached_property
    def _sent_tokens(self) -> set[str]:
        """The tokens in the If header, and that in Lock-Token, which Office may send instead."""
        tokens = {test.value for test in self._if_tests if not test.is_etag}
        return tokens | {self.lock_token}

    def _tokens_on(self, names: Sequence[Name]) -> set[str]:
        return {lock.token for name in names for lock in self.locks_on(name, deletes=True)}

    def locks_on(self, name: Name, *, deletes: bool = False) -> set[Lock]:
        """Return the locks that protect a name from a write, or from a request that `deletes` it.

        Creating or deleting a name changes its folder too. Deleting a folder changes all inside it.
        """
        full_path = full_path_of(name.files, name.path)
        now_s = self.now_s
        locks = self.locks.covering(full_path, now_s, below=deletes and name.is_folder)
        if deletes or not name.exists:
            locks += self.locks.covering(parent_of(full_path), now_s)
        return set(locks)

    def _hold_locks(self, name: Name) -> None:
        """Add to `held_locks` those locks of this access key on a name whose tokens were sent."""
        self._restore_lost_locks(name)
        # Office leaves out its token when it sets a date.
        needs_no_token = self.http.method == "PROPPATCH" and is_microsoft(self.http.headers)
        for lock in self.locks_on(name, deletes=True) - self.held_locks:
            if lock.key.id != self.key.id:
                continue
            if needs_no_token or lock.token in self._sent_tokens:
                lock.requests += 1
                self.held_locks.add(lock)

    def _restore_lost_locks(self, name: Name) -> None:
        """Put the locks of the sent tokens back in force after a restart or a timeout.

        Nobody may have locked the name since, and the principal must have the right to write it.
        """
        full_path = full_path_of(name.files, name.path)
        for token in self._sent_tokens:
            lock = signed_lock(token, full_path, self.key)
            if lock is None or not self.locks.may_return(lock, self.now_s):
                continue
            is_on_folder_above = lock.full_path != full_path
            locked_key = lock.path if is_on_folder_above else name.key
            if name.files.rights.may(PUT_OBJECT, locked_key):
                self.locks.add(lock, self.now_s)

    def require_unlocked(self, name: Name, *, deletes: bool = False) -> None:
        """Refuse to change a name that another program has locked. Call `check_conditions` first.

        If a name has several shared locks, it is enough to hold one of them.
        """
        held_paths = {lock.full_path for lock in self.held_locks}
        for lock in self.locks_on(name, deletes=deletes):
            if lock.full_path not in held_paths:
                raise DavError(423, "Another program has locked this file or folder.")

    def end_locks(self, name: Name) -> None:
        """End the locks on and inside a name that has been deleted or moved away."""
        for lock in self.locks_on(name, deletes=True):
            if lock.full_path.startswith(full_path_of(name.files, name.path)):
                # During a save, the name gets its new file next, and the client keeps its token.
                self.locks.end(lock, may_return=True)
