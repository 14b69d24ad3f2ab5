"""The guards on logins and host names in a cluster that is being upgraded from 0.2.0."""

import pytest

from tests.cluster.processes import ProcessCluster
from tests.release.nodes import ROOT, TreeNode, request, wait_until_healthy
from tests.release.released_code import released_tree
from tests.web.console.visitor import Visitor, new_member, publish

__all__ = ["released_tree"]
pytestmark = pytest.mark.tier("cluster")
HOST = "blog.web.localhost"


@pytest.mark.parametrize("released_tree", ["cd694862"], indirect=True)
def test_logins_and_a_stored_conflict_during_an_upgrade(released_tree, tmp_path):
    nodes = plain, rooted, old = [TreeNode(tmp_path / f"node{number}") for number in range(3)]
    for node in nodes:
        node.tree = released_tree
    with rooted.config.open("a") as config:
        config.write('root_domain = ".web.localhost"\n')

    def page(node):
        return request(node.web_port, "GET", "/", {"Host": HOST}).body.decode()

    cluster = ProcessCluster(nodes)
    try:
        cluster.start()
        owner = new_member(plain, "owner", administrator=True)
        ann = new_member(plain, "ann", createBucket=True, quota=10**6)
        codes = owner.add_factor().json["recoveryCodes"]
        publish(owner, "blog")
        taken = publish(ann, HOST)
        elsewhere = [Visitor(rooted), Visitor(old)]
        assert [each.log_in("ann").status for each in elsewhere] == [303, 303]
        assert (page(plain), page(rooted)) == (HOST, "blog")

        for node in (plain, rooted):
            node.stop()
            node.tree = ROOT
            node.start()
            wait_until_healthy(cluster)
        assert {each.status for each in (owner, ann, *elsewhere)} == {200}
        cluster.until(lambda: page(plain) == page(rooted) == "blog")
        (conflict,) = owner.ask("GET", "/v2/GetBucketInfo", id=taken)["websiteConflicts"]
        assert conflict["heldBy"] == "blog"
        publish(owner, "shop")
        refusal = ann.call("POST", "/v2/CreateBucket", {"globalAlias": "shop.web.localhost"})
        assert refusal.json["messageCode"] == "host.taken"

        assert [owner.remove_factor(each).status for each in (None, codes[0])] == [403, 200]
        code = ann.add_factor().json["recoveryCodes"][0]
        assert [each.status for each in (ann, *elsewhere)] == [200, 401, 401]
        assert Visitor(old).log_in("ann", code=code).status == 303
        with pytest.raises(AssertionError, match="last administrator"):
            plain.cli("account", "deny", "owner", "--admin")
    finally:
        cluster.stop()
