"""Gives the store this node's host names, and keeps the other nodes informed of them."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from collections.abc import AsyncIterator, Iterator
from typing import Final
from urllib.parse import urlsplit

from garage_lite.core.errors import BadRequest, GarageLiteError, Unavailable
from garage_lite.core.model.host_names import normal_host
from garage_lite.core.store.host_names import HostNames, all_conflicts
from garage_lite.core.tasks import in_background
from garage_lite.node import Node
from garage_lite.web.admin.handlers.addresses import PROXY_SETTING
from garage_lite.web.console.listener import HTTPS_DIRECTORY, ConsoleListeners
from garage_lite.web.site.host import ascii_name
lazy from garage_lite.services.certificates.service import saved_domain

log = logging.getLogger(__name__)

SHARE_SECONDS: Final = 2.0
"""Interval between comparisons of this node's names with its record. They need no I/O."""
WARNINGS_MAX: Final = 10


@contextlib.asynccontextmanager
async def host_names(node: Node, consoles: ConsoleListeners) -> AsyncIterator[None]:
    """Enter this before anything can create a bucket, and so before the HTTPS service starts."""
    hosts, console, config = node.buckets.hosts, consoles.console, node.config
    hosts.own = hosts.own._replace(machine=normal_host(socket.gethostname()))
    if consoles.has_public_port:
        directory = f"{console.account.directory}/{HTTPS_DIRECTORY}"
        hosts.own = hosts.own._replace(domain=await asyncio.to_thread(saved_domain, directory))

    def public_names() -> Iterator[str | None]:
        k2v = config.k2v_api and config.k2v_api.public_endpoint
        proxy = node.catalog.setting(PROXY_SETTING)
        for url in (config.s3_api.public_endpoint, k2v, proxy, console.origin_check.public_url):
            # No request has a host that is not a valid name.
            with contextlib.suppress(ValueError, BadRequest):
                yield ascii_name(urlsplit(url or "").hostname or "")

    hosts.name_sources.append(public_names)
    for conflict in all_conflicts(node.catalog, hosts.rules())[:WARNINGS_MAX]:
        log.warning("%s Rename a bucket, or stop publishing the website.", conflict.text)
    async with in_background(_keep_sharing(hosts)):
        yield


async def _keep_sharing(hosts: HostNames) -> None:
    last_error = None
    while True:
        await asyncio.sleep(SHARE_SECONDS)
        try:
            await hosts.share()
        except GarageLiteError as error:
            is_expected = isinstance(error, Unavailable) or error.message == last_error
            level, last_error = logging.DEBUG if is_expected else logging.WARNING, error.message
            log.log(level, "The other nodes don't know this node's host names yet: %s", last_error)
