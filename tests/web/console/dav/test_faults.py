"""A drive whose jobs are slow or stopped, whose listing fails, or whose disk is full or damaged."""

import http.client
import itertools
import random
from contextlib import closing, contextmanager

import pytest

from tests.durability.small_disk import fill_up, small_disk
from tests.release.nodes import TreeNode
from tests.support.process import NodeProcess
from tests.support.waiting import until
from tests.web.console.dav.client import FINDER, Space, basic, digest
from tests.web.console.visitor import new_member

FAULTS = """
import asyncio, os
from garage_lite.core.errors import DiskNotResponding
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.workers.folders import run, tasks
from garage_lite.web.console.dav import jobs, propfind

jobs.WAIT_SECONDS, run.RETRY_SECONDS, run.RETRY_SECONDS_MAX = 1, 0.05, 0.05
tasks.Task.width, propfind.LIST_KEYS_MAX, propfind._PAGE_ENTRIES_MIN = 1, 3, 3
act, objects = tasks.Transfer.act, Listing.objects

def check(key):
    if b"/z" in key and os.path.exists({switch!r}):
        raise DiskNotResponding

tasks.Transfer.act = lambda self, all, **more: check(all[0].key) or act(self, all, **more)
Listing.objects = lambda *all, **more: check(more.get("after", b"")) or objects(*all, **more)

settle, active = run.Run._settle, jobs.Jobs.active

async def settle_when_joined(self):
    while os.path.exists({ending!r}):
        await asyncio.sleep(0.01)
    await settle(self)

def join(self, asked):
    record = active(self, asked)
    if record is not None and os.path.exists({ending!r}):
        os.unlink({ending!r})
    return record

run.Run._settle, jobs.Jobs.active = settle_when_joined, join
"""


@pytest.fixture(scope="module", name="node")
def faulty_node(tmp_path_factory):
    """Its pages have three entries, and a request waits one second for a job."""
    found = TreeNode(tmp_path_factory.mktemp("node"), copies=1)
    found.preamble = FAULTS.format(
        switch=str(found.directory / "hung"), ending=str(found.directory / "ending")
    )
    with found.running():
        yield found


@contextmanager
def hung(node):
    """Make jobs and listings fail when they reach a name that begins with z."""
    (node.directory / "hung").touch()
    try:
        yield
    finally:
        (node.directory / "hung").unlink()


def delay_the_end(node):
    """Keep the next job active after its last file, until a repeated request joins it."""
    (node.directory / "ending").touch()


def repeated(dav, *arguments, **headers):
    return until(lambda: (status := dav.status(*arguments, **headers)) != 423 and status)


def test_each_entry_is_on_exactly_one_page(space):
    files = ["a 1", "a 2", "a 3", "a.b", *(f"a/b/c/{n}" for n in range(5)), "a/d", "e"]
    space.store("a", *files)
    assert space.dav.names() == [*files[:4], "a/", "e"]
    assert space.dav.names("", "infinity") == sorted([*files, "a/", "a/b/", "a/b/c/"])


@pytest.mark.parametrize("depth", ["1", "infinity"])
def test_a_listing_that_fails_is_never_shortened(space, depth):
    space.store(*(f"{folder}/z{n}" for folder in ("short", "long") for n in range(5)))
    space.store(*(f"long/{n}{'%' * 900}" for n in range(30)))
    with hung(space.node):
        assert space.dav.status("PROPFIND", "short", Depth=depth) == 503
        assert space.drive(FINDER).status("PROPFIND", "short", Depth=depth) == 423
        with pytest.raises((http.client.IncompleteRead, ConnectionResetError)):
            space.dav.call("PROPFIND", "long", Depth=depth)
    assert len(space.dav.names("long", depth)) == 35


