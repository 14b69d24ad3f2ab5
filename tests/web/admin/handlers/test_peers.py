"""Tests for the peer operations, on a single node that is attached to a real mesh."""

from __future__ import annotations

from typing import Any

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.layout.roles import Parameters
from garage_lite.core.wire.pairing.invitation import decode
from garage_lite.web.admin.handlers.cluster import STATUS_FACT, peer_json, status_for_peers
from garage_lite.web.admin.handlers.health_probes import safety
from garage_lite.web.admin.openapi import document
from garage_lite.web.admin.operations import call
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import AdminError
from tests.core.net.mesh.mesh_world import full_mesh, nodes
from tests.web.admin.conftest import Lone, with_workers
from tests.web.admin.handlers.peers import beside
from tests.web.admin.schema_check import Checker


async def test_connect_and_status(lone: Lone, monkeypatch: pytest.MonkeyPatch) -> None:
    async with nodes(2) as (a, b):
        context = beside(lone, a)
        resync = context.workers.resync
        resync._due, resync._per_second = 600, 5.0
        monkeypatch.setattr(type(resync), "length", 600)
        told = await status_for_peers(context)
        b.running.publish_fact(STATUS_FACT, lambda: told)
        results = await call(
            context, "ConnectClusterNodes", [str(b.peer), "what", f"{'00' * 32}@127.0.0.1:1"]
        )
        assert results[0] == {"success": True, "error": None}
        assert [result["success"] for result in results[1:]] == [False, False]
        assert "can't reach" in results[2]["error"]
        status = await call(context, "GetClusterStatus", None)
        shown = next(node for node in status["nodes"] if node["id"] == b.id.hex())
        assert shown["isUp"]
        assert shown["addr"] == str(b.peer.address)
        assert shown["hostname"] == "attic"
        assert shown["garageVersion"] == "v2.5.0+lite.0.1.0"
        assert shown["resyncQueueLen"] == 600
        assert "resyncSecsLeft" not in shown
        detailed = await call(context, "GetClusterStatus", {"details": True})
        assert [node["resyncSecsLeft"] for node in detailed["nodes"]] == [120, 120]
        assert shown["metadataPartition"]["total"] > 0
        health = await call(context, "GetClusterHealth", None)
        assert (health["knownNodes"], health["connectedNodes"]) == (2, 2)
        await b.stop()
        await full_mesh([a])
        status = await call(context, "GetClusterStatus", None)
        shown = next(node for node in status["nodes"] if node["id"] == b.id.hex())
        assert not shown["isUp"]
        assert shown["hostname"] == "attic"
        assert shown["lastSeenSecsAgo"] == 0
        assert "metadataPartition" not in shown


@pytest.mark.parametrize(("recovering", "quorums"), [(False, 256), (True, 0)])
async def test_a_peer_that_is_recovering_counts_for_no_quorum(
    lone: Lone, recovering: bool, quorums: int
) -> None:
    async with nodes(2) as (a, b):
        context = beside(lone, a)
        there = with_workers(context, is_recovering=lambda: recovering)
        told = await status_for_peers(there)
        b.running.publish_fact(STATUS_FACT, lambda: told)
        await a.running.connect_to(b.peer)
        role = {"id": b.id.hex(), "zone": "z", "capacity": 10**9, "tags": []}
        await call(context, "UpdateClusterLayout", {"roles": [role]})
        await call(context, "ApplyClusterLayout", {"version": 1})
        found = await call(context, "GetClusterHealth", None)
        assert (found["storageNodesUp"], found["partitionsQuorum"]) == (1, quorums)


@pytest.mark.parametrize(
    ("here", "there", "copies"),
    [(False, False, 2), (False, True, 1), (True, False, 1), (True, True, 1)],
)
async def test_a_node_that_is_catching_up_counts_as_no_complete_copy(
    lone: Lone, here: bool, there: bool, copies: int
) -> None:
    async with nodes(2) as (a, b):
        context = with_workers(beside(lone, a), is_catching_up=lambda: here)
        told = await status_for_peers(with_workers(context, is_catching_up=lambda: there))
        b.running.publish_fact(STATUS_FACT, lambda: told)
        await a.running.connect_to(b.peer)
        said = {context.facts.node.hex(): here, b.id.hex(): there}
        roles = [{"id": node, "zone": "z", "capacity": 10**9, "tags": []} for node in said]
        context.layout._configured = Parameters(2)
        await call(context, "UpdateClusterLayout", {"roles": roles})
        await call(context, "ApplyClusterLayout", {"version": 1})
        assert safety(context) == (2, copies, True, True)
        status = await call(context, "GetClusterStatus", {"details": True})
        assert {node["id"]: node["catchingUp"] for node in status["nodes"]} == said


async def test_a_node_is_told_to_connect_to_itself(lone: Lone) -> None:
    """Setup scripts pass the full list of nodes to every node."""
    async with nodes(1) as (a,):
        results = await call(beside(lone, a), "ConnectClusterNodes", [str(a.peer)])
        assert results == [{"success": True, "error": None}]


