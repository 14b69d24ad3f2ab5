"""Stores and sends thumbnails, which a browser or the thumbnail service makes."""

from __future__ import annotations

import re
from contextlib import closing
from functools import partial
from typing import Any, Final

from aiohttp import web

from garage_lite.core.errors import NotImplementedHere
from garage_lite.core.limits import THUMBNAIL_BYTES_MAX
from garage_lite.core.model.objects import Thumbnail
from garage_lite.core.model.thumbnail_images import is_convertible
from garage_lite.core.store.files.search import Ranked
from garage_lite.core.store.listing.pages import ListEntry
from garage_lite.core.store.objects.thumbnails import NO_SERVICE
from garage_lite.web.admin.service import has_left
from garage_lite.web.console.objects.request import (
    object_handler,
    requested_files,
    requested_key,
)
from garage_lite.web.console.objects.uploads import request_body
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.s3.protocol.thumbnails import thumbnail_response

_PATH: Final = "/api/objects/{bucket}/thumbnail"
_NUMBER: Final = re.compile("[0-9]{1,9}").fullmatch


def thumbnail_json(kept: Thumbnail | None) -> dict[str, Any] | None:
    return kept and {"id": kept.data.hex(), "width": kept.width, "height": kept.height}


def photo_json(entry: ListEntry | Ranked, has_service: bool) -> dict[str, Any]:
    """An entry that `converts` gets its pictures from this node."""
    fields = {"content": entry.content.hex(), "thumbnail": thumbnail_json(entry.thumbnail)}
    return fields | {"converts": has_service and is_convertible(entry.key, entry.size)}


async def get_thumbnail(ctx: RequestContext) -> web.StreamResponse:
    """Send the thumbnail `id` of the current version of `key`, or of its `version`. With `content`
    in place of `id`, a missing one is made. A POST then returns its record, or null if not kept."""
    files, key, query = await requested_files(ctx), requested_key(ctx), ctx.request.query
    if id_ := query.get("content", ""):
        if (converter := ctx.node.s3.converter()) is None:
            raise NotImplementedHere(NO_SERVICE)
        left = partial(has_left, ctx.request)
        image, kept = await converter.thumbnail(files, key, id_, left, keep=ctx.offline is None)
        if ctx.request.method == "POST":
            return as_json({"thumbnail": thumbnail_json(kept)})
    else:
        image = await files.thumbnail(key, id_ := query.get("id", ""), query.get("version") or None)
    reply = thumbnail_response(ctx.request.headers.get, id_, image)
    ctx.node.history.console_requests.sent_bytes += len(reply.body)
    return web.Response(status=reply.status, headers=reply.headers, body=reply.body)


async def put_thumbnail(ctx: RequestContext) -> web.StreamResponse:
    """Store the body as the thumbnail of `key`, if it still has that `content`.

    `width` and `height` are those of the original. The code InvalidRequest means that this file
    cannot have a thumbnail now.
    """
    files, key, query = await requested_files(ctx), requested_key(ctx), ctx.request.query
    sizes = (query.get(name, "") for name in ("width", "height"))
    width, height = (int(text) if _NUMBER(text) else 0 for text in sizes)
    with closing(request_body(ctx)) as body:
        image = await body.read_all(THUMBNAIL_BYTES_MAX)
    thumbnail = await files.set_thumbnail(key, query.get("content", ""), image, width, height)
    return as_json({"thumbnail": thumbnail_json(thumbnail)})


ROUTES: Final = (
    Route("GET", _PATH, object_handler(get_thumbnail), AccessLevel.MEMBER),
    Route("POST", _PATH, object_handler(get_thumbnail), AccessLevel.MEMBER),
    Route("PUT", _PATH, object_handler(put_thumbnail), AccessLevel.MEMBER),
)
