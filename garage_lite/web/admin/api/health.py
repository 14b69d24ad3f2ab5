"""The types of the Admin API operations on health, events and losses."""

from typing import Literal, NotRequired, TypedDict

from garage_lite.web.admin.api.common import Count, DateTime, MessageCode
from garage_lite.web.admin.api.layout import LayoutDurability, ZoneWarning


class ProblemParameters(TypedDict, total=False):
    """The query of ListClusterTroubles and ListClusterEvents."""

    details: bool
    """Has no effect, because the details are always included"""


class ConditionDetail(TypedDict, total=False):
    """Garage Lite: the details of a problem."""

    name: str
    """Host name of the node"""
    subject: str
    """What the problem is about, if a node can have several of its type"""
    path: str
    """Path of the disk"""
    reason: str
    """Error reported by the system"""
    reasonCode: MessageCode
    """Identifies the reason, whatever its wording"""
    percent: Count
    """Free disk space in percent"""
    seconds: int
    """How far the clock is ahead, in seconds"""
    count: Count
    """Number of affected items"""
    done: Count
    """Number of blocks that have come back from a backup"""
    total: Count
    """Number of blocks that are being restored from a backup, including those"""
    others: str
    """Names of the other nodes that the problem is about"""
    holders: str
    """Names of the former storage nodes that are offline, and may have the missing blocks"""
    holderNames: dict[str, str]
    """The same names, by node ID"""
    version: Count | str
    """Layout version, or the software version of an update"""
    loss: str
    """Kind of the unaccepted loss that the problem reports"""
    objects: list[str]
    """Some affected objects, as `bucket/key`"""
    objectCount: Count
    """Number of objects that are known to be affected"""
    since: Count
    """Time at which the problem was noticed, in Unix milliseconds"""
    at: Count
    """Time of a one-time event, such as a recovery, in Unix milliseconds"""
    mayBeOn: bool
    """Whether an offline node was reached only through nodes that are offline"""
    awayDays: Count
    """For how many days a node has been offline, if that is a week or more"""
    account: str
    """Name of the account whose quota has refused an upload"""
    bucket: str
    """Name of the bucket to which that upload went"""
    bucketId: str
    """ID of that bucket"""
    folder: str
    """Bucket and folder of a mass change"""
    back: NotRequired[int]
    """1 if its files are back, and only earlier changes of the same device are undecided"""
    device: str
    """Name of the device or person that made it"""
    time: str
    """Its first minute, in UTC"""
    before: str
    """The time to go back to, in RFC 3339"""
    versions: str
    """`kept` if its old versions never expire, or `gone` if some may be missing"""
    neededBytes: Count
    """Room that the upload needed"""
    keptBytes: Count
    """Size of the blocks that accepting the loss releases"""
    keepsBlocks: bool
    """Whether blocks are kept for an unaccepted loss"""
    refusesWrites: bool
    """Whether the node refuses writes because of the problem"""
    freeingMinutes: Count
    """Minutes until the space of deleted data is free"""
    disk: str
    """ID of the disk"""
    role: str
    """What the disk is used for: `metadata`, `data` or `backup`"""
    state: str
    """State of the disk"""
    smart: str
    """Signs of failure in the disk's SMART data, or an empty string"""
    outcome: str
    """How the emptying of a disk ended"""
    destination: str
    """Address of the backup"""
    because: str
    """Why a backup is overdue"""
    backup: str
    """Address of the backup from which data was recovered"""
    certificate: str
    """The certificate that could not be obtained or renewed"""
    targets: str
    """Names of the mirrors or notification targets that are behind"""
    id: str
    """ID of the missing cluster key"""
    until: str
    """The last day of something, such as Debian's updates for a flashed box, as YYYY-MM-DD"""
    hasEnded: bool
    """Whether that day has passed"""
    wentBack: bool
    """Whether the clock is behind the node's own data"""
    isBack: bool
    """For an outage that has ended: whether the node came back or was removed"""
    isRetired: bool
    """Whether the problem ended because the disk is no longer used"""
    turnedOff: bool
    """Whether the problem ended because the backup schedule was removed"""


class AnswerMassChangeRequest(TypedDict):
    """Garage Lite: the alert to end."""

    id: str
    """The `subject` of the problem"""
    stopWatching: NotRequired[bool | None]
    """Also stop watching its access key in its bucket. SetBucketKeyWatched reverses that."""


class SetBucketKeyWatchedRequest(TypedDict):
    """Garage Lite: whether a key's changes to a bucket can raise an alert."""

    bucketId: str
    """Bucket ID"""
    accessKeyId: str
    """Access key ID"""
    watched: bool
    """With false, the key is exempt. With true, the usual rules apply again."""


