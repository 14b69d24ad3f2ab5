"""Tests that no operation, page or command costs a round trip for each bucket, key or account, or
work that grows with their product.

Every reading admin operation, console route and listing command is found by its declaration, and
runs at two sizes in a cluster with 200 ms links. A new one is therefore measured too.
"""

from __future__ import annotations

import asyncio
import importlib
import inspect
import sys
from collections.abc import Awaitable, Callable
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from types import SimpleNamespace
from typing import Any, NamedTuple

import pytest
from aiohttp.test_utils import make_mocked_request

from garage_lite.cli.grammar import COMMANDS, GLOBAL_OPTIONS
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.parse import parse
from garage_lite.core.errors import CallerError
from garage_lite.core.net.rpc.session import JSON_API, operations_handler
from garage_lite.core.store.share_links import ShareLink, ShareLinks
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.node import Node
from garage_lite.server.admin_context import admin_context
from garage_lite.server.listeners import _s3_context
from garage_lite.services.operations import OPERATIONS
from garage_lite.web.admin.handlers.health_probes import observe
from garage_lite.web.admin.metrics import MetricSources, metrics_text
from garage_lite.web.admin.operations import bound_operations, call
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.admin.protocol.members import Scope
from garage_lite.web.console.auth.origin_check import OriginCheck
from garage_lite.web.console.handlers.member_operations import call_as_member
from garage_lite.web.console.routes import MODULES
from garage_lite.web.console.state.context import (
    AccessLevel,
    AttachedNode,
    Console,
    RequestContext,
)
from garage_lite.web.console.state.traffic_history import TrafficHistory
from garage_lite.web.s3.service import S3Service
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.loop import run
from tests.sim.harness.network import LinkConditions
from tests.support.sigv4 import Signer
from tests.web.admin import large_catalog as catalog

pytestmark = pytest.mark.tier("slow")

ROUND_TRIP = 0.2
SMALL, LARGE = 40, 400
BACKGROUND_CALLS = 10_000
"""What the workers and leases may add to a measurement. A product of the sizes is 160,000."""
BUCKET, NAME = catalog.bucket_id(0).hex(), catalog.name_of(0)
PARAMETERS = {
    "id": BUCKET,
    "bucketId": BUCKET,
    "node": "*",
    "name": "member",
    "key": "file",
}
OWN_PARAMETERS: dict[str, dict[str, Any]] = {
    "GetKeyInfo": {"id": catalog.WIDE_KEY},
    "GetKeyLastUse": {"id": catalog.WIDE_KEY},
    "GetAdminTokenInfo": {"search": "key-0"},
}
ARGUMENTS = {"BUCKET": NAME, "KEY": catalog.MEMBER_KEY, "NAME": "member", "TOKEN": "key-0"}
LISTING_VERBS = {
    "list",
    "info",
    "status",
    "stats",
    "troubles",
    "health",
    "events",
    "show",
    "history",
}
CHANGES = (
    "key delete-expired --yes",
    "admin-token delete-expired --yes",
    f"key delete --yes {catalog.WIDE_KEY}",
    "account delete --yes member",
)
"""The commands that change many entries. They run last."""
NOT_MEASURED = {
    "CheckDomain",
    "CheckReachability",
    "/api/nearby",
    "/api/box/addresses",
    "ListImportDisks",
}
"""These look at the real network or the real disks."""
REFUSED = {
    *("/api/backup/places", "/api/box/report", "/api/endpoints/applications", "/api/update"),
    *("/api/jobs", "/api/jobs/{job}", "/api/pairing/newcomer", "/api/drives/address"),
    *(f"/api/objects/{{bucket}}/{each}" for each in ("content", "thumbnail", "versions")),
    *("/api/objects/{bucket}/uploads/{upload}", "/api/devices/progress"),
    *("BrowseBackup", "GetBackupStatus", "ListBackupGenerations", "backup status"),
    *("GetBlockInfo", "GetCurrentAdminTokenInfo", "GetImport", "GetWorkerInfo", "InspectObject"),
    *("GetDynamicDns", "GetHttpsStatus", "ListClusterInvitations", "ListFriends"),
    *("PreviewBucketPurge", "auto-update status", "block info 1", "domain status"),
    *("dynamic-dns status", "friend list", "PreviewBackupRestore"),
    "/api/search",  # It reads the files of each bucket, and stops at a time limit.
}
"""What fails here, because it needs a service, an appliance or an entry that the test lacks."""

Work = Callable[[], Awaitable[Any]]


