"""The store's services and the parts of a running node, in one object."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

from garage_lite.context.facts import NodeFacts
from garage_lite.context.last_results import LastResults
from garage_lite.context.services import Domain, NodeServices
from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.index_queries import IndexQueries
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.disk.monitor import Disks
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import NodeId
from garage_lite.core.net.lan.port_mapping import RouterPort
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.ports import Clock
from garage_lite.core.store.access_keys import AccessKeys
from garage_lite.core.store.buckets import Buckets
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.multipart.service import Uploads
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.store.settings import SharedSettings
from garage_lite.core.workers.bucket_jobs import BucketJobs
from garage_lite.core.workers.key_uses import KeyUses
from garage_lite.core.workers.membership.service import NodeMembership
from garage_lite.core.workers.registry import Workers
from garage_lite.core.workers.runtime.lazy import Lazy
lazy from garage_lite.core.store.accounts import Accounts


class DiskSpace(NamedTuple):
    """The space on a file system, in bytes."""

    available: int
    total: int


@dataclass(frozen=True, slots=True)
class NodeContext[S: NodeServices = NodeServices]:
    """The store's services, the node and its cluster. `S` says which services its user needs."""

    clock: Clock
    catalog: CatalogCache
    buckets: Buckets
    keys: AccessKeys
    uploads: Uploads
    storage: Storage
    facts: NodeFacts
    layout: ClusterLayout
    is_on_trial: Callable[[NodeId], bool]
    """Returns whether a node's update is not final yet."""
    metadata: MetadataStore
    metadata_space: Callable[[], DiskSpace]
    """Returns the space on the metadata file system. It may block."""
    workers: Workers
    """The background workers, with their queues and variables."""
    membership: NodeMembership
    bucket_jobs: Lazy[BucketJobs]
    cluster: Cluster
    services: S
    mesh: Mesh | None = None
    """The peers and their state, or None if the node does not listen for peers."""
    router_port: RouterPort | None = None
    """Maintains the port mapping on the router, or None if the node has no port of its own."""
    started_us: int = 0
    """The start of this process on the monotonic clock."""
    config_text: Callable[[], str] = str
    """Returns the current text of the configuration file, or "" if there is none. May block on disk
    I/O."""
    last_results: LastResults = field(default_factory=LastResults)
    key_uses: KeyUses = field(default_factory=KeyUses)
    file_index: IndexQueries | None = None

    @property
    def settings(self) -> SharedSettings:
        return SharedSettings(self.storage.tables, self.catalog)

    @property
    def accounts(self) -> Accounts:
        return Accounts(self.storage, self.catalog, self.keys, self.services.has_node_admin)

    @property
    def domain(self) -> Domain | None:
        """None unless a domain was ever set, or the owner has begun to set one."""
        service = self.services.https
        return None if service is None else service.loaded

    @property
    def up(self) -> frozenset[NodeId]:
        """The connected nodes, including this one."""
        return frozenset((self.facts.node, *self.cluster.peers.connected()))

    @property
    def known(self) -> list[NodeId]:
        """All nodes in the layout history or the mesh, including this one."""
        peers = (peer.node for peer in self.mesh.peers()) if self.mesh is not None else ()
        return sorted({*self.up, *self.layout.history.nodes(), *peers})

    @property
    def blocks(self) -> BlockStore:
        """This node's block store."""
        return self.workers.store

    @property
    def disks(self) -> Disks:
        return self.workers.store.files.disks

    async def briefly[T](
        self, measure: Callable[[NodeContext], Coroutine[Any, Any, T]], default: T
    ) -> T:
        """Return `measure(self)`, or its last result if that would mean waiting for a slow disk."""
        return await self.last_results.get(
            self.disks, measure.__name__, partial(measure, self), default
        )

    async def spaces(self) -> tuple[DiskSpace | None, DiskSpace | None]:
        """Return the space for data and that for metadata, each None if it is unknown."""
        unknown: tuple[DiskSpace | None, DiskSpace | None] = None, None
        return await self.briefly(NodeContext._measure_spaces, unknown)

    async def _measure_spaces(self) -> tuple[DiskSpace | None, DiskSpace | None]:
        return await asyncio.to_thread(lambda: (self._data_space(), self._try_metadata_space()))

    def _data_space(self) -> DiskSpace | None:
        """Return the space on the disks of all data directories, counting each disk once. Return
        None if a disk does not respond."""
        try:
            directories = self.blocks.files.directory_spaces()
        except GarageLiteError:
            return None
        disks = {directory.device: directory for directory in directories}.values()
        return DiskSpace(
            sum(one.free_bytes for one in disks), sum(one.total_bytes for one in disks)
        )

    def within_limit(self, disk: DiskSpace | None) -> DiskSpace | None:
        """Return the part of a disk's space that the storage limit lets this node use."""
        space = self.blocks.files.space
        limit, left = space.limit, space.left_bytes
        if disk is None or limit is None or left is None:
            return disk
        return DiskSpace(min(disk.available, left), min(disk.total, limit))

    def _try_metadata_space(self) -> DiskSpace | None:
        """Return the space on the metadata disk, or None if it does not respond."""
        try:
            return self.metadata_space()
        except OSError:
            return None
