"""The maintenance commands: `worker`, `repair`, `meta` and `json-api`.

`repair --follow` shows the progress of the launched workers until all of them have finished.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Callable, Container, Mapping
from typing import Final

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.follow import follow
from garage_lite.cli.shell.progress import showing_elapsed
from garage_lite.cli.shell.tables import Row, age, or_dash, print_table, short_id
from garage_lite.core.text.documents import json_problem, repair_json
from garage_lite.core.text.normalize import decode_text, printable
from garage_lite.core.text.plurals import format_count
from garage_lite.units import format_size
from garage_lite.web.admin.api import NodeCall, ops
lazy from garage_lite.web.admin.api.common import MultiResponse
lazy from garage_lite.web.admin.api.node import (
    LocalCompactMetadataResponse,
    RepairType,
    WorkerInfoResp,
)

POLL_SECONDS: Final = 1.0
_PERMANENT_WORKERS: Final = {"scrub": "Block scrub worker", "tables": "Table sync worker"}
"""Repairs that wake a permanent worker."""

_TEMPORARY_WORKERS: Final = {
    "aliases": "bucket_alias repair worker",
    "block-rc": "Block refcount repair worker",
    "block-refs": "block_ref repair worker",
    "blocks": "Block repair worker",
    "clear-resync-queue": "Resync queue clearing worker",
    "mpu": "multipart_upload repair worker",
    "rebalance": "Block rebalance worker",
    "versions": "version repair worker",
}
"""The worker that each other repair starts. Jobs may appear in the list beside it."""
_WAKING_POLLS: Final = 2
"""A permanent worker that is still idle after this many polls had nothing to do."""

WorkersByNode = dict[str, dict[int, "WorkerInfoResp"]]
"""The status of each worker, by node and worker id."""
RepairByNode = dict[str, "WorkerInfoResp | None"]
"""The status of the repair's worker on each node, if the node has one."""


async def _fetch_workers(context: Context, api: Api) -> WorkersByNode:
    responses = await _on_nodes(context, api, ops.ListWorkers({}))
    return {
        name: {worker["id"]: worker for worker in workers}
        for name, workers in responses["success"].items()
    }


async def _follow_repair(
    context: Context, api: Api, before: WorkersByNode, launched: list[str]
) -> None:
    """Wait until the repair has finished on the nodes where it was launched, and print the results.

    Raises CommandFailed if the repair had errors or its worker disappeared.
    """
    what, polls = context.values["what"], 0

    async def refresh(_: object = None) -> RepairByNode:
        nonlocal polls
        seen = await _fetch_workers(context, api)
        polls += 1
        return {
            name: _repair_worker(what, seen.get(name, {}), before.get(name, {}))
            for name in launched
        }

    def is_running(found: RepairByNode) -> bool:
        return bool(_running(found)) or (what in _PERMANENT_WORKERS and polls <= _WAKING_POLLS)

    interrupted = "The repair continues in the background; see `garage-lite worker list`."
    found = await follow(
        refresh(),
        is_running,
        refresh,
        _progress_text,
        pause=POLL_SECONDS,
        interrupted=interrupted,
    )
    _print_results(found, before)


def _repair_worker(
    what: str, workers: Mapping[int, WorkerInfoResp], before: Container[int]
) -> WorkerInfoResp | None:
    """Return the worker that runs the repair on one node, or None if there is none."""
    name = _PERMANENT_WORKERS.get(what) or _TEMPORARY_WORKERS[what]
    for number in sorted(workers, reverse=True):
        worker = workers[number]
        if worker["name"] == name and (what in _PERMANENT_WORKERS or number not in before):
            return worker
    return None


def _running(found: RepairByNode) -> list[tuple[str, WorkerInfoResp]]:
    return [(n, w) for n, w in found.items() if w and _is_at_work(w)]


def _is_at_work(worker: WorkerInfoResp) -> bool:
    if worker["state"] != "idle":
        return worker["state"] != "done"
    # A scrub is idle in the middle of a run while the node indexes its packs.
    is_scrub = worker["name"] == _PERMANENT_WORKERS["scrub"]
    return is_scrub and worker["progress"] is not None and "undone" not in worker


def _undone(worker: WorkerInfoResp) -> str | None:
    """Return why a worker that is idle has not finished its repair."""
    if worker["name"] in _PERMANENT_WORKERS.values():
        return worker.get("undone") or ("it was stopped" if worker["queueLength"] else None)
    if worker["state"] != "idle":
        return None
    return "; ".join(["it is paused or was stopped", *worker.get("freeform", ())])


def _progress_text(found: RepairByNode) -> str:
    """Format the progress line: `Block scrub worker on 915ea2a3: 12.50%, 40 to do; on b90a0fe8:
    ...`.

    Node ids are cut to half their usual short form, so that more nodes fit.
    """
    nodes, running = [], _running(found)
    for node, worker in running:
        parts = [worker["progress"]] if worker["progress"] is not None else []
        if worker["queueLength"] is not None:
            parts.append(f"{worker['queueLength']} queued")
        if worker["errors"]:
            parts.append(f"{format_count(worker['errors'], 'error')}")
        nodes.append(f"on {node[:8]}: {', '.join(parts) or 'working'}")
    return f"{running[0][1]['name']} {'; '.join(nodes)}" if running else ""


