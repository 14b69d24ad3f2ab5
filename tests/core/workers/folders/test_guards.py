"""Tests the checks that keep a job from changing files or grants that it must leave alone."""

import asyncio
import json
from dataclasses import replace
from functools import partial

import pytest

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.errors import AccessDenied, DiskUnavailable, OperationAborted, StorageFailed
from garage_lite.core.model.access_keys import DEVICE
from garage_lite.core.model.accounts import CREATOR, Level
from garage_lite.core.model.buckets import Permission, Versioning
from garage_lite.core.model.confirmation import Moment
from garage_lite.core.store.files.bin import BinSelection
from garage_lite.core.store.files.following_rules import Fate
from garage_lite.core.store.files.selection import Selection
from garage_lite.core.store.objects.requests import ImportOrigin
from garage_lite.core.workers.folders import tasks
from garage_lite.core.workers.folders.record import Cost, Stop
from tests.core.workers.folders.household import problems, simulated
from tests.core.workers.folders.steps import (
    after_power_cut,
    around_next,
    draft_as_key,
    raising,
    resume,
    run_as_key,
)
from tests.sim.cases.scripted import BUCKET, VERSIONED
from tests.support.objects import put

NAMED = replace(VERSIONED, aliases=LwwMap().set("home", True, 1))


def statement(effect, action, resource, **more):
    return {
        "Effect": effect,
        "Action": f"s3:{action}",
        "Resource": f"arn:aws:s3:::{resource}",
        **more,
    }


def policy(*statements):
    return json.dumps({"Statement": statements})


async def member_without(h, action, resource, **more):
    """Let Ann write the whole bucket, except for one action."""
    await h.store_bucket(NAMED)
    await h.give("ann", "", Level.WRITE)
    await h.accounts.set(
        h.account("ann"), policy=policy(statement("Deny", action, resource, **more))
    )


async def deleted_files(h, folder):
    """Delete a folder's contents, and select all of its bin."""
    await h.run("delete", Selection.of_contents(folder.encode(), "", []))
    return BinSelection((), folder.encode())


async def preview(h, *request, **options):
    draft = h.jobs.draft(h.request(*request, **options))
    assert await draft.preview(10**9)
    return draft.record


# --- rights


@pytest.mark.parametrize("kind", ["move", "copy", "delete", "restore"])
@simulated
async def test_a_reader_is_refused_by_the_names_alone(h, kind):
    await h.give("ann", "")
    with pytest.raises(AccessDenied):
        await h.jobs.draft(h.request(kind, "a/", "b/", by="ann")).authorize()


@simulated
async def test_only_a_move_needs_the_right_to_delete(h):
    await member_without(h, "DeleteObject", "home/*")
    await h.jobs.draft(h.request("copy", "a/", "b/", by="ann")).authorize()
    with pytest.raises(AccessDenied):
        await h.jobs.draft(h.request("move", "a/", "b/", by="ann")).authorize()


@simulated
async def test_without_the_right_to_list_only_named_files_are_deleted(h):
    await h.put("a/1", "a/2")
    await member_without(h, "ListBucket", "home")
    assert (await h.run("delete", "a/", by="ann")).stop == "denied"
    await h.run("delete", "a/1", by="ann")
    assert list(await h.files()) == ["a/2"]


@simulated
async def test_a_report_repeats_the_names_that_its_owner_has_sent(h):
    await h.put("1", "2", "to/2")
    await member_without(h, "ListBucket", "home")
    job = await h.run("move", Selection.of_keys([b"1", b"2"], b"to/"), by="ann")
    assert problems(job) == {"2": "exists"}


@simulated
async def test_a_report_lists_every_named_file_but_only_examples_of_a_folder(h):
    keys = [f"a/{number}" for number in range(11)]
    await h.put(*keys, *(f"b/{number}" for number in range(11)))
    assert len(problems(await h.run("move", "a/", "b/"))) == 10
    assert len(problems(await h.run("move", Selection.of_keys(map(str.encode, keys), b"b/")))) == 11


