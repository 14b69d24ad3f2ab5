"""The InspectObject operation: an object's versions, open uploads and blocks."""

from __future__ import annotations

from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import NoSuchKey
from garage_lite.core.ids import BucketId, DataId, VersionId
from garage_lite.core.limits import STORED_KEY_BYTES_MAX
from garage_lite.core.model.block_lists import ENCRYPTION_OVERHEAD
from garage_lite.core.model.objects import Encryption, ObjectVersion, VersionKind, live_versions
from garage_lite.core.model.rowkeys import after_prefix, object_prefix, upload_id_of, upload_row
from garage_lite.core.model.uploads import Upload, UploadState
from garage_lite.core.store.objects.reader import pages_of, parts_of
from garage_lite.core.table.version_history import decode_versions
from garage_lite.core.text.message import said
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.buckets import existing_bucket
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.admin.protocol.operation import reads
lazy from garage_lite.web.admin.api.objects import (
    InspectObjectBlock,
    InspectObjectParameters,
    InspectObjectResponse,
    InspectObjectVersion,
)

BLOCKS_MAX: Final = 10_000
"""Maximum number of blocks in one response, summed over all versions."""
ONLY_PART: Final = 1
"""The part number reported for an object without parts, as in Garage."""
VERSIONS_MAX: Final = 1000
"""Maximum number of versions shown (the newest ones), and of uploads."""


@reads(ops.InspectObject)
async def inspect_object(
    context: NodeContext, request: InspectObjectParameters
) -> InspectObjectResponse:
    bucket = existing_bucket(context, request["bucketId"])
    key = request["key"]
    name = key.encode()
    if not 0 < len(name) <= STORED_KEY_BYTES_MAX:
        raise bad_request(said(t"A key must be 1 to {STORED_KEY_BYTES_MAX} bytes long."))
    uploads = await _first_rows(context, upload_row(bucket.id, name, VersionId(b"")))
    shown = [
        _upload_json(upload_id_of(row), Upload.decode(value))
        for row, value in uploads
        if Upload.decode(value).state is not UploadState.COMPLETED
    ]
    remaining = BLOCKS_MAX
    for version in live_versions(
        decode_versions(await _first_rows(context, object_prefix(bucket.id, name)))
    ):
        blocks = await _blocks_json(context, bucket.id, version, remaining)
        remaining -= len(blocks)
        shown.append(_version_json(version, blocks))
    if not shown:
        raise NoSuchKey("Key not found")
    return {"bucketId": bucket.id.hex(), "key": key, "versions": shown}


async def _first_rows(context: NodeContext, prefix: bytes) -> list[tuple[bytes, bytes]]:
    """Return the first VERSIONS_MAX rows with this prefix. For an object, these are its newest
    versions."""
    found: list[tuple[bytes, bytes]] = []
    async for keys, values in context.storage.tables.scan(prefix, after_prefix(prefix)):
        found += zip(keys, values, strict=True)
        if len(found) >= VERSIONS_MAX:
            break
    return found[:VERSIONS_MAX]


def _version_json(version: ObjectVersion, blocks: list[InspectObjectBlock]) -> InspectObjectVersion:
    marker = not version.has_data
    shown: InspectObjectVersion = {
        **_state_json(version.id, version.mtime_ms, version.meta.encryption),
        "deleteMarker": marker,
        "inline": version.kind is VersionKind.INLINE,
        "size": None if marker else version.size,
        "etag": None if marker else version.etag_text,
    }
    return _with_lists(shown, version.headers, blocks)


def _upload_json(upload_id: VersionId, upload: Upload) -> InspectObjectVersion:
    shown = _state_json(upload_id, upload.started_ms, upload.meta.encryption)
    shown["uploading"] = upload.state is UploadState.OPEN
    shown["aborted"] = upload.state is not UploadState.OPEN
    return _with_lists(shown, upload.meta.headers, [])


def _state_json(version: VersionId, ms: int, encryption: Encryption | None) -> InspectObjectVersion:
    return {
        "uuid": version.hex(),
        "timestamp": format_date(ms),
        "encrypted": encryption is not None,
        "uploading": False,
        "aborted": False,
        "deleteMarker": False,
        "inline": False,
        "size": None,
        "etag": None,
    }


def _with_lists(
    shown: InspectObjectVersion,
    headers: tuple[tuple[str, str], ...],
    blocks: list[InspectObjectBlock],
) -> InspectObjectVersion:
    """Add the headers and blocks. Empty lists are omitted, as in Garage."""
    if headers:
        shown["headers"] = [list(pair) for pair in headers]
    if blocks:
        shown["blocks"] = blocks
    return shown


async def _blocks_json(
    context: NodeContext, bucket: BucketId, version: ObjectVersion, limit: int
) -> list[InspectObjectBlock]:
    overhead = ENCRYPTION_OVERHEAD if version.meta.encryption else 0
    found: list[InspectObjectBlock] = []

    async def add_blocks(data: DataId, part: int) -> None:
        async for start, blocks in pages_of(context.storage, bucket, data, overhead):
            offset = start
            for block in blocks:
                if len(found) >= limit:
                    return
                size = block.size - overhead
                found.append(
                    {
                        "partNumber": part,
                        "offset": offset,
                        "hash": block.hash.hex(),
                        "size": size,
                    }
                )
                offset += size

    if version.kind is VersionKind.BLOCKS:
        await add_blocks(DataId(version.id), ONLY_PART)
    elif version.kind is VersionKind.MULTIPART:
        async for part, _ in parts_of(context.storage, bucket, version):
            await add_blocks(part.data, part.number)
            if len(found) >= limit:
                break
    return found
