"""Waits until real nodes agree, through the Admin API and the metrics of any release."""

from __future__ import annotations

import contextlib
import re
import time
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any

from garage_lite.core.block.resync import ARRIVAL_US
from garage_lite.core.workers.block.presence import SAMPLE_BLOCKS
from garage_lite.core.workers.block.resync import POLL_SECONDS
from tests.support.process import NodeProcess
from tests.support.waiting import SECONDS_MAX, until

_SYNC_METRIC = re.compile(r'(?m)^rpc_(\w+)_counter\{(.*rpc_endpoint="sync/(\w+)".*)\} (\d+)$')
_DUE_SECONDS = ARRIVAL_US / 1e6 + POLL_SECONDS
"""A node has tried to fetch a missing block this long after it got the block's reference."""

Wait = Callable[[Callable[[], Any]], Any]


def settle(nodes: Sequence[NodeProcess], seconds: float = SECONDS_MAX) -> None:
    """Wait until the running ones of `nodes` agree. Raises AssertionError after `seconds`.

    They then have the same layout with no change in progress, the same catalog, the same rows in
    each shard that they share, and every block that these rows assign to them. Clients must not
    write meanwhile. This starts anti-entropy, so it cannot show that nodes catch up unprompted.
    """
    running = [node for node in nodes if node.process is not None]
    deadline = time.monotonic() + seconds

    def logs() -> str:
        return "\n".join(node.log_tail() for node in running)

    def wait(condition: Callable[[], Any]) -> Any:
        return until(condition, max(0, deadline - time.monotonic()), pause=0.1, log=logs)

    layout = wait(lambda: _common_layout(running))
    with_role = {role["id"] for role in layout["roles"]}
    members = {node: name[:16] for node in running if (name := _node_id(node)) in with_role}
    if len(members) > 1:
        wait(lambda: _compare_rows(members, wait))
        all_due_at = time.monotonic() + _DUE_SECONDS
        for node in members:
            _ask(node, "RetryBlockResync", {"all": True})
        for node in members:
            _wait_for_blocks(node, all_due_at, wait)


def is_layout_stable(node: NodeProcess) -> bool:
    """Return whether `node` knows of no layout change in progress."""
    return not node.asked("GetClusterLayoutHistory")["updateTrackers"]


def _common_layout(nodes: Sequence[NodeProcess]) -> dict[str, Any] | None:
    first, *others = (node.asked("GetClusterLayout") for node in nodes)
    names = ("version", "roles", "stagedRoleChanges")
    is_same = all(other[name] == first[name] for other in others for name in names)
    return first if is_same and all(map(is_layout_stable, nodes)) else None


def _compare_rows(members: dict[NodeProcess, str], wait: Wait) -> bool:
    """Run a round of anti-entropy on each node, and return whether all digests were equal.

    An idle worker alone proves nothing: it may not have begun, or may have given up on a peer. So
    each node must have asked each other one for digests, without a failure. A node that finds a
    difference goes on to ask for hashes or ranges.
    """
    before = {node: (_sync_calls(node), _sync_worker(node)["errors"]) for node in members}
    for node in members:
        _ask(node, "LaunchRepairOperation", {"repairType": "tables"})

    def has_finished(node: NodeProcess) -> bool:
        calls = _sync_calls(node) - before[node][0]
        peers = (name for peer, name in members.items() if peer is not node)
        if not all(calls["request", "digests", name] for name in peers):
            return False
        worker = _sync_worker(node)
        is_recovering = any("recovering" in line for line in worker["freeform"])
        return worker["state"] == "idle" and not worker["queueLength"] and not is_recovering

    for node in members:
        wait(lambda node=node: has_finished(node))
    for node, (calls, errors) in before.items():
        kinds = {key[:2] for key in _sync_calls(node) - calls if key[2] in members.values()}
        if kinds != {("request", "digests")} or _sync_worker(node)["errors"] != errors:
            return False
    return True


def _sync_calls(node: NodeProcess) -> Counter[tuple[str, str, str]]:
    """Count the node's anti-entropy calls by metric ("request" or a failure), endpoint and peer."""
    with contextlib.closing(node._admin_connection()) as connection:
        connection.request("GET", "/metrics", headers=node.admin_headers())
        reply = connection.getresponse()
        text = reply.read().decode()
    assert reply.status == 200, text
    return Counter(
        {
            (metric, endpoint, re.search(r'\bto="(\w+)"', labels)[1]): int(count)
            for metric, labels, endpoint, count in _SYNC_METRIC.findall(text)
            if endpoint in ("digests", "hashes", "ranges")
        }
    )


def _wait_for_blocks(node: NodeProcess, all_due_at: float, wait: Wait) -> None:
    """Wait until the node has all blocks that it has references to.

    A missing block is always in the resync queue, but so is one that waits for its deletion. The
    health report tells them apart in a sample of the queue. For a longer queue, and in
    0.1.0 (data format 1), which has no such report, each queued fetch must have had its turn
    without an error.
    """

    def has_tried_all() -> bool:
        if time.monotonic() < all_due_at:
            return False
        is_idle = all(each["state"] == "idle" for each in _workers(node, "Block resync worker"))
        return is_idle and not _ask(node, "ListBlockErrors")

    def reports_all() -> bool:
        report = _ask(node, "GetNodeHealth")
        if any(report.get(name) for name in ("checking", "fetching", "gaining")):
            return False
        return report["resyncQueueLen"] <= SAMPLE_BLOCKS or has_tried_all()

    if _has_health_report(node):
        wait(reports_all)
    elif _knows_any_block(node, wait):
        wait(has_tried_all)


def _has_health_report(node: NodeProcess) -> bool:
    try:
        _ask(node, "GetNodeHealth")
    except AssertionError as error:
        if "NoSuchEndpoint" not in str(error):
            raise
        return False
    return True


def _knows_any_block(node: NodeProcess, wait: Wait) -> bool:
    """Let the node go through its references and blocks, and queue those that do not match."""
    name = "Block refcount repair worker"
    _ask(node, "LaunchRepairOperation", {"repairType": "blockRc"})
    wait(lambda: _workers(node, name)[-1]["state"] == "done")
    return _workers(node, name)[-1]["progress"] != "0 (0)"


def _sync_worker(node: NodeProcess) -> dict[str, Any]:
    (worker,) = _workers(node, "Table sync worker")
    return worker


def _workers(node: NodeProcess, name: str) -> list[dict[str, Any]]:
    return [each for each in _ask(node, "ListWorkers", {}) if each["name"].startswith(name)]


def _node_id(node: NodeProcess) -> str:
    return _ask(node, "GetNodeInfo")["nodeId"]


def _ask(node: NodeProcess, operation: str, body: object = None) -> Any:
    response = node.asked(f"{operation}?node=self", body)
    assert not response["error"], response
    (result,) = response["success"].values()
    return result
