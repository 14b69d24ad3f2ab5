"""Reads the rows that a simulated node has set aside, as `export` does."""

from contextlib import closing

from garage_lite.core.disk.lsm.salvage import ReadableRows
from garage_lite.core.disk.pack.read_only import ReadOnlyBlocks
from garage_lite.core.model import rowkeys
from garage_lite.core.model.objects import LiveVersionFilter, ObjectVersion
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.services.export.offline import OfflineSource
from garage_lite.services.export.source import Entry
from tests.sim.harness.blocks import DATA

SET_ASIDE = "/node/meta/set-aside"


def set_aside_folders(node):
    names = node.files.names(SET_ASIDE) if node.files.exists(SET_ASIDE) else []
    return [f"{SET_ASIDE}/{name.removesuffix('/')}" for name in sorted(names)]


async def set_aside_files(node, bucket):
    """Return the content of each current file in the node's only set-aside rows, by key."""
    (folder,) = set_aside_folders(node)
    files, found, filters = node.files.copy(), {}, {}
    with closing(ReadableRows(files, f"{folder}/metalog", SUFFIX_BYTES)) as rows:
        blocks = ReadOnlyBlocks(files, [DATA], rows.get)
        source = OfflineSource(rows, blocks, bucket.id.hex(), ClusterKeys())
        async for batch in source.rows():
            for row, value in batch:
                key = rowkeys.object_name_of(row)
                version = ObjectVersion.decode(rowkeys.timestamp_of(row), value)
                is_live = filters.setdefault(key, LiveVersionFilter()).admit(version)
                if is_live and key.decode() not in found:
                    found[key.decode()] = version.has_data and await _content(source, key, version)
    return {key: content for key, content in found.items() if content is not False}


async def _content(source, key, version):
    content = await source.read(Entry(key, version, True), True, None)
    return b"".join([bytes(chunk) async for chunk in content.chunks])
