"""Mirrors between two nodes, through a proxy that injects faults."""

import asyncio
import hashlib
import json
import os
import re
import stat
from base64 import b64encode
from dataclasses import replace
from functools import partial

import pytest

from garage_lite.core.errors import InvalidArgument, QuorumNotReached
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.service import Objects
from garage_lite.services.transfer.client.endpoint import Endpoint
from garage_lite.services.transfer.mirror import record as records
from garage_lite.services.transfer.mirror import service, uploads
from garage_lite.services.transfer.mirror.destination import SOURCE_ETAG
from tests.services.transfer import proxy as faults
from tests.services.transfer.mirror_pair import p, user_metadata
from tests.services.transfer.proxy import ALWAYS, FaultyProxy
from tests.services.transfer.sample_keys import ODD_KEYS
from tests.support.stored_blocks import stored_copies
from tests.support.waiting import until_async

__all__ = ["p"]


@pytest.mark.tier("medium")
async def test_everything_is_copied_once(p):
    for key in ODD_KEYS:
        await p.put(key, key.encode())
    headers = {"content-type": "a/b", "content-encoding": "gzip", "x-amz-meta-a": "é"}
    await p.put("empty", b"", headers | {"x-amz-tagging": "a%20b=c%2Bd"})
    await p.put_parts("large")
    assert (await p.add()).report.sum().copied == len(ODD_KEYS) + 2
    await p.assert_equal()
    for key in ("empty", "large"):
        here, there = await p.local.head("src", key), await p.remote.head("dst", key)
        assert (there.etag, user_metadata(there)) == (here.etag, user_metadata(here))
    assert headers.items() <= (await p.remote.head("dst", "empty")).headers.items()
    assert await p.remote.get_tags("dst", "empty") == [("a b", "c+d")]
    assert (await p.run()).report.sum().unchanged == len(ODD_KEYS) + 2
    assert p.proxy.count("PUT") == p.proxy.count("POST") == 0
    assert stat.S_IMODE((p.directory / "m.json").stat().st_mode) == 0o600


@pytest.mark.tier("medium")
async def test_old_objects_cost_no_request_but_every_kind_of_change_is_seen(p):
    for key in ("content", "headers", "tags", "same", "lost", "replaced there"):
        await p.put(key, b"old")
    p.here.clock.offset_s = 2 * records.CLOCK_MARGIN_MS // 1000
    await p.add()
    await p.run()
    assert p.proxy.count("HEAD") == 0
    await p.put("content", b"new")
    await p.put("headers", b"old", {"cache-control": "no-store"})
    await p.local.put_tags("src", "tags", [("a", "b")])
    await p.remote.delete("dst", "lost")
    await p.remote.put("dst", "replaced there", b"bad", 3, {})
    counts = (await p.run()).report.sum()
    assert (counts.copied, counts.unchanged) == (5, 1)
    await p.assert_equal()
    assert (await p.remote.head("dst", "headers")).headers["cache-control"] == "no-store"
    assert await p.remote.get_tags("dst", "tags") == [("a", "b")]


async def test_an_object_that_cannot_be_read_here_counts_only_if_its_copy_is_there(p, tmp_path):
    objects = {key: os.urandom(10_000) for key in ("copied", "gone there", "replaced there")}
    for key, body in objects.items():
        await p.put(key, body)
    await p.add()
    good_ms = p.record.good_ms
    for _, stored in list(stored_copies(tmp_path / "here" / "data")):
        stored.damage()
    await p.remote.delete("dst", "gone there")
    await p.remote.put("dst", "replaced there", b"bad", 3, {})
    run = await p.run()
    assert (run.report.sum().unchanged, run.report.sum().failed) == (1, 2)
    assert "2 objects were not mirrored" in run.error and p.record.good_ms == good_ms
    assert await p.copies() == {"copied": objects["copied"], "replaced there": b"bad"}


@pytest.mark.tier("medium")
async def test_a_server_with_other_etags_gets_only_differences(p):
    md5 = re.compile(r"(?<=\")[0-9a-f]{32}|(?<=&quot;)[0-9a-f]{32}")

    def reverse(text):
        return md5.sub(lambda found: found[0][::-1], text)

    async def other_etags(exchange):
        if "uploadId" in exchange.request.line and exchange.request.line.startswith("POST"):
            await faults.pass_through(exchange)
            return
        response = await exchange.forward()
        if "partNumber" not in exchange.request.line:
            response.set_header("etag", reverse(response.header("etag")))
            response.body = reverse(response.body.decode()).encode()
        await exchange.send(response)

    p.proxy.inject(other_etags, times=ALWAYS)
    await p.put("small", b"old")
    await p.add()
    await p.put_parts("large")
    await p.restart()
    assert (await p.run()).report.sum().copied == 1
    assert (await p.run()).report.sum().unchanged == 2
    assert p.proxy.count("PUT") == 0
    await p.put("small", b"new")
    assert (await p.run()).report.sum().copied == 1
    assert p.proxy.count("PUT") == 1
    await p.assert_equal()


