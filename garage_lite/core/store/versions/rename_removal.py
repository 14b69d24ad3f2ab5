"""Removes the versions that a rename has copied from the old name, permanently.

It removes only versions whose durable copy the caller passes along, so no content is lost. Changes
that a version has had since it was copied, such as new tags, are written to the copy. A version
that has been locked meanwhile is not removed.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from garage_lite.core.cluster.table.version_changes import Versions, removal_of
from garage_lite.core.errors import ObjectLocked
from garage_lite.core.model.objects import ObjectVersion, live_versions
from garage_lite.core.model.rowkeys import VersionTimestamp, object_row
from garage_lite.core.store.objects.delete import remove_plainly
from garage_lite.core.store.objects.lock.changes import remove_unless_locked
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.store.versions import rename_plan as plan
from garage_lite.core.store.versions.rename_plan import (
    Obstacle,
    RenameRefused,
    RenameRequest,
    StaleRead,
)
from garage_lite.core.store.versions.rename_survey import read_again
from garage_lite.core.table.schema import bounded_parts, row_bytes


class Copied(NamedTuple):
    """A version under the old name, and its durable copy under the new one."""

    origin: ObjectVersion
    copy: ObjectVersion


async def remove_origins(
    storage: Storage, request: RenameRequest, copied: Sequence[Copied]
) -> ObjectVersion | None:
    """Remove the origins, which are given newest first. Raises RenameRefused.

    Return what was current under the old name just before the removal. From that, the caller learns
    of a write that has arrived during the rename.
    """
    origins = [each.origin for each in copied]
    copies = {each.origin.timestamp: each.copy for each in copied}
    for _ in range(plan.ATTEMPTS_MAX):
        alive = live_versions(await read_again(storage, request.source_prefix, origins))
        remaining = [version for version in alive if version.timestamp in copies]
        await _update_copies(storage, request.target_prefix, remaining, copies)
        try:
            await _remove_unchanged(storage, request, remaining)
        except StaleRead:
            await storage.tables.active.barrier()  # The next read must see the change.
            continue
        except ObjectLocked as error:
            raise RenameRefused(Obstacle.LOCKED) from error
        if not storage.tables.single_node:
            # A cluster does not order a change of tags with the removal, but merges both in a row.
            removed = await read_again(storage, request.source_prefix, origins)
            await _update_copies(storage, request.target_prefix, removed, copies)
        return plan.visible(alive)
    raise RenameRefused(Obstacle.CHANGED)


async def _update_copies(
    storage: Storage,
    target_prefix: bytes,
    origins: Versions,
    copies: dict[VersionTimestamp, ObjectVersion],
) -> None:
    """Write the changed attributes of origins to their copies, in the tables and in `copies`."""
    for origin in origins:
        copy = copies.get(origin.timestamp)
        if copy is None:
            continue
        updated = plan.with_later_changes(copy, origin)
        if updated != copy:
            await storage.tables.active.rewrite_version(target_prefix, updated)
            copies[origin.timestamp] = updated


async def _remove_unchanged(storage: Storage, request: RenameRequest, versions: Versions) -> None:
    """Remove versions of the old name, in as many writes as their size needs.

    The oldest go first, so that an interruption makes no old version current. Raises StaleRead if
    one is found to have changed since it was read, and ObjectLocked.
    """
    prefix = request.source_prefix
    parts = bounded_parts(versions, lambda version: row_bytes(removal_of(prefix, version)))
    for part in reversed(parts):
        await _remove_part(storage, request, part)


async def _remove_part(storage: Storage, request: RenameRequest, versions: Versions) -> None:
    """Remove versions in one write, or one by one if the bucket may hold locks.

    Raises StaleRead if one has attributes that its copy may lack, and ObjectLocked.
    """
    prefix = request.source_prefix
    attributes_read = {version.timestamp: version.attributes for version in versions}

    def check_unchanged(version: ObjectVersion) -> None:
        if version.attributes != attributes_read[version.timestamp]:
            raise StaleRead

    def check_local_rows() -> None:
        if not storage.tables.single_node:
            return  # In a cluster, `remove_origins` looks for changes after the removal.
        for stamp in attributes_read:
            if row := storage.tables.latest().get(object_row(prefix, stamp)):
                check_unchanged(ObjectVersion.decode(stamp, row))

    def is_wanted(alive: Versions, version: ObjectVersion) -> bool:
        check_unchanged(version)
        return True

    removals = [removal_of(prefix, version) for version in versions]
    if await remove_plainly(storage, request.bucket, removals, check_local_rows):
        return
    for version in reversed(versions):
        await remove_unless_locked(storage, prefix, version, is_wanted)
