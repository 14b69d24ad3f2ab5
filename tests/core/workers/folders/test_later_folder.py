"""Tests that a move that ends late does not open its files to the grants of a later folder."""

import asyncio
from functools import partial

import pytest

from garage_lite.core.model.accounts import Level
from garage_lite.core.store.files.following import Following
from garage_lite.core.store.files.following_rules import Fate
from garage_lite.core.store.files.service import Files
from garage_lite.core.workers.folders.claims import LAPSE_MS
from tests.core.workers.folders.household import Household, simulated
from tests.core.workers.folders.steps import after_power_cut, around_next, resume
from tests.sim.cases.scripted import BUCKET, at, run_on

pytestmark = pytest.mark.tier("medium")
FILES = {"Old/1", "Old/2", "Old/3"}


async def on(cluster, number, step):
    async def with_household(node):
        await node.catalog.ensure_fresh()
        return await step(Household(node))

    return await at(cluster, number, with_household)


async def paused_move(h):
    await h.put(*sorted(FILES))
    await h.give("ann", "Old/")
    await h.share("token", "Old/")
    return await h.paused("move", "Old/", "New/")


async def move_all_files(h):
    """Return a job that has only its grants left to move, and the event that lets it do so."""
    job, go_on = await paused_move(h)
    may_end = asyncio.Event()
    around_next(h.jobs.run_of(job), "_enter", after=may_end.wait)
    go_on.set()
    await asyncio.sleep(10)
    return job, may_end


async def share_later_folder(h, name):
    await h.put("Old/later")
    await h.give(name, "Old/")


async def check_only_later_folder_is_open(h, name):
    assert await h.readable(h.principal(name)) == {"Old/later"}
    assert h.link("token").key == "New/"


@pytest.mark.parametrize("name", ["cat", "ann"], ids=["a new person", "a revoked person"])
def test_a_canceled_move_that_another_node_has_finished(name):
    async def cancel(h):
        job, _ = await paused_move(h)
        await h.jobs.cancel(job)

    async def finish(h):
        await h.run("move", "Old/", "New/", access=Fate.FOLLOWS)
        await h.revoke("ann", "New/")
        await share_later_folder(h, name)

    async def check_merge_asks(h):
        assert (await h.run("move", "Old/", "New/")).stop == "undecided"

    async def test(cluster):
        await on(cluster, 0, cancel)
        cluster.nodes[0].kill(power=True)
        await asyncio.sleep(60)
        await on(cluster, 1, finish)
        await cluster.nodes[0].start()
        await on(cluster, 0, resume)
        await on(cluster, 1, partial(check_only_later_folder_is_open, name=name))
        await on(cluster, 1, check_merge_asks)

    run_on(test, round_trip=0.002)


def test_a_complete_move_whose_node_was_down_before_the_grants_moved():
    async def test(cluster):
        await on(cluster, 0, move_all_files)
        cluster.nodes[0].kill(power=True)
        await asyncio.sleep(60)
        await on(cluster, 1, partial(share_later_folder, name="cat"))
        await cluster.nodes[0].start()
        await on(cluster, 0, resume)
        await on(cluster, 1, partial(check_only_later_folder_is_open, name="cat"))

    run_on(test, round_trip=0.002)


def test_a_complete_move_that_hung_before_the_grants_moved():
    async def test(cluster):
        job, may_end = await on(cluster, 0, move_all_files)
        await asyncio.sleep(LAPSE_MS / 1000)
        await on(cluster, 1, lambda h: h.run("copy", "New/", "Copy/", to=BUCKET))  # It overrules.
        await on(cluster, 1, partial(share_later_folder, name="cat"))
        may_end.set()
        await asyncio.sleep(10)
        assert job.state == "finished"
        await on(cluster, 1, partial(check_only_later_folder_is_open, name="cat"))

    run_on(test, round_trip=0.002)


@pytest.mark.parametrize("name", ["cat", "ann"], ids=["a new person", "a revoked person"])
@pytest.mark.parametrize("where", ["_next_page", "_enter", "_apply_to_links"])
@simulated
async def test_a_move_that_hangs_after_its_last_file(h, monkeypatch, where, name):
    """It hangs before its second pass, before settling, or after it has read the grants."""
    job, go_on = await paused_move(h)
    hangs, may_end = asyncio.Event(), asyncio.Event()

    async def hang():
        hangs.set()
        await may_end.wait()

    if where == "_apply_to_links":
        monkeypatch.setattr(Following, where, lambda *_: hang())
    else:
        around_next(h.jobs.run_of(job), where, before=hang)
    go_on.set()
    await hangs.wait()
    await h.revoke("ann", "Old/")
    await h.give(name, "Old/")
    assert await h.readable(h.principal(name)) == set()
    await h.put("Old/later")
    may_end.set()
    await h.ended(job)
    assert h.grants(name) == {"Old/": "read"}


@pytest.mark.parametrize("name", ["cat", "ann"], ids=["a new person", "a revoked person"])
@pytest.mark.parametrize("is_canceled", [False, True])
def test_a_move_whose_folder_is_replaced_while_its_node_is_down(is_canceled, name):
    async def interrupt(h):
        job, _ = await paused_move(h)
        if is_canceled:
            await h.jobs.cancel(job)

    async def replace_folder(h):
        for key in FILES & (await h.files()).keys():
            await h.node.objects.delete(h.bucket, key.encode())
        await h.revoke("ann", "Old/")
        await share_later_folder(h, name)
        await check(h)

    async def check(h):
        assert await h.readable(h.principal(name)) == {"Old/later"}

    async def test(cluster):
        await on(cluster, 0, interrupt)
        cluster.nodes[0].kill(power=True)
        await asyncio.sleep(3600)
        await on(cluster, 1, replace_folder)
        await cluster.nodes[0].start()
        await on(cluster, 0, resume)
        await on(cluster, 1, check)

    run_on(test, round_trip=0.002)


