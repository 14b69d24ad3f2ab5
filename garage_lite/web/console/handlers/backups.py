"""Chooses where scheduled backups go. The Admin API does everything else for backups.

    GET  /api/backup/places     for each scheduled folder, what is known about its disk
    GET  /api/backup/disks      {"volumes", "disks"}: file systems to use, and disks to format
    POST /api/backup/schedule   {"password", "intervalSeconds", "encrypt", "passphrase", "force",
                                "leaveOut", "include", "rotateWith"}
                                and one of {"volume"}, {"disk", "confirmation"},
                                {"folder", "allowSameDisk"} and
                                {"address", "accessKeyId", "secretAccessKey", "sessionToken",
                                "region"}
    POST /api/backup/sheet      {"password", "destination"}: the facts for its recovery sheet
    POST /api/backup/passphrase {"password", "destination", "passphrase"}: changes it, and returns
                                the sheet. An empty one is generated.
    POST /api/backup/off        {"password", "destination"}; also unmounts its disk
    POST /api/backup/carried    {"password", "name", "volume"}: a friend's backup from a disk
    POST /api/backup/carried-home   the same fields: a friend's backup to a disk

The lists are empty without the privileged service.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
from collections.abc import Iterator
from typing import Any, Final

from aiohttp import web

from garage_lite.context.services import Backups
from garage_lite.core.disk.fs.mounts import disk_holding, shares_disk
from garage_lite.core.errors import DiskNotResponding
from garage_lite.core.health.backups import (
    FRIEND_PREFIX,
    INTERVAL_SECONDS_MAX,
    INTERVAL_SECONDS_MIN,
)
from garage_lite.core.text.message import coded, said
from garage_lite.core.text.normalize import plain, trim, unquote
from garage_lite.core.text.passwords import TOO_WEAK, is_weak_passphrase
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.privileged.protocol import BACKUPS, Refused, Volume, attached_volume
from garage_lite.web.admin import operations
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.health_probes import display_name
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.handlers.credentials import require_password
from garage_lite.web.console.state.context import RequestContext, Route, as_json
from garage_lite.web.console.state.page import disk_error_text
lazy from garage_lite.web.admin.api.backup import (
    ChangeBackupPassphraseRequest,
    SetBackupScheduleRequest,
)

log = logging.getLogger(__name__)

IMPORT_POLL_SECONDS: Final = 2
ENCRYPTED_SUFFIX: Final = "-encrypted"
"""Ends the folder on a disk, so that the disk can still hold an earlier, unencrypted backup."""
_LOOK_SECONDS: Final = 2.0


def _backups(ctx: RequestContext) -> Backups:
    backups = ctx.node.admin.services.backups
    if backups is None:
        raise AdminError(
            "NotImplemented", coded("backup.unavailable", "Backups are not available on this box.")
        )
    return backups


@contextlib.contextmanager
def _explaining_refusals(ctx: RequestContext) -> Iterator[None]:
    try:
        yield
    except Refused as refused:
        raise AdminError("InvalidRequest", disk_error_text(ctx, refused)) from refused


def _folders(ctx: RequestContext) -> list[str]:
    return [each.address for each in _backups(ctx).record.destinations if each.is_folder]


def _attached(ctx: RequestContext) -> set[str]:
    """Return the ids of the volumes that are destinations."""
    return {attached_volume(folder) for folder in _folders(ctx)} - {""}


def _on_disk(folder: str) -> str:
    """Return the path of a folder on an attached volume, as another computer shows it."""
    return f"{BACKUPS}{folder.rpartition(BACKUPS)[2]}"


async def _shares_disk(ctx: RequestContext, path: str) -> bool:
    files, directories = ctx.console.files, _backups(ctx).directories
    return await asyncio.to_thread(lambda: any(shares_disk(files, path, d) for d in directories))


async def _holds_data(ctx: RequestContext, volume: Volume) -> bool:
    files, directories = ctx.console.files, _backups(ctx).directories
    return volume.disk in await asyncio.to_thread(
        lambda: [disk_holding(files, each) for each in directories]
    ) or any(path.startswith(f"{at}/") for at in volume.mounted_at for path in directories)


async def _look_at(ctx: RequestContext, folder: str, earlier: str) -> tuple[bool, bool]:
    """Return whether a scheduled folder shares a disk with the node, and whether the folder
    `earlier` exists beside it. Both are false while its disk is slow."""
    files, directories = ctx.console.files, _backups(ctx).directories

    def look() -> tuple[bool, bool]:
        shares = files.exists(folder) and any(shares_disk(files, folder, d) for d in directories)
        return shares, earlier != folder and files.exists(earlier)

    disk = next((each for each in ctx.node.admin.disks if each.path == folder), None)
    with contextlib.suppress(TimeoutError, DiskNotResponding):
        async with asyncio.timeout(_LOOK_SECONDS):
            return await (asyncio.to_thread(look) if disk is None else disk.run(look))
    return False, False


async def places(ctx: RequestContext) -> web.StreamResponse:
    names: dict[str, str] = {}
    if _attached(ctx):
        with contextlib.suppress(Refused):  # The disks are then shown without their names.
            volumes = await ctx.console.require_privileged().volumes()
            names = {each.id: each.model or each.label for each in volumes}
    found = {}
    for folder in _folders(ctx):
        volume, earlier = attached_volume(folder), folder.removesuffix(ENCRYPTED_SUFFIX)
        is_shared, has_earlier = await _look_at(ctx, folder, earlier)
        found[folder] = {
            "isDisk": bool(volume),
            "diskName": names.get(volume),
            "sharesDisk": is_shared,
            "plainCopy": _on_disk(earlier) if volume and has_earlier else None,
        }
    return as_json(found)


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
                    "disk": volume.disk,
                    "model": volume.model,
                    "kind": volume.kind,
                    "size": volume.size,
                    "fileSystem": volume.file_system,
                    "label": volume.label,
                    "holdsData": await _holds_data(ctx, volume),
                    # A restored node has destinations whose disks this machine has yet to attach.
                    "isCurrent": volume.id in _attached(ctx)
                    and any(map(attached_volume, volume.mounted_at)),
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
    wanted: SetBackupScheduleRequest = {
        "add": True,
        "intervalSeconds": interval_s,
        "force": fields.get("force") is True,
    }
    for name in ("leaveOut", "include", "rotateWith"):  # The operation validates them.
        if fields.get(name):
            wanted[name] = fields[name]
    if passphrase := trim(str(fields.get("passphrase", ""))):
        wanted |= {"encrypt": True, "passphrase": passphrase, "refuseWeakPassphrase": True}
    elif "address" in fields or fields.get("encrypt") is True:
        wanted |= {"encrypt": True, "generatedPassphrase": backups.new_passphrase()}
    with _explaining_refusals(ctx):
        async with ctx.node.backup_disks.lock:
            before = {each.address for each in backups.record.destinations}
            try:
                if "address" in fields:
                    wanted |= _server(ctx, fields)
                else:
                    wanted["destination"] = await _prepare(ctx, fields, "encrypt" in wanted)
                status = await operations.perform(ctx.node.admin, ops.SetBackupSchedule(wanted))
            except AdminError:
                with contextlib.suppress(Refused):  # the first error is the one to report
                    await _detach_others(ctx)
                raise
            await _detach_others(ctx)
    for entry in status["destinations"]:
        if (address := entry["destination"]) not in before:
            ctx.audited["folder"] = address
            # A friend's sheet also has the recovery code, which the owner has not seen yet.
            is_known = entry["isPassphraseConfirmed"] and not address.startswith(FRIEND_PREFIX)
            sheet = None if is_known else await _sheet(ctx, address)
            return as_json({"destination": address, "sheet": sheet})
    return as_json({})


def _server(ctx: RequestContext, fields: dict[str, Any]) -> SetBackupScheduleRequest:
    """Return the parameters of SetBackupSchedule that describe an S3 server or a friend."""
    address = plain(unquote(str(fields["address"])))
    if not re.match(r"(?i)https?://|friend:", address):
        raise AdminError("InvalidRequest", ctx.t("restore.no_address"))
    request: SetBackupScheduleRequest = {"destination": address}
    for name in ("accessKeyId", "secretAccessKey", "sessionToken", "region"):
        if text := trim(str(fields.get(name, ""))):
            request[name] = text
    return request


async def _attach(ctx: RequestContext, id: str) -> Any:
    privileged = ctx.console.require_privileged()
    for volume in await privileged.volumes():
        if volume.id == id and await _holds_data(ctx, volume):
            raise AdminError("InvalidRequest", ctx.t("backup.holds_data"))
    return await privileged.call("attach_volume", volume=id)


async def _prepare(ctx: RequestContext, fields: dict[str, Any], encrypt: bool) -> str:
    """Mount the chosen disk if there is one, and return the folder. Raises Refused, AdminError."""
    privileged = ctx.console.require_privileged
    if "volume" in fields:
        done = await _attach(ctx, fields["volume"])
    elif "disk" in fields:
        typed = str(fields.get("confirmation", "")).strip().lower()
        name = typed if str(fields["disk"]).partition("-")[0] == typed else ""
        done = await privileged().call("format_volume", disk=fields["disk"], confirmation=name)
    else:
        folder = unquote(str(fields.get("folder", "")))
        if not folder.startswith("/") or not folder.isprintable():
            raise AdminError("InvalidRequest", ctx.t("storage.no_path"))
        is_accepted = fields.get("allowSameDisk") is True or folder in _folders(ctx)
        if not is_accepted and await _shares_disk(ctx, folder):
            raise AdminError("InvalidRequest", ctx.t("backup.same_disk_refused"))
        return folder
    # One folder for each node, so that a disk can also hold the backups of other nodes.
    return f"{done['path']}/{ctx.node.admin.facts.node.hex()[:16]}{ENCRYPTED_SUFFIX * encrypt}"


async def _detach_others(ctx: RequestContext) -> None:
    """Unmount the backup disks that are not in use. Raises Refused."""
    keep = ",".join(sorted({*_attached(ctx), *ctx.node.backup_disks.carried}))
    try:
        await ctx.console.require_privileged().call("detach_volumes", keep=keep)
    except Refused as refused:
        if refused.code != "absent":
            raise


async def _destination(ctx: RequestContext, fields: dict[str, Any]) -> str:
    """Check the request's password, and return its destination. Raises AdminError."""
    await require_password(ctx, str(fields.get("password", "")))
    address = str(fields.get("destination"))
    if _backups(ctx).record.find(address) is None:
        raise AdminError("InvalidRequest", ctx.t("destination.unknown"))
    ctx.audited["folder"] = address
    return address


