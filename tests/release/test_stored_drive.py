"""The current code takes over a release's mass-change alert and unfinished saves (see drive.py)."""

import time
from contextlib import closing
from datetime import datetime, timedelta

import pytest

from tests.clients.conftest import Site, boto_client
from tests.release.archives import releases_with, unpack
from tests.release.drive import (
    BACKUP,
    BUCKET,
    DELETED,
    DEVICE,
    DOCUMENT,
    PHOTOS,
    REPLACED,
    REPLACEMENT,
    SAVES,
    UPLOAD,
    drafts,
)
from tests.release.nodes import TreeNode
from tests.release.small_cluster import troubles
from tests.support.process import Key
from tests.support.waiting import until
from tests.web.console.dav.client import Dav
from tests.web.console.visitor import Visitor

SHIFTED_CLOCK = """
import time
time_ns = time.time_ns
time.time_ns = lambda: time_ns() + {offset_s} * 10**9
time.time = lambda: time.time_ns() / 1e9
"""
SAVED, NEW = 1, 2
"""Positions in `drafts`."""
UNFINISHED = {
    "first rename": (
        {DOCUMENT: SAVED, BACKUP: SAVED, UPLOAD: NEW},
        [(DOCUMENT, BACKUP), (UPLOAD, DOCUMENT)],
    ),
    "between renames": ({BACKUP: SAVED, UPLOAD: NEW}, [(UPLOAD, DOCUMENT)]),
    "both renames": ({BACKUP: SAVED, DOCUMENT: NEW}, []),
}
"""For each save, the files that it has left, and the renames that it still has to make."""


@pytest.fixture(scope="module", params=releases_with("drive"))
def unpacked(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("drive")
    return directory, unpack(request.param, "drive", directory)


@pytest.fixture
def manifest(unpacked):
    return unpacked[1]


@pytest.fixture(scope="module")
def node(unpacked):
    with TreeNode(unpacked[0] / "node", copies=1) as node:
        node.start()
        yield node


def s3_client(node, manifest):
    key = Key(*manifest["credentials"]["keys"]["owner"])
    return closing(boto_client(Site(node.endpoint, key)))


@pytest.fixture
def s3(node, manifest):
    with s3_client(node, manifest) as client:
        yield client


def files(s3, folder):
    """Return the current files in a folder, by key."""
    listed = s3.list_objects_v2(Bucket=BUCKET, Prefix=f"{folder}/")["Contents"]
    keys = [each["Key"] for each in listed if not each["Key"].endswith("/")]
    return {key: s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() for key in keys}


def histories(s3, folder):
    """Return the contents of the versions in a folder, oldest first, by file name."""
    found = {}
    for each in reversed(s3.list_object_versions(Bucket=BUCKET, Prefix=f"{folder}/")["Versions"]):
        if name := each["Key"].removeprefix(f"{folder}/"):
            reply = s3.get_object(Bucket=BUCKET, Key=each["Key"], VersionId=each["VersionId"])
            found.setdefault(name, []).append(reply["Body"].read())
    return found


def test_the_alert_is_still_open_and_its_change_can_be_undone(node, manifest, s3):
    member = Visitor(node)
    assert member.log_in(**manifest["account"]).status == 303
    (alert,) = member.ask("GET", "/api/mass-changes")
    expected = {
        "bucket": BUCKET,
        "folder": "Photos/",
        "deleted": len(DELETED),
        "replaced": len(REPLACED),
        "accessKeyId": manifest["changingKeyId"],
        "device": DEVICE,
        "until": None,
    }
    assert {name: alert[name] for name in expected} == expected
    times = manifest["began"], alert["firstAt"], alert["lastAt"], manifest["ended"]
    assert sorted(times, key=datetime.fromisoformat) == list(times)
    assert "mass_change" in troubles(node)

    left = {name: content for name, content in PHOTOS.items() if name not in DELETED}
    assert files(s3, "Photos") == left | dict.fromkeys(REPLACED, REPLACEMENT)
    node.cli("bucket", "restore", BUCKET, "--to", alert["before"], "--prefix", "Photos/", "--yes")
    assert files(s3, "Photos") == PHOTOS

    until(lambda: member.ask("GET", "/api/mass-changes") == [])
    until(lambda: "mass_change" not in troubles(node))


def finish_saves(directory, release, *, minutes_later):
    """Send the rest of each save that long after the release was killed. Return their histories."""
    manifest = unpack(release, "drive", directory)
    resumed = datetime.fromisoformat(manifest["ended"]) + timedelta(minutes=minutes_later)
    offset_s = round(resumed.timestamp() - time.time())
    with TreeNode(directory / "node", copies=1) as node:
        node.preamble = SHIFTED_CLOCK.format(offset_s=offset_s)
        node.start()
        for folder, (left, moves) in UNFINISHED.items():
            drive = Dav(node, manifest["savingKey"], f"{BUCKET}/{folder}/")
            for name in (DOCUMENT, BACKUP, UPLOAD):
                reply = drive.call("GET", name)
                if name in left:
                    assert (reply.status, reply.body) == (200, drafts(folder)[left[name]])
                else:
                    assert reply.status == 404
            for source, target in moves:
                drive.ok("MOVE", source, to=target)
            drive.ok("DELETE", BACKUP)

        # S3 refuses a client whose clock differs from the node's.
        node.stop()
        node.preamble = ""
        node.start()
        with s3_client(node, manifest) as s3:
            for folder in SAVES:
                assert files(s3, folder) == {f"{folder}/{DOCUMENT}": drafts(folder)[NEW]}
            return {folder: histories(s3, folder) for folder in SAVES}


@pytest.mark.parametrize("release", releases_with("drive"))
def test_a_save_is_finished_and_the_document_keeps_its_history(tmp_path, release):
    for folder, found in finish_saves(tmp_path, release, minutes_later=5).items():
        oldest, saved, new = drafts(folder)
        allowed = [[oldest, saved, new]]
        if folder == "first rename":  # The safety copy may return as a further version.
            allowed.append([oldest, saved, saved, new])
        assert found in [{DOCUMENT: history} for history in allowed], folder


@pytest.mark.parametrize("release", releases_with("drive"))
def test_a_safety_copy_that_is_deleted_after_two_hours_goes_to_the_bin(tmp_path, release):
    found = finish_saves(tmp_path, release, minutes_later=120)
    for folder in ("between renames", "both renames"):  # The other save renames the document anew.
        oldest, saved, new = drafts(folder)
        assert found[folder] == {DOCUMENT: [oldest, new], BACKUP: [saved]}, folder
