"""Issues, renews and ends locks. Without them, Finder and Office open a drive read-only.

A lock on a free name creates an empty file, its *placeholder*. In the consistent mode, that write
is conditional, and so replaces no file that arrives at the same moment.
"""

from __future__ import annotations

import math
import re
from typing import Final

from garage_lite.core.errors import AccessDenied, PreconditionFailed
from garage_lite.core.store.files.tree import EmptyBody, Name
from garage_lite.web.console.dav.content import type_headers
from garage_lite.web.console.dav.errors import DavError
from garage_lite.web.console.dav.locks import LOCK_SECONDS_MAX, Lock, signed_lock
from garage_lite.web.console.dav.request import DAV, XML_TYPE, DavRequest, full_path_of, is_finder
from garage_lite.web.console.dav.target import Target
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.xml import DECLARATION, Element, escape

_OWNER_CHARS_MAX: Final = 200
_TIMEOUT: Final = re.compile(r"second-0*(?P<seconds>[1-9][0-9]{0,9})", re.I)
_WRITE: Final = "<D:locktype><D:write/></D:locktype>"
SUPPORTED_LOCKS: Final = "".join(
    f"<D:lockentry><D:lockscope><D:{scope}/></D:lockscope>{_WRITE}</D:lockentry>"
    for scope in ("exclusive", "shared")
)


def lock_xml(request: DavRequest, bucket: str, lock: Lock) -> str:
    """Return the `activelock` element that describes a lock to this request's client."""
    scope = "shared" if lock.is_shared else "exclusive"
    depth = "infinity" if lock.is_deep else "0"
    token = ""
    # Only its holder sees a token, which could otherwise be used to guess a weak secret.
    if lock.key.id == request.key.id:
        token = f"<D:locktoken><D:href>{lock.token}</D:href></D:locktoken>"
    root = Target(bucket, lock.path).href
    return (
        f"<D:activelock>{_WRITE}"
        f"<D:lockscope><D:{scope}/></D:lockscope>"
        f"<D:depth>{depth}</D:depth>{lock.owner.decode()}"
        f"<D:timeout>Second-{math.ceil(lock.seconds_left(request.now_s))}</D:timeout>"
        f"{token}<D:lockroot><D:href>{root}</D:href></D:lockroot></D:activelock>"
    )


def _owner_xml(lockinfo: Element) -> bytes:
    """Return the `owner` element of a request, shortened and without unknown markup."""
    owner = lockinfo.child(DAV + "owner")
    if owner is None:
        return b""
    href = owner.value(DAV + "href")
    if href:
        content = f"<D:href>{escape(href[:_OWNER_CHARS_MAX])}</D:href>"
    else:
        content = escape(owner.text[:_OWNER_CHARS_MAX])
    return f"<D:owner>{content}</D:owner>".encode()


def _requested_lock(request: DavRequest, name: Name, lockinfo: Element) -> Lock:
    """Return the lock that a request asks for, with its token. It is not yet in force."""
    scope = lockinfo.child(DAV + "lockscope")
    lock = Lock(
        full_path_of(name.files, name.path),
        request.key,
        is_deep=request.require_depth("0", "infinity") == "infinity",
        is_shared=scope is not None and scope.child(DAV + "shared") is not None,
        owner=_owner_xml(lockinfo),
    )
    request.locks.sign(lock)
    return lock


def _timeout_seconds(header: str | None) -> int:
    """Return the time that a Timeout header asks for, but at most `LOCK_SECONDS_MAX`."""
    match = _TIMEOUT.match(header or "")
    if match is None:
        return LOCK_SECONDS_MAX
    return min(int(match["seconds"]), LOCK_SECONDS_MAX)


def _hand_over(request: DavRequest, lock: Lock, status: int = 200) -> HttpResponse:
    """Start a lock's timeout, and return the response that gives the client its token."""
    lock.seconds = _timeout_seconds(request.header("timeout"))
    lock.used_s = request.now_s
    active_lock = lock_xml(request, request.target.bucket, lock)
    discovery = f"<D:lockdiscovery>{active_lock}</D:lockdiscovery>"
    body = f'{DECLARATION}<D:prop xmlns:D="DAV:">{discovery}</D:prop>'.encode()
    return HttpResponse(status, [XML_TYPE, ("Lock-Token", f"<{lock.token}>")], body)


async def lock(request: DavRequest) -> HttpResponse:
    """Handle a LOCK. A request without a body renews a lock.

    Only a key that may write the name gets a lock that binds others.
    """
    lockinfo = await request.document("lockinfo")
    name = await request.changeable(request.target)
    try:
        await name.files.require_write(name.key)
    except AccessDenied:
        is_explorer = "MiniRedir" in (request.header("user-agent") or "")
        if not (is_explorer and name.exists):
            raise
        # Explorer hangs if it can't lock a file that it reads. So it gets the token of a lock that
        # is not added to the table, and binds nobody.
        return _hand_over(request, _requested_lock(request, name, lockinfo or Element("")))
    await request.check_conditions(name)
    if lockinfo is None:
        return _renew_lock(request, name)
    return await _create_lock(request, name, lockinfo)


def _renew_lock(request: DavRequest, name: Name) -> HttpResponse:
    """Restart the timeout of a lock that the request holds on this name."""
    held = request.held_locks & request.locks_on(name)
    if not held:
        raise PreconditionFailed("This lock has ended.")
    return _hand_over(request, held.pop())


async def _create_lock(request: DavRequest, name: Name, lockinfo: Element) -> HttpResponse:
    """Lock a name unless another lock is in the way. A free name gets a placeholder."""
    await request.require_parent(name)
    if not name.exists:  # The placeholder changes its folder, which may be locked.
        request.require_unlocked(name)
    new_lock = _requested_lock(request, name, lockinfo)
    if not request.locks.is_free_for(new_lock, request.now_s, is_folder=name.is_folder):
        raise DavError(423, "Another program has locked this file or folder.")
    request.locks.add(new_lock, request.now_s)
    if name.exists:
        return _hand_over(request, new_lock)

    try:
        version = await name.files.write(name.path, EmptyBody(), type_headers(name), replaces=())
    except PreconditionFailed:  # A file has just arrived by another way, and is now locked.
        return _hand_over(request, new_lock)
    except BaseException:
        request.locks.remove(new_lock)
        raise
    new_lock.placeholder = version.id
    return _hand_over(request, new_lock, 201)


async def unlock(request: DavRequest) -> HttpResponse:
    """Handle an UNLOCK, whose token must have been issued to this access key for this name.

    A lock that has ended already is no error, so that a client can finish its save.
    """
    token = request.lock_token
    if not token:
        raise DavError(400, "The header Lock-Token is missing.")
    name = await request.changeable(request.target)
    if signed_lock(token, full_path_of(name.files, name.path), request.key) is None:
        status = 412 if is_finder(request.http.headers) else 409  # To Finder, 409 means "no file".
        raise DavError(status, "This key has no such lock on this file or folder.")
    for each in request.locks_on(name):
        if each.token == token:
            request.locks.end(each)
    return HttpResponse(204)
