"""The table of Admin API v2 operations, shared by the HTTP server and the command line.

An operation receives the members of one JSON object and returns JSON. A `per_node` operation
receives its target in `node` (an id prefix, "*" or "self") and its own parameters in `body`. It
returns `{"success": {id: response}, "error": {id: message}}`. Names and shapes are those of Garage
2.5. This module must not know how a request arrived.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from enum import Enum
from functools import partial
from typing import Any, Final

from garage_lite.core.errors import GarageLiteError, Unavailable
from garage_lite.web.admin import bucket_restore, imports
from garage_lite.web.admin.fan_out import matching_nodes, on_nodes
from garage_lite.web.admin.handlers import (
    access_keys,
    backups,
    blocks,
    buckets,
    cluster,
    layout,
    node,
    objects,
    peers,
    statistics,
    tokens,
    workers,
)
from garage_lite.web.admin.handlers.access import settings as access
from garage_lite.web.admin.handlers.encryption import defaults as encryption
from garage_lite.web.admin.handlers.https import addresses, check
from garage_lite.web.admin.handlers.https import settings as https
from garage_lite.web.admin.handlers.protection import object_lock, presets
from garage_lite.web.admin.handlers.versions import operations as versions
from garage_lite.web.admin.health import (
    alerts,
    cluster_keys,
    events,
    losses,
    network,
    recovery_kits,
    reports,
)
from garage_lite.web.admin.health import network as health_network
from garage_lite.web.admin.mirrors import operations as mirrors
from garage_lite.web.admin.notifications import rules as notification_rules
from garage_lite.web.admin.notifications import targets as notification_targets
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import AdminError, as_admin_error
from garage_lite.web.admin.protocol.fields import AdminFields, Authorize, allow_all

log = logging.getLogger(__name__)

Run = Callable[[AdminContext, AdminFields], Awaitable[Any]]


PEER_SECONDS: Final = 20.0
"""Timeout of a call to another node. It is shorter than the client's own timeout
(cli/shell/run.py), so that the response can name an unresponsive node."""
COMPACT_SECONDS: Final = 6 * 3600.0
"""Long enough to rewrite all metadata on a small board."""
SNAPSHOT_SECONDS: Final = 1800.0
"""Long enough for a full copy, which is needed if snapshots are stored on another disk."""


class BodyForm(Enum):
    """How the body of an HTTP request maps to the operation's parameters."""

    NONE = "none"
    WHOLE = "whole"
    """The members of the body are the parameters."""
    MEMBER = "member"
    """The body becomes the parameter `body`."""
    LIST = "list"
    """The body is a list of nodes and becomes the parameter `nodes`."""


@dataclass(frozen=True, slots=True)
class AdminOperation:
    run: Run
    method: str = "GET"
    query: tuple[str, ...] = ()
    """Parameters that an HTTP request passes in its query string."""
    body: BodyForm = BodyForm.NONE
    per_node: bool = False
    peer_seconds: float = PEER_SECONDS
    """For a per-node operation, the timeout of the call to another node."""
    list_member: str | None = None
    """For a per-node operation whose body is a list, the parameter that receives the list."""
    bearer_member: str | None = None
    """The parameter that receives the HTTP request's own bearer token."""
    refreshes_catalog: bool = False
    """Whether it reads buckets, keys or tokens, which may have been created on another node."""


def _fresh(operation: AdminOperation) -> AdminOperation:
    return replace(operation, refreshes_catalog=True)


def _post(run: Run, query: tuple[str, ...] = (), body: BodyForm = BodyForm.WHOLE) -> AdminOperation:
    return AdminOperation(run, "POST", query, body)


def _on_node(
    run: Run,
    method: str = "POST",
    body: BodyForm = BodyForm.MEMBER,
    seconds: float = PEER_SECONDS,
    list_member: str | None = None,
) -> AdminOperation:
    return AdminOperation(run, method, ("node",), body, True, seconds, list_member)


_PAGE: Final = ("offset", "limit")

