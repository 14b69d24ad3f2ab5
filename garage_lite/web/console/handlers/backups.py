"""Chooses where scheduled backups go. The Admin API does everything else for backups.

    GET  /api/backup/place      {"sharesDisk"}: whether the scheduled folder is on a data disk
    GET  /api/backup/disks      {"volumes", "disks"}: file systems to use, and disks to format
    POST /api/backup/schedule   {"password", "intervalSeconds"} and one of {"volume"},
                                {"disk", "confirmation"} and {"folder", "allowSameDisk"}
    POST /api/backup/off        {"password"}; also unmounts the backup disk

The lists are empty without the privileged service.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from typing import Any, Final

from aiohttp import web

from garage_lite.core.disk.fs.mounts import disk_holding, shares_disk
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.backups import INTERVAL_SECONDS_MAX, INTERVAL_SECONDS_MIN
from garage_lite.privileged.protocol import Refused, Volume, attached_volume
from garage_lite.web.admin.protocol.context import Backups
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.handlers.login import require_password
from garage_lite.web.console.state.context import RequestContext, Route, as_json
from garage_lite.web.console.state.page import disk_error_text


def _backups(ctx: RequestContext) -> Backups:
    backups = ctx.node.admin.backups
    if backups is None:
        raise AdminError("NotImplemented", "Backups are not available on this node.")
    return backups


@contextlib.contextmanager
def _explaining_refusals(ctx: RequestContext) -> Iterator[None]:
    try:
        yield
    except Refused as refused:
        raise AdminError("InvalidRequest", disk_error_text(ctx, refused)) from refused


def _folder(ctx: RequestContext) -> str:
    schedule = _backups(ctx).record.schedule
    return "" if schedule is None else schedule.folder


async def _shares_disk(ctx: RequestContext, path: str) -> bool:
    files, directories = ctx.console.files, _backups(ctx).directories
    return await asyncio.to_thread(lambda: any(shares_disk(files, path, d) for d in directories))


async def _holds_data(ctx: RequestContext, volume: Volume) -> bool:
    files, directories = ctx.console.files, _backups(ctx).directories
    return volume.disk in await asyncio.to_thread(
        lambda: [disk_holding(files, each) for each in directories]
    ) or any(path.startswith(f"{at}/") for at in volume.mounted_at for path in directories)


async def place(ctx: RequestContext) -> web.StreamResponse:
    folder = _folder(ctx)
    exists = bool(folder) and await asyncio.to_thread(ctx.console.files.exists, folder)
    return as_json({"sharesDisk": exists and await _shares_disk(ctx, folder)})


async def list_disks(ctx: RequestContext) -> web.StreamResponse:
    privileged = ctx.console.privileged
    if privileged is None:
        return as_json({"volumes": [], "disks": []})
    with _explaining_refusals(ctx):
        volumes, disks = await privileged.volumes(), await privileged.disks()
    usable = {volume.disk for volume in volumes}
    return as_json(
        {
            "volumes": [
                {
                    "id": volume.id,
                    "name": volume.name,
                    "model": volume.model,
                    "kind": volume.kind,
                    "size": volume.size,
                    "fileSystem": volume.file_system,
                    "label": volume.label,
                    "holdsData": await _holds_data(ctx, volume),
                    "isCurrent": volume.id == attached_volume(_folder(ctx)),
                }
                for volume in volumes
            ],
            "disks": [
                disk._asdict()
                for disk in disks
                if disk.state in ("empty", "full") and disk.name not in usable
            ],
        }
    )


async def set_schedule(ctx: RequestContext) -> web.StreamResponse:
    fields, backups = await ctx.json(), _backups(ctx)
    await require_password(ctx, str(fields.get("password", "")))
    interval_s = fields.get("intervalSeconds")
    if type(interval_s) is not int or not (
        INTERVAL_SECONDS_MIN <= interval_s <= INTERVAL_SECONDS_MAX
    ):
        raise bad_request("The interval must be between one minute and 366 days.")
    if backups.refusal is not None:
        raise AdminError("InvalidRequest", backups.refusal)
    with _explaining_refusals(ctx):
        async with ctx.console.backup_lock:
            try:
                await backups.set_schedule(await _prepare(ctx, fields), interval_s, False)
            except GarageLiteError:
                with contextlib.suppress(Refused):  # the first error is the one to report
                    await _detach_others(ctx)
                raise
            await _detach_others(ctx)
    return as_json({})


async def _prepare(ctx: RequestContext, fields: dict[str, Any]) -> str:
    """Mount the chosen disk if there is one, and return the folder. Raises Refused, AdminError."""
    privileged = ctx.console.require_privileged
    if "volume" in fields:
        for volume in await privileged().volumes():
            if volume.id == fields["volume"] and await _holds_data(ctx, volume):
                raise AdminError("InvalidRequest", ctx.t("backup.holds_data"))
        done = await privileged().call("attach_volume", volume=fields["volume"])
    elif "disk" in fields:
        typed = str(fields.get("confirmation", "")).strip().lower()
        name = typed if str(fields["disk"]).partition("-")[0] == typed else ""
        done = await privileged().call("format_volume", disk=fields["disk"], confirmation=name)
    else:
        folder = str(fields.get("folder", "")).strip()
        if not folder.startswith("/") or not folder.isprintable():
            raise AdminError("InvalidRequest", ctx.t("storage.no_path"))
        is_accepted = fields.get("allowSameDisk") is True or folder == _folder(ctx)
        if not is_accepted and await _shares_disk(ctx, folder):
            raise AdminError("InvalidRequest", ctx.t("backup.same_disk_refused"))
        return folder
    # One folder for each node, so that a disk can also hold the backups of other nodes.
    return f"{done['path']}/{ctx.node.admin.facts.node.hex()[:16]}"


async def _detach_others(ctx: RequestContext) -> None:
    """Unmount the backup disks that the schedule does not use. Raises Refused."""
    try:
        await ctx.console.require_privileged().call(
            "detach_volumes", keep=attached_volume(_folder(ctx))
        )
    except Refused as refused:
        if refused.code != "absent":
            raise


async def switch_off(ctx: RequestContext) -> web.StreamResponse:
    await require_password(ctx, str((await ctx.json()).get("password", "")))
    with _explaining_refusals(ctx):
        async with ctx.console.backup_lock:
            await _backups(ctx).clear_schedule()
            await _detach_others(ctx)
    return as_json({})


ROUTES: Final = (
    Route("GET", "/api/backup/place", place),
    Route("GET", "/api/backup/disks", list_disks),
    Route("POST", "/api/backup/schedule", set_schedule),
    Route("POST", "/api/backup/off", switch_off),
)
