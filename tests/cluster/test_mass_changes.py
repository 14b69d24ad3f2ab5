"""A mass change is one alert in a real cluster."""

import time
from contextlib import closing

from tests.cluster.processes import process_cluster
from tests.support.waiting import until
from tests.web.console.visitor import boto_for, with_space


def test_it_is_reported_once_and_answered_without_its_reporter(tmp_path, monkeypatch):
    def troubles(node):
        found = node.asked("ListClusterTroubles")["troubles"]
        return [each for each in found if each["kind"] == "mass_change"]

    def events(node):
        return [each for each in node.asked("ListClusterEvents") if each["kind"] == "mass_change"]

    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    with process_cluster(tmp_path, count=3) as cluster:
        cluster.start()
        (zoe, bucket), keys = with_space(cluster.nodes[0], "zoe"), [*map(str, range(20))]
        for key in keys:
            zoe.ask("PUT", f"/api/objects/{bucket}/content", b"x", key=key)
        key = zoe.ask("POST", "/v2/CreateKey", {"name": "laptop"})
        with closing(boto_for(cluster.nodes[0], key)) as laptop:
            laptop.delete_objects(
                Bucket="zoe-private", Delete={"Objects": [{"Key": e} for e in keys]}
            )
        until(lambda: all(map(events, cluster.nodes)), 90)
        assert [len(troubles(node)) for node in cluster.nodes] == [1, 1, 1]
        reporter, other, _ = sorted(cluster.nodes, key=lambda node: troubles(node)[0]["node"])
        reporter.kill()
        (trouble,) = troubles(other)
        other.cli("json-api", "AnswerMassChange", f'{{"id": "{trouble["detail"]["subject"]}"}}')
        until(lambda: len(events(other)) == 2, 90)
        reporter.start()
        time.sleep(35)  # one health check
        assert not any(map(troubles, cluster.nodes))
        assert [each["turn"] for each in events(other)] == ["ended", "begun"]
        assert (
            sum(
                "were deleted or replaced" in line
                for node in cluster.nodes
                for line in node.log.read_text().splitlines()
            )
            == 1
        )
