"""The current code knows who renamed and changed a release's files, and continues its interrupted
move and Undo (see histories.py)."""

from contextlib import closing

import pytest

from tests.clients.conftest import Site, boto_client
from tests.release.archives import BACKUP_FOLDER, releases_with, unpack
from tests.release.histories import (
    DELETED,
    LEFT_HISTORY,
    NEW_FOLDER,
    ORIGINALS,
    OVERWRITTEN,
    PHOTOS,
    PRUNED,
    RENAMED,
    REPLACEMENT,
    SCANS,
)
from tests.release.nodes import TreeNode, request
from tests.services.export import folders
from tests.support.process import Key
from tests.support.waiting import until
from tests.web.console.restores import ended
from tests.web.console.visitor import Visitor

pytestmark = pytest.mark.tier("slow")

GOOD = {name: contents[-1] for name, contents in ORIGINALS.items()}
"""The files before the changes."""
UNDER_LAST_NAMES = {RENAMED.get(name, name): contents for name, contents in ORIGINALS.items()}
CHANGED = {
    name: REPLACEMENT if name in OVERWRITTEN else contents[-1]
    for name, contents in UNDER_LAST_NAMES.items()
    if name not in DELETED
}
"""The files after the changes."""
UNDONE = {
    "administrator": {"Docs/rules.txt": GOOD["Docs/rules.txt"]},
    "app": {"Docs/list.txt": GOOD["Docs/list.txt"]},
    "bob": {
        "Docs/budget.txt": GOOD["Docs/budget.txt"],
        "Docs/notes.txt": GOOD["Docs/notes.txt"],
        "Letters/final.txt": GOOD["Docs/draft.txt"],
    },
    "laptop": {
        "Archive/Trip/beach.jpg": GOOD["Trip/beach.jpg"],
        "Docs/plan.txt": GOOD["Docs/plan.txt"],
    },
}
"""What an Undo of each author brings back, under the paths where that author found the files."""


class Home:
    """A node that runs on the archive."""

    def __init__(self, node, manifest):
        self.node, self.manifest, self.ids = node, manifest, manifest["bucketIds"]

    def s3(self, user="owner"):
        key = Key(*self.manifest["credentials"]["keys"][user])
        return closing(boto_client(Site(self.node.endpoint, key)))

    def console(self, name):
        visitor = Visitor(self.node)
        assert visitor.log_in(name, self.manifest["password"]).status == 303
        return visitor

    def files(self, bucket):
        with self.s3() as s3:
            keys = [each["Key"] for each in s3.list_objects_v2(Bucket=bucket).get("Contents", ())]
            return {key: s3.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys}

    def histories(self, bucket):
        """Return the contents of each file's versions, oldest first."""
        found = {}
        with self.s3() as s3:
            for each in reversed(s3.list_object_versions(Bucket=bucket)["Versions"]):
                reply = s3.get_object(Bucket=bucket, Key=each["Key"], VersionId=each["VersionId"])
                found.setdefault(each["Key"], []).append(reply["Body"].read())
        return found

    def restored(self, bucket, job):
        """Return a restore once it has finished."""
        listing = f"ListBucketRestores?bucketId={self.ids[bucket]}"
        return ended(job, lambda: self.node.asked(listing))

    def go_back(self, **options):
        fields = {"bucketId": self.ids["files"], "to": self.manifest["before"], "confirm": True}
        fields |= {"keepNew": True, "originals": True}
        return self.restored("files", self.node.asked("RestoreBucket", fields | options))


@pytest.fixture(params=releases_with("histories"))
def home(request, tmp_path):
    manifest = unpack(request.param, "histories", tmp_path)
    with TreeNode(tmp_path / "node", copies=1) as node:
        node.start()
        yield Home(node, manifest)


def test_each_history_is_under_its_last_name_on_the_node_and_in_the_backup(home, tmp_path):
    assert home.files("files") == CHANGED
    expected = {
        name: [*contents, REPLACEMENT] if name in OVERWRITTEN else contents
        for name, contents in UNDER_LAST_NAMES.items()
    }
    expected[LEFT_HISTORY] = [expected[RENAMED[LEFT_HISTORY]].pop(0)]
    assert home.histories("files") == expected

    backup, folder = str(tmp_path / BACKUP_FOLDER), tmp_path / "exported"
    home.node.cli("backup", "verify", backup, timeout=120)
    home.node.cli("export", "files", str(folder), "--from-backup", backup, timeout=120)
    assert folders.files(folder) == CHANGED


def test_an_undo_takes_back_only_what_its_author_did(home):
    expected = dict(CHANGED)
    for author, back in UNDONE.items():
        job = home.go_back(by=home.manifest["authors"][author])
        expected |= back
        assert home.files("files") == expected, author
        assert (job["failed"], job["unattributed"]["objects"]) == (0, 0), author


def test_going_back_uses_the_former_paths_except_in_a_folder_that_was_shared_since(home):
    job = home.go_back()
    only_moved, moved_out_of_shared = "Trip/hills.jpg", "Shared/diary.txt"
    back = {name: GOOD[name] for name in GOOD.keys() - {only_moved, moved_out_of_shared}}
    assert home.files("files") == CHANGED | back
    assert job["failed"] == 1


def test_the_move_ends_with_every_version_and_takes_the_grant_and_the_link_along(home):
    ada = home.console("ada")
    job = ada.ended(ada.ask("GET", f"/api/jobs/{home.manifest['folderJob']}"))
    assert (job["state"], job["failed"]) == ("finished", 0)
    moved = {NEW_FOLDER + name: contents for name, contents in PHOTOS.items()}
    assert home.histories("photos") == moved

    bob, route = home.console("bob"), f"/api/objects/{home.ids['photos']}/content"
    for name, contents in PHOTOS.items():
        assert bob.call("GET", route, key=NEW_FOLDER + name).body == contents[-1]
        link = f"{home.manifest['folderLink']}?file={name}"
        assert request(home.node.s3_port, "GET", link).body == contents[-1]


def test_the_interrupted_undo_brings_back_the_rest(home):
    job = home.restored("scans", {"id": home.manifest["undoJob"]})
    assert (job["restored"]["objects"], job["failed"]) == (len(SCANS), 0)
    assert home.histories("scans") == {name: [content] for name, content in SCANS.items()}


def test_the_exempt_key_raises_no_alert_and_another_key_does(home):
    def delete_all(user):
        with home.s3(user) as s3:
            for name in PRUNED:
                s3.delete_object(Bucket="pruned", Key=name)

    assert home.files("pruned") == PRUNED
    delete_all("app")
    with home.s3() as s3:
        for name, content in PRUNED.items():
            s3.put_object(Bucket="pruned", Key=name, Body=content)
    delete_all("owner")

    ada = home.console("ada")
    alerts = until(lambda: ada.ask("GET", "/api/mass-changes"))
    owner_id, _ = home.manifest["credentials"]["keys"]["owner"]
    assert [each["accessKeyId"] for each in alerts] == [owner_id]
