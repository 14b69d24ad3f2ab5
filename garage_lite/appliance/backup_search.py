"""Finds backups on the machine's disks, for the wizard, and lists their generations.

It reads only their root files. The backup code is imported when it is first needed.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
from collections import deque
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Final

from garage_lite.core.disk.fs.foreign import is_system_entry
from garage_lite.core.disk.fs.mounts import disk_holding, model, mounts
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ports import Files
from garage_lite.core.text.message import said
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.protocol import BACKUPS, Refused, Volume
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.left_out import left_out_of, listed
from garage_lite.services.backup.location import Location, normal_address
from garage_lite.web.console.state.machine import BackupAccess, FoundBackup
lazy from garage_lite.services.backup.opening.connect import describe
lazy from garage_lite.services.backup.passphrase import normal_passphrase
lazy from garage_lite.services.backup.repository.backend import (
    KEY_FILE,
    ROOT,
    ROOT_COPY,
    WrongPassphrase,
)
lazy from garage_lite.services.friends.codes import decode_recovery
lazy from garage_lite.services.friends.recovery import Recovered, recover

log = logging.getLogger(__name__)

DEPTH_MAX: Final = 2
DIRECTORIES_MAX: Final = 500
"""The most directories that are searched on one file system."""
FOUND_MAX: Final = 20
_USUAL_NAME: Final = re.compile("garage.*backup", re.IGNORECASE)
"""A folder with such a name is reported even if it can't be read."""
_SYSTEM_PATHS: Final = ("/boot", "/efi", "/snap", "/etc", "/usr", "/nix")


async def read_generations(place: FoundBackup, location: Location) -> list[FoundBackup]:
    """Return the generations of a backup, newest first, or one entry that says why not."""
    place = FoundBackup(place.path, place.volume, place.disk, place.disk_name)
    try:
        found = await describe(Host(), location)
    except WrongPassphrase:
        return [replace(place, is_encrypted=True, needs_passphrase=True)]
    except GarageLiteError as error:
        return [replace(place, problem=error.message)]
    place = replace(place, is_encrypted=found.is_encrypted)
    if found.root is None:
        return [replace(place, needs_passphrase=True)]
    return [
        replace(
            place,
            node=found.root.owner.node,
            hostname=each.summary.hostname,
            made_ms=each.summary.made_ms,
            objects=each.summary.objects,
            size=each.size,
            is_complete=each.is_complete,
            members=len(each.members),
            left_out=listed(left_out_of(each)),
        )
        for each in found.root.generations
    ] or [replace(place, problem=said(t"The first backup into {place.path} has not finished."))]


async def _at_friend(text: str, access: BackupAccess) -> tuple[Location, Recovered]:
    """Return the location for a recovery code, and which state it shows."""
    code = decode_recovery(text)
    code = replace(code, before_us=access.before_us or code.before_us)
    passphrase = access.passphrase and normal_passphrase(access.passphrase)
    found = await recover(code, passphrase or "", Host().entropy)
    location = Location(
        code.address,
        passphrase,
        encrypt=True,
        connect=found.connect,
        is_compromised=found.is_compromised,
    )
    return location, found


async def described(places: list[FoundBackup]) -> list[FoundBackup]:
    """Return the newest generation in each folder."""
    return [
        each if each.problem else (await read_generations(each, Location(each.path)))[0]
        for each in places
    ]


def _folder(files: Files, path: str) -> FoundBackup:
    disk = disk_holding(files, path)
    return FoundBackup(path, disk=disk, disk_name=model(files, disk))


def search(files: Files, root: str) -> list[FoundBackup]:
    """Return the backups' folders in `root` and up to DEPTH_MAX levels below it. This blocks."""
    found: list[FoundBackup] = []
    waiting = deque([(root, 0)])
    for _ in range(DIRECTORIES_MAX):
        if not waiting or len(found) == FOUND_MAX:
            break
        path, depth = waiting.popleft()
        if any(files.exists(f"{path}/{name}") for name in (ROOT, ROOT_COPY, KEY_FILE)):
            found.append(_folder(files, path))
        elif depth < DEPTH_MAX:
            try:
                names = [n for n in files.names(path) if n.endswith("/") and not is_system_entry(n)]
            except OSError as error:
                if _USUAL_NAME.search(path.rpartition("/")[2]):
                    is_locked = isinstance(error, PermissionError) and path == f"{root}/{BACKUPS}"
                    problem = said(t"{path} can't be read: {error.strerror:message}.")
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
            found += await described(await asyncio.to_thread(self._on_mounts, known))
        return sorted(found, key=lambda each: -each.made_ms)

    async def find_in(self, folder: str) -> list[FoundBackup]:
        """Return the backups in or below a folder. If there is none, one entry says why."""
        found = await asyncio.to_thread(search, self._files, folder)
        return await described(found or [await asyncio.to_thread(_folder, self._files, folder)])

    @contextlib.asynccontextmanager
    async def located(self, backup: FoundBackup, access: BackupAccess) -> AsyncIterator[Location]:
        """Yield the location at which a backup can be read. Raises Refused, InvalidArgument."""
        if access.recovery_code is not None:
            yield (await _at_friend(access.recovery_code, access))[0]
            return
        async with contextlib.AsyncExitStack() as stack:
            address = normal_address(backup.path) if backup.is_offsite else backup.path
            if backup.volume:
                root = await stack.enter_async_context(self.mounted(backup.volume))
                address = f"{root}{address}".rstrip("/")
            yield Location(
                address,
                passphrase=access.passphrase and normal_passphrase(access.passphrase),
                encrypt=backup.is_encrypted,
                credentials=access.credentials,
                region=access.region,
            )

    async def generations(self, backup: FoundBackup, access: BackupAccess) -> list[FoundBackup]:
        """Like `read_generations`, at the place of `backup`. Raises Refused."""
        try:
            if access.recovery_code is not None:
                location, state = await _at_friend(access.recovery_code, access)
                found = await read_generations(FoundBackup(location.address), location)
                return [
                    replace(
                        each,
                        is_earlier=state.earlier_ms is not None,
                        is_newer_locked=state.is_newer_locked,
                        is_compromised=state.is_compromised,
                    )
                    for each in found
                ]
            async with self.located(backup, access) as location:
                return await read_generations(backup, location)
        except GarageLiteError as error:
            return [replace(backup, problem=error.message)]

    async def _on_volume(self, volume: Volume) -> list[FoundBackup]:
        name = volume.model or volume.label
        try:
            async with self.mounted(volume.id) as root:
                found = await described(await asyncio.to_thread(search, self._files, root))
        except Refused as refused:
            problem = said(t"{volume.name} can't be mounted: {refused.message:message}")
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
