"""Tests for `--json` of the commands on the cluster, where nodes fail or something was changed."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.cli.conftest import Cli, FakeNode, troubles_response
from tests.cli.sample_output import alone

ONE, TWO = "11" * 32, "22" * 32
DOWN = {TWO: "The node is not connected."}
STATUS = {"layoutVersion": 1, "nodes": [{"id": ONE, "isUp": True, "resyncQueueLen": 9}]}
LAYOUT = {"version": 0, "roles": [], "stagedRoleChanges": []}
PURGED = ("blocksPurged", "blockRefsPurged", "versionsDeleted", "objectsDeleted", "uploadsDeleted")


def shown(cli: Cli, line: str) -> tuple[int, Any]:
    code, out, _ = cli(*line.split(), "--json")
    return code, json.loads(out)


@pytest.mark.parametrize(
    ("line", "operation", "response", "code"),
    [
        ("node invite", "InviteClusterNode", {"id": "7e", "joinString": "G", "addresses": []}, 0),
        ("node open-port", "SetRouterPort", {"host": "10.0.0.1", "port": 1, "isPublic": False}, 1),
        ("layout apply --version 1", "ApplyClusterLayout", {"message": ["Done"]}, 0),
        ("worker get -a", "GetWorkerVariable", {"success": {ONE: {"a": "1"}}, "error": DOWN}, 0),
        ("worker set a 1", "SetWorkerVariable", {"success": {}, "error": DOWN}, 1),
        ("meta snapshot -a", "CreateMetadataSnapshot", {"success": {ONE: None}, "error": DOWN}, 1),
        ("json-api GetClusterHealth {}", "GetClusterHealth", {"status": "é"}, 0),
    ],
)
def test_the_result_is_the_response(
    node: FakeNode, cli: Cli, line: str, operation: str, response: Any, code: int
) -> None:
    node.answers[operation] = response
    assert shown(cli, line) == (code, response)


@pytest.mark.parametrize(
    ("line", "operation", "response", "code"),
    [
        ("block info abab", "GetBlockInfo", {"blockHash": ONE, "refcount": 0, "versions": []}, 0),
        ("block retry-now --all", "RetryBlockResync", {"count": 2}, 0),
        (f"block purge --yes {ONE}", "PurgeBlocks", dict.fromkeys(PURGED, 0), 1),
    ],
)
def test_a_command_for_one_node_shows_that_nodes_response(
    node: FakeNode, cli: Cli, line: str, operation: str, response: Any, code: int
) -> None:
    node.answers[operation] = alone(node, response)
    assert shown(cli, line) == (code, response)


@pytest.mark.parametrize("line", ["node invite", "health"])
def test_two_output_formats_are_refused_before_any_request(
    node: FakeNode, cli: Cli, line: str
) -> None:
    refusal = "Error: Please specify only --quiet or --json\n"
    assert cli(*line.split(), "-q", "--json") == (1, "", refusal) and not node.asked


def test_status_has_the_newest_queue_length_and_survives_a_failed_check(
    node: FakeNode, cli: Cli
) -> None:
    node.answers |= {"GetClusterStatus": STATUS, "GetClusterLayout": LAYOUT}
    node.answers["ListClusterTroubles"]["resyncQueueLens"] = {ONE: 3}
    assert shown(cli, "status")[1]["status"]["nodes"][0]["resyncQueueLen"] == 3
    del node.answers["ListClusterTroubles"]
    assert shown(cli, "status") == (0, {"status": STATUS, "layout": LAYOUT, "troubles": None})


def test_an_unavailable_cluster_is_shown_with_exit_code_1(node: FakeNode, cli: Cli) -> None:
    nodes = {"knownNodes": 1, "connectedNodes": 1, "storageNodes": 0, "storageNodesUp": 0}
    partitions = {"partitions": 0, "partitionsQuorum": 0, "partitionsAllOk": 0}
    health = node.answers["GetClusterHealth"] = {"status": "unavailable", **nodes, **partitions}
    assert shown(cli, "health") == (1, health)
    troubles = troubles_response(notices=[{"kind": "no_layout", "names": []}])
    node.answers["ListClusterTroubles"] = troubles
    assert shown(cli, "troubles") == (1, {"troubles": troubles, "health": health})


def test_a_layout_has_a_preview_only_with_staged_changes(node: FakeNode, cli: Cli) -> None:
    node.answers["GetClusterLayout"] = LAYOUT
    assert shown(cli, "layout show") == (0, {"layout": LAYOUT, "preview": None})
    staged = {**LAYOUT, "stagedRoleChanges": [{"id": ONE, "remove": True}]}
    preview = {"error": "too few nodes"}
    node.answers |= {"GetClusterLayout": staged, "PreviewClusterLayoutChanges": preview}
    assert shown(cli, "layout show") == (0, {"layout": staged, "preview": preview})


def test_skipped_nodes(node: FakeNode, cli: Cli) -> None:
    skipped = {"ackUpdated": [TWO], "syncUpdated": []}
    node.answers |= {"GetClusterStatus": STATUS, "ClusterLayoutSkipDeadNodes": skipped}
    result = {"skipped": skipped, "status": STATUS}
    assert shown(cli, "layout skip-dead-nodes --version 1") == (0, result)


def test_showing_and_setting_a_limit_have_one_result(node: FakeNode, cli: Cli) -> None:
    limit = {"storageLimit": {"limit": 10**9, "used": 5, "counted": True}}
    result = node.answers["SetNodeStorageLimit"] = {"success": {ONE: limit}, "error": DOWN}
    node.answers["GetNodeInfo"] = {"success": {ONE: {"nodeId": ONE, **limit}}, "error": DOWN}
    assert shown(cli, "node limit -a") == shown(cli, "node limit -a 1G") == (1, result)


def test_a_preview_of_accepting_has_only_the_named_losses(node: FakeNode, cli: Cli) -> None:
    losses = [{"kind": "repaired"}, {"kind": "missing_blocks"}]
    node.answers["ListLosses"] = alone(node, {"name": "attic", "losses": losses, "saved": True})
    code, result = shown(cli, "loss accept --kind repaired")
    assert (code, result["success"][node.id]["losses"]) == (1, losses[:1])
    assert [name for name, _ in node.asked] == ["ListLosses"]
