"""Lists and finds folders, and deletes objects."""

from __future__ import annotations

from typing import Any, Final

from aiohttp import web

from garage_lite.core.errors import CallerError
from garage_lite.core.store.files.listing import START
from garage_lite.core.store.listing.pages import ListEntry
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.console.objects.request import (
    key_from,
    object_handler,
    requested_files,
)
from garage_lite.web.console.objects.thumbnails import photo_json
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.s3.documents.listing import decode_token, encode_token, etag_text
from garage_lite.web.s3.protocol.errors import as_s3_error

FIND_PATHS_MAX: Final = 100
DELETE_KEYS_MAX: Final = 1000
"""Maximum number of keys deleted per request. The browser repeats the request until nothing is
left, and shows the progress."""


async def list_folder(ctx: RequestContext) -> web.StreamResponse:
    """List the objects and folders directly below a prefix, in key order.

    `prefix` is a folder, optionally followed by the start of a name. `after` is the `next` token of
    the previous page.
    """
    files, query = await requested_files(ctx), ctx.request.query
    start = decode_token(query["after"]) if query.get("after") else START
    page = await files.list_folder(query.get("prefix", "").encode("utf-8", "replace"), start)
    converts = ctx.node.s3.converter() is not None
    return as_json(
        {
            "folders": [prefix.decode("utf-8", "replace") for prefix in page.prefixes],
            "objects": [_object_json(each) | photo_json(each, converts) for each in page.entries],
            "next": encode_token(page.next) if page.next else None,
        }
    )


async def find_folders(ctx: RequestContext) -> web.StreamResponse:
    """Return the folder that each of the JSON `paths` below the folder `parent` means, and whether
    it `exists`. With `typed`, stray spaces and slashes are dropped from new names too."""
    files, fields = await requested_files(ctx), await ctx.json()
    paths, parent = fields.get("paths"), fields.get("parent")
    if not isinstance(paths, list) or len(paths) > FIND_PATHS_MAX:
        raise bad_request(f"`paths` must be a list of at most {FIND_PATHS_MAX}")
    if (parent := key_from(parent).decode() if parent else "") and not parent.endswith("/"):
        raise bad_request("a folder name must end with a slash")
    names = files.folder_names()
    find = names.typed if fields.get("typed") else names.uploaded
    found = [await find(parent, key_from(path or "/").decode()) for path in paths]
    return as_json({"folders": [{"folder": each.folder, "exists": not each.new} for each in found]})


def _object_json(entry: ListEntry) -> dict[str, Any]:
    return {
        "key": entry.key.decode("utf-8", "replace"),
        "size": entry.size,
        "modified": entry.mtime_ms,
        "etag": etag_text(entry.etag, entry.parts),
    }


async def delete(ctx: RequestContext) -> web.StreamResponse:
    """Delete the objects in the JSON `keys`, and the first batch of objects below `folder`.

    The response has the number deleted, the reason for each failure, and whether the folder holds
    `more`.
    """
    files, fields = await requested_files(ctx), await ctx.json()
    names, folder = fields.get("keys", []), fields.get("folder")
    if not isinstance(names, list) or len(names) > DELETE_KEYS_MAX:
        raise bad_request(f"`keys` must be a list of at most {DELETE_KEYS_MAX}")
    keys, more = [key_from(name) for name in names], False
    if folder is not None:
        prefix = key_from(folder)
        if not prefix.endswith(b"/"):
            raise bad_request("a folder name must end with a slash")
        page = await files.list_below(prefix, b"", DELETE_KEYS_MAX - len(keys))
        keys += [entry.key for entry in page.entries]
        more = page.next is not None
    results = await files.delete(keys)
    failed = [
        {"key": key.decode("utf-8", "replace"), "message": as_s3_error(result).message}
        for key, result in zip(keys, results, strict=True)
        if isinstance(result, CallerError)
    ]
    return as_json({"deleted": len(keys) - len(failed), "failed": failed, "more": more})


ROUTES: Final = (
    Route("GET", "/api/objects/{bucket}", object_handler(list_folder), AccessLevel.MEMBER),
    Route(
        "POST",
        "/api/objects/{bucket}/folders/find",
        object_handler(find_folders),
        AccessLevel.MEMBER,
    ),
    Route("POST", "/api/objects/{bucket}/delete", object_handler(delete), AccessLevel.MEMBER),
)
