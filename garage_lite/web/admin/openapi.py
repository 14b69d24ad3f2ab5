"""Builds the OpenAPI document of the Admin API from operations.py and the schemas package.

Every node serves the document for client generators. Operations and schemas have the same names as
in Garage's document. This module does no I/O.
"""

from __future__ import annotations

from functools import cache
from typing import Any, Final, NamedTuple

from garage_lite import __version__
from garage_lite.web.admin.operations import OPERATIONS, AdminOperation
from garage_lite.web.admin.schemas.all import OBJECTS, OTHERS
from garage_lite.web.admin.schemas.notation import Schema, member, object_schema, type_schema

PATHS: Final = ("/v2/openapi.json", "/garage-admin-v2.json")
"""The paths at which the document is served. The second is the name of Garage's file."""


class OperationDoc(NamedTuple):
    tag: str
    summary: str
    response: str
    """The response type. For a per-node operation, this is the response of one node."""
    body: str | None = None
    body_required: bool = True


_CLUSTER, _LAYOUT, _TOKEN, _KEY = "Cluster", "Cluster layout", "Admin API token", "Access key"
_BUCKET, _RIGHT, _ALIAS = "Bucket", "Permission", "Bucket alias"
_NODE, _WORKER, _BLOCK, _WATCH = "Node", "Worker", "Block", "Trouble and recovery"

