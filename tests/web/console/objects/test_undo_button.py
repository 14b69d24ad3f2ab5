"""Tests the requests that take a move or a deletion back, on a real node."""

import itertools
import json

import pytest

from tests.e2e.browser import PASSWORD
from tests.web.console.visitor import Visitor, link_status, new_member

pytestmark = pytest.mark.tier("slow")

_NUMBERS = itertools.count()


class Space:
    """A bucket whose files contain their first names, and its administrator."""

    def __init__(self, node, *keys, with_bin=True):
        self.node = node
        self.name = f"space-{next(_NUMBERS)}"
        self.id = node.asked("CreateBucket", {"globalAlias": self.name, "withBin": with_bin})["id"]
        self.at = f"/api/objects/{self.id}"
        self.user = Visitor(node)
        self.log_in()
        for key in keys:
            self.write(key, b"" if key.endswith("/") else key.encode())

    def log_in(self):
        self.user.log_in("", PASSWORD)

    def write(self, key, content):
        self.user.ask("PUT", f"{self.at}/content", content, key=key)

    def files(self, folder=""):
        page = self.user.ask("GET", self.at, prefix=folder)
        keys = [each["key"] for each in page["objects"] if not each["key"].endswith("/")]
        found = {key: self.user.call("GET", f"{self.at}/content", key=key).body for key in keys}
        for subfolder in page["folders"]:
            found |= self.files(subfolder)
        return found

    def run(self, fields, user=None, bucket=None):
        """Run a job to its end, and return it with its `undo`."""
        user = user or self.user
        started = user.ask("POST", f"/api/objects/{bucket or self.id}/jobs", fields)
        job = user.ended(started["job"])
        user.ask("DELETE", f"/api/jobs/{job['id']}")
        return job, started["undo"]

    def do(self, kind, user=None, **fields):
        job, undo = self.run({"kind": kind, "withUndo": True, **fields}, user)
        assert (job["state"], job["failed"]) == ("finished", 0)
        return undo

    def undo(self, undo, user=None):
        return self.run(undo["fields"], user, undo["bucketId"])[0]

    def member(self, folder, access="write"):
        name = f"person-{next(_NUMBERS)}"
        visitor = new_member(self.node, name)
        grant = {"name": name, "bucketId": self.id, "folder": folder, "access": access}
        self.node.asked("AllowBucketAccount", grant)
        return visitor


def unchanged(*keys):
    return {key: key.encode() for key in keys}


@pytest.mark.parametrize(
    "selection",
    [
        {"keys": ["top/a", "top/folder/"]},
        {"everything": {"folder": "top/", "except": ["top/ab"]}},
    ],
)
def test_undo_restores_only_what_that_deletion_deleted(node, selection):
    keys = ("top/a", "top/ab", "top/folder/b", "top/folder/earlier")
    space = Space(node, *keys)
    space.do("delete", keys=["top/folder/earlier"])
    undo = space.do("delete", **selection)
    space.do("delete", keys=["top/ab"])
    assert space.undo(undo)["files"] == 2
    assert space.files() == unchanged("top/a", "top/folder/b")

    space.do("delete", keys=["top/a"])
    assert space.undo(undo)["files"] == 0
    assert space.files() == unchanged("top/folder/b")


def test_undo_of_a_deletion_keeps_a_newer_file_and_survives_a_restart(node):
    space = Space(node, "a", "b", "empty/")
    undo = space.do("delete", keys=["a", "b", "empty/"])
    space.write("a", b"newer")
    node.stop()
    node.start()
    space.log_in()
    space.undo(undo)
    assert space.files() == {"a": b"newer", "b": b"b"}
    assert space.user.ask("GET", space.at)["folders"] == ["empty/"]


def test_undo_brings_back_a_locked_and_encrypted_file(node):
    space = Space(node)
    retention = {"mode": "COMPLIANCE", "days": 1}
    node.asked("SetBucketObjectLock", {"bucketId": space.id, "defaultRetention": retention})
    node.asked("SetBucketEncryption", {"bucketId": space.id, "enabled": True})
    space.write("a", b"a")
    space.undo(space.do("delete", keys=["a"], toBin=True))
    assert space.files() == unchanged("a")


@pytest.mark.parametrize("was_versioned", [False, True])
def test_without_a_bin_a_deletion_into_the_bin_is_refused(node, was_versioned):
    space = Space(node, "a", "b", with_bin=was_versioned)
    if was_versioned:
        node.asked("SetBucketVersioning", {"bucketId": space.id, "enabled": False})
    fields = {"kind": "delete", "keys": ["a"], "toBin": True}
    for path in ("jobs/preview", "jobs"):
        refusal = space.user.call("POST", f"{space.at}/{path}", fields)
        assert refusal.status == 400 and "Nothing was deleted" in refusal.json["message"]
    assert space.do("delete", keys=["b"]) is None
    assert space.files() == unchanged("a")


def test_a_job_remembers_that_it_deletes_into_the_bin(node):
    """A stored job stops if the bin ends before it does (tests/core/workers/folders)."""
    space = Space(node, "a")
    fields = {"kind": "delete", "keys": ["a"], "toBin": True}
    job = space.user.ended(space.user.ask("POST", f"{space.at}/jobs", fields)["job"])
    (report,) = node.directory.rglob(f"folder-reports/*{job['id']}*")
    assert b'"to_bin": true' in report.read_bytes()
    space.user.ask("DELETE", f"/api/jobs/{job['id']}")


