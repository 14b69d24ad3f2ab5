"""The types of the Admin API operations on a node, its workers and its blocks."""

from typing import Annotated, Literal, NotRequired, TypedDict

from garage_lite.web.admin.api.cluster import NodeAssignedRole, NodeSpace, StorageLimit
from garage_lite.web.admin.api.common import Count, Schema


class BlockError(TypedDict):
    """A block that fails to resync."""

    blockHash: str
    """Block hash"""
    refcount: Count
    """Number of versions that reference the block"""
    errorCount: Count
    """Number of failed attempts"""
    lastTrySecsAgo: Count
    """Seconds since the last attempt"""
    nextTryInSecs: Count
    """Seconds until the next attempt"""


LocalListBlockErrorsResponse = list[BlockError]
"""The blocks that fail to resync on a node."""


class LocalRetryBlockResyncRequest(TypedDict, total=False):
    """The blocks to resync now: either `all` or `blockHashes`."""

    all: bool | None
    """Retry all blocks that have failed"""
    blockHashes: list[str] | None
    """Hashes of the blocks to retry"""


class LocalRetryBlockResyncResponse(TypedDict):
    """The result of the retry."""

    count: Count
    """Number of blocks retried"""


class LocalGetBlockInfoRequest(TypedDict):
    """Identifies a block."""

    blockHash: str
    """Block hash, or a unique prefix of it"""


class BlockObject(TypedDict):
    """Identifies an object."""

    bucketId: str
    """Bucket ID"""
    key: str
    """Object key"""


class BlockUpload(TypedDict):
    """A multipart upload."""

    uploadId: str
    """Upload ID"""
    uploadDeleted: bool
    """Whether the upload has ended"""
    uploadGarbageCollected: bool
    """Whether the upload has been garbage-collected"""
    bucketId: NotRequired[str | None]
    """Bucket ID"""
    key: NotRequired[str | None]
    """Object key"""


class BlockVersionBacklink(TypedDict, total=False):
    """The object or upload to which a version belongs."""

    object: BlockObject
    """The object"""
    upload: BlockUpload
    """The multipart upload"""


class BlockVersion(TypedDict):
    """A version that references a block or once did."""

    versionId: str
    """Version ID"""
    refDeleted: bool
    """Whether the reference has been deleted"""
    versionDeleted: bool
    """Whether the version has been deleted"""
    garbageCollected: bool
    """Whether the version has been garbage-collected"""
    backlink: NotRequired[BlockVersionBacklink | None]
    """The object or upload to which the version belongs"""


class LocalGetBlockInfoResponse(TypedDict):
    """The references to a block."""

    blockHash: str
    """Block hash"""
    refcount: Count
    """Number of versions that reference the block"""
    versions: list[BlockVersion]
    """Versions that reference the block or once did"""


class LocalPurgeBlocksResponse(TypedDict):
    """The result of the purge."""

    blocksPurged: Count
    """Number of blocks purged"""
    blockRefsPurged: Count
    """Number of block references removed"""
    versionsDeleted: Count
    """Number of object versions deleted"""
    objectsDeleted: Count
    """Number of objects deleted"""
    uploadsDeleted: Count
    """Number of multipart uploads deleted"""


class ConnectionParameters(TypedDict):
    """The settings with which clients connect to the cluster."""

    region: str
    """S3 region"""
    s3Endpoint: NotRequired[str | None]
    """URL of the S3 API"""
    s3UsePathStyle: NotRequired[bool | None]
    """Whether clients should use path-style addressing"""
    k2vEndpoint: NotRequired[str | None]
    """URL of the K2V API"""


class LocalGetNodeInfoResponse(NodeSpace):
    """Information about a node."""

    nodeId: str
    """Node ID"""
    garageVersion: str
    """The compatible version of Garage, then `+lite.` and the node's own"""
    garageFeatures: NotRequired[list[str] | None]
    """Supported features"""
    rustVersion: str
    """Implementation language and its version"""
    dbEngine: str
    """Metadata storage engine"""
    hostname: NotRequired[str | None]
    """Host name"""
    addr: NotRequired[str | None]
    """RPC address"""
    isUp: bool
    """Whether the node is reachable"""
    role: NotRequired[NodeAssignedRole | None]
    """The node's role in the layout"""
    draining: bool
    """Whether the node only holds data of older layout versions"""
    connectionParameters: ConnectionParameters
    """Connection settings for clients"""
    hasBackups: NotRequired[bool]
    """Garage Lite: whether the node has scheduled backups"""


class LocalSetNodeStorageLimitRequest(TypedDict, total=False):
    """Garage Lite: a new storage limit."""

    limit: Annotated[Count, Schema(minimum=2000000)] | None
    """Storage limit in bytes, or null for no limit"""


class LocalSetNodeStorageLimitResponse(TypedDict, total=False):
    """Garage Lite: the storage limit that is now in effect."""

    storageLimit: StorageLimit
    """Garage Lite: the node's storage limit, if it has one"""


