"""Data of every kind that a backup must keep, for a running node or a member of a cluster."""

import base64
import hashlib
from typing import NamedTuple

import pytest

from garage_lite.core.errors import ObjectLocked
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.store.k2v.service import Insert
from garage_lite.core.store.multipart.complete import CompletedPart, CompleteRequest
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.server.doctor import OfflineNode, examine_node
from tests.services.backup.world import content
from tests.support.objects import begin_upload, get, put, put_part

SECRET = b"k" * 32
CUSTOMER_KEY = CustomerKey(SECRET, base64.b64encode(hashlib.md5(SECRET).digest()).decode())
MEDIUM = content(10)[:2000]
"""Inline in the node, and a blob of its own in a backup."""
PLAIN = {
    "empty": b"",
    "tiny": b"x",
    "medium": MEDIUM,
    "medium again": MEDIUM,
    "ends like medium": content(11, 1) + MEDIUM,
    "blocks": content(12, 3),
    "same blocks": content(12, 3),
}
ENCRYPTED = {"sse-s3": content(13), "sse-s3 inline": MEDIUM}
FILES = {**PLAIN, **ENCRYPTED, "parts": content(15), "sse-c": content(14)}
"""The current objects of the bucket `files`."""
VERSIONS = [content(20 + number, 1) for number in range(7)]
"""The versions of `history/k`, oldest first. The first is the null version."""


class Written(NamedTuple):
    upload: bytes
    part: CompletedPart
    context: dict
    locked_version: str


def doctor(host):
    """Run `doctor --blocks` on a stopped node."""
    config = host.config()
    node = OfflineNode(
        host.files, host.clock, host.entropy, config.metadata_dir, config.data_dir, verify=True
    )
    return examine_node(node, False).findings


async def upload_part_twice(node, key, data):
    upload = await begin_upload(node, "files", key)
    await put_part(node, "files", key, upload, 1, content(16))
    return upload, await put_part(node, "files", key, upload, 1, data)


async def complete(node, key, upload, part):
    bucket = await node.catalog.find("files")
    await node.uploads.complete(CompleteRequest(bucket, key, upload, [part]))


async def write_varied(node):
    for name in ("files", "history"):
        await node.buckets.create(global_alias=name)
    await node.buckets.create(global_alias="locked", object_lock=True)
    files, history, locked = [await node.catalog.find(n) for n in ("files", "history", "locked")]
    for key, data in {**PLAIN, "deleted": content(17)}.items():
        await put(node, "files", key, data)
    await node.objects.delete(files, b"deleted")
    for key, data in ENCRYPTED.items():
        await put(node, "files", key, data, sse_s3=True)
    await put(node, "files", "sse-c", FILES["sse-c"], customer_key=CUSTOMER_KEY)
    await node.objects.set_attribute(files.id, b"blocks", None, "tags", [["color", "blue"]])
    await complete(node, b"parts", *await upload_part_twice(node, b"parts", FILES["parts"]))
    upload, part = await upload_part_twice(node, b"open", content(18))

    await put(node, "history", "k", VERSIONS[0])
    await node.buckets.set_versioning(history.id, Versioning.ENABLED)
    for data in VERSIONS[1:]:
        await put(node, "history", "k", data)
    await node.objects.delete(await node.catalog.find("history"), b"k")
    version = await put(node, "locked", "k", b"kept")
    await node.objects.set_legal_hold(locked, b"k", version.version_id, True)

    for sort_key, value in ((b"a", b"one"), (b"a", MEDIUM), (b"b", b"two"), (b"gone", None)):
        await node.k2v.insert(files.id, [Insert(b"p", sort_key, value)])
    context = (await node.k2v.get(files.id, b"p", b"a")).context
    return Written(upload, part, context, version.version_id)


async def read(node, name, key, version_id=None):
    return await get(node, name, key, version_id, CUSTOMER_KEY if key == "sse-c" else None)


async def check_varied(node, written):
    files, history, locked = [await node.catalog.find(n) for n in ("files", "history", "locked")]
    listed = [entry.key.decode() for entry in (await node.listing.objects(files.id)).entries]
    assert {key: await read(node, "files", key) for key in listed} == FILES
    tagged = await node.objects.head(files.id, b"blocks")
    assert tagged.attributes.get("tags") == [["color", "blue"]]
    marker, *older = (await node.listing.versions(history.id)).entries
    assert marker.is_marker
    assert [await read(node, "history", "k", each.version_id) for each in older] == VERSIONS[::-1]
    with pytest.raises(ObjectLocked):
        await node.objects.delete(locked, b"k", written.locked_version)
    assert sorted((await node.k2v.get(files.id, b"p", b"a")).values()) == sorted([b"one", MEDIUM])


async def continue_varied(node, written):
    """Make the writes that depend on state from before the backup."""
    await complete(node, b"open", written.upload, written.part)
    assert await read(node, "files", "open") == content(18)
    files, history = [await node.catalog.find(name) for name in ("files", "history")]
    await node.k2v.insert(files.id, [Insert(b"p", b"a", b"concurrent")])
    await node.k2v.insert(files.id, [Insert(b"p", b"a", b"merged", written.context)])
    assert sorted((await node.k2v.get(files.id, b"p", b"a")).values()) == [b"concurrent", b"merged"]
    await node.buckets.set_versioning(history.id, Versioning.SUSPENDED)
    await put(node, "history", "k", b"new null version")
    assert (await node.buckets.counters(history.id)).total_bytes == 16 + sum(map(len, VERSIONS[1:]))


def rows_of(node, *tables):
    return {
        key: value
        for table in tables
        for keys, values in node.metadata.scan(bytes((table,)), bytes((table + 1,)))
        for key, value in zip(keys, values, strict=True)
    }


def derived_rows(node):
    return rows_of(node, Table.COUNTER, Table.K2V_COUNTER, Table.DEEP_VERSION)


async def objects_in(node, name):
    entries = (await node.listing.objects((await node.catalog.find(name)).id)).entries
    return {each.key.decode(): await read(node, name, each.key.decode()) for each in entries}
