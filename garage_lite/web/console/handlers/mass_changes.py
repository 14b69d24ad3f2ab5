"""Lists and answers mass changes, for the administrator and for the owners of their buckets."""

from __future__ import annotations

from typing import Final

from aiohttp import web

from garage_lite.core.store.files.rights import not_yours
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.console.state.rights import manages


async def show(ctx: RequestContext) -> web.StreamResponse:
    admin = ctx.node.admin
    found = [
        {
            "id": change.id,
            "bucketId": change.bucket,
            "bucket": change.bucket_name,
            "folder": change.folder,
            "before": format_date(hold.before_ms),
            "firstAt": format_date(change.first_ms),
            "lastAt": format_date(change.last_ms),
            "deleted": change.deleted,
            "replaced": change.replaced,
            "others": max(change.distinct - change.deleted - change.replaced, 0),
            "until": hold.until_ms and format_date(hold.until_ms),
            "accessKeyId": change.by if admin.catalog.key(change.by) else None,
            "device": None if change.by.startswith("/") else change.by_name or None,
        }
        for change, hold in (await admin.storage.mass_changes.latest()).items()
        if manages(ctx, change.bucket)
    ]
    return as_json(found)


async def answer(ctx: RequestContext) -> web.StreamResponse:
    """Somebody else may have answered already, which is no error."""
    changes, wanted = ctx.node.admin.storage.mass_changes, (await ctx.json()).get("id")
    for change in await changes.latest():
        if change.id == wanted:
            if not manages(ctx, change.bucket):
                raise not_yours()
            ctx.audited["folder"] = f"{change.bucket_name}/{change.folder}"
            await changes.answer(change.id)
    return as_json({})


ROUTES: Final = (
    Route("GET", "/api/mass-changes", show, AccessLevel.MEMBER),
    Route("POST", "/api/mass-changes/answer", answer, AccessLevel.MEMBER),
)
