"""Explains a write that was refused because of its place, and names the address for apps.

Apps show little more than the body of a refusal. Only its message changes here, and never its
status. The message repeats no name from the request, and names only a folder that the key can use.
"""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import urlsplit

from aiohttp import web

from garage_lite.core.errors import AccessDenied, KeyTooLong, NoSuchBucket
from garage_lite.core.home_network import is_proxied
from garage_lite.core.model.access.actions import PUT_OBJECT
from garage_lite.core.store.files.tree import Tree
from garage_lite.web.console.auth.origin_check import is_ip
from garage_lite.web.console.dav.errors import DavError, TopOfDrive, with_message
from garage_lite.web.console.dav.request import DavRequest
from garage_lite.web.console.dav.target import Target
from garage_lite.web.console.state.app_folder import AppFolder, app_folder
from garage_lite.web.console.state.context import Console
from garage_lite.web.http.origin import Environment

REFUSALS_OF_PLACE: Final = (TopOfDrive, NoSuchBucket, AccessDenied)
"""The errors that `explained` may give another message."""

_AT_TOP: Final = "Files and folders can't be added at the top of this drive, only in its folders."
_NOT_WRITABLE: Final = "This login can't save files in this folder."
_HOST: Final = re.compile(
    r"(?P<name>[a-z0-9._-]{1,253}|\[[0-9a-f:.]{2,45}\])(?P<port>:[0-9]{1,5})?"
)
_HTTP_PORT: Final = 80


async def explained(
    error: Exception, request: DavRequest, console: Console, sent: web.BaseRequest
) -> DavError | None:
    """Return a refusal with a message that helps to set up an app, or None if none applies."""
    written = _written_target(request)
    if written is None:
        return None
    files = _files_of(request, written.bucket)
    is_at_top = files is None or isinstance(error, TopOfDrive)
    if files is not None and not is_at_top and _may_write(files, written):
        return None  # The reason is another one, such as the source of a move.

    folder = await app_folder(request.node.s3, request.key)
    if folder is None:
        return with_message(error, _AT_TOP) if is_at_top else None
    if files is not None and not is_at_top and _is_inside(folder, files, written):
        return None  # The app has the right address already.
    reason = _AT_TOP if is_at_top else _NOT_WRITABLE
    origin = _origin_reached(console, sent, request)
    if origin is None:
        advice = f"If you are setting up an app, its address must end with {folder.url_path}"
    else:
        advice = f"If you are setting up an app, give it this address: {origin}{folder.url_path}"
    return with_message(error, f"{reason} {advice}")


def _written_target(request: DavRequest) -> Target | None:
    """Return the name that a request would write. Return None if it writes none, or if it is a
    move or copy that has failed because its source is a top folder or lies in none."""
    method = request.http.method
    source = request.target
    if method in ("PUT", "MKCOL", "LOCK"):
        return source
    if method not in ("MOVE", "COPY"):
        return None
    if not source.path or _files_of(request, source.bucket) is None:
        return None
    try:
        return Target.parse(request.header("destination") or "")
    except (DavError, KeyTooLong):  # The source was refused before this header was read.
        return None


def _files_of(request: DavRequest, bucket_name: str) -> Tree | None:
    """Return the bucket with this name, if there is one. The handler has asked the peers."""
    store = request.node.s3
    try:
        return Tree(store, request.principal, store.catalog.resolve(bucket_name, request.key.id))
    except NoSuchBucket:
        return None


def _may_write(files: Tree, target: Target) -> bool:
    try:
        return files.rights.may(PUT_OBJECT, target.path)
    except AccessDenied:  # The key or its account has just been disabled.
        return False


def _is_inside(folder: AppFolder, files: Tree, target: Target) -> bool:
    is_same_bucket = files.bucket.id == folder.bucket_id
    return is_same_bucket and (target.path + b"/").startswith(folder.prefix.encode())


def _origin_reached(console: Console, sent: web.BaseRequest, request: DavRequest) -> str | None:
    """Return the scheme, host and port that the client has used, or None if they are in doubt."""
    host = _HOST.fullmatch(sent.headers.get("Host", "").lower())
    if host is None:
        return None
    public_url = console.origin_check.public_url
    # A proxy may drop the port, as nginx's `$host` does.
    if public_url and host[0] in (urlsplit(public_url).netloc, urlsplit(public_url).hostname):
        return public_url
    if is_proxied(sent.headers):
        scheme = _scheme_at_proxy(console, sent, request)
        if scheme is None or _may_be_rewritten(host, sent):
            return None
        return f"{scheme}://{host[0]}"
    if sent.secure:
        return f"https://{host[0]}"
    # A proxy that adds no header shows only in the port. It may have ended the client's TLS.
    own_address = sent.get_extra_info("sockname")
    is_on_http_port = isinstance(own_address, tuple) and own_address[1] == _HTTP_PORT
    return f"http://{host[0]}" if host["port"] or is_on_http_port else None


def _scheme_at_proxy(console: Console, sent: web.BaseRequest, request: DavRequest) -> str | None:
    """Return the scheme that a trusted proxy reports."""
    scheme = (request.header("x-forwarded-proto") or "").rpartition(",")[2].strip().lower()
    if scheme == "https" and console.is_fronted(sent):
        return scheme
    store = request.node.s3
    if scheme == "http" and Environment(store.clock, store.settings.trusted_proxies).trusts(sent):
        return scheme
    return None


def _may_be_rewritten(host: re.Match[str], sent: web.BaseRequest) -> bool:
    """Return whether a proxy may have put the address to which it connects into the Host header."""
    is_address = host["name"] == "localhost" or is_ip(host["name"].strip("[]"))
    return is_address or sent.headers.get("X-Forwarded-Host", host[0]).lower() != host[0]
