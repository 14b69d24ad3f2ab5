"""Finds the names that an audit entry shows, and serves the log (auth/audit.py).

    GET /api/audit    the entries, newest first

Requests contain secrets, so only the fields that are listed here are copied from them. Ids become
names before the request runs, because it may delete what they name.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from functools import partial
from typing import Any, Final, TypeGuard

from aiohttp import web

from garage_lite.core.errors import NoSuchBucket
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.migrations.console import with_audit_details
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.admin_tokens import AdminToken
from garage_lite.core.store.catalog.bucket_rows import local_aliases_of
from garage_lite.web.admin.handlers.health_probes import display_name
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.operation import AdminOperation, Body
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
_OBJECTS: Final = re.compile(r"/api/objects/(?P<bucket_id>\w+)/")


def bucket_name(admin: AdminContext, bucket_id: str) -> str:
    """Return a bucket's name as the console shows it, or else the start of its id."""
    try:
        bucket = admin.catalog.bucket_by_id(BucketId(bytes.fromhex(bucket_id)))
    except NoSuchBucket, ValueError:
        return bucket_id[:16]
    names = sorted((name for name, _ in bucket.aliases.items()), key=lambda name: "." in name)
    names += [name for key_id, name in local_aliases_of(bucket) if admin.catalog.key(key_id)]
    return names[0] if names else bucket_id[:16]


def details_of(admin: AdminContext | None, action: str, fields: Any) -> dict[str, Any]:
    """Return what an audit entry shows of a request's fields, which may be any JSON.

    `action` is the name of an Admin API operation, or a path of the console. `admin` is None while
    no node runs, and ids are then left out.
    """
    operation = None if admin is None else admin.operations.get(action)
    fields = _flattened(operation, fields)
    if fields is None:
        return {}
    if files_path := _OBJECTS.search(action):
        fields |= {"bucketId": files_path["bucket_id"], "toBucketId": fields.get("bucket")}
        if "kind" in fields:
            fields |= _paths_of_job(fields)
        details = _copied(fields, _COPIED_FOR_FILES)
    else:
        details = _copied(fields, _COPIED)

    if rights := _rights(fields):
        details["rights"] = rights
    if operation is not None and operation.audit_variant is not None:
        variant = operation.audit_variant(fields)
    else:
        variant = _variant(action, fields, details)
    if variant:
        details["variant"] = variant
    if admin is not None:
        details |= _resolved(admin, fields)
    return details


def _flattened(operation: AdminOperation | None, fields: Any) -> dict[str, Any] | None:
    """Return a request's parameters and body as one new dict, or None if they have another form.

    The parameter `id` is repeated under a name that says what it identifies, such as `bucketId`.
    """
    takes_list = operation is not None and operation.body is Body.LIST
    if takes_list and isinstance(fields, list):
        fields = {"nodes": fields}
    if not isinstance(fields, dict):
        return None
    flat = {**_mapping(fields.get("body")), **fields}
    if operation is not None and operation.audit_id is not None:
        flat.setdefault(operation.audit_id, flat.get("id"))
    return flat


def _copied(fields: Mapping[str, Any], entry_names: Mapping[str, str]) -> dict[str, Any]:
    """Return the texts, integers and lists of texts in the fields that `entry_names` lists."""
    details: dict[str, Any] = {}
    for field, name in entry_names.items():
        value = fields.get(field)
        if _is_text(value):
            details[name] = value
        elif type(value) is int:  # `isinstance` would also accept a boolean.
            details[name] = str(value)
        elif isinstance(value, list) and any(map(_is_text, value)):
            details[name] = list(filter(_is_text, value))
    return details


def _rights(fields: Mapping[str, Any]) -> list[str]:
    """Return the permissions that the request gives or takes away."""
    permissions = _mapping(fields.get("permissions"))
    return [right for right in _RIGHTS if permissions.get(right)]