OPERATIONS: Final[dict[str, AdminOperation]] = {
    "GetClusterStatus": AdminOperation(cluster.get_status, query=("details",)),
    "GetClusterHealth": AdminOperation(events.get_health),
    "GetClusterStatistics": AdminOperation(statistics.get_statistics),
    "ConnectClusterNodes": _post(peers.connect_nodes, body=BodyForm.LIST),
    "InviteClusterNode": _post(peers.invite_node),
    "ListClusterInvitations": AdminOperation(peers.list_invitations),
    "RevokeClusterInvitation": _post(peers.revoke_invitation),
    "AdmitClusterNode": _post(peers.admit_node),
    "RemoveClusterNode": _post(peers.remove_node),
    "ListClusterEvents": AdminOperation(events.list_events),
    "ListClusterTroubles": AdminOperation(events.list_problems),
    "GetNodeHealth": _on_node(
        reports.get_node_health, "GET", BodyForm.NONE, seconds=reports.REPORT_SECONDS
    ),
    "ListLosses": _on_node(losses.list_losses, "GET", BodyForm.NONE),
    "AcceptLosses": _on_node(losses.accept_losses),
    "GetAlertSettings": AdminOperation(alerts.get_alert_settings),
    "UpdateAlertSettings": _post(alerts.update_alert_settings),
    "SendTestAlert": _post(alerts.send_test_alert, body=BodyForm.NONE),
    "ListNotificationTargets": AdminOperation(notification_targets.list_targets),
    "SetNotificationTarget": _post(notification_targets.set_target),
    "DeleteNotificationTarget": _post(notification_targets.delete_target),
    "TestNotificationTarget": _post(notification_targets.send_test_event),
    "GetNotificationQueues": _on_node(notification_targets.get_queues, "GET", BodyForm.NONE),
    "ListNotificationRules": AdminOperation(notification_rules.list_rules, query=("bucketId",)),
    "AddNotificationRule": _post(notification_rules.add_rule),
    "RemoveNotificationRule": _post(notification_rules.remove_rule),
    "CheckReachability": _post(network.check_reachability, body=BodyForm.NONE),
    "SetRouterPort": _post(health_network.set_router_port),
    "CreateRecoveryKit": _post(recovery_kits.create_kit, body=BodyForm.NONE),
    "ListRecoveryKits": AdminOperation(recovery_kits.get_kits),
    "ListClusterKeys": AdminOperation(cluster_keys.list_keys),
    "RotateClusterKey": _post(cluster_keys.rotate, body=BodyForm.NONE),
    "ImportClusterKeys": _post(cluster_keys.import_keys),
    "MarkClusterKeysSaved": _post(cluster_keys.mark_saved),
    "GiveUpClusterKey": _post(cluster_keys.give_up),
    "GetBackupStatus": AdminOperation(backups.get_status),
    "SetBackupSchedule": _post(backups.set_schedule),
    "StartBackup": _post(backups.start, body=BodyForm.NONE),
    "VerifyBackup": _post(backups.verify, body=BodyForm.NONE),
    "ListMirrors": AdminOperation(mirrors.list_mirrors),
    "CreateMirror": _post(mirrors.create_mirror),
    "UpdateMirror": _post(mirrors.update_mirror),
    "StartMirror": _post(mirrors.start_mirror),
    "DeleteMirror": _post(mirrors.delete_mirror),
    "GetHttpsStatus": AdminOperation(https.get_status),
    "SetHttpsSettings": _post(https.set_settings),
    "DeleteHttpsSettings": _post(https.delete_settings, body=BodyForm.NONE),
    "RenewCertificates": _post(https.renew),
    "CheckDomain": _post(check.check_domain),
    "SetRouterWebPorts": _post(check.set_router_web_ports),
    "GetPublicAddresses": AdminOperation(addresses.get_addresses),
    "SetPublicEndpoint": _post(addresses.set_endpoint),
    "GetClusterLayout": AdminOperation(layout.get_layout, query=("details",)),
    "GetClusterLayoutHistory": AdminOperation(layout.get_layout_history),
    "UpdateClusterLayout": _post(layout.update_layout),
    "PreviewClusterLayoutChanges": _post(layout.preview_layout, ("details",), BodyForm.NONE),
    "ApplyClusterLayout": _post(layout.apply_layout),
    "RevertClusterLayout": _post(layout.revert_layout, body=BodyForm.NONE),
    "ClusterLayoutSkipDeadNodes": _post(layout.skip_dead_nodes),
    "ListAdminTokens": _fresh(AdminOperation(tokens.list_tokens)),
    "GetAdminTokenInfo": _fresh(AdminOperation(tokens.get_token, query=("id", "search"))),
    "GetCurrentAdminTokenInfo": _fresh(
        AdminOperation(tokens.get_current_token, bearer_member="admin_token")
    ),
    "CreateAdminToken": _fresh(_post(tokens.create_token)),
    "UpdateAdminToken": _fresh(_post(tokens.update_token, ("id",), BodyForm.MEMBER)),
    "DeleteAdminToken": _fresh(_post(tokens.delete_token, ("id",), BodyForm.NONE)),
    "ListKeys": _fresh(AdminOperation(access_keys.list_keys, query=_PAGE)),
    "ListKeysInfo": _fresh(AdminOperation(access_keys.list_keys_info, query=_PAGE)),
    "GetKeyInfo": _fresh(
        AdminOperation(access_keys.get_key, query=("id", "search", "showSecretKey"))
    ),
    "CreateKey": _fresh(_post(access_keys.create_key)),
    "ImportKey": _fresh(_post(access_keys.import_key)),
    "UpdateKey": _fresh(_post(access_keys.update_key, ("id",), BodyForm.MEMBER)),
    "DeleteKey": _fresh(_post(access_keys.delete_key, ("id",), BodyForm.NONE)),
    "ListBuckets": _fresh(AdminOperation(buckets.list_buckets, query=_PAGE)),
    "ListBucketsInfo": _fresh(AdminOperation(buckets.list_buckets_info, query=_PAGE)),
    "GetBucketInfo": _fresh(
        AdminOperation(buckets.get_bucket, query=("id", "globalAlias", "search"))
    ),
    "CreateBucket": _fresh(_post(buckets.create_bucket)),
    "UpdateBucket": _fresh(_post(buckets.update_bucket, ("id",), BodyForm.MEMBER)),
    "DeleteBucket": _fresh(_post(buckets.delete_bucket, ("id",), BodyForm.NONE)),
    "CleanupIncompleteUploads": _fresh(_post(buckets.cleanup_incomplete_uploads)),
    "GetBucketPolicy": _fresh(AdminOperation(access.get_policy, query=("bucketId",))),
    "SetBucketPolicy": _fresh(_post(access.set_policy)),
    "DeleteBucketPolicy": _fresh(_post(access.delete_policy)),
    "SetBucketPublicAccessBlock": _fresh(_post(access.set_public_access_block)),
    "SetBucketObjectAcls": _fresh(_post(access.set_object_acls)),
    "SetBucketPublic": _fresh(_post(access.set_public)),
    "SetBucketVersioning": _fresh(_post(versions.set_versioning)),
    "GetBucketVersionUsage": _fresh(
        AdminOperation(versions.get_usage, query=("bucketId", "after"))
    ),
    "EmptyBucket": _fresh(_post(versions.empty_bucket)),
    "SetBucketEncryption": _fresh(_post(encryption.set_bucket_encryption)),
    "GetNewBucketEncryption": _fresh(AdminOperation(encryption.get_new_bucket_encryption)),
    "SetNewBucketEncryption": _fresh(_post(encryption.set_new_bucket_encryption)),
    "InspectObject": _fresh(AdminOperation(objects.inspect_object, query=("bucketId", "key"))),
    "RestoreBucket": _post(bucket_restore.restore_bucket),
    "ListBucketRestores": AdminOperation(bucket_restore.list_restores, query=("bucketId",)),
    "CancelBucketRestore": _post(bucket_restore.cancel_restore),
    "PreviewBucketPurge": _post(bucket_restore.preview_purge),
    "PurgeBucketWrites": _post(bucket_restore.purge_writes),
    "ListBucketPurges": AdminOperation(bucket_restore.list_purges, query=("bucketId",)),
    "CancelBucketPurge": _post(bucket_restore.cancel_purge),
    "ListImportSourceBuckets": _post(imports.list_source_buckets),
    "StartImport": _post(imports.start_import),
    "ListImports": AdminOperation(imports.list_imports),
    "GetImport": AdminOperation(imports.get_import, query=("id",)),
    "CancelImport": _post(imports.cancel_import),
    "AllowBucketKey": _fresh(_post(buckets.allow_key)),
    "DenyBucketKey": _fresh(_post(buckets.deny_key)),
    "SetBucketObjectLock": _fresh(_post(object_lock.set_object_lock)),
    "SetBucketMaxRetention": _fresh(_post(object_lock.set_max_retention)),
    "CreateVault": _fresh(_post(presets.create_vault)),
    "AllowBucketKeyPrefix": _fresh(_post(presets.allow_prefix)),
    "RemoveBucketKeyPreset": _fresh(_post(presets.remove_preset)),
    "AddBucketAlias": _fresh(_post(buckets.add_alias)),
    "RemoveBucketAlias": _fresh(_post(buckets.remove_alias)),
    "GetNodeInfo": _on_node(node.get_node_info, "GET", BodyForm.NONE),
    "GetNodeStatistics": _on_node(node.get_node_statistics, "GET", BodyForm.NONE),
    "CreateMetadataSnapshot": _on_node(
        node.create_metadata_snapshot, body=BodyForm.NONE, seconds=SNAPSHOT_SECONDS
    ),
    "SetNodeStorageLimit": _on_node(node.set_storage_limit),
    "CompactMetadata": _on_node(node.compact_metadata, body=BodyForm.NONE, seconds=COMPACT_SECONDS),
    "LaunchRepairOperation": _on_node(node.launch_repair),
    "ListWorkers": _on_node(workers.list_workers),
    "GetWorkerInfo": _on_node(workers.get_worker),
    "GetWorkerVariable": _on_node(workers.get_variable),
    "SetWorkerVariable": _on_node(workers.set_variable),
    "ListBlockErrors": _on_node(blocks.list_block_errors, "GET", BodyForm.NONE),
    "GetBlockInfo": _on_node(blocks.get_block_info),
    "RetryBlockResync": _on_node(blocks.retry_block_resync),
    "PurgeBlocks": _on_node(blocks.purge_blocks, list_member="blockHashes"),
}