@simulated
async def test_select_all_means_only_what_a_member_sees_and_has_not_excluded(h):
    await h.put("ann/1", "ann/excluded", "private")
    await h.give("ann", "ann/", Level.WRITE)
    job = await h.run("delete", Selection.of_contents(b"", "", [b"ann/excluded"]), by="ann")
    assert (job.stop, problems(job)) == (None, {})
    assert list(await h.files()) == ["ann/excluded", "private"]


@simulated
async def test_a_deletion_and_a_restore_go_on_after_a_file_that_is_denied(h):
    await h.put("a/1", "a/secret")
    await member_without(h, "*", "home/a/secret")
    deletion = await h.run("delete", "a/", by="ann")
    assert (deletion.stop, problems(deletion)) == (None, {"a/secret": "denied"})
    restore = await h.run("restore", "a/", by="ann", deleted=await deleted_files(h, "a/"))
    assert (restore.stop, list(await h.files())) == (None, ["a/1"])


@pytest.mark.parametrize("folder", ["", "top/"])
@simulated
async def test_a_member_restores_their_part_of_a_larger_deletion(h, folder):
    await h.put("top/ann/1", "top/private")
    await h.give("ann", "top/ann/", Level.WRITE)
    if not folder:
        await h.give("ann", "", Level.READ)
    await h.run("restore", folder, by="ann", deleted=await deleted_files(h, folder))
    assert list(await h.files()) == ["top/ann/1"]


@pytest.mark.parametrize("condition", [{}, {"Condition": {"Null": {"s3:delimiter": "true"}}}])
@simulated
async def test_a_rename_leaves_a_bin_that_its_owner_may_not_list(h, condition):
    await h.put("a/1", "a/deleted")
    await h.node.objects.delete(h.bucket, b"a/deleted")
    await member_without(h, "ListBucketVersions", "home", **condition)
    await h.run("move", "a/", "b/", by="ann")
    assert await h.keys() == ["a/deleted", "b/1"]


ALL = statement("Allow", "*", "home*")
DEVICE_ALL = statement("Allow", "*", "home*", Sid=DEVICE)
NO_SECRETS = statement("Deny", "GetObject", "home/*secret")


@pytest.mark.parametrize(
    ("permissions", "key_policy", "folder"),
    [
        pytest.param(Permission.READ | Permission.WRITE, None, "b/", id="the whole bucket"),
        pytest.param(None, policy(DEVICE_ALL), "b/", id="a device"),
        pytest.param(None, policy(DEVICE_ALL, NO_SECRETS), "a/", id="a device with a Deny"),
        pytest.param(None, policy(ALL), "a/", id="another key"),
    ],
)
@simulated
async def test_which_keys_without_an_account_take_a_grant_along(h, permissions, key_policy, folder):
    await h.store_bucket(NAMED)
    await h.put("a/1")
    await h.give("ann", "a/")
    await run_as_key(h, permissions, "move", "a/", "b/", policy=key_policy)
    assert (await h.keys(), h.grants("ann")) == ([f"{folder}1"], {folder: "read"})


@pytest.mark.parametrize("loss", ["key deleted", "account deleted", "account disabled"])
@simulated
async def test_a_former_administrator_takes_no_grant_along(h, loss):
    await h.give("ann", "a/")
    await h.accounts.create("successor", admin=True, password="set")
    account = await h.accounts.create("boss", admin=True)
    key = await h.node.keys.create("laptop", policy=policy(DEVICE_ALL))
    if loss == "key deleted":
        draft = draft_as_key(h, key, "move", "a/", "b/")
    else:
        draft = h.jobs.draft(h.request("move", "a/", "b/", by="boss"))
    assert not (await draft.plan()).undecided
    await h.node.keys.delete(key.id)
    if loss == "account deleted":
        await h.accounts.delete(account)
    else:
        await h.accounts.set(account, disabled=True)
    assert (await draft.plan()).undecided


@simulated
async def test_a_job_belongs_to_its_account_even_if_a_key_began_it(h):
    await h.give("ann", "", Level.WRITE)
    ann = h.account("ann").id
    by_key = draft_as_key(h, await h.node.keys.create("phone", account=ann), "delete", "a/").record
    await h.jobs.start(by_key)
    by_ann = await h.run("delete", "b/", by="ann")
    by_administrator = await h.run("delete", "c/")
    assert h.jobs.records(ann) == [by_key, by_ann]
    assert h.jobs.records() == [by_key, by_ann, by_administrator]