OPERATION_DOCS: Final[dict[str, OperationDoc]] = {
    "GetClusterStatus": OperationDoc(_CLUSTER, "The nodes", "GetClusterStatusResponse"),
    "GetClusterHealth": OperationDoc(
        _CLUSTER, "Whether reads and writes succeed", "GetClusterHealthResponse"
    ),
    "GetClusterStatistics": OperationDoc(
        _CLUSTER, "How much is stored, and how much more can be", "GetClusterStatisticsResponse"
    ),
    "ConnectClusterNodes": OperationDoc(
        _CLUSTER,
        "Connect to nodes, each `<id>@<host>:<port>`",
        "ConnectNodeResponse[]",
        "string[]",
    ),
    "InviteClusterNode": OperationDoc(
        _CLUSTER,
        "Garage Lite: make a join string for one new node",
        "InviteClusterNodeResponse",
        "InviteClusterNodeRequest",
        False,
    ),
    "ListClusterInvitations": OperationDoc(
        _CLUSTER, "Garage Lite: this node's open invitations", "ClusterInvitation[]"
    ),
    "RevokeClusterInvitation": OperationDoc(
        _CLUSTER, "Garage Lite: take an invitation back", "ClusterInvitation", "ClusterInvitationId"
    ),
    "AdmitClusterNode": OperationDoc(
        _CLUSTER, "Garage Lite: let a node in by its id", "null", "ClusterNodeId"
    ),
    "RemoveClusterNode": OperationDoc(
        _CLUSTER, "Garage Lite: shut a node out", "null", "ClusterNodeId"
    ),
    "ListClusterEvents": OperationDoc(
        _WATCH, "Garage Lite: what went wrong, the last first", "ClusterEvent[]"
    ),
    "ListClusterTroubles": OperationDoc(
        _WATCH, "Garage Lite: what is wrong now, with advice", "ListClusterTroublesResponse"
    ),
    "GetAlertSettings": OperationDoc(_WATCH, "Garage Lite: where alerts go", "AlertSettings"),
    "UpdateAlertSettings": OperationDoc(
        _WATCH, "Garage Lite: change that", "AlertSettings", "UpdateAlertSettingsRequest"
    ),
    "SendTestAlert": OperationDoc(_WATCH, "Garage Lite: send a test alert", "SentAlert[]"),
    "CheckReachability": OperationDoc(
        _WATCH, "Garage Lite: whether other nodes can call this one", "CheckReachabilityResponse"
    ),
    "SetRouterPort": OperationDoc(
        _WATCH,
        "Garage Lite: have the router let other nodes in, or stop that",
        "RouterPort|null",
        "SetRouterPortRequest",
    ),
    "CreateRecoveryKit": OperationDoc(
        _WATCH, "Garage Lite: make this node's recovery kit", "CreateRecoveryKitResponse"
    ),
    "ListRecoveryKits": OperationDoc(
        _WATCH, "Garage Lite: which nodes have a recovery kit", "RecoveryKitInfo[]"
    ),
    "GetClusterLayout": OperationDoc(
        _LAYOUT, "The layout in force, and what is staged", "GetClusterLayoutResponse"
    ),
    "GetClusterLayoutHistory": OperationDoc(
        _LAYOUT, "The layouts there were", "GetClusterLayoutHistoryResponse"
    ),
    "UpdateClusterLayout": OperationDoc(
        _LAYOUT, "Stage changes", "GetClusterLayoutResponse", "UpdateClusterLayoutRequest"
    ),
    "PreviewClusterLayoutChanges": OperationDoc(
        _LAYOUT, "What the staged changes would do", "PreviewClusterLayoutChangesResponse"
    ),
    "ApplyClusterLayout": OperationDoc(
        _LAYOUT,
        "Put the staged changes in force",
        "ApplyClusterLayoutResponse",
        "ApplyClusterLayoutRequest",
    ),
    "RevertClusterLayout": OperationDoc(
        _LAYOUT, "Forget the staged changes", "GetClusterLayoutResponse"
    ),
    "ClusterLayoutSkipDeadNodes": OperationDoc(
        _LAYOUT,
        "Wait for dead nodes no more",
        "ClusterLayoutSkipDeadNodesResponse",
        "ClusterLayoutSkipDeadNodesRequest",
    ),
    "ListAdminTokens": OperationDoc(_TOKEN, "All tokens", "GetAdminTokenInfoResponse[]"),
    "GetAdminTokenInfo": OperationDoc(
        _TOKEN, "A token, by its id or by a search", "GetAdminTokenInfoResponse"
    ),
    "GetCurrentAdminTokenInfo": OperationDoc(
        _TOKEN, "The token that this request is made with", "GetAdminTokenInfoResponse"
    ),
    "CreateAdminToken": OperationDoc(
        _TOKEN,
        "Make a token",
        "CreateAdminTokenResponse",
        "UpdateAdminTokenRequestBody",
        False,
    ),
    "UpdateAdminToken": OperationDoc(
        _TOKEN, "Change a token", "GetAdminTokenInfoResponse", "UpdateAdminTokenRequestBody", False
    ),
    "DeleteAdminToken": OperationDoc(_TOKEN, "Delete a token", "null"),
    "ListKeys": OperationDoc(_KEY, "Access keys", "ListKeysResponseItem[]"),
    "ListKeysInfo": OperationDoc(_KEY, "All of access keys", "GetKeyInfoResponse[]"),
    "GetKeyInfo": OperationDoc(_KEY, "A key, by its id or by a search", "GetKeyInfoResponse"),
    "CreateKey": OperationDoc(
        _KEY, "Make a key", "GetKeyInfoResponse", "UpdateKeyRequestBody", False
    ),
    "ImportKey": OperationDoc(
        _KEY, "Add a key made elsewhere", "GetKeyInfoResponse", "ImportKeyRequest"
    ),
    "UpdateKey": OperationDoc(
        _KEY, "Change a key", "GetKeyInfoResponse", "UpdateKeyRequestBody", False
    ),
    "DeleteKey": OperationDoc(_KEY, "Delete a key", "null"),
    "ListBuckets": OperationDoc(_BUCKET, "Buckets", "ListBucketsResponseItem[]"),
    "ListBucketsInfo": OperationDoc(_BUCKET, "All of buckets", "GetBucketInfoResponse[]"),
    "GetBucketInfo": OperationDoc(
        _BUCKET, "A bucket, by its id, a name or a search", "GetBucketInfoResponse"
    ),
    "CreateBucket": OperationDoc(
        _BUCKET, "Make a bucket", "GetBucketInfoResponse", "CreateBucketRequest", False
    ),
    "UpdateBucket": OperationDoc(
        _BUCKET,
        "Change a bucket's settings",
        "GetBucketInfoResponse",
        "UpdateBucketRequestBody",
        False,
    ),
    "DeleteBucket": OperationDoc(_BUCKET, "Delete an empty bucket", "null"),
    "CleanupIncompleteUploads": OperationDoc(
        _BUCKET,
        "Abort old multipart uploads",
        "CleanupIncompleteUploadsResponse",
        "CleanupIncompleteUploadsRequest",
    ),
    "InspectObject": OperationDoc(_BUCKET, "How an object is stored", "InspectObjectResponse"),
    "AllowBucketKey": OperationDoc(
        _RIGHT, "Give a key rights", "GetBucketInfoResponse", "BucketKeyPermChangeRequest"
    ),
    "DenyBucketKey": OperationDoc(
        _RIGHT, "Take rights from a key", "GetBucketInfoResponse", "BucketKeyPermChangeRequest"
    ),
    "AddBucketAlias": OperationDoc(
        _ALIAS, "Give a bucket a name", "GetBucketInfoResponse", "BucketAliasRequest"
    ),
    "RemoveBucketAlias": OperationDoc(
        _ALIAS, "Take a name from a bucket", "GetBucketInfoResponse", "BucketAliasRequest"
    ),
    "GetNodeInfo": OperationDoc(_NODE, "Nodes", "LocalGetNodeInfoResponse"),
    "GetNodeStatistics": OperationDoc(_NODE, "Figures of nodes", "LocalGetNodeStatisticsResponse"),
    "CreateMetadataSnapshot": OperationDoc(_NODE, "Make snapshots of the metadata", "null"),
    "LaunchRepairOperation": OperationDoc(
        _NODE, "Begin a repair", "null", "LocalLaunchRepairOperationRequest"
    ),
    "ListWorkers": OperationDoc(
        _WORKER, "Workers in the background", "WorkerInfoResp[]", "LocalListWorkersRequest", False
    ),
    "GetWorkerInfo": OperationDoc(
        _WORKER, "A worker, by its number", "WorkerInfoResp", "LocalGetWorkerInfoRequest"
    ),
    "GetWorkerVariable": OperationDoc(
        _WORKER,
        "Settings of workers",
        "string{}",
        "LocalGetWorkerVariableRequest",
        False,
    ),
    "SetWorkerVariable": OperationDoc(
        _WORKER,
        "Change a setting of workers",
        "LocalSetWorkerVariableRequest",
        "LocalSetWorkerVariableRequest",
    ),
    "ListBlockErrors": OperationDoc(_BLOCK, "Blocks that can't be synced", "BlockError[]"),
    "GetBlockInfo": OperationDoc(
        _BLOCK, "Who needs a block", "LocalGetBlockInfoResponse", "LocalGetBlockInfoRequest"
    ),
    "RetryBlockResync": OperationDoc(
        _BLOCK,
        "Look at blocks again now",
        "LocalRetryBlockResyncResponse",
        "LocalRetryBlockResyncRequest",
    ),
    "PurgeBlocks": OperationDoc(
        _BLOCK,
        "Delete every version that needs one of these blocks, which are lost",
        "LocalPurgeBlocksResponse",
        "string[]",
    ),
}

