"""Connects the dynamic DNS service to a running node. It is loaded on first use."""

from __future__ import annotations

import asyncio
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import TYPE_CHECKING

from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.disk.fs.interfaces import stable_hosts
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.node import Node
from garage_lite.server.admin_context import RouterFinder
from garage_lite.services.dynamic_dns.operations import DYNAMIC_DNS
from garage_lite.web.admin.protocol.context import AdminContext

if TYPE_CHECKING:
    from garage_lite.services.dynamic_dns.service import DynamicDns


def add_dynamic_dns(
    node: Node, mesh: Mesh, admin: AdminContext
) -> AbstractAsyncContextManager[None]:
    """Return the context in which the service runs, if a name is set."""
    files, directory = node.monitored_files, f"{node.config.metadata_dir}/dynamic-dns"
    routers = RouterFinder(node)

    async def router_address() -> str | None:
        router = await asyncio.to_thread(routers.ipv4)
        return None if router is None else await router.find_external_address()

    async def load() -> DynamicDns:
        from garage_lite.services.dynamic_dns.service import DynamicDns, HomeNetwork

        network = HomeNetwork(partial(stable_hosts, files), router_address, mesh.announce_name)
        runner, clock = node.workers.runner, node.platform.clock
        return await DynamicDns(runner, JobFiles(files, directory), clock, network).start()

    service = Lazy(
        load,
        lambda: files.exists(directory) and bool(own_names(files, directory)),
        saves_alone=True,
    )

    def names() -> list[str]:
        settings = service.loaded and service.loaded.settings
        return [settings.name] if settings else []

    node.buckets.hosts.name_sources.append(names)
    admin.services.add(DYNAMIC_DNS, service)
    return service.running(lambda loaded: loaded.stop())
