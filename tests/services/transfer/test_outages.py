"""Tests that mirrors and imports go on by themselves after an outage of the other server."""

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.store.bucket_config import BucketConfig
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.importing import job
from garage_lite.services.transfer.importing import outage as waiting
from garage_lite.services.transfer.importing.context import ImportContext
from garage_lite.services.transfer.importing.record import ImportOptions, SourceAccess
from garage_lite.services.transfer.importing.service import Imports
from garage_lite.services.transfer.mirror.record import FAILED_RUNS_MAX
from tests.outgoing.outages import BUG, FAILURES, FALSE_SUCCESSES, outage
from tests.services.transfer.importing.folders import set_aside_rows
from tests.services.transfer.mirror_pair import contents, p
from tests.services.transfer.proxy import ALWAYS, respond, s3_error
from tests.support.waiting import until_async

__all__ = ["p"]

pytestmark = pytest.mark.tier("slow")
OUTAGES = FAILURES | FALSE_SUCCESSES
OBJECTS = {"a": b"one", "b": b"two"}


async def later(p, seconds):
    """Move the clocks of both nodes, and wait for the mirror's next run."""
    last = p.record.last_run
    p.here.clock.offset_s += seconds
    p.there.clock.offset_s += seconds
    p.mirrors.by_name["m"].scheduler.wake()
    await until_async(lambda: p.record.last_run is not last)


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch):
    monkeypatch.setattr(Backoff, "pause_s", lambda self, n, _=0: 0 if n < self.attempts else None)
    monkeypatch.setattr(waiting, "PAUSE_SECONDS", (0.001, 0.01))
    monkeypatch.setattr("garage_lite.services.transfer.client.backoff.ASKED_SECONDS_MAX", 0)


@pytest.mark.parametrize("name", OUTAGES | BUG)
async def test_a_mirror_catches_up_after_weeks_of_an_outage(p, name):
    await p.put("old")
    await p.add(delete=True)
    await p.put("new")
    with outage(p.proxy, (OUTAGES | BUG)[name]):
        for _ in range(FAILED_RUNS_MAX):
            await later(p, 7 * 86_400)
        await p.restart()
        assert p.mirrors.behind() and p.record.failed_runs == FAILED_RUNS_MAX
    await later(p, 3600)
    assert not p.mirrors.behind()
    await p.assert_equal()


async def test_a_mirror_waits_as_long_as_the_server_asks(p, monkeypatch):
    monkeypatch.setattr("garage_lite.services.transfer.client.backoff.ASKED_SECONDS_MAX", 3600)
    await p.add()
    with outage(p.proxy, respond(429, headers={"Retry-After": "1800"})):
        await p.run()
    mirror, now_ms = p.mirrors.by_name["m"], p.here.clock.now_ms()
    assert isinstance(await p.mirrors._next_job(mirror, now_ms + 120_000), float)
    assert 1700_000 < mirror.asked_until_ms - p.here.clock.monotonic_ms() <= 1800_000
    assert (await p.run()).error is None


async def test_a_short_outage_does_not_cost_a_copy_its_tags(p):
    await p.add()
    await p.put("tagged", headers={"x-amz-tagging": "k=v"})

    async def begin_outage(exchange):
        p.proxy.inject(OUTAGES["404"])
        await OUTAGES["404"](exchange)

    p.proxy.inject(begin_outage, target="tagging")
    assert (await p.run()).error
    assert (await p.run()).error is None
    assert await p.remote.get_tags("dst", "tagged") == [("k", "v")]


@pytest.fixture
async def importer(p, tmp_path):
    """Provide a function that starts the service anew. The bucket "far" is ready for an import."""
    here, loaded = p.here, []
    await p.remote.create_bucket("far")
    for key, body in OBJECTS.items():
        await p.remote.put("far", key, body, len(body), {})
    await p.local.create_bucket("far")
    store = here.storage, here.objects, here.uploads, BucketConfig(here.buckets, here.names)
    jobs = p.services.runner, LocalFiles(), f"{tmp_path}/i"
    context = ImportContext(*store, here.keys, *jobs, set_aside_rows(tmp_path))

    async def restart():
        if loaded:
            await loaded.pop().stop()
        loaded.append(await Imports.load(context))
        return loaded[0]

    yield restart
    await loaded.pop().stop()


async def begin(p, imports):
    access = SourceAccess(p.proxy.url, p.there.key.id, p.there.key.secret)
    await imports.start(access, ["far"], ImportOptions())


async def ended(imports):
    await until_async(lambda: imports.records[0].state is not JobState.RUNNING)
    return imports.records[0]


@pytest.mark.parametrize("name", OUTAGES)
@pytest.mark.parametrize("step", ["_import_once", "_copy", "store"])
async def test_an_import_waits_for_its_source(p, importer, monkeypatch, step, name):
    owner = job.LocalDestination if step == "store" else job.ImportJob
    original, begun, down = getattr(owner, step), [], outage(p.proxy, OUTAGES[name])

    def begin_outage(*arguments):
        if not begun:
            begun.append(down.__enter__())
        return original(*arguments)

    monkeypatch.setattr(owner, step, begin_outage)
    await begin(p, imports := await importer())
    try:
        assert "127.0.0.1" in (await until_async(imports.outage))[1]
        assert await contents(p.local, "far") == {}
        if step == "_copy":
            imports = await importer()
            await until_async(lambda: imports.records[0].report.retrying)
            assert imports.outage()
    finally:
        down.__exit__(None, None, None)
    assert (await ended(imports)).is_complete and imports.outage() is None
    assert await contents(p.local, "far") == OBJECTS


@pytest.mark.parametrize(
    ("fault", "target", "state"),
    [
        (s3_error(403, "InvalidAccessKeyId"), "", JobState.FAILED),
        (s3_error(404, "NoSuchBucket"), "", JobState.FAILED),
        (s3_error(500, "InternalError"), "/far/a", JobState.FINISHED),
        (respond(403, b"<html>"), "/far/a", JobState.FINISHED),
    ],
)
async def test_a_refusal_or_one_bad_object_is_not_waited_for(p, importer, fault, target, state):
    await begin(p, imports := await importer())
    p.proxy.inject(fault, target=target, times=ALWAYS)
    record = await ended(imports)
    assert record.state is state and not record.is_complete


async def test_an_import_that_waits_writes_nothing_and_can_be_canceled(p, importer, tmp_path):
    await begin(p, imports := await importer())
    file = tmp_path / "i" / f"{imports.records[0].id}.json"
    with outage(p.proxy, FAILURES["503"]):
        await until_async(imports.outage)
        await imports._job.checkpoint()
        file.unlink()
        await imports._job.checkpoint()
        assert not file.exists()
        record = await imports.cancel(imports.records[0].id)
    assert record.state is JobState.CANCELED and imports.outage() is None
