"""The types of the Admin API operations on the cluster layout."""

from typing import Literal, NotRequired, TypedDict

from garage_lite.web.admin.api.cluster import NodeAssignedRole
from garage_lite.web.admin.api.common import Count


class LayoutNodeRole(NodeAssignedRole):
    """The role of a node in the layout."""

    id: str
    """Node ID"""
    storedPartitions: NotRequired[Count | None]
    """Number of partitions stored on the node"""
    usableCapacity: NotRequired[Count | None]
    """Bytes of the capacity that the layout can use"""


class ZoneRedundancyAtLeast(TypedDict):
    """A minimum number of zones."""

    atLeast: Count
    """Number of zones"""


ZoneRedundancy = ZoneRedundancyAtLeast | Literal["maximum"]
"""The number of zones in which each partition is stored."""


class LayoutParameters(TypedDict):
    """The parameters of the layout computation."""

    zoneRedundancy: ZoneRedundancy
    """Number of zones in which each partition is stored"""
    dataReplicationFactor: NotRequired[Count]
    """Garage Lite: replication factor of data blocks, if it differs from that of metadata"""


class NodeRoleChangeResponse(TypedDict):
    """A staged change that assigns or removes a role."""

    id: str
    """Node ID"""
    zone: NotRequired[str]
    """Zone name"""
    tags: NotRequired[list[str]]
    """Node tags"""
    capacity: NotRequired[Count | None]
    """Storage capacity in bytes; null for a gateway"""
    remove: NotRequired[bool]
    """If true, the node's role is removed"""


class LayoutDurability(TypedDict):
    """Garage Lite: the fault tolerance of a layout once all nodes are up and have their copies."""

    survival: str
    """What remains if one place is lost: `no_layout`, `one_copy`, `one_place`, `data_only`, `reads`
    or `reads_and_writes`"""
    copies: Count
    """Copies of blocks or of metadata, whichever is lower"""
    places: Count
    """Lowest number of places that hold any partition"""
    mayLoseRecentWrites: bool
    """Whether one place alone can acknowledge a write"""


class ZoneWarning(TypedDict):
    """Garage Lite: zone names that are different spellings of one name."""

    zones: str
    """The names, quoted"""
    command: str
    """The command that stages one spelling for all of them"""


class GetClusterLayoutResponse(TypedDict):
    """The current layout and the staged changes."""

    version: Count
    """Layout version"""
    roles: list[LayoutNodeRole]
    """Current roles"""
    parameters: LayoutParameters
    """Current parameters"""
    partitionSize: Count
    """Maximum size of a partition in bytes"""
    stagedRoleChanges: list[NodeRoleChangeResponse]
    """Role changes that have not been applied yet"""
    stagedParameters: NotRequired[LayoutParameters | None]
    """Parameters that have not been applied yet"""
    durability: NotRequired[LayoutDurability]
    """Garage Lite, only with `details`: the layout's fault tolerance"""
    zoneWarnings: NotRequired[list[ZoneWarning]]
    """Garage Lite, only with `details`: zones with several spellings"""


class ClusterLayoutVersion(TypedDict):
    """One version of the layout."""

    version: Count
    """Layout version"""
    status: str
    """`Current`, `Draining` or `Historical`"""
    storageNodes: Count
    """Number of storage nodes"""
    gatewayNodes: Count
    """Number of gateway nodes"""


class NodeUpdateTrackers(TypedDict):
    """The progress of a node through a layout change, as layout versions."""

    ack: Count
    """Version to which the node writes"""
    sync: Count
    """Version whose data the node has synced"""
    syncAck: Count
    """Version that the node knows all nodes to have synced"""


class GetClusterLayoutHistoryResponse(TypedDict):
    """The history of layout versions."""

    currentVersion: Count
    """Current layout version"""
    minAck: Count
    """Latest version that all nodes have acknowledged"""
    versions: list[ClusterLayoutVersion]
    """Layout versions, newest first"""
    updateTrackers: NotRequired[dict[str, NodeUpdateTrackers] | None]
    """Progress of each node, while several versions are active"""


class NodeRoleChangeRequest(TypedDict):
    """A change to stage: either a role with a zone, or `remove`."""

    id: str
    """Node ID"""
    zone: NotRequired[str | None]
    """Zone name"""
    tags: NotRequired[list[str] | None]
    """Node tags"""
    capacity: NotRequired[Count | None]
    """Storage capacity in bytes; null for a gateway"""
    remove: NotRequired[bool | None]
    """If true, the node's role is removed"""


