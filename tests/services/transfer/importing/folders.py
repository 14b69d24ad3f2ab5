"""A node in this process that imports real folders into its bucket "files"."""

from __future__ import annotations

import threading
from urllib.parse import quote

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.monitor import Disk
from garage_lite.core.disk.set_aside import SetAsideRows
from garage_lite.core.health.disks import DiskRole
from garage_lite.core.store.bucket_config import BucketConfig
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.folder_reader import FolderReader
from garage_lite.services.transfer.importing.context import ImportContext
from garage_lite.services.transfer.importing.record import FolderAccess, ImportOptions
from garage_lite.services.transfer.importing.service import Imports
from garage_lite.system import SystemClock
from tests.support.waiting import until_async
from tests.web.world import S3World


def write_files(top, files):
    for name, content in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_bytes(content)


def failures(record):
    return {each.key: each.message for each in record.report.failures}


def before_reading(monkeypatch, action):
    """Call `action(key, offset)` in the reader before each range that it sends."""
    read = FolderReader._read

    def hooked(self, client, key, *span):
        if span:
            action(key, span[0])
        return read(self, client, key, *span)

    monkeypatch.setattr(FolderReader, "_read", hooked)


def set_aside_rows(top):
    """Return the set-aside rows of a node whose metadata directory is `top`."""
    files = LocalFiles()
    return SetAsideRows(
        files, str(top), Disk(files, SystemClock(), DiskRole.METADATA, str(top), "")
    )


class FolderImports:
    def __init__(self, world, top):
        self.world, self.folder, self.socket = world, top / "source", top / "s"
        self.folder.mkdir()
        self.context = ImportContext(
            *(world.storage, world.objects, world.uploads),
            *(BucketConfig(world.buckets, world.names), world.keys),
            *(WorkerRunner(world.clock, lambda: True), LocalFiles(), f"{top}/imports"),
            set_aside_rows(top),
            PrivilegedClient(str(self.socket)),
        )
        self.imports = Imports(self.context)

    async def start(self, access, into="files", **options):
        await self.imports.start_folder("source", access, into, ImportOptions(**options))

    async def ended(self):
        await until_async(lambda: self.imports.records[0].state is not JobState.RUNNING)
        return self.imports.records[0]

    async def run(self, origin="disk", **options):
        """Import the folder, and check that its reader ends."""
        reader = FolderReader(str(self.folder))
        (thread := threading.Thread(target=reader.serve, daemon=True)).start()
        await self.start(FolderAccess(origin, secret=reader.secret), **options)
        record = await self.ended()
        await until_async(lambda: not thread.is_alive(), 10)
        return record

    async def read(self, key):
        return await self.world.call("GET", quote(f"/files/{key}"))


@pytest.fixture(name="site")
async def importing_node(tmp_path):
    async with S3World(tmp_path / "node") as world:
        await world.call("PUT", "/files")
        yield (found := FolderImports(world, tmp_path))
        await found.imports.stop()
