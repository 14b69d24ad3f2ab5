"""Operations on the jobs that empty a data disk."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.text.coded import CodedText, coded
from garage_lite.web.admin.handlers.disks import named_disk
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields, format_date, format_optional_date
from garage_lite.web.admin.protocol.operation import untyped_changes, untyped_reads

if TYPE_CHECKING:
    from garage_lite.core.workers.block.emptying.service import EmptyingStatus


@untyped_changes("RemoveDisk", "node", password=True, refresh=False)
async def remove_disk(context: AdminContext, fields: AdminFields) -> Any:
    """Start to move a disk's data to the other disks, preferably to `target`."""
    name, target_name = fields.text("disk"), fields.optional_text("target")
    is_gone = fields.flag("gone")
    fields.end()
    await context.disks.examine()
    source = data_directory(context, name)
    target = None if target_name is None else data_directory(context, target_name)
    return job_json(await context.workers.emptying.start(source, target, is_gone=is_gone))


@untyped_changes("CancelDiskJob", "node", password=False, refresh=False)
async def cancel_disk_job(context: AdminContext, fields: AdminFields) -> Any:
    """Stop emptying a disk, and use it again."""
    name = fields.text("disk")
    fields.end()
    await context.workers.emptying.cancel(data_directory(context, name))
    return {}


@untyped_reads("GetDiskJobs", "node", refresh=False)
async def get_disk_jobs(context: AdminContext, fields: AdminFields) -> Any:
    return {"jobs": [job_json(each) for each in context.workers.emptying_statuses()]}


def data_directory(context: AdminContext, name: str) -> BlockDirectory:
    """Return the data directory of the disk that `named_disk` finds. Raises AdminError."""
    parts = named_disk(context, name)
    for directory in context.blocks.files.directories:
        if directory.disk in parts:
            return directory
    text = "{path} is not a data directory."
    raise bad_request(coded("disk.job.no_data", text, path=parts[0].path))


def job_json(status: EmptyingStatus) -> dict[str, Any]:
    record, error = status.record, status.error
    return {
        "disk": record.disk,
        "path": record.path,
        "target": record.target,
        "gone": record.is_gone,
        "state": status.state.value,
        "phase": status.phase and status.phase.value,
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
        "stillUsed": [{"role": each.role.value, "path": each.path} for each in status.still_used],
        "error": error and str(error),
        "errorText": error.as_json() if isinstance(error, CodedText) else None,
    }