_FIELDS: Final = {
    "id": "string; Id",
    "search": "string; Id, name, or a beginning of the id, that only one has",
    "showSecretKey": "boolean; With the secret",
    "details": "boolean; Garage Lite: with what Garage does not tell",
    "offset": "string; Id to begin with, that one included",
    "limit": "integer; How many at the most",
    "globalAlias": "string; Name for all",
    "bucketId": "string; The bucket's id",
    "key": "string; The object's key",
    "node": "string; A node's id or its beginning, `*` for all nodes, `self` for the one asked",
}
"""Types and descriptions of query parameters."""


@cache
def document() -> Schema:
    """Return the OpenAPI 3.1.0 document. It is cached, so the caller must not modify it."""
    schemas = {name: object_schema(*described) for name, described in OBJECTS.items()} | OTHERS
    for name in OPERATIONS:
        schemas = {**_alias_schemas(name), **schemas}
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "Garage Lite administration API",
            "description": "The Admin API of Garage 2.5, as Garage Lite serves it.",
            "license": {"name": "AGPL-3.0-or-later", "identifier": "AGPL-3.0-or-later"},
            "version": f"v{__version__}",
        },
        "servers": [{"url": "/", "description": "The node that serves this document"}],
        "security": [{"bearerAuth": []}],
        "paths": {
            **_special_paths(),
            **{f"/v2/{name}": _path(name, wanted) for name, wanted in sorted(OPERATIONS.items())},
        },
        "components": {
            "schemas": dict(sorted(schemas.items())),
            "securitySchemes": {"bearerAuth": {"type": "http", "scheme": "bearer"}},
        },
    }