@simulated
async def test_each_step_fetches_the_rights_that_other_nodes_have_changed(h):
    await h.put("a/1")
    await h.give("ann", "a/", Level.WRITE)
    around_next(h.catalog, "ensure_fresh", before=partial(h.revoke, "ann", "a/"))
    job = await h.run("delete", "a/", by="ann")
    assert (job.stop, job.total.files) == ("denied", 0)


@simulated
async def test_a_deletion_uses_a_bin_that_was_turned_on_while_it_waited(h):
    h.bucket = BUCKET
    await h.put("a/1")
    with_bin = replace(BUCKET, versioning=VERSIONED.versioning)
    around_next(h.catalog, "confirmed_bucket", before=partial(h.store_bucket, with_bin))
    await h.run("delete", "a/")
    assert (await h.files(), await h.keys()) == ({}, ["a/1"])


@simulated
async def test_the_restore_of_a_whole_bucket_is_decided_file_by_file(h):
    await h.put("a")
    await h.give("ann", "")
    job = await h.run("restore", "", by="ann", deleted=await deleted_files(h, ""))
    assert (problems(job), await h.files()) == ({"a": "denied"}, {})


@simulated
async def test_one_file_that_may_not_be_deleted_refuses_a_move_but_no_copy(h):
    await h.put("a/1", "a/kept")
    await member_without(h, "DeleteObject", "home/a/kept")
    assert (await preview(h, "copy", "a/", "b/", by="ann")).total.failed == 0
    job = await h.run("move", "a/", "b/", by="ann")
    assert (job.stop, await h.keys()) == ("obstacles", ["a/1", "a/kept"])
    assert job.report.problems[0].message


@simulated
async def test_a_hidden_subfolder_refuses_a_move_without_revealing_its_files(h):
    await h.put("a/1", "a/hidden/name", "b/hidden/name")
    hidden = {"StringLike": {"s3:prefix": "a/hidden/*"}}
    await member_without(h, "ListBucket", "home", Condition=hidden)
    assert problems(await h.run("move", "a/", "b/", by="ann")) == {"a/": "exists"}


# --- grants


@simulated
async def test_a_members_key_takes_grants_along_by_the_members_rights(h):
    await h.give("ann", "", Level.WRITE)
    await h.give("bob", "a/")
    key = await h.node.keys.create("phone", account=h.account("ann").id)
    assert not (await draft_as_key(h, key, "move", "a/", "b/").plan()).undecided


@simulated
async def test_a_grant_loses_the_new_name_once_the_member_can_no_longer_give_it(h, monkeypatch):
    async def look():
        levels.append(h.grants("bob"))

    monkeypatch.setattr(tasks, "PAGE_KEYS", 1)
    levels = []
    await h.put("a/1", "a/2")
    await h.give("ann", "", Level.WRITE)
    await h.give("bob", "a/", Level.WRITE)
    job, go_on = await h.paused("move", "a/", "b/", by="ann", after=0)
    await look()
    await h.give("ann", "", Level.EDIT)
    around_next(h.jobs.run_of(job).task, "act", before=look)
    go_on.set()
    await h.ended(job)
    assert levels == [{"a/": "write", "b/": "write"}, {"a/": "write"}]


@simulated
async def test_a_merge_that_moves_no_file_opens_none(h):
    await h.put("a/1", "b/private")
    await h.give("ann", "a/")
    job = await h.start("move", "a/", "b/", access=Fate.FOLLOWS)
    around_next(h.jobs.run_of(job).task, "act", before=raising(StorageFailed))
    assert (await h.ended(job)).stop == "error"
    assert await h.readable(h.principal("ann")) == {"a/1"}


@simulated
async def test_the_grant_of_a_folder_without_files_does_not_stay_on_the_old_name(h):
    await h.give("ann", "a/empty/")
    await h.run("move", Selection.of_contents(b"a/", "", [], b"b/"))
    assert h.grants("ann") == {"b/empty/": "read"}


