"""Finds backups on the machine's disks, for the wizard. It reads only their indexes."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
from collections import deque
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Final

from garage_lite.core.disk.fs.mounts import disk_holding, model, mounts
from garage_lite.core.ports import Files
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.protocol import BACKUPS, Refused, Volume
from garage_lite.services.backup.folder import describe
from garage_lite.services.backup.format import INDEX, INDEX_COPY, BackupFailed
from garage_lite.web.console.state.machine import FoundBackup

log = logging.getLogger(__name__)

DEPTH_MAX: Final = 2
DIRECTORIES_MAX: Final = 500
"""The most directories that are searched on one file system."""
FOUND_MAX: Final = 20
_USUAL_NAME: Final = re.compile("garage.*backup", re.IGNORECASE)
"""A folder with such a name is reported even if it can't be read."""
_SYSTEM_PATHS: Final = ("/boot", "/efi", "/snap", "/etc", "/usr", "/nix")


def describe_backup(files: Files, path: str) -> FoundBackup:
    """Describe the backup in a folder, or say why it can't be used. This blocks."""
    disk = disk_holding(files, path)
    found = FoundBackup(path, disk=disk, disk_name=model(files, disk))
    try:
        backup = describe(files, path)
    except BackupFailed as error:
        return replace(found, problem=error.message)
    summary = backup.summary
    return replace(
        found,
        node=backup.node,
        hostname=summary.hostname,
        made_ms=summary.made_ms,
        objects=summary.objects,
        size=backup.size,
    )


def search(files: Files, root: str) -> list[FoundBackup]:
    """Return the backups in `root` and up to DEPTH_MAX levels below it. This blocks."""
    found: list[FoundBackup] = []
    waiting = deque([(root, 0)])
    for _ in range(DIRECTORIES_MAX):
        if not waiting or len(found) == FOUND_MAX:
            break
        path, depth = waiting.popleft()
        if any(files.exists(f"{path}/{name}") for name in (INDEX, INDEX_COPY)):
            found.append(describe_backup(files, path))
        elif depth < DEPTH_MAX:
            try:
                names = [name for name in files.names(path) if name.endswith("/")]
            except OSError as error:
                if _USUAL_NAME.search(path.rpartition("/")[2]):
                    is_locked = isinstance(error, PermissionError) and path == f"{root}/{BACKUPS}"
                    problem = f"{path} can't be read: {error.strerror}."
                    found.append(FoundBackup(path, problem=problem, is_locked=is_locked))
                continue
            for child in (f"{path}/{name[:-1]}" for name in names if name.isprintable()):
                if _USUAL_NAME.search(child.removeprefix(root)):  # others must not hide it
                    waiting.appendleft((child, depth + 1))
                elif len(waiting) < DIRECTORIES_MAX:
                    waiting.append((child, depth + 1))
    return found


class BackupSearch:
    """Searches the mounted disks, and the others through the privileged service."""

    def __init__(self, files: Files, privileged: PrivilegedClient) -> None:
        self._files, self._privileged = files, privileged
        self._mounting = asyncio.Lock()

    @contextlib.asynccontextmanager
    async def mounted(self, volume: str) -> AsyncIterator[str]:
        """Yield a path at which a volume can be read. Raises Refused."""
        async with self._mounting:
            path = (await self._privileged.call("inspect_volume", volume=volume))["path"]
            try:
                yield path
            finally:
                try:
                    await self._privileged.call("release_volume", volume=volume)
                except Refused as refused:
                    log.warning("%s can't be unmounted: %s", path, refused.message)

    async def find(self, disk: str = "") -> list[FoundBackup]:
        """Return the backups on one disk or on all, newest first. Raises Refused."""
        volumes = await self._privileged.volumes()
        found: list[FoundBackup] = []
        for volume in volumes:
            if disk in ("", volume.disk):
                found += await self._on_volume(volume)
        if not disk:
            known = {path for volume in volumes for path in volume.mounted_at}
            found += await asyncio.to_thread(self._on_mounts, known)
        return sorted(found, key=lambda each: -each.made_ms)

    async def _on_volume(self, volume: Volume) -> list[FoundBackup]:
        name = volume.model or volume.label
        try:
            async with self.mounted(volume.id) as root:
                found = await asyncio.to_thread(search, self._files, root)
        except Refused as refused:
            problem = f"{volume.name} can't be mounted: {refused.message}"
            return [FoundBackup("", disk=volume.disk, disk_name=name, problem=problem)]
        return [
            replace(
                each,
                path=each.path.removeprefix(root) or "/",
                problem="" if each.is_locked else each.problem,
                volume=volume.id,
                disk=volume.disk,
                disk_name=name,
            )
            for each in found
        ]

    def _on_mounts(self, known: set[str]) -> list[FoundBackup]:
        return [
            each
            for mount in mounts(self._files)
            if mount.path not in {"/", *known} and not mount.path.startswith(_SYSTEM_PATHS)
            for each in search(self._files, mount.path)
        ]