@pytest.mark.parametrize("event", ["nothing", "restart", "cancel", "end"])
def test_a_repeated_move_never_deletes_what_has_moved(without_bin, event):
    space, node, person = without_bin, without_bin.node, new_member(without_bin.node, event)
    node.asked("AllowBucketAccount", {"name": event, "bucketId": space.id, "access": "write"})
    dav = space.drive(FINDER, person.ask("POST", "/v2/CreateKey", {"name": "mac"}))
    space.store("old/a", "old/z")
    with hung(node):
        assert dav.status("MOVE", "old", to="new") == 423
        until(lambda: space.keys() == ["new/a", "old/z"])
        if event == "restart":
            node.kill()
            node.start()
        if event == "nothing":
            assert dav.status("MOVE", "old", to="new") == dav.status("DELETE", "old") == 423
            assert space.dav.status("MOVE", "old", to="new") == 423
        (job,) = person.ask("GET", "/api/jobs")
        assert (job["owner"], job["isOwn"], job["state"]) == (event, True, "running")
        if event == "cancel":
            person.ask("POST", f"/api/jobs/{job['id']}/cancel", {})
            assert person.ended(job)["state"] == "canceled"
            person.ask("DELETE", f"/api/jobs/{job['id']}")
            space.store("new/.DS_Store")
    if event == "end":
        assert person.ended(job)["state"] == "finished"
    assert repeated(dav, "MOVE", "old", to="new") == 204
    assert space.keys() == ["new/.DS_Store"] * (event == "cancel") + ["new/a", "new/z"]
    assert dav.status("MOVE", "old", to="new") == 404


@pytest.mark.parametrize("is_answered", [False, True])
def test_a_move_that_is_repeated_after_other_writes_merges(without_bin, is_answered):
    space, dav = without_bin, without_bin.dav
    space.store("old/a", "old/z")
    if is_answered:
        dav.ok("MOVE", "old", to="new")
    else:
        with hung(space.node), dav.connect() as connection:
            headers = {"Authorization": basic(*dav.login), "Destination": dav.url("new")}
            connection.request("MOVE", dav.url("old"), None, headers)
            until(lambda: space.keys() == ["new/a", "old/z"])
        until(lambda: space.keys() == ["new/a", "new/z"])
    for key in ("old/a", "old/b"):
        space.s3("put_object", Key=key, Body=b"later")
    assert repeated(dav, "MOVE", "old", to="new") == 412
    assert dav.ok("GET", "new/a").body == b"old/a" and len(space.keys()) == 4
    dav.ok("DELETE", "old/a")
    assert repeated(dav, "MOVE", "old", to="new") == 204
    assert space.keys() == ["new/a", "new/b", "new/z"]


@pytest.mark.parametrize(
    ("added", "status", "keys"),
    [("old/b", 204, ["new/a", "new/b"]), ("old/a", 412, ["new/a", "old/a"])],
)
def test_a_move_that_joins_a_job_covers_the_files_that_the_job_has_passed(
    without_bin, added, status, keys
):
    space, dav = without_bin, without_bin.dav
    space.store("old/a")
    delay_the_end(space.node)
    assert dav.status("MOVE", "old", to="new") == 423
    until(lambda: space.keys() == ["new/a"])
    space.s3("put_object", Key=added, Body=b"later")
    assert repeated(dav, "MOVE", "old", to="new") == status
    assert space.keys() == keys and dav.ok("GET", "new/a").body == b"old/a"


@pytest.mark.parametrize("is_written_again", [False, True])
def test_a_move_that_joins_the_job_of_a_file_is_refused_for_a_later_file(space, is_written_again):
    space.store("old.jpg")
    name = f"sharer-{space.name}"
    person = new_member(space.node, name)
    space.node.asked("AllowBucketAccount", {"name": name, "bucketId": space.id, "access": "write"})
    # A file with a link is moved by a job.
    person.ask("POST", f"/api/objects/{space.id}/links", {"seconds": 900}, key="old.jpg")
    delay_the_end(space.node)
    assert space.dav.status("MOVE", "old.jpg", to="new.jpg") == 423
    until(lambda: space.keys() == ["new.jpg"])
    if is_written_again:
        space.s3("put_object", Key="old.jpg", Body=b"later")
    status = repeated(space.dav, "MOVE", "old.jpg", to="new.jpg")
    assert status == (412 if is_written_again else 204)
    assert space.keys() == (["new.jpg", "old.jpg"] if is_written_again else ["new.jpg"])
    assert space.dav.ok("GET", "new.jpg").body == b"old.jpg"


