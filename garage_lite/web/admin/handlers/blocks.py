"""Operations on individual blocks: list resync errors, retry, show references, and purge."""

from __future__ import annotations

import asyncio
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.block.refcount import Reference, block_refs_prefix, references
from garage_lite.core.errors import (
    CallerError,
    NoSuchBucket,
    NoSuchUpload,
    ObjectLocked,
    PreconditionFailed,
)
from garage_lite.core.ids import BLOCK_HASH_BYTES, BlockHash
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.object_lock.configuration import may_hold_locks
from garage_lite.core.model.rowkeys import Table, block_of, block_ref_row, object_prefix
from garage_lite.core.store.objects.block_users import BlockUser, ObjectUser, UploadUser, users_of
from garage_lite.core.store.objects.delete import DeleteKey, delete_many
from garage_lite.core.store.objects.lock.changes import check_removable
from garage_lite.core.table.schema import Update
from garage_lite.core.text.message import said
from garage_lite.core.workers.block.resync import failed_entries
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.errors import AdminError, Malformed, bad_request
from garage_lite.web.admin.protocol.fields import parse_id
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.web.admin.api.node import (
    BlockError,
    BlockVersion,
    LocalGetBlockInfoRequest,
    LocalGetBlockInfoResponse,
    LocalListBlockErrorsResponse,
    LocalPurgeBlocksResponse,
    LocalRetryBlockResyncRequest,
    LocalRetryBlockResyncResponse,
)

_RETRIES_MAX: Final = 10_000
"""Maximum number of blocks in one RetryBlockResync request."""
_ERRORS_MAX: Final = 10_000
"""Maximum number of blocks in one ListBlockErrors response. A lost disk can cause a million
errors."""
_PREFIX_DIGITS_MIN: Final = 4
_PURGED_MAX: Final = 1000
_REFERENCES_MAX: Final = 10_000
"""Maximum number of references to one block that are resolved at once."""


@reads(ops.ListBlockErrors, refresh=False)
async def list_block_errors(context: NodeContext, request: None) -> LocalListBlockErrorsResponse:
    now_us = context.clock.now_us()
    shown: list[BlockError] = []
    for block, entry in (await failed_entries(context.blocks))[:_ERRORS_MAX]:
        shown.append(
            {
                "blockHash": block.hex(),
                "refcount": context.blocks.local_state(block).live,
                "errorCount": entry.errors,
                "lastTrySecsAgo": max(0, now_us - (entry.last_error_us or 0)) // 1_000_000,
                "nextTryInSecs": max(0, entry.due_us - now_us) // 1_000_000,
            }
        )
        await asyncio.sleep(0)
    return shown


@changes(ops.RetryBlockResync, password=False, refresh=False)
async def retry_block_resync(
    context: NodeContext, request: LocalRetryBlockResyncRequest
) -> LocalRetryBlockResyncResponse:
    """Resync blocks now, as if they had never failed."""
    every, named = bool(request.get("all")), request.get("blockHashes") or []
    if (every and named) or not (every or "blockHashes" in request):
        raise Malformed('Either {"all": true} or blockHashes must be provided')
    if len(named) > _RETRIES_MAX:
        raise bad_request(f"At most {_RETRIES_MAX} blocks can be retried at once")
    if every:
        blocks = [block for block, _ in await failed_entries(context.blocks)]
    else:
        blocks = [await _block(context, text) for text in named]
    for block in blocks:
        await context.blocks.queue_resync(block)
    context.workers.resync.notify()
    context.workers.look_up_lost_blocks()
    return {"count": len(blocks)}


@reads(ops.GetBlockInfo, post=Body.MEMBER)
async def get_block_info(
    context: NodeContext, request: LocalGetBlockInfoRequest
) -> LocalGetBlockInfoResponse:
    text = request["blockHash"]
    block = await (_block if len(text) == 2 * BLOCK_HASH_BYTES else _by_prefix)(context, text)
    users = await _users(context, block)
    return {
        "blockHash": block.hex(),
        "refcount": sum(not one.reference.deleted for one in users),
        "versions": [_user_json(one) for one in users],
    }


@changes(ops.PurgeBlocks, password=True)
async def purge_blocks(context: NodeContext, request: list[str]) -> LocalPurgeBlocksResponse:
    """Delete every version and upload that references one of the given lost blocks."""
    if len(request) > _PURGED_MAX:
        raise bad_request(said(t"At most {_PURGED_MAX} blocks can be purged at once"))
    blocks = [await _block(context, text) for text in request]
    counts: LocalPurgeBlocksResponse = {
        "blocksPurged": 0,
        "blockRefsPurged": 0,
        "versionsDeleted": 0,
        "objectsDeleted": 0,
        "uploadsDeleted": 0,
    }
    for block in blocks:
        await _refuse_locked(context, block)
    for block in blocks:
        live = await _live_references(context, block)
        users = await users_of(context.storage.tables, live[:_REFERENCES_MAX])
        before = counts["blockRefsPurged"]
        for one in users:
            await _purge(context, block, one, counts)
        await context.blocks.queue_resync(block)
        counts["blocksPurged"] += counts["blockRefsPurged"] - before == len(live)
    context.workers.resync.notify()
    return counts


