"""Connects a device or a computer's drive with a key of its own, and shuts a lost one out.

GET  /api/devices          where a device of `account` can have its folder, as [path, has a bin]
POST /api/devices          {"name", "account", "place", "reuse"}: returns what CreateKey does
POST /api/devices/lost     {"accessKeyId"}
GET  /api/devices/disconnected   the deleted keys, as {"accessKeyId", "name", "created"}
GET  /api/drives           what a drive of `account` can open, as [path, deletions can be undone]
POST /api/drives           {"name", "account", "place"}: returns what CreateKey does
GET  /api/drives/address   {"url", "reach", "others", "withoutBin", "isForApps"} for the drive's
                           `key`. If apps need another address, "apps" is {"url", "reach", "others"}

Without `account`, the device is the user's. The keys of the node's administrator have no account.
"""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Any, Final
from urllib.parse import quote

from aiohttp import EMPTY_PAYLOAD, web

from garage_lite.core.errors import KeyAlreadyExists
from garage_lite.core.model.access.actions import DELETE_OBJECT, PUT_OBJECT
from garage_lite.core.model.access.parser import ARN
from garage_lite.core.model.access.presets import device_policy
from garage_lite.core.model.accounts import CREATOR
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.store.catalog.names import key_id_start, typed_text
from garage_lite.core.store.files.effects import devices_at
from garage_lite.core.store.files.folder_names import checked_text
from garage_lite.core.store.files.principal import Kind, Principal
from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.store.files.selection import Selection
from garage_lite.core.store.files.service import Files
from garage_lite.core.tasks import yielding
from garage_lite.core.text.normalize import composed, plain
from garage_lite.web.admin.handlers.access_keys import existing_key, key_json, read_policy
from garage_lite.web.admin.handlers.buckets import existing_bucket
from garage_lite.web.admin.operations import call
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.console.handlers.audit import bucket_name
from garage_lite.web.console.handlers.endpoints import console_endpoints, link_addresses
from garage_lite.web.console.handlers.logins import end_other_logins
from garage_lite.web.console.handlers.member_operations import call_as_member, require_key_allowance
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.console.state.rights import principal_of, require_own_key
from garage_lite.web.s3.body.integrity import DeclaredBody
from garage_lite.web.s3.body.stream import RequestBody
lazy from garage_lite.web.console.state.app_folder import app_folder, is_public

_NAME: Final = re.compile(r"(?=.*\w)[^/*?$\x00-\x1f\x7f-\x9f\ud800-\udfff]{1,100}")
_WILDCARD: Final = re.compile(r"[*?]|\${")
"""A policy can't name a folder that contains this."""
_EVERYWHERE: Final = "*/"
"""The place that stands for all folders of an account, including those that it gets later."""
_DISCONNECTED_MAX: Final = 2000
_SECRET_CHARS: Final = 20
_SUFFIX_CHARS: Final = (2, 2, 2, 4, 8)
"""The length of the random end of a drive's key id, for each attempt."""


def _owner(ctx: RequestContext, name: object) -> str:
    """Return the id of the account with this name, or else the user's."""
    if name and ctx.is_member:
        raise not_yours()
    return ctx.node.admin.accounts.find(str(name)).id if name else ctx.account_id


def _device_name(ctx: RequestContext, fields: dict[str, Any]) -> str:
    if not _NAME.fullmatch(name := composed(plain(str(fields.get("name") or "")))):
        raise bad_request(ctx.t("devices.invalid_name"))
    return name


async def _folders(ctx: RequestContext, owner: str) -> dict[str, Files]:
    """Return a person's folders by path. The private space is the first, and buckets without a bin
    are the last. Other people's spaces, which an administrator can open too, come after those."""
    principal, found = Principal.of_user(owner, principal_of(ctx).client), {}
    account = ctx.node.admin.catalog.account(owner) if owner else None
    is_admin = account is None or account.is_admin

    def rank(bucket: Bucket) -> tuple[int, ...]:
        creator = bucket.documents.get(CREATOR)
        has_bin = bucket.versioning.value == Versioning.ENABLED
        is_of_other_person = is_admin and creator not in (None, "", owner)
        return is_of_other_person, creator != owner, not has_bin, bool(creator), bucket.created_ms

    async for bucket in yielding(sorted(ctx.node.s3.catalog.buckets(), key=rank), 20):
        files = Files(ctx.node.s3, principal, bucket)
        alias = bucket_name(ctx.node.admin, bucket.id.hex())
        for folder in files.rights.folders() if bucket.aliases.get(alias) else ():
            found[f"{alias}/{folder}"] = files
    return found


