"""Connects imports and mirrors to a running node. Each is loaded on first use."""

from __future__ import annotations

import asyncio
import importlib
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING

from garage_lite.core.block.pacing import TokenBucket
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.store.bucket_config import BucketConfig
from garage_lite.core.workers.runtime.lazy import Lazy
from garage_lite.core.workers.runtime.variables import RESYNC_BANDWIDTH
from garage_lite.node import Node
from garage_lite.services.transfer.importing.context import CREDENTIALS, ImportContext
from garage_lite.services.transfer.importing.operations import IMPORTS
from garage_lite.web.admin.protocol.context import AdminContext

if TYPE_CHECKING:
    from garage_lite.services.transfer.importing.service import Imports
    from garage_lite.services.transfer.mirror.service import Mirrors


def add_imports(node: Node, admin: AdminContext) -> AbstractAsyncContextManager[None]:
    """Return the context that resumes an interrupted import, and interrupts it at the end."""
    files, directory = node.monitored_files, f"{node.config.metadata_dir}/imports"

    async def load() -> Imports:
        from garage_lite.services.transfer.importing.service import Imports

        access = BucketConfig(node.buckets, node.catalog)
        store = node.storage, node.objects, node.uploads, access, node.keys
        return await Imports.load(ImportContext(*store, node.workers.runner, files, directory))

    imports = Lazy(load, lambda: files.exists(directory), saves_alone=True)
    admin.services.add(IMPORTS, imports)
    return imports.running(
        lambda service: service.stop(), lambda: files.exists(f"{directory}/{CREDENTIALS}.json")
    )


def lazy_mirrors(node: Node, mesh: Mesh, admin: AdminContext) -> Lazy[Mirrors]:
    platform, directory = node.platform, f"{node.config.metadata_dir}/mirrors"
    files = node.monitored_files

    def minute() -> int:
        return platform.minute_of_day(platform.clock.now_us())

    async def load() -> Mirrors:
        module = "garage_lite.services.transfer.mirror.service"
        await asyncio.to_thread(importlib.import_module, module)  # It would stall the event loop.
        from garage_lite.server.mirror_doubt import RestoredNode, SourceDoubt
        from garage_lite.services.transfer.mirror.service import Mirrors, MirrorServices

        limits = (
            (node.workers.peer_rate, mesh.uplink_bucket),
            (node.workers.variables.rate(RESYNC_BANDWIDTH, minute), TokenBucket()),
        )
        services = MirrorServices(
            node.workers.runner,
            files,
            directory,
            node.storage,
            node.catalog,
            lambda: admin.known,
            platform.minute_of_day,
            SourceDoubt(node, admin).reason,
            RestoredNode(node),
            limits,
        )
        return await Mirrors(services).start()

    return Lazy(
        load,
        lambda: files.exists(directory) and bool(own_names(files, directory)),
        saves_alone=True,
    )
