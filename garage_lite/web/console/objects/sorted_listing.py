"""Lists a sorted or searched folder, one stretch at a time. The browser merges the stretches."""

from __future__ import annotations

from typing import Any, Final

from aiohttp import web

from garage_lite.core.store.files.listing import START
from garage_lite.core.store.files.ordering import SORTS, Order, Search
from garage_lite.core.store.files.search import ENTRIES_MAX, Ranked, View
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.console.objects.request import (
    folder_from,
    object_handler,
    requested_files,
)
from garage_lite.web.console.objects.thumbnails import thumbnail_json
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.s3.documents.listing import decode_token, encode_token


async def list_sorted(ctx: RequestContext) -> web.StreamResponse:
    """Return the first entries of one stretch of `folder`.

    `sort` is one of SORTS, `descending` reverses it, and `search` filters by name. `from` is the
    `next` token of the previous stretch. `afterRank` and `afterName` (relative to the folder) skip
    the entries up to that one.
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
    start = decode_token(query["from"]) if query.get("from") else START
    view = View(folder, order, Search(query.get("search", "")), after)
    stretch = await files.search(view, start)
    return as_json(
        {
            "entries": [_as_json(entry) for entry in stretch.entries],
            "limit": ENTRIES_MAX,
            "found": stretch.found,
            "read": stretch.read,
            "next": encode_token(stretch.next) if stretch.next else None,
        }
    )


def _as_json(entry: Ranked) -> dict[str, Any]:
    return {
        "key": entry.key.decode("utf-8", "replace"),
        "size": entry.size,
        "modified": entry.mtime_ms,
        "rank": entry.rank.hex(),
        "content": entry.content.hex(),
        "thumbnail": thumbnail_json(entry.thumbnail),
    }


ROUTES: Final = (
    Route("GET", "/api/objects/{bucket}/sorted", object_handler(list_sorted), AccessLevel.MEMBER),
)
