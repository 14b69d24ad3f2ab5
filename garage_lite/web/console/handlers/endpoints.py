"""The URLs at which the user's applications reach this node, and their settings."""

from __future__ import annotations

import re
from dataclasses import asdict
from typing import Final
from urllib.parse import urlsplit

from aiohttp import web

from garage_lite.core.model.access_keys import AccessKey
from garage_lite.web.admin.handlers.access_keys import existing_key
from garage_lite.web.admin.handlers.addresses import public_s3_url, public_site_url
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.handlers.snippets import BucketAccess, snippets
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.console.state.rights import require_own_key, visible_buckets


def s3_endpoint(ctx: RequestContext) -> str:
    """Return the URL of the S3 API.

    This is the public address if there is one. Otherwise it is the S3 port on the host by which the
    user reached the console. Raises AdminError if S3 has no port.
    """
    facts, public = ctx.node.admin.facts, public_s3_url(ctx.node.admin)
    if public is not None:
        return public.rstrip("/")
    if facts.s3_port is None:
        raise AdminError("ServiceUnavailable", "This node does not serve S3 on a port.")
    return _url_on_request_host(ctx, facts.s3_port, facts.s3_secure)


def _url_on_request_host(ctx: RequestContext, port: int, secure: bool) -> str:
    host = urlsplit(f"//{ctx.request.headers.get('Host', '')}").hostname or "localhost"
    shown = f"[{host}]" if ":" in host else host
    return f"{'https' if secure else 'http'}://{shown}:{port}"


async def show(ctx: RequestContext) -> web.StreamResponse:
    return as_json({"s3": s3_endpoint(ctx), "region": ctx.node.admin.facts.region})


async def show_sites(ctx: RequestContext) -> web.StreamResponse:
    """Return the website endpoint, on the host by which the user reached the console, and the root
    domain of websites. Each is null if there is none.

    `public` lists the websites under the owner's domain, or is null if no domain is set. The `url`
    of a website is null until it works.
    """
    facts, https = ctx.node.admin.facts, ctx.node.admin.domain
    public = None if https is None else https.public_websites()
    if public is not None and ctx.is_member:
        own = {name for bucket in await visible_buckets(ctx) for name, _ in bucket.aliases.items()}
        public = [site for site in public if site["alias"] in own]
    here = None
    if facts.site_port is not None:
        here = _url_on_request_host(ctx, facts.site_port, facts.site_secure)
    return as_json({"here": here, "rootDomain": facts.site_root_domain, "public": public})


def bucket_access(ctx: RequestContext, key: AccessKey, path: str) -> BucketAccess:
    """`path` is a bucket's name, which a slash and a prefix may follow. Raises AdminError."""
    admin, (bucket, _, prefix) = ctx.node.admin, path.partition("/")
    if not re.fullmatch(r"[A-Za-z0-9._-]+", bucket):
        raise bad_request("`path` must begin with the name of a bucket")
    place = s3_endpoint(ctx), admin.facts.region, bucket
    return BucketAccess(*place, key.id, key.secret, public_site_url(admin, bucket), prefix)


async def show_applications(ctx: RequestContext) -> web.StreamResponse:
    """Return the settings with which applications reach `path` with the access key `key`."""
    query, t = ctx.request.query, ctx.t
    require_own_key(ctx, query.get("key", ""))
    key = existing_key(ctx.node.admin, query.get("key", ""))
    access = bucket_access(ctx, key, query.get("path", ""))
    lines = (f"{t(f'connect.{name}')}: {value}" for name, value in access.facts.items())
    found = [asdict(each) | {"hints": each.hints(t)} for each in snippets(access)]
    return as_json({"summary": "\n".join(lines), "snippets": found})


ROUTES: Final = (
    Route("GET", "/api/endpoints", show, AccessLevel.MEMBER),
    Route("GET", "/api/endpoints/sites", show_sites, AccessLevel.MEMBER),
    Route("GET", "/api/endpoints/applications", show_applications, AccessLevel.MEMBER),
)