async def test_parts_that_are_too_small_are_joined(p):
    await p.put_parts("k", (b"a", b"b"))
    await p.add()
    await p.assert_equal()
    there = await p.remote.head("dst", "k")
    assert there.headers[SOURCE_ETAG] == (await p.local.head("src", "k")).etag != there.etag
    assert (await p.run()).report.sum().unchanged == 1


async def test_encrypted_objects(p):
    await p.put("sse-s3", b"x" * 5000, {"x-amz-server-side-encryption": "AES256"})
    await p.add()
    await p.assert_equal()
    name = "x-amz-server-side-encryption-customer-"
    key = {
        f"{name}algorithm": "AES256",
        f"{name}key": b64encode(b"k" * 32).decode(),
        f"{name}key-md5": b64encode(hashlib.md5(b"k" * 32).digest()).decode(),
    }
    await p.put("sse-c", b"secret", key)
    run = await p.run()
    assert "'sse-c'" in run.error and "SSE-C" in run.error
    assert run.report.sum().unchanged == 1
    assert list(await p.copies()) == ["sse-s3"]


async def test_deletions_propagate_only_on_request_and_only_under_the_prefix(p):
    await p.put("a")
    await p.put("b")
    await p.add(remote_prefix="box/")
    await p.remote.put("dst", "boxes", b"", 0, {})
    await p.local.delete("src", "a")
    await p.run()
    assert list(await p.copies()) == ["box/a", "box/b", "boxes"]
    await p.mirrors.update("m", {"delete": True}, {})
    assert (await p.finished()).report.sum().deleted == 1
    assert list(await p.copies()) == ["box/b", "boxes"]


@pytest.mark.tier("medium")
async def test_nothing_is_deleted_if_reading_here_fails_or_the_bucket_is_gone(p, monkeypatch):
    async def fail(*args, **options):
        raise QuorumNotReached

    await p.put("a")
    await p.add(delete=True)
    await p.local.delete("src", "a")
    for owner, method in ((Listing, "objects"), (Objects, "head")):
        with monkeypatch.context() as patch:
            patch.setattr(owner, method, fail)
            assert "Reading from this cluster failed" in (await p.run()).error
    assert (await p.here.call("DELETE", "/src")).status == 204
    await p.local.create_bucket("src")
    assert "no longer exists" in (await p.run()).error
    assert list(await p.copies()) == ["a"]


async def test_a_new_mirror_of_an_empty_bucket_does_not_wipe_the_copy(p):
    await p.remote.create_bucket("dst")
    await p.remote.put("dst", "only copy", b"", 0, {})
    with pytest.raises(InvalidArgument, match="would delete"):
        await p.add(delete=True)
    await p.add(delete=True, remote_prefix="other/")
    assert list(await p.copies()) == ["only copy"]


async def damage(exchange):
    exchange.request.body = b"!" + exchange.request.body[1:]
    await faults.pass_through(exchange)


@pytest.mark.tier("medium")
@pytest.mark.parametrize(
    ("fault", "method", "target"),
    [
        (faults.s3_error(503, "SlowDown"), "PUT", "dst/"),
        (faults.disconnect, "PUT", "dst/"),
        (faults.lose_response, "PUT", "dst/"),
        (damage, "PUT", "dst/small"),
        (damage, "PUT", "partNumber"),
        (faults.lose_response, "POST", r"large\?uploads"),
        (faults.lose_response, "POST", "uploadId"),
    ],
)
async def test_temporary_faults_are_retried(p, fault, method, target):
    await p.put("small")
    await p.put_parts("large")
    rule = p.proxy.inject(fault, method=method, target=target)
    await p.add()
    assert rule.hits == 1
    await p.assert_equal()


async def test_a_failed_upload_leaves_nothing_and_a_later_run_succeeds(p):
    await p.put_parts("large")
    p.proxy.inject(faults.s3_error(403, "AccessDenied"), target="partNumber=2", times=ALWAYS)
    assert "denies access" in (await p.add()).error
    assert await p.copies() == {}
    assert [each async for each in p.remote.list_uploads("dst")] == []
    p.proxy.heal()
    await p.run()
    await p.assert_equal()


async def test_an_object_that_changes_during_its_upload_is_copied_again(p):
    await p.put_parts("k")
    p.proxy.inject(faults.before(lambda: p.put("k", b"new")), target="partNumber=1")
    await p.add()
    await p.assert_equal()


async def test_a_restart_aborts_the_unfinished_upload_and_resumes(p):
    await p.put_parts("large")
    stalled = p.proxy.inject(faults.stall, target="partNumber=2")
    await p.mirrors.create(p.settings())
    await until_async(lambda: stalled.hits)
    p.proxy.inject(faults.disconnect, times=ALWAYS)
    await p.mirrors.stop()
    assert len([each async for each in p.remote.list_uploads("dst")]) == 1
    p.proxy.heal()
    await p.restart()
    await p.finished()
    await p.assert_equal()


