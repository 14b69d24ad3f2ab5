"""Two nodes and a mirror between them, through a proxy that injects faults."""

from dataclasses import replace

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.client.endpoint import Endpoint
from garage_lite.services.transfer.client.s3 import S3Client
from garage_lite.services.transfer.engine import retry
from garage_lite.services.transfer.mirror import destination, service
from garage_lite.services.transfer.mirror.record import Settings
from garage_lite.services.transfer.mirror.service import Mirrors, MirrorServices
from tests.services.transfer.proxy import FaultyProxy
from tests.support.waiting import until_async
from tests.web.world import S3World

PARTS = (b"a" * 6000, b"b" * 7000, b"c" * 10)
HERE = bytes(range(32))


class NeverRestored:
    async def before_change(self, settings, there_ms, here_ms=0):
        pass

    async def settle(self, settings):
        pass


class Pair:
    """The bucket "src" of one node, and its mirror "m" in the bucket "dst" of another."""

    def __init__(self, here, there, proxy, directory):
        self.here, self.there, self.proxy, self.directory = here, there, proxy, directory
        self.local, self.remote = (
            S3Client(Endpoint(f"http://{w.host}", w.key.id, w.key.secret), w.clock)
            for w in (here, there)
        )
        self.doubt = None
        node = here.storage, here.names, lambda: [HERE], lambda _: 0, self._doubt
        self.clock_is_sane = True
        runner = WorkerRunner(here.clock, lambda: self.clock_is_sane)
        self.services = MirrorServices(runner, LocalFiles(), str(directory), *node, NeverRestored())
        self.mirrors = Mirrors(self.services)

    async def _doubt(self):
        return self.doubt

    def settings(self, **changes):
        endpoint = Endpoint(self.proxy.url, self.there.key.id, self.there.key.secret)
        bucket = self.here.names.resolve("src").id.hex()
        return replace(Settings("m", bucket, endpoint, "dst"), **changes)

    @property
    def record(self):
        return self.mirrors.by_name["m"].record

    async def add(self, **changes):
        await self.mirrors.create(self.settings(**changes))
        return await self.finished()

    async def finished(self):
        await until_async(lambda: not self.record.requested, pause=0.002)
        return self.record.last_run

    async def run(self):
        self.proxy.requests.clear()
        self.mirrors.run_now("m")
        return await self.finished()

    async def restart(self):
        await self.mirrors.stop()
        self.mirrors = Mirrors(self.services)
        await self.mirrors.start()

    async def put(self, key, body=b"content", headers=None):
        await self.local.put("src", key, body, len(body), headers or {})

    async def put_parts(self, key, parts=PARTS):
        upload = await self.local.create_upload("src", key, {"x-amz-meta-kind": "large"})
        etags = [
            await self.local.put_part("src", key, upload, number, part, len(part))
            for number, part in enumerate(parts, 1)
        ]
        await self.local.complete_upload("src", key, upload, etags)

    async def copies(self):
        return await contents(self.remote, "dst")

    async def assert_equal(self):
        assert self.record.last_run.error is None
        assert await self.copies() == await contents(self.local, "src")
        assert [each async for each in self.remote.list_uploads("dst")] == []
        assert self.record.uploads == {}


def user_metadata(head):
    return {name: value for name, value in head.headers.items() if name.startswith("x-amz-meta-")}


async def contents(client, bucket):
    found = {}
    async for page in client.list_objects(bucket):
        for each in page:
            async with client.get(bucket, each.key) as download:
                found[each.key] = b"".join([chunk async for chunk in download.chunks])
    return found


@pytest.fixture
async def p(tmp_path, monkeypatch):
    quick = Backoff(attempts=2, first_s=0.001)
    monkeypatch.setattr(service, "RUN_BACKOFF", quick)
    monkeypatch.setattr(service, "CHECK_BACKOFF", quick)
    monkeypatch.setattr(retry, "STEP_BACKOFF", Backoff(attempts=4, first_s=0))
    monkeypatch.setattr(destination, "PART_BYTES_MIN", 5000)

    def named(context):
        return replace(context, settings=replace(context.settings, host_id=HERE.hex()[:16]))

    async with (
        S3World(tmp_path / "here", wrap=named) as here,
        S3World(tmp_path / "there") as there,
        FaultyProxy(there.port) as proxy,
    ):
        pair = Pair(here, there, proxy, tmp_path / "mirrors")
        async with pair.local, pair.remote:
            await pair.local.create_bucket("src")
            yield pair
            await pair.mirrors.stop()
