"""The public addresses of S3 and of websites, and the setting for the owner's proxy or VPN."""

from __future__ import annotations

import re
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

from garage_lite.context.node import NodeContext
from garage_lite.core.text.message import said
from garage_lite.core.text.normalize import trim
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.operation import changes, reads
from garage_lite.web.site.host import ascii_name
lazy from garage_lite.web.admin.api.cluster import PublicAddresses, SetPublicEndpointRequest

PROXY_SETTING: Final = "public-endpoint"
_VPN_SETTING: Final = "public-endpoint-vpn"
"""Repeats the address if it is a VPN's. It counts only while the two are equal."""
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}


def public_s3_url(context: NodeContext) -> str | None:
    """Return `public_endpoint`, or else the proxy's address, or else the domain's if it works."""
    own = None if context.domain is None else context.domain.s3_url()
    proxy: str | None = context.catalog.setting(PROXY_SETTING)
    return context.facts.s3_endpoint or proxy or own


def is_set_as_vpn(context: NodeContext, url: str | None) -> bool:
    return url is not None and url == context.catalog.setting(_VPN_SETTING)


def public_site_url(context: NodeContext, alias: str) -> str | None:
    """Return the address of a website bucket under this node's domain, if it works."""
    return None if context.domain is None else context.domain.site_url(alias)


@reads(ops.GetPublicAddresses, refresh=False)
async def get_addresses(context: NodeContext, request: None) -> PublicAddresses:
    return _addresses_json(context)


@changes(ops.SetPublicEndpoint, password=False, refresh=False)
async def set_endpoint(context: NodeContext, request: SetPublicEndpointRequest) -> PublicAddresses:
    """Set the S3 address of the owner's proxy or VPN for the cluster. An empty URL removes it."""
    text = trim(request["url"])
    url = parse_endpoint(text) if text else None
    if request.get("vpn") or context.catalog.setting(_VPN_SETTING):
        await context.settings.set(_VPN_SETTING, url if request.get("vpn") else None)
    await context.settings.set(PROXY_SETTING, url)
    return _addresses_json(context)


def _addresses_json(context: NodeContext) -> PublicAddresses:
    return {
        "s3Url": public_s3_url(context),
        "configuredUrl": context.facts.s3_endpoint,
        "proxyUrl": context.catalog.setting(PROXY_SETTING),
        "proxyIsVpn": is_set_as_vpn(context, context.catalog.setting(PROXY_SETTING)),
    }


def parse_endpoint(text: str) -> str:
    """Return a URL as browsers write its origin, since links are signed for exactly that host.
    Without a scheme, it is https. Raises AdminError, or BadRequest for the host."""
    wrong = bad_request(said(t"{text[:100]!r} is not an address such as https://s3.example.org"))
    try:
        parts = urlsplit(text if "://" in text else f"https://{text}")
        host, port = (parts.hostname or "").removesuffix("."), parts.port
    except ValueError:
        raise wrong from None
    if parts.scheme not in _DEFAULT_PORTS or "@" in parts.netloc or port == 0:
        raise wrong
    if parts.path.strip("/") or parts.query or parts.fragment:
        raise bad_request(
            "the address must not have a path, because S3 signatures cover the path. Give S3 a"
            " host name of its own, such as https://s3.example.org"
        )
    try:
        host = f"[{ip_address(host)}]" if ":" in host else str(ip_address(host))
    except ValueError:
        host = ascii_name(host)
        if len(host) > 253 or not re.fullmatch(r"([a-z0-9_-]{1,63}\.)*[a-z][a-z0-9_-]{0,62}", host):
            raise wrong from None
    if "%" in host:
        raise wrong
    return f"{parts.scheme}://{host}" + (
        "" if port in (None, _DEFAULT_PORTS[parts.scheme]) else f":{port}"
    )