class NodeTableStats(TypedDict):
    """Statistics of a metadata table."""

    tableName: str
    """Table name"""
    items: Count
    """Estimated number of rows"""
    merkleItems: Count
    """Always 0"""
    merkleQueueLen: Count
    """Always 0"""
    insertQueueLen: Count
    """Always 0"""
    gcQueueLen: Count
    """Estimated number of tombstones waiting for garbage collection. All tables share one queue,
    which is reported under the table `tombstone`; 0 for the other tables"""


class NodeBlockManagerStats(TypedDict):
    """Block statistics of a node."""

    rcEntries: Count
    """Estimated number of block references"""
    resyncQueueLen: Count
    """Number of blocks waiting for resync"""
    resyncErrors: Count
    """Number of blocks that fail to resync"""


class LocalGetNodeStatisticsResponse(TypedDict):
    """Statistics of a node."""

    freeform: str
    """The statistics as human-readable text"""
    tableStats: NotRequired[list[NodeTableStats] | None]
    """Statistics of each metadata table"""
    blockManagerStats: NotRequired[NodeBlockManagerStats | None]
    """Block statistics"""


ScrubCommand = Literal["start", "pause", "resume", "cancel"]
"""A command for the scrub."""


class RepairTypeScrub(TypedDict):
    """A command for the scrub, which verifies all blocks."""

    scrub: ScrubCommand
    """Scrub command"""


RepairType = (
    Literal[
        "tables",
        "blocks",
        "versions",
        "multipartUploads",
        "blockRefs",
        "blockRc",
        "rebalance",
        "aliases",
        "clearResyncQueue",
    ]
    | RepairTypeScrub
)
"""A type of repair."""


class LocalLaunchRepairOperationRequest(TypedDict):
    """The repair to start."""

    repairType: RepairType
    """Type of repair"""


class LocalListWorkersRequest(TypedDict, total=False):
    """A filter for the list of workers."""

    busyOnly: bool | None
    """List only busy workers"""
    errorOnly: bool | None
    """List only workers with errors"""


class WorkerRest(TypedDict):
    """A pause of a throttled worker."""

    durationSecs: float
    """Duration in seconds"""


class WorkerThrottled(TypedDict):
    """The state of a worker that is busy but pauses between steps."""

    throttled: WorkerRest
    """The pause"""


WorkerStateResp = Literal["busy", "idle", "done"] | WorkerThrottled
"""The state of a worker."""


class WorkerLastError(TypedDict):
    """The most recent error of a worker."""

    message: str
    """Error message"""
    secsAgo: Count
    """Seconds since the error"""


class WorkerInfoResp(TypedDict):
    """A background worker."""

    id: Count
    """Worker ID"""
    name: str
    """Worker name"""
    state: WorkerStateResp
    """Current state"""
    errors: Count
    """Total number of errors"""
    consecutiveErrors: Count
    """Number of consecutive errors"""
    lastError: NotRequired[WorkerLastError | None]
    """Most recent error"""
    tranquility: NotRequired[Count | None]
    """Throttling factor; a higher value means longer pauses"""
    progress: NotRequired[str | None]
    """Progress of the current task"""
    queueLength: NotRequired[Count | None]
    """Number of queued items"""
    persistentErrors: NotRequired[Count | None]
    """Number of items that fail repeatedly"""
    freeform: list[str]
    """Further details as human-readable text"""
    failed: NotRequired[bool]
    """Garage Lite: present if the worker has ended and left work undone. Its state is then `idle`,
    and `lastError` says why"""
    undone: NotRequired[str]
    """Garage Lite: what the worker has left undone, if anything. For the scrub and the table sync,
    this is about their last run"""


LocalListWorkersResponse = list[WorkerInfoResp]
"""The workers of a node."""


class LocalGetWorkerInfoRequest(TypedDict):
    """Identifies a worker."""

    id: Count
    """Worker ID"""


LocalGetWorkerInfoResponse = WorkerInfoResp
"""The requested worker."""


class LocalGetWorkerVariableRequest(TypedDict, total=False):
    """The worker variable to read."""

    variable: str | None
    """Variable name; all variables if omitted"""


LocalGetWorkerVariableResponse = dict[str, str]
"""The values of worker variables, by name."""


class LocalSetWorkerVariableRequest(TypedDict):
    """A worker variable and its value."""

    variable: str
    """Variable name"""
    value: str
    """Value"""


LocalSetWorkerVariableResponse = LocalSetWorkerVariableRequest
"""The variable that was set."""


class LocalCompactMetadataResponse(TypedDict):
    """Garage Lite: the result of a compaction."""

    bytesBefore: Count
    """Size of the metadata before the compaction, in bytes"""
    bytesAfter: Count
    """Size of the metadata after the compaction, in bytes"""
    walBytes: Count
    """The part of `bytesAfter` that is write-ahead log"""
    snapshotBytes: Count
    """Bytes that snapshots keep in addition"""