@simulated
async def test_a_grant_that_is_given_during_a_move_follows(h):
    await h.put("a/1", "a/2", "a/3")
    job, go_on = await h.paused("move", "a/", "b/")
    await h.give("ann", "a/")
    await asyncio.sleep(120)
    go_on.set()
    await h.ended(job)
    assert h.grants("ann") == {"b/": "read"}


@pytest.mark.parametrize("words", ["copy a/ b/", "delete a/"])
@simulated
async def test_only_a_move_reports_on_grants(h, words):
    await h.put("a/1")
    await h.give("ann", "a/")
    assert (await h.run(*words.split())).access == []
    assert h.grants("ann") == {"a/": "read"}


# --- starting and ending


@pytest.mark.parametrize("missing", ["gone", "gone/"])
@simulated
async def test_a_missing_item_refuses_a_move_and_is_reported_by_a_copy(h, missing):
    await h.put("a")
    chosen = Selection.of_keys([b"a", missing.encode()], b"to/")
    assert (await h.run("move", chosen)).stop == "obstacles"
    assert problems(await h.run("copy", chosen)) == {missing: "gone"}


@pytest.mark.parametrize("is_settling", [False, True])
@simulated
async def test_a_canceled_move_takes_no_further_file_after_a_power_cut(h, is_settling):
    await h.put("a/1", "a/2", "a/3")
    job, go_on = await h.paused("move", "a/", "b/")
    await h.jobs.cancel(job)
    if is_settling:
        around_next(h.jobs.run_of(job), "left_behind", before=asyncio.Event().wait)
        go_on.set()
        await asyncio.sleep(1)
    async with after_power_cut(h) as restarted:
        assert (await resume(restarted)).stop == "canceled"
        assert "a/3" in await restarted.files()


@simulated
async def test_canceling_changes_no_outcome_that_is_certain(h):
    await h.put("a/1")
    moved = await h.start("move", "a/", "b/")
    around_next(h.jobs.run_of(moved), "left_behind", before=partial(h.jobs.cancel, moved))
    assert (await h.ended(moved)).stop is None
    refused = h.jobs.draft(moved.request)
    refused.record.stop = Stop.OBSTACLES
    refused.cancel()
    assert refused.record.stop is Stop.OBSTACLES


@simulated
async def test_only_a_rename_takes_deleted_files_and_later_ones_along(h):
    await h.put("a/5", "a/deleted")
    await h.node.objects.delete(h.bucket, b"a/deleted")
    assert (await preview(h, "move", "a/", "b/", to=BUCKET)).total.keys == 1
    job, go_on = await h.paused("move", "a/", "b/")
    await h.put("a/1")
    go_on.set()
    assert (await h.ended(job)).passes == 2
    assert await h.keys() == ["b/1", "b/5", "b/deleted"]
    assert (await h.run("move", "b/", "c/")).passes == 1


@simulated
async def test_a_file_that_leaves_its_folder_meanwhile_is_neither_counted_nor_reported(h):
    await h.put("a/1", "a/2")
    job, go_on = await h.paused("move", "a/", "b/", to=BUCKET)
    await h.node.objects.delete(h.bucket, b"a/2")
    go_on.set()
    assert (problems(await h.ended(job)), job.done.files) == ({}, 1)


@simulated
async def test_a_lost_right_stops_a_job_even_if_another_file_needs_a_retry(h):
    async def fail_once(entries, is_retry):
        del task.act
        return [AccessDenied(), DiskUnavailable()]

    await h.put("a/1", "a/2")
    job = await h.start("delete", "a/")
    task = h.jobs.run_of(job).task
    task.act = fail_once
    assert (await h.ended(job)).stop == "denied"


@simulated
async def test_only_the_same_persons_same_request_joins_a_job(h):
    await h.put("a/1", "a/2", "z/1")
    await h.give("ann", "", Level.WRITE)
    job, _ = await h.paused("move", "a/", "b/")
    deletion = await h.start("delete", "z/")
    assert h.jobs.repeated(job.request) is job
    assert h.jobs.repeated(h.request("move", "a/", "b/", by="ann")) is None
    assert h.jobs.repeated(h.request("move", "a/", "b/", replace=True)) is None
    assert h.jobs.repeated(deletion.request) is None
    await h.jobs.cancel(job)
    assert h.jobs.repeated(job.request) is None