class Cost(NamedTuple):
    round_trips: float
    peer_calls: int
    function_calls: int
    longest_turn: int
    """The most function calls in one iteration of the event loop."""


class CallCounter:
    """Counts the calls of the product's Python functions, on all nodes."""

    def __init__(self) -> None:
        self.total = self.longest_turn = self._turn_start = 0

    def profile(self, frame: Any, event: str, argument: Any) -> None:
        if event == "call" and frame.f_globals.get("__name__", "").startswith("garage_lite."):
            self.total += 1

    def end_turn(self) -> None:
        self.longest_turn = max(self.longest_turn, self.total - self._turn_start)
        self._turn_start = self.total


async def start_admin(node: Node) -> AdminContext:
    mesh: Any = SimpleNamespace(published_addresses=tuple, bound=None)
    admin = admin_context(node, mesh)
    admin = replace(admin, mesh=None, facts=replace(admin.facts, s3_port=3900))
    node.cluster.endpoints.serve(JSON_API, operations_handler(bound_operations(admin)))
    return admin


async def store_catalog(count: int, node: Node) -> None:
    await catalog.store(node.tables.replica, catalog.catalog_rows(count))


async def add_links(count: int, admin: AdminContext, node: Node) -> None:
    links, now_ms = ShareLinks(admin.settings, admin.catalog, node.key.node), admin.clock.now_ms()
    for number in range(0, count, 4):
        bucket = catalog.bucket_id(number).hex()
        link = ShareLink(f"token{number}", bucket, "file", "etag", now_ms + 10**9)
        await links.add(link, now_ms)


def operations(admin: AdminContext) -> dict[str, Work]:
    found: dict[str, Work] = {}
    for name, operation in OPERATIONS.items():
        if operation.audit_text is None:
            fields = {each: PARAMETERS[each] for each in operation.query if each in PARAMETERS}
            found[name] = partial(call, admin, name, OWN_PARAMETERS.get(name, fields))
    return found


def pages(admin: AdminContext, node: Node) -> dict[str, Work]:
    platform = node.platform
    console = Console(node.monitored_files, "/", platform.clock, platform.entropy, OriginCheck([]))
    s3 = _s3_context(node, admin, asyncio.Future())
    console.node = AttachedNode(None, admin, s3, TrafficHistory(platform.clock, list))

    def request(path: str, is_member: bool) -> RequestContext:
        if path == "/api/mass-changes/watching":
            path += f"?accessKeyId={catalog.MEMBER_KEY if is_member else catalog.WIDE_KEY}"
        sent = make_mocked_request("GET", path, {"Host": "localhost"})
        sent.transport.is_closing.return_value = False
        sent.transport.get_extra_info = {}.get
        account = admin.catalog.account(catalog.MEMBER.id) if is_member else None
        session: Any = SimpleNamespace(id="", account="", is_remembered=False, digest="")
        return RequestContext(console, sent, {"bucket": BUCKET, "job": ""}, session, account)

    found: dict[str, Work] = {}
    for route in (route for module in MODULES for route in module.ROUTES):
        if route.method == "GET" and route.path.startswith("/api/"):
            found[route.path] = partial(route.handler, request(route.path, False))
            if route.access is AccessLevel.MEMBER:
                found[f"{route.path} as member"] = partial(route.handler, request(route.path, True))
    for name, operation in OPERATIONS.items():
        if operation.audit_text is None and (rule := operation.members) is not None:
            fields = {each: BUCKET for each in operation.query if each in ("id", "bucketId")}
            fields = {"id": catalog.MEMBER_KEY} if rule.scope is Scope.KEY else fields
            found[f"{name} as member"] = partial(call_as_member, request("/", True), name, fields)
    for label, key in (("key", catalog.WIDE_KEY), ("member", catalog.MEMBER_KEY)):
        for path in ("/", "/minio/admin/v3/datausageinfo"):
            found[f"S3 {path} as {label}"] = partial(s3_request, S3Service(s3), admin, path, key)
    return found


async def s3_request(service: S3Service, admin: AdminContext, path: str, key: str) -> None:
    now = datetime.fromtimestamp(admin.clock.now_ms() / 1000, UTC)
    signer = Signer("localhost", key, catalog.SECRET, admin.facts.region, now=now)
    headers = signer.sign("GET", path)
    sent = make_mocked_request("GET", path, headers)
    exchange: Any = SimpleNamespace(
        **{"method": "GET", "target": path, "headers": sent.headers, "payload": sent.content},
        requester="-",
        **{"request_id": "1", "address": "127.0.0.1", "protocol": None, "send_continue": None},
    )
    response = await service.handle(exchange)
    assert NAME.encode() in response.body


