"""The dependencies of the admin operations: the store's services and the parts of a running
node.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.layout.feature_gate import FeatureGate
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.backups import BackupRecord, Progress, Verification
from garage_lite.core.ids import NodeId
from garage_lite.core.net.lan.port_mapping import PortMapper
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.ports import Clock, VolumeState
from garage_lite.core.store.access_keys import AccessKeys
from garage_lite.core.store.buckets import Buckets
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.multipart.service import Uploads
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.workers.bucket_jobs import BucketJobs
from garage_lite.core.workers.registry import Workers
from garage_lite.services.certificates.feature import HttpsFeature
from garage_lite.services.transfer.importing.loader import ImportLoader
from garage_lite.services.transfer.mirror.loader import MirrorLoader
from garage_lite.web.admin.protocol.auth import TokenAuthorizer


class DiskSpace(NamedTuple):
    """The space on a file system, in bytes."""

    available: int
    total: int


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """Properties of the node that do not change while it runs."""

    node: NodeId
    hostname: str
    version: str
    python_version: str
    region: str
    rpc_address: str | None = None
    """The host:port at which other nodes reach this one."""
    features: tuple[str, ...] = ()
    s3_endpoint: str | None = None
    s3_path_style: bool | None = None
    k2v_endpoint: str | None = None
    s3_root_domain: str | None = None
    site_root_domain: str | None = None
    s3_port: int | None = None
    """The TCP port of the S3 API, or None if it has none."""
    s3_secure: bool = False
    """Whether the S3 port uses TLS."""
    site_port: int | None = None
    """The TCP port of the website endpoint, or None if it has none."""
    site_secure: bool = False


class Backups(Protocol):
    """The node's backups, as `services/backup/service.py` documents them."""

    record: BackupRecord
    progress: Progress | None
    verification: Verification | None
    directories: list[str]

    @property
    def is_running(self) -> bool: ...

    @property
    def refusal(self) -> str | None: ...

    async def set_schedule(self, path: str, interval_s: int, force: bool) -> None: ...

    async def clear_schedule(self) -> None: ...

    def run_now(self) -> None: ...

    def verify_now(self) -> None: ...


@dataclass(frozen=True, slots=True)
class StoreContext:
    """The store's services. The operations on access keys, buckets and objects need no more."""

    clock: Clock
    catalog: CatalogCache
    buckets: Buckets
    keys: AccessKeys
    uploads: Uploads
    storage: Storage


@dataclass(frozen=True, slots=True)
class AdminContext(StoreContext):
    """The store's services plus the node and its cluster, for all other operations."""

    facts: NodeFacts
    layout: ClusterLayout
    features: FeatureGate
    metadata: MetadataStore
    metadata_space: Callable[[], DiskSpace]
    """Returns the space on the metadata file system. The call is fast."""
    workers: Workers
    """The background workers, with their queues and variables."""
    bucket_jobs: BucketJobs
    cluster: Cluster
    access: TokenAuthorizer
    """Authorizes HTTP requests."""
    mesh: Mesh | None = None
    """The peers and their state, or None if the node does not listen for peers."""
    metrics_text: Callable[[], str] | None = None
    """Renders the response of /metrics, or None if metrics are not served."""
    port_mapper: PortMapper | None = None
    """Maintains the port mapping on the router, or None if the node has no port of its own."""
    metadata_volume: Callable[[], VolumeState] = VolumeState
    """Returns the state of the metadata file system. May block, and raises OSError."""
    started_us: int = 0
    """The start of this process on the monotonic clock."""
    config_text: Callable[[], str] = str
    """Returns the current text of the configuration file, or "" if there is none. May block on disk
    I/O."""
    https: HttpsFeature | None = None
    """The domain and its certificates. None if the node does not run as a process."""
    backups: Backups | None = None
    """None if the node does not run as a process."""
    imports: ImportLoader | None = None
    """None if the node does not run as a process."""
    mirrors: MirrorLoader | None = None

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

    def data_space(self) -> DiskSpace | None:
        """Return the space on the disks of all data directories, counting each disk once. Return
        None if a disk does not respond."""
        try:
            directories, _ = self.blocks.files.status()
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

    def try_metadata_space(self) -> DiskSpace | None:
        """Return the space on the metadata disk, or None if it does not respond."""
        try:
            return self.metadata_space()
        except OSError:
            return None
