"""Tests a private space that 0.3.0 made, and a device's key on a node of that release."""

from tests.release.nodes import ROOT, TreeNode
from tests.release.released_code import shared_tree
from tests.support.process import Key
from tests.web.console.visitor import PASSWORD, with_space


def test_its_bin_is_emptied_and_the_release_limits_a_devices_key(tmp_path, tmp_path_factory):
    node = TreeNode(tmp_path / "node", copies=1)
    node.tree = released = shared_tree("b6d50217", tmp_path_factory)
    with node.running():
        kid, bucket = with_space(node, "kid", quota=10_000)
        files = f"/api/objects/{bucket}"
        kid.ask("PUT", f"{files}/content", bytes(6000), key="video")
        kid.ask("POST", f"{files}/delete", {"keys": ["video"]})
        assert kid.call("PUT", f"{files}/content", bytes(6000), key="homework").status == 403
    node.tree = ROOT
    with node.running(lay_out=False):
        assert kid.ask("POST", f"{files}/bin/empty", {"password": PASSWORD})["bytes"] == 6000
        kid.ask("PUT", f"{files}/content", bytes(6000), key="homework")
        key = kid.ask("POST", "/api/devices", {"name": "Phone"})
    node = TreeNode(tmp_path / "other", copies=1)
    node.tree = released
    with node.running():
        kid, _ = with_space(node, "kid")
        limited = Key.of(kid.ask("POST", "/v2/CreateKey", {"policy": key["policy"]}))
        with node.s3_client(limited) as s3:
            found = [s3.call("PUT", "kid-private", name).status for name in ("Phone/a", "a")]
        assert found == [200, 403]
