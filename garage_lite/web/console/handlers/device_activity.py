"""Whether devices are sending: their last use, and the first file of a new one.

GET /api/devices/activity    {"devices", "total", "unansweredNodes"}. A device is {"accessKeyId",
                             "name", "account", "lastUse", "hasEnded"}.
GET /api/devices/progress    {"step"} for the access key `key`: "waiting", "connected" or "sent"

Nothing is recorded for this. It reads the last use of a key and the authors of versions.
"""

from __future__ import annotations

import asyncio
from typing import Any, Final

from aiohttp import web

from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.authors import author_of
from garage_lite.core.model.ordering import folded
from garage_lite.core.store.listing.pages import VersionEntry
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.access_keys import existing_key, key_json
from garage_lite.web.admin.handlers.buckets import bucket_id
from garage_lite.web.admin.operations import perform
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.console.state.rights import require_own_key

DEVICES_MAX: Final = 20
"""Overview lists this many. Each costs a request to every other node."""
PLACES_MAX: Final = 3
VERSIONS_MAX: Final = 500
"""How far to look for a device's first file. The page asks every few seconds, and a drive or a
reused folder may hold a million files. Beyond these limits, the step stays "connected"."""


async def list_activity(ctx: RequestContext) -> web.StreamResponse:
    """List the first devices by name. A node that did not answer may know of a later use."""
    admin, now_ms = ctx.node.admin, ctx.node.admin.clock.now_ms()
    keys = sorted(admin.catalog.access_keys(), key=lambda key: folded(key.name.value.encode()))
    unanswered = set[str]()

    async def described(key: AccessKey) -> dict[str, Any]:
        use = await perform(admin, ops.GetKeyLastUse({"id": key.id}))
        unanswered.update(use["unansweredNodes"])
        account = admin.catalog.account(key.account) if key.account else None
        is_disabled = bool(key.account) and not (account and account.is_active)
        return {
            "accessKeyId": key.id,
            "name": key.name.value or key.id,
            "account": account.name if account else None,
            "lastUse": use["lastUse"]["time"] if use["lastUse"] else None,
            "hasEnded": key.expired(now_ms) or is_disabled,
        }

    devices = await asyncio.gather(*map(described, keys[:DEVICES_MAX]))
    return as_json({"devices": devices, "total": len(keys), "unansweredNodes": len(unanswered)})


def is_sent_by(entry: VersionEntry, key: AccessKey) -> bool:
    """Return whether a version is a file that the key has written."""
    if entry.is_marker or entry.key.endswith(b"/"):
        return False
    author = author_of(entry.attributes)
    if author is None:
        # A bucket without versions records no authors. The file is at least newer than the key.
        return entry.mtime_ms >= key.created_ms
    return author == key.id


async def _has_sent(ctx: RequestContext, key: AccessKey) -> bool:
    places = (await key_json(ctx.node.admin, key)).get("identityBuckets", [])
    for place in places[:PLACES_MAX]:
        page = await ctx.node.s3.listing.versions(
            bucket_id(place["bucketId"]), prefix=place["prefix"].encode(), limit=VERSIONS_MAX
        )
        if any(is_sent_by(entry, key) for entry in page.entries):
            return True
    return False


async def show_progress(ctx: RequestContext) -> web.StreamResponse:
    key_id = ctx.request.query.get("key", "")
    require_own_key(ctx, key_id)
    use = await perform(ctx.node.admin, ops.GetKeyLastUse({"id": key_id}))
    if use["lastUse"] is None:
        return as_json({"step": "waiting"})
    has_sent = await _has_sent(ctx, existing_key(ctx.node.admin, key_id))
    return as_json({"step": "sent" if has_sent else "connected"})


ROUTES: Final = (
    Route("GET", "/api/devices/activity", list_activity),
    Route("GET", "/api/devices/progress", show_progress, AccessLevel.MEMBER),
)
