"""Grants, renews and ends locks. Without them, Finder and Office open a drive read-only."""

from __future__ import annotations

import math
import re
from contextlib import suppress
from typing import Final

from garage_lite.core.errors import AccessDenied, PreconditionFailed
from garage_lite.core.store.files.tree import EmptyBody, Name
from garage_lite.web.console.dav.content import type_headers
from garage_lite.web.console.dav.errors import DavError
from garage_lite.web.console.dav.locks import LOCK_SECONDS_MAX, Lock, signed_lock
from garage_lite.web.console.dav.request import (
    DAV,
    XML_TYPE,
    DavRequest,
    Target,
    is_finder,
    place_of,
)
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.xml import DECLARATION, Element, escape

_OWNER_CHARS_MAX: Final = 200
_WRITE: Final = "<D:locktype><D:write/></D:locktype>"
SUPPORTED_LOCKS: Final = "".join(
    f"<D:lockentry><D:lockscope><D:{scope}/></D:lockscope>{_WRITE}</D:lockentry>"
    for scope in ("exclusive", "shared")
)


def lock_xml(request: DavRequest, bucket: str, lock: Lock) -> str:
    """Only its holder sees a token, which could otherwise be used to guess a weak secret."""
    root = Target(bucket, lock.place.partition(b"/")[2]).href
    token = f"<D:locktoken><D:href>{lock.token}</D:href></D:locktoken>"
    return (
        f"<D:activelock>{_WRITE}"
        f"<D:lockscope><D:{'shared' if lock.is_shared else 'exclusive'}/></D:lockscope>"
        f"<D:depth>{'infinity' if lock.is_deep else 0}</D:depth>{lock.owner.decode()}"
        f"<D:timeout>Second-{math.ceil(lock.seconds_left(request.now_s))}</D:timeout>"
        f"{token if lock.key.id == request.key.id else ''}"
        f"<D:lockroot><D:href>{root}</D:href></D:lockroot></D:activelock>"
    )


def _asked_lock(request: DavRequest, name: Name, info: Element | None) -> Lock:
    scope, owner = (info and info.child(DAV + each) for each in ("lockscope", "owner"))
    is_shared = bool(scope and scope.child(DAV + "shared"))
    lock = Lock(place_of(name.files, name.path), request.key, request.depth("0") != "0", is_shared)
    if owner is not None:
        href = owner.value(DAV + "href")
        text = escape((href or owner.text)[:_OWNER_CHARS_MAX])
        lock.owner = f"<D:owner>{f'<D:href>{text}</D:href>' if href else text}</D:owner>".encode()
    request.locks.sign(lock)
    return lock


def _granted(request: DavRequest, lock: Lock, status: int = 200) -> HttpResponse:
    asked = re.match(r"second-0*([1-9][0-9]{0,9})", request.header("timeout") or "", re.I)
    lock.seconds = min(int(asked[1]), LOCK_SECONDS_MAX) if asked else LOCK_SECONDS_MAX
    lock.used_s = request.now_s
    found = f"<D:lockdiscovery>{lock_xml(request, request.target.bucket, lock)}</D:lockdiscovery>"
    body = f'{DECLARATION}<D:prop xmlns:D="DAV:">{found}</D:prop>'.encode()
    return HttpResponse(status, [XML_TYPE, ("Lock-Token", f"<{lock.token}>")], body)


async def lock(request: DavRequest) -> HttpResponse:
    """A request without a body renews a lock. One for a free name creates an empty file."""
    info, name = await request.document("lockinfo"), await request.changeable(request.target)
    try:
        await name.files.require_write(name.key)
    except AccessDenied:
        if not name.exists or "MiniRedir" not in (request.header("user-agent") or ""):
            raise
        # Explorer hangs if it can't lock a file that it reads. This lock binds nobody.
        return _granted(request, _asked_lock(request, name, info))
    await request.check_conditions(name)
    if info is None:
        if not (own := request.held & request.locks_on(name)):
            raise PreconditionFailed("This lock has ended.")
        return _granted(request, own.pop())
    await request.require_parent(name)
    if not name.exists:
        request.require_unlocked(name)
    new = _asked_lock(request, name, info)
    if not request.locks.is_free_for(new, request.now_s, is_folder=name.is_folder):
        raise DavError(423, "Another program has locked this file or folder.")
    request.locks.add(new, request.now_s)
    try:
        if not name.exists:
            with suppress(PreconditionFailed):  # The file has just arrived by another way.
                empty = name.path, EmptyBody(), type_headers(name)
                new.placeholder = (await name.files.write(*empty, replaces=())).id
                return _granted(request, new, 201)
    except BaseException:
        request.locks.remove(new)
        raise
    return _granted(request, new)


async def unlock(request: DavRequest) -> HttpResponse:
    """A lock that has ended already is no error, so that a client can finish its save."""
    if not (token := (request.header("lock-token") or "").strip("<> ")):
        raise DavError(400, "The header Lock-Token is missing.")
    name = await request.changeable(request.target)
    if signed_lock(token, place_of(name.files, name.path), request.key) is None:
        status = 412 if is_finder(request.http.headers) else 409
        raise DavError(status, "This key has no such lock on this file or folder.")
    for each in request.locks_on(name):
        if each.token == token:
            request.locks.end(each)
    return HttpResponse(204)
