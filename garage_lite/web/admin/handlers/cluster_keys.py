"""Operations on the cluster keys of SSE-S3. None of them returns a key."""

from __future__ import annotations

from collections.abc import Sequence

from garage_lite.core.store.keyring.key_file import decode_key_file
from garage_lite.core.text.message import said
from garage_lite.core.wire.pairing.recovery_kit import unseal
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.web.admin.api.cluster_keys import (
    ClusterKeys,
    GiveUpClusterKeyRequest,
    ImportClusterKeysRequest,
    MarkClusterKeysSavedRequest,
)


@reads(ops.ListClusterKeys)
async def list_keys(context: AdminContext, request: None) -> ClusterKeys:
    """List the keys as this node knows them. This works without a quorum."""
    if context.storage.keyring.records():
        await context.storage.keyring.synchronize()
    return await _listing(context)


@changes(ops.RotateClusterKey, body=Body.NONE, password=False, needs_quorum=True)
async def rotate(context: AdminContext, request: None) -> ClusterKeys:
    await context.storage.keyring.rotate()
    return await _listing(context)


@changes(ops.ImportClusterKeys, password=False, needs_quorum=True)
async def import_keys(context: AdminContext, request: ImportClusterKeysRequest) -> ClusterKeys:
    """Restore this cluster's keys from the text of a recovery kit or key file, or from backups."""
    kit, phrase = request.get("kit"), request.get("phrase")
    key_file = request.get("keyFile")
    if request.get("fromBackups"):
        if (kit, phrase, key_file) != (None, None, None) or context.services.backups is None:
            raise bad_request("fromBackups needs a node with backups, and no other field.")
        status = await context.storage.keyring.status()
        if not (missing := frozenset(each.record.id for each in status if not each.is_here)):
            return await _listing(context)
        secrets: Sequence[bytes] = await context.services.backups.cluster_keys(missing)
    elif kit is not None and phrase is not None and key_file is None:
        secrets = (await context.access.tokens.hasher.run(lambda: unseal(kit, phrase))).cluster_keys
    elif key_file is not None and kit is None and phrase is None:
        secrets = decode_key_file(key_file.encode(errors="replace"), "").keys.secrets()
    else:
        raise bad_request("Give either kit and phrase, or keyFile.")
    await context.storage.keyring.mark_saved(await context.storage.keyring.restore(secrets))
    return await _listing(context)


@changes(ops.MarkClusterKeysSaved, password=False, needs_quorum=True)
async def mark_saved(context: AdminContext, request: MarkClusterKeysSavedRequest) -> ClusterKeys:
    """Record that the caller has stored a kit, or another copy of these keys, off the node."""
    ids = request["ids"]
    known = {record.id for record in context.storage.keyring.records()}
    if unknown := sorted(set(ids) - known):
        raise bad_request(said(t"There is no cluster key {unknown[0][:100]!r}."))
    await context.storage.keyring.mark_saved(ids)
    return await _listing(context)


@changes(ops.GiveUpClusterKey, password=True, needs_quorum=True)
async def give_up(context: AdminContext, request: GiveUpClusterKeyRequest) -> ClusterKeys:
    await context.storage.keyring.give_up(request["id"].strip().lower())
    return await _listing(context)


async def _listing(context: AdminContext) -> ClusterKeys:
    keyring = context.storage.keyring
    found = await keyring.status()
    directories = [each.path for each in context.blocks.files.directories]
    try:
        is_with_data = await keyring.shares_file_system_with(directories)
    except OSError:
        is_with_data = None
    return {
        "file": keyring.path,
        "fileError": keyring.problem or None,
        "isOnDataDisk": is_with_data,
        "keys": [
            {
                "id": key.record.id,
                "created": format_date(key.record.created_ms),
                "isCurrent": key is found[-1],
                "isUsed": key.record.used,
                "isSaved": key.record.saved,
                "isMissing": key.is_missing,
                "isOnlyCopy": key.is_only_copy,
                "nodes": [node.hex() for node in key.holders],
            }
            for key in reversed(found)
        ],
    }
