"""This tree and the previous release each enforce the policies and links that the other wrote."""

import json
from contextlib import closing

from tests.release.nodes import ROOT, TreeNode, request
from tests.release.released_code import released_tree
from tests.web.console.visitor import Visitor, boto_for, link_status, new_member

__all__ = ["released_tree"]


def publish(node, key, folder):
    """Let everyone read one folder, in place of any other."""
    resource = f"arn:aws:s3:::files/{folder}/*"
    allow = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": resource}
    with closing(boto_for(node, key)) as s3:
        s3.put_bucket_policy(Bucket="files", Policy=json.dumps({"Statement": [allow]}))


def public_folders(node):
    statuses = {name: request(node.s3_port, "GET", f"/files/{name}/a").status for name in "xy"}
    assert set(statuses.values()) <= {200, 403}
    return [name for name, status in statuses.items() if status == 200]


def restart_with(node, tree):
    """Return an administrator who is logged in."""
    node.stop()
    node.tree = tree
    node.start()
    assert node.running_tree() == tree
    owner = Visitor(node)
    assert owner.log_in("ada").status == 303
    return owner


def share_and_rename(owner, route, name):
    """Return a link to a file that has been renamed since, and one to a file that has not."""
    links = []
    for key in (f"{name}-moved", name):
        owner.ask("PUT", f"{route}/content", b"a", key=key)
        links.append(owner.ask("POST", f"{route}/links", {"seconds": 3600}, key=key))
    move = {"kind": "move", "keys": [f"{name}-moved"], "to": "", "name": f"{name}-renamed"}
    assert owner.ended(owner.ask("POST", f"{route}/jobs", move)["job"])["state"] == "finished"
    return links


def test_policies_and_links_hold_in_both_directions(tmp_path, released_tree):
    node = TreeNode(tmp_path, copies=1)
    node.tree = released_tree
    with node.running():
        owner = new_member(node, "ada", administrator=True)
        bucket = node.asked("CreateBucket", {"globalAlias": "files"})["id"]
        route, key = f"/api/objects/{bucket}", node.asked("CreateKey", {"name": "owner"})
        grant = {"bucketId": bucket, "accessKeyId": key["accessKeyId"]}
        node.asked("AllowBucketKey", grant | {"permissions": {"owner": True}})
        for name in ("x/a", "y/a"):
            owner.ask("PUT", f"{route}/content", b"a", key=name)
        publish(node, key, "x")
        old = share_and_rename(owner, route, "old")

        owner = restart_with(node, ROOT)
        assert public_folders(node) == ["x"]
        publish(node, key, "y")
        new = share_and_rename(owner, route, "new")
        assert [link_status(node, link) for link in old + new] == [200] * 4
        owner.ask("DELETE", f"/api/links/{old[1]['id']}")

        owner = restart_with(node, released_tree)
        assert public_folders(node) == ["y"]
        assert [link_status(node, link) for link in old + new] == [200, 404, 200, 200]
        owner.ask("DELETE", f"/api/links/{new[1]['id']}")
        assert link_status(node, new[1]) == 404
        node.asked("SetBucketPublic", {"bucketId": bucket, "enabled": False})
        assert public_folders(node) == []
