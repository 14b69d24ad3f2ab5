"""The contents of the console's sidebar: the user's places, and the free space.

GET /api/places[?bucket=<id>]   {"places", "hasMore", "space"}

A place is a bucket, or a folder that a member was given. Its fields are `id` (of the bucket),
`folder`, `name` (of the bucket), `isOwn` and `hasBin`.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final, NamedTuple

from aiohttp import web

from garage_lite.core.errors import Unavailable
from garage_lite.core.model.access.actions import LIST_VERSIONS
from garage_lite.core.model.accounts import CREATOR
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.ordering import folded
from garage_lite.core.tasks import yielding
from garage_lite.web.admin.handlers.accounts import account_json
from garage_lite.web.admin.handlers.cluster import nodes_json
from garage_lite.web.admin.handlers.statistics import free_data_bytes
from garage_lite.web.console.handlers.audit import bucket_name
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.console.state.rights import is_own_space, rights_of, visible_buckets

PLACES_MAX: Final = 8
"""The sidebar has room for this many. The list of all buckets has the others."""


class _Place(NamedTuple):
    bucket: Bucket
    folder: str
    name: str
    is_own: bool

    @property
    def rank(self) -> tuple[bool, bytes]:
        """The user's own space comes first, and the others by the name that the sidebar shows."""
        shown = self.folder.removesuffix("/").rpartition("/")[2] or self.name
        return not self.is_own, folded(shown.encode())


async def list_places(ctx: RequestContext) -> web.StreamResponse:
    """List the first places, and that of the open `bucket` if it is not among them.

    An administrator can open the members' own buckets, but they are not places.
    """
    buckets = await visible_buckets(ctx)
    open_id = ctx.request.query.get("bucket")
    places: list[_Place] = []
    async for bucket in yielding(buckets, 20):
        is_of_other_person = bucket.documents.get(CREATOR) not in (None, "", ctx.account_id)
        if ctx.is_member or not is_of_other_person or bucket.id.hex() == open_id:
            places += _places_in(ctx, bucket)
    places.sort(key=lambda place: place.rank)
    shown = places[:PLACES_MAX]
    if not any(place.bucket.id.hex() == open_id for place in shown):
        shown += [place for place in places if place.bucket.id.hex() == open_id][:1]
    return as_json(
        {
            "places": [_place_json(ctx, place) for place in shown],
            "hasMore": len(shown) < len(places),
            "space": await _space(ctx),
        }
    )


def _places_in(ctx: RequestContext, bucket: Bucket) -> list[_Place]:
    name = bucket_name(ctx.node.admin, bucket.id.hex())
    is_own = is_own_space(ctx, bucket)
    # An identity policy can give access without naming a folder.
    folders = rights_of(ctx, bucket).folders() or [""]
    return [_Place(bucket, folder, name, is_own and not folder) for folder in folders]


def _place_json(ctx: RequestContext, place: _Place) -> dict[str, object]:
    rights = rights_of(ctx, place.bucket)
    keeps_versions = place.bucket.versioning.value != Versioning.OFF
    sees_versions = rights.may_list(place.folder.encode(), LIST_VERSIONS, deep=True)
    return {
        "id": place.bucket.id.hex(),
        "folder": place.folder,
        "name": place.name,
        "isOwn": place.is_own,
        "hasBin": keeps_versions and sees_versions,
    }


async def _space(ctx: RequestContext) -> dict[str, float] | None:
    """Return the `free` bytes and the `usedShare`, of the cluster or of a member's quota."""
    if ctx.own_copy is not None:
        return None
    with suppress(Unavailable):
        return await (_space_of_quota(ctx) if ctx.is_member else _space_of_disks(ctx))
    return None


async def _space_of_disks(ctx: RequestContext) -> dict[str, float] | None:
    nodes = (await nodes_json(ctx.node.admin)).values()
    storing = [node for node in nodes if (role := node.get("role")) and role.get("capacity")]
    disks = [disk for node in storing if (disk := node.get("dataPartition"))]
    total = sum(disk["total"] for disk in disks)
    if not total:
        return None
    available = sum(disk["available"] for disk in disks)
    return {"free": await free_data_bytes(ctx.node.admin), "usedShare": 1 - available / total}


async def _space_of_quota(ctx: RequestContext) -> dict[str, float] | None:
    assert ctx.account is not None
    account = await account_json(ctx.node.admin, ctx.account)
    quota, used = account["quota"], account["usedBytes"]
    if not quota or used is None:
        return None
    return {"free": max(quota - used, 0), "usedShare": used / quota}


ROUTES: Final = (Route("GET", "/api/places", list_places, AccessLevel.MEMBER),)
