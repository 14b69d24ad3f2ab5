"""Operations on the jobs that empty a data disk."""

from __future__ import annotations

from typing import cast

from garage_lite.context.node import NodeContext
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.text.message import code_json, coded
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.disks import named_disk
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import format_date, format_optional_date
from garage_lite.web.admin.protocol.operation import changes, reads
lazy from garage_lite.core.workers.block.emptying.service import EmptyingStatus
lazy from garage_lite.web.admin.api.disks import (
    DiskJob,
    DiskJobErrorText,
    LocalCancelDiskJobRequest,
    LocalCancelDiskJobResponse,
    LocalGetDiskJobsResponse,
    LocalRemoveDiskRequest,
)


@changes(ops.RemoveDisk, password=True, refresh=False)
async def remove_disk(context: NodeContext, request: LocalRemoveDiskRequest) -> DiskJob:
    """Start to move a disk's data to the other disks, preferably to `target`."""
    name, target_name = request["disk"], request.get("target")
    is_gone = bool(request.get("gone"))
    await context.disks.examine()
    source = data_directory(context, name)
    target = None if target_name is None else data_directory(context, target_name)
    return job_json(await context.workers.emptying.start(source, target, is_gone=is_gone))


@changes(ops.CancelDiskJob, password=False, refresh=False)
async def cancel_disk_job(
    context: NodeContext, request: LocalCancelDiskJobRequest
) -> LocalCancelDiskJobResponse:
    """Stop emptying a disk, and use it again."""
    await context.workers.emptying.cancel(data_directory(context, request["disk"]))
    return {}


@reads(ops.GetDiskJobs, refresh=False)
async def get_disk_jobs(context: NodeContext, request: None) -> LocalGetDiskJobsResponse:
    return {"jobs": [job_json(each) for each in context.workers.emptying_statuses()]}


def data_directory(context: NodeContext, name: str) -> BlockDirectory:
    """Return the data directory of the disk that `named_disk` finds. Raises AdminError."""
    parts = named_disk(context, name)
    for directory in context.blocks.files.directories:
        if directory.disk in parts:
            return directory
    raise bad_request(
        coded("disk.job.no_data", t"{parts[0].path} is not a data directory.", names="path")
    )


def job_json(status: EmptyingStatus) -> DiskJob:
    record, error = status.record, status.error
    used = [(each.role.value, each.path) for each in status.still_used]
    used += [("config", path) for path in status.still_open]
    return {
        "disk": record.disk,
        "path": record.path,
        "target": record.target,
        "gone": record.is_gone,
        "state": status.state.value,
        "phase": status.phase.value if status.phase else None,
        "started": format_date(record.started_ms),
        "ended": format_optional_date(record.ended_ms),
        "bytesDone": status.done_bytes,
        "bytesTotal": record.total_bytes,
        "unreadableBlocks": record.unreadable_blocks,
        "healedBlocks": record.healed_blocks,
        "lostBlocks": record.lost_blocks,
        "lostFiles": record.lost_files,
        "lostFileCount": record.lost_file_count,
        "canUnplug": status.can_unplug,
        "stillUsed": [{"role": role, "path": path} for role, path in used],
        "error": error and str(error),
        "errorText": cast("DiskJobErrorText", code_json(error)) or None,
    }
