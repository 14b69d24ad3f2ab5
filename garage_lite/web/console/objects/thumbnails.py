"""Stores and sends the thumbnails that browsers make."""

from __future__ import annotations

import re
from contextlib import closing
from typing import Any, Final

from aiohttp import web

from garage_lite.core.limits import THUMBNAIL_BYTES_MAX
from garage_lite.core.model.objects import Thumbnail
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


def thumbnail_json(thumbnail: Thumbnail | None) -> dict[str, Any] | None:
    if thumbnail is None:
        return None
    return {"id": thumbnail.data.hex(), "width": thumbnail.width, "height": thumbnail.height}


async def get_thumbnail(ctx: RequestContext) -> web.StreamResponse:
    """Send the thumbnail `id` of the current version of `key`, or of its `version`."""
    files, query = await requested_files(ctx), ctx.request.query
    id_ = query.get("id", "")
    image = await files.thumbnail(requested_key(ctx), id_, query.get("version") or None)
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
    Route("PUT", _PATH, object_handler(put_thumbnail), AccessLevel.MEMBER),
)