async def _sheet(ctx: RequestContext, address: str) -> dict[str, Any]:
    admin, code = ctx.node.admin, {}
    if address.startswith(FRIEND_PREFIX):
        found = await operations.perform(admin, ops.GetFriendRecoveryCode({"name": address}))
        code = {"recoveryCode": found["recoveryCode"]}
    return {
        **code,
        "name": display_name(admin, admin.facts.node),
        "isCluster": len(admin.layout.history.current.roles) > 1,
        "passphrase": _backups(ctx).passphrase_of(address),
        "folderOnDisk": _on_disk(address)
        if address[0] == "/" and attached_volume(address)
        else None,
    }


async def show_sheet(ctx: RequestContext) -> web.StreamResponse:
    return as_json(await _sheet(ctx, await _destination(ctx, await ctx.json())))


async def change_passphrase(ctx: RequestContext) -> web.StreamResponse:
    address = await _destination(ctx, fields := await ctx.json())
    request: ChangeBackupPassphraseRequest = {"destination": address}
    if chosen := trim(str(fields.get("passphrase", ""))):
        if is_weak_passphrase(chosen):
            raise bad_request(TOO_WEAK)
        request["passphrase"] = chosen
    else:
        request["generatedPassphrase"] = _backups(ctx).new_passphrase()
    await operations.perform(ctx.node.admin, ops.ChangeBackupPassphrase(request))
    return as_json(await _sheet(ctx, address))


