"""The logged-in user as a principal of the file service, which makes every access decision."""

from __future__ import annotations

from garage_lite.core.ids import BucketId
from garage_lite.core.model.accounts import CREATOR, Level
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.store.catalog.bucket_rows import global_aliases_of
from garage_lite.core.store.files.principal import Principal
from garage_lite.core.store.files.rights import Rights, may_create_bucket, not_yours
from garage_lite.core.tasks import yielding
from garage_lite.web.console.state.context import RequestContext
from garage_lite.web.http.origin import Environment, joined


def principal_of(ctx: RequestContext) -> Principal:
    environment = Environment(ctx.console.clock, ctx.node.s3.settings.trusted_proxies)
    client = environment.client(ctx.request, joined(ctx.request.headers))
    return Principal.of_user(ctx.account_id, client)


def rights_of(ctx: RequestContext, bucket: Bucket) -> Rights:
    return Rights(ctx.node.s3.catalog, ctx.console.clock, principal_of(ctx), bucket)


async def visible_buckets(ctx: RequestContext) -> list[Bucket]:
    """Return the buckets in which something was given to the user, sorted by id."""
    buckets = yielding(ctx.node.s3.catalog.buckets(), 20)
    return [bucket async for bucket in buckets if rights_of(ctx, bucket).sees_bucket]


async def start_folder(ctx: RequestContext) -> dict[str, str] | None:
    """Return the bucket and folder in which the console opens, or None for the list of buckets.

    That is the user's only bucket or shared folder. An administrator can open the members' own
    buckets, but they do not count.
    """
    buckets = await visible_buckets(ctx)
    if not ctx.is_member:
        buckets = [each for each in buckets if not each.documents.get(CREATOR)]
    if len(buckets) != 1:
        return None
    folders = rights_of(ctx, buckets[0]).folders() if ctx.is_member else [""]
    return {"id": buckets[0].id.hex(), "folder": folders[0]} if len(folders) == 1 else None


def is_own_space(ctx: RequestContext, bucket: Bucket) -> bool:
    """Return whether the console calls a bucket "My files". A name that someone has chosen for a
    private space is shown as it is."""
    is_unnamed = any(name.endswith("private") for name in global_aliases_of(bucket))
    return ctx.is_member and is_unnamed and bucket.documents.get(CREATOR) == ctx.account_id


def manages(ctx: RequestContext, bucket: str) -> bool:
    """Return whether the user is an administrator, or owns this bucket or private space."""
    bucket_id = BucketId(bytes.fromhex(bucket))
    level = ctx.account.level(bucket_id) if ctx.account else None
    found = next((each for each in ctx.node.admin.catalog.buckets() if each.id == bucket_id), None)
    needed = Level.EDIT if found and found.documents.get(CREATOR) == ctx.account_id else Level.OWNER
    return not ctx.is_member or (level is not None and level.includes(needed))


def require_own_key(ctx: RequestContext, key_id: str) -> None:
    """Raise AccessDenied if a member asks about a key that is not the member's."""
    key = ctx.node.admin.catalog.key(key_id)
    if ctx.is_member and (key is None or key.account != ctx.account_id):
        raise not_yours()


def may_create(ctx: RequestContext, name: str) -> bool:
    """Return whether the member may create a bucket with this name."""
    return may_create_bucket(ctx.node.s3.catalog, ctx.console.clock, principal_of(ctx), name)
