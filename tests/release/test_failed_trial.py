"""After a failed trial, the previous release starts on what renames, limited rights, thumbnails,
jobs and logins have stored meanwhile. It reads every version, and gives nobody more."""

import re
from urllib.parse import urlsplit

from tests.release.answers import send
from tests.release.archives import PREVIOUS_RELEASE
from tests.release.dataset import noise
from tests.release.features import FeatureDataset
from tests.release.nodes import ROOT, TreeNode
from tests.release.released_code import shared_tree
from tests.support.thumbnail_images import jpeg
from tests.support.waiting import until
from tests.web.console.visitor import new_member

ON_TRIAL = """
import os
os.environ["GARAGE_LITE_LAUNCHER"] = ":/dev/null"
"""
"""Makes the node believe in a launcher that never promotes it."""
HOLD = """
import asyncio
from garage_lite.core.workers.folders.tasks import Transfer
act = Transfer._act
async def held(self, entry, is_repeat):
    if entry.key.startswith(b"Half/") and entry.key != b"Half/a":
        await asyncio.Event().wait()
    await act(self, entry, is_repeat)
Transfer._act = held
"""
"""Keeps the move of Half/ from finishing."""
CONTENTS = [noise("first", 5000), noise("second", 5000)]
HALF_MOVED = ("Half/a", "Half/b", "Whole/a", "Whole/b")


class Family(FeatureDataset):
    def __init__(self, node):
        super().__init__(node)
        self.write_catalog()
        self._set_versioning("versioned", "Enabled")
        self.id = self.bucket_id("versioned")
        self.route = f"/api/objects/{self.id}"
        self.ada = new_member(node, "ada", administrator=True)
        self.ada.log_in("ada", remember="on")
        new_member(node, "mia")
        self.add_key("mia", account="mia")
        self.add_key("limited", account="mia", permanentDelete=False)

    def add_key(self, name, **fields):
        key = self.admin("CreateKey", {"name": name, **fields})
        self.credentials["keys"][name] = [key["accessKeyId"], key["secretAccessKey"]]
        return key["accessKeyId"]

    def put(self, key, content=b"secret"):
        return self.call("PUT", f"/versioned/{key}", content).headers["x-amz-version-id"]

    def give(self, folder, **fields):
        grant = {"name": "mia", "bucketId": self.id, "access": "write", "exact": True}
        self.admin("AllowBucketAccount", grant | {"folder": folder} | fields)

    def link(self, key, kind):
        fields = {"kind": kind, "seconds": 3600, "limitBytes": 10**6 * (kind == "upload")}
        made = self.ada.ask("POST", f"{self.route}/links", fields | {"password": ""}, key=key)
        return urlsplit(made["url"]).path

    def rename(self, old, new, **choices):
        fields = {"kind": "move", "keys": [old], "to": "", "name": new, **choices}
        return self.ada.ask("POST", f"{self.route}/jobs", fields)["job"]

    def status(self, method, path, **fields):
        call = {"api": "s3", "method": method, "path": path, **fields}
        return send(self.node, self.credentials, call, b"").status

    def may_read(self, user, key):
        return self.status("GET", f"/versioned/{key}", user=user) == 200

    def may_remove(self, user, key):
        query = {"versionId": self.put(key)}
        return self.status("DELETE", f"/versioned/{key}", query=query, user=user) == 204

    def versions(self):
        """Return the listing of all versions, and their contents."""
        listed = self.call("GET", "/versioned", query={"versions": ""}).body.decode()
        rows = re.findall("<Version><Key>(.*?)</Key>.*?<VersionId>(.*?)</VersionId>", listed)
        return [
            (key, self.call("GET", f"/versioned/{key}", query={"versionId": id_}).body)
            for key, id_ in rows
        ]