def _paths_of_job(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return a job's target, and its folder if it takes everything in one. The top is "/"."""
    everything = fields.get("everything")
    paths = {"folder": everything}
    if everything:
        paths["folder"] = _mapping(everything).get("folder") or "/"
    if "to" in fields:
        target = "".join(filter(_is_text, [fields["to"], fields.get("name")]))
        paths["to"] = target or "/"
    targets = fields.get("targets")
    if isinstance(targets, list) and targets and _is_text(targets[0]):
        folder, _, _ = targets[0].removesuffix("/").rpartition("/")
        paths["to"] = targets[0] if len(targets) == 1 else f"{folder}/"
    return paths


def _variant(action: str, fields: Mapping[str, Any], names: Mapping[str, Any]) -> str | None:
    """Return which form of an action was requested, if its sentence depends on that."""
    if action.endswith("/jobs") and fields.get("kind") in ("copy", "delete", "move", "restore"):
        return str(fields["kind"])
    if action.endswith("/delete"):
        return next((name for name in ("file", "folder") if name in names), None)
    if fields.get("verb") in ("restart_box", "switch_off"):
        return str(fields["verb"])
    if isinstance(fields.get("enabled"), bool):
        return "on" if fields["enabled"] else "off"
    return None


def _resolved(admin: AdminContext, fields: dict[str, Any]) -> dict[str, Any]:
    """Return the names of the buckets, keys, tokens and nodes whose ids are in `fields`."""
    ids = {field: value for field, value in fields.items() if _is_text(value)}
    names: dict[str, Any] = {}
    if "bucketId" in ids:
        names["bucket"] = bucket_name(admin, ids["bucketId"])
    if "toBucketId" in ids:
        names["toBucket"] = bucket_name(admin, ids["toBucketId"])
    if "accessKeyId" in ids:
        key = admin.catalog.key(ids["accessKeyId"])
        # An unknown id in a body is not shown, because it may be a secret typed in the wrong field.
        is_from_url = "id" in ids
        if key is not None or is_from_url:
            names["key"] = _name_or_id(key, ids["accessKeyId"])
    if "tokenId" in ids:
        names["token"] = _name_or_id(admin.catalog.admin_token(ids["tokenId"]), ids["tokenId"])
    if node_ids := _node_ids(fields):
        names["node"] = [_node_name(admin, node_id) for node_id in node_ids]
    return names


def _name_or_id(row: AccessKey | AdminToken | None, row_id: str) -> str:
    """Return the name of a key or token, or the start of its id if it is unknown or unnamed."""
    if row is not None and row.name.value:
        return row.name.value
    return row_id[:16]


def _node_ids(fields: Mapping[str, Any]) -> list[str]:
    """Return the nodes that a request names: as `id@address`, in a layout's roles, or alone."""
    if isinstance(fields.get("nodes"), list):
        return [peer.partition("@")[0] for peer in fields["nodes"] if isinstance(peer, str)]
    if isinstance(fields.get("roles"), list):
        ids = [_mapping(role).get("id") for role in fields["roles"]]
        return [node_id for node_id in ids if isinstance(node_id, str)]
    if _is_text(fields.get("node")):
        return [fields["node"]]
    return []


def _node_name(admin: AdminContext, node_id: str) -> str:
    """Return a node's name as the console shows it, or else the start of its id."""
    if node_id == "self":
        node_id = admin.facts.node.hex()
    if not _HEX_ID.fullmatch(node_id):
        return node_id[:16]
    return display_name(admin, NodeId(bytes.fromhex(node_id))) or node_id[:16]


def _is_text(value: Any) -> TypeGuard[str]:
    return isinstance(value, str) and value != ""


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
    find_details = partial(details_of, _admin(ctx))
    return as_json([with_audit_details(each, find_details) for each in ctx.console.audit.entries()])


ROUTES: Final = (Route("GET", "/api/audit", show),)
