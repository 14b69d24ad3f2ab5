"""OpenAPI schemas of the per-node operations."""

from __future__ import annotations

from typing import Final

_SPACE: Final = {
    "dataPartition?": "FreeSpaceResp|null; Room on the disks of its data",
    "metadataPartition?": "FreeSpaceResp|null; Room on the disk of its metadata",
}

OBJECTS: Final[dict[str, tuple[str, dict[str, str]]]] = {
    "LocalGetNodeInfoResponse": (
        "A node.",
        {
            "nodeId": "string; Id",
            "garageVersion": "string; Version it runs",
            "garageFeatures?": "string[]|null; What it can do",
            "rustVersion": "string; What it is written in",
            "dbEngine": "string; How it stores metadata",
            "hostname?": "string|null; Name of its host",
            "addr?": "string|null; Address of its RPC port",
            "isUp": "boolean; Whether it answers",
            "role?": "NodeAssignedRole|null; Its role in the layout",
            "draining": "boolean; Whether it only holds data of older layouts",
            "connectionParameters": "ConnectionParameters; How clients reach it",
            **_SPACE,
        },
    ),
    "ConnectionParameters": (
        "How clients reach the cluster.",
        {
            "region": "string; Region",
            "s3Endpoint?": "string|null; URL of S3",
            "s3UsePathStyle?": "boolean|null; Whether buckets are in the path",
            "k2vEndpoint?": "string|null; URL of K2V",
        },
    ),
    "LocalGetNodeStatisticsResponse": (
        "Figures of a node.",
        {
            "freeform": "string; All of them in words",
            "tableStats?": "NodeTableStats[]|null; Its tables",
            "blockManagerStats?": "NodeBlockManagerStats|null; Its blocks",
        },
    ),
    "NodeTableStats": (
        "Figures of a table.",
        {
            "tableName": "string; Name",
            "items": "integer; Rows",
            "merkleItems": "integer; Always 0",
            "merkleQueueLen": "integer; Always 0",
            "insertQueueLen": "integer; Always 0",
            "gcQueueLen": "integer; Always 0",
        },
    ),
    "NodeBlockManagerStats": (
        "Figures of blocks.",
        {
            "rcEntries": "integer; Counted blocks",
            "resyncQueueLen": "integer; Blocks that wait to be synced",
            "resyncErrors": "integer; Blocks that can't be synced",
        },
    ),
    "LocalLaunchRepairOperationRequest": (
        "Which repair.",
        {"repairType": "RepairType; Which"},
    ),
    "RepairTypeScrub": (
        "The scrub of all blocks.",
        {"scrub": "ScrubCommand; What it is to do"},
    ),
    "LocalListWorkersRequest": (
        "Which workers.",
        {
            "busyOnly?": "boolean|null; Only those at work",
            "errorOnly?": "boolean|null; Only those that failed",
        },
    ),
    "LocalGetWorkerInfoRequest": ("Which worker.", {"id": "integer; Its number"}),
    "WorkerInfoResp": (
        "A worker in the background.",
        {
            "id": "integer; Number",
            "name": "string; Name",
            "state": "WorkerStateResp; What it does",
            "errors": "integer; How often it failed",
            "consecutiveErrors": "integer; How often in a row",
            "lastError?": "WorkerLastError|null; How it failed last",
            "tranquility?": "integer|null; How much it rests",
            "progress?": "string|null; How far it is",
            "queueLength?": "integer|null; What waits for it",
            "persistentErrors?": "integer|null; What fails again and again",
            "freeform": "string[]; More in words",
        },
    ),
    "WorkerThrottled": (
        "At work, and resting between.",
        {"throttled": "WorkerRest; How long it rests"},
    ),
    "WorkerRest": ("A rest.", {"durationSecs": "number; Seconds"}),
    "WorkerLastError": (
        "How a worker failed.",
        {"message": "string; In words", "secsAgo": "integer; When"},
    ),
    "LocalGetWorkerVariableRequest": (
        "Which variable.",
        {"variable?": "string|null; Its name; all unless given"},
    ),
    "LocalSetWorkerVariableRequest": (
        "A variable.",
        {"variable": "string; Its name", "value": "string; Its value"},
    ),
    "BlockError": (
        "A block that can't be synced.",
        {
            "blockHash": "string; Its name",
            "refcount": "integer; How many versions need it",
            "errorCount": "integer; How often it failed",
            "lastTrySecsAgo": "integer; When it was tried last",
            "nextTryInSecs": "integer; When it is tried again",
        },
    ),
    "LocalGetBlockInfoRequest": (
        "Which block.",
        {"blockHash": "string; Its name, or a beginning of it that no other has"},
    ),
    "LocalGetBlockInfoResponse": (
        "Who needs a block.",
        {
            "blockHash": "string; Its name",
            "refcount": "integer; How many versions need it",
            "versions": "BlockVersion[]; These, and those that did",
        },
    ),
    "BlockVersion": (
        "A version that needs a block, or did.",
        {
            "versionId": "string; Id",
            "refDeleted": "boolean; Whether it does not need it any more",
            "versionDeleted": "boolean; Whether it is deleted",
            "garbageCollected": "boolean; Whether it is gone",
            "backlink?": "BlockVersionBacklink|null; What it is a version of",
        },
    ),
    "BlockVersionBacklink": (
        "Of an object, or of an upload.",
        {
            "object?": "BlockObject; The object",
            "upload?": "BlockUpload; The upload",
        },
    ),
    "BlockObject": (
        "An object.",
        {"bucketId": "string; Its bucket's id", "key": "string; Its key"},
    ),
    "BlockUpload": (
        "An upload.",
        {
            "uploadId": "string; Id",
            "uploadDeleted": "boolean; Whether it has ended",
            "uploadGarbageCollected": "boolean; Whether it is gone",
            "bucketId?": "string|null; Its bucket's id",
            "key?": "string|null; The object's key",
        },
    ),
    "LocalRetryBlockResyncRequest": (
        "Blocks to look at now: `all`, or `blockHashes`.",
        {
            "all?": "boolean|null; All that failed",
            "blockHashes?": "string[]|null; Their names",
        },
    ),
    "LocalRetryBlockResyncResponse": ("Blocks looked at.", {"count": "integer; How many"}),
    "LocalPurgeBlocksResponse": (
        "What was removed.",
        {
            "blocksPurged": "integer; Blocks",
            "blockRefsPurged": "integer; References to them",
            "versionsDeleted": "integer; Versions of objects",
            "objectsDeleted": "integer; Objects",
            "uploadsDeleted": "integer; Uploads",
        },
    ),
}
