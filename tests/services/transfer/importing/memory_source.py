"""Imports one object from memory, as a server with other limits than ours would send it."""

import asyncio
from contextlib import asynccontextmanager
from hashlib import md5

from garage_lite.core.model.object_lock.retention import NO_LOCK
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.services.transfer.engine.interfaces import Content, Details, Entry
from garage_lite.services.transfer.importing.writer import VersionWriter, WriteTarget

CONTENT = b"content"


class MemorySource:
    """It is both the source and the `KeyTransfer`."""

    def __init__(self, headers):
        self.headers, self.notes = {"content-type": "text/plain", **headers}, []
        self.note = self.notes.append

    @asynccontextmanager
    async def open(self, entry, span=None):
        chunks = [b"", CONTENT[slice(*span or (None,))]]

        async def read():
            return chunks.pop()

        yield Content(self.headers, read)

    async def part_sizes(self, entry):
        return [len(CONTENT)]

    async def details(self, entry, headers):
        return Details((), NO_LOCK)

    async def retry(self, step):
        return await step()

    def advance(self, size):
        pass


async def import_object(node, bucket, key, headers, *, in_parts=False):
    """Return the notes of the report. `node` has `storage`, `objects` and `uploads`."""
    digest = md5(CONTENT)
    etag = f"{md5(digest.digest()).hexdigest()}-1" if in_parts else digest.hexdigest()
    source = MemorySource(headers)
    target = WriteTarget(
        node.storage, node.objects, node.uploads, "import", "source", True, asyncio.Semaphore()
    )
    writer = VersionWriter(target, source, Entry(key, len(CONTENT), etag, 1000), source)
    await writer.write(bucket, WriteCondition("*", None))
    return source.notes