def test_a_repeated_copy_keeps_what_was_added_to_its_result(without_bin):
    space, dav = without_bin, without_bin.dav
    space.store("old/a", "old/z")
    with hung(space.node):
        assert dav.status("COPY", "old", to="new") == 423
    until(lambda: "new/z" in set(space.keys()))
    space.store("new/b")
    assert repeated(dav, "COPY", "old", to="new") == 204
    assert dav.names("new") == ["new/a", "new/b", "new/z"]


@pytest.mark.parametrize("key", ["in//1", "in/sub//1", "in/../1", "in/"])
def test_a_folder_that_only_looks_empty_stays(without_bin, key):
    space, dav = without_bin, without_bin.dav
    space.store("file", key, "other/file")
    assert dav.status("DELETE", "in") == 403
    for method, source in itertools.product(("MOVE", "COPY"), ("file", "other")):
        assert dav.status(method, source, to="in") == dav.status(method, "file", to="other") == 403
    assert space.keys() == ["file", key, "other/file"]


def test_a_folder_replaces_another_only_if_all_of_it_can_move(without_bin):
    space, long = without_bin, "a/" + "x" * 1020
    space.store("a/file", long, "longer/other")
    assert space.dav.status("MOVE", "a", to="longer", Overwrite="F") == 412
    assert space.dav.status("MOVE", "a", to="longer") == 414
    assert len(space.keys()) == 3
    space.dav.ok("DELETE", long)
    assert repeated(space.dav, "MOVE", "a", to="longer") in (201, 204)
    assert space.keys() == ["longer/file"]


@pytest.mark.parametrize("days", [-400, 400])
def test_a_step_of_the_clock_ends_no_login_and_no_lock(tmp_path, days):
    node = TreeNode(tmp_path, copies=1)
    node.preamble = (
        "import os, time; real = time.time_ns; time.time_ns = lambda:"
        f" real() + os.path.exists('{tmp_path}/stepped') * {days} * 86400 * 10**9"
    )
    with node.running(stop=False), closing(Space(node)) as space:
        dav, url = space.dav, space.dav.url("in/file")
        dav.ok("MKCOL", "in")
        token, before = dav.lock("in/file"), dav.send("PUT", url).headers
        (tmp_path / "stepped").touch()
        assert dav.status("PUT", "in/file") == 423
        login = digest(*dav.login, before["WWW-Authenticate"], "PUT", url)
        reply = dav.send("PUT", url, b"saved", Authorization=login, If=f"({token})")
        assert reply.status == 204 and reply.headers["Date"][:16] != before["Date"][:16]
        dav.ok("MOVE", "in", to="out", If=f"({token})")
        assert dav.ok("GET", "out/file").body == b"saved"
        assert dav.status("DELETE", "out") == 204 and dav.names() == []


def test_a_full_disk_is_named_and_deleting_works(tmp_path):
    with (
        small_disk(tmp_path / "data", 64) as disk,
        NodeProcess(tmp_path).running(stop=False) as node,
        closing(Space(node, versions=False)) as space,
    ):
        space.store("in/file")
        fill_up(disk / "filler")
        dav = space.drive(FINDER)
        assert dav.status("PUT", "in/file", random.randbytes(3_000_000)) == 507
        assert dav.ok("GET", "in/file").body == b"in/file"
        assert dav.status("DELETE", "in") == 204 and space.keys() == []


def test_a_damaged_file_is_neither_missing_nor_short(tmp_path):
    with NodeProcess(tmp_path).running(stop=False) as node, closing(Space(node)) as space:
        dav, content = space.drive(FINDER), random.randbytes(6 << 20)
        dav.ok("PUT", "file", content)
        node.stop()
        for path in filter(lambda each: each.is_file(), (tmp_path / "data").rglob("*")):
            path.write_bytes(path.read_bytes().replace(content[-100:], bytes(100)))
        node.start()
        assert dav.status("GET", "file", Range="bytes=-10") == 423
        with pytest.raises((http.client.IncompleteRead, ConnectionResetError)):
            dav.call("GET", "file")
