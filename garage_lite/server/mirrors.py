"""Connects the mirrors to a running node."""

from __future__ import annotations

from typing import TYPE_CHECKING

from garage_lite.core.block.pacing import TokenBucket
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.workers.runtime.variables import RESYNC_BANDWIDTH
from garage_lite.node import Node
from garage_lite.services.transfer.mirror.loader import MirrorLoader
from garage_lite.web.admin.protocol.context import AdminContext

if TYPE_CHECKING:
    from garage_lite.services.transfer.mirror.service import Mirrors


def mirror_loader(node: Node, mesh: Mesh, admin: AdminContext) -> MirrorLoader:
    platform, directory = node.platform, f"{node.config.metadata_dir}/mirrors"

    def minute() -> int:
        return platform.minute_of_day(platform.clock.now_us())

    def create() -> Mirrors:
        from garage_lite.server.mirror_doubt import RestoredNode, SourceDoubt
        from garage_lite.services.transfer.mirror.service import Mirrors, MirrorServices

        limits = (
            (node.workers.peer_rate, mesh.uplink_bucket),
            (node.workers.variables.rate(RESYNC_BANDWIDTH, minute), TokenBucket()),
        )
        return Mirrors(
            MirrorServices(
                platform.files,
                directory,
                node.storage,
                node.catalog,
                lambda: admin.known,
                platform.minute_of_day,
                SourceDoubt(node, admin).reason,
                RestoredNode(node),
                limits,
            )
        )

    return MirrorLoader(platform.files, directory, create)
