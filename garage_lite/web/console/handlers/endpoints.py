"""The URLs at which the user's applications reach this node, and their settings."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from dataclasses import asdict
from typing import Any, Final
from urllib.parse import urlsplit

from aiohttp import web

from garage_lite.core.home_network import HomeNetwork, Reach, is_proxied
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.text.message import coded
from garage_lite.core.wire.address import url_of
from garage_lite.core.wire.interfaces import WILDCARDS
from garage_lite.web.admin.handlers.access_keys import existing_key
from garage_lite.web.admin.handlers.addresses import is_set_as_vpn, public_s3_url, public_site_url
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.handlers.snippets import BucketAccess, snippets
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.console.state.network import own_address, read_network
from garage_lite.web.console.state.rights import require_own_key, visible_buckets

Endpoint = tuple[str, Reach]


async def s3_endpoints(ctx: RequestContext) -> list[Endpoint]:
    """Return the URLs of the S3 API, at most one for each reach. The first is the one to use.

    That is the away address if the owner has one. Otherwise it is the S3 port on the host by which
    the user reached the console. Raises AdminError if there is neither.
    """
    admin, network = ctx.node.admin, await read_network(ctx.console.files)
    facts, away, port = admin.facts, public_s3_url(admin), admin.facts.s3_port
    found: dict[Reach, str] = {}
    if away is not None:
        reach = network.reach(urlsplit(away).hostname or "")
        found[Reach.VPN if is_set_as_vpn(admin, away) else reach] = away.rstrip("/")
    elif port is None:
        raise AdminError(
            "ServiceUnavailable", coded("endpoint.no_s3", "This box does not serve S3 on a port.")
        )
    # Behind a proxy or in a container, the port that the node knows may lead nowhere.
    is_open = facts.s3_host in WILDCARDS and not facts.s3_endpoint
    if port is not None:
        here = _request_reach(ctx, network)
        is_certain = is_open and (ctx.console.machine is not None or Reach.VPN in found)
        if away is None or (is_certain and here is Reach.HOME):
            found.setdefault(here, _url_on_request_host(ctx, port, facts.s3_secure))
        vpn_hosts = [host for host in network.vpn_hosts if ":" not in host or facts.s3_host == "::"]
        if is_open and vpn_hosts and not facts.s3_secure:  # A certificate names no such address.
            found.setdefault(Reach.VPN, url_of(vpn_hosts[0], port))
    return [(url, reach) for reach, url in found.items()]


async def console_endpoints(ctx: RequestContext) -> list[Endpoint]:
    """Return the URLs of the console's ports, at most one for each reach, with the widest first."""
    console, request, domain = ctx.console, ctx.request, ctx.node.admin.domain
    network, found = await read_network(console.files), dict[Reach, str]()
    public = [domain.console_url() if domain else None, console.origin_check.public_url]
    hosts = {urlsplit(url).hostname or "": url for url in public if url}
    for host, url in hosts.items():
        found.setdefault(network.reach(host), url)
    if _request_host(ctx) not in hosts:
        is_secure = request.secure or request.headers.get("X-Forwarded-Proto") == "https"
        here = f"{'https' if is_secure else 'http'}://{request.host}"
        found.setdefault(_request_reach(ctx, network), here)
    for url in await asyncio.to_thread(console.home_urls):
        # A container's home address may lead nowhere, and a certificate names none of these.
        reach = network.reach(urlsplit(url).hostname or "")
        if url.startswith("http:") and (reach is Reach.VPN or console.machine is not None):
            found.setdefault(reach, url)
    order = (Reach.ANYWHERE, Reach.VPN, Reach.HOME)
    return [(found[reach].rstrip("/"), reach) for reach in order if reach in found]


def _request_reach(ctx: RequestContext, network: HomeNetwork) -> Reach:
    """Return from where the host in the user's address bar works."""
    request, own = ctx.request, own_address(ctx.request)
    if is_proxied(request.headers) or not own:
        return network.reach(_request_host(ctx))
    if not network.includes(request.remote, own):
        return Reach.ANYWHERE
    reaches = (network.reach(own), network.reach(_request_host(ctx)))
    return Reach.VPN if Reach.VPN in reaches else Reach.HOME


def link_addresses(endpoints: list[Endpoint], link: Callable[[str], str]) -> dict[str, Any]:
    """Return a link's `url` and `reach`, and those of its `others`. `link` completes a URL."""
    first, *others = ({"url": link(url), "reach": reach} for url, reach in endpoints)
    return {**first, "others": others}


def _request_host(ctx: RequestContext) -> str:
    return urlsplit(f"//{ctx.request.headers.get('Host', '')}").hostname or "localhost"


def _url_on_request_host(ctx: RequestContext, port: int, secure: bool) -> str:
    return url_of(_request_host(ctx), port, "https" if secure else "http")


async def show(ctx: RequestContext) -> web.StreamResponse:
    shown = link_addresses(await s3_endpoints(ctx), str)
    return as_json({"s3": shown["url"], "region": ctx.node.admin.facts.region, **shown})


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


def bucket_access(ctx: RequestContext, url: str, key: AccessKey, path: str) -> BucketAccess:
    """`path` is a bucket's name, which a slash and a prefix may follow. Raises AdminError."""
    admin, (bucket, _, prefix) = ctx.node.admin, path.partition("/")
    if not re.fullmatch(r"[A-Za-z0-9._-]+", bucket):
        raise bad_request("`path` must begin with the name of a bucket")
    place = url, admin.facts.region, bucket
    return BucketAccess(*place, key.id, key.secret, public_site_url(admin, bucket), prefix)


async def show_applications(ctx: RequestContext) -> web.StreamResponse:
    """Return the settings with which applications reach `path` with the access key `key`."""
    query, t = ctx.request.query, ctx.t
    require_own_key(ctx, query.get("key", ""))
    key = existing_key(ctx.node.admin, query.get("key", ""))
    url, reach = (await s3_endpoints(ctx))[0]
    access = bucket_access(ctx, url, key, query.get("path", ""))
    lines = (f"{t(f'connect.{name}')}: {value}" for name, value in access.facts.items())
    found = [asdict(each) | {"hints": each.hints(t)} for each in snippets(access)]
    return as_json({"summary": "\n".join(lines), "snippets": found, "url": url, "reach": reach})


ROUTES: Final = (
    Route("GET", "/api/endpoints", show, AccessLevel.MEMBER),
    Route("GET", "/api/endpoints/sites", show_sites, AccessLevel.MEMBER),
    Route("GET", "/api/endpoints/applications", show_applications, AccessLevel.MEMBER),
)
