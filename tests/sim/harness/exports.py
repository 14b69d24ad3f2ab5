"""Reads files from a copy of a simulated machine's disk, with the code of `export`."""

from __future__ import annotations

from contextlib import suppress

from garage_lite.core.disk.lsm.salvage import ReadableRows
from garage_lite.core.disk.pack.read_only import ReadOnlyBlocks
from garage_lite.core.errors import BlockMissing, StorageFailed
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.services.export.offline import OfflineSource, bucket_names
from garage_lite.services.export.source import Unreadable, entries
from tests.sim.harness.blocks import DATA
from tests.sim.harness.clients import value_of

METADATA = "/node/meta"
SET_ASIDE = f"{METADATA}/set-aside"


def set_aside_folders(files):
    """Return the folders on a disk that hold set-aside rows."""
    paths = [path for path in files.disk.paths() if path.startswith(SET_ASIDE)]
    return sorted({path.split("/metalog/")[0] for path in paths if "/metalog/manifest" in path})


class StoredRows:
    """The rows in one metadata directory as they are now, with the blocks on the same disk."""

    def __init__(self, files, folder=METADATA):
        files = files.copy()
        self.rows = ReadableRows(files, f"{folder}/metalog", SUFFIX_BYTES)
        self._blocks = ReadOnlyBlocks(files, [DATA], self.rows.get)

    def has_block(self, block):
        with suppress(StorageFailed):
            return bool(self._blocks.get(block))
        return False

    async def listed(self):
        """Return the ETags of all versions that these rows list."""
        sources = self._sources(self._blocks)
        return {entry.version.etag_text for one in sources async for entry in entries(one)}

    async def readable(self, helpers=()):
        """Return the values of the versions that can be read, also with the helpers' blocks."""
        found = set()
        for source in self._sources(_AnyBlocks([one._blocks for one in (self, *helpers)])):
            async for entry in entries(source):
                if entry.version.has_data:
                    content = await source.read(entry, False, None)
                    with suppress(Unreadable):
                        found.add(value_of(b"".join([piece async for piece in content.chunks])))
        return found

    async def current_files(self, bucket):
        """Return the content of each current file of a bucket, by key."""
        source = OfflineSource(self.rows, self._blocks, bucket.id.hex(), ClusterKeys())
        found = {}
        async for entry in entries(source):
            if entry.current and entry.version.has_data:
                content = await source.read(entry, True, None)
                found[entry.key.decode()] = b"".join([bytes(one) async for one in content.chunks])
        return found

    def _sources(self, blocks):
        buckets = [bucket.hex() for bucket in bucket_names(self.rows)]
        return [OfflineSource(self.rows, blocks, name, ClusterKeys()) for name in buckets]


async def set_aside_files(node, bucket):
    """Return the content of each current file in the node's only set-aside rows, by key."""
    (folder,) = set_aside_folders(node.files)
    return await StoredRows(node.files, folder).current_files(bucket)


class _AnyBlocks:
    """The part of `ReadOnlyBlocks` that an export uses, for several disks."""

    def __init__(self, disks):
        self._disks = disks

    def unusable_directories(self):
        return []

    def location(self, block):
        return None

    def get_at(self, block, location):
        return self.get(block)

    def get(self, block):
        for disk in self._disks:
            with suppress(StorageFailed):
                return disk.get(block)
        raise BlockMissing(f"block {block.hex()} is on none of these disks")
