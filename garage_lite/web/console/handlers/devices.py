"""Connects a device with a folder and a key of its own, and shuts a lost one out.

GET  /api/devices          where a device of `account` can have its folder, as [path, has a bin]
POST /api/devices          {"name", "account", "place", "reuse"}: returns what CreateKey does
POST /api/devices/lost     {"accessKeyId"}

Without `account`, the device is the user's. The keys of the node's administrator have no account.
"""

from __future__ import annotations

import re
from typing import Final

from aiohttp import EMPTY_PAYLOAD, web

from garage_lite.core.model.access.actions import PUT_OBJECT
from garage_lite.core.model.access.presets import device_policy
from garage_lite.core.model.accounts import CREATOR
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.store.files.effects import devices_at
from garage_lite.core.store.files.folder_names import checked_text
from garage_lite.core.store.files.principal import Principal
from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.store.files.selection import Selection
from garage_lite.core.store.files.service import Files
from garage_lite.core.tasks import yielding
from garage_lite.core.text.normalize import composed, plain
from garage_lite.web.admin.handlers.access_keys import existing_key
from garage_lite.web.admin.operations import call
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.console.handlers.audit import bucket_name
from garage_lite.web.console.handlers.logins import end_other_logins
from garage_lite.web.console.handlers.member_operations import call_as_member
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.console.state.rights import principal_of, require_own_key
from garage_lite.web.s3.body.integrity import DeclaredBody
from garage_lite.web.s3.body.stream import RequestBody

_NAME: Final = re.compile(r"(?=.*\w)[^/*?$\x00-\x1f\x7f-\x9f\ud800-\udfff]{1,100}")


async def _places(ctx: RequestContext, name: object) -> dict[str, Files]:
    """Return the folders that a person can write and a policy can name, by path. The private space
    is the first, and buckets without a bin are the last."""
    if name and ctx.is_member:
        raise not_yours()
    owner = ctx.node.admin.accounts.find(str(name)).id if name else ctx.account_id
    principal, found = Principal.of_user(owner, principal_of(ctx).client), {}

    def rank(bucket: Bucket) -> tuple[int, ...]:
        creator = bucket.documents.get(CREATOR)
        has_bin = bucket.versioning.value == Versioning.ENABLED
        return creator != owner, not has_bin, bool(creator), bucket.created_ms

    async for bucket in yielding(sorted(ctx.node.s3.catalog.buckets(), key=rank), 20):
        files = Files(ctx.node.s3, principal, bucket)
        alias = bucket_name(ctx.node.admin, bucket.id.hex())
        for folder in files.rights.folders() if bucket.aliases.get(alias) else ():
            if files.rights.may(PUT_OBJECT, folder.encode()) and not re.search(r"[*?]|\${", folder):
                found[f"{alias}/{folder}"] = files
    return found


async def list_places(ctx: RequestContext) -> web.StreamResponse:
    places = await _places(ctx, ctx.request.query.get("account"))
    states = ((path, files.bucket.versioning.value) for path, files in places.items())
    return as_json([[path, state == Versioning.ENABLED] for path, state in states])


async def connect(ctx: RequestContext) -> web.StreamResponse:
    """The key is made last, and with its account and its policy in one write."""
    admin, fields = ctx.node.admin, await ctx.json()
    if not _NAME.fullmatch(name := composed(plain(str(fields.get("name") or "")))):
        raise bad_request(ctx.t("devices.invalid_name"))
    await admin.catalog.fetch_latest()
    places = await _places(ctx, owner := fields.get("account"))
    if (path := str(fields.get("place") or next(iter(places), ""))) not in places:
        raise bad_request(ctx.t("devices.no_place"))
    files, (alias, _, parent) = places[path], path.partition("/")
    folder = (await files.folder_names().uploaded(parent, name)).folder
    ctx.audited["folder"], marker = f"{alias}/{folder}", checked_text(folder).encode()
    listing, bucket = files.store.listing, files.bucket
    if not fields.get("reuse") and (
        devices_at(admin.catalog, bucket, Selection.of_keys([marker]))
        or (await listing.versions(bucket.id, prefix=marker, key_marker=marker, limit=1)).entries
    ):
        raise bad_request(ctx.t("devices.folder_exists"))
    await files.write(marker, RequestBody(EMPTY_PAYLOAD, DeclaredBody(0), None, lambda: None), ())
    wanted = {"name": name, "policy": device_policy(alias, folder)}
    if ctx.is_member:
        return as_json(await call_as_member(ctx, "CreateKey", wanted))
    account = owner or (ctx.account and ctx.account.name)
    return as_json(await call(admin, "CreateKey", wanted | {"account": account}))


async def lose(ctx: RequestContext) -> web.StreamResponse:
    """A login is not tied to a device, so all of the owner's end, apart from the user's own. They
    end first, because one of them could make another key."""
    admin, key_id = ctx.node.admin, str((await ctx.json()).get("accessKeyId"))
    require_own_key(ctx, key_id)
    key = existing_key(admin, key_id)
    try:
        if key.account == ctx.account_id:
            await end_other_logins(ctx)
        elif not key.account:
            await ctx.console.account.end_sessions(lambda each: not each.account)
        elif (owner := admin.catalog.account(key.account)) is not None:
            await admin.accounts.end_logins(owner)
    finally:
        await admin.keys.delete(key.id)
    return as_json({})


ROUTES: Final = (
    Route("GET", "/api/devices", list_places, AccessLevel.MEMBER),
    Route("POST", "/api/devices", connect, AccessLevel.MEMBER),
    Route("POST", "/api/devices/lost", lose, AccessLevel.MEMBER),
)