async def test_another_node_does_what_it_is_asked(lone: Lone) -> None:
    async with nodes(2) as (a, b):
        await a.running.connect_to(b.peer)

        async def answer(payload: Any) -> Any:
            name, parameters, _ = payload
            assert (name, parameters["node"]) == ("GetNodeInfo", "self")
            result = {"success": {b.id.hex(): {"hostname": "cellar"}}, "error": {}}
            return {"result": result, "codes": {}}

        async def echo(request: Any) -> Any:
            return await answer(request.payload)

        b.running._endpoints.handlers["json-api"] = echo
        found = await call(beside(lone, a), "GetNodeInfo", {"node": "*"})
        assert found["success"][b.id.hex()] == {"hostname": "cellar"}
        assert found["success"][a.id.hex()]["hostname"] == "attic"


async def test_invite_admit_and_remove(lone: Lone) -> None:
    async with nodes(2) as (a, b):
        context = beside(lone, a)
        answer = await call(context, "InviteClusterNode", {"expiresInSecs": 60})
        invitation = decode(answer["joinString"])
        assert invitation.inviter == a.id
        assert answer["addresses"] == [str(a.peer.address)]
        assert answer["addressScope"] == "local"
        assert answer["expiration"] == invitation.expires_s
        await call(context, "RemoveClusterNode", {"id": b.id.hex()})
        assert not a.running.admission.admits(b.id)
        await call(context, "AdmitClusterNode", {"id": b.id.hex()})
        assert a.running.admission.admits(b.id)
        for wrong in (
            {"id": b.id.hex()[:20]},
            {"id": "x" * 64},
            {"id": a.id.hex()},
            {},
        ):
            with pytest.raises(AdminError):
                await call(context, "RemoveClusterNode", wrong)
        with pytest.raises(AdminError):
            await call(context, "InviteClusterNode", {"expiresInSecs": 10**9})
        with pytest.raises(AdminError):
            await call(context, "ConnectClusterNodes", {"not": "a list"})


async def test_invitations_are_listed_and_revoked(lone: Lone) -> None:
    async with nodes(1) as (a,):
        context = beside(lone, a)
        made = [await call(context, "InviteClusterNode", {"expiresInSecs": n}) for n in (90, 60)]
        listed = await call(context, "ListClusterInvitations", None)
        assert [each["id"] for each in listed] == [made[1]["id"], made[0]["id"]]
        assert listed[0]["joinedBy"] is None
        assert listed[0]["expiration"].endswith("Z")
        revoked = await call(context, "RevokeClusterInvitation", {"id": made[1]["id"][:8].upper()})
        assert revoked == listed[0]
        assert await call(context, "ListClusterInvitations", None) == listed[1:]
        for wrong in ({"id": made[1]["id"]}, {"id": ""}, {}):
            with pytest.raises((AdminError, InvalidArgument)):
                await call(context, "RevokeClusterInvitation", wrong)


async def test_a_node_without_an_rpc_listener_says_so(lone: Lone) -> None:
    for name in ("InviteClusterNode", "ConnectClusterNodes"):
        assert (await lone.refused(name, [] if name.startswith("C") else {})).code == (
            "NotImplemented"
        )


@pytest.mark.parametrize("told", [None, 7, {"hostname": 7}, {"hostname": "x"}])
async def test_what_a_peer_tells_is_shown_only_in_its_form(lone: Lone, told: Any) -> None:
    async with nodes(2) as (a, b):
        b.running.publish_fact(STATUS_FACT, lambda: told)
        await a.running.connect_to(b.peer)
        (peer,) = a.running.peers()
        assert "hostname" not in peer_json(peer)


GARAGES = """
id garageVersion addr hostname isUp lastSeenSecsAgo role draining dataPartition metadataPartition
resyncQueueLen
"""
"""The fields of a node in Garage 2.5's status. Its Go client accepts no others."""


async def test_answers_are_as_the_openapi_document_says(lone: Lone) -> None:
    async with nodes(2) as (a, b):
        context = beside(lone, a)
        invited = await _as_described(context, "InviteClusterNode", {"expiresInSecs": 60})
        await _as_described(context, "ListClusterInvitations")
        await _as_described(context, "RevokeClusterInvitation", {"id": invited["id"]})
        told = await status_for_peers(context)
        b.running.publish_fact(STATUS_FACT, lambda: told)
        await _as_described(context, "AdmitClusterNode", {"id": b.id.hex()})
        await _as_described(context, "ConnectClusterNodes", [str(b.peer), "what"])
        status = await _as_described(context, "GetClusterStatus")
        assert not {name for node in status["nodes"] for name in node} - set(GARAGES.split())
        await _as_described(context, "GetClusterStatus", {"details": True})
        await _as_described(context, "RemoveClusterNode", {"id": b.id.hex()})


async def _as_described(context: AdminContext, name: str, parameters: Any = None) -> Any:
    answer = await call(context, name, parameters)
    (shown,) = document()["paths"][f"/v2/{name}"].values()
    schema = shown["responses"]["200"]["content"]["application/json"]["schema"]
    assert Checker(document()).faults(answer, schema, name) == []
    return answer