@simulated
async def test_a_job_waits_for_its_place_only_as_long_as_it_is_taken(h):
    await h.put("a/1", "a/2")
    _, go_on = await h.paused("move", "a/", "b/")
    deletion = h.jobs.draft(h.request("delete", "a/")).record
    with pytest.raises(OperationAborted):
        await h.jobs.start(deletion, patience=0.1)
    go_on.set()
    await asyncio.wait_for(h.jobs.start(deletion, patience=20), 10)


@simulated
async def test_a_confirmation_from_the_future_covers_no_later_file(h):
    job = h.jobs.draft(h.request("delete", "a/")).record
    around_next(h.catalog, "ensure_fresh", before=partial(h.put, "a/later"))
    await h.jobs.start(job, confirmed=Moment(2**60, 2**60))
    assert problems(await h.ended(job)) == {"a/later": "newer"}


@simulated
async def test_only_an_ended_job_is_forgotten(h):
    await h.put("a/1", "a/2")
    job, go_on = await h.paused("move", "a/", "b/")
    await h.jobs.dismiss(job)
    assert h.jobs.records() == [job]
    go_on.set()
    await h.jobs.cancel(await h.ended(job))
    await h.jobs.dismiss(job)
    await h.jobs.dismiss(job)
    assert (job.stop, h.jobs.records()) == (None, [])


@pytest.mark.parametrize(("kind", "left"), [("move", ["a/1"]), ("delete", [])])
@simulated
async def test_only_a_move_waits_until_its_record_is_saved(h, kind, left, monkeypatch):
    await h.put("a/1")
    monkeypatch.setattr(h.jobs._store, "save", lambda *_: raising(OSError)())
    await h.start(kind, "a/", "b/")
    await asyncio.sleep(10)
    assert list(await h.files()) == left


@simulated
async def test_a_transient_error_of_the_check_is_no_obstacle(h):
    await h.put("a/1")
    draft = h.jobs.draft(h.request("move", "a/", "b/"))
    around_next(draft.task, "check", before=raising(DiskUnavailable))
    with pytest.raises(DiskUnavailable):
        await draft.preview(0)


@simulated
async def test_a_file_that_is_deleted_during_the_check_is_no_obstacle(h):
    await h.put("a/1")
    draft = h.jobs.draft(h.request("move", "a/", "b/", to=BUCKET))
    around_next(draft.task, "check", before=partial(h.node.objects.delete, h.bucket, b"a/1"))
    await draft.preview(0)
    assert draft.record.total.failed == 0


@simulated
async def test_a_preview_says_whether_it_has_seen_every_file(h, monkeypatch):
    monkeypatch.setattr(tasks, "PAGE_KEYS", 1)
    await h.put("a/1", "a/2", "b/2")
    assert not await h.jobs.draft(h.request("copy", "a/", "b/")).preview(0)
    assert (await preview(h, "copy", "a/", "b/")).total.reasons == {"exists": 1}


@simulated
async def test_a_named_file_is_no_prefix_and_need_not_exist_for_a_deletion(h):
    await h.put("a", "ab")
    job = await h.run("delete", Selection.of_keys([b"a", b"missing"]))
    assert (list(await h.files()), job.done.keys) == (["ab"], 1)


@simulated
async def test_a_folder_in_the_bin_cannot_be_copied(h):
    await h.put("a/1")
    await h.run("delete", "a/")
    assert (await preview(h, "copy", "a/", "b/")).total.reasons == {"gone": 1}


# --- replacing and repeating


@simulated
async def test_an_imported_file_with_a_wrong_etag_is_no_copy(h):
    original = await put(h.node, h.bucket, "a", b"whole")
    await put(h.node, h.bucket, "b", b"cut", origin=ImportOrigin(1000, (original.etag, 0)))
    await h.run("move", "a", "b", is_repeat=True)
    assert await h.files() == {"a": "whole", "b": "cut"}


