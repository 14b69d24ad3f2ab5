"""Tests what jobs on folders do to files, on a simulated node."""

import asyncio
from dataclasses import replace

import pytest

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.errors import OperationAborted, TooBusy
from garage_lite.core.model.accounts import Level
from garage_lite.core.model.object_lock import configuration as lock
from garage_lite.core.model.object_lock.retention import VersionLock, with_initial_lock
from garage_lite.core.store.files.bin import BinSelection
from garage_lite.core.store.files.selection import Selection
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.store.versions.deletions import Cause, Deletion
from garage_lite.core.workers.folders import service, tasks
from tests.core.workers.folders.household import problems, simulated
from tests.sim.cases.scripted import BUCKET, VERSIONED

medium, slow = pytest.mark.tier("medium"), pytest.mark.tier("slow")


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr(tasks, "PAGE_KEYS", 2)


async def set_quotas(h, bucket, size, objects):
    await h.store_bucket(replace(bucket, quotas=Lww(h.clock.now_us(), [size, objects])))


@simulated
async def test_a_folder_is_renamed_with_its_bin_over_the_quota(h):
    await h.put("a/", "a/1", "a/2", "a/2", "a/2", "a/s/3", "ab")
    await h.node.objects.delete(VERSIONED, b"a/1")
    await set_quotas(h, VERSIONED, 1, 0)
    job = await h.run("move", "a/", "b/")
    assert (job.state, job.done.files, job.done.size, job.total.files) == ("finished", 2, 8, 2)
    assert await h.keys() == ["ab", "b/", "b/1", "b/2", "b/s/3"]
    assert await h.files() == {"ab": "ab", "b/": "", "b/2": "a/2", "b/s/3": "a/s/3"}
    assert problems(await h.run("move", "b/1", "c")) == {"b/1": "gone"}
    assert problems(await h.run("move", "a/", "b/")) == {"a/": "gone"}


@simulated
async def test_a_move_that_cannot_finish_changes_nothing(h):
    await h.put("a/", "a/1", "a/2", "a/" + "x" * 1022, "bb/", "bb/2")
    before, left = await h.files(), {"a/2": "exists", "a/" + "x" * 1022: "too_long"}
    job = await h.run("move", "a/", "bb/")
    assert (job.stop, problems(job), await h.files()) == ("obstacles", left, before)
    job = await h.run("move", "a/", "bb/", skip=True)
    assert (job.done.files, problems(job), (await h.files())["bb/2"]) == (1, left, "bb/2")
    await h.run("move", "a/", "bb/", skip=True, replace=True)
    assert (await h.files())["bb/2"] == "a/2"


@medium
@simulated
async def test_a_lock_or_a_missing_right_refuses_the_whole_move(h):
    documents = LwwMap().set(lock.DOCUMENT, {}, 1)
    await h.store_bucket(replace(VERSIONED, documents=documents))
    await h.put("a/1", "m/a/1", "m/a/secret")
    await h.put("a/2", attributes=with_initial_lock(LwwMap(), VersionLock(legal_hold=True)))
    await h.put("a/2")
    await h.give("ann", "m/", Level.WRITE)
    await h.store_bucket(replace(VERSIONED, aliases=LwwMap().set("home", True, 1)))
    denial = '{"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::home/*secret"}'
    await h.accounts.set(h.account("ann"), policy=f'{{"Statement": [{denial}]}}')
    before = await h.files()
    assert problems(await h.run("move", "a/", "b/")) == {"a/2": "locked"}
    assert problems(await h.run("move", "m/a/", "m/b/", by="ann")) == {"m/a/secret": "denied"}
    assert await h.files() == before


@medium
@simulated
async def test_moving_a_folder_up_never_overwrites_its_own_files(h):
    await h.put("a/a/a/x", "a/a/x")
    job = await h.run("move", "a/a/", "a/", replace=True, skip=True)
    assert problems(job) == {"a/a/a/x": "overlap"}
    assert await h.files() == {"a/a/a/x": "a/a/a/x", "a/x": "a/a/x"}


@medium
@simulated
async def test_a_quota_refuses_before_the_start_or_stops_a_copy(h):
    await h.put("a/1", "a/2", "a/3")
    await set_quotas(h, BUCKET, None, 2)
    for kind in ("move", "copy"):
        job = await h.run(kind, "a/", "b/", to=BUCKET)
        assert (job.stop, await h.files(BUCKET)) == ("quota", {})
    await set_quotas(h, BUCKET, None, 3)
    job, go_on = await h.paused("copy", "a/", "b/", to=BUCKET)
    await set_quotas(h, BUCKET, None, 1)
    go_on.set()
    await h.ended(job)
    assert (job.stop, job.done.files, problems(job)) == ("quota", 1, {"a/2": "quota"})


@slow
@simulated
async def test_everything_in_a_folder_or_a_search_except_some_names(h):
    await h.put("f/", "f/cat", "f/dog", "f/Cats/1", "f/Cats/2", "f/sub/cat", "f/sub/dog", "g/cat")
    await h.run("copy", Selection.of_contents(b"f/", "cat", [b"f/Cats/2"], b"c/"), to=BUCKET)
    assert list(await h.files(BUCKET)) == ["c/Cats/1", "c/cat", "c/sub/cat"]
    await h.run("move", Selection.of_contents(b"f/", "", [b"f/sub/", b"f/dog"], b"f/sub/new/"))
    await h.run("delete", Selection.of_contents(b"f/sub/", "", [b"f/sub/new/"]))
    moved = ["f/sub/new/Cats/1", "f/sub/new/Cats/2", "f/sub/new/cat"]
    assert list(await h.files()) == ["f/", "f/dog", *moved, "g/cat"]