class ClusterEvent(TypedDict):
    """Garage Lite: the start or end of a problem."""

    at: DateTime
    """Time at which the event was recorded"""
    turn: str
    """`begun` or `ended`, or `noticed` for a one-time event"""
    kind: str
    """Type of problem"""
    node: str
    """ID of the affected node"""
    detail: ConditionDetail
    """Values for the problem's message"""
    topic: str
    """Name of the texts that describe the problem"""


ListClusterEventsResponse = list[ClusterEvent]
"""Garage Lite: the events of all nodes, newest first."""


class GetClusterHealthResponse(TypedDict):
    """The health of the cluster."""

    status: str
    """`healthy`, `degraded` or `unavailable`. Garage Lite: also `degraded` if a node has a storage
    fault, or if this node lacks blocks or is still looking for them"""
    knownNodes: Count
    """Number of nodes known to this node"""
    connectedNodes: Count
    """Number of nodes that are currently connected"""
    storageNodes: Count
    """Number of storage nodes in the layout"""
    storageNodesUp: Count
    """Number of storage nodes that are connected"""
    partitions: Count
    """Number of partitions"""
    partitionsQuorum: Count
    """Number of partitions with a quorum for reads and writes"""
    partitionsAllOk: Count
    """Number of partitions whose nodes are all connected"""


class ClusterSafety(TypedDict):
    """Garage Lite: the state of the data that has the fewest live replicas."""

    copies: Count
    """Intended number of replicas"""
    leastCopies: Count
    """Lowest number of live replicas"""
    writable: bool
    """Whether all data can be written"""
    readable: bool
    """Whether all data can be read"""


class TroubleCall(TypedDict):
    """Garage Lite: a request to this API."""

    operation: str
    """Operation name"""
    query: dict[str, str]
    """Query parameters"""
    body: str
    """Request body, as JSON text"""


class TroubleAction(TypedDict):
    """Garage Lite: an action that addresses a problem."""

    name: str
    """Action name"""
    by: str | None
    """The node that takes over"""
    refusal: str | None
    """Why the action is currently not possible"""
    isFinal: bool
    """Whether the action is irreversible"""
    asksFor: list[str]
    """Values that the user must supply for the `$name` placeholders in `calls`"""
    calls: list[TroubleCall]
    """Requests that perform the action, in order; empty for a manual action"""
    page: str | None
    """The console's page for a manual action"""


class ClusterTrouble(TypedDict):
    """Garage Lite: an ongoing problem."""

    kind: str
    """Type of problem"""
    node: str
    """ID of the affected node"""
    detail: ConditionDetail
    """Values for the problem's message"""
    since: DateTime
    """Time at which the problem was detected"""
    actions: list[TroubleAction]
    """Suggested actions"""
    topic: str
    """Name of the texts that describe the problem"""
    isOutage: bool
    """Whether the problem is that the node is offline"""


class ClusterNotice(TypedDict):
    """Garage Lite: a state that is not fully healthy, but raises no alert."""

    kind: str
    """`no_layout`, `offline`, `no_report`, `alarm`, `recovering`, `joining`, `stalled`,
    `retiring`, `rebalancing`, `copying_paused`, `copying`, `forwarding`, `checking` or
    `compaction_stopped`"""
    names: list[str]
    """Names of the nodes concerned. For `rebalancing`, those that can't store data"""
    megabytes: NotRequired[int]
    """For `forwarding`, what these nodes have yet to receive, rounded up"""
    mayBeOn: NotRequired[bool]
    """For `offline`, whether these nodes were reached only through nodes that are offline"""


class FileSystemWarning(TypedDict):
    """Garage Lite: directories on a file system that may lose acknowledged writes."""

    node: NotRequired[str]
    """ID of the node, in ListClusterTroubles"""
    name: NotRequired[str]
    """Its tag or host name, in ListClusterTroubles"""
    paths: list[str]
    """The directories"""
    fileSystem: str
    """Name of the file system"""
    risk: str
    """`no_journal`, `journal_off`, `memory`, `overlay`, `no_flush`, `unverified`, or `only_backup`
    for backup folders on the node's own disk"""


class ListClusterTroublesResponse(TypedDict):
    """Garage Lite: the current problems of the cluster."""

    safety: ClusterSafety
    """Redundancy of the stored data"""
    troubles: list[ClusterTrouble]
    """Ongoing problems, with suggested actions"""
    notices: list[ClusterNotice]
    """States that raise no alert"""
    durability: LayoutDurability
    """Fault tolerance of the layout and its links"""
    onlyPaths: list[str]
    """Names of the nodes that are the only path between others. This raises no alert"""
    zoneWarnings: list[ZoneWarning]
    """Zones with several spellings"""
    resyncQueueLens: dict[str, int]
    """Current length of the resync queue of each node that reported, by ID"""
    fileSystemWarnings: list[FileSystemWarning]
    """File systems that may lose acknowledged writes. They raise no alert"""