async def switch_off(ctx: RequestContext) -> web.StreamResponse:
    address = await _destination(ctx, await ctx.json())
    with _explaining_refusals(ctx):
        async with ctx.node.backup_disks.lock:
            await _backups(ctx).clear_schedule(address)
            await _detach_others(ctx)
    return as_json({})


async def import_disk(ctx: RequestContext) -> web.StreamResponse:
    return await _copy_with_disk(ctx, is_import=True)


async def export_disk(ctx: RequestContext) -> web.StreamResponse:
    return await _copy_with_disk(ctx, is_import=False)


async def _copy_with_disk(ctx: RequestContext, *, is_import: bool) -> web.StreamResponse:
    fields, disks = await ctx.json(), ctx.node.backup_disks.carried
    await require_password(ctx, str(fields.get("password", "")))
    volume = str(fields.get("volume"))
    with _explaining_refusals(ctx):
        async with ctx.node.backup_disks.lock:
            try:
                parent = (await _attach(ctx, volume))["path"]
                if is_import:
                    folder = await _carried_folder(ctx, parent)
                else:
                    folder = f"{parent}/friend-{re.sub('[^a-z0-9-]', '', str(fields.get('name')))}"
                name: Any = fields.get("name")  # The operation validates it.
                operation = ops.ImportFriendBackup if is_import else ops.ExportFriendBackup
                call = operation({"name": name, "folder": folder})
                friend = await operations.perform(ctx.node.admin, call)
            except AdminError:
                with contextlib.suppress(Refused):  # the first error is the one to report
                    await _detach_others(ctx)
                raise
            if volume not in disks:
                _detach_after_copies(ctx, volume)
    ctx.audited["name"] = friend["name"]
    return as_json(friend)


