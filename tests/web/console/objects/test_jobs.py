"""Tests the routes of jobs on folders, and the earlier routes that start them, on a real node."""

import pytest

from tests.e2e.browser import PASSWORD
from tests.support.waiting import until
from tests.web.console.folder_jobs import job_fields, run_job
from tests.web.console.visitor import Visitor, link_status, new_member

pytestmark = pytest.mark.tier("slow")


def administrator(node):
    visitor = Visitor(node)
    visitor.log_in("", PASSWORD)
    return visitor


def bucket_with(node, name, *keys):
    bucket, admin = node.asked("CreateBucket", {"globalAlias": name})["id"], administrator(node)
    for key in keys:
        admin.ask("PUT", f"/api/objects/{bucket}/content", b"x", key=key)
    return admin, bucket, f"/api/objects/{bucket}"


def member(node, name, bucket, folder, access):
    visitor, grant = new_member(node, name), {"bucketId": bucket, "folder": folder}
    node.asked("AllowBucketAccount", {"name": name, "access": access, **grant})
    return visitor


def test_a_member_sees_only_counts_of_others_and_only_own_jobs(node):
    admin, bucket, at = bucket_with(node, "family", "Ours/a/1", "Ours/b/2", "Ours/c/3")
    mia = member(node, "mia", bucket, "Ours/", "write")
    ann = member(node, "ann", bucket, "Ours/b/", "read")
    link = admin.ask("POST", f"{at}/links", {"seconds": 600, "kind": "folder"}, key="Ours/b/")
    move = {"kind": "move", "keys": ["Ours/a/"], "to": "Ours/b/"}
    named = [{"kind": "account", "name": "ann"}, {"kind": "link", "name": "Ours/b/"}]
    assert admin.ask("POST", f"{at}/jobs/preview", move)["gains"] == named
    counted = [{"kind": "account", "count": 1}, {"kind": "link", "count": 1}]
    assert mia.ask("POST", f"{at}/jobs/preview", move)["gains"] == counted
    merge = job_fields("move", "Ours/b/", "Ours/c/")
    assert mia.call("POST", f"{at}/jobs", merge | {"access": "follows"}).status == 409
    assert admin.call("POST", f"{at}/jobs", merge).status == 409

    rename = {"kind": "move", "keys": ["Ours/b/"], "to": "Ours/", "name": "d"}
    job = mia.ended(mia.ask("POST", f"{at}/jobs", rename)["job"])
    assert (job["state"], job["files"], job["totalBytes"]) == ("finished", 1, 1)
    assert ann.call("GET", f"{at}/content", key="Ours/d/2").status == link_status(node, link) == 200
    assert [each["owner"] for each in admin.ask("GET", "/api/jobs")] == ["mia"]
    assert [each.ask("GET", "/api/session")["hasJobs"] for each in (mia, ann)] == [True, False]
    for method, path in (("GET", ""), ("DELETE", ""), ("POST", "/cancel")):
        assert ann.call(method, f"/api/jobs/{job['id']}{path}").status == 404
    entry = admin.ask("GET", "/api/audit")[1]
    details = {"file": ["Ours/b/"], "to": "Ours/d", "variant": "move", "bucket": "family"}
    assert (entry["account"], entry["details"]) == ("mia", details)
    mia.ask("DELETE", f"/api/jobs/{job['id']}")
    assert admin.ask("GET", "/api/jobs") == []


@pytest.mark.parametrize("how", ["keys", "everything"])
def test_with_keep_both_a_grant_follows_to_the_numbered_folder(node, how):
    keys = ("a/Tax/1", "a/x.txt", "a/stays", "b/Tax/1", "b/Tax (2)", "b/x.txt")
    admin, bucket, at = bucket_with(node, f"both-{how}", *keys)
    reader = member(node, f"reader-{how}", bucket, "a/Tax/", "read")
    chosen = {"keys": ["a/Tax/", "a/x.txt"], "everything": {"folder": "a/", "except": ["a/stays"]}}
    move = {"kind": "move", "to": "b/", "keepBoth": True}
    search = {"everything": {"folder": "a/", "search": "1"}}
    assert admin.call("POST", f"{at}/jobs", move | search).status == 400
    job = admin.ended(admin.ask("POST", f"{at}/jobs", move | {how: chosen[how]})["job"])
    admin.ask("DELETE", f"/api/jobs/{job['id']}")
    assert (job["state"], job["files"], job["failed"]) == ("finished", 2, 0)
    new = ["b/Tax (3)/1", "b/x (2).txt"]
    assert admin.ask("POST", f"{at}/present", {"keys": [*keys, *new]}) == [*keys[2:], *new]
    assert reader.call("GET", f"{at}/content", key="b/Tax (3)/1").status == 200
    assert reader.call("GET", f"{at}/content", key="b/Tax/1").status == 403


