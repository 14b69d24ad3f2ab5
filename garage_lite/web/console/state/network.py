"""Applies the definition of the home network (core/home_network.py) to a request.

The machine's addresses are read anew each time, since a provider may change the IPv6 prefix.
"""

from __future__ import annotations

import asyncio

from aiohttp import web

from garage_lite.core.disk.fs.interfaces import home_network
from garage_lite.core.home_network import HomeNetwork, is_proxied, parse_ip
from garage_lite.core.ports import Files


async def read_network(files: Files) -> HomeNetwork:
    return await asyncio.to_thread(home_network, files)


def own_address(request: web.BaseRequest) -> str:
    """Return the IP address to which the client has connected, or "" if there is none."""
    own = request.get_extra_info("sockname")
    return own[0] if isinstance(own, tuple) else ""


async def is_from_home(files: Files, request: web.BaseRequest, *, router: bool = True) -> bool:
    """Return whether a request comes from the home network or the VPN, without a proxy.

    `router` says whether the router's own address counts. Some routers put it on the connections
    that they forward. But containers and virtual machines see their owner at that address too.
    """
    if is_proxied(request.headers):
        return False
    client, own = request.remote, own_address(request)
    if router and HomeNetwork().includes(client, own):
        return True  # Most logins need not wait for a thread.
    network = await read_network(files)
    is_router = str(parse_ip(client)) in network.routers
    return network.includes(client, own) and (router or not is_router)