def commands(admin: AdminContext) -> dict[str, Work]:
    async def send(operation: str, parameters: Any, seconds: float) -> Any:
        await asyncio.sleep(ROUND_TRIP / 4)  # A request for each entry would add up.
        try:
            return await call(admin, operation, parameters)
        except AdminError as error:
            raise PeerFailed(error.code, error.message, error.status) from error

    lines = [
        " ".join([*path, *(ARGUMENTS.get(p.name, "1") for p in each.positionals if p.required)])
        for path, each in COMMANDS.items()
        if each.run and path[-1] in LISTING_VERBS
    ]
    found: dict[str, Work] = {}
    for line in (*lines, *CHANGES):
        command, values = parse(line.split(), commands=COMMANDS, global_options=GLOBAL_OPTIONS)
        module, _, name = command.run.partition(":")
        function = getattr(importlib.import_module(f"garage_lite.cli.{module}"), name)
        if inspect.iscoroutinefunction(function):  # The others don't ask a running node.
            found[line] = partial(function, Context(values, {}), Api(send, admin.facts.node.hex()))
    return found


async def measure(cluster: Cluster, work: Work) -> Cost | None:
    """Return None if the request is refused."""
    counter, loop, peers = CallCounter(), cluster.loop, cluster.nodes[0].peers
    begun, calls = loop.time(), peers.calls
    loop.observe(counter.end_turn, 1)
    sys.setprofile(counter.profile)
    try:
        await work()
    except AdminError, CallerError, CommandFailed:
        return None
    finally:
        sys.setprofile(None)
    counter.end_turn()
    round_trips = round((loop.time() - begun) / ROUND_TRIP, 1)
    return Cost(round_trips, peers.calls - calls, counter.total, counter.longest_turn)


async def costs_with(count: int) -> dict[str, Cost | None]:
    links = LinkConditions(delay=ROUND_TRIP / 2, jitter=0)
    cluster = Cluster(asyncio.get_running_loop(), 7, nodes=4, link_conditions=links)
    await cluster.start()
    admins = [await each.run(start_admin) for each in cluster.nodes]
    for each in cluster.nodes:
        await each.run(partial(store_catalog, count))
    admin = admins[0]
    await cluster.nodes[0].run(partial(add_links, count, admin))
    await asyncio.sleep(20)

    async def metrics() -> str:
        return metrics_text(admin, MetricSources(3, None))

    async def measure_all(node: Node) -> dict[str, Cost | None]:
        background = {"/metrics": metrics, "health check": partial(observe, admin)}
        found = operations(admin) | pages(admin, node) | background | commands(admin)
        costs = {}
        for name in found:
            if name not in NOT_MEASURED:
                await asyncio.sleep(1)
                # The cache of rights holds the small catalog but not the large one.
                admin.catalog._identities.clear()
                costs[name] = await measure(cluster, found[name])
        return costs

    costs = await cluster.nodes[0].run(measure_all)
    for each in cluster.nodes:
        await each.stop()
    return costs


def faults(name: str, small: Cost, large: Cost) -> list[str]:
    found = []
    # A command may send several requests, and a renewal of the lease may fall into any of them.
    if large.round_trips > max(5, small.round_trips + 1):
        found.append("round trips")
    if large.peer_calls > small.peer_calls + 20 and not name.startswith("/api/links"):
        found.append("peer calls")  # Each link's file is looked up, but all at once.
    if large.function_calls > 12 * small.function_calls + BACKGROUND_CALLS:
        found.append("work")
    if large.longest_turn > 50 * LARGE and name not in CHANGES:
        found.append("work without yielding")
    return [f"{name}: {each}, from {small} to {large}" for each in found]


def test_no_listing_grows_faster_than_its_entries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.sim.harness.cluster.LOG_FILE_BYTES", 4 << 20)
    small, large = run(costs_with(SMALL)), run(costs_with(LARGE))
    measured = [name for name in large if small[name] and large[name]]
    assert [each for name in measured for each in faults(name, small[name], large[name])] == []
    assert {name.removesuffix(" as member") for name in large.keys() - measured} == REFUSED
    for name in ("GetClusterStatistics", "ListBucketsInfo", "ListBucketsInfo as member"):
        assert large[name].round_trips <= 3