def test_a_bad_request_is_refused_and_changes_nothing(node):
    admin, _, at = bucket_with(node, "bad", "a/1")
    move = {"kind": "move", "keys": ["a/"], "to": "b/"}
    for change in (
        *({"kind": kind} for kind in (None, "erase", [])),
        *({"keys": keys} for keys in ([], "a/", [""], [1], ["\ud800"], ["k"] * 5001)),
        *({"to": to} for to in (None, "b", "", "a/b/")),
        *({"name": name} for name in ("", "x/y", 1)),
        {"access": "both"},
        {"everything": {"folder": ""}},
        {"kind": "delete", "keys": [], "everything": {}},
        {"kind": "delete", "keys": [], "everything": {"folder": "", "search": 1}},
        {"kind": "delete", "keys": [], "everything": {"folder": "", "except": None}},
        {"kind": "restore", "period": [2, 1]},
        {"kind": "restore", "deletions": ["yesterday"]},
    ):
        assert admin.call("POST", f"{at}/jobs", move | change).status == 400, change
    assert admin.ask("GET", at)["folders"] == ["a/"]


def test_a_job_goes_on_after_a_kill_without_a_visit(node):
    admin, _, at = bucket_with(node, "killed", *(f"a/{n}" for n in range(10)))
    for n in range(30):
        copy = run_job(admin, at, "copy", "a/", f"Old/{n}/")
        admin.ask("DELETE", f"/api/jobs/{copy['id']}")
    admin.ask("POST", f"{at}/jobs", {"kind": "move", "keys": ["Old/"], "to": "", "name": "New"})
    node.kill()
    node.start()
    records = node.directory / "meta" / "folder-jobs"
    until(lambda: not list(records.iterdir()))
    admin = administrator(node)
    (job,) = admin.ask("GET", "/api/jobs")
    assert (job["state"], job["failed"]) == ("finished", 0)
    assert admin.ask("GET", at)["folders"] == ["New/", "a/"]
    counted = admin.ask("POST", f"{at}/jobs/preview", {"kind": "delete", "keys": ["New/"]})
    assert counted["files"] == 300 or not counted["complete"]


def test_everything_in_a_folder_goes_into_a_subfolder_that_is_not_selected(node):
    keys = ("f/cat1", "f/cats/2", "f/dog", "f/old/cat3")
    admin, bucket, at = bucket_with(node, "inward", *keys)
    writer = member(node, "wim", bucket, "f/", "write")

    def asked(kind, to, **everything):
        return {"kind": kind, "everything": {"folder": "f/", **everything}, "to": to}

    def run(*arguments, **everything):
        request = asked(*arguments, **everything)
        job = writer.ended(writer.ask("POST", f"{at}/jobs", request)["job"])
        assert (job["state"], job["failed"]) == ("finished", 0)
        return job["files"]

    for request in (
        asked("move", "f/old/"),
        asked("copy", "f/old/new/"),
        asked("move", "f/cats/new/", search="cat"),
    ):
        assert "into itself" in writer.ask("POST", f"{at}/jobs/preview", request)["refusal"]
        assert writer.call("POST", f"{at}/jobs", request).status == 400
    assert run("copy", "f/old/", search="dog") == 1
    assert run("copy", "f/old/dogs/", search="dog", **{"except": ["f/old/dog"]}) == 1
    assert run("move", "f/Été/2024/") == 6
    found = admin.ask("GET", f"{at}/sorted", search="/")["entries"]
    names = {each["key"] for each in found if not each["key"].endswith("/")}
    moved = ("cat1", "cats/2", "dog", "old/cat3", "old/dog", "old/dogs/dog")
    assert names == {f"f/Été/2024/{name}" for name in moved}