async def _refuse_locked(context: NodeContext, block: BlockHash) -> None:
    """Raise a bad request if a locked version uses the block, before anything is purged."""
    live = await _live_references(context, block)
    for one in await users_of(context.storage.tables, live[:_REFERENCES_MAX]):
        if isinstance(one.user, ObjectUser) and _may_be_locked(context, one):
            try:
                prefix = object_prefix(one.reference.bucket, one.user.key)
                await check_removable(context.storage, prefix, one.user.version)
            except ObjectLocked as locked:
                raise bad_request(
                    said(
                        t"Nothing was purged: block {block.hex()[:16]} belongs to the locked"
                        t" object {one.user.key.decode(errors='replace')!r}."
                        t" {locked.message:message}"
                    )
                ) from None


def _may_be_locked(context: NodeContext, one: BlockUser) -> bool:
    try:
        return may_hold_locks(context.catalog.bucket_by_id(one.reference.bucket))
    except NoSuchBucket:
        return False


async def _purge(
    context: NodeContext, block: BlockHash, one: BlockUser, counts: LocalPurgeBlocksResponse
) -> None:
    """Remove the version or open upload that uses a block, and then its reference to the block."""
    tables = context.storage.tables
    if isinstance(one.user, ObjectUser):
        bucket = context.catalog.bucket_by_id(one.reference.bucket)
        version = one.user.version
        removal = DeleteKey(one.user.key, version.version_id, listed_timestamp=version.timestamp)
        (result,) = await delete_many(context.storage, bucket, [removal])
        was_overwritten = isinstance(result, PreconditionFailed)
        if not was_overwritten:
            if isinstance(result, CallerError):
                raise result
            counts["versionsDeleted"] += 1
            counts["objectsDeleted"] += 1
    elif isinstance(one.user, UploadUser) and one.user.open:
        try:
            await context.uploads.abort(one.reference.bucket, one.user.key, one.user.upload)
        except NoSuchUpload:
            return  # It may have been completed, and its object then owns the reference.
        counts["uploadsDeleted"] += 1
    elif _may_be_locked(context, one):
        return  # The reference may belong to a locked version that is being written.
    row = BlockRef(one.reference.bucket, deleted=True).encode()
    await tables.write([Update(block_ref_row(block, one.reference.data), row)], deletes_only=True)
    counts["blockRefsPurged"] += 1


async def _users(context: NodeContext, block: BlockHash) -> list[BlockUser]:
    found = await _references(context, block)
    return await users_of(context.storage.tables, found[:_REFERENCES_MAX])


async def _live_references(context: NodeContext, block: BlockHash) -> list[Reference]:
    return [one for one in await _references(context, block) if not one.deleted]


async def _references(context: NodeContext, block: BlockHash) -> list[Reference]:
    return references(await context.storage.tables.with_prefix(block_refs_prefix(block)))


def _user_json(one: BlockUser) -> BlockVersion:
    reference, user = one
    shown: BlockVersion = {
        "versionId": reference.data.hex(),
        "refDeleted": reference.deleted,
        "versionDeleted": user is None or (isinstance(user, UploadUser) and not user.open),
        "garbageCollected": user is None,
        "backlink": None,
    }
    bucket = reference.bucket.hex()
    if isinstance(user, ObjectUser):
        shown["versionId"] = user.version.id.hex()
        shown["backlink"] = {"object": {"bucketId": bucket, "key": _text(user.key)}}
    elif isinstance(user, UploadUser):
        shown["backlink"] = {
            "upload": {
                "uploadId": user.upload.hex(),
                "uploadDeleted": not user.open,
                "uploadGarbageCollected": False,
                "bucketId": bucket,
                "key": _text(user.key),
            }
        }
    return shown


def _text(key: bytes) -> str:
    return key.decode(errors="replace")


async def _by_prefix(context: NodeContext, text: str) -> BlockHash:
    """Return the only block that has a reference on this node and whose hash starts with `text`."""
    prefix = text.lower()
    if len(prefix) < _PREFIX_DIGITS_MIN or not all(digit in "0123456789abcdef" for digit in prefix):
        raise bad_request(f"Invalid block hash: {text[:100]}")
    low = bytes.fromhex(prefix + "0" * (len(prefix) % 2))
    found: set[BlockHash] = set()
    view = context.storage.tables.durable()
    for keys, _ in view.scan(bytes((Table.BLOCK_REF, low[0])) + low, bytes((Table.BLOCK_REF + 1,))):
        found.update(block_of(key) for key in keys if block_of(key).hex().startswith(prefix))
        if len(found) > 1:
            raise bad_request(f"Several block hashes begin with {text}")
        if not keys or not block_of(keys[-1]).hex().startswith(prefix):
            break
    if not found:
        raise AdminError("NoSuchBlock", said(t"Block not found: {text}"))
    return found.pop()


async def _block(context: NodeContext, text: str) -> BlockHash:
    """Parse the full hash of a block that is stored on this node or has references on its
    replicas."""
    block = BlockHash(parse_id(text, BLOCK_HASH_BYTES, f"Invalid block hash: {text[:100]}"))
    if not context.blocks.files.has(block) and not await _references(context, block):
        raise AdminError("NoSuchBlock", said(t"Block not found: {text}"))
    return block
