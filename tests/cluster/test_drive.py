"""A drive on the nodes of a cluster: without a quorum, in another mode, and during an upgrade."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from threading import Barrier

import pytest

from tests.cluster.processes import ProcessCluster, start_together
from tests.release.nodes import ROOT, TreeNode
from tests.release.released_code import released_tree  # noqa: F401 - a fixture
from tests.support.waiting import until
from tests.web.console.dav.client import FINDER, SLOW_RENAMES, Space
from tests.web.console.dav.habits import AGENTS, DATE, explorer, finder, office, replay
from tests.web.console.visitor import boto_for

SLOW_DISK = """
import time
from garage_lite.core.disk.fs.files import JournalFile
write_at = JournalFile.write_at
JournalFile.write_at = lambda *arguments: time.sleep(0.3) or write_at(*arguments)
"""


@contextmanager
def three_nodes(tmp_path_factory, settings="", others_tree=ROOT, slow_disk=None):
    cluster = ProcessCluster([TreeNode(tmp_path_factory.mktemp("node")) for _ in range(3)])
    if slow_disk is not None:
        cluster.nodes[0].preamble = SLOW_RENAMES
        cluster.nodes[slow_disk].preamble += SLOW_DISK
    for node in cluster.nodes:
        node.extra_settings = settings
        node.configure()
        if node is not cluster.nodes[0]:
            node.tree = others_tree
    try:
        cluster.start()
        with closing(Space(cluster.nodes[0])) as space:
            yield cluster.nodes, space
    finally:
        cluster.stop()


def test_every_node_serves_the_drive_with_its_own_locks(tmp_path_factory):
    with three_nodes(tmp_path_factory) as (nodes, space):
        key = space.new_key("read", "write")
        drives = first, second, third = [space.drive(key=key, node=each) for each in nodes]
        third.ok("MKCOL", "old")
        first.lock("old/file")
        second.ok("PUT", "old/file", b"content")
        third.ok("MOVE", "old", to="new")
        assert first.names("", "infinity") == ["new/", "new/file"]
        etag = first.ok("HEAD", "new/file").headers["ETag"]
        with ThreadPoolExecutor(3) as pool:
            found = pool.map(lambda dav: dav.status("PUT", "new/file", b"x", If_Match=etag), drives)
            assert list(found).count(204) == 1
        nodes[2].kill()
        second.ok("MOVE", "new", to="last")
        assert space.history("last/file") == [b"", b"content", b"x"]


def test_the_quorum_is_lost_before_each_request_of_each_save(tmp_path_factory):
    """All saves share one outage. Each has come to another request when it begins."""
    with three_nodes(tmp_path_factory) as ((first, *others), space):
        cases = [
            (h, n) for h, steps in ((explorer, 7), (finder, 11), (office, 11)) for n in range(steps)
        ]
        barrier = Barrier(len(cases) + 1, timeout=180)

        def save(habit, number):
            dav, numbers = space.drive(AGENTS[habit]), iter(range(100))
            dav.ok("MKCOL", folder := f"{habit.__name__}-{number}/")
            dav.top += folder
            dav.ok("PUT", "doc", b"old")

            def before(arguments, headers):
                if next(numbers) == number:
                    barrier.wait(), barrier.wait()
                    status = dav.status(*arguments, **headers)
                    barrier.wait(), barrier.wait()
                    assert status == (423 if habit is finder else 503), arguments

            replay(dav, habit, "doc", b"saved", before)
            return space.history(f"{folder}doc")

        with ThreadPoolExecutor(len(cases)) as pool:
            saves = [pool.submit(save, *each) for each in cases]
            barrier.wait()
            for node in others:
                node.kill()
            barrier.wait(), barrier.wait()
            until(lambda: space.drive(FINDER).status("OPTIONS") == 423)  # The lease has ended too.
            assert space.drive(FINDER).status("PROPFIND", "finder-0/doc") == 423
            start_together(others)
            until(lambda: first.connections() == 2 and space.dav.status("PUT", "probe") < 300)
            barrier.wait()
            assert [each.result() for each in saves] == [[b"old", b"saved"]] * len(cases)


@pytest.mark.parametrize("slow_disk", [0, 1])
def test_a_save_fits_while_a_replica_has_the_file_under_both_names(tmp_path_factory, slow_disk):
    saves = [bytes([number]) * 10_000 for number in range(4)]
    with three_nodes(tmp_path_factory, slow_disk=slow_disk) as (nodes, space):
        space.dav.ok("PUT", "a.txt", saves[0])
        for count, content in enumerate(saves[1:], 2):
            nodes[0].asked(f"UpdateBucket?id={space.id}", {"quotas": {"maxSize": count * 10_000}})
            space.dav.ok("MOVE", "a.txt", to="a.txt~")
            space.dav.ok("PUT", "a.txt", content)
            space.dav.ok("DELETE", "a.txt~")
        assert space.dav.status("PUT", "more", b"x") == 507
        assert space.history("a.txt") == saves


def test_an_upload_fits_while_another_node_renames_a_file(tmp_path_factory):
    with three_nodes(tmp_path_factory, slow_disk=2) as (nodes, space), ThreadPoolExecutor() as pool:
        other = space.drive(node=nodes[1])
        nodes[1].asked(f"UpdateBucket?id={space.id}", {"quotas": {"maxSize": 20_000}})
        space.dav.ok("PUT", "a.txt", bytes(10_000))
        move = pool.submit(space.dav.ok, "MOVE", "a.txt", to="b.txt")
        until(lambda: "under both names" in nodes[0].log.read_text())
        assert other.status("PUT", "c.txt", bytes(10_000)) == 201
        move.result()
        started = time.monotonic()
        assert [other.status("PUT", "more", b"x") for _ in range(10)] == [507] * 10
        assert time.monotonic() - started < 25  # Only the first refusal takes five seconds.
        assert space.keys() == ["b.txt", "c.txt"]


def test_without_conditional_writes_a_move_is_refused_whole(tmp_path_factory):
    with three_nodes(tmp_path_factory, 'consistency_mode = "degraded"\n') as (_, space):
        dav = space.drive(FINDER)
        replay(dav, finder, "doc", b"saved")
        dav.ok("PUT", "doc", b"by Joplin", If_None_Match="JoplinIgnore-123")
        assert dav.status("MOVE", "doc", to="new") == dav.status("PUT", "doc", If_Match="*") == 403
        assert space.keys() == ["._doc", "doc"] and dav.ok("GET", "doc").body == b"by Joplin"


def test_the_previous_release_stores_what_a_drive_writes(tmp_path_factory, released_tree):  # noqa: F811
    with three_nodes(tmp_path_factory, others_tree=released_tree) as (nodes, space):
        dav = space.drive(AGENTS[explorer])
        dav.ok("MKCOL", "old")
        replay(dav, explorer, "old/doc", b"saved")
        dav.ok("MOVE", "old", to="new")
        assert dav.properties("new")["new/doc"]["getlastmodified"] == DATE
        with closing(boto_for(nodes[1], space.key)) as older:
            assert older.get_object(Bucket=space.name, Key="new/doc")["Body"].read() == b"saved"
