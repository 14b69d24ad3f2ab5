"""Lists the versions of an object and the deleted objects of a bucket, and restores and removes
versions."""

from __future__ import annotations

from typing import Any, Final

from aiohttp import web

from garage_lite.core.errors import CallerError
from garage_lite.core.model.objects import MOVED
from garage_lite.core.model.ordering import Search
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.listing.pages import VersionEntry
from garage_lite.core.store.versions.deletions import Cause
from garage_lite.web.admin.handlers.versioning import format_cursor, parse_cursor
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.console.objects.recycle_bin import format_position, parse_position
from garage_lite.web.console.objects.request import (
    key_from,
    object_handler,
    requested_files,
    requested_key,
)
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.s3.protocol.errors import as_s3_error

RESTORE_KEYS_MAX: Final = 100


async def list_history(ctx: RequestContext) -> web.StreamResponse:
    """List the versions and delete markers of `key`, newest first."""
    files, key = await requested_files(ctx), requested_key(ctx)
    start, _ = parse_cursor(ctx.request.query.get("after"))
    page = await files.versions(key, start)
    return as_json(
        {
            "versions": [_version_json(entry) for entry in page.entries],
            "next": page.next and format_cursor(page.next),
        }
    )


async def list_deleted(ctx: RequestContext) -> web.StreamResponse:
    """List the deleted objects below `prefix` whose paths have the words of `search`. A page can be
    empty although it has a `next`."""
    files, query = await requested_files(ctx), ctx.request.query
    prefix = key_from(query["prefix"]) if query.get("prefix") else b""
    start, search = parse_position(query.get("after")), Search(query.get("search", ""))
    found, at = await files.deleted(prefix, start, search)
    objects = [
        _version_json(version) | {"deleted": when.last_ms, "moved": when.cause is Cause.MOVE}
        for when, version, _ in found
    ]
    return as_json({"objects": objects, "next": format_position(at)})


def _version_json(entry: VersionEntry) -> dict[str, Any]:
    return {
        "key": entry.key.decode("utf-8", "replace"),
        "version": entry.version_id,
        "marker": entry.is_marker,
        "moved": bool(entry.attributes.get(MOVED)),
        "latest": entry.is_latest,
        "size": entry.size,
        "modified": entry.mtime_ms,
    }


async def _requested_version(ctx: RequestContext) -> tuple[Files, bytes, str, dict[str, Any]]:
    files, fields = await requested_files(ctx), await ctx.json()
    return files, key_from(fields.get("key")), _version_from(fields.get("version")), fields


def _version_from(text: object) -> str:
    if not isinstance(text, str) or not text:
        raise bad_request("a version is missing")
    return text


async def restore(ctx: RequestContext) -> web.StreamResponse:
    """Add a copy of `version` as the current version of `key`."""
    files, key, version_id, _ = await _requested_version(ctx)
    await files.restore(key, version_id)
    return as_json({})


async def restore_deleted(ctx: RequestContext) -> web.StreamResponse:
    """Bring the deleted `key` back, whose last `version` the user saw. If the key has been written
    again, it is left alone and `restored` is false. The lists `keys` and `versions` name several
    files."""
    files, fields = await requested_files(ctx), await ctx.json()
    if "keys" in fields:
        return await _restore_several(files, fields)
    key, version_id = key_from(fields.get("key")), _version_from(fields.get("version"))
    return as_json({"restored": await files.restore_deleted(key, version_id)})


async def _restore_several(files: Files, fields: dict[str, Any]) -> web.StreamResponse:
    """Respond with the keys that were `restored`, whose newer file was `kept`, or that `failed`."""
    names, versions = fields["keys"], fields.get("versions")
    if not isinstance(names, list) or len(names) > RESTORE_KEYS_MAX:
        raise bad_request(f"`keys` must be a list of at most {RESTORE_KEYS_MAX}")
    if not isinstance(versions, list) or len(versions) != len(names):
        raise bad_request("a version is missing")
    keys = [key_from(name) for name in names]
    versions = [_version_from(each) for each in versions]
    result: dict[str, list[Any]] = {"restored": [], "kept": [], "failed": []}
    for name, key, version_id in zip(names, keys, versions, strict=True):
        try:
            is_back = await files.restore_deleted(key, version_id)
        except CallerError as error:
            result["failed"].append({"key": name, "message": as_s3_error(error).message})
        else:
            result["restored" if is_back else "kept"].append(name)
    return as_json(result)


async def remove(ctx: RequestContext) -> web.StreamResponse:
    """Delete `version` of `key` permanently. A lock is never bypassed."""
    files, key, version_id, fields = await _requested_version(ctx)
    await files.remove_version(key, version_id, fields.get("modified"))
    return as_json({})


ROUTES: Final = (
    Route(
        "GET", "/api/objects/{bucket}/versions", object_handler(list_history), AccessLevel.MEMBER
    ),
    Route(
        "POST",
        "/api/objects/{bucket}/versions/restore",
        object_handler(restore),
        AccessLevel.MEMBER,
    ),
    Route(
        "POST", "/api/objects/{bucket}/versions/delete", object_handler(remove), AccessLevel.MEMBER
    ),
    Route("GET", "/api/objects/{bucket}/deleted", object_handler(list_deleted), AccessLevel.MEMBER),
    Route(
        "POST",
        "/api/objects/{bucket}/deleted/restore",
        object_handler(restore_deleted),
        AccessLevel.MEMBER,
    ),
)