def operation(name: str) -> AdminOperation:
    """Look up an operation by name. Raises AdminError if there is none."""
    found = OPERATIONS.get(name)
    if found is not None:
        return found
    raise AdminError("NoSuchEndpoint", f"There is no operation {name[:100]!r}.")


def bound_operations(context: AdminContext) -> dict[str, Callable[[Any], Awaitable[Any]]]:
    """Return each operation by name as a function of its parameters, for the RPC port to serve."""
    return {name: partial(call, context, name) for name in OPERATIONS}


async def call(
    context: AdminContext, name: str, parameters: Any, authorize: Authorize = allow_all
) -> Any:
    """Run one operation. `parameters` and the result are JSON values; null means no parameters.

    Raises AdminError. Any other exception is a bug.
    """
    wanted = operation(name)
    if wanted.body is BodyForm.LIST:
        parameters = {"nodes": parameters}
    fields = AdminFields(parameters, authorize=authorize)
    try:
        if wanted.per_node:
            return await _on_nodes(context, name, wanted, fields)
        if wanted.refreshes_catalog:
            # Reads may use the local catalog if the other nodes are unreachable. Changes still need
            # those nodes.
            with contextlib.suppress(Unavailable):
                await context.catalog.fetch_latest()
        return await wanted.run(context, fields)
    except GarageLiteError as error:
        raise _convert_error(name, error) from error


def _convert_error(name: str, error: GarageLiteError | AdminError) -> AdminError:
    converted = as_admin_error(error)
    if converted.status >= 500:
        log.error("%s failed: %s", name, converted.message)
    return converted


async def _on_nodes(
    context: AdminContext, name: str, wanted: AdminOperation, fields: AdminFields
) -> dict[str, Any]:
    targets = matching_nodes(context, fields.text("node"))
    body = fields.raw("body")
    fields.end()

    async def here() -> Any:
        try:
            members = {wanted.list_member: body} if wanted.list_member else body
            return await wanted.run(context, AdminFields(members, "body"))
        except GarageLiteError as error:
            raise _convert_error(name, error) from error

    return await on_nodes(context, name, targets, here, body, wanted.peer_seconds)
