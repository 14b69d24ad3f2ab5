"""What the Admin API says about the size of backups, their left-out buckets and their disks."""

from __future__ import annotations

from garage_lite.context.node import NodeContext
from garage_lite.core.health.backups import (
    AWAY_SECONDS_MAX,
    INTERVAL_SECONDS_DEFAULT,
    BackupSchedule,
    OldVersions,
)
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.admin.protocol.operation import Body, reads
lazy from garage_lite.services.backup.left_out import (
    BucketChanges,
    buckets_json,
    choose,
    own_buckets,
)
lazy from garage_lite.services.backup.repository.retention import Retention
lazy from garage_lite.services.backup.schedule.sizes import bucket_sizes, space_factor
lazy from garage_lite.web.admin.api.backup import (
    BackupBucketSize,
    BackupDestinationSpace,
    BackupEstimate,
    BackupNamedBucket,
    BackupOldVersions,
    GetBackupEstimateRequest,
)


@reads(ops.GetBackupEstimate, post=Body.WHOLE)
async def estimate(context: NodeContext, request: GetBackupEstimateRequest) -> BackupEstimate:
    """Without a scheduled destination, the estimate is for a new one with default settings."""
    address, changes = request.get("destination") or "", BucketChanges(request.get("leaveOut", ()))
    schedule = context.services.backups and context.services.backups.record.find(address)
    schedule = schedule or BackupSchedule("", INTERVAL_SECONDS_DEFAULT, 0, retention=Retention())
    own, total = own_buckets(context.catalog.buckets()), 0
    buckets: list[BackupBucketSize] = []
    left_out = choose(own, schedule.left_out, changes)
    sizes = await bucket_sizes(context.buckets, (each.id for each in own))
    for each in sorted(own, key=lambda each: each.label):
        size, is_out = sizes[each.id], each.id in left_out
        buckets.append(
            {"id": each.id.hex(), "name": each.label, "bytes": size, "isLeftOut": is_out}
        )
        total += 0 if is_out else size
    factor = space_factor(schedule.retention, schedule.interval_s)
    return {
        "buckets": buckets,
        "bytes": total,
        "spaceFactor": factor,
        "spaceAtFriend": round(total * factor),
    }


def named_buckets(context: NodeContext, ids: set[bytes]) -> list[BackupNamedBucket]:
    """Return the ids and present names of those of the buckets that still exist."""
    if not ids:
        return []
    found = own_buckets(each for each in context.catalog.buckets() if each.id in ids)
    return buckets_json({each.id: each.label for each in found})


def space_json(
    context: NodeContext, schedule: BackupSchedule, now_ms: int
) -> BackupDestinationSpace:
    """Return these fields of a destination in GetBackupStatus."""
    versions, shortage = schedule.old_versions, schedule.shortage
    oldest_ms = schedule.oldest_disk_ms
    return {
        "leftOut": named_buckets(context, {*schedule.left_out}),
        "shortage": {"neededBytes": shortage[0], "freeBytes": shortage[1]} if shortage else None,
        "oldVersions": old_versions_json(versions),
        "rotation": {
            "isAway": schedule.is_away,
            "oldestBackupAt": format_date(oldest_ms),
            "isAwayTooLong": schedule.is_away_too_long(now_ms),
            "awayDaysMax": AWAY_SECONDS_MAX // 86_400,
        }
        if schedule.is_rotated
        else None,
    }


def old_versions_json(found: OldVersions | None) -> BackupOldVersions | None:
    if found is None:
        return None
    return {"days": found.days, "problem": found.problem, "rule": found.rule}
