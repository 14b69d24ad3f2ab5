"""Finds the names that an audit entry shows, and serves the log (auth/audit.py).

    GET /api/audit    the entries, newest first

Requests contain secrets, so only the fields that are listed here are copied from them. Ids become
names before the request runs, because it may delete what they name.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any, Final

from aiohttp import web

from garage_lite.core.errors import NoSuchBucket
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.store.catalog.bucket_rows import local_aliases_of
from garage_lite.web.admin.handlers.health_probes import display_name
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.operation import Body
from garage_lite.web.admin.request_log import ADDRESS
from garage_lite.web.console.auth.audit import is_audited
from garage_lite.web.console.state.context import RequestContext, Route, as_json

_COPIED: Final = {
    "alias": "name",
    "buckets": "buckets",
    "domain": "domain",
    "folder": "folder",
    "globalAlias": "name",
    "localAlias": "name",
    "name": "name",
    "network": "name",
    "prefix": "folder",
    "target": "name",
    "variable": "name",
    "version": "version",
}
"""The fields whose text or list of texts is recorded, each with its name in the entry."""
_COPIED_FOR_FILES: Final = {"folder": "folder", "key": "file", "keys": "file", "to": "to"}
_RIGHTS: Final = ("read", "write", "owner")
_FAILURES: Final = ("error", "failed", "kept", "problems", "stopped")
"""The fields in which a successful response lists what was not done."""
_HEX_ID: Final = re.compile(r"[0-9a-fA-F]{64}")
_OBJECTS: Final = re.compile(r"/api/objects/(\w+)/")


def bucket_name(admin: AdminContext, bucket_id: str) -> str:
    """Return a bucket's name as the console shows it, or else the start of its id."""
    try:
        bucket = admin.catalog.bucket_by_id(BucketId(bytes.fromhex(bucket_id)))
    except (NoSuchBucket, ValueError):
        return bucket_id[:16]
    names = sorted((name for name, _ in bucket.aliases.items()), key=lambda name: "." in name)
    names += [name for key_id, name in local_aliases_of(bucket) if admin.catalog.key(key_id)]
    return names[0] if names else bucket_id[:16]


def _node_name(admin: AdminContext, text: str) -> str:
    if text == "self":
        text = admin.facts.node.hex()
    is_id = _HEX_ID.fullmatch(text)
    return (is_id and display_name(admin, NodeId(bytes.fromhex(text)))) or text[:16]


def details_of(admin: AdminContext | None, action: str, fields: Any) -> dict[str, Any]:
    """Return the names in a request's fields, which may be any JSON."""
    operation = None if admin is None else admin.operations.get(action)
    if operation is not None and operation.body is Body.LIST and isinstance(fields, list):
        fields = {"nodes": fields}
    if not isinstance(fields, dict):
        return {}
    fields = {**_mapping(fields.get("body")), **fields}
    if operation is not None and operation.audit_id is not None:
        fields = {operation.audit_id: fields.get("id"), **fields}
    if path := _OBJECTS.search(action):
        fields |= {"bucketId": path[1], "toBucketId": fields.get("bucket"), **_moved(fields)}
    found: dict[str, Any] = {}
    for field, name in (_COPIED_FOR_FILES if path else _COPIED).items():
        value = fields.get(field)
        texts = value if isinstance(value, list) else [str(value) if type(value) is int else value]
        if texts := [text for text in texts if text and isinstance(text, str)]:
            found[name] = texts if isinstance(value, list) else texts[0]
    if rights := [right for right in _RIGHTS if _mapping(fields.get("permissions")).get(right)]:
        found["rights"] = rights
    choose = operation and operation.audit_variant
    if variant := choose(fields) if choose else _variant(action, fields, found):
        found["variant"] = variant
    return found if admin is None else found | _resolved(admin, fields)


