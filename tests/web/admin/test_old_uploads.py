"""Tests which unfinished uploads are counted and aborted as old, on a single node."""

from __future__ import annotations

import pytest

from garage_lite.core.errors import NoSuchUpload
from garage_lite.core.ids import DataId, VersionId
from garage_lite.core.model.lifecycle import Calendar
from garage_lite.core.model.rowkeys import VersionTimestamp, part_row, upload_row
from garage_lite.core.model.trusted_days import TrustedDays
from garage_lite.core.model.uploads import UploadPart
from garage_lite.core.store.multipart import abandoned
from garage_lite.core.table.schema import Update
from garage_lite.core.workers.lifecycle import LifecycleWorker
from garage_lite.web.admin.handlers import old_uploads
from tests.support.objects import get, open_upload, put_part
from tests.web.admin.versioned_bucket import Versioned

pytestmark = pytest.mark.tier("medium")
DAY_US = 86_400_000_000


class Bucket(Versioned):
    """A bucket without versioning, with unfinished uploads."""

    def __init__(self, lone, bucket):
        super().__init__(lone, bucket)
        self.context, self.uploads, self.clock = lone.context, lone.context.uploads, lone.disk.clock

    def pass_days(self, days):
        self.clock.us += round(days * DAY_US)

    def set_clock_ahead(self, days):
        self.clock.now_us = lambda: self.clock.us + days * DAY_US

    async def begin(self, key, *sizes):
        return await open_upload(self, self.row, key, *map(bytes, sizes))

    async def send(self, upload, number, size):
        await put_part(self, self.row, upload.key, upload.upload_id, number, bytes(size))

    async def count(self):
        return await sums(lambda at: self.do("GetBucketUploadUsage", self.query(at)), None)

    def query(self, after):
        return {"bucketId": self.hex, "after": after}

    async def abort(self, start=None):
        start = start or old_uploads.start_cursor(self.context)
        return await sums(lambda at: old_uploads.abort_some(self.context, self.row, at), start)

    async def left(self):
        return [each.key for each in (await self.uploads.list_uploads(self.id)).entries]


async def sums(ask, after):
    parts = [await ask(after)]
    while parts[-1]["next"]:
        parts.append(await ask(parts[-1]["next"]))
    return sum(each["oldUploads"] for each in parts), sum(each["oldUploadBytes"] for each in parts)


@pytest.fixture
async def b(lone):
    return Bucket(lone, await lone.bucket())


async def test_only_uploads_without_an_arrival_for_seven_days_go(b):
    await b.put(b"cancelled", b"an earlier file")
    await b.begin("no parts")
    cancelled = await b.begin("cancelled", 100, 20)
    await b.send(cancelled, 2, 30)
    slow, resent = await b.begin("slow", 1), await b.begin("resent", 1, 1)
    await b.uploads.complete(await b.begin("completed", 5))
    b.pass_days(1)
    await b.begin("young", 1)
    await b.send(slow, 2, 1)
    await b.send(resent, 1, 1)
    b.pass_days(6)
    b.clock.us -= 1000
    assert await b.count() == await b.abort() == (0, 0)
    b.clock.us += 1000
    assert await b.count() == (2, 130) and len(await b.left()) == 5
    assert await b.abort() == (2, 130)
    assert await b.left() == [b"resent", b"slow", b"young"]
    assert await b.count() == await b.abort() == (0, 0)
    assert await get(b.lone, b.row, "completed") == bytes(5)
    assert await get(b.lone, b.row, "cancelled") == b"an earlier file"


async def test_an_upload_that_became_old_after_the_confirmation_stays(b):
    await b.begin("a", 1)
    b.pass_days(6)
    start = old_uploads.start_cursor(b.context)
    b.pass_days(2)
    assert await b.abort(start) == (0, 0)
    assert await b.abort() == (1, 1)


async def test_an_upload_that_is_completed_after_its_parts_were_read_stays(b, monkeypatch):
    upload, abort = await b.begin("a", 1, 1), b.uploads.abort
    b.pass_days(8)

    async def complete_first(*arguments):
        await b.uploads.complete(upload)
        await abort(*arguments)

    monkeypatch.setattr(b.uploads, "abort", complete_first)
    assert await b.abort() == (0, 0)
    assert await get(b.lone, b.row, "a") == bytes(2)


