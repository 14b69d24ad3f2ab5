"""The current code uses a release's file index, drive's key and import (see household.py)."""

from contextlib import closing

import pytest

from tests.clients.conftest import Site, boto_client
from tests.release.archives import releases_with, unpack
from tests.release.dataset import noise
from tests.release.household import SCANNED_AT, SCANS, SPACE, running_reader, write_scans
from tests.release.nodes import TreeNode
from tests.release.stored_data import taking_turns
from tests.support.process import Key
from tests.support.waiting import until
from tests.web.console.dav.client import EXPLORER, FINDER, Dav
from tests.web.console.visitor import Visitor

pytestmark = pytest.mark.tier("slow")

WITHOUT_INDEX_BUILDS = """
import asyncio
from garage_lite.core.disk.file_index import FileIndexes
assert FileIndexes.build_step
FileIndexes.build_step = lambda *_: asyncio.Event().wait()
"""


@pytest.fixture(params=releases_with("household"))
def manifest(request, tmp_path):
    return unpack(request.param, "household", tmp_path)


@pytest.fixture
def node(manifest, tmp_path):
    """The stopped node. All copies of it look for their folder's reader at the same address."""
    node = TreeNode(tmp_path / "node", copies=1)
    with taking_turns("household"):
        yield node
        node.kill()


def test_the_stored_index_answers_and_follows_new_writes(node, manifest):
    node.preamble = WITHOUT_INDEX_BUILDS
    node.start()
    member, route = Visitor(node), f"/api/objects/{manifest['spaceId']}"
    assert member.log_in(**manifest["account"]).status == 303

    def usage(folder):
        """The old bytes include the deleted ones."""
        found = member.ask("GET", f"{route}/size", folder=folder)
        assert found["isWhole"], "the answer is not from the index"
        return [found[name] for name in ("files", "size", "oldBytes", "deletedBytes")]

    def letters(screen, **query):
        entries = member.ask("GET", f"{route}/{screen}", folder="Letters/", **query)["entries"]
        return [each["key"].partition("Letters/")[2] for each in entries]

    assert usage("") == [5, 9239, 800, 700]
    assert usage("Letters/Old/") == [1, 4000, 0, 0]
    assert letters("sorted", sort="size") == ["Old/", "tax.txt", "bank.txt", "été.txt"]
    newest_first = letters("sorted", sort="modified", descending=1)
    assert newest_first == ["Old/", "été.txt", "tax.txt", "bank.txt"]
    assert sorted(letters("sorted", search="bank")) == ["Old/bank.txt", "bank.txt"]
    assert letters("bin") == ["draft.txt"]

    member.ask("PUT", f"{route}/content", bytes(6000), key="Letters/bank.txt")
    member.ask("POST", f"{route}/delete", {"keys": ["Letters/tax.txt"]})
    assert usage("Letters/") == [3, 15_000, 1030, 730]
    assert letters("sorted", sort="size") == ["Old/", "été.txt", "bank.txt"]
    assert sorted(letters("bin")) == ["draft.txt", "tax.txt"]


def test_the_drives_key_logs_in_with_basic_and_digest_and_keeps_its_limits(node, manifest):
    node.start()
    key = manifest["driveKey"]
    for agent in (FINDER, EXPLORER):
        drive = Dav(node, key, f"{SPACE}/Letters/", agent)
        assert drive.names() == ["Old/", "bank.txt", "tax.txt", "été.txt"]
        assert drive.ok("GET", "été.txt").body == noise("Letters/été.txt", 5000)
        assert "01 Jan 2023" in drive.properties()["été.txt"]["getlastmodified"]
        drive.ok("PUT", "tax.txt", agent.encode())
        assert drive.ok("GET", "tax.txt").body == agent.encode()
    assert Dav(node, key).status("PUT", "files/other", b"x") in (403, 404)
    assert Dav(node, key | {"secretAccessKey": "wrong"}).status("GET", f"{SPACE}/list.txt") == 401


def ended_import(node, manifest):
    until(lambda: node.asked("ListImports")[0]["state"] != "running", log=node.log_tail)
    (job,) = node.asked("ListImports")
    assert job["id"] == manifest["import"]
    return job


def check_scans(node, manifest):
    """Each file has its content and date, and exactly one version."""
    key = Key(*manifest["credentials"]["keys"]["owner"])
    with closing(boto_client(Site(node.endpoint, key))) as s3:
        versions = s3.list_object_versions(Bucket="files")["Versions"]
        assert [each["Key"] for each in versions] == sorted(SCANS)
        for name, content in SCANS.items():
            found = s3.get_object(Bucket="files", Key=name)
            assert found["Body"].read() == content
            assert float(found["Metadata"]["mtime"]) == SCANNED_AT


def test_the_import_resumes_by_itself_if_its_reader_still_runs(node, manifest, tmp_path):
    with running_reader(write_scans(tmp_path / "scans")):
        node.start()
        assert ended_import(node, manifest)["complete"]
    check_scans(node, manifest)


def test_after_a_reboot_the_repeated_command_imports_the_rest(node, manifest, tmp_path):
    node.start()
    job = ended_import(node, manifest)
    assert job["retryable"] and "Start the import again" in job["error"]
    said = node.cli("import", str(write_scans(tmp_path / "scans")), "--bucket", "files")
    assert "complete: 7 objects copied" in said
    check_scans(node, manifest)
