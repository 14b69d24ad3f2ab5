"""A node of a release before the previous one is refused, and nothing of it is lost."""

import subprocess

import pytest

from tests.cluster.processes import ProcessCluster, start_together
from tests.release.archives import FORMAT_1_RELEASE, LAST_REFUSED_RELEASE, PREVIOUS_RELEASE
from tests.release.nodes import ROOT, TreeNode, wait_until_healthy
from tests.release.released_code import shared_tree
from tests.release.small_cluster import SmallCluster, troubles
from tests.support.waiting import until

REFUSAL = "runs a version before 0.6.0, and can't connect to newer nodes. Update it"
OUTAGES_AT_ONCE = "from garage_lite.core.health import conditions; conditions.AWAY_SECONDS = 0"
FILES = {"small": b"text", "large": bytes(range(256)) * 5000}


def run(node, *words):
    return subprocess.run([*node._command(), *words], capture_output=True, text=True, timeout=120)


@pytest.mark.parametrize("release", [FORMAT_1_RELEASE, LAST_REFUSED_RELEASE])
def test_an_old_node_is_told_what_to_do_and_keeps_its_data(release, tmp_path, tmp_path_factory):
    nodes = first, second, old = [TreeNode(tmp_path / f"node{number}") for number in range(3)]
    for node in nodes:
        node.tree = shared_tree(release, tmp_path_factory)
    cluster = ProcessCluster(nodes)
    home = SmallCluster(cluster)
    try:
        home.create(FILES)
        blocks = old.stored_blocks()
        for node in (first, second):
            node.stop()
            node.tree, node.preamble = ROOT, OUTAGES_AT_ONCE
        start_together([first, second])
        cluster.until(lambda: all(REFUSAL in node.log.read_text() for node in nodes))
        cluster.until(lambda: "node_too_old" in troubles(first))
        cluster.until(lambda: first.connections() == 1)
        shown = run(first, "troubles").stdout
        assert old.id()[:16] in shown and "Settings > System" in shown
        assert "offline" not in shown
        for caller, called in ((first, old), (old, first)):
            address = f"{called.id()}@{called.settings['public']}"
            (result,) = caller.asked("ConnectClusterNodes", [address])
            assert not result["success"] and REFUSAL in result["error"]

        home.put(first, {"later": b"while it was refused"})
        home.delete(first, ["small"])
        first.apply_layout(2, {**first.role("zone0"), "tags": ["changed"]})
        first.asked("ConnectClusterNodes", [f"{old.id()}@{old.settings['public']}"])
        assert old.asked("GetClusterLayout")["version"] == 1
        assert old.stored_blocks() == blocks

        old.stop()
        old.tree = ROOT
        old.start()
        wait_until_healthy(cluster)
        assert "node_too_old" not in troubles(first)
        cluster.settle()
        first.stop()
        assert home.files(old) == {"large": FILES["large"], "later": b"while it was refused"}
    finally:
        cluster.stop()


def test_a_new_node_does_not_use_up_the_invitation_of_an_old_one(tmp_path, tmp_path_factory):
    old, new = (TreeNode(tmp_path / name, copies=1) for name in ("old", "new"))
    old.tree = shared_tree(LAST_REFUSED_RELEASE, tmp_path_factory)
    lines = new.config.read_text().splitlines(keepends=True)
    new.config.write_text("".join(line for line in lines if not line.startswith("rpc_secret")))
    try:
        old.start()
        invitation = old.cli("node", "invite", "--quiet").strip()
        refused = run(new, "node", "join", invitation)
        assert refused.returncode == 1
        assert "runs version 0.5.0, which is too old" in refused.stderr
        assert not (new.directory / "meta" / "joined.toml").exists()
        assert old.asked("ListClusterInvitations")[0]["joinedBy"] is None

        old.stop()
        old.tree = shared_tree(PREVIOUS_RELEASE, tmp_path_factory)
        old.start()
        new.cli("node", "join", invitation)
        new.start()
        until(lambda: new.connections() == 1, log=new.log_tail)
    finally:
        old.kill()
        new.kill()
