"""Reads which parts of object versions a node stores, from its own rows and its disk.

Rows are decoded one by one and never merged. The parts of several nodes can be combined, because a
version's rows and its blocks may have different replicas.
"""

from __future__ import annotations

from typing import NamedTuple

from blake3 import blake3

from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    in_bucket,
    inline_row,
    object_name_of,
    pages_prefix,
    timestamp_of,
)
from tests.sim.harness.blocks import stored_blocks
from tests.sim.harness.clients import content_of, etag_of
from tests.sim.harness.exports import StoredRows, set_aside_folders

INLINE_BYTES_MAX = 3072
ROW, CONTENT_ROW, BLOCK = "row", "content row", "block"


class Part(NamedTuple):
    kind: str
    name: str
    """The ETag of a version, the id of a delete marker, or the hash of a block."""
    key: str = ""


def row_of(version):
    return Part(ROW, version.id if version.value is None else etag_of(version.value), version.key)


def parts_of(version, block_bytes):
    """Return all that is needed to read a version of the model."""
    parts = {row_of(version)}
    if version.value is not None:
        parts.add(row_of(version)._replace(kind=CONTENT_ROW))
        content = content_of(version.value)
        if len(content) > INLINE_BYTES_MAX:
            for at in range(0, len(content), block_bytes):
                parts.add(Part(BLOCK, blake3(content[at : at + block_bytes]).hexdigest()))
    return parts


def stored_parts(node, bucket):
    """Return a running node's blocks, and its rows of the bucket's versions."""
    blocks = {Part(BLOCK, name) for name in stored_blocks(node)}
    return blocks | _row_parts(node.running.metadata, bucket)


def set_aside_parts(node, bucket):
    """Return a node's set-aside rows of the bucket's versions."""
    stores = [StoredRows(node.files, folder).rows for folder in set_aside_folders(node.files)]
    return {part for store in stores for part in _row_parts(store, bucket)}


def _row_parts(store, bucket):
    def rows(prefix):
        batches = store.scan(prefix, after_prefix(prefix))
        return {key: value for batch in batches for key, value in zip(*batch, strict=True)}

    parts = set()
    for row, value in rows(in_bucket(Table.OBJECT, bucket)).items():
        version = ObjectVersion.decode(timestamp_of(row), value)
        if version.removed:
            continue
        key = object_name_of(row).decode()
        name = version.etag_text if version.has_data else version.version_id
        parts.add(Part(ROW, name, key))
        content = rows(inline_row(bucket, version.id)) | rows(pages_prefix(bucket, version.id))
        if any(content.values()):
            parts.add(Part(CONTENT_ROW, name, key))
    return parts