async def _places(ctx: RequestContext, name: object) -> dict[str, Files]:
    """Return the private folders that a person can write and a policy can name."""
    return {
        path: files
        async for path, files in yielding((await _folders(ctx, _owner(ctx, name))).items(), 20)
        if files.rights.may(PUT_OBJECT, path.partition("/")[2].encode())
        if not _WILDCARD.search(path) and not is_public(files.rights, path.partition("/")[2])
    }


async def list_places(ctx: RequestContext) -> web.StreamResponse:
    places = await _places(ctx, ctx.request.query.get("account"))
    states = ((path, files.bucket.versioning.value) for path, files in places.items())
    return as_json([[path, state == Versioning.ENABLED] for path, state in states])


async def connect(ctx: RequestContext) -> web.StreamResponse:
    """The key is made last, and with its account and its policy in one write."""
    admin, fields = ctx.node.admin, await ctx.json()
    name = _device_name(ctx, fields)
    await admin.catalog.fetch_latest()
    places = await _places(ctx, owner := fields.get("account"))
    if (path := str(fields.get("place") or next(iter(places), ""))) not in places:
        raise bad_request(ctx.t("devices.no_place"))
    files, (alias, _, parent) = places[path], path.partition("/")
    folder = (await files.folder_names().uploaded(parent, name)).folder
    ctx.audited["folder"], marker = f"{alias}/{folder}", checked_text(folder).encode()
    if is_public(files.rights, folder):
        raise bad_request(ctx.t("devices.no_place"))
    listing, bucket = files.store.listing, files.bucket
    if not fields.get("reuse") and (
        devices_at(admin.catalog, bucket, Selection.of_keys([marker]))
        or (await listing.versions(bucket.id, prefix=marker, key_marker=marker, limit=1)).entries
    ):
        raise AdminError("InvalidRequest", ctx.t("devices.folder_exists"), "folder_in_use")
    await files.write(marker, RequestBody(EMPTY_PAYLOAD, DeclaredBody(0), None, lambda: None), ())
    wanted = {"name": name, "policy": device_policy(alias, folder)}
    if ctx.is_member:
        return as_json(await call_as_member(ctx, "CreateKey", wanted))
    account = owner or (ctx.account and ctx.account.name)
    return as_json(await call(admin, "CreateKey", wanted | {"account": account}))


def _deletes_for_good(files: Files, folder: str) -> bool:
    has_bin = files.bucket.versioning.value == Versioning.ENABLED
    return not has_bin and files.rights.may(DELETE_OBJECT, folder.encode())


async def _drive_places(ctx: RequestContext, owner: str) -> dict[str, bool]:
    """Return what a drive can open, and whether its deletions can be undone. The first is the
    default. That is not everything for an administrator, who can open others' private spaces."""
    folders = await _folders(ctx, owner)
    is_safe = {
        path: not _deletes_for_good(files, path.partition("/")[2])
        async for path, files in yielding(folders.items(), 20)
    }
    named = {
        path: is_safe[path]
        async for path, files in yielding(folders.items(), 20)
        if not _WILDCARD.search(path) and not is_public(files.rights, path.partition("/")[2])
    }
    if not (owner and is_safe and (account := ctx.node.admin.catalog.account(owner))):
        return named
    everywhere = {_EVERYWHERE: all(is_safe.values())}
    return named | everywhere if account.is_admin else everywhere | named


async def list_drive_places(ctx: RequestContext) -> web.StreamResponse:
    places = await _drive_places(ctx, _owner(ctx, ctx.request.query.get("account")))
    return as_json(list(places.items()))


