"""Operations on background workers and their settings."""

from __future__ import annotations

from garage_lite.context.node import NodeContext
from garage_lite.core.health.kinds import ConditionKind, Details, finds
from garage_lite.core.workers.runtime.runner import WorkerState, WorkerStatus
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.web.admin.api.node import (
    LocalGetWorkerInfoRequest,
    LocalGetWorkerInfoResponse,
    LocalGetWorkerVariableRequest,
    LocalGetWorkerVariableResponse,
    LocalListWorkersRequest,
    LocalListWorkersResponse,
    LocalSetWorkerVariableRequest,
    LocalSetWorkerVariableResponse,
    WorkerInfoResp,
    WorkerLastError,
    WorkerStateResp,
)


@finds(ConditionKind("lifecycle_paused", "check_date", "settings/system"))
def _lifecycle_paused(context: NodeContext, is_reported: bool) -> Details:
    if (worker := context.services.lifecycle) and (date := worker.held_at()):
        yield {"until": date}


@finds(ConditionKind("lifecycle_restored", "check_rules", "buckets"))
def _lifecycle_restored(context: NodeContext, is_reported: bool) -> Details:
    if (worker := context.services.lifecycle) and worker.waits_after_restore():
        yield {}


@reads(ops.ListWorkers, post=Body.MEMBER, refresh=False)
async def list_workers(
    context: NodeContext, request: LocalListWorkersRequest
) -> LocalListWorkersResponse:
    busy_only, error_only = request.get("busyOnly"), request.get("errorOnly")
    return [
        worker_json(context, status)
        for status in context.workers.runner.status()
        if not (busy_only and status.state not in (WorkerState.BUSY, WorkerState.THROTTLED))
        and not (error_only and not status.errors)
    ]


@reads(ops.GetWorkerInfo, post=Body.MEMBER, refresh=False)
async def get_worker(
    context: NodeContext, request: LocalGetWorkerInfoRequest
) -> LocalGetWorkerInfoResponse:
    wanted = request["id"]
    for status in context.workers.runner.status():
        if status.id == wanted:
            return worker_json(context, status)
    raise AdminError("NoSuchWorker", f"Worker not found: {wanted}")


def _state_json(status: WorkerStatus) -> WorkerStateResp:
    if status.state is WorkerState.THROTTLED:
        return {"throttled": {"durationSecs": status.rest_us / 1_000_000}}
    if status.state is WorkerState.BUSY:
        return "busy"
    # A worker that has failed is idle, because Garage's clients know no other state.
    return "done" if status.state is WorkerState.DONE else "idle"


def worker_json(context: NodeContext, status: WorkerStatus) -> WorkerInfoResp:
    last_error: WorkerLastError | None = None
    if status.last_error is not None:
        ago_us = context.clock.now_us() - (status.last_error_us or 0)
        last_error = {"message": status.last_error, "secsAgo": max(0, ago_us // 1_000_000)}
    shown: WorkerInfoResp = {
        "id": status.id,
        "name": status.name,
        "state": _state_json(status),
        "errors": status.errors,
        "consecutiveErrors": status.consecutive_errors,
        "lastError": last_error,
        "tranquility": status.progress.tranquility,
        "progress": status.progress.progress,
        "queueLength": status.progress.queue_length,
        "persistentErrors": status.progress.persistent_errors,
        "freeform": list(status.progress.freeform),
    }
    if status.state is WorkerState.FAILED:
        shown["failed"] = True
    if status.progress.failure:
        shown["undone"] = status.progress.failure
    return shown


@reads(ops.GetWorkerVariable, post=Body.MEMBER, refresh=False)
async def get_variable(
    context: NodeContext, request: LocalGetWorkerVariableRequest
) -> LocalGetWorkerVariableResponse:
    name = request.get("variable")
    return (
        context.workers.variables.all()
        if name is None
        else {name: context.workers.variables.get(name)}
    )


@changes(ops.SetWorkerVariable, password=False, refresh=False)
async def set_variable(
    context: NodeContext, request: LocalSetWorkerVariableRequest
) -> LocalSetWorkerVariableResponse:
    name, value = request["variable"], request["value"]
    await context.workers.variables.set(name, value)
    return {"variable": name, "value": value}
