"""Tests for the operations on a node and its workers, in Garage's formats."""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from garage_lite.core.block.resync import ResyncEntry, entry_key
from garage_lite.core.ids import BlockHash
from garage_lite.core.table.schema import Update
from garage_lite.services.operations import OPERATIONS
from garage_lite.web.admin.operations import bound_operations, call
from tests.core.layout.build import GB, node
from tests.web.admin.conftest import HERE, Lone, with_workers

BLOCK = BlockHash(b"\x07" * 32)


async def test_the_node_parameter_selects_nodes(lone: Lone) -> None:
    roles = [{"id": node(n).hex(), "zone": "a", "capacity": GB, "tags": []} for n in (1, 2)]
    await lone.do("UpdateClusterLayout", {"roles": roles})
    await lone.do("ApplyClusterLayout", {"version": 1})
    for text in ("self", HERE.hex(), HERE.hex()[:4]):
        answer = await lone.do("GetNodeInfo", {"node": text})
        assert list(answer["success"]) == [HERE.hex()] and answer["error"] == {}
    answer = await lone.do("GetNodeInfo", {"node": "*"})
    assert list(answer["success"]) == [HERE.hex()]
    assert answer["error"] == {node(2).hex(): "The node is not connected."}
    assert (await lone.refused("GetNodeInfo", {"node": "00"})).message == (
        "Multiple nodes matching 00"
    )
    for bad in ({"node": "ff"}, {"node": ""}, {}, {"node": "self", "x": 1}):
        assert (await lone.refused("GetNodeInfo", bad)).status == 400


async def test_node_info(lone: Lone) -> None:
    found = await lone.here("GetNodeInfo")
    assert found.pop("dataPartition")["total"] > 0
    assert found == {
        "nodeId": HERE.hex(),
        "hostname": "attic",
        "garageVersion": "v2.5.0+lite.0.1.0",
        "garageFeatures": [],
        "rustVersion": "none: Python 3.11",
        "dbEngine": "metalog (Garage Lite's own log-structured store)",
        "connectionParameters": {"region": "garage"},
        "isUp": True,
        "draining": False,
        "hasBackups": False,
        "addr": "192.0.2.7:3901",
        "metadataPartition": {"available": 7 * GB, "total": 10 * GB},
    }


async def test_node_statistics(lone: Lone) -> None:
    await lone.bucket()
    found = await lone.here("GetNodeStatistics")
    tables = {table.pop("tableName"): table for table in found["tableStats"]}
    assert tables["bucket_v2"] == {
        "items": 1,
        "merkleItems": 0,
        "merkleQueueLen": 0,
        "insertQueueLen": 0,
        "gcQueueLen": 0,
    }
    assert tables["bucket_alias"]["items"] == 1 and tables["object"]["items"] == 0
    assert found["blockManagerStats"] == {"rcEntries": 0, "resyncQueueLen": 0, "resyncErrors": 0}
    assert "Hostname:" in found["freeform"]


async def test_a_snapshot_is_made(lone: Lone) -> None:
    assert await lone.here("CreateMetadataSnapshot") is None
    again = await lone.do("CreateMetadataSnapshot", {"node": "self"})
    assert "already" in again["error"][HERE.hex()], "two within one microsecond"


async def test_workers(lone: Lone) -> None:
    listed = await lone.here("ListWorkers", {"busyOnly": False})
    scrub = next(worker for worker in listed if worker["name"] == "Block scrub worker")
    assert set(scrub) == {
        "id",
        "name",
        "state",
        "errors",
        "consecutiveErrors",
        "lastError",
        "tranquility",
        "progress",
        "queueLength",
        "persistentErrors",
        "freeform",
    }
    assert scrub["state"] == "idle" and scrub["tranquility"] == 4
    assert await lone.here("ListWorkers", {"errorOnly": True}) == []
    assert await lone.here("GetWorkerInfo", {"id": scrub["id"]}) == scrub
    missing = await lone.do("GetWorkerInfo", {"node": "self", "body": {"id": 999}})
    assert missing["error"] == {HERE.hex(): "NoSuchWorker (404): Worker not found: 999"}


async def test_variables(lone: Lone) -> None:
    everything = await lone.here("GetWorkerVariable")
    assert everything["resync-worker-count"] == "1"
    changed = {"variable": "resync-tranquility", "value": "7"}
    assert await lone.here("SetWorkerVariable", changed) == changed
    shown = await lone.here("GetWorkerVariable", {"variable": "resync-tranquility"})
    assert shown == {"resync-tranquility": "7"}
    bad = {"variable": "resync-tranquility", "value": "fast"}
    answer = await lone.do("SetWorkerVariable", {"node": "self", "body": bad})
    assert answer["error"][HERE.hex()].startswith("InvalidRequest (400): ")


