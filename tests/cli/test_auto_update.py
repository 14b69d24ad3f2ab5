"""Tests automatic updates in a cluster of real single-file nodes, through their commands."""

import re

import pytest

from tests.cluster.processes import process_cluster
from tests.updates.programs import NEW, OLD, Member, make_program, make_update
from tests.updates.releases import NO_ALERT_DELAY, SOON, serving_releases
from tests.web.admin.checked_calls import CHECKER, of


@pytest.mark.timeout(600)
def test_nodes_that_decide_at_once_take_turns_while_all_are_up(tmp_path, monkeypatch):
    # The nodes must reach the release server on loopback.
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with serving_releases() as releases, process_cluster(tmp_path, kind=Member) as cluster:
        old = make_program(tmp_path / "old", OLD, {**releases.built_in(), **SOON})
        releases.publish(make_program(tmp_path / "new", NEW, releases.built_in()), NEW)
        first, _, last = cluster.nodes
        for node in cluster.nodes:
            node.install(old)
        cluster.start()
        assert not releases.requests
        last.stop()
        assert NEW in first.cli("auto-update", "check")
        published, releases.files = releases.files, {}
        with pytest.raises(AssertionError, match="HTTP 404"):
            first.cli("auto-update", "install")
        releases.files = published
        assert NEW in first.cli("auto-update", "install")
        cluster.until(lambda: "online and healthy" in first.cli("auto-update", "status"))
        described = of("GetUpdateStatus")["responses"]["200"]["content"]["application/json"]
        assert CHECKER.faults(first.asked("GetUpdateStatus?node=*"), described["schema"]) == []
        first.cli("auto-update", "set", "off")
        last.start()
        cluster.until_connected()

        first.cli("auto-update", "set", "install", "--all-nodes")
        cluster.until(lambda: all("has replaced" in n.log.read_text() for n in cluster.nodes), 400)
        marks = rf"(?m)^(\S+) .*(Installing version|{NEW} is ready)"
        events = sorted(e for n in cluster.nodes for e in re.findall(marks, n.log.read_text()))
        assert [what for _, what in events] == ["Installing version", f"{NEW} is ready"] * 3


@pytest.mark.timeout(600)
def test_a_node_does_not_leave_an_older_peer_behind(tmp_path, monkeypatch):
    """The older peer first has no role, and is then a gateway."""

    def waits_with(text):
        cluster.until(lambda: text in node.cli("auto-update", "status"))

    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with serving_releases() as releases, process_cluster(tmp_path, 2, 1, kind=Member) as cluster:
        changes = {**releases.built_in(), **SOON, **NO_ALERT_DELAY}
        current = make_program(tmp_path / "current", OLD, changes)
        new = make_program(tmp_path / "new", NEW, releases.built_in())
        releases.publish(new, NEW, since=OLD)
        update = make_update(new, NEW, since=OLD)
        node, peer = cluster.nodes
        node.install(current)
        peer.install(make_program(tmp_path / "older", "0.0.9"))
        cluster.start(laid_out=1)
        short = peer.id()[:16]

        node.cli("auto-update", "set", "install")
        waits_with(f"({short}) runs 0.0.9. Update that node first, or shut it down.")
        said = node.update(str(update))
        assert said.status == 1 and f"({short}) runs 0.0.9" in said.text, said
        assert not list(node.directory.glob("garage-lite.*"))

        node.apply_layout(2, {"id": peer.id(), "zone": "loft", "capacity": None, "tags": ["attic"]})
        waits_with(old := f"attic ({short}) last reported 0.0.9")
        cluster.until(lambda: old in str(node.asked("ListClusterTroubles")))
        assert old in node.cli("auto-update", "install")
        peer.stop()
        cluster.until(lambda: node.connections() == 0)
        waits_with(old)
        node.stop()
        node.start()
        waits_with(f"the version of attic ({short}) is unknown")
        assert not [path for path, _ in releases.requests if path == f"/{new.name}"]

        peer.install(current)
        peer.start()
        cluster.until(lambda: "has replaced" in node.log.read_text(), 300)

        # With its peer shut down, a node takes a file that it would otherwise refuse.
        newest = make_update(make_program(tmp_path / "newest", "99.1"), "99.1", since=NEW)
        assert f"({short}) runs {OLD}" in node.update(str(newest)).text
        peer.stop()
        cluster.until(lambda: node.connections() == 0)
        assert node.update(str(newest)).status == 0 and node.running_version() == "99.1"
