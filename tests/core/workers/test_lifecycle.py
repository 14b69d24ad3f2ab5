"""Tests lifecycle expiration on a node's real store, with a clock that the test controls."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from garage_lite.core.disk.lsm.loop_reads import RowScan
from garage_lite.core.errors import QuorumNotReached
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.lifecycle import DAY_MS, build_document
from garage_lite.core.model.rowkeys import Table, table_of
from garage_lite.core.store.objects.requests import ImportOrigin
from garage_lite.core.store.versions.rename import rename
from garage_lite.core.store.versions.rename_plan import RenameRequest
from garage_lite.core.workers import lifecycle_scan
from garage_lite.core.workers.lifecycle import LifecycleWorker
from garage_lite.core.workers.lifecycle_scan import (
    expire_current,
    remove_noncurrent,
)
from garage_lite.core.workers.runtime.runner import WorkerState
from tests.core.workers.expiration import Expiring, rule
from tests.support.objects import put


@pytest_asyncio.fixture
async def w(tmp_path: Path) -> AsyncIterator[Expiring]:
    async with Expiring(tmp_path) as world:
        yield world


def lines(worker: LifecycleWorker) -> list[str]:
    return list(worker.progress().freeform)


async def test_it_tells_the_day_of_its_last_run(w: Expiring) -> None:
    assert w.worker.last_completed() == "never"
    await w.run()
    today = datetime.fromtimestamp(w.clock.now_us() / 1_000_000, UTC).date()
    assert w.worker.last_completed() == today.isoformat()


async def test_a_day_without_a_run_is_not_called_completed(w: Expiring) -> None:
    await w.rules(rule(days=9))
    for days in (0, 3, 1):
        before = w.worker.last_completed()
        w.pass_days(days)
        await w.worker.work()
        assert w.worker.progress().progress and w.worker.last_completed() == before
        await w.run()
        assert w.worker.last_completed() != before


async def test_objects_go_at_the_end_of_their_last_day(w: Expiring) -> None:
    await w.rules(rule(prefix="logs/", days=2), rule(prefix="tmp/", days=1, enabled=False))
    await w.fill("logs/a", "logs/b", "other", "tmp/c", "logs.d")
    for days in (0, 1, 1):
        await w.later(days)
        assert len(await w.listed()) == 5
    await w.later(1)
    assert await w.listed() == ["logs.d", "other", "tmp/c"]
    assert lines(w.worker) == ["Objects expired: 2", "Multipart uploads aborted: 0"]
    assert (await w.call("GET", "/bucket/logs/a")).code == "NoSuchKey"


async def test_by_size_and_by_date(w: Expiring) -> None:
    await w.rules(
        rule(prefix="size/", larger_than=10, days=1),
        rule(prefix="past/", date="2020-01-01"),
        rule(prefix="future/", date="2200-01-01"),
    )
    await w.fill("size/small", "past/a", "future/a")
    await w.fill("size/big", body=b"x" * 5000)
    await w.later(2)
    assert await w.listed() == ["future/a", "size/small"]


async def test_versions_are_hidden_not_lost(w: Expiring) -> None:
    await w.switch(Versioning.ENABLED)
    await w.rules(rule(days=1))
    await w.fill("k", "k")
    await w.later(2)
    assert await w.listed() == []
    assert await w.all_versions() == ["-k", "k", "k"]
    await w.later(1)
    assert await w.all_versions() == ["-k", "k", "k"], "a marker that hides something stays"


async def test_a_file_that_a_rename_replaces_keeps_its_days(w: Expiring) -> None:
    await w.switch(Versioning.ENABLED)
    await w.rules(rule(noncurrent_days=5))
    await w.fill("new")
    long_ago = ImportOrigin(w.clock.now_ms() - 20 * DAY_MS)
    await put(w, w.settings, b"old", b"x", origin=long_ago)
    request = RenameRequest(w.settings, b"old", b"new", replace=True, authorize=None)
    await rename(w.objects.storage, request)
    await w.later(4)
    assert await w.all_versions() == ["new", "new"]
    await w.later(2)
    assert await w.all_versions() == ["new"]


async def test_suspended_versioning_keeps_what_has_an_id(w: Expiring) -> None:
    await w.switch(Versioning.ENABLED)
    await w.fill("k")
    await w.switch(Versioning.SUSPENDED)
    await w.fill("k", "n")
    await w.rules(rule(days=1))
    await w.later(2)
    assert await w.all_versions() == ["-k", "k", "-n"]
    await w.later(3)
    assert await w.all_versions() == ["-k", "k"], "the marker of n was old and hid nothing"


async def test_noncurrent_versions_and_lone_markers_go(w: Expiring) -> None:
    await w.fill("k")
    await w.switch(Versioning.ENABLED)
    await w.fill("k", "k", "k", "stay")
    await w.call("DELETE", "/bucket/k")
    await w.rules(rule(noncurrent_days=1, newer_noncurrent=2, expired_marker=True))
    await w.later(2)
    assert await w.all_versions() == ["-k", "k", "k", "stay"]
    await w.rules(rule(noncurrent_days=1, expired_marker=True))
    await w.later(1)
    assert await w.all_versions() == ["-k", "stay"]
    await w.later(1)
    assert await w.all_versions() == ["stay"]


async def test_unfinished_uploads_are_aborted(w: Expiring) -> None:
    await w.rules(rule(prefix="up/", abort_days=1), rule(prefix="z", days=9))
    for name in ("up/a", "keep/b"):
        assert (await w.call("POST", f"/bucket/{name}", "uploads=")).status == 200
    await w.later(1)
    listed = (await w.call("GET", "/bucket", "uploads=")).xml("ListMultipartUploadsResult")
    assert len(list(listed.all("Upload"))) == 2
    await w.later(1)
    listed = (await w.call("GET", "/bucket", "uploads=")).xml("ListMultipartUploadsResult")
    assert [upload.value("Key") for upload in listed.all("Upload")] == ["keep/b"]
    assert lines(w.worker)[-1] == "Multipart uploads aborted: 1"


@pytest.mark.parametrize("versioning", list(Versioning))
async def test_what_was_overwritten_since_it_was_judged_stays(
    w: Expiring, monkeypatch: pytest.MonkeyPatch, versioning: Versioning
) -> None:
    """This holds even if the new content is identical, because it is a different version."""
    if versioning is not Versioning.OFF:
        await w.switch(Versioning.ENABLED)
        await w.switch(versioning)
    await w.fill("a", "k")
    await w.rules(rule(days=1))
    really = expire_current

    async def late(*arguments: Any) -> int:
        await w.fill("k")
        return await really(*arguments)

    monkeypatch.setattr(lifecycle_scan, "expire_current", late)
    await w.later(2)
    assert await w.listed() == ["k"]
    assert lines(w.worker)[0] == "Objects expired: 1"


TAGGED = {"x-amz-tagging": "go=1&more="}


async def test_tags_decide_and_each_version_has_its_own(w: Expiring) -> None:
    await w.rules(
        rule(tags=[["go", "1"]], days=1), rule(prefix="n", tags=[["go", "1"]], noncurrent_days=1)
    )
    await w.fill("stay")
    await w.call("PUT", "/bucket/go", body=b"x", headers=TAGGED)
    await w.call("PUT", "/bucket/other", body=b"x", headers={"x-amz-tagging": "go=2"})
    await w.switch(Versioning.ENABLED)
    await w.call("PUT", "/bucket/n", body=b"1", headers=TAGGED)
    await w.fill("n", "n")
    await w.later(2)
    assert await w.all_versions() == ["-go", "go", "n", "n", "other", "stay"]


@pytest.mark.parametrize("noncurrent", [False, True])
async def test_what_lost_its_tags_since_it_was_judged_stays(
    w: Expiring, monkeypatch: pytest.MonkeyPatch, noncurrent: bool
) -> None:
    if noncurrent:
        await w.switch(Versioning.ENABLED)
    put = await w.call("PUT", "/bucket/k", body=b"x", headers=TAGGED)
    await w.call("PUT", "/bucket/go", body=b"x", headers=TAGGED)
    version = ""
    if noncurrent:
        version = f"&versionId={put.headers['x-amz-version-id']}"
        await w.fill("go", "k")
    period = {"noncurrent_days": 1} if noncurrent else {"days": 1}
    await w.rules(rule(tags=[["go", "1"]], **period))
    name = "remove_noncurrent" if noncurrent else "expire_current"
    really = getattr(lifecycle_scan, name)
    connection = asyncio.Lock()

    async def late(*arguments: Any) -> Any:
        async with connection:
            await w.call("DELETE", "/bucket/k", f"tagging={version}")
        return await really(*arguments)

    monkeypatch.setattr(lifecycle_scan, name, late)
    await w.later(2)
    assert await w.all_versions() == (["go", "k", "k"] if noncurrent else ["k"])
    assert lines(w.worker)[0] == "Objects expired: 1"


async def test_a_noncurrent_version_that_became_current_stays(
    w: Expiring, monkeypatch: pytest.MonkeyPatch
) -> None:
    await w.switch(Versioning.ENABLED)
    await w.fill("k")
    newest = (await w.call("PUT", "/bucket/k", body=b"y")).headers["x-amz-version-id"]
    await w.rules(rule(noncurrent_days=1))
    really = remove_noncurrent

    async def late(*arguments: Any) -> int:
        await w.call("DELETE", "/bucket/k", f"versionId={newest}")
        return await really(*arguments)

    monkeypatch.setattr(lifecycle_scan, "remove_noncurrent", late)
    await w.later(2)
    assert (await w.call("GET", "/bucket/k")).body == b"x"


@pytest.mark.parametrize("period", ["days", "noncurrent_days", "expired_marker", "abort_days"])
@pytest.mark.parametrize("prefix", ["a", "k", "z"])
async def test_a_rule_that_changes_during_a_scan(
    w: Expiring, monkeypatch: pytest.MonkeyPatch, period: str, prefix: str
) -> None:
    await w.switch(Versioning.ENABLED)
    await w.fill("k", "k")
    await w.call("DELETE", "/bucket/k-marker")
    await w.call("POST", "/bucket/k", "uploads=")
    await w.rules(rule(**{period: 1}))
    changes = [rule(prefix=prefix, **{period: 1})]

    async def slow_scan(*arguments: Any) -> Any:
        async for batch in RowScan(*arguments):
            if changes and (period != "abort_days" or table_of(arguments[1]) == Table.UPLOAD):
                await w.rules(changes.pop())
            yield batch

    monkeypatch.setattr(lifecycle_scan, "RowScan", slow_scan)
    await w.later(2)
    uploads = (await w.uploads.list_uploads(w.settings.id)).entries
    is_untouched = await w.all_versions() == ["k", "k", "-k-marker"] and len(uploads) == 1
    assert not changes and is_untouched == (prefix != "k")


async def test_many_versions_are_judged_in_steps(
    w: Expiring, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Steps end between versions of a key. An error there must not make an old version current."""
    monkeypatch.setattr(lifecycle_scan, "STEP_ROWS", 1)
    await w.switch(Versioning.ENABLED)
    await w.fill(*["a", "k", "z"] * 30)
    await w.rules(rule(noncurrent_days=1, newer_noncurrent=20), rule(prefix="z", days=1))
    really = remove_noncurrent
    calls = 0

    async def failing(*arguments: Any) -> int:
        nonlocal calls
        calls += 1
        if calls % 2:
            raise QuorumNotReached
        return await really(*arguments)

    monkeypatch.setattr(lifecycle_scan, "remove_noncurrent", failing)
    w.pass_days(2)
    for _ in range(1000):
        try:
            if (await w.worker.work()).state is WorkerState.IDLE:
                break
        except QuorumNotReached:
            continue
    versions = await w.all_versions()
    assert versions.count("a") == versions.count("k") == 21
    assert versions.count("z") in (20, 21), "judged before or after it was hidden"
    assert versions.count("-z") == 1


