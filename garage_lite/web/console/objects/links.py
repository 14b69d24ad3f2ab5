"""Creates, lists and revokes share links. The S3 endpoint serves them (web/s3/share_links.py).

POST   /api/objects/<bucket>/links?key=   {"seconds"}: the new link, or null if a node is too old
GET    /api/links[?bucket=<id>]           the valid links
DELETE /api/links/<id>
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

from aiohttp import web

from garage_lite.core.errors import Unavailable
from garage_lite.core.limits import PRESIGN_SECONDS_MAX, SHARE_LINKS_MAX
from garage_lite.core.model.access.actions import GET_OBJECT
from garage_lite.core.model.access.settings import Block, blocks, permits
from garage_lite.core.store.share_links import (
    TOKEN_BYTES,
    ShareLink,
    ShareLinks,
    TooManyLinks,
    token_text,
    valid_links,
)
from garage_lite.core.wire.features import Feature
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.handlers.audit import bucket_name
from garage_lite.web.console.handlers.endpoints import s3_endpoint
from garage_lite.web.console.objects.request import object_handler, requested_bucket, requested_key
from garage_lite.web.console.objects.share import stored_facts
from garage_lite.web.console.state.context import RequestContext, Route, as_json
from garage_lite.web.http.redaction import SHARE_PATH
from garage_lite.web.s3.protocol.signature import ANONYMOUS


async def create_link(ctx: RequestContext) -> web.StreamResponse:
    bucket, key, fields = await requested_bucket(ctx), requested_key(ctx), await ctx.json()
    admin, seconds = ctx.node.admin, fields.get("seconds")
    if type(seconds) is not int or not 0 < seconds <= PRESIGN_SECONDS_MAX:
        raise bad_request(f"`seconds` must be from 1 to {PRESIGN_SECONDS_MAX}")
    version = await ctx.node.s3.objects.head(bucket.id, key)
    if version.meta.needs_customer_key:
        raise AdminError("InvalidRequest", ctx.t("links.customer_key"))
    if blocks(bucket, Block.POLICY):
        raise AdminError("InvalidRequest", ctx.t("links.blocked"))
    if not admin.features.supports(Feature.SHARE_LINKS):
        ctx.is_audited = False
        return as_json(None)
    facts = stored_facts(version)
    if not permits(bucket, GET_OBJECT, ANONYMOUS.key.id, key.decode(), facts, granted=True):
        raise AdminError("InvalidRequest", ctx.t("links.denied"))
    token, now_ms = token_text(ctx.console.entropy.token(TOKEN_BYTES)), admin.clock.now_ms()
    expires_ms = now_ms + 1000 * seconds
    link = ShareLink(token, bucket.id.hex(), key.decode(), version.etag_text, expires_ms)
    shown = _link_json(ctx, link)
    try:
        await _links(ctx).add(link, now_ms)
    except TooManyLinks as error:
        raise AdminError("InvalidRequest", ctx.t("links.too_many", max=SHARE_LINKS_MAX)) from error
    return as_json(shown)


async def list_links(ctx: RequestContext) -> web.StreamResponse:
    """List the links. `hasFile` is null if too few nodes respond to tell."""
    admin, wanted = ctx.node.admin, ctx.request.query.get("bucket")
    with suppress(Unavailable):
        await admin.catalog.ensure_fresh()
    links = valid_links(admin.catalog, admin.clock.now_ms())
    links = [link for link in links if wanted in (None, link.bucket)]
    has_file: dict[ShareLink, bool] = {}
    with suppress(Unavailable):
        for bucket in {link.bucket_id for link in links}:
            own = [link for link in links if link.bucket_id == bucket]
            keys = [link.key.encode() for link in own]
            for link, found in zip(own, await ctx.node.s3.objects.heads(bucket, keys), strict=True):
                has_file[link] = found is not None and found.etag_text == link.etag
    return as_json([{**_link_json(ctx, link), "hasFile": has_file.get(link)} for link in links])


async def revoke_link(ctx: RequestContext) -> web.StreamResponse:
    admin = ctx.node.admin
    await admin.catalog.ensure_fresh()
    for link in valid_links(admin.catalog, admin.clock.now_ms()):
        if link.id == ctx.path_params["link"]:
            ctx.audited.update(bucket=bucket_name(admin, link.bucket), file=link.key)
            await _links(ctx).revoke(link, admin.clock.now_ms())
            return as_json({})
    raise AdminError("NoSuchKey", ctx.t("links.invalid"))


def _links(ctx: RequestContext) -> ShareLinks:
    admin = ctx.node.admin
    return ShareLinks(admin.settings, admin.catalog, admin.facts.node)


def _link_json(ctx: RequestContext, link: ShareLink) -> dict[str, Any]:
    return {
        "id": link.id,
        "url": f"{s3_endpoint(ctx)}{SHARE_PATH}{link.token}",
        "bucket": bucket_name(ctx.node.admin, link.bucket),
        "file": link.key,
        "until": link.expires_ms,
    }


ROUTES: Final = (
    Route("POST", "/api/objects/{bucket}/links", object_handler(create_link)),
    Route("GET", "/api/links", list_links),
    Route("DELETE", "/api/links/{link}", revoke_link),
)