def test_someone_who_can_not_see_the_bin_gets_no_undo(node):
    space = Space(node, "ours/a", "ours/b")
    member = space.member("ours/")
    space.undo(space.do("delete", member, keys=["ours/a"]), member)
    assert space.files() == unchanged("ours/a", "ours/b")
    denial = {"Effect": "Deny", "Action": "s3:ListBucketVersions", "Resource": "arn:aws:s3:::*"}
    name = member.ask("GET", "/api/session")["name"]
    node.asked("UpdateAccount", {"name": name, "policy": json.dumps({"Statement": [denial]})})
    assert space.do("delete", member, keys=["ours/a"]) is None


@pytest.mark.parametrize(
    "move",
    [
        {"keys": ["from/a"], "to": "from/", "name": "renamed"},
        {"keys": ["from/a", "from/folder/"], "to": "to/"},
        {"keys": ["from/a", "from/folder/b"], "to": "to/"},
        {"keys": ["from/taken"], "to": "to/", "keepBoth": True},
        {"everything": {"folder": "from/", "except": ["from/taken"]}, "to": "to/"},
        {"everything": {"folder": "from/"}, "to": "from/new/"},
    ],
)
def test_undo_moves_the_same_files_back(node, move):
    keys = ("from/a", "from/folder/b", "from/taken", "to/taken", "to/a longer name")
    space = Space(node, *keys)
    undo = space.do("move", **move)
    assert space.files() != unchanged(*keys)
    space.write("to/added since", b"to/added since")
    for _ in range(2):
        space.undo(undo)
        assert space.files() == unchanged(*keys, "to/added since")


def test_versions_access_and_links_come_back_with_a_folder(node):
    space = Space(node, "album/a", "elsewhere/")
    space.write("album/a", b"second")
    reader = space.member("album/", "read")
    body = {"seconds": 600, "kind": "folder"}
    link = space.user.ask("POST", f"{space.at}/links", body, key="album/")
    space.undo(space.do("move", keys=["album/"], to="elsewhere/"))
    assert reader.call("GET", f"{space.at}/content", key="album/a").body == b"second"
    assert link_status(node, link) == 200
    assert len(space.user.ask("GET", f"{space.at}/versions", key="album/a")["versions"]) == 2
    (entry, *_) = (each for each in space.user.ask("GET", "/api/audit") if "to" in each["details"])
    assert (entry["details"]["file"], entry["details"]["to"]) == (["elsewhere/album/"], "album/")


def test_undo_comes_back_from_another_bucket(node):
    space, other = Space(node, "folder/a", "b"), Space(node, "own")
    undo = space.do("move", keys=["folder/", "b"], bucket=other.id, to="")
    assert space.files() == {}
    space.undo(undo)
    assert (space.files(), other.files()) == (unchanged("folder/a", "b"), unchanged("own"))


def test_undo_of_a_move_replaces_nothing(node):
    space = Space(node, "a", "b")
    undo = space.do("move", keys=["a", "b"], to="to/")
    space.write("a", b"someone else's")
    assert space.undo(undo)["stop"] == "obstacles"
    assert space.files() == {"a": b"someone else's", "to/a": b"a", "to/b": b"b"}


@pytest.mark.parametrize("met", ["to/x/theirs", "to/x/", "to/y"])
@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_move_to_a_name_that_was_in_use_has_no_undo(node, met, is_deleted):
    space = Space(node, "x/a", "y", met)
    if is_deleted:
        space.do("delete", keys=[met])
    assert space.do("move", keys=["x/", "y"], to="to/", replace=True) is None


def test_a_move_to_a_name_that_someone_was_given_has_no_undo(node):
    """Their access would follow the folder back, to files that they could not open before."""
    space = Space(node, "x/a")
    space.member("to/x/", "read")
    assert space.do("move", keys=["x/"], to="to/") is None


def test_a_move_of_search_results_or_of_very_many_entries_has_no_undo(node):
    space = Space(node, "from/found", "from/other")
    assert space.do("move", everything={"folder": "from/", "search": "found"}, to="to/") is None
    assert space.files() == {"to/found": b"from/found", "from/other": b"from/other"}
    many = {"kind": "move", "keys": [f"{n}" for n in range(1001)], "to": "to/", "withUndo": True}
    assert space.run(many)[1] is None


@pytest.mark.parametrize(
    ("keys", "targets"),
    [
        ([], []),
        (["a"], []),
        (["a"], "b"),
        (["a"], [""]),
        (["a"], ["b/"]),
        (["f/"], ["b"]),
        (["f/", "f/b"], ["g/", "h"]),
        (["a", "f/b"], ["c", "c"]),
        (["a", "f/"], ["g/b", "g/"]),
    ],
)
def test_targets_that_do_not_fit_their_keys_are_refused(node, keys, targets):
    space = Space(node, "a", "f/b")
    fields = {"kind": "move", "keys": keys, "targets": targets}
    assert space.user.call("POST", f"{space.at}/jobs", fields).status == 400
    assert space.files() == unchanged("a", "f/b")


def test_undo_has_no_more_rights_than_its_user(node):
    space = Space(node, "ours/a", "private/b")
    member = space.member("ours/")
    for keys, targets in (("private/b", "ours/b"), ("ours/a", "private/a")):
        fields = {"kind": "move", "keys": [keys], "targets": [targets], "withUndo": True}
        assert member.call("POST", f"{space.at}/jobs", fields).status == 403
    assert space.files() == unchanged("ours/a", "private/b")
