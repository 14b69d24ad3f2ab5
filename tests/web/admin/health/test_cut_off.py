"""Tests what a node says and offers when the only path to another node is lost."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

from garage_lite.cli.remote.health import summary_lines
from tests.web.admin.conftest import HERE, lone
from tests.web.admin.health.layouts import lay_out

__all__ = ["lone"]

HUB, OTHER = "ab" * 32, "cd" * 32


async def survivor(lone, *relayed):
    """Return the node an hour after its start, with both of its peers down."""
    lone.context.layout.grows = True
    await lay_out(lone, "a", "b", "c")
    mesh = SimpleNamespace(
        relayed_pairs=lambda: {HERE: {frozenset((HERE, bytes.fromhex(n))): 0 for n in relayed}},
        peers=list,
        skews_us=list,
        facts_of=lambda node: {},
        warnings=SimpleNamespace(alarms={}, has_duplicate_id=bool, too_old=dict),
    )
    started_us = lone.context.clock.monotonic_us() - 3600 * 10**6
    return replace(lone, context=replace(lone.context, mesh=mesh, started_us=started_us))


def offered(found):
    return {each["node"]: [one["name"] for one in each["actions"]] for each in found["troubles"]}


async def test_a_node_that_may_be_on_is_neither_to_be_turned_on_nor_removed(lone):
    found = await (await survivor(lone, OTHER)).do("ListClusterTroubles")
    assert offered(found) == {
        HUB: ["wait", "new_address", "restore_kit", "shut_out"],
        OTHER: ["new_address"],
    }
    about_other = [line for line in summary_lines(found, ()) if OTHER[:16] in line]
    assert len(about_other) == 2 and all("may well be on" in line for line in about_other)
    # Released commands fail on any other kind.
    assert {each["kind"] for each in found["notices"]} <= {"offline", "checking"}
    assert found["durability"]["survival"] == "data_only" and not found["onlyPaths"]


async def test_nodes_that_had_direct_links_may_be_removed(lone):
    lone = await survivor(lone)
    found = await lone.do("ListClusterTroubles")
    assert all("fewer_copies" in offered(found)[each] for each in (HUB, OTHER))
    assert found["durability"]["survival"] == "reads_and_writes"
    assert (await lone.do("PreviewLostNodeRemoval"))["mayBeOn"] == []


async def test_it_is_removed_if_the_request_names_it(lone, monkeypatch):
    monkeypatch.setattr(f"{lone.context.workers.dead_nodes.__module__}.WATCH_SECONDS", 0)
    lone = await survivor(lone, OTHER)
    preview = await lone.do("PreviewLostNodeRemoval")
    assert [each["id"] for each in preview["mayBeOn"]] == [OTHER]
    await lone.refused("RemoveLostNodes", {"nodes": [HUB], "verdict": preview["verdict"]})
    await lone.do("RemoveLostNodes", {"nodes": [HUB, OTHER], "verdict": preview["verdict"]})
    assert list(lone.context.layout.history.current.roles) == [HERE]
    assert (await lone.do("PreviewLostNodeRemoval"))["mayBeOn"] == []
