"""Explains a write that was refused because of its place, and names the address for apps.

Apps show little more than the body of a refusal. Only its message changes here, and never its
status. The message repeats no name from the request, and names only a folder that the key can use.
It gives the path without the host, which a proxy may have changed.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import AccessDenied, KeyTooLong, NoSuchBucket
from garage_lite.core.model.access.actions import PUT_OBJECT
from garage_lite.core.store.files.tree import Tree
from garage_lite.web.console.dav.errors import DavError, TopOfDrive, with_message
from garage_lite.web.console.dav.request import DavRequest
from garage_lite.web.console.dav.target import Target
from garage_lite.web.console.state.app_folder import AppFolder, app_folder

REFUSALS_OF_PLACE: Final = (TopOfDrive, NoSuchBucket, AccessDenied)
"""The errors that `explained` may give another message."""

_AT_TOP: Final = "Files and folders can't be added at the top of this drive, only in its folders."
_NOT_WRITABLE: Final = "This login can't save files in this folder."


async def explained(error: Exception, request: DavRequest) -> DavError | None:
    """Return a refusal with a message that helps to set up an app, or None if none applies."""
    written = _written_target(request)
    if written is None:
        return None
    files = _files_of(request, written.bucket)
    folder = await app_folder(request.node.s3, request.key)
    if files is None or not written.path:
        return with_message(error, _AT_TOP if folder is None else _with_advice(_AT_TOP, folder))
    if folder is None or _is_inside(folder, files, written):
        return None  # No other address would help.
    if _may_write(files, written):
        return None  # The reason is another one, such as the source of a move.
    return with_message(error, _with_advice(_NOT_WRITABLE, folder))


def _with_advice(reason: str, folder: AppFolder) -> str:
    return f"{reason} If you are setting up an app, its address must end with {folder.url_path}"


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
    except DavError, KeyTooLong:  # The source was refused before this header was read.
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
