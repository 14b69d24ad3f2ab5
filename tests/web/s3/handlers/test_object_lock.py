"""Tests Object Lock through the S3 API of a single node, and in its lifecycle worker."""

from __future__ import annotations

import base64
import hashlib
import time

import pytest
import pytest_asyncio

from garage_lite.core.cluster.table.version_changes import removal_of
from garage_lite.core.model.buckets import Permission, Versioning
from garage_lite.core.model.object_lock.configuration import DefaultRetention, LockMode
from garage_lite.core.model.rowkeys import object_prefix
from garage_lite.web.s3.auth.lock_headers import LEGAL_HOLD, MODE, UNTIL, parse_date
from tests.core.workers.expiration import DAY_S, rule
from tests.web.forms import post, signed_fields
from tests.web.s3.handlers.locking import BYPASS, EARLY, LATE, LATER, Locking
from tests.web.s3.handlers.multipart import begin, complete_xml, put_part

DAILY = "<Mode>GOVERNANCE</Mode><Days>1</Days>"


@pytest_asyncio.fixture
async def w(tmp_path):
    async with Locking(tmp_path) as world:
        await world.switch(Versioning.ENABLED)
        assert (await world.configure("")).status == 200
        yield world


def pass_days(w, monkeypatch, days):
    """Advance the monotonic clock as well as the wall clock."""
    w.clock.offset_s += days * DAY_S
    ahead_us = w.clock.offset_s * 1_000_000
    monkeypatch.setattr(w.clock, "monotonic_us", lambda: time.monotonic_ns() // 1000 + ahead_us)


async def test_the_lock_needs_versioning_and_keeps_it(w):
    await w.call("PUT", "/plain")
    assert (await w.configure(DAILY, "plain")).code == "InvalidBucketState"
    refused = await w.call("PUT", "/plain/k", body=b"x", headers={LEGAL_HOLD: "ON"})
    assert refused.code == "InvalidRequest"
    await w.call("PUT", "/born", headers={"x-amz-bucket-object-lock-enabled": "true"})
    for status, expected in (("Suspended", 409), ("Enabled", 200)):
        body = f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"
        for bucket in ("/born", "/bucket"):
            answer = await w.call("PUT", bucket, "versioning=", body=body.encode())
            assert answer.status == expected
    found = (await w.call("GET", "/born", "object-lock=")).xml("ObjectLockConfiguration")
    assert [child.text for child in found.children] == ["Enabled"]


async def test_a_bad_default_changes_nothing(w):
    await w.configure(DAILY)
    for default, code in {
        "<Mode>GOVERNANCE</Mode><Days>0</Days>": "InvalidRetentionPeriod",
        "<Mode>GOVERNANCE</Mode><Years>101</Years>": "InvalidRetentionPeriod",
        "<Mode>governance</Mode><Days>1</Days>": "MalformedXML",
        "<Mode>GOVERNANCE</Mode>": "MalformedXML",
        f"{DAILY}<Years>1</Years>": "MalformedXML",
        "<a>" * 2000 + "</a>" * 2000: "MalformedXML",
        DAILY + " " * 20_000: "MalformedXML",
    }.items():
        assert (await w.configure(default)).code == code
    assert DAILY.encode() in (await w.call("GET", "/bucket", "object-lock=")).body


async def test_bad_lock_headers_store_nothing(w):
    for headers in (
        {MODE: "GOVERNANCE"},
        {UNTIL: LATE},
        {MODE: "other", UNTIL: LATE},
        {MODE: "GOVERNANCE", UNTIL: "2001-01-01T00:00:00Z"},
        {MODE: "GOVERNANCE", UNTIL: "2090-02-30T00:00:00Z"},
        {MODE: "GOVERNANCE", UNTIL: "9999-12-31T23:59:59-01:00"},
        {LEGAL_HOLD: "maybe"},
    ):
        answer = await w.call("PUT", "/bucket/k", body=b"x", headers=headers)
        assert answer.code == "InvalidArgument"
    assert await w.all_versions() == []


@pytest.mark.parametrize("mode", ["GOVERNANCE", "COMPLIANCE"])
async def test_a_retention_can_only_grow_without_the_bypass(w, mode):
    version = await w.put(mode)
    for _ in range(6):
        await w.put()
    assert (await w.call("DELETE", "/bucket/k")).status == 204
    other = "COMPLIANCE" if mode == "GOVERNANCE" else "GOVERNANCE"
    writer = await w.new_key("writer")
    await w.buckets.allow(w.settings.id, writer.id, Permission.WRITE)
    callers = [{}, {"key": writer, "headers": BYPASS}]
    for more in callers + [{"headers": BYPASS}] * (mode == "COMPLIANCE"):
        assert await w.remove(version, **more) == 403
        for change in ((mode, EARLY), (other, LATER), (None, None)):
            assert await w.retain(version, *change, **more) == 403
    assert await w.retain(version, mode, LATER, key=writer) == 200
    found = await w.call("GET", "/bucket/k", f"retention=&versionId={version}")
    assert found.xml("Retention").value("RetainUntilDate") == LATER
    if mode == "GOVERNANCE":
        assert await w.retain(version, mode, EARLY, headers=BYPASS) == 200
        assert await w.remove(version, headers=BYPASS) == 204
        assert await w.retain(version, mode, LATER) == 404


async def test_a_legal_hold_ends_only_when_an_owner_removes_it(w):
    version = await w.put()
    assert (await w.call("GET", "/bucket/k", "legal-hold=")).code == "NoSuchObjectLockConfiguration"
    assert (await w.hold("maybe"), await w.hold("ON")) == (400, 200)
    writer = await w.new_key("writer")
    await w.buckets.allow(w.settings.id, writer.id, Permission.WRITE)
    assert await w.hold("OFF", key=writer) == 403
    assert await w.remove(version, headers=BYPASS) == 403
    assert (await w.hold("OFF"), await w.remove(version)) == (200, 204)


async def test_a_batch_deletes_only_what_is_not_locked(w):
    locked, free = await w.put("GOVERNANCE"), await w.put()
    rows = [f"<Object><Key>k</Key><VersionId>{one}</VersionId></Object>" for one in (locked, free)]
    body = f"<Delete>{''.join(rows)}</Delete>".encode()
    md5 = {"content-md5": base64.b64encode(hashlib.md5(body).digest()).decode()}
    for headers, failed in ((md5, [locked]), (md5 | BYPASS, [])):
        answer = await w.call("POST", "/bucket", "delete=", body=body, headers=headers)
        errors = answer.xml("DeleteResult").all("Error")
        assert [one.value("VersionId") for one in errors] == failed
        assert len(await w.all_versions()) == len(failed)


@pytest.mark.parametrize("asked", [{}, {MODE: "COMPLIANCE", UNTIL: EARLY, LEGAL_HOLD: "ON"}])
async def test_every_kind_of_write_gets_its_own_lock_or_the_default(w, asked):
    await w.configure(DAILY)
    await w.put("COMPLIANCE", LATER, key="source")
    await w.call("PUT", "/bucket/put", body=bytes(9000), headers=asked)
    await w.call("PUT", "/bucket/copy", headers={"x-amz-copy-source": "/bucket/source", **asked})
    fields = {"key": "form", **asked}
    conditions = [{name: value} for name, value in {"bucket": "bucket", **fields}.items()]
    await post(w, fields | signed_fields(w.key, conditions))
    upload = await begin(w, **asked)
    body = complete_xml((1, await put_part(w, upload, 1, b"part")))
    await w.call("POST", "/bucket/k", f"uploadId={upload}", body=body)
    for key in ("put", "copy", "form", "k"):
        mode, until, hold = await w.lock(key)
        if asked:
            assert (mode, until, hold) == tuple(asked.values())
        else:
            assert (mode, hold) == ("GOVERNANCE", None)
            assert parse_date(until) / 1000 == pytest.approx(time.time() + DAY_S, abs=600)


async def test_a_stale_change_of_tags_does_not_undo_an_extension(w):
    version = await w.put("COMPLIANCE")
    stale = await w.objects.head(w.settings.id, b"k")
    await w.retain(version, "COMPLIANCE", LATER)
    tagged = stale._replace(attributes=stale.attributes.set("tags", [["a", "b"]], 1 << 60))
    assert await w.tables.active.rewrite_version(object_prefix(w.settings.id, b"k"), tagged)
    assert await w.lock() == ("COMPLIANCE", LATER, None)


async def test_a_removal_that_did_not_check_the_lock_has_no_effect(w):
    await w.put("COMPLIANCE")
    version = await w.objects.head(w.settings.id, b"k")
    await w.tables.write([removal_of(object_prefix(w.settings.id, b"k"), version)])
    assert (await w.call("GET", "/bucket/k")).body == b"x"


async def test_lifecycle_waits_for_the_lock_and_ignores_a_clock_step(w, monkeypatch):
    await w.buckets.set_object_lock(w.settings.id, DefaultRetention(LockMode.COMPLIANCE, days=5))
    await w.fill("k", "k")
    await w.rules(rule(noncurrent_days=1))
    await w.later(3)
    assert await w.all_versions() == ["k", "k"]
    w.clock.offset_s = 6 * DAY_S
    await w.later(0)
    w.clock.offset_s = 0
    assert await w.all_versions() == ["k", "k"]
    pass_days(w, monkeypatch, 6)
    await w.later(1)
    w.clock.offset_s = 0
    assert await w.all_versions() == ["k"]