def store_everything(family):
    """Return the paths of the renamed links, and of one that was not renamed."""
    for key in ("Album/a.jpg", "Safe/a", "Half/a", "Half/b", "Other/a"):
        for content in CONTENTS:
            family.put(key, content)
    photo = family.ada.ask("PUT", f"{family.route}/content", CONTENTS[0], key="Album/a.jpg")
    size = {"content": photo["content"], "width": 4000, "height": 3000}
    family.ada.ask("PUT", f"{family.route}/thumbnail", jpeg(), key="Album/a.jpg", **size)
    family.give("Album/", permanentDelete=True)
    family.give("Safe/", permanentDelete=False)
    family.give("Half/", permanentDelete=False)
    family.give("a*/", permanentDelete=True)
    device = {"bucketId": family.id, "accessKeyId": family.add_key("device"), "prefix": "Other/"}
    family.admin("AllowBucketKeyPrefix", device | {"write": True, "permanentDelete": False})
    places = {"folder": "Album/", "upload": "Album/", "file": "Album/a.jpg"}
    renamed = [family.link(key, kind) for kind, key in places.items()]
    for old, new in (("Album/", "Trip"), ("Safe/", "Kept")):
        assert family.ada.ended(family.rename(old, new))["state"] == "finished"
    family.rename("Half/", "Whole")
    until(lambda: b"Half/a" not in family.call("GET", "/versioned", query={"versions": ""}).body)
    family.put("Album/a.jpg", CONTENTS[-1])
    for key in ("Album/private", "Safe/private", "ab/private"):
        family.put(key)
    return renamed, family.link("Other/", "folder")


def check_limits(family):
    for key in ("Album/private", "Safe/private", "ab/private", "Other/a"):
        assert not family.may_read("mia", key)
    assert family.may_read("mia", "Trip/a.jpg") and family.may_remove("mia", "Trip/new")
    limits = {"mia": ("Kept/", "Half/", "Whole/"), "limited": ("Trip/",), "device": ("Other/",)}
    for user, folders in limits.items():
        assert not any(family.may_remove(user, f"{folder}new") for folder in folders)


def test_the_release_reads_everything_and_gives_no_more(tmp_path, tmp_path_factory):
    def link_statuses():
        return [family.status("GET", path, api="anonymous") for path in (*renamed, other)]

    def restart(tree, preamble=""):
        node.kill()
        node.tree, node.preamble = tree, preamble
        node.start()
        assert node.running_tree() == tree

    released_tree = shared_tree(PREVIOUS_RELEASE, tmp_path_factory)
    node = TreeNode(tmp_path / "node", copies=1)
    try:
        restart(released_tree)
        node.lay_out()
        restart(ROOT, ON_TRIAL + HOLD)
        (status,) = node.asked("GetUpdateStatus?node=self")["success"].values()
        assert status["updating"]
        family = Family(node)
        renamed, other = store_everything(family)
        check_limits(family)
        assert link_statuses() == [200] * 4

        before = family.versions()
        restart(released_tree, HOLD)
        assert len(before) > 14 and family.versions() == before
        assert link_statuses() == [200] * 4
        check_limits(family)
        family.ada.log_in("ada")
        links = family.ada.ask("GET", "/api/links", bucket=family.id)
        assert len(links) == 4
        for link in links:
            family.ada.ask("DELETE", f"/api/links/{link['id']}")

        restart(ROOT)
        assert link_statuses() == [404] * 4
        until(lambda: family.may_read("mia", "Whole/b"), log=node.log_tail)
        # A version that is listed while the move runs may have left before it is read.
        jobs = [family.ada.ended(job) for job in family.ada.ask("GET", "/api/jobs")]
        assert {job["state"] for job in jobs} == {"finished"}, jobs
        moved = [version for version in family.versions() if version[0] in HALF_MOVED]
        assert moved == [(key, each) for key in ("Whole/a", "Whole/b") for each in CONTENTS[::-1]]
        check_limits(family)
    finally:
        node.kill()