async def connect_drive(ctx: RequestContext) -> web.StreamResponse:
    """Make a key that a person can type, for files that exist already."""
    admin, fields, entropy = ctx.node.admin, await ctx.json(), ctx.console.entropy
    name = _device_name(ctx, fields)
    await admin.catalog.fetch_latest()
    places = await _drive_places(ctx, owner := _owner(ctx, fields.get("account")))
    if (path := str(fields.get("place") or next(iter(places), ""))) not in places:
        raise bad_request(ctx.t("drives.no_place"))
    ctx.audited["folder"] = path
    alias, _, folder = path.partition("/")
    policy = read_policy(admin, text := device_policy(alias, folder, is_drive=True))
    if ctx.is_member:
        admin.buckets.admit_setting(len(name + text))
        require_key_allowance(ctx)
    start = key_id_start(str(fields.get("account") or ctx.user_name), name)
    for length in _SUFFIX_CHARS:
        login = f"{start}-{typed_text(entropy, length)}", typed_text(entropy, _SECRET_CHARS)
        with suppress(KeyAlreadyExists):
            key = await admin.keys.import_key(*login, name, account=owner, policy=policy)
            return as_json(await key_json(admin, key, show_secret=True))
    raise KeyAlreadyExists


async def show_drive_address(ctx: RequestContext) -> web.StreamResponse:
    """The address of a key for one place leads straight into it. Any other is the top of the
    drive, where apps can't write."""
    admin, key_id = ctx.node.admin, ctx.request.query.get("key", "")
    require_own_key(ctx, key_id)
    key, paths, without_bin = existing_key(admin, key_id), [], set()
    principal = Principal(Kind.KEY, principal_of(ctx).client, key.id)
    async for place in yielding((await key_json(admin, key)).get("identityBuckets", []), 20):
        paths.append(f"{place['bucketName']}/{place['prefix']}")
        files = Files(ctx.node.s3, principal, existing_bucket(admin, place["bucketId"]))
        if not key.expired(admin.clock.now_ms()) and _deletes_for_good(files, place["prefix"]):
            without_bin.add(place["bucketName"])
    is_single = len(paths) == 1 and ARN + _EVERYWHERE not in (key.policy.value or "")
    path = quote(f"/dav/{paths[0]}") if is_single else "/dav/"
    endpoints = await console_endpoints(ctx)
    shown = link_addresses(endpoints, lambda url: url + path)
    folder = await app_folder(ctx.node.s3, key)
    shown["isForApps"] = folder is not None and folder.url_path == path
    if folder is not None and not shown["isForApps"]:
        shown["apps"] = link_addresses(endpoints, lambda url: url + folder.url_path)
    return as_json(shown | {"withoutBin": sorted(without_bin)})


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


async def list_disconnected(ctx: RequestContext) -> web.StreamResponse:
    """List the deleted keys, newest first, so that their changes can still be undone."""
    keys = ctx.node.admin.catalog.deleted_keys()
    if ctx.is_member:
        keys = [key for key in keys if key.account == ctx.account_id]
    keys.sort(key=lambda key: key.created_ms, reverse=True)
    shown = [
        {
            "accessKeyId": key.id,
            "name": key.name.value or key.id,
            "created": format_date(key.created_ms),
        }
        for key in keys[:_DISCONNECTED_MAX]
    ]
    return as_json(shown)


ROUTES: Final = (
    Route("GET", "/api/devices", list_places, AccessLevel.MEMBER),
    Route("POST", "/api/devices", connect, AccessLevel.MEMBER),
    Route("POST", "/api/devices/lost", lose, AccessLevel.MEMBER),
    Route("GET", "/api/devices/disconnected", list_disconnected, AccessLevel.MEMBER),
    Route("GET", "/api/drives", list_drive_places, AccessLevel.MEMBER),
    Route("POST", "/api/drives", connect_drive, AccessLevel.MEMBER),
    Route("GET", "/api/drives/address", show_drive_address, AccessLevel.MEMBER),
)
