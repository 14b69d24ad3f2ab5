"""Presigned S3 URLs, which stand in for share links while a node of the cluster is too old."""

from __future__ import annotations

from typing import Final
from urllib.parse import quote_from_bytes

from aiohttp import web

from garage_lite.core.limits import PRESIGN_SECONDS_MAX
from garage_lite.core.model.access.settings import names_key
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.files.principal import Kind, Principal
from garage_lite.core.store.files.rights import Rights
from garage_lite.core.text.coded import coded
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.console.handlers.endpoints import link_addresses, s3_endpoints
from garage_lite.web.console.objects.request import object_handler, requested_files, requested_key
from garage_lite.web.console.state.context import RequestContext, Route, as_json
from garage_lite.web.s3.auth.signer import Signer
from garage_lite.web.s3.handlers.buckets import names_of


def signing_key(
    ctx: RequestContext, bucket: Bucket, name: bytes, version: ObjectVersion
) -> AccessKey | None:
    """Choose the access key that signs a link, or return None if no key can read the object.

    Keys that never expire are preferred, so that links stay valid. Among those, the key with the
    fewest permissions wins.
    """
    catalog, clock, found = ctx.node.s3.catalog, ctx.node.s3.clock, []
    for key in catalog.access_keys():
        rights = bucket.permissions_of(key.id)
        if key.account or key.expired(clock.now_ms()) or not (rights or names_key(bucket, key.id)):
            continue
        if not Rights(catalog, clock, Principal(Kind.KEY, None, key.id), bucket).may_read(
            name, version
        ):
            continue
        found.append((key.expiration_ms.value is not None, int(rights), key.id, key))
    return min(found)[3] if found else None


async def share(ctx: RequestContext) -> web.StreamResponse:
    """Create a link to the object that is valid for the JSON `seconds`.

    The response is null if no access key can read the object.
    """
    files, key, fields = await requested_files(ctx), requested_key(ctx), await ctx.json()
    seconds = fields.get("seconds")
    if type(seconds) is not int or not 0 < seconds <= PRESIGN_SECONDS_MAX:
        raise bad_request(f"`seconds` must be at most {PRESIGN_SECONDS_MAX}")
    bucket, (_, version) = files.bucket, await files.stat(key)
    access_key = signing_key(ctx, bucket, key, version)
    if access_key is None:
        ctx.is_audited = False
        return as_json(None)
    names = names_of(bucket, access_key.aliases_by_bucket())
    if not names:
        raise bad_request(coded("share.no_alias", "The space has no name that a link could use"))
    path = f"/{names[0]}/{quote_from_bytes(key, safe='/-_.~')}"
    now_s = ctx.node.s3.clock.now_us() // 1_000_000
    region = ctx.node.s3.settings.region
    query = {"response-content-disposition": "attachment"}
    signer = Signer(access_key.id, access_key.secret, region, now_s)
    link = link_addresses(await s3_endpoints(ctx), lambda s3: signer.url(s3, path, query, seconds))
    return as_json({**link, "until": (now_s + seconds) * 1000, "key": access_key.name.value})


ROUTES: Final = (Route("POST", "/api/objects/{bucket}/share", object_handler(share)),)
