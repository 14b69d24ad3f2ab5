"""Tests automatic updates in a cluster of real single-file nodes, through their commands."""

import re

import pytest

from tests.cluster.processes import process_cluster
from tests.updates.programs import NEW, OLD, Member, make_program
from tests.updates.releases import serving_releases
from tests.web.admin.checked_calls import CHECKER, of

SOON = {
    "services/auto_update/rules.py": [("range(2, 5)", "range(24)"), ("= 300", "= 0")],
    "services/auto_update/service.py": [("TURN_SECONDS: Final = 60", "TURN_SECONDS: Final = 1")],
    "core/workers/runtime/scheduler.py": [("= 10.0", "= 0.2")],
}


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
