"""Tests that a real node detects a missing disk or a wrong clock."""

from __future__ import annotations

import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from blake3 import blake3

from garage_lite.core.errors import StorageFailed
from garage_lite.core.ids import BlockHash
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.system import SystemClock
from garage_lite.web.admin.handlers.health_probes import display_name, safety
from garage_lite.web.admin.operations import call
from tests.core.net.mesh.mesh_world import full_mesh, nodes
from tests.core.net.unchecked_cluster import unchecked_cluster
from tests.support.waiting import until_async
from tests.web.admin.conftest import HERE, Lone, lone, with_workers

__all__ = ["lone"]


async def kinds(lone: Lone) -> dict[str, Any]:
    found = (await lone.do("ListClusterTroubles"))["troubles"]
    return {trouble["kind"]: trouble for trouble in found}


async def test_a_disk_that_is_gone_is_noticed_and_back_is_back(lone: Lone) -> None:
    (directory,) = lone.context.blocks.files.directories
    assert await kinds(lone) == {}
    shutil.move(directory.path, f"{directory.path}.away")
    (trouble,) = (await kinds(lone)).values()
    assert trouble["kind"] == "disk_failed" and trouble["detail"]["name"] == "attic"
    offered = [action["name"] for action in trouble["actions"]]
    assert offered == ["check_cable", "replace_disk", "restore_backup"], "no node has another copy"
    shutil.move(f"{directory.path}.away", directory.path)
    assert await kinds(lone) == {}


async def test_nothing_is_written_where_the_metadata_failed(lone: Lone) -> None:
    role = {"id": HERE.hex(), "zone": "z", "capacity": 10**9, "tags": []}
    await lone.do("UpdateClusterLayout", {"roles": [role]})
    await lone.do("ApplyClusterLayout", {"version": 1})
    assert (await lone.do("ListClusterTroubles"))["safety"]["writable"]
    lone.context.metadata._stop_writing("the disk is gone")
    found = await lone.do("ListClusterTroubles")
    assert found["safety"] | {"writable": False, "readable": True} == found["safety"]
    (trouble,) = found["troubles"]
    assert trouble["kind"] == "metadata_failed"
    assert trouble["actions"][0]["name"] == "restart"
    listed = await lone.do("ListDisks", {"node": "self", "body": {}})
    states = [each["state"] for each in listed["success"][HERE.hex()]["disks"]]
    assert states == ["failed", "working"]


async def test_a_node_that_gets_its_rows_back_is_no_copy(lone: Lone) -> None:
    role = {"id": HERE.hex(), "zone": "z", "capacity": 10**9, "tags": []}
    await lone.do("UpdateClusterLayout", {"roles": [role]})
    await lone.do("ApplyClusterLayout", {"version": 1})
    found = safety(with_workers(lone.context, is_recovering=lambda: True))
    assert (found.least, found.readable, found.writable) == (0, False, False)


async def test_metadata_that_can_not_be_read_are_noticed(lone: Lone, tmp_path: Path) -> None:
    await lone.bucket()
    await lone.context.metadata.flush()
    (segment,) = (tmp_path / "meta").rglob("segment-*")
    segment.with_name(segment.name.replace("segment", "parity")).unlink()
    with segment.open("r+b") as file:
        file.write(bytes(40))
    with pytest.raises(StorageFailed):
        for _ in lone.context.metadata.scan(b"", b"\xff"):
            pass
    (trouble,) = (await kinds(lone)).values()
    assert trouble["kind"] == "metadata_damaged"
    assert segment.name in trouble["detail"]["reason"]


async def test_a_lone_node_says_that_pieces_of_files_are_lost(lone: Lone) -> None:
    """The node has no peer to fetch the blocks from, so some objects cannot be read."""
    await lone.put(await lone.bucket(), b"holiday.jpg", bytes(2 << 20))
    block = BlockHash(blake3(bytes(1 << 20)).digest())
    await lone.context.blocks.files.delete(block)
    assert await kinds(lone) == {}
    await lone.context.blocks.queue_resync(block)
    assert await lone.context.workers.resync.step()
    (trouble,) = (await kinds(lone)).values()
    assert trouble["kind"] == "blocks_missing" and trouble["detail"]["count"] == 1
    assert trouble["actions"]


async def test_a_node_is_called_what_its_owner_calls_it(lone: Lone) -> None:
    """Appliances flashed from the same image all have the same host name."""
    here, other = lone.context.facts.node, bytes(32)
    assert display_name(lone.context, here) == "attic"
    tags = {here: ["geo:48.85,2.35", "ssd", "cellar"], other: ["ssd"]}
    roles = [
        {"id": node.hex(), "zone": node.hex()[:4], "capacity": 10**9, "tags": own}
        for node, own in tags.items()
    ]
    await lone.do("UpdateClusterLayout", {"roles": roles})
    await lone.do("ApplyClusterLayout", {"version": lone.context.layout.history.current.number + 1})
    assert display_name(lone.context, here) == "cellar"


async def test_a_clock_that_differs_from_all_others_is_the_wrong_one(lone: Lone) -> None:
    async with nodes(3) as (a, b, c):
        late = SystemClock()
        now_us = late.now_us
        late.now_us = lambda: now_us() - 7_200_000_000  # type: ignore[method-assign]
        a.running._local.clock = late
        await a.running.connect_to(b.peer)
        await a.running.connect_to(c.peer)
        await full_mesh([a, b, c])
        seen = {}
        for node in (a, b):
            facts = replace(lone.context.facts, node=node.id)
            cluster = unchecked_cluster(node.id, Endpoints(), node.running)
            context = replace(lone.context, mesh=node.running, facts=facts, cluster=cluster)
            await until_async(lambda node=node: len(node.running.skews_us()) == 2)  # type: ignore[misc]
            found = (await call(context, "ListClusterTroubles", None))["troubles"]
            seen[node.id] = [each["detail"]["seconds"] for each in found]
        (seconds,) = seen[a.id]
        assert abs(seconds + 7200) < 60, "it is two hours late"
        assert seen[b.id] == [], "one of its two peers agrees with it"