async def test_an_interrupted_abort_is_finished(b):
    upload = await b.begin("a", 9)
    fenced = (await b.uploads.find(b.id, b"a", upload.upload_id)).after("fence")
    row = upload_row(b.id, b"a", upload.upload_id)
    await b.context.storage.tables.write([Update(row, fenced.encode())])
    b.pass_days(7)
    assert await b.abort() == (1, 9)
    with pytest.raises(NoSuchUpload):
        await b.uploads.abort(b.id, b"a", upload.upload_id)


async def test_a_replaced_part_that_is_still_stored_is_not_counted(b):
    """A cluster can return such a row for a while, after the newer one."""
    upload = await b.begin("a", 9)
    data, tables = DataId(bytes(16)), b.context.storage.tables
    row = part_row(b.id, upload.upload_id, 1, VersionTimestamp(1, 0, VersionId(data)))
    older = [row], [UploadPart(data, 500, bytes(16), 0).encode()]

    async def scan(start, end, real=tables.scan):
        async for batch in real(start, end):
            yield batch
        if start <= row < end:
            yield older

    tables.scan = scan
    b.pass_days(7)
    assert await b.count() == (1, 9)


async def test_one_request_takes_several_steps(b):
    for number in range(20):
        await b.begin(str(number))
    b.pass_days(7)
    counted = await b.do("GetBucketUploadUsage", b.query(None))
    assert counted == {"oldUploads": 20, "oldUploadBytes": 0, "next": None}


async def test_a_clock_that_has_jumped_ahead_makes_no_upload_old(b):
    await b.begin("a", 1)
    b.set_clock_ahead(400)
    assert await b.count() == await b.abort() == (0, 0)


async def test_a_start_that_is_dated_in_the_future_counts_although_the_parts_are_old(b):
    b.set_clock_ahead(400)
    upload = await b.begin("a")
    b.set_clock_ahead(0)
    await b.send(upload, 1, 1)
    b.pass_days(8)
    assert await b.count() == await b.abort() == (0, 0)
    assert (await b.do("EmptyBucket", {"bucketId": b.hex}))["uploads"] == 1


async def test_days_that_the_lifecycle_rules_doubt_do_not_count(b):
    """The node starts with a clock that is 30 days ahead, and trusts it after running for a day."""
    await b.begin("old", 1)
    b.pass_days(7)
    await b.begin("recent", 2)
    last_day = b.clock.us // DAY_US
    b.pass_days(30)
    worker = LifecycleWorker.__new__(LifecycleWorker)
    worker.calendar, worker._days = Calendar(), TrustedDays(None, last_day, 1000)
    b.context.services.lifecycle = worker
    worker._days.observe(last_day + 30, None, lambda: 0)
    assert await b.count() == await b.abort() == (1, 1)
    worker._days.observe(last_day + 30, 0, lambda: 1000)
    await b.begin("later", 4)
    b.pass_days(7)
    assert await b.abort() == (2, 6)


@pytest.mark.parametrize("limit", ["STEP_ROWS", "STEP_UPLOADS"])
@pytest.mark.parametrize("request_limit", [("STEPS_MAX", 1), ("REQUEST_US", 0)])
async def test_a_request_is_bounded_and_the_next_continues(b, monkeypatch, limit, request_limit):
    monkeypatch.setattr(abandoned, limit, 2)
    monkeypatch.setattr(old_uploads, *request_limit)
    for size, key in enumerate([b"a", b"a", b"a", b"a\x00", "é/b".encode()], 1):
        await b.begin(key, size)
    b.pass_days(7)
    await b.begin(b"b", 100)
    assert (await b.do("GetBucketUploadUsage", b.query(None)))["oldUploads"] == 2
    assert await b.count() == await b.abort() == (5, 15)
    assert await b.left() == [b"b"]


async def test_parts_and_uploads_are_read_only_if_some_may_be_old(b, monkeypatch):
    tables, scanned = b.context.storage.tables, []
    scan = tables.scan
    await b.uploads.complete(await b.begin("done", 1))
    monkeypatch.setattr(tables, "scan", lambda *bounds: scanned.append(bounds) or scan(*bounds))
    assert await b.count() == (0, 0) and not scanned
    await b.begin("young", 1)
    scanned.clear()
    assert await b.count() == (0, 0) and len(scanned) == 1


@pytest.mark.parametrize("after", ["x", "..", "1-00..", "uploads-1-1..", "1.0."])
async def test_a_malformed_cursor_is_refused(b, after):
    assert (await b.lone.refused("GetBucketUploadUsage", b.query(after))).status == 400