def _moved(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return the sources of a copy or move, and its target: one name, or the first one's folder."""
    if "kind" in fields:  # a job
        path = "".join(each for each in map(fields.get, ("to", "name")) if isinstance(each, str))
        named = {"to": path or "/"} if "to" in fields else {}
        everything = fields.get("everything")
        return named | {"folder": everything and (_mapping(everything).get("folder") or "/")}
    items = fields.get("items")
    if not isinstance(items, list) or not items:
        return {}
    sources, to = [_mapping(item).get("from") for item in items], _mapping(items[0]).get("to")
    if len(items) > 1:
        return {"keys": sources, "to": f"{str(to).rpartition('/')[0]}/"}
    return {"folder" if str(sources[0]).endswith("/") else "key": sources[0], "to": to}


def _variant(action: str, fields: Mapping[str, Any], names: Mapping[str, Any]) -> str | None:
    """Return which form of an action was requested, if its sentence depends on that."""
    if action.endswith("/jobs") and fields.get("kind") in ("copy", "delete", "move", "restore"):
        return str(fields["kind"])
    if action.endswith("/delete"):
        return next((name for name in ("file", "folder") if name in names), None)
    if fields.get("verb") in ("restart_box", "switch_off"):
        return str(fields["verb"])
    enabled = fields.get("enabled")
    return None if not isinstance(enabled, bool) else "on" if enabled else "off"


def _resolved(admin: AdminContext, fields: dict[str, Any]) -> dict[str, Any]:
    """Return the names of the buckets, keys, tokens and nodes whose ids are in `fields`."""
    found: dict[str, Any] = {}
    ids = {name: text for name, text in fields.items() if text and isinstance(text, str)}
    for name in ("bucket", "toBucket"):
        if bucket_id := ids.get(f"{name}Id"):
            found[name] = bucket_name(admin, bucket_id)
    if key_id := ids.get("accessKeyId"):
        # An unknown id in a body is not shown, because it may be a secret typed in the wrong field.
        key = admin.catalog.key(key_id)
        if key is not None or "id" in ids:
            found["key"] = (key and key.name.value) or key_id[:16]
    if token_id := ids.get("tokenId"):
        token = admin.catalog.admin_token(token_id)
        found["token"] = (token and token.name.value) or token_id[:16]
    nodes = [ids.get("node")]
    if isinstance(fields.get("roles"), list):
        nodes = [_mapping(role).get("id") for role in fields["roles"]]
    if isinstance(peers := fields.get("nodes"), list):
        nodes = [peer.partition("@")[0] for peer in peers if isinstance(peer, str)]
    if names := [_node_name(admin, node) for node in nodes if isinstance(node, str)]:
        found["node"] = names
    return found


def _mapping(value: Any) -> Mapping[str, Any]:
    return value if isinstance(value, dict) else {}


def _admin(ctx: RequestContext) -> AdminContext | None:
    return None if ctx.console.node is None else ctx.console.node.admin


def _is_audited(ctx: RequestContext) -> bool:
    # Without a session, anyone could push real entries out of the log.
    return bool(ctx.session and ctx.is_audited and is_audited(ctx.request.method, ctx.request.path))


def note_fields(ctx: RequestContext, fields: Any) -> None:
    """Add the names in `fields` to the request's audit entry, if it will have one."""
    if _is_audited(ctx):
        action = ctx.request.path if ctx.operation is None else ctx.operation.name
        ctx.audited |= details_of(_admin(ctx), action, fields)


def note_parameters(ctx: RequestContext, parameters: Any) -> None:
    """Like `note_fields`, and name the Admin API operation, which a legacy path does not."""
    assert ctx.operation is not None
    ctx.audited["operation"] = ctx.operation.name
    note_fields(ctx, parameters)


def record(ctx: RequestContext, response: web.StreamResponse) -> None:
    """Add a finished request to the log."""
    request = ctx.request
    if not _is_audited(ctx):
        return
    result = _result(response)
    fields = map(result.get, _FAILURES)  # Some are counts, such as {"objects": 0, "bytes": 0}.
    has_failed = any(any(each.values()) if isinstance(each, dict) else each for each in fields)
    if response.status == 200 and (has_failed or result.get("restored") is False):
        ctx.audited["incomplete"] = True
    if request.path == "/api/pairing/adopt" and "hostname" in result:
        ctx.audited["node"] = result["hostname"]
    about = request.rel_url.query.get("id", "")
    ctx.console.audit.record(
        request.method,
        request.path,
        about,
        request.get(ADDRESS, request.remote),
        response.status,
        ctx.audited,
        account=ctx.user_name,
        is_batch=ctx.operation is not None and ctx.operation.audit_batches,
    )


def _result(response: web.StreamResponse) -> Mapping[str, Any]:
    body = response.body if isinstance(response, web.Response) else None
    is_json = response.content_type == "application/json"
    found = json.loads(body) if is_json and isinstance(body, bytes) else None
    if isinstance(found, list):  # one result for each item of the request
        return {"failed": any(_mapping(each).get("success") is False for each in found)}
    return _mapping(found)


async def show(ctx: RequestContext) -> web.StreamResponse:
    """An entry that an earlier release wrote has only ids. It gets the current names."""
    entries = ctx.console.audit.entries()
    for index, entry in enumerate(entries):
        if "details" not in entry:
            fields = {"id": entry.get("about")}
            details = details_of(_admin(ctx), entry.get("action", ""), fields)
            entries[index] = {**entry, "details": details}
    return as_json(entries)


ROUTES: Final = (Route("GET", "/api/audit", show),)
