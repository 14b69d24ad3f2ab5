"""Lets the home network read this node's own copy while the node has no quorum.

A request that only reads gets a view of the node whose services ask no peer, so the handlers have
no case for it. Every other request keeps the real node. Named accounts are refused there, because
their rights can't be checked. The node's own administrator keeps what needs no quorum, such as the
Wi-Fi settings and the removal of lost nodes.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.own_copy import OwnObjects, own_storage
from garage_lite.core.workers.runtime.variables import OFFLINE_READING
from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.admin.service import requested_operation
from garage_lite.web.console.state.context import AttachedNode, RequestContext, Route
from garage_lite.web.console.state.network import is_from_home

_PAGES: Final = ("/", "/login", "/api/session", "/api/places")
_FILES: Final = ("/api/objects/", "/api/search", "/api/links")
_READING_POSTS: Final = ("/zip", "/zip/check", "/folders/find")
_READING_OPERATIONS: Final = ("ListBucketsInfo", "GetBucketInfo", "GetBucketVersionUsage")


async def enter(ctx: RequestContext, route: Route | None) -> bool:
    """Set `offline`, and `own_copy` or `refusal`, for a request to a node that is cut off.

    Return whether the refusal applies to the node's own administrator too.
    """
    admin = ctx.node.admin
    check, is_on = admin.workers.copy_check, admin.workers.variables[OFFLINE_READING]
    obstacle = None
    if not check.stores_all():
        obstacle = "offline_partial"
    elif not check.complete_ms:
        obstacle = "offline_incomplete"
    elif not await is_from_home(ctx.console.files, ctx.request, router=False):
        obstacle = "offline_remote"
    elif not is_on:
        obstacle = "offline_off"
    ctx.offline = {"obstacle": obstacle, "since": None if obstacle else check.complete_ms}
    if not is_on:
        return False
    is_reading, needs_quorum = _classify(ctx, route)
    if is_reading and obstacle is None:
        ctx.own_copy = _own_copy(ctx.node)
        return False
    cause = obstacle or "offline_read_only"
    ctx.refusal = AdminError("ServiceUnavailable", ctx.t(f"error.{cause}"), cause)
    return needs_quorum


def _classify(ctx: RequestContext, route: Route | None) -> tuple[bool, bool]:
    """Return whether the own copy can serve the request, and whether it needs that or a quorum."""
    if route is None:
        name = requested_operation(ctx.request) or ""
        operation, is_reading = ctx.node.admin.operations.get(name), name in _READING_OPERATIONS
        return is_reading, is_reading or bool(
            operation and operation.members and operation.audit_text
        )
    if not route.path.startswith(_FILES):
        return route.path in _PAGES, False
    is_reading = route.method == "GET" or route.path.endswith(_READING_POSTS)
    return is_reading and not route.path.startswith("/api/links"), True


def _own_copy(node: AttachedNode) -> AttachedNode:
    storage, catalog = own_storage(node.admin.storage), node.admin.catalog.as_last_known()
    buckets = node.admin.buckets.reading_from(storage.tables)
    objects, listing = OwnObjects(storage), Listing(storage.tables)
    return replace(
        node,
        admin=replace(
            node.admin, catalog=catalog, storage=storage, buckets=buckets, file_index=None
        ),
        s3=replace(node.s3, catalog=catalog, objects=objects, listing=listing),
    )