@simulated
async def test_a_complete_move_that_leaves_versions_behind_does_not_count_as_stopped(h):
    await h.put("a/1", "a/1")
    await member_without(h, "GetObjectVersion", "home/*")
    await h.run("move", "a/", "b/", by="ann")
    assert await h.keys() == ["a/1", "b/1"]
    assert not h.jobs.draft(h.request("move", "b/", "a/")).notes.may_repeat


@simulated
async def test_a_later_write_is_no_conflict_if_no_content_is_lost(h):
    await h.put("a/0", "a/deleted", "a/equal", "b/deleted")
    await h.node.objects.delete(h.bucket, b"b/deleted")
    job, go_on = await h.paused("copy", "a/", "b/", replace=True)
    await h.put("a/deleted")
    await put(h.node, h.bucket, "b/equal", b"a/equal")
    go_on.set()
    assert problems(await h.ended(job)) == {}


@pytest.mark.parametrize("kind", ["move", "copy"])
@simulated
async def test_a_repeated_request_takes_only_equal_files_for_its_own(h, kind):
    await h.put("a/equal", "a/missing", "a/other", "b/other")
    await put(h.node, h.bucket, "b/equal", b"a/equal")
    await asyncio.sleep(1)
    assert (await preview(h, kind, "a/", "b/")).total.failed == 2
    job = await h.run(kind, "a/", "b/", is_repeat=True, skip=True)
    assert (job.total.failed, problems(job)) == (1, {"a/other": "exists"})
    assert (await h.files())["b/other"] == "b/other"
    assert problems(await h.run(kind, "gone", "b/other", is_repeat=True, skip=True)) == {
        "gone": "gone"
    }


@simulated
async def test_a_first_attempt_takes_no_equal_file_for_its_own(h):
    await h.put("a/1", "a/2")
    job, go_on = await h.paused("move", "a/", "b/")
    await put(h.node, h.bucket, "b/2", b"a/2")
    go_on.set()
    assert problems(await h.ended(job)) == {"a/2": "exists"}


@pytest.mark.parametrize("seconds", [0, 1])
@simulated
async def test_a_repeated_step_recognizes_only_the_copies_made_since_the_start(
    h, seconds, monkeypatch
):
    await h.put("a/copied", "a/older")
    await put(h.node, h.bucket, "b/older", b"a/older")
    await asyncio.sleep(1)
    job, go_on = await h.paused("copy", "a/", "b/", after=0)
    task = h.jobs.run_of(job).task
    with monkeypatch.context() as patch:
        patch.setattr(h.clock, "now_us", lambda: (job.created_ms + seconds * 1000) * 1000)
        await put(h.node, h.bucket, "b/copied", b"a/copied")
    await asyncio.sleep(2)
    go_on.set()
    entries = [tasks.Entry(b"a/copied", 8), tasks.Entry(b"a/older", 7)]
    copied, older = await task.act(entries, is_retry=True)
    assert (copied, older.reason) == (None, "exists")


@simulated
async def test_a_copy_that_a_hung_disk_stores_late_is_recognized(h):
    async def hang():
        around_next(files, "copy", before=partial(put, h.node, h.bucket, "b/1", b"a/1"))
        raise DiskUnavailable

    await h.put("a/1")
    job, go_on = await h.paused("copy", "a/", "b/", after=0)
    files = h.jobs.run_of(job).task.files
    around_next(files, "copy", before=hang)
    go_on.set()
    assert problems(await h.ended(job)) == {}


@simulated
async def test_a_repeated_step_does_not_bring_a_deleted_copy_back(h):
    async def delete_copies():
        for key in (b"b/1", b"b/2"):
            await h.node.objects.delete(h.bucket, key)

    await h.put("a/1", "a/2")
    job = await h.start("copy", "a/", "b/")
    task = h.jobs.run_of(job).task
    around_next(task.files, "copy", before=raising(DiskUnavailable))
    around_next(task, "act", after=delete_copies)
    await h.ended(job)
    assert len([key for key in await h.files() if key.startswith("b/")]) == 1