@pytest.mark.tier("medium")
async def test_pausing_aborts_the_upload_and_resuming_finishes_it(p, monkeypatch):
    monkeypatch.setattr(uploads, "ABORT_SECONDS", 120)
    await p.put_parts("large")
    stalled = p.proxy.inject(faults.stall, target="partNumber=2")
    await p.mirrors.create(p.settings())
    await until_async(lambda: stalled.hits)
    await p.mirrors.update("m", {"paused": True}, {})
    assert [each async for each in p.remote.list_uploads("dst")] == []
    with pytest.raises(InvalidArgument, match="paused"):
        await p.run()
    await p.mirrors.update("m", {"paused": False}, {})
    await p.finished()
    await p.assert_equal()


@pytest.mark.tier("medium")
async def test_tags_arrive_whether_or_not_the_server_is_known_to_store_them(p):
    keys = [f"k{number:02}" for number in range(2 * service.CONCURRENCY)]
    for key in keys:
        await p.put(key, headers={"x-amz-tagging": "a=b%20c"})
    others_done = partial(until_async, lambda: p.proxy.count("PUT", f"/{keys[-1]}"))
    p.proxy.inject(faults.before(others_done), method="PUT", target="/k00")
    await p.add()
    for key in keys:
        assert await p.remote.get_tags("dst", key) == [("a", "b c")]


async def test_a_server_without_tags_gets_the_objects_and_a_note(p):
    await p.put("k", headers={"x-amz-tagging": "a=b"})
    p.proxy.inject(faults.s3_error(501, "NotImplemented"), target="tagging", times=ALWAYS)
    assert "tags" in (await p.add()).report.notes[0].message
    await p.assert_equal()


async def test_a_failing_mirror_is_behind_until_a_run_succeeds(p):
    await p.add()
    p.proxy.inject(faults.s3_error(403, "InvalidAccessKeyId"), times=ALWAYS)
    for _ in range(records.FAILED_RUNS_MAX):
        assert p.mirrors.behind() == []
        await p.run()
    ((name, reason),) = p.mirrors.behind()
    assert name == "m" and "access key" in reason
    p.proxy.heal()
    await p.run()
    assert p.mirrors.behind() == []


async def test_unusable_destinations_are_refused_and_nothing_is_saved(p):
    good = p.settings()
    async with FaultyProxy(p.here.port) as other_address:
        own = Endpoint(other_address.url, p.here.key.id, p.here.key.secret)
        with pytest.raises(InvalidArgument, match="onto itself"):
            await p.add(endpoint=own, remote_bucket="src", remote_prefix="copy/")
    with pytest.raises(InvalidArgument, match="access key or its secret"):
        await p.add(endpoint=replace(good.endpoint, secret_access_key="wrong"))
    p.proxy.inject(faults.s3_error(403, "AccessDenied"), method="POST")
    with pytest.raises(InvalidArgument, match="denies access"):
        await p.add()
    assert not p.directory.exists()
    await p.add()
    with pytest.raises(InvalidArgument, match="already writes there"):
        await p.add(name="second", remote_prefix="sub/")
    with pytest.raises(InvalidArgument, match="access key or its secret"):
        await p.mirrors.update("m", {"delete": True}, {"secret_access_key": "wrong"})
    assert p.record.settings == good


async def test_only_requested_runs_start_while_the_clock_is_not_trusted(p):
    p.clock_is_sane = False
    first = await p.add()
    p.here.clock.offset_s = -300
    assert p.record.next_run_ms(now_ms := p.here.clock.now_ms()) == now_ms
    mirror = p.mirrors.by_name["m"]
    await until_async(lambda: mirror.scheduler.job is None)
    mirror.scheduler.wake()
    for _ in range(20):
        await asyncio.sleep(0)
    assert mirror.scheduler.job is None and p.record.last_run == first
    p.clock_is_sane = True
    mirror.scheduler.wake()
    await until_async(lambda: p.record.last_run != first)


async def test_a_run_with_a_clock_that_was_ahead_hides_no_later_change(p):
    await p.put("k")
    await p.add()
    p.record.compared_ms += 10**11
    await p.put("k", headers={"x-amz-meta-color": "red"})
    assert (await p.run()).report.sum().copied == 1
    await p.assert_equal()


@pytest.mark.parametrize("change", [None, {"since_ms": None}, {"good_ms": "x"}])
async def test_a_damaged_file_is_reported_and_can_be_removed(p, change):
    await p.add()
    await p.mirrors.stop()
    file = p.directory / "m.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | change) if change else "{")
    await p.restart()
    assert [name for name, _ in p.mirrors.behind()] == ["m"]
    await p.mirrors.remove("m")
    assert p.mirrors.behind() == []
    assert list(p.directory.iterdir()) == []
