"""The current code continues the work during which a release was killed (see unfinished.py)."""

import contextlib
import hashlib
import os
import shutil
from types import SimpleNamespace

import pytest

from tests.release.answers import parse_xml, send
from tests.release.archives import releases_with, unpack
from tests.release.nodes import TreeNode, damage_found
from tests.release.stored_data import taking_turns
from tests.release.unfinished import (
    NEW_DISK,
    NEW_FOLDER,
    OLD_DISK,
    OLD_FOLDER,
    disk_job,
    remote_node,
    use_disks,
)
from tests.services.backup.machine import command
from tests.support.waiting import until
from tests.web.console.visitor import Visitor

pytestmark = pytest.mark.tier("slow")


@pytest.fixture(scope="module", params=releases_with("unfinished"))
def home(request, tmp_path_factory):
    """The running node and its S3 server. The tests share them, and work in any order."""
    directory = tmp_path_factory.mktemp("unfinished")
    manifest = unpack(request.param, "unfinished", directory)
    node = TreeNode(directory / "node", copies=1)
    use_disks(node, OLD_DISK, NEW_DISK)
    remote = remote_node(directory / "remote", manifest["remote"]["port"])
    with taking_turns("unfinished"), contextlib.ExitStack() as stack:
        for each in (remote, node):
            stack.callback(each.kill)
            each.start()
        route = f"/api/objects/{manifest['bucketIds']['photos']}"
        yield SimpleNamespace(node=node, remote=remote, manifest=manifest, route=route)


def sha256(content):
    return hashlib.sha256(content).hexdigest()


def versions(node, credentials, bucket):
    """Return the hashes of the versions of each file, from the newest on."""

    def get(key, **query):
        reply = send(node, credentials, {"api": "s3", "path": f"/{bucket}/{key}", "query": query})
        assert reply.status == 200, (key, reply)
        return reply.body

    (listing,), found = parse_xml(get("", versions=""))["ListVersionsResult"], {}
    for version in listing.get("Version", ()):
        (key,), (id_,) = version["Key"], version["VersionId"]
        found.setdefault(key, []).append(sha256(get(key, versionId=id_)))
    return found


def moved(key):
    return key.replace(OLD_FOLDER, NEW_FOLDER)


def after_the_move(home):
    """Wait for the end of the folder job. Return it, and the console of the person who asked."""
    visitor = Visitor(home.node)
    assert visitor.log_in(**home.manifest["account"]).status == 303
    return visitor.ended(visitor.ask("GET", f"/api/jobs/{home.manifest['folderJob']}")), visitor


def check_files(home):
    for bucket, files in home.manifest["files"].items():
        expected = {moved(key): hashes for key, hashes in files.items()}
        assert versions(home.node, home.manifest["credentials"], bucket) == expected


def test_the_folder_job_moves_the_rest_with_every_version(home):
    job, visitor = after_the_move(home)
    count = sum(key.startswith(OLD_FOLDER) for key in home.manifest["files"]["photos"])
    assert (job["state"], job["files"], job["failed"]) == ("finished", count, 0)
    assert visitor.ask("GET", home.route)["folders"] == ["Album/", NEW_FOLDER]
    check_files(home)


def test_thumbnails_are_listed_and_served(home):
    """One file with a thumbnail was moved by the release, and another one by this code."""
    _, visitor = after_the_move(home)
    assert len(home.manifest["thumbnails"]) >= 4
    for stored in home.manifest["thumbnails"]:
        key = moved(stored["key"])
        (entry,) = visitor.ask("GET", home.route, prefix=key)["objects"]
        shown = entry["thumbnail"]
        assert (shown["width"], shown["height"]) == (stored["width"], stored["height"])
        image = visitor.call("GET", f"{home.route}/thumbnail", key=key, id=shown["id"])
        assert (image.status, sha256(image.body)) == (200, stored["sha256"])


def test_the_mirror_catches_up_by_itself(home):
    """The copy lacks one file, and has one that was deleted."""

    def mirror():
        (shown,) = home.node.asked("ListMirrors")["mirrors"]
        return shown

    until(lambda: mirror()["state"] == "ok" and not mirror()["isBehind"], log=home.node.log_tail)
    copy = versions(home.remote, home.manifest["remote"]["credentials"], "files")
    assert copy == home.manifest["files"]["files"]


def test_the_backup_is_still_paused_and_resumes(home, tmp_path):
    node, manifest, stored = home.node, home.manifest, home.manifest["backup"]

    def backup():
        (shown,) = node.asked("GetBackupStatus")["destinations"]
        return shown

    after_the_move(home)
    assert {name: backup()[name] for name in stored} == stored
    node.cli("backup", "resume")
    until(lambda: backup()["generations"] > stored["generations"], log=node.log_tail)
    assert (backup()["pausedAt"], backup()["lastError"]) == (None, None)
    key, secret = manifest["remote"]["credentials"]["keys"]["owner"]
    env = os.environ | {
        "GARAGE_BACKUP_PASSPHRASE": manifest["passphrase"],
        "BACKUP_ACCESS_KEY_ID": key,
        "BACKUP_SECRET_ACCESS_KEY": secret,
    }
    source = ("--from-backup", stored["destination"])
    command("export", "files", tmp_path, *source, env=env, check=True)
    exported = {path.name: [sha256(path.read_bytes())] for path in tmp_path.glob("[!.]*")}
    assert exported == manifest["files"]["files"]


def test_the_emptying_ends_and_the_old_disk_can_be_unplugged(home):
    node = home.node
    until(lambda: disk_job(node)["state"] == "finished", log=node.log_tail)
    assert (disk_job(node)["unreadableBlocks"], disk_job(node)["lostFileCount"]) == (0, 0)
    after_the_move(home)
    node.cli("disk", "remove", str(node.directory / OLD_DISK))
    node.stop()
    shutil.rmtree(node.directory / OLD_DISK)
    assert damage_found(node) == []
    node.start()
    check_files(home)