class NamedNode(TypedDict):
    """Garage Lite: a node with its display name."""

    id: str
    """The id of the node."""
    name: str
    """Its tag or host name."""


IncompleteReason = Literal["copying", "full", "needs_lost", "faulty"]
"""Garage Lite: why a node may lack data. `needs_lost` is a recovery that needs offline nodes."""


class IncompleteNode(NamedNode):
    """Garage Lite: a running node that may lack data."""

    reason: NotRequired[IncompleteReason]
    """Only `copying` ends by itself, and it may wait for a node that has another reason."""


class PreviewLostNodeRemovalResponse(TypedDict):
    """Garage Lite: what remains without the offline nodes."""

    verdict: Literal["safe", "recent_writes", "unsure", "no_copy"]
    """Whether the running nodes have every acknowledged write."""
    nodes: list[NamedNode]
    """The nodes of the layout that are offline."""
    mayBeOn: NotRequired[list[NamedNode]]
    """Those that were reached only through offline nodes. Ask their owners before you remove them,
    because removing a running node splits the cluster."""
    incomplete: list[IncompleteNode]
    """The running nodes that may lack data."""
    replacements: list[NamedNode]
    """The connected nodes without a role. Retiring ones count if a replacement is required."""
    copies: int
    """The number of copies in the current layout."""
    copiesAfter: int
    """The number of copies without a replacement, or 0 if one is required."""


class RemoveLostNodesRequest(TypedDict):
    """Garage Lite: the nodes to remove, and the accepted risk."""

    nodes: list[str]
    """The ids of all offline nodes."""
    verdict: str
    """The verdict of the preview. The request is refused if it is worse now."""
    replacement: NotRequired[str]
    """The id of the node that takes the largest of the lost roles."""


class NodeTrouble(TypedDict):
    """Garage Lite: an ongoing problem of one node."""

    kind: str
    """Type of problem"""
    detail: ConditionDetail
    """Values for the problem's message"""


class LocalGetNodeHealthResponse(TypedDict):
    """Garage Lite: what a node knows about its own health."""

    troubles: list[NodeTrouble]
    """Ongoing problems"""
    checking: bool
    """Whether it is still looking for missing blocks"""
    fetching: bool
    """Whether it lacks blocks that it should store"""
    compactionError: str | None
    """Why metadata compaction has stopped"""
    resyncQueueLen: Count
    """Length of the resync queue"""
    comparing: bool
    """Whether it has yet to compare some of its metadata with another node"""
    awaitsAbsentNodes: NotRequired[bool]
    """Whether it is recovering its metadata, and needs nodes that are offline for that"""
    alarms: list[str]
    """Problems with its clock, identity or layout"""
    forwardBacklogBytes: NotRequired[int]
    """Bytes of recent uploads that the node has yet to fetch from another replica"""
    gaining: NotRequired[bool]
    """Whether the node has yet to look for the blocks of partitions that it gained."""
    emptying: NotRequired[bool]
    """Whether one of the node's data disks is being emptied"""
    fileSystemWarnings: NotRequired[list[FileSystemWarning]]
    """File systems that may lose acknowledged writes. They raise no alert"""


class NodeLoss(TypedDict):
    """Garage Lite: a loss that the owner has to accept."""

    kind: str
    """`damaged_wal`, `damaged_metadata`, `rows_lost`, `older_metadata`, `writes_discarded`,
    `missing_blocks`, `unreadable_record` or `repaired`"""
    trouble: str
    """Type of the problem that reports it"""
    since: DateTime
    """Time at which it was noticed"""
    details: list[str]
    """What was found"""
    objects: list[str]
    """Up to 1,000 affected objects, as `bucket/key`"""
    objectCount: Count
    """Number of objects that are known to be affected"""
    blockCount: Count
    """Number of missing blocks"""


class LocalListLossesResponse(TypedDict):
    """Garage Lite: a node's losses, and what it keeps for them."""

    name: str
    """Display name of the node"""
    losses: list[NodeLoss]
    """Unaccepted losses, or those that AcceptLosses has accepted"""
    keptBlocks: Count | None
    """Number of blocks without a reference, once counted"""
    keptBytes: Count | None
    """Size of those blocks"""
    recovering: bool
    """Whether other nodes may still restore lost metadata"""
    metadataDamaged: bool
    """Whether metadata is unreadable until it is repaired"""
    saved: bool
    """Whether the record of losses is up to date on disk"""


class LocalAcceptLossesRequest(TypedDict, total=False):
    """Garage Lite: the losses to accept."""

    kinds: list[str]
    """Kinds of losses; all if empty or absent"""


LocalAcceptLossesResponse = LocalListLossesResponse
"""Garage Lite: the losses that a node has accepted."""

LocalAcknowledgeUndervoltageResponse = dict[str, object]
"""The response of one node to AcknowledgeUndervoltage."""