def _print_results(found: RepairByNode, before: WorkersByNode) -> None:
    rows: list[Row] = []
    failed = 0
    for node, worker in found.items():
        if worker is None:
            failed += 1
            rows.append(
                (short_id(node), "Error: the node no longer knows this repair. Was it restarted?")
            )
            continue
        earlier = before.get(node, {}).get(worker["id"])
        errors = worker["errors"] - (earlier["errors"] if earlier else 0)
        undone = _undone(worker)
        failed += bool(errors or undone)
        outcome = (
            f"Repair finished with {format_count(errors, 'error')}" if errors else "Repair finished"
        )
        if (worker.get("progress") or "").startswith("incomplete"):
            outcome = (
                f"Repair stopped early after {format_count(errors, 'error')}. Fix the cause and "
                "run it again"
            )
        elif worker.get("failed") and (last := worker["lastError"]):
            outcome = f"Repair failed: {last['message']}"
        elif undone:
            outcome = f"Repair incomplete: {undone}"
        rows.append((short_id(node), outcome))
    print_table(rows)
    if failed:
        raise CommandFailed(f"The repair failed on {format_count(failed, 'node')}")


_C1 = re.compile("[\x7f-\x9f]")
"""Control characters that JSON leaves unescaped but that a terminal interprets."""
_REPAIR_TYPES: Final[dict[str, RepairType]] = {
    "tables": "tables",
    "blocks": "blocks",
    "versions": "versions",
    "rebalance": "rebalance",
    "aliases": "aliases",
    "mpu": "multipartUploads",
    "block-refs": "blockRefs",
    "block-rc": "blockRc",
    "clear-resync-queue": "clearResyncQueue",
}
COMPACT_SECONDS = 6 * 3600.0 + 60
SNAPSHOT_SECONDS = 1860.0
"""Longer than a node's own timeout for a snapshot on another node."""
_WORKER_COLUMNS = "TID", "State", "Name", "Tranq", "Done", "Queue", "Errors", "Consec", "Last"
_STATES = {"busy": "Busy", "idle": "Idle", "done": "Done"}


async def worker_list(context: Context, api: Api) -> None:
    values = context.values
    call = ops.ListWorkers({"busyOnly": values["busy"], "errorOnly": values["errors"]})
    workers = await api.on_node(call, node=values["node"])
    context.json.show(workers)
    rows: list[Row] = [_WORKER_COLUMNS]
    for worker in sorted(workers, key=_worker_order):
        last, errors = worker.get("lastError"), worker["errors"]
        rows.append(
            (
                str(worker["id"]),
                _state(worker),
                worker["name"],
                or_dash(worker.get("tranquility")),
                or_dash(worker.get("progress")),
                or_dash(worker.get("queueLength")),
                str(errors) if errors else "-",
                str(worker["consecutiveErrors"]) if errors else "-",
                age(last["secsAgo"]) if last else "",
            )
        )
    print_table(rows)
    for worker in workers:
        if reason := worker.get("undone"):
            print(printable(f"Worker {worker['id']} failed: {reason}"), file=sys.stderr)


async def worker_info(context: Context, api: Api) -> None:
    text = context.values["tid"]
    if not (text.isascii() and text.isdigit()):
        raise CommandFailed(f"a task id must be a number, not {text!r}")
    worker = await api.on_node(ops.GetWorkerInfo({"id": int(text)}), node=context.values["node"])
    context.json.show(worker)
    state = _state(worker)
    if isinstance(worker["state"], dict):
        pause = worker["state"]["throttled"]["durationSecs"]
        state = f"Busy (throttled, paused for {pause:.3f}s)"
    rows: list[Row] = [
        ("Task id:", str(worker["id"])),
        ("Worker name:", worker["name"]),
        ("Worker state:", state),
        *_present("Tranquility:", worker.get("tranquility")),
        ("",),
        ("Total errors:", str(worker["errors"])),
        ("Consecutive errs:", str(worker["consecutiveErrors"])),
    ]
    last = worker.get("lastError")
    if last:
        rows += [("Last error:", last["message"]), ("Last error time:", age(last["secsAgo"]))]
    rows += [
        ("",),
        *_present("Progress:", worker.get("progress")),
        *_present("Queue length:", worker.get("queueLength")),
        *_present("Persistent errors:", worker.get("persistentErrors")),
    ]
    messages = worker.get("freeform") or ()
    if messages and len(rows[-1]) > 1:
        rows.append(("",))
    for number, line in enumerate(messages):
        rows.append(("Message:" if number == 0 else "", line))
    print_table(rows if len(rows[-1]) > 1 else rows[:-1])


def _present(title: str, value: str | int | None) -> list[Row]:
    return [] if value is None else [(title, str(value))]


def _state(worker: WorkerInfoResp) -> str:
    if worker.get("failed"):
        return "Failed"
    state = worker["state"]
    return "Busy*" if isinstance(state, dict) else _STATES.get(state, str(state))


