"""Tests the second run of a rename that has stopped."""

import asyncio

import pytest

from garage_lite.core.errors import StorageFailed
from garage_lite.core.model.accounts import Level
from garage_lite.core.store.files import continuing
from garage_lite.core.store.files.selection import Selection
from garage_lite.web.console.objects.jobs import _rest
from tests.core.workers.folders.household import shared_folder, simulated

pytestmark = pytest.mark.tier("slow")


async def stopped(h, how="canceled", source="Old/"):
    async def failing(*_, **__):
        raise StorageFailed

    job, go_on = await h.paused("move", source, "New/", by="mia")
    if how == "canceled":
        await h.jobs.cancel(job)
    elif how == "denied":
        await h.revoke("mia", "")
    else:
        h.jobs.run_of(job).task.act = failing
    go_on.set()
    assert (await h.ended(job)).stop == how
    await h.give("mia", "", Level.WRITE)
    await asyncio.sleep(1)
    return job


async def prepare(h):
    await h.put("Old/0", "Old/00", "Old/000")
    await shared_folder(h)
    await h.give("mia", "", Level.WRITE)


@pytest.mark.parametrize("names", [("Old/", "New/"), ("New/", "Old/")], ids=["on", "back"])
@pytest.mark.parametrize("how", ["canceled", "denied", "error"])
@simulated
async def test_a_member_completes_or_reverses_it_without_a_question(h, how, names):
    await prepare(h)
    await stopped(h, how)
    await stopped(h)
    plan = await h.jobs.draft(h.request("move", *names, by="mia")).plan()
    assert plan.is_continued and not plan.doubts
    assert (await h.run("move", *names, by="mia")).state == "finished"
    assert (h.grants("ann"), h.link("folder").key) == ({names[1]: "read"}, names[1])
    # Only the jobs' own notes remain. A move that was reversed has never been finished.
    is_unfinished = [stamp > 0 for _, stamp in h.catalog.setting("stopped-renames")]
    assert is_unfinished == ([False] if names[0] == "Old/" else [False] + [True] * 4)


@pytest.mark.parametrize("how", ["upload", "rename", "unseen"])
@simulated
async def test_other_files_in_the_destination_are_a_merge(h, how, monkeypatch):
    await prepare(h)
    await stopped(h)
    await (h.put("New/z") if how == "upload" else h.run("move", "Older/private", "New/z"))
    if how == "unseen":
        monkeypatch.setattr(continuing, "PREVIEW_VERSIONS", 1)
        monkeypatch.setattr(continuing, "_PAGE_VERSIONS", 1)
    draft = h.jobs.draft(h.request("move", "Old/", "New/", by="mia"))
    assert (await draft.plan()).is_continued == (how == "unseen")
    assert (await h.run("move", "Old/", "New/", by="mia")).stop == "undecided"
    assert (await draft.plan()).undecided and h.link("folder").key == "Old/"


@simulated
async def test_a_later_link_does_not_open_the_moved_part(h):
    await prepare(h)
    await stopped(h)
    await h.share("later", "Old/")
    plan = await h.jobs.draft(h.request("move", "Old/", "New/")).plan()
    assert [each.holder.token for each in plan.undecided] == ["later"]


@simulated
async def test_the_report_has_the_request_for_the_rest(h):
    await prepare(h)
    await h.put("A")
    job = await stopped(h, source=Selection.of_keys([b"A", b"Old/", b"Older/"], b"To/"))
    assert _rest(job).items() >= {"keys": ["Old/", "Older/"], "to": "To/", "name": None}.items()
    assert _rest(await h.run("move", "Old/", "To/Old/")) is None
