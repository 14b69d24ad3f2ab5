"""What the operations work with: the verbs of the store and the parts of a running node."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from garage_lite.core.cluster.block.local import BlockStore
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import NodeId
from garage_lite.core.net.lan.port_mapping import PortKeeper
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.ports import Clock
from garage_lite.core.store.access_keys import Keys
from garage_lite.core.store.buckets import Buckets
from garage_lite.core.store.catalog.cache import Directory
from garage_lite.core.store.multipart.service import Uploads
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.workers.block.drain import DrainWatch
from garage_lite.core.workers.block.resync import ResyncQueue
from garage_lite.core.workers.block.scrub import ScrubWorker
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.core.workers.runtime.variables import LiveVariables
from garage_lite.web.admin.protocol.auth import Access


class Space(NamedTuple):
    """Room on a file system, bytes."""

    available: int
    total: int


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """What is fixed while the node runs."""

    node: NodeId
    hostname: str
    version: str
    python_version: str
    region: str
    rpc_address: str | None = None
    """host:port under which other nodes reach this one."""
    features: tuple[str, ...] = ()
    s3_endpoint: str | None = None
    s3_path_style: bool | None = None
    k2v_endpoint: str | None = None
    s3_root_domain: str | None = None
    site_root_domain: str | None = None
    s3_port: int | None = None
    """On which S3 is served; None: on no TCP port."""
    s3_secure: bool = False
    """Whether by TLS."""
    site_port: int | None = None
    """On which websites are served; None: on no TCP port."""
    site_secure: bool = False


@dataclass(frozen=True, slots=True)
class AdminContext:
    """One for the node."""

    facts: NodeFacts
    clock: Clock
    directory: Directory
    buckets: Buckets
    keys: Keys
    uploads: Uploads
    storage: Storage
    layout: ClusterLayout
    metadata: MetadataStore
    metadata_space: Callable[[], Space]
    """Asks the file system of the metadata; quick."""
    blocks: BlockStore
    workers: WorkerRunner
    variables: LiveVariables
    resync: ResyncQueue
    scrub: ScrubWorker
    drain: DrainWatch
    sync_tables: Callable[[], None]
    """Begins a sync of all rows with all peers."""
    is_recovering: Callable[[], bool]
    """Whether this node leaves some reads to others, until it has all rows again."""
    is_catching_up: Callable[[], bool]
    """Whether rows or blocks that it should hold are still coming."""
    cluster: Cluster
    access: Access
    """Who may call what over HTTP."""
    mesh: Mesh | None = None
    """Who the peers are and how they are doing; None for a node without a door to others."""
    metrics_text: Callable[[], str] | None = None
    """What /metrics answers, if it is served."""
    port_keeper: PortKeeper | None = None
    """Has the router let other nodes in; None for a node without a port of its own."""
    started_us: int = 0
    """When this process began, by the monotonic clock."""
    config_text: Callable[[], str] = str
    """The node's configuration file as it is; "" where there is none. May wait for a disk."""

    @property
    def up(self) -> frozenset[NodeId]:
        """The nodes that answer, this one among them."""
        return frozenset((self.facts.node, *self.cluster.peers.connected()))

    @property
    def known(self) -> list[NodeId]:
        """Every node of the layout's history or of the mesh, this one among them."""
        peers = (peer.node for peer in self.mesh.peers()) if self.mesh is not None else ()
        return sorted({*self.up, *self.layout.history.nodes(), *peers})

    def now_ms(self) -> int:
        return self.clock.now_us() // 1000

    def data_space(self) -> Space | None:
        """Of the disks of all data directories, each once; None if a disk does not answer."""
        try:
            directories, _ = self.blocks.files.status()
        except GarageLiteError:
            return None
        disks = {directory.device: directory for directory in directories}.values()
        return Space(sum(one.free_bytes for one in disks), sum(one.total_bytes for one in disks))

    def metadata_room(self) -> Space | None:
        """None if the disk does not answer."""
        try:
            return self.metadata_space()
        except OSError:
            return None