@pytest.mark.parametrize("keys", [[b"a/"], [b"1", b"2"]], ids=["a folder", "named files"])
@simulated
async def test_a_resumed_move_leaves_later_files_with_the_old_names(h, keys):
    await h.put("1", "2", "a/1", "a/2")
    chosen = Selection.of_keys(keys, b"to/")
    await h.paused("move", chosen)
    async with after_power_cut(h) as restarted:
        await restarted.jobs.dismiss(await restarted.run("move", chosen, skip=True))
        await restarted.put("2", "a/later")
        await restarted.give("later", "a/")
        before = await restarted.files()
        await resume(restarted)
        assert await restarted.files() == before
        assert restarted.grants("later") == {"a/": "read"}


@pytest.mark.parametrize("kind", ["move", "copy"])
@simulated
async def test_a_resumed_job_continues_without_a_new_check(h, kind):
    await h.put("a/1", "a/2")
    await h.give("ann", "a/")
    await h.paused(kind, "a/", "b/")
    async with after_power_cut(h) as restarted:
        job = await resume(restarted)
        assert (job.stop, problems(job), job.total.files) == (None, {}, 2)
        assert list(restarted.grants("ann")) == ["b/" if kind == "move" else "a/"]


@simulated
async def test_a_resumed_move_does_not_miss_the_named_files_that_it_has_moved(h):
    await h.put("1", "2")
    await h.paused("move", Selection.of_keys([b"1", b"2"], b"to/"))
    async with after_power_cut(h) as restarted:
        job = await resume(restarted)
        assert (job.stop, problems(job), await restarted.keys()) == (None, {}, ["to/1", "to/2"])


# --- quotas, which a drive checks before it deletes a destination


@pytest.mark.parametrize(
    ("written", "now", "size"),
    [
        (Versioning.OFF, Versioning.OFF, 1),
        (Versioning.OFF, Versioning.ENABLED, 3),
        (Versioning.ENABLED, Versioning.SUSPENDED, 3),
    ],
)
@simulated
async def test_a_replaced_file_frees_space_only_if_its_version_is_removed(h, written, now, size):
    await h.put("a/1")
    await h.store_bucket(replace(BUCKET, versioning=Lww(1, int(written))))
    await put(h.node, h.catalog.bucket_by_id(BUCKET.id), "a/1", b"12")
    await h.store_bucket(replace(BUCKET, versioning=Lww(2, int(now)), quotas=Lww(1, [3, None])))
    record = await preview(h, "copy", "a/", "a/", to=BUCKET, replace=True)
    assert (record.cost, record.stop) == (Cost(size=size), "quota" if size > 1 else None)


@simulated
async def test_a_rename_that_leaves_the_versions_behind_needs_space_but_adds_no_object(h):
    await h.put("a/", "a/", "a/1", "a/1", "a/deleted")
    await h.node.objects.delete(h.bucket, b"a/deleted")
    await member_without(h, "GetObjectVersion", "home/*")
    await h.store_bucket(replace(NAMED, quotas=Lww(1, [100, 100])))
    record = await preview(h, "move", "a/", "b/", by="ann")
    assert record.cost == Cost(size=3, objects=0, without_history=2)


@simulated
async def test_an_empty_file_counts_against_the_number_of_objects(h):
    h.bucket = BUCKET
    await h.put("a/")
    await h.store_bucket(replace(VERSIONED, quotas=Lww(1, [None, 0])))
    assert (await preview(h, "move", "a/", "b/", to=VERSIONED)).stop == "quota"


@pytest.mark.parametrize(
    ("kind", "source", "is_own_source", "stop"),
    [
        ("move", BUCKET, True, None),
        ("copy", BUCKET, True, "quota"),
        ("move", VERSIONED, True, "quota"),
        ("move", BUCKET, False, "quota"),
    ],
)
@simulated
async def test_a_full_account_allows_only_a_move_that_frees_its_space(
    h, kind, source, is_own_source, stop
):
    h.bucket = source
    target = VERSIONED if source is BUCKET else BUCKET
    await h.put("a/1")
    account = await h.accounts.create("ann", quota=1)
    created_by_ann = LwwMap().set(CREATOR, account.id, 1)
    await h.store_bucket(replace(target, documents=created_by_ann))
    if is_own_source:
        await h.store_bucket(replace(source, documents=created_by_ann))
    assert (await preview(h, kind, "a/", "b/", to=target)).stop == stop
