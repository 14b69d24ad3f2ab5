"""Follows the suggested remedy for each failure on real nodes, and checks that it works."""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from tests.cluster.admin_api import call, is_recovering
from tests.cluster.agreement import is_layout_stable
from tests.cluster.clients import boto_client
from tests.cluster.processes import (
    ClusterNode,
    ProcessCluster,
    process_cluster,
)
from tests.support.requirements import require_programs

OBJECTS = {f"object {size}": size.to_bytes(4, "big") * (size // 4) for size in (400, 1_200_000)}
MOVED_SECONDS_MAX = 180


def trouble(node: ClusterNode, kind: str) -> dict[str, Any] | None:
    found = node.asked("ListClusterTroubles")["troubles"]
    return next((each for each in found if each["kind"] == kind), None)


def action(node: ClusterNode, kind: str, name: str) -> dict[str, Any]:
    found = trouble(node, kind)
    assert found is not None, kind
    return next(each for each in found["actions"] if each["name"] == name)


def do(node: ClusterNode, wanted: dict[str, Any]) -> None:
    assert wanted["refusal"] is None and wanted["calls"]
    for each in wanted["calls"]:
        call(node, each["operation"], each["body"], each["query"])


def holds_all(cluster: ProcessCluster, node: ClusterNode) -> bool:
    client = boto_client(node, cluster.key)
    for name, content in OBJECTS.items():
        assert client.get_object(Bucket="photos", Key=name)["Body"].read() == content
    return True


@pytest.fixture
def cluster(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[ProcessCluster]:
    with process_cluster(tmp_path, count=request.param) as made:
        made.start(laid_out=3)
        client = boto_client(made.nodes[0], made.key)
        client.create_bucket(Bucket="photos")
        for name, content in OBJECTS.items():
            client.put_object(Bucket="photos", Key=name, Body=content)
        call(made.nodes[0], "UpdateAlertSettings", '{"awaySeconds": 1}')
        made.settle()
        yield made


@pytest.mark.timeout(600)
@pytest.mark.parametrize("cluster", [4], indirect=True)
def test_a_node_is_off_for_good_and_another_takes_its_place(cluster: ProcessCluster) -> None:
    first, _, dead, spare = cluster.nodes
    gone = dead.id()
    dead.kill()
    cluster.until(lambda: trouble(first, "node_off") is not None)
    assert action(first, "node_off", "remove_node")["refusal"] == "too_few_nodes"
    safety = {"copies": 3, "leastCopies": 2, "writable": True, "readable": True}
    cluster.until(lambda: first.asked("ListClusterTroubles")["safety"] == safety)
    assert holds_all(cluster, first), "while it is off"

    do(first, action(first, "node_off", "replace_node"))
    cluster.until(lambda: trouble(first, "layout_stuck") is not None)
    do(first, action(first, "layout_stuck", "skip_dead"))
    cluster.until(lambda: is_layout_stable(first), MOVED_SECONDS_MAX)
    cluster.until(lambda: first.asked("ListClusterTroubles")["troubles"] == [])
    assert gone not in json.dumps(first.asked("GetClusterLayout")["roles"])
    cluster.until(lambda: first.asked("ListClusterTroubles")["notices"] == [], MOVED_SECONDS_MAX)
    blocks = [node.stored_blocks() for node in (first, spare)]
    assert blocks[0] and blocks[0] == blocks[1], "all is well only once the new node has its copies"
    cluster.until(lambda: first.asked("ListClusterTroubles")["safety"]["leastCopies"] == 3)
    assert holds_all(cluster, spare)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("cluster", [3], indirect=True)
def test_a_card_died_and_the_recovery_kit_brings_the_node_back(
    cluster: ProcessCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second, broken = cluster.nodes
    identifier, kit = broken.id(), tmp_path / "kit.txt"
    kits = {each["node"]: each["isCurrent"] for each in first.asked("ListRecoveryKits")}
    assert kits[identifier] is False
    told = broken.cli("recovery-kit", "create", "--output", str(kit))
    phrase = re.search(r"^    ((?:[a-z]{4} ?){6})$", told, re.M)
    assert phrase is not None and kit.stat().st_mode & 0o777 == 0o600
    cluster.until(
        lambda: {n["node"]: n["isCurrent"] for n in first.asked("ListRecoveryKits")}[identifier]
    )
    cluster.until(lambda: len(first.asked("ListClusterKeys")["keys"][0]["nodes"]) == 3)
    (cluster_key,) = first.asked("ListClusterKeys")["keys"]
    assert len(cluster_key["nodes"]) == 3 and cluster_key["isSaved"]
    broken.kill()
    shutil.rmtree(broken.directory / "meta")

    monkeypatch.setenv("GARAGE_LITE_RECOVERY_PHRASE", "tibo ramu kosa luni doga fimo")
    with pytest.raises(AssertionError, match="six words"):
        broken.cli("recovery-kit", "restore", str(kit))
    monkeypatch.setenv("GARAGE_LITE_RECOVERY_PHRASE", phrase[1].upper())
    assert "It keeps the blocks in" in broken.cli("recovery-kit", "restore", str(kit))
    broken.start()
    assert list(broken.asked("GetNodeInfo?node=self")["success"]) == [identifier]
    cluster.until(lambda: broken.connections() == 2)
    cluster.until(lambda: trouble(first, "node_off") is None)
    with pytest.raises(AssertionError, match="The node is running on"):
        broken.cli("recovery-kit", "restore", str(kit))
    # The node fetches its rows from both peers, and reports that it is recovering until then.
    cluster.until(lambda: not is_recovering(broken), MOVED_SECONDS_MAX)
    second.kill()
    assert holds_all(cluster, broken), "it counts in quorums again"


@pytest.mark.timeout(600)
@pytest.mark.parametrize("cluster", [3], indirect=True)
def test_a_clock_is_wrong_until_it_is_set(cluster: ProcessCluster, tmp_path: Path) -> None:
    """Simulates a board without a clock battery, or one whose owner entered the wrong date."""
    require_programs("faketime")
    first, _, wrong = cluster.nodes
    clock = tmp_path / "clock"
    clock.write_text("+30h\n")
    wrong.stop()
    wrong.machine = replace(
        wrong.machine, prefix=(*wrong.machine.prefix, "env", *clock_read_from(clock))
    )
    wrong.start()
    found = cluster.until(lambda: trouble(first, "clock_wrong"))
    assert found["node"] == wrong.id()
    assert abs(found["detail"]["seconds"] - 30 * 3600) < 60
    assert [each["name"] for each in found["actions"]] == ["set_clock"]
    client = boto_client(first, cluster.key)
    client.put_object(Bucket="photos", Key="meanwhile", Body=b"right")
    with pytest.raises(ClientError, match="RequestTimeTooSkewed"):
        boto_client(wrong, cluster.key).put_object(Bucket="photos", Key="meanwhile", Body=b"")

    clock.write_text("+0\n")
    cluster.until(lambda: trouble(first, "clock_wrong") is None)
    boto_client(wrong, cluster.key).put_object(Bucket="photos", Key="after", Body=b"too")
    contents = {
        name: client.get_object(Bucket="photos", Key=name)["Body"].read()
        for name in ("meanwhile", "after")
    }
    assert contents == {"meanwhile": b"right", "after": b"too"}


def clock_read_from(file: Path) -> list[str]:
    """Return environment settings that shift a program's clock by the offset in `file`."""
    (library,) = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
    return [
        f"LD_PRELOAD={library}",
        f"FAKETIME_TIMESTAMP_FILE={file}",
        "FAKETIME_CACHE_DURATION=1",
        "FAKETIME_DONT_FAKE_MONOTONIC=1",
    ]