async def test_block_errors_and_another_try(lone: Lone) -> None:
    now_us = lone.disk.clock.now_us()
    failed = ResyncEntry(now_us + 30_000_000, errors=1)
    await lone.disk.tables.write([Update(entry_key(BLOCK), failed.encode())])
    assert await lone.here("ListBlockErrors") == [
        {
            "blockHash": BLOCK.hex(),
            "refcount": 0,
            "errorCount": 1,
            "lastTrySecsAgo": 30,
            "nextTryInSecs": 30,
        }
    ]
    unknown = await lone.do(
        "RetryBlockResync", {"node": "self", "body": {"blockHashes": [BLOCK.hex()]}}
    )
    assert unknown["error"][HERE.hex()].startswith("NoSuchBlock (404)")
    assert await lone.here("RetryBlockResync", {"all": True}) == {"count": 1}
    assert await lone.here("ListBlockErrors") == []
    neither = await lone.refused("RetryBlockResync", {"node": "self", "body": {}})
    assert neither.code == "InvalidRequest"


@pytest.mark.parametrize("kind", ["tables", "blocks", "rebalance", "blockRc", {"scrub": "start"}])
async def test_repairs(lone: Lone, kind: Any) -> None:
    assert await lone.here("LaunchRepairOperation", {"repairType": kind}) is None


async def test_a_repair_that_a_node_refuses(lone: Lone) -> None:
    parameters = {"node": "self", "body": {"repairType": "versions"}}
    answer = await lone.do("LaunchRepairOperation", parameters)
    words = "This repair deletes unreferenced data."
    assert answer["error"][HERE.hex()].startswith(f"InvalidRequest (400): {words}")


@pytest.mark.parametrize("kind", ["everything", {"scrub": "faster"}, {"blocks": "start"}, None, []])
async def test_repairs_that_there_are_not(lone: Lone, kind: Any) -> None:
    """An unknown repair type gets a 400, not an error hidden inside a 200 response."""
    for node_text in ("self", "*"):
        parameters = {"node": node_text, "body": {"repairType": kind}}
        assert (await lone.refused("LaunchRepairOperation", parameters)).status == 400


async def test_repair_of_tables_begins_a_round(lone: Lone) -> None:
    begun: list[int] = []
    context = with_workers(lone.context, sync_tables=lambda: begun.append(1))
    parameters = {"node": "self", "body": {"repairType": "tables"}}
    await call(context, "LaunchRepairOperation", parameters)
    assert begun == [1]


@pytest.mark.parametrize("kind", ["versions", "multipartUploads", "blockRefs", "aliases"])
async def test_repairs_by_quorum(lone: Lone, kind: Any) -> None:
    await lone.context.layout.use_single_node(GB)
    assert await lone.here("LaunchRepairOperation", {"repairType": kind}) is None
    (worker,) = (w for w in await lone.here("ListWorkers") if "repair worker" in w["name"])
    assert worker["progress"] == "0 (0)"


async def test_clearing_the_resync_queue(lone: Lone) -> None:
    await lone.context.blocks.queue_resync(BLOCK)
    await lone.here("LaunchRepairOperation", {"repairType": "clearResyncQueue"})
    (worker,) = (w for w in await lone.here("ListWorkers") if "clearing" in w["name"])
    assert worker["state"] == "idle", "it waits for the runner, which this test does not start"


async def test_one_repair_of_a_kind_at_a_time(lone: Lone) -> None:
    await lone.here("LaunchRepairOperation", {"repairType": "rebalance"})
    parameters = {"node": "self", "body": {"repairType": "rebalance"}}
    again = await lone.do("LaunchRepairOperation", parameters)
    assert "is already running" in again["error"][HERE.hex()]


async def test_what_the_rpc_port_serves(lone: Lone) -> None:
    operations = bound_operations(lone.context)
    assert set(operations) == set(OPERATIONS)
    assert (await lone.refused("MakeCoffee")).code == "NoSuchEndpoint"
    assert await operations["GetClusterLayout"](None) == await lone.do("GetClusterLayout")


@pytest.mark.parametrize("disks", [1, 2])
async def test_each_disk_of_two_data_directories_counts_once(
    lone: Lone, disks: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = lone.context.blocks.files
    (first,) = files.directory_spaces()
    second = replace(first, path="/more", device=first.device + disks - 1)
    monkeypatch.setattr(files, "directory_spaces", lambda: [first, second])
    space = (await lone.here("GetNodeInfo"))["dataPartition"]
    assert space["total"] == disks * shutil.disk_usage(tmp_path).total
