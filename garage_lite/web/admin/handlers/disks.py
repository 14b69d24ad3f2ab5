"""Operations that list a node's disks, and acknowledge that one is failing."""

from __future__ import annotations

from dataclasses import replace

from garage_lite.context.node import NodeContext
from garage_lite.core.disk.fs.mounts import is_card_beside_unused_disk
from garage_lite.core.disk.monitor import Disk
from garage_lite.core.health.disks import (
    TAKES_WRITES,
    Cause,
    DiskEvent,
    DiskRole,
    DiskState,
    DiskStatus,
    with_stopped_store,
)
from garage_lite.core.health.kinds import ConditionKind, Details, finds
from garage_lite.core.health.smart import DriveReading
from garage_lite.core.text.message import code_of, coded
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.health_probes import disk_statuses, display_name
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.admin.protocol.operation import changes, reads
lazy from garage_lite.web.admin.api.disks import (
    LocalAcknowledgeDiskRequest,
    LocalAcknowledgeDiskResponse,
    LocalListDisksResponse,
    LocalListDisksResponseDisksInner,
    LocalListDisksResponseDisksInnerSmartInner,
)


@finds(ConditionKind("files_on_card", "move_from_card"))
def _files_on_card(context: NodeContext, is_reported: bool) -> Details:
    """A flashed box that was added from another one may never have its own console opened."""
    disks, in_use = context.disks, {*TAKES_WRITES, DiskState.FULL}
    if context.services.system_updates and all(d.role is not DiskRole.BACKUP for d in disks):
        used = (d for d in disks if d.role is DiskRole.DATA and d.state in in_use)
        if any(is_card_beside_unused_disk(disks.files, d.path, d.space.device) for d in used):
            yield {}


@reads(ops.ListDisks, refresh=False)
async def list_disks(context: NodeContext, request: None) -> LocalListDisksResponse:
    """List the disks with their states. A disk with both metadata and data is listed once."""
    node = context.facts.node
    statuses = [as_shown(context, each) for each in await disk_statuses(context)]
    smart = {disk.id: [_smart_json(each) for each in disk.smart] for disk in context.disks}
    return {
        "name": display_name(context, node) or node.hex()[:16],
        "disks": [_disk_json(each, smart.get(each.id, [])) for each in statuses],
    }


def as_shown(context: NodeContext, disk: DiskStatus) -> DiskStatus:
    failure = context.metadata.failure if DiskRole.METADATA in disk.roles else ""
    return replace(disk, health=with_stopped_store(disk.health, failure, context.clock.now_ms()))


@changes(ops.AcknowledgeDisk, password=False, refresh=False)
async def acknowledge_disk(
    context: NodeContext, request: LocalAcknowledgeDiskRequest
) -> LocalAcknowledgeDiskResponse:
    """End the warning about a failing disk, until it has another error or SMART gets worse."""
    await context.disks.examine()
    parts = named_disk(context, request["disk"])
    if not any({Cause.IO_ERRORS, Cause.SMART} & each.health.causes.keys() for each in parts):
        raise bad_request(
            coded(
                "disk.not_failing",
                t"The disk of {parts[0].path} is not reported as failing.",
                names="path",
            )
        )
    for each in parts:
        each.note(DiskEvent.ACKNOWLEDGED)
    await context.disks.save()
    return {}


def named_disk(context: NodeContext, name: str) -> list[Disk]:
    """Return the directories of the disk that has this id, this path, or a folder with this path
    above it. The first gives the disk its id. Raises AdminError unless there is exactly one."""
    groups = context.disks.grouped()
    path = f"{name.strip().rstrip('/')}/"
    found = [g for g in groups if any(name == d.id or path == f"{d.path}/" for d in g)]
    if not found and path != "/":
        found = [g for g in groups if any(d.path.startswith(path) for d in g)]
    if len(found) != 1:
        paths = ", ".join(group[0].path for group in groups)
        raise bad_request(
            coded(
                "disk.unknown",
                t"{name[:200]} is not one of this node's disks, which are {paths}.",
                names="name paths",
            )
        )
    return found[0]


def _smart_json(found: DriveReading) -> LocalListDisksResponseDisksInnerSmartInner:
    detail = found.reading.detail
    if detail and not code_of(detail):  # The console translates this field only with a code.
        detail = coded("smart.other", t"{detail:message}", names="why")
    return {
        "device": found.drive,
        "model": found.reading.model,
        "verdict": found.reading.verdict.value,
        "detail": detail,
        "time": format_date(found.at_ms),
    }


def _disk_json(
    disk: DiskStatus, smart: list[LocalListDisksResponseDisksInnerSmartInner]
) -> LocalListDisksResponseDisksInner:
    evidence = disk.health.evidence
    return {
        "id": disk.id,
        "path": disk.path,
        "roles": [role.value for role in disk.roles],
        "state": disk.health.state.value,
        "since": format_date(evidence.since_ms) if evidence else None,
        "reason": evidence.reason if evidence else "",
        "failing": disk.health.failure_signs or None,
        "freeBytes": disk.free if disk.total else None,
        "totalBytes": disk.total or None,
        "smart": smart,
    }
