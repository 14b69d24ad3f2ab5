"""Lists and answers mass changes, for the administrator and for the owners of their buckets.

GET  /api/mass-changes            the open alerts
POST /api/mass-changes/answer     {"id", "stopWatching"}
GET  /api/mass-changes/watching   where the key `accessKeyId` is watched, and where it is not
POST /api/mass-changes/watching   {"accessKeyId", "bucketId", "watched"}
"""

from __future__ import annotations

from typing import Any, Final

from aiohttp import web

from garage_lite.core.model.access.actions import DELETE_OBJECT, PUT_OBJECT
from garage_lite.core.model.access.presets import grants_of
from garage_lite.core.model.authors import ADMINISTRATOR, of_account
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.changes.bursts import Burst
from garage_lite.core.model.changes.watching import is_hidden_from_author, unwatched_keys
from garage_lite.core.model.mass_changes import Hold
from garage_lite.core.store.files.principal import Kind, Principal
from garage_lite.core.store.files.rights import Rights, not_yours
from garage_lite.core.tasks import yielding
from garage_lite.web.admin.handlers.access_keys import existing_key
from garage_lite.web.admin.handlers.mass_changes import can_unwatch, end_as_intended
from garage_lite.web.admin.operations import call
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.console.handlers.audit import bucket_name
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.console.state.rights import manages, require_own_key, visible_buckets


def _is_told(ctx: RequestContext, change: Burst) -> bool:
    catalog = ctx.node.admin.catalog
    is_own = change.by == of_account(ctx.account_id)
    if is_own and is_hidden_from_author(change, catalog.buckets(), catalog.accounts()):
        return False
    return manages(ctx, change.bucket)


def _may_unwatch(ctx: RequestContext, change: Burst) -> bool:
    """The way back is on the key's page, which a member has only for the member's own keys."""
    is_own = ctx.node.admin.catalog.account_of_key(change.by) == ctx.account_id
    return can_unwatch(ctx.node.admin, change) and (is_own or not ctx.is_member)


def _as_json(ctx: RequestContext, change: Burst, hold: Hold) -> dict[str, Any]:
    admin = ctx.node.admin
    expired_ms = admin.storage.mass_changes.expired_since(change)
    is_person = change.by.startswith(ADMINISTRATOR)
    return {
        "id": change.id,
        "bucketId": change.bucket,
        "bucket": change.bucket_name,
        "folder": change.folder,
        "before": format_date(hold.before_ms),
        "firstAt": format_date(change.first_ms),
        "lastAt": format_date(change.last_ms),
        "deleted": change.deleted,
        "replaced": change.replaced,
        "until": hold.until_ms and format_date(hold.until_ms),
        "by": change.by,
        "accessKeyId": change.by if admin.catalog.key(change.by) else None,
        "device": None if is_person else change.by_name or None,
        "person": (change.by_name or "admin") if is_person else None,
        "hasVersions": change.has_versions,
        "isBack": admin.storage.mass_changes.is_back(change),
        "expiredSince": expired_ms and format_date(expired_ms),
        "canUnwatch": _may_unwatch(ctx, change),
    }


async def show(ctx: RequestContext) -> web.StreamResponse:
    found = await ctx.node.admin.storage.mass_changes.latest()
    return as_json([_as_json(ctx, each, found[each]) for each in found if _is_told(ctx, each)])


async def answer(ctx: RequestContext) -> web.StreamResponse:
    """Somebody else may have answered already, which is no error."""
    admin, fields = ctx.node.admin, await ctx.json()
    stops_watching = fields.get("stopWatching") is True
    for change in await admin.storage.mass_changes.latest():
        if change.id != fields.get("id"):
            continue
        if not _is_told(ctx, change):
            raise not_yours()
        ctx.audited["folder"] = f"{change.bucket_name}/{change.folder}"
        if stops_watching:
            require_own_key(ctx, change.by)
            ctx.audited["key"] = change.by_name or change.by
        await end_as_intended(admin, change, stops_watching=stops_watching)
    return as_json({})


def _may_change_files(ctx: RequestContext, key_id: str, bucket: Bucket) -> bool:
    principal = Principal(Kind.KEY, None, key_id)
    rights = Rights(ctx.node.admin.catalog, ctx.console.clock, principal, bucket)
    prefixes = [each.prefix for each in grants_of(bucket) if each.key_id == key_id]
    return any(
        rights.may(action, f"{folder}file".encode())
        for folder in ("", *prefixes, *rights.folders())
        for action in (PUT_OBJECT, DELETE_OBJECT)
    )


async def show_watching(ctx: RequestContext) -> web.StreamResponse:
    """A bucket without a bin is listed only while the key is exempt there."""
    admin, key_id = ctx.node.admin, ctx.request.query.get("accessKeyId", "")
    require_own_key(ctx, key_id)
    key = existing_key(admin, key_id)
    found = []
    async for bucket in yielding(await visible_buckets(ctx), 20):
        is_exempt = key.id in unwatched_keys(bucket)
        has_bin = bucket.versioning.value == Versioning.ENABLED
        if is_exempt or (has_bin and _may_change_files(ctx, key.id, bucket)):
            found.append(
                {
                    "bucketId": bucket.id.hex(),
                    "bucket": bucket_name(admin, bucket.id.hex()),
                    "watched": not is_exempt,
                    "canChange": manages(ctx, bucket.id.hex()),
                }
            )
    return as_json({"buckets": found})


async def set_watching(ctx: RequestContext) -> web.StreamResponse:
    admin, fields = ctx.node.admin, await ctx.json()
    bucket, key_id = str(fields.get("bucketId")), str(fields.get("accessKeyId"))
    is_known = any(each.id.hex() == bucket for each in admin.catalog.buckets())
    if ctx.is_member and not (is_known and manages(ctx, bucket)):
        raise not_yours()
    require_own_key(ctx, key_id)
    wanted = {"bucketId": bucket, "accessKeyId": key_id, "watched": fields.get("watched")}
    await call(admin, "SetBucketKeyWatched", wanted)
    ctx.audited["bucket"] = bucket_name(admin, bucket)
    ctx.audited["key"] = existing_key(admin, key_id).name.value or key_id
    return as_json({})


ROUTES: Final = (
    Route("GET", "/api/mass-changes", show, AccessLevel.MEMBER),
    Route("POST", "/api/mass-changes/answer", answer, AccessLevel.MEMBER),
    Route("GET", "/api/mass-changes/watching", show_watching, AccessLevel.MEMBER),
    Route("POST", "/api/mass-changes/watching", set_watching, AccessLevel.MEMBER),
)