class UpdateLayoutParameters(TypedDict):
    """Layout parameters to stage."""

    zoneRedundancy: ZoneRedundancy
    """Number of zones in which each partition is to be stored"""


class UpdateClusterLayoutRequest(TypedDict, total=False):
    """Layout changes to stage."""

    roles: list[NodeRoleChangeRequest] | None
    """Role changes"""
    parameters: UpdateLayoutParameters | None
    """Parameter changes"""


UpdateClusterLayoutResponse = GetClusterLayoutResponse
"""The layout, with the changes that are now staged."""


class PreviewClusterLayoutChangesParameters(TypedDict, total=False):
    """The query of PreviewClusterLayoutChanges."""

    details: bool
    """Garage Lite: include the layout's fault tolerance, and warnings about its zone names"""


class ComputationStatNode(TypedDict):
    """Layout statistics of a node."""

    id: str
    """Node ID"""
    tags: list[str]
    """Node tags"""
    storedPartitions: Count
    """Number of partitions stored on the node"""
    newPartitions: Count
    """Number of those partitions that are new to the node"""
    totalCapacity: Count
    """Assigned capacity in bytes"""
    usableCapacity: Count
    """Bytes of the capacity that the layout can use"""


class ComputationStatZone(TypedDict):
    """Layout statistics of a zone."""

    name: str
    """Zone name"""
    nodes: list[ComputationStatNode]
    """Nodes in the zone"""
    totalReplicatedPartitions: Count
    """Number of partition replicas in the zone"""
    uniquePartitions: Count
    """Number of distinct partitions in the zone"""
    totalCapacity: Count
    """Assigned capacity in bytes"""
    usableCapacity: Count
    """Bytes of the capacity that the layout can use"""


class ComputationStat(TypedDict):
    """Statistics of a layout computation."""

    replicationFactor: Count
    """Number of replicas of each partition"""
    effectiveZoneRedundancy: Count
    """Number of zones in which each partition is stored"""
    partitionSize: Count
    """Maximum size of a partition in bytes"""
    previousPartitionSize: NotRequired[Count | None]
    """Maximum size of a partition in the previous layout, in bytes"""
    lowPartitionSize: bool
    """Whether the partition size is suspiciously small"""
    totalCapacity: Count
    """Assigned capacity in bytes"""
    usableCapacity: Count
    """Bytes of the capacity that the layout can use"""
    effectiveCapacity: Count
    """Bytes of object data that can be stored, after replication"""
    lowUsableCapacity: bool
    """Whether a large part of the capacity cannot be used"""
    totalMovedPartitions: NotRequired[Count | None]
    """Number of partition replicas to transfer"""
    zones: list[ComputationStatZone]
    """Statistics of each zone"""


class PreviewClusterLayoutChangesResponse(TypedDict, total=False):
    """The layout that the staged changes would produce, or an error."""

    error: str
    """Why the layout cannot be computed"""
    message: list[str]
    """Human-readable report of the computation; do not parse it"""
    statistics: ComputationStat | None
    """Statistics of the computation"""
    newLayout: GetClusterLayoutResponse
    """The resulting layout"""


class ApplyClusterLayoutRequest(TypedDict):
    """The layout version to apply."""

    version: Count
    """New version number, which must be the current version plus one"""


class ApplyClusterLayoutResponse(TypedDict):
    """The layout that was applied."""

    message: list[str]
    """Human-readable report of the computation; do not parse it"""
    statistics: NotRequired[ComputationStat | None]
    """Statistics of the computation"""
    layout: GetClusterLayoutResponse
    """The new layout"""


class ClusterLayoutSkipDeadNodesRequest(TypedDict):
    """The layout version that should stop waiting for dead nodes."""

    version: Count
    """Layout version"""
    allowMissingData: NotRequired[bool | None]
    """Also give up the data that only the nodes that are down have. This takes effect when the
    running replicas have synced, which may be after the response."""


class ClusterLayoutSkipDeadNodesResponse(TypedDict):
    """The nodes that were skipped."""

    ackUpdated: list[str]
    """Nodes now assumed to have acknowledged the version"""
    syncUpdated: list[str]
    """Nodes now assumed to have synced the version"""


RevertClusterLayoutResponse = GetClusterLayoutResponse
"""The layout, without staged changes."""