def _worker_order(worker: WorkerInfoResp) -> tuple[int, int]:
    order = {"Busy": 0, "Busy*": 0, "Idle": 1}
    return order.get(_state(worker), 2), worker["id"]


async def worker_get(context: Context, api: Api) -> None:
    call = ops.GetWorkerVariable({"variable": context.values["variable"]})
    responses = await _on_nodes(context, api, call)
    context.json.show(responses)
    print_table(
        [
            (short_id(node), name, str(value))
            for node, variables in responses["success"].items()
            for name, value in sorted(variables.items())
        ]
    )
    _print_failures(responses)


async def worker_set(context: Context, api: Api) -> None:
    values = context.values
    call = ops.SetWorkerVariable({"variable": values["variable"], "value": values["value"]})
    responses = await _on_nodes(context, api, call)
    context.json.show(responses)
    rows = [(short_id(n), a["variable"], str(a["value"])) for n, a in responses["success"].items()]
    print_table(rows)
    _print_failures(responses)


async def _on_nodes[Response](
    context: Context, api: Api, call: NodeCall[Response]
) -> MultiResponse[Response]:
    """Call an operation on the nodes that the command line selects."""
    values = context.values
    return await api.on_nodes(call, values["all_nodes"], node=values["node"])


def _print_failures[Response](responses: MultiResponse[Response]) -> None:
    """Print each node's error, and raise CommandFailed if no node succeeded.

    As in Garage, the command does not fail if only some nodes are unreachable.
    """
    sys.stdout.flush()
    for node, message in responses["error"].items():
        print(f"{short_id(node)}: error: {printable(message)}", file=sys.stderr)
    if not responses["success"]:
        _check_all(responses)


def _check_all[Response](responses: MultiResponse[Response]) -> None:
    if responses["error"]:
        raise CommandFailed(f"{format_count(len(responses['error']), 'node')} returned an error")


async def repair(context: Context, api: Api) -> None:
    values = context.values
    what, step = values["what"], values["step"]
    if (what == "scrub") != (step is not None):
        raise CommandFailed("expected: repair scrub start|pause|resume|cancel, or another repair")
    context.require_yes("Please add --yes to start the repair operation")
    kind: RepairType = {"scrub": step} if what == "scrub" else _REPAIR_TYPES[what]
    before = await _fetch_workers(context, api) if values["follow"] else {}
    responses = await _on_nodes(context, api, ops.LaunchRepairOperation({"repairType": kind}))
    rows: list[Row] = [(short_id(n), f"Error: {m}") for n, m in responses["error"].items()]
    rows += [(short_id(node), "Repair launched") for node in responses["success"]]
    print_table(rows)
    if values["follow"] and step in (None, "start", "resume"):
        await _follow_repair(context, api, before, list(responses["success"]))
    _check_all(responses)


async def snapshot(context: Context, api: Api) -> None:
    call = ops.CreateMetadataSnapshot(), SNAPSHOT_SECONDS
    await _run_on_nodes(context, api, *call, "Taking a snapshot", lambda _: "Snapshot created")


async def compact(context: Context, api: Api) -> None:
    call = ops.CompactMetadata(), COMPACT_SECONDS
    await _run_on_nodes(context, api, *call, "Compacting the metadata", _compacted)


def _compacted(sizes: LocalCompactMetadataResponse) -> str:
    before, after = format_size(sizes["bytesBefore"]), format_size(sizes["bytesAfter"])
    result = f"{before} before, {after} after ({format_size(sizes['walBytes'])} of it is WAL)"
    if sizes["snapshotBytes"]:
        result += f"; snapshots keep another {format_size(sizes['snapshotBytes'])}"
    return result


async def _run_on_nodes[Response](
    context: Context,
    api: Api,
    call: NodeCall[Response],
    seconds: float,
    title: str,
    result: Callable[[Response], str],
) -> None:
    """Call a slow operation on the selected nodes, and print the result of each."""
    values = context.values
    async with showing_elapsed(title):
        responses = await api.on_nodes(call, values["all"], node=values["node"], seconds=seconds)
    context.json.show(responses)
    rows: list[Row] = [("Node", "Result")]
    rows += [(short_id(node), result(each)) for node, each in responses["success"].items()]
    rows += [(short_id(n), f"Error: {m}") for n, m in responses["error"].items()]
    print_table(rows)
    _check_all(responses)


async def json_api(context: Context, api: Api) -> None:
    """Call an Admin API operation and print its JSON response to stdout."""
    text = context.values["json"]
    try:
        if text == "-":
            text = decode_text(sys.stdin.buffer.read())
        parameters = {} if text is None else json.loads(repair_json(text))
    except ValueError as error:
        raise CommandFailed(f"the parameters are not valid JSON: {json_problem(error)}") from error
    response = await api.call_by_name(
        context.values["endpoint"], parameters, named=False, verbatim=True
    )
    context.json.show(response)
    text = json.dumps(response, indent=2, ensure_ascii=False)
    print(_C1.sub(lambda match: f"\\u{ord(match[0]):04x}", text))
