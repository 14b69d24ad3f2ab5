"""Notices when the disk that keeps an appliance's node from starting appears, and when the running
node's metadata disk is disconnected. The node itself follows its data disks.

The disks are asked on one thread, one question at a time, so a hung disk costs only that thread.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.disk.block.survey import DirectorySurvey
from garage_lite.core.disk.fs.atomic import read_whole
from garage_lite.core.disk.fs.causes import check_directory
from garage_lite.core.disk.fs.files import can_sync_directory
from garage_lite.core.errors import DataDirError
from garage_lite.core.executor import ThreadPool
from garage_lite.core.health.disks import STALL_SECONDS
from garage_lite.core.limits import KIB
from garage_lite.core.net.rpc.identity import SECRET_NAME
from garage_lite.core.ports import Files
from garage_lite.core.text.message import coded, said
from garage_lite.node import METALOG
from garage_lite.system import exit_now

log = logging.getLogger(__name__)


CHECK_SECONDS: Final = 1.0
DISK_GONE_STATUS: Final = 74
"""The exit status after the metadata's disk was disconnected: EX_IOERR in sysexits.h."""


class DiskWatch:
    def __init__(
        self, files: Files, resume: Callable[[], Awaitable[None]], *, may_exit: bool
    ) -> None:
        """`resume` starts the node. `may_exit` says that systemd would restart this process."""
        self.metadata_dir = ""
        """The directory that `require_disk` or `watch` was last given."""
        self._files, self._resume, self._may_exit = files, resume, may_exit
        self._awaited: Sequence[str] = ()
        """The node is started again when one of these directories appears."""
        self._device: int | None = None
        """The number of the file system with the running node's metadata."""
        self._thread = ThreadPool(1, "disk-watch")

    def forget(self) -> None:
        """Neither wait for a disk nor watch one."""
        self._awaited, self._device = (), None

    def stop_waiting(self) -> None:
        self._awaited = ()

    async def require_disk(self, metadata_dir: str) -> None:
        """Raise DataDirError or OSError, and wait for the disk, unless it responds and has a node.

        An empty directory means that the disk is missing, not that the node is new.
        """
        self.metadata_dir = metadata_dir
        try:
            await asyncio.wait_for(self._ask(partial(self._require, metadata_dir)), STALL_SECONDS)
        except (DataDirError, OSError) as error:
            self._awaited = (metadata_dir,)
            if not isinstance(error, TimeoutError):
                raise
            raise DataDirError(
                coded(
                    "disk.not_responding",
                    t"The disk of {metadata_dir} is not responding.",
                    names="path",
                )
            ) from None

    def _require(self, directory: str) -> None:
        if not self._holds_node(directory):
            check_directory(directory)
            raise DataDirError(
                said(
                    t"{directory} is empty: its disk is not connected or not mounted. Connect it,"
                    t" then try again"
                )
            )
        # Unlike a lookup, these are not answered from the cache. Not every disk is told of a sync.
        can_sync_directory(directory)
        with suppress(OSError):  # The start reports it.
            self._files.uncache(f"{directory}/{SECRET_NAME}")
            read_whole(self._files, f"{directory}/{SECRET_NAME}", KIB)

    def await_metadata(self) -> None:
        """Start the node again, after its disk has stopped responding during the start."""
        self._awaited = (self.metadata_dir,)

    async def await_absent(self, data_dirs: Sequence[str]) -> None:
        """After a failed start, wait for those of the data directories that are absent."""
        found = await DirectorySurvey().run(data_dirs, self._holds_node)
        self._awaited = [path for path, is_there in found.items() if not is_there]

    async def watch(self, metadata_dir: str) -> None:
        """Remember the disk of a node that has started. Raises OSError."""
        self.metadata_dir = metadata_dir
        self._device = await self._ask(partial(self._files.device, metadata_dir))

    async def run(self) -> None:
        """Keep calling `check`, until cancelled."""
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            await self.check()

    async def check(self) -> None:
        """Start the node if a missing disk has appeared. Exit if the metadata's disk is gone.

        The node's open files stay broken when the disk returns. It exits without an orderly
        shutdown, as in a power cut, so that it writes no outdated state to the remounted disk.
        """
        awaited = self._awaited
        for directory in awaited:
            if await self._ask(partial(self._holds_node, directory)) and awaited is self._awaited:
                log.info("%s is available: starting the node", directory)
                await self._resume()
                return
        directory, device = self.metadata_dir, self._device
        if not self._may_exit or device is None:
            return
        if await self._ask(partial(self._is_gone, directory, device)) and device == self._device:
            log.error("The disk of %s was disconnected: restarting to wait for it", directory)
            exit_now(DISK_GONE_STATUS)

    def _ask[T](self, question: Callable[[], T]) -> asyncio.Future[T]:
        return self._thread.submit(question)

    def _holds_node(self, directory: str) -> bool:
        """Return whether a metadata or data directory has a node's files."""
        names = (SECRET_NAME, METALOG, MARKER_NAME)
        return any(self._files.exists(f"{directory}/{name}") for name in names)

    def _is_gone(self, directory: str, device: int) -> bool:
        try:
            return self._files.device(directory) != device
        except OSError as error:
            # The node's health checks report the errors of a disk that is still mounted.
            return isinstance(error, FileNotFoundError)