@pytest.mark.parametrize("bucket", [BUCKET, pytest.param(VERSIONED, marks=slow)], ids=["off", "on"])
@simulated
async def test_a_deletion_keeps_what_was_written_after_it_was_confirmed(h, bucket):
    h.bucket = bucket
    await h.put("a/1", "a/2", "a/3", "older")
    job, go_on = await h.paused("delete", "a/")
    await asyncio.sleep(1)
    await h.put("a/2", "a/4")
    await h.put("a/5", guard=WriteCondition(if_none_match="*"))
    files = h.jobs.run_of(job).task.files
    await files.move(b"older", files, b"a/6", replace=False)
    go_on.set()
    kept = ["a/2", "a/4", "a/5", "a/6"]
    assert problems(await h.ended(job)) == dict.fromkeys(kept, "newer")
    assert (job.done.files, list(await h.files())) == (2, kept)


@medium
@simulated
async def test_a_restore_brings_back_one_deletion(h):
    await h.put("a/1", "a/2", "a/s/3", "a/earlier")
    await h.node.objects.delete(VERSIONED, b"a/earlier")
    created_ms = (await h.run("delete", "a/")).created_ms
    row = BinSelection(((b"a/", Deletion(Cause.JOB, created_ms, created_ms)),))
    assert (await h.run("restore", "a/", deleted=row)).done.files == 3
    assert list(await h.files()) == ["a/1", "a/2", "a/s/3"]


@slow
@simulated
async def test_a_rename_takes_the_files_that_arrive_meanwhile(h):
    await h.put("a/5", "a/6", "a/7")
    job, go_on = await h.paused("move", "a/", "b/")
    await h.put("a/1")
    go_on.set()
    await h.ended(job)
    assert await h.keys() == ["b/1", "b/5", "b/6", "b/7"]


@slow
@pytest.mark.parametrize("kind", ["move", "copy", "delete"])
@pytest.mark.parametrize("stop", ["denied", "account", "canceled"])
@simulated
async def test_a_job_stops_and_says_why(h, kind, stop):
    await h.put(*(f"m/a/{n}" for n in range(5)))
    await h.give("ann", "m/", Level.WRITE)
    job, go_on = await h.paused(kind, "m/a/", "m/b/", by="ann", after=2)
    if stop == "denied":
        await h.give("ann", "m/", Level.READ)
    elif stop == "account":
        await h.accounts.delete(h.account("ann"))
    else:
        await h.jobs.cancel(job)
    go_on.set()
    await h.ended(job)
    assert (job.stop, job.done.files) == (stop, 3 if stop == "canceled" else 2)
    assert {"m/a/3", "m/a/4"} <= set(await h.files()) and "m/b/3" not in await h.files()


@slow
@simulated
async def test_a_lost_right_names_the_folder_once(h):
    await h.put("m/a/1", "m/a/2")
    await h.give("ann", "m/", Level.WRITE)
    job = await h.start("move", "m/a/", "m/b/", by="ann")
    task = h.jobs.run_of(job).task

    async def revoked(entries, act=task.act, **options):
        await h.revoke("ann", "m/")
        return await act(entries, **options)

    task.act = revoked
    await h.ended(job)
    assert (job.done.failed, [each.key for each in job.done.problems]) == (2, ["m/a/"])


@medium
@simulated
async def test_jobs_are_bounded_and_take_turns(h, monkeypatch):
    monkeypatch.setattr(service, "REPORTS_MAX", 3)
    await h.put("m/a/1", "m/a/2", "x/1")
    await h.give("ann", "m/", Level.WRITE)
    job, go_on = await h.paused("move", "m/a/", "m/b/", by="ann")
    for request in (("delete", "m/"), ("copy", "x/", "m/b/x/"), ("move", "m/a/2", "y")):
        with pytest.raises(OperationAborted):
            await h.start(*request)
    more = [await h.start("delete", f"m/{n}", by="ann") for n in range(service.OWN_JOBS_MAX - 1)]
    with pytest.raises(TooBusy):
        await h.start("delete", "m/9", by="ann")
    other = await h.run("copy", "x/", "y/")
    go_on.set()
    for each in (job, *more):
        await h.ended(each)
    await asyncio.sleep(1)
    assert len(h.jobs.records()) == 3 and other in h.jobs.records()
    assert len(h.node.platform.files.names(f"{h.node.config.metadata_dir}/folder-reports")) == 3


@slow
@simulated
async def test_encrypted_files_move_and_are_copied(h):
    await h.put("a/1", "a/" + "x" * 900, sse_s3=True)
    await h.run("move", "a/", "b/")
    await h.run("move", "b/", "c/", to=BUCKET)
    assert await h.files(BUCKET) == {"c/1": "a/1", "c/" + "x" * 900: "a/" + "x" * 900}
    assert (await h.node.objects.head(BUCKET.id, b"c/1")).meta.encryption is not None


@slow
@simulated
async def test_on_a_full_disk_a_move_waits_and_a_deletion_runs(h):
    await h.put("a/1", "a/2", "z/1")
    await h.give("ann", "a/")
    files = h.node.platform.files
    files.capacity = files.used_bytes()
    await asyncio.sleep(30)
    job = await h.start("move", "a/", "b/")
    assert (await h.run("delete", "z/")).done.files == 1
    await asyncio.sleep(300)
    assert h.jobs.run_of(job).waiting is not None and list(await h.files()) == ["a/1", "a/2"]
    files.capacity = 1 << 40
    assert (await h.ended(job)).state == "finished"
    assert (list(await h.files()), h.grants("ann")) == (["b/1", "b/2"], {"b/": "read"})
