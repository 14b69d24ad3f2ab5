"""Decides where a node keeps the caches of its backups, and removes those that it no longer needs.

They lie in a folder of a data directory. `repository/cache.py` says what is in them.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from blake3 import blake3

from garage_lite.core.disk.block.directories import TEMPORARY
from garage_lite.core.disk.monitor import Disk
from garage_lite.core.errors import DiskNotResponding, GarageLiteError
from garage_lite.core.limits import MIB
from garage_lite.core.net.rpc.identity import load_node_key
from garage_lite.services.backup.errors import BackupFailed
from garage_lite.services.backup.host import Host
lazy from garage_lite.config import Config
lazy from garage_lite.node import Node

log = logging.getLogger(__name__)

BACKUPS_PER_ADDRESS: Final = 4
"""Disks may take turns at one address. The caches that were used last are kept."""
BACKUPS_MAX: Final = 16
"""Commands may write to ever new addresses."""
FREE_BYTES_MIN: Final = 64 * MIB
"""A new cache needs this besides the disk's reserve."""
_AVOIDED_US: Final = 3600 * 10**6
_SUFFIX: Final = ".sqlite"


class CacheFailed(BackupFailed):
    """The cache was damaged, or its disk has failed. The job can be started again at once."""


async def with_sound_cache[T](work: Callable[[], Awaitable[T]]) -> T:
    """Do a job that opens a backup, and start it again if its cache had to be given up."""
    for _ in range(2):  # The cache may be damaged, and then its disk may be full.
        with contextlib.suppress(CacheFailed):  # `open_cache` has logged it.
            return await work()
    return await work()


class Place(NamedTuple):
    """A data directory that takes writes."""

    path: str
    disk: Disk | None = None
    """None outside the running node."""


class CacheFile(NamedTuple):
    place: Place
    folder: Path
    name: str | None
    """None if the folder is another user's, and may only hold nameless temporary files."""


@dataclass(slots=True)
class Users:
    """Keeps the jobs that use one cache from updating it at the same time."""

    building: asyncio.Lock = field(default_factory=asyncio.Lock)
    refreshing: asyncio.Lock = field(default_factory=asyncio.Lock)
    writers: set[object] = field(default_factory=set)
    """While a job writes to the backup, it alone keeps the index up to date."""


def _prefix(address: str) -> str:
    return blake3(address.encode(errors="surrogatepass")).hexdigest()[:16]


def remove_cache(path: Path) -> None:
    """This blocks. Raises OSError."""
    for suffix in ("-wal", ""):
        Path(f"{path}{suffix}").unlink(missing_ok=True)


class Caches:
    def __init__(self, host: Host, secret: bytes, places: Callable[[], Sequence[Place]]) -> None:
        """`secret` must not be stored on a data disk, unless the node's metadata is."""
        self.key = blake3(secret, derive_key_context="garage-lite backup cache").digest()
        self._host, self._places = host, places
        self._users: dict[str, Users] = {}
        self._failed_us: dict[str, int] = {}

    def users(self, name: str) -> Users:
        return self._users.setdefault(name, Users())

    def avoid(self, place: Place) -> None:
        """Use no cache in this place for a while."""
        self._failed_us[place.path] = self._host.clock.monotonic_us()

    async def _at[T](
        self, place: Place, function: Callable[..., T], *arguments: object
    ) -> T | None:
        run = asyncio.to_thread if place.disk is None else place.disk.run
        try:
            return await run(function, place, *arguments)
        except (OSError, DiskNotResponding) as error:
            log.warning("%s can't hold the cache of a backup: %s", place.path, error)
            return None

    async def choose(self, address: str, backup: bytes) -> CacheFile | None:
        """Return where a backup's cache is or is to be, or None if no data disk can take it.

        A disk that has it comes first, then one that is not the system's, then the emptiest.
        """
        name = f"{_prefix(address)}-{backup.hex()[:16]}{_SUFFIX}"
        since_us = self._host.clock.monotonic_us() - _AVOIDED_US
        found = [
            await self._at(place, self._examine, name)
            for place in self._places()
            if self._failed_us.get(place.path, since_us) <= since_us
        ]
        best = max(filter(None, found), key=lambda each: each[0], default=None)
        return None if best is None else best[1]

    def _examine(self, place: Place, name: str) -> tuple[tuple[int, ...], CacheFile] | None:
        host = self._host
        temporary = f"{place.path}/{TEMPORARY}"
        is_own = place.disk is not None or not host.is_another_users(temporary)
        if (folder := host.cache_folder(place.path) if is_own else temporary) is None:
            return None
        path = Path(folder) / name
        exists, free = path.exists(), host.files.free_bytes(place.path)
        reserve = 0 if exists or place.disk is None else place.disk.reserve_bytes
        if free < FREE_BYTES_MIN + reserve:
            return None
        if is_own and not exists:
            for start, most in ((name.partition("-")[0], BACKUPS_PER_ADDRESS), ("", BACKUPS_MAX)):
                others = path.parent.glob(f"{start}*{_SUFFIX}")
                for each in sorted(others, key=lambda each: -each.stat().st_mtime)[most - 1 :]:
                    remove_cache(each)
        rank = exists, host.mount_point(place.path) != "/", free
        return rank, CacheFile(place, path.parent, name if is_own else None)

    async def remove(self, file: CacheFile) -> None:
        """An error is only logged."""
        await self._at(file.place, lambda _: remove_cache(file.folder / str(file.name)))

    async def keep_only(self, addresses: Collection[str]) -> None:
        """Remove the caches of all other destinations. An error is only logged."""
        kept = tuple(map(_prefix, addresses))
        self._users = {name: each for name, each in self._users.items() if name.startswith(kept)}

        def remove(place: Place) -> None:
            folder = self._host.cache_folder(place.path, create=False)
            for path in Path(folder).glob(f"*{_SUFFIX}") if folder else ():
                if not path.name.startswith(kept):
                    remove_cache(path)

        for place in self._places():
            await self._at(place, remove)


def node_caches(host: Host, node: Node) -> Caches:
    def places() -> list[Place]:
        return [
            Place(each.path, each.disk)
            for each in node.storage.blocks.store.files.directories
            if each.writable and each.is_available and not each.is_leaving
        ]

    return Caches(host, node.key.secret, places)


def command_caches(host: Host, config: Config) -> Caches | None:
    """Return the node's caches for a command, or None if its user can't read the node's key."""
    try:
        key = load_node_key(host.files, config.metadata_dir)
    except (OSError, GarageLiteError) as error:
        log.debug("The node's caches are not used: %s", error)
        return None
    places = [Place(each.path) for each in config.data_dir if not each.read_only]
    return None if key is None else Caches(host, key.secret, lambda: places)
