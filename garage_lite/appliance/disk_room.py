"""Estimates the room that a disk job needs, whether or not the node runs. All calls block."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from garage_lite.appliance import disk_plan
from garage_lite.appliance.config_edit import read_settings
from garage_lite.appliance.metadata_copy import MetadataCopy
from garage_lite.appliance.old_disk import stored_rows
from garage_lite.core.block.pack_format import FOLDER
from garage_lite.core.block.pack_index import PackState, state_row
from garage_lite.core.disk.block.directories import reserve_of
from garage_lite.core.disk.pack.blocking_io import list_packs
from garage_lite.core.disk.pack.compaction import RESERVE_MIB
from garage_lite.core.errors import NodeError
from garage_lite.core.health.backups import BackupRecord
from garage_lite.core.limits import MIB
from garage_lite.core.model.rowkeys import Table, after_prefix, local_row, rest_of
from garage_lite.core.ports import Files
from garage_lite.node import METALOG
from garage_lite.services.backup.host import Host, nearest_existing
from garage_lite.web.console.state.disk_job import DiskPlan, DoubtfulTarget

_SAMPLE_FILES: Final = 256


def check_room(
    host: Host, text: str, plan: DiskPlan, receivers: Sequence[str], *, force: bool
) -> None:
    """Raise DataDirError unless the data and the metadata fit beside the reserves.

    What comes back for a lost disk is an upper bound, and a part of it is better than nothing. The
    owner may therefore overrule that refusal.
    """
    files, needed, lost = host.files, 0, 0
    metadata, listed = disk_plan.directories(text)
    paths = [each.path for each in listed]
    with suppress(OSError):  # The copy finds out what can't be read.
        if not disk_plan.is_copied(host, plan):
            needed += MetadataCopy(host, plan, paths).needed_bytes()
    if plan.data and not plan.is_missing:
        needed += stored_bytes(files, plan.data)
    elif plan.data and not force:
        with suppress(OSError, NodeError):  # The node's job reports a disk that fills up.
            has_peers = read_settings(text).get("replication_factor", 1) != 1
            lost = _returning_bytes(files, metadata, set(receivers).intersection(paths), has_peers)
    existing = [nearest_existing(files, path) for path in receivers]
    disks = {files.device(path): path for path in existing}.values()
    free = sum(map(files.free_bytes, disks))
    kept = sum(min(files.free_bytes(p), reserve_of(files, p) + RESERVE_MIB * MIB) for p in disks)
    if free < needed + lost + kept:
        error = disk_plan.no_room(receivers[0], needed + lost + kept, free)
        raise DoubtfulTarget(error.message) if free >= needed + kept else error


def stored_bytes(files: Files, data: str) -> int:
    """Add up the packs, and estimate the block files of old releases from the first folders."""
    packed = size = count = 0
    with suppress(OSError):  # The node finds out what can't be read.
        for name in files.names(f"{data}/{FOLDER}"):
            packed += files.allocated_bytes(f"{data}/{FOLDER}/{name}")
    with suppress(OSError, ValueError):
        for first in range(256):
            folder = f"{data}/{first:02x}"
            for leaf in sorted(files.names(folder)) if files.exists(folder) else ():
                for name in files.names(f"{folder}/{leaf[:2]}"):
                    size += files.allocated_bytes(f"{folder}/{leaf}{name}")
                    count += 1
                if count >= _SAMPLE_FILES:
                    return packed + size * 256**2 // (first * 256 + int(leaf[:2], 16) + 1)
    return packed + size


def _returning_bytes(files: Files, metadata: str, staying: set[str], has_peers: bool) -> int:
    """Return the size of the packs that no other directory has, as far as a backup can hold it."""
    present = {pack for path in staying for pack in list_packs(files, path)}
    with stored_rows(files, f"{metadata}/{METALOG}") as rows:
        lost = sum(
            PackState.decode(value).indexed
            for keys, values in rows.scan(state_row(b""), after_prefix(state_row(b"")))
            for key, value in zip(keys, values, strict=True)
            if rest_of(key) not in present
        )
        record = BackupRecord.load(lambda n: rows.get(local_row(Table.NODE, f"state/{n}".encode())))
    return lost if has_peers else min(lost, max((d.size for d in record.destinations), default=0))
