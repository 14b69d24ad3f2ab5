"""Imports single keys from memory into a simulated node, without the engine around them."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace
from hashlib import md5
from types import SimpleNamespace

from garage_lite.core.crdt import Lww
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.confirmation import Confirmation
from garage_lite.core.model.rowkeys import inline_row
from garage_lite.services.transfer.engine.interfaces import Content, Details, Entry
from garage_lite.services.transfer.importing.destination import LocalDestination
from garage_lite.services.transfer.importing.file_destination import FileDestination
from garage_lite.services.transfer.importing.journal import Journal
from garage_lite.services.transfer.importing.record import BucketRecord, ImportOptions, ImportRecord
from garage_lite.services.transfer.importing.writer import WriteTarget
from tests.support.objects import get, put


class Source:
    """The files of a folder, or the versions of the object "key"."""

    def __init__(self):
        self.contents = {}
        self.details_of_all = Details()
        self.errors = {}
        """What opening an entry raises."""
        self.opened = []
        self.while_reading = None
        """A coroutine function that runs once, after the import has decided to read."""

    def file(self, key, text, *, second=1):
        entry = Entry(key, len(text), f"{second * 10**9}:{len(self.contents)}", 0)
        self.contents[entry] = text.encode()
        return entry

    def object(self, text, *, second=1, version_id=None):
        entry = Entry("key", len(text), md5(text.encode()).hexdigest(), second * 1000, version_id)
        self.contents[entry] = text.encode()
        return entry

    def versions(self, *texts):
        """Return a version for each text, oldest first."""
        return [self.object(text, second=n, version_id=text) for n, text in enumerate(texts, 1)]

    @asynccontextmanager
    async def open(self, entry, span=None):
        self.opened.append(entry)
        if entry in self.errors:
            raise self.errors[entry]

        async def read():
            action = self.while_reading
            self.while_reading = None
            if action is not None:
                await action()
            return self.contents[entry]

        yield Content({"content-type": "text/plain"}, read)

    async def lookup(self, key):
        """Answer with the stamps of privileged/folder_reader.py."""
        for entry in self.contents:
            if entry.key == key:
                return (entry,)
            if entry.key.startswith(f"{key}/"):
                return (Entry(key, 0, "!special", 0),)
        return (Entry(key, 0, "!No such file or directory", 0),)

    async def details(self, entry, headers):
        return self.details_of_all


class Import:
    """One import into the bucket of a `Household`. It is also its own `KeyTransfer`."""

    def __init__(self, home, source, record):
        node = home.node
        self.source = source
        self.record = record
        self.notes = []
        self.note = self.notes.append
        context = SimpleNamespace(files=node.monitored_files, directory=node.config.metadata_dir)
        self.journal = Journal(context, record)
        target = WriteTarget(
            node.storage,
            node.objects,
            node.uploads,
            initiator="import",
            source_id=record.url,
            enforce_etags=True,
            large_streams=asyncio.Semaphore(),
        )
        arguments = (target, node.catalog, home.bucket.id, record.options, self.journal)
        self.objects = LocalDestination(*arguments)
        self.files = FileDestination(*arguments)

    async def store_file(self, entry):
        return await self.files.store(self.source, [entry], (), self)

    async def store_object(self, *oldest_first, listed=None):
        if listed is None:
            listed = await self.objects.lookup(oldest_first[0].key)
        return await self.objects.store(self.source, oldest_first[::-1], listed, self)

    async def next_pass(self, *, copied):
        await self.journal.add_outcome(copied, None)
        await self.journal.start_pass("bucket")

    async def retry(self, step):
        return await step()

    def advance(self, size):
        pass


async def begin(home, source, origin="source", **options):
    """Return a new import, which begins clearly after earlier writes and before later ones."""
    await asyncio.sleep(1)
    now_ms = home.clock.now_ms()
    began = Confirmation(
        created_ms=now_ms,
        created_clock=await home.node.tables.timestamps.next_durable(),
        launched_us=home.clock.monotonic_us(),
    )
    record = ImportRecord(
        id=str(now_ms),
        url=origin,
        admin_url="",
        options=ImportOptions(**options),
        is_whole_source=False,
        buckets=[BucketRecord("bucket")],
        started_ms=now_ms,
        confirmation=began,
    )
    started = Import(home, source, record)
    await started.journal.start_pass("bucket")
    await asyncio.sleep(1)
    return started


async def import_file(home, key, text, *, second=1, **options):
    """Run a whole import of one file. Return the bytes copied, or None."""
    source = Source()
    started = await begin(home, source, **options)
    return await started.store_file(source.file(key, text, second=second))


async def import_object(home, text, *, second=1, **options):
    source = Source()
    started = await begin(home, source, **options)
    return await started.store_object(source.object(text, second=second))


async def user_writes(home, key, text, **options):
    bucket = home.catalog.bucket_by_id(home.bucket.id)
    return await put(home.node, bucket, key, text.encode(), **options)


async def delete(home, key, version_id=None):
    bucket = home.catalog.bucket_by_id(home.bucket.id)
    await home.node.objects.delete(bucket, key.encode(), version_id)


async def set_versioning(home, versioning):
    await asyncio.sleep(1)
    setting = Lww(home.clock.now_us(), int(versioning))
    await home.store_bucket(replace(home.bucket, versioning=setting))


async def hide_null_version(home, key):
    """Leave a user's null version below a delete marker, with versioning suspended."""
    await set_versioning(home, Versioning.SUSPENDED)
    await user_writes(home, key, "null")
    await set_versioning(home, Versioning.ENABLED)
    await delete(home, key)
    await set_versioning(home, Versioning.SUSPENDED)


async def lose_content(home, key, version_id=None):
    version = await home.node.objects.head(home.bucket.id, key.encode(), version_id)
    await home.node.metadata.commit([(inline_row(home.bucket.id, version.id), None)])


async def history(home):
    """Return the contents of all versions in the bucket, oldest first."""
    page = await home.node.listing.versions(home.bucket.id)
    return [
        (await get(home.node, home.bucket, entry.key, entry.version_id)).decode()
        for entry in reversed(page.entries)
        if not entry.is_marker
    ]
