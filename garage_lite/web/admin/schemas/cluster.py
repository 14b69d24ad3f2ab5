"""OpenAPI schemas of the cluster and its layout."""

from __future__ import annotations

from typing import Final

_ROLE: Final = {
    "zone": "string; Zone",
    "tags": "string[]; Tags",
    "capacity?": "integer|null; Bytes it may hold; null for a gateway",
}
_SPACE: Final = {
    "dataPartition?": "FreeSpaceResp|null; Room on the disks of its data",
    "metadataPartition?": "FreeSpaceResp|null; Room on the disk of its metadata",
}
_CAPACITIES: Final = {
    "totalCapacity": "integer; Bytes given to it",
    "usableCapacity": "integer; Bytes of these that the layout uses",
}
_STATISTICS: Final = {
    "message": "string[]; The computation in words, not to be parsed",
    "statistics?": "ComputationStat|null; The computation in figures",
}

OBJECTS: Final[dict[str, tuple[str, dict[str, str]]]] = {
    "ErrorResponse": (
        "Why a request was refused or failed.",
        {
            "code": "string; Kind of error, such as InvalidRequest or NoSuchBucket",
            "message": "string; What is wrong, in words",
            "region": "string; The cluster's region",
            "path": "string; Path of the request",
        },
    ),
    "GetClusterHealthResponse": (
        "Whether reads and writes succeed.",
        {
            "status": "string; healthy, degraded or unavailable",
            "knownNodes": "integer; Nodes that this one knows",
            "connectedNodes": "integer; Nodes that answer now",
            "storageNodes": "integer; Nodes that the layout gives data to",
            "storageNodesUp": "integer; Of these, nodes that answer",
            "partitions": "integer; Partitions of the layout",
            "partitionsQuorum": "integer; Partitions with a quorum for reads and writes",
            "partitionsAllOk": "integer; Partitions of which all nodes answer",
        },
    ),
    "GetClusterStatusResponse": (
        "The nodes of the cluster.",
        {
            "layoutVersion": "integer; Number of the layout in force",
            "nodes": "NodeResp[]; Each known node",
        },
    ),
    "NodeResp": (
        "What is known of a node.",
        {
            "id": "string; Id",
            "garageVersion?": "string|null; Version it runs",
            "addr?": "string|null; Address of its RPC port",
            "hostname?": "string|null; Name of its host",
            "isUp": "boolean; Whether it answers",
            "lastSeenSecsAgo?": "integer|null; When it last answered, if it does not now",
            "role?": "NodeAssignedRole|null; Its role in the layout",
            "draining": "boolean; Whether it only holds data of older layouts",
            **_SPACE,
            "resyncQueueLen?": "integer|null; Blocks that wait to be synced",
            "resyncSecsLeft?": "integer|null; Garage Lite: how long that takes, where it is known",
            "catchingUp?": "boolean; Garage Lite: whether it is still getting its copies",
            "drained?": "boolean|null; Garage Lite: whether a node without a role holds nothing",
            "alarms?": "string[]; Garage Lite: what is wrong with peers",
            "relayed?": "boolean; Garage Lite: whether a third node carries the connection",
            "roundTripMsec?": "number; Garage Lite: round trip to it",
            "clockSkewMsec?": "signed; Garage Lite: how far its clock is ahead",
        },
    ),
    "NodeAssignedRole": ("A node's role.", _ROLE),
    "FreeSpaceResp": (
        "Room on a disk.",
        {"available": "integer; Free bytes", "total": "integer; All bytes"},
    ),
    "GetClusterStatisticsResponse": (
        "How much is stored, and how much more can be.",
        {
            "freeform": "string; All of it in words",
            "dataAvail?": "integer|null; Bytes of data that can still be stored",
            "metadataAvail?": "integer|null; Bytes of metadata that can still be stored",
            "incompleteAvailInfo?": "boolean; Whether the room of a node is not known",
            "bucketCount?": "integer|null; Buckets",
            "totalObjectCount?": "integer|null; Objects",
            "totalObjectBytes?": "integer|null; Bytes of objects",
        },
    ),
    "ConnectNodeResponse": (
        "Whether a node could be connected.",
        {
            "success": "boolean; Whether it could",
            "error?": "string|null; Why it could not",
        },
    ),
    "InviteClusterNodeRequest": (
        "Garage Lite: an invitation of one new node.",
        {"expiresInSecs?": "integer|null; How long it is valid; a day unless given"},
    ),
    "InviteClusterNodeResponse": (
        "Garage Lite: an invitation.",
        {
            "id": "string; Its id",
            "joinString": "string; With what the new node joins; a secret",
            "addresses": "string[]; Addresses it contains",
            "expiration": "integer; Valid until then, in seconds since 1970",
        },
    ),
    "ClusterInvitation": (
        "Garage Lite: an open invitation.",
        {
            "id": "string; Its id",
            "expiration": "date-time; Valid until then",
            "joinedBy": "string|null; The node that used it",
        },
    ),
    "ClusterInvitationId": (
        "Garage Lite: which invitation.",
        {"id": "string; Its id, or a beginning of it that no other has"},
    ),
    "ClusterNodeId": ("Garage Lite: which node.", {"id": "string; Its id"}),
    "GetClusterLayoutResponse": (
        "The layout in force, and what is staged.",
        {
            "version": "integer; Number of the layout",
            "roles": "LayoutNodeRole[]; Roles in force",
            "parameters": "LayoutParameters; Parameters in force",
            "partitionSize": "integer; Bytes of a partition at the most",
            "stagedRoleChanges": "NodeRoleChangeResponse[]; Changes not applied yet",
            "stagedParameters?": "LayoutParameters|null; Parameters not applied yet",
        },
    ),
    "LayoutNodeRole": (
        "A node's role in the layout.",
        {
            "id": "string; The node's id",
            **_ROLE,
            "storedPartitions?": "integer|null; Partitions it holds",
            "usableCapacity?": "integer|null; Bytes of its capacity that the layout uses",
        },
    ),
    "LayoutParameters": (
        "How the layout is computed.",
        {
            "zoneRedundancy": "ZoneRedundancy; In how many zones each partition is",
            "dataReplicationFactor?": "integer; Garage Lite: copies of blocks, where not as many as"
            " of metadata",
        },
    ),
    "ZoneRedundancyAtLeast": (
        "In at least so many zones.",
        {"atLeast": "integer; Zones"},
    ),
    "NodeRoleChangeResponse": (
        "A staged change: a role, or its removal.",
        {
            "id": "string; The node's id",
            "zone?": "string; Zone",
            "tags?": "string[]; Tags",
            "capacity?": "integer|null; Bytes it may hold; null for a gateway",
            "remove?": "boolean; True: the node has no role any more",
        },
    ),
    "NodeRoleChangeRequest": (
        "A change to stage: a zone and more, or `remove`.",
        {
            "id": "string; The node's id",
            "zone?": "string|null; Zone",
            "tags?": "string[]|null; Tags",
            "capacity?": "integer|null; Bytes it may hold; null for a gateway",
            "remove?": "boolean|null; True: the node has no role any more",
        },
    ),
    "UpdateClusterLayoutRequest": (
        "Changes to stage.",
        {
            "roles?": "NodeRoleChangeRequest[]|null; Changes of roles",
            "parameters?": "UpdateLayoutParameters|null; Changes of parameters",
        },
    ),
    "UpdateLayoutParameters": (
        "Parameters to stage.",
        {"zoneRedundancy": "ZoneRedundancy; In how many zones each partition is to be"},
    ),
    "PreviewClusterLayoutChangesResponse": (
        "What the layout would be, or why it can't be computed.",
        {
            "error?": "string; Why not",
            "message?": "string[]; The computation in words, not to be parsed",
            "statistics?": "ComputationStat|null; The computation in figures",
            "newLayout?": "GetClusterLayoutResponse; The layout",
        },
    ),
    "ApplyClusterLayoutRequest": (
        "Which layout to apply.",
        {"version": "integer; Its number: one more than that in force"},
    ),
    "ApplyClusterLayoutResponse": (
        "The layout that is in force now.",
        {**_STATISTICS, "layout": "GetClusterLayoutResponse; The layout"},
    ),
    "ComputationStat": (
        "Figures of a layout's computation.",
        {
            "replicationFactor": "integer; Copies of each partition",
            "effectiveZoneRedundancy": "integer; Zones that each partition is in",
            "partitionSize": "integer; Bytes of a partition at the most",
            "previousPartitionSize?": "integer|null; The same, in the layout before",
            "lowPartitionSize": "boolean; Whether that is suspiciously little",
            **_CAPACITIES,
            "effectiveCapacity": "integer; Bytes of objects that can be stored",
            "lowUsableCapacity": "boolean; Whether much of the capacity is of no use",
            "totalMovedPartitions?": "integer|null; Copies of partitions to be transferred",
            "zones": "ComputationStatZone[]; Each zone",
        },
    ),
    "ComputationStatZone": (
        "Figures of a zone.",
        {
            "name": "string; Name",
            "nodes": "ComputationStatNode[]; Its nodes",
            "totalReplicatedPartitions": "integer; Copies of partitions in it",
            "uniquePartitions": "integer; Partitions in it",
            **_CAPACITIES,
        },
    ),
    "ComputationStatNode": (
        "Figures of a node.",
        {
            "id": "string; Id",
            "tags": "string[]; Tags",
            "storedPartitions": "integer; Partitions on it",
            "newPartitions": "integer; Of these, partitions that it did not hold before",
            **_CAPACITIES,
        },
    ),
    "GetClusterLayoutHistoryResponse": (
        "The layouts there were.",
        {
            "currentVersion": "integer; Number of the one in force",
            "minAck": "integer; All nodes know this one or a newer one",
            "versions": "ClusterLayoutVersion[]; The newest first",
            "updateTrackers?": "NodeUpdateTrackers{}|null; How far each node is, while several are"
            " in use",
        },
    ),
    "ClusterLayoutVersion": (
        "A layout there was.",
        {
            "version": "integer; Number",
            "status": "string; Current, Draining or Historical",
            "storageNodes": "integer; Nodes with a capacity",
            "gatewayNodes": "integer; Nodes without",
        },
    ),
    "NodeUpdateTrackers": (
        "How far a node is; numbers of layouts.",
        {
            "ack": "integer; It writes to this one",
            "sync": "integer; It has the data of this one",
            "syncAck": "integer; It knows that all have the data of this one",
        },
    ),
    "ClusterLayoutSkipDeadNodesRequest": (
        "Which layout is not to wait for dead nodes any more.",
        {
            "version": "integer; Its number",
            "allowMissingData?": "boolean|null; Also where data may be lost by that",
        },
    ),
    "ClusterLayoutSkipDeadNodesResponse": (
        "What is not waited for any more.",
        {
            "ackUpdated": "string[]; Nodes taken to write to the layout",
            "syncUpdated": "string[]; Nodes taken to have its data",
        },
    ),
}
