"""The current code takes over a release's mass-change alert and unfinished saves (see drive.py)."""

from contextlib import closing
from datetime import datetime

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


@pytest.fixture(scope="module", params=releases_with("drive"))
def unpacked(request, tmp_path_factory):
    directory = tmp_path_factory.mktemp("drive")
    return directory, unpack(request.param, "drive", directory)


@pytest.fixture
def manifest(unpacked):
    return unpacked[1]


@pytest.fixture(scope="module")
def node(unpacked):
    """The tests share this node, and each changes only its own folder."""
    with TreeNode(unpacked[0] / "node", copies=1) as node:
        node.start()
        yield node


@pytest.fixture
def s3(node, manifest):
    key = Key(*manifest["credentials"]["keys"]["owner"])
    with closing(boto_client(Site(node.endpoint, key))) as client:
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


@pytest.mark.parametrize("folder", SAVES)
def test_a_save_is_finished_and_the_document_keeps_its_history(node, manifest, s3, folder):
    oldest, saved, new = drafts(folder)
    stored, moves = {
        "first rename": (
            {DOCUMENT: saved, BACKUP: saved, UPLOAD: new},
            [(DOCUMENT, BACKUP), (UPLOAD, DOCUMENT)],
        ),
        "between renames": ({BACKUP: saved, UPLOAD: new}, [(UPLOAD, DOCUMENT)]),
        "both renames": ({BACKUP: saved, DOCUMENT: new}, []),
    }[folder]
    assert files(s3, folder) == {f"{folder}/{name}": content for name, content in stored.items()}

    drive = Dav(node, manifest["savingKey"], f"{BUCKET}/{folder}/")
    for source, target in moves:
        drive.ok("MOVE", source, to=target)
    drive.ok("DELETE", BACKUP)
    assert files(s3, folder) == {f"{folder}/{DOCUMENT}": new}
    allowed = [[oldest, saved, new]]
    if folder == "first rename":  # The copy under the backup name may return as a further version.
        allowed.append([oldest, saved, saved, new])
    assert histories(s3, folder) in [{DOCUMENT: history} for history in allowed]