async def test_a_run_goes_on_after_a_restart(w: Expiring, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("garage_lite.core.workers.lifecycle.CHECKPOINT_US", 0)
    monkeypatch.setattr(lifecycle_scan, "STEP_ROWS", 1)
    for number in range(3):
        await w.call("PUT", f"/bucket{number}")
        bucket = w.names.resolve(f"bucket{number}")
        await w.buckets.configure(bucket.id, {"lifecycle": build_document([rule(days=1)])})
        for key in "ab":
            await w.call("PUT", f"/bucket{number}/{key}", body=b"x")
    w.days = 2
    seen: list[str | None] = []
    step = None
    for _ in range(100):
        w.restart()
        for _ in range(2):
            step = await w.worker.work()
        seen.append(w.worker.progress().progress)
        if step is not None and step.state is WorkerState.IDLE:
            break
    else:
        raise AssertionError("it begins again and again")
    assert lines(w.worker)[0] == "Objects expired: 6"
    assert "0.00%" in seen
    w.restart()
    assert (await w.worker.work()).state is WorkerState.IDLE, "once a day"


async def test_rules_wait_with_a_restored_peer(w: Expiring) -> None:
    await w.rules(rule(days=1))
    await w.fill("k")
    w.worker.peer_waits_after_restore = lambda: True
    await w.later(2)
    assert await w.listed() == ["k"]
    w.worker.peer_waits_after_restore = lambda: False
    await w.run()
    assert await w.listed() == []


async def test_nothing_happens_by_a_clock_that_is_not_trusted(w: Expiring) -> None:
    await w.rules(rule(days=1))
    await w.fill("k")
    await w.run()
    w.clock_is_trusted = False
    w.days = 5
    await w.run()
    assert await w.listed() == ["k"]


async def test_a_leap_of_the_time_holds_everything_for_a_day(w: Expiring) -> None:
    await w.rules(rule(days=1))
    await w.fill("k")
    await w.run()
    w.days = 3000
    await w.run()
    assert await w.listed() == ["k"]
    assert lines(w.worker)[0] == "Paused because the clock jumped ahead"


async def test_far_too_many_days_since_the_last_run_are_a_leap_too(w: Expiring) -> None:
    await w.rules(rule(days=1))
    await w.fill("k")
    await w.run()
    w.days = 30
    w.restart()
    await w.run()
    assert await w.listed() == ["k"]


async def test_a_clock_set_back_does_not_end_all_runs(w: Expiring) -> None:
    await w.rules(rule(days=1))
    w.days = 3000
    await w.run()
    w.days = 0
    await w.run()
    await w.fill("k")
    await w.later(2)
    assert await w.listed() == []


async def test_rules_that_went_and_buckets_too(w: Expiring) -> None:
    await w.fill("k")
    await w.rules(rule(days=1))
    await w.later(0)
    await w.buckets.configure(w.settings.id, {"lifecycle": None})
    await w.later(2)
    assert await w.listed() == ["k"]
    await w.call("DELETE", "/bucket/k")
    assert (await w.call("DELETE", "/bucket")).status == 204
    await w.later(1)
