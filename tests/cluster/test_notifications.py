"""Tests that every node of a real cluster reports the changes that it coordinates."""

from __future__ import annotations

from tests.cluster.processes import process_cluster
from tests.notifications.receiver import receiver
from tests.support.waiting import until


def test_a_rule_applies_on_every_node_at_once(tmp_path, monkeypatch):
    # The nodes must share the receiver's loopback interface.
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with process_cluster(tmp_path, count=3) as cluster, receiver() as hook:
        cluster.start()
        key = cluster.key

        def call(node, *request, **options):
            with node.s3_client(key) as client:
                return client.call(*request, **options).status

        first, second, third = cluster.nodes
        assert call(first, "PUT", "photos") == 200
        second.cli("notification", "set-target", "hook", hook.url)
        third.cli("notification", "add-rule", "photos", "hook")
        for number, node in enumerate(cluster.nodes):
            assert call(node, "PUT", "photos", str(number), body=bytes(5000)) == 200
            assert call(node, "DELETE", "photos", str(number)) == 204
        until(lambda: len(set(hook.events)) >= 6, log=lambda: hook.events)
        names = ("ObjectCreated:Put", "ObjectRemoved:Delete")
        assert set(hook.events) == {(name, key) for name in names for key in "012"}
        assert len({each["responseElements"]["x-amz-id-2"] for each in hook.records}) == 3