@simulated
async def test_only_what_is_shared_before_its_files_leave_follows_them(h):
    await h.put("Old/a/1", "Old/b/1", "Old/c/1", "Old/d/1")
    job, go_on = await h.paused("move", "Old/", "New/")
    await h.put("Old/a/later")
    for name, folder in (("cat", "Old/a/"), ("dan", "Old/c/")):
        await h.give(name, folder)
        await h.share(name, folder)
    go_on.set()
    await h.ended(job)
    assert (h.grants("cat"), h.link("cat").key) == ({"Old/a/": "read"}, "Old/a/")
    assert (h.grants("dan"), h.link("dan").key) == ({"New/c/": "read"}, "New/c/")


@simulated
async def test_what_is_made_and_shared_during_a_move_follows_it(h):
    await h.put("Old/a", "Old/b", "Old/c")
    job, go_on = await h.paused("move", "Old/", "New/")
    await h.put("Old/later/1")
    await h.give("cat", "Old/later/")
    await h.share("token", "Old/later/1", "file")
    go_on.set()
    await h.ended(job)
    assert (h.grants("cat"), h.link("token").key) == ({"New/later/": "read"}, "New/later/1")


@pytest.mark.parametrize("left", ["a deleted file", "a rewritten file", "a file renamed into it"])
@simulated
async def test_only_a_confirmed_file_proves_that_the_folder_is_the_same(h, left):
    await h.put("Old/1", "Old/2", "Old/3", "Inbox/x")
    job, go_on = await h.paused("move", "Old/", "New/")
    for key in (b"Old/2", b"Old/3"):
        await h.node.objects.delete(h.bucket, key)
    if left == "a rewritten file":
        await h.put("Old/3")
    elif left == "a file renamed into it":
        files = Files(h.jobs.services.store, h.principal(None), h.bucket)
        await files.move(b"Inbox/x", files, b"Old/x", replace=False)
    await h.give("cat", "Old/")
    await h.share("token", "Old/")
    go_on.set()
    assert (await h.ended(job)).stop is None
    assert (h.grants("cat"), h.link("token").key) == ({"Old/": "read"}, "Old/")


@pytest.mark.parametrize("when", ["before the job ends", "after the job ends"])
@simulated
async def test_a_second_run_asks_about_a_grant_that_was_given_again(h, when):
    job, go_on = await paused_move(h)

    async def give_again():
        await h.revoke("ann", "New/")
        await h.revoke("ann", "Old/")
        await h.give("ann", "Old/")

    await h.jobs.cancel(job)
    if when == "before the job ends":
        await give_again()
    go_on.set()
    await h.ended(job)
    if when == "after the job ends":
        await give_again()
    assert (await h.run("move", "Old/", "New/")).stop == "undecided"
    assert h.grants("ann") == {"Old/": "read"}


@simulated
async def test_a_restart_forgets_no_grant_that_belongs_to_the_move(h):
    await h.put("Old/a/1", "Old/b/1", "Old/c/1", "Old/d/1")
    await h.give("ann", "Old/a/", Level.WRITE)
    job, go_on = await h.paused("move", "Old/", "New/")
    await h.give("dan", "Old/c/")
    task = h.jobs.run_of(job).task
    act = task.act

    async def hang_at_last_file(entries, **options):
        if entries[0].key == b"Old/d/1":
            await asyncio.Event().wait()
        return await act(entries, **options)

    task.act = hang_at_last_file
    go_on.set()
    await asyncio.sleep(3)  # That is too short for the job's periodic checkpoint.
    await h.give("ann", "Old/a/", Level.READ)
    async with after_power_cut(h) as restarted:
        await resume(restarted)
        assert restarted.grants("ann") == {"New/a/": "read"}
        assert restarted.grants("dan") == {"New/c/": "read"}


def test_an_overruled_move_undoes_no_revocation():
    async def test(cluster):
        job, may_end = await on(cluster, 0, move_all_files)
        await asyncio.sleep(LAPSE_MS / 1000)
        await on(cluster, 1, lambda h: h.run("copy", "New/", "Copy/", to=BUCKET))  # It overrules.
        await on(cluster, 1, lambda h: h.revoke("ann", "New/"))
        may_end.set()
        await asyncio.sleep(10)
        assert job.state == "finished"
        assert await on(cluster, 1, lambda h: h.readable(h.principal("ann"))) == set()

    run_on(test, round_trip=0.002)


def test_a_canceled_and_overruled_move_undoes_no_decision_about_a_link():
    async def cancel(h):
        job, _ = await paused_move(h)
        await h.jobs.cancel(job)

    async def merge_without_link(h):
        await h.put("New/private")
        await h.run("move", "Old/", "New/", access=Fate.STAYS)

    async def check(h):
        await resume(h)
        assert h.link("token").key == "Old/"

    async def test(cluster):
        await on(cluster, 0, cancel)
        cluster.nodes[0].kill(power=True)
        await asyncio.sleep(60)
        await on(cluster, 1, merge_without_link)
        await cluster.nodes[0].start()
        await on(cluster, 0, check)

    run_on(test, round_trip=0.002)
