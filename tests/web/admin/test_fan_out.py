"""Tests that multi-node operations return each node's result, even if other nodes fail."""

from __future__ import annotations

import sys
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

from garage_lite.cli.remote import maintenance
from garage_lite.cli.shell import context as cli_context
from garage_lite.core.errors import AccessDenied
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.core.net.rpc.session import JSON_API, Handler, RpcRequest, operations_handler
from garage_lite.core.text.message import said, templates_in
from garage_lite.core.wire.mux import PeerFailed, pack_payload, unpack_payload
from garage_lite.web.admin.handlers.node import SNAPSHOT_SECONDS
from garage_lite.web.admin.operations import bound_operations, call
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.operation import PEER_SECONDS
from garage_lite.web.server_messages import messages_in, translations
from tests.core.cluster.direct_peers import PeerRegistry
from tests.core.layout.build import GB, node
from tests.core.net.unchecked_cluster import unchecked_cluster
from tests.web.admin.conftest import HERE, Lone

PEER, DEAD = node(2), node(3)
ROLE = {"zone": "a", "capacity": GB, "tags": []}


class ThreeNodes:
    """A cluster of this node, a peer that responds with `answer`, and a dead node."""

    def __init__(self, lone: Lone) -> None:
        self.registry = PeerRegistry()
        here, there = Endpoints(), Endpoints()
        there.serve(JSON_API, self._answer)
        self.there = there
        cluster = unchecked_cluster(HERE, here, self.registry.peers_of(HERE, here))
        self.registry.peers_of(PEER, there)
        self.context = replace(lone.context, cluster=cluster)
        here.serve(JSON_API, operations_handler(bound_operations(self.context)))
        self.asked: list[Any] = []
        self.answer: Any = {"success": {PEER.hex(): "well"}, "error": {}}

    async def _answer(self, request: RpcRequest) -> Any:
        self.asked.append(request.payload)
        if isinstance(self.answer, Exception):
            raise self.answer
        return {"result": self.answer, "codes": templates_in(self.answer)}

    async def do(self, name: str, node: str, body: Any = None) -> Any:
        return await call(self.context, name, {"node": node, "body": body})


async def trio_with(lone: Lone) -> ThreeNodes:
    await lone.do("UpdateClusterLayout", {"roles": [{"id": DEAD.hex(), **ROLE}]})
    await lone.do("ApplyClusterLayout", {"version": 1})
    return ThreeNodes(lone)


async def test_all_answer_but_the_dead(lone: Lone) -> None:
    trio = await trio_with(lone)
    found = await trio.do("GetWorkerVariable", "*", {"variable": "scrub-tranquility"})
    assert found == {
        "success": {HERE.hex(): {"scrub-tranquility": "4"}, PEER.hex(): "well"},
        "error": {DEAD.hex(): "The node is not connected."},
    }
    body = {"node": "self", "body": {"variable": "scrub-tranquility"}}
    assert trio.asked == [["GetWorkerVariable", body, {"codes": True}]]


async def test_one_is_meant_by_its_beginning(lone: Lone) -> None:
    trio = await trio_with(lone)
    found = await trio.do("ListWorkers", PEER.hex()[:4])
    assert found == {"success": {PEER.hex(): "well"}, "error": {}}
    assert list((await trio.do("GetNodeInfo", "self"))["success"]) == [HERE.hex()]
    assert len(trio.asked) == 1


async def test_what_another_says_is_wrong_is_told_once(lone: Lone) -> None:
    trio = await trio_with(lone)
    said = "InvalidRequest (400): there is no variable x"
    trio.answer = {"success": {}, "error": {PEER.hex(): said}}
    found = await trio.do("GetWorkerVariable", PEER.hex(), {"variable": "x"})
    assert found == {"success": {}, "error": {PEER.hex(): said}}


def _over_the_wire(handler: Handler) -> Handler:
    async def handle(request: RpcRequest) -> Any:
        return unpack_payload(pack_payload(await handler(request)))

    return handle


async def test_the_messages_of_another_node_keep_their_templates(lone: Lone) -> None:
    message = said(t"the body is longer than {70_000} bytes")

    async def list_workers(parameters: Any) -> Any:
        return {"success": {PEER.hex(): [{"undone": message}]}, "error": {}}

    async def refuse(parameters: Any) -> Any:
        return {"success": {}, "error": {PEER.hex(): bad_request(message).line}}

    trio, french = await trio_with(lone), "La requête dépasse 70\u202f000 octets"
    for run, expected in ((list_workers, french), (refuse, f"InvalidRequest (400): {french}")):
        trio.there.handlers[JSON_API] = _over_the_wire(operations_handler({"ListWorkers": run}))
        found = await trio.do("ListWorkers", PEER.hex())
        assert list(translations("fr", messages_in(found)).values()) == [expected]


async def test_an_operation_that_another_node_lacks(lone: Lone) -> None:
    trio = await trio_with(lone)

    async def refuse(*_: Any, **__: Any) -> None:
        raise PeerFailed("NoSuchEndpoint", "there is no operation", 404)

    cluster = SimpleNamespace(peers=trio.context.cluster.peers, call=refuse)
    trio.context = replace(trio.context, cluster=cluster)
    found = await trio.do("CompactMetadata", PEER.hex(), {})
    expected = "there is no operation"
    assert expected in found["error"][PEER.hex()] and not found["success"]


async def test_malformed_answers(lone: Lone) -> None:
    trio = await trio_with(lone)
    for trio.answer in ("text", None, {"success": {DEAD.hex(): 1}}, {"error": 5}):
        found = await trio.do("ListWorkers", PEER.hex())
        assert found["success"] == {}
        assert found["error"] == {PEER.hex(): "The node's answer can't be read."}
    trio.answer = AccessDenied("must be sent first")
    found = await trio.do("ListWorkers", "*")
    assert list(found["success"]) == [HERE.hex()]
    assert "must be sent first" in found["error"][PEER.hex()]


async def test_a_variable_is_set_everywhere(lone: Lone) -> None:
    trio = await trio_with(lone)
    wanted = {"variable": "scrub-tranquility", "value": "9"}
    trio.answer = {"success": {PEER.hex(): wanted}, "error": {}}
    found = await trio.do("SetWorkerVariable", "*", wanted)
    assert found["success"] == {HERE.hex(): wanted, PEER.hex(): wanted}
    assert lone.context.workers.variables.get("scrub-tranquility") == "9"


def test_limits_are_nested() -> None:
    """The client's timeout must be longer than the node's timeout for its peers."""
    assert PEER_SECONDS < cli_context.CALL_SECONDS
    assert SNAPSHOT_SECONDS < maintenance.SNAPSHOT_SECONDS


async def test_a_peers_health_check_loads_no_types(lone: Lone, monkeypatch) -> None:
    for name in ("protocol.validation", "api.common", "api.health"):
        monkeypatch.setitem(sys.modules, f"garage_lite.web.admin.{name}", None)  # imports now fail
    found = await call(lone.context, "GetNodeHealth", {"node": "self", "body": {}})
    assert found["success"][HERE.hex()]["troubles"] == []
