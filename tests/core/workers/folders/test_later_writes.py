"""Tests what a move or copy replaces, and when a further one counts as its repetition."""

import asyncio
from dataclasses import replace

import pytest

from garage_lite.core.crdt import Lww
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.confirmation import Moment
from garage_lite.core.store.files.selection import Selection
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.store.restore_checks import RestorePoint
from garage_lite.core.workers.bucket_jobs import BucketJobs, JobServices
from garage_lite.core.workers.bucket_restore import RestoreJob
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.web.console.objects.jobs import _rest
from tests.core.workers.folders.household import problems, simulated
from tests.sim.cases.scripted import BUCKET, VERSIONED
from tests.support.objects import Bytes, put

DAY_US = 86_400_000_000
slow = pytest.mark.tier("slow")


@pytest.mark.parametrize("kind", ["move", "copy"])
@pytest.mark.parametrize("to", [VERSIONED, BUCKET], ids=["same", "other"])
@pytest.mark.parametrize("days", [20, pytest.param(-20, marks=slow)])
@simulated
async def test_replacing_covers_what_existed_at_the_confirmation(h, kind, to, days):
    async def write(key, text, **options):
        await put(h.node, to, key, Bytes(text.encode()), **options)

    await h.put(*(f"a/{name}" for name in "123456"))
    for name in "2345":
        await write(f"b/{name}", "old")
    await asyncio.sleep(120)
    job, go_on = await h.paused(kind, "a/", "b/", to=to, replace=True)
    h.clock.skew_us += days * DAY_US
    await write("b/3", "later")
    await write("b/4", "later", guard=WriteCondition(if_match="*"))
    await h.put("a/5")
    await write("b/6", "later")
    go_on.set()
    assert problems(await h.ended(job)) == {f"a/{name}": "newer" for name in "3456"}
    found = [text for key, text in (await h.files(to)).items() if key.startswith("b/")]
    assert found == ["a/1", "a/2", "later", "later", "old", "later"]
    assert {f"a/{name}" for name in "3456"} <= set(await h.files())


@simulated
async def test_continuing_a_stopped_move_is_no_new_confirmation(h):
    await h.put("a/1", "a/2", "a/3", "a/4", "a/5", "b/4", "b/5")
    job, go_on = await h.paused("move", "a/", "b/", replace=True)
    await h.jobs.cancel(job)
    go_on.set()
    await h.ended(job)
    await h.put("b/3")
    await h.node.objects.delete(h.bucket, b"b/4")
    rest = h.jobs.draft(job.request).record
    await h.jobs.start(rest, confirmed=Moment(*_rest(job)["confirmed"]))
    assert problems(await h.ended(rest)) == {"a/3": "newer", "a/4": "newer"}
    assert (await h.files())["b/5"] == "a/5"


@pytest.mark.parametrize("to_bin", [True, False])
@simulated
async def test_a_deletion_into_the_bin_stops_when_the_bin_ends(h, to_bin):
    """These files are older than the bin, so a deletion without it would be permanent."""
    h.bucket = BUCKET
    await h.put("a/1", "a/2", "a/3")
    await h.store_bucket(replace(BUCKET, versioning=Lww(10, int(Versioning.ENABLED))))
    job, go_on = await h.paused("delete", "a/", to_bin=to_bin)
    await h.store_bucket(replace(BUCKET, versioning=Lww(20, int(Versioning.SUSPENDED))))
    go_on.set()
    await h.ended(job)
    assert list(await h.files()) == (["a/2", "a/3"] if to_bin else [])
    assert job.message == ("Deleted files no longer go to the bin here." if to_bin else "")


def merges(h, *names, kind="move"):
    return h.jobs.draft(h.request(kind, *names)).notes.may_repeat


@slow
@simulated
async def test_a_stopped_move_stays_noted_through_months_of_other_moves(h):
    await h.put("a/x/1", "a/x/2", "a/x/3", "0/file")
    job, go_on = await h.paused("move", "a/", "b/")
    await h.jobs.cancel(job)
    go_on.set()
    await h.ended(job)
    for number in range(300):
        await h.run("move", f"{number}/", f"{number + 1}/")
    h.clock.skew_us += 90 * DAY_US
    assert merges(h, "a/", "b/") and merges(h, "a/", "b/", kind="copy")
    assert merges(h, "b/", "a/") and merges(h, "a/x/", "b/x/")
    assert merges(h, "a/", "c/") and merges(h, "c/", "b/") and merges(h, "c/a/", "c/b/")
    assert not merges(h, "c/", "d/") and not merges(h, "a/x/", "b/y/")


@simulated
async def test_a_finished_move_is_noted_for_twelve_hours(h):
    await h.put("a/1")
    await h.run("move", "a/", "b/")
    for hours, expected in ((-1000, True), (11, True), (13, False)):
        h.clock.skew_us = hours * DAY_US // 24
        assert merges(h, "a/", "b/") == expected and not merges(h, "b/", "a/")


@simulated
async def test_an_answer_about_one_folder_leaves_the_notes_of_the_others(h):
    await h.put("a/1", "b/1", "b/2")
    job, go_on = await h.paused("move", Selection.of_keys([b"a/", b"b/"], b"to/"), after=2)
    await h.jobs.draft(h.request("move", "a/", "to/a/")).notes.write(is_answered=True)
    assert merges(h, "b/", "to/b/")
    go_on.set()
    await h.ended(job)


@slow
@simulated
async def test_each_of_many_selected_folders_is_noted(h):
    await h.put(*(f"a/{number}/file" for number in range(300)))
    chosen = Selection.of_keys((b"a/%d/" % number for number in range(300)), b"b/")
    job, go_on = await h.paused("move", chosen)
    assert merges(h, "a/0/", "b/0/") and not merges(h, "c/", "d/")
    go_on.set()
    await h.ended(job)


@simulated
async def test_going_back_in_time_keeps_what_is_written_meanwhile(h):
    point, node = RestorePoint(b"", h.clock.now_ms()), h.node
    await asyncio.sleep(1)
    await h.put("before")
    store = node.catalog, node.listing, node.objects, node.copies, node.uploads
    services = JobServices(*store, h.clock, node.storage.entropy)
    job = RestoreJob(services, h.bucket, point, preview=False)
    await h.put("meanwhile")
    BucketJobs(services, node.workers.runner, JobFiles(node.monitored_files, "/jobs")).start(job)
    await job.job.wait()
    assert list(await h.files()) == [key for key, _ in job.report.failures] == ["meanwhile"]