async def _carried_folder(ctx: RequestContext, parent: str) -> str:
    """Return the one encrypted backup of another node on an attached volume. Raises AdminError."""
    try:
        names = await asyncio.to_thread(ctx.console.files.names, parent)
    except OSError as error:
        raise bad_request(said(t"{parent} can't be read: {error.strerror:message}.")) from error
    own = ctx.node.admin.facts.node.hex()[:16]
    found = [n[:-1] for n in names if n.endswith(f"{ENCRYPTED_SUFFIX}/") and not n.startswith(own)]
    if len(found) != 1:
        problem = "friends.disk_several" if found else "friends.disk_none"
        raise AdminError("InvalidRequest", ctx.t(problem, folder=BACKUPS))
    return f"{parent}/{found[0]}"


def _detach_after_copies(ctx: RequestContext, volume: str) -> None:
    admin, disks = ctx.node.admin, ctx.node.backup_disks

    async def work() -> None:
        while True:
            await asyncio.sleep(IMPORT_POLL_SECONDS)
            async with disks.lock:
                friends = await operations.perform(admin, ops.ListFriends())
                jobs = [job for each in friends for job in (each["import"], each["export"])]
                if not any(job and job["isRunning"] for job in jobs):
                    disks.carried.discard(volume)
                    return await _detach_others(ctx)

    async def finish(state: JobState, error: str | None) -> None:
        if error is not None:
            disks.carried.discard(volume)
            log.warning("The disk with a friend's backup stays mounted: %s", error)

    disks.carried.add(volume)
    job = Job("Disk with a friend's backup", work, finish, expected=(AdminError,))
    admin.workers.runner.start_job(job)


ROUTES: Final = (
    Route("GET", "/api/backup/places", places),
    Route("GET", "/api/backup/disks", list_disks),
    Route("POST", "/api/backup/schedule", set_schedule),
    Route("POST", "/api/backup/sheet", show_sheet),
    Route("POST", "/api/backup/passphrase", change_passphrase),
    Route("POST", "/api/backup/off", switch_off),
    Route("POST", "/api/backup/carried", import_disk),
    Route("POST", "/api/backup/carried-home", export_disk),
)