def _alias_schemas(name: str) -> dict[str, Schema]:
    """Return the schemas that give an operation's request and response the names that Garage uses,
    for types that are defined under another name."""
    described, per_node = OPERATION_DOCS[name], OPERATIONS[name].per_node
    description = {"description": described.summary}
    local = f"Local{name}Response" if per_node else f"{name}Response"
    named = {}
    if described.response != "null":
        named[local] = {**type_schema(described.response), **description}
    if per_node:
        one = described.response if described.response == "null" else local
        members = {
            "success": f"{one}{{}}; Answers by node",
            "error": "string{}; What failed, by node",
        }
        named[f"MultiResponse_{local}"] = object_schema(described.summary, members)
    if described.body == "BucketKeyPermChangeRequest" or name == "CreateKey":
        named[f"{name}Request"] = {**type_schema(described.body or ""), **description}
    return named


def _path(name: str, wanted: AdminOperation) -> Schema:
    described, named = OPERATION_DOCS[name], _alias_schemas(name)
    response = type_schema(f"MultiResponse_Local{name}Response" if wanted.per_node else "null")
    if f"{name}Response" in named:
        response = type_schema(f"{name}Response")
    body = f"{name}Request" if f"{name}Request" in named else described.body
    shown: Schema = {
        "tags": [described.tag],
        "summary": described.summary,
        "operationId": name,
        "responses": {
            "200": {"description": "Done", "content": _json(response)},
            "default": {
                "description": "Refused or failed",
                "content": _json(type_schema("ErrorResponse")),
            },
        },
    }
    if wanted.query:
        shown["parameters"] = [_field(field, wanted) for field in wanted.query]
    if body is not None:
        content = _json(type_schema(body))
        shown["requestBody"] = {"required": described.body_required, "content": content}
    return {wanted.method.lower(): shown}


def _field(name: str, wanted: AdminOperation) -> Schema:
    schema = member(_FIELDS[name])
    about = schema.pop("description")
    needed = name in ("node", "bucketId", "key") or (name == "id" and wanted.method == "POST")
    shown = {
        "name": name,
        "in": "query",
        "required": needed,
        "description": about,
        "schema": schema,
    }
    return shown | ({"example": "self"} if name == "node" else {})


def _json(schema: Schema) -> dict[str, Any]:
    return {"application/json": {"schema": schema}}


def _special_paths() -> Schema:
    """Return the paths that need no token."""
    text = {"text/plain": {"schema": type_schema("string")}}
    failed = {"description": "Refused", "content": _json(type_schema("ErrorResponse"))}

    def get(name: str, about: str, responses: Schema, **more: Any) -> Schema:
        return {
            "get": {
                "tags": ["Special endpoints"],
                "summary": about,
                "operationId": name,
                "security": [{}],
                "responses": responses,
                **more,
            }
        }

    domain = {
        "name": "domain",
        "in": "query",
        "required": True,
        "description": "The domain",
        "schema": type_schema("string"),
    }
    working = {"description": "Reads and writes succeed", "content": text}
    return {
        "/health": get(
            "Health",
            "Whether reads and writes succeed",
            {"200": working, "503": {"description": "They may fail", "content": text}},
        ),
        "/check": get(
            "CheckDomain",
            "Whether a domain is served here",
            {"200": {"description": "It is", "content": text}, "default": failed},
            parameters=[domain],
        ),
        "/metrics": get(
            "Metrics",
            "Figures for Prometheus; the configuration may ask for a token",
            {"200": {"description": "Figures", "content": text}, "default": failed},
            security=[{}, {"bearerAuth": []}],
        ),
    }
