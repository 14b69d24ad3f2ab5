"""Sorts, searches and measures a folder, one range of keys at a time, for the browser to merge."""

from __future__ import annotations

from base64 import b64decode, urlsafe_b64encode
from typing import Any, Final

from aiohttp import web

from garage_lite.core.model.ordering import SORTS, Order, Search
from garage_lite.core.store.files.listing import START
from garage_lite.core.store.files.search import ENTRIES_MAX, Ranked, View
from garage_lite.core.store.listing.pages import ListMarker
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.console.objects.request import (
    folder_from,
    hides_system,
    object_handler,
    requested_files,
)
from garage_lite.web.console.objects.thumbnails import photo_json
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.s3.documents.listing import decode_token, encode_token

SCREEN_ENTRIES: Final = 200
_IN_INDEX: Final = "."
"""Begins the token of a position in the file index."""


async def list_sorted(ctx: RequestContext) -> web.StreamResponse:
    """Return the first entries of one range of keys of `folder`.

    `sort` is one of SORTS, `descending` reverses it, and `search` filters by name. `from` is the
    `next` token of the previous response. `afterRank` and `afterName` (relative to the folder) skip
    the entries up to that one. With `screen`, SCREEN_ENTRIES are enough. `asIs` keeps a bucket
    without a file index from getting one.
    """
    files, query = await requested_files(ctx), ctx.request.query
    folder = folder_from(query.get("folder", ""))
    order = Order(query.get("sort", "name"), bool(query.get("descending")))
    if order.sort not in SORTS:
        raise bad_request(f"`sort` must be one of {', '.join(SORTS)}")
    try:
        after = (
            bytes.fromhex(query.get("afterRank", "")),
            folder + query.get("afterName", "").encode(),
        )
    except ValueError as error:
        raise bad_request("`afterRank` and `afterName` must be those of an entry") from error
    limit = SCREEN_ENTRIES if query.get("screen") else ENTRIES_MAX
    view = View(folder, order, Search(query.get("search", "")), after, limit, hides_system(ctx))
    result = await files.search(view, _position(query.get("from")), build=not query.get("asIs"))
    converts = ctx.node.s3.converter() is not None
    return as_json(
        {
            "entries": [_as_json(each) | photo_json(each, converts) for each in result.entries],
            "limit": result.limit,
            "found": result.found,
            "read": result.read,
            "next": _token(result.next),
            "restarted": result.has_restarted,
        }
        | ({"hasHidden": True} if result.has_hidden else {})
    )


def _token(position: ListMarker | bytes | None) -> str | None:
    if isinstance(position, bytes):
        return _IN_INDEX + urlsafe_b64encode(position).decode()
    return position and encode_token(position)


def _position(token: str | None) -> ListMarker | bytes:
    if not token or not token.startswith(_IN_INDEX):
        return decode_token(token) if token else START
    try:
        return b64decode(token.removeprefix(_IN_INDEX), b"-_", validate=True)
    except ValueError as error:
        raise bad_request("`from` must be the `next` of the previous response") from error


async def get_size(ctx: RequestContext) -> web.StreamResponse:
    """Return the number and size of the files below `folder`.

    Unless the response `isWhole`, it has a part, and `from` is the `next` of the previous one.
    """
    files, query = await requested_files(ctx), ctx.request.query
    start = decode_token(query["from"]) if query.get("from") else START
    found = await files.measure(folder_from(query.get("folder", "")), start)
    return as_json(
        {
            "files": found.files,
            "size": found.size,
            "deletedBytes": found.usage and found.usage.deleted_bytes,
            "oldBytes": found.usage and found.usage.old_bytes,
            "isWhole": found.is_whole,
            "isExact": found.is_exact,
            "next": _token(found.next),
        }
    )


def _as_json(entry: Ranked) -> dict[str, Any]:
    return {
        "key": entry.key.decode("utf-8", "replace"),
        "size": entry.size,
        "modified": entry.mtime_ms,
        "rank": entry.rank.hex(),
    }


ROUTES: Final = (
    Route("GET", "/api/objects/{bucket}/sorted", object_handler(list_sorted), AccessLevel.MEMBER),
    Route("GET", "/api/objects/{bucket}/size", object_handler(get_size), AccessLevel.MEMBER),
)
