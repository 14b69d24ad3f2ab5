"""Operations on background workers and their settings."""

from __future__ import annotations

from typing import Any

from garage_lite.core.workers.runtime.runner import WorkerState, WorkerStatus
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.admin.protocol.fields import AdminFields
from garage_lite.web.admin.protocol.operation import Body, untyped_changes, untyped_reads


@untyped_reads("ListWorkers", "node", post=Body.MEMBER, refresh=False)
async def list_workers(context: AdminContext, fields: AdminFields) -> Any:
    busy_only, error_only = fields.flag("busyOnly"), fields.flag("errorOnly")
    fields.end()
    return [
        worker_json(context, status)
        for status in context.workers.runner.status()
        if not (busy_only and status.state not in (WorkerState.BUSY, WorkerState.THROTTLED))
        and not (error_only and not status.errors)
    ]


@untyped_reads("GetWorkerInfo", "node", post=Body.MEMBER, refresh=False)
async def get_worker(context: AdminContext, fields: AdminFields) -> Any:
    wanted = fields.number("id")
    fields.end()
    for status in context.workers.runner.status():
        if status.id == wanted:
            return worker_json(context, status)
    raise AdminError("NoSuchWorker", f"Worker not found: {wanted}")


def worker_json(context: AdminContext, status: WorkerStatus) -> dict[str, Any]:
    has_failed = status.state is WorkerState.FAILED
    state: Any = "idle" if has_failed else status.state.value  # Garage's clients know no other
    if status.state is WorkerState.THROTTLED:
        state = {"throttled": {"durationSecs": status.rest_us / 1_000_000}}
    last_error = None
    if status.last_error is not None:
        ago_us = context.clock.now_us() - (status.last_error_us or 0)
        last_error = {"message": status.last_error, "secsAgo": max(0, ago_us // 1_000_000)}
    return {
        "id": status.id,
        "name": status.name,
        "state": state,
        "errors": status.errors,
        "consecutiveErrors": status.consecutive_errors,
        "lastError": last_error,
        "tranquility": status.progress.tranquility,
        "progress": status.progress.progress,
        "queueLength": status.progress.queue_length,
        "persistentErrors": status.progress.persistent_errors,
        "freeform": list(status.progress.freeform),
        **({"failed": True} if has_failed else {}),
        **({"undone": status.progress.failure} if status.progress.failure else {}),
    }


@untyped_reads("GetWorkerVariable", "node", post=Body.MEMBER, refresh=False)
async def get_variable(context: AdminContext, fields: AdminFields) -> Any:
    name = fields.optional_text("variable")
    fields.end()
    return (
        context.workers.variables.all()
        if name is None
        else {name: context.workers.variables.get(name)}
    )


@untyped_changes("SetWorkerVariable", "node", password=False, refresh=False)
async def set_variable(context: AdminContext, fields: AdminFields) -> Any:
    name, value = fields.text("variable"), fields.text("value")
    fields.end()
    await context.workers.variables.set(name, value)
    return {"variable": name, "value": value}
