"""The metadata snapshots from which a running single node is backed up, one for each run.

The node imports this at every start, so it must not import the writer.
"""

from __future__ import annotations

import itertools
import logging
import re
from typing import Final

from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.disk.lsm.recovery import remove_snapshot
from garage_lite.core.errors import DiskFull
from garage_lite.core.migrations.backups import UNNUMBERED_SNAPSHOT
from garage_lite.core.text.message import said
from garage_lite.node import Node
from garage_lite.services.backup.host import Host, InThread
from garage_lite.services.backup.repository.backend import BackupFailed

log = logging.getLogger(__name__)

NO_LAYOUT: Final = "This node has no layout yet, so it has no data to back up."
_PREFIX: Final = "backup-snapshot"
_NAME: Final = re.compile(rf"{_PREFIX}-\d+|{UNNUMBERED_SNAPSHOT}")
_numbers: Final = itertools.count(1)
_in_use: Final[set[str]] = set()


class Snapshot:
    """One run's snapshot. It is in the metadata directory, so that its SSTables are links.

    Call `discard` in any case. No name is used twice in a process, because the files of a snapshot
    may still be written after `take` was cancelled.
    """

    def __init__(self, host: Host, node: Node) -> None:
        self._host, self._node = host, node
        self._name = f"{_PREFIX}-{next(_numbers)}"
        self._path = f"{node.config.metadata_dir}/{self._name}"
        _in_use.add(self._name)

    async def take(self, run: InThread) -> str:
        """Make the snapshot, and return its directory. Raises GarageLiteError."""
        directory = self._node.config.metadata_dir
        await run(_remove, self._host, self._path)
        await run(discard_snapshot, self._host, directory)
        try:
            return await self._node.metadata.snapshot(self._name, directory, for_backup=True)
        except DiskFull as error:
            raise BackupFailed(
                said(
                    t"The disk of {directory} has no room for a snapshot. Free some space, or stop"
                    t" the node and back it up then."
                )
            ) from error

    def discard(self) -> None:
        """This blocks. An error is only logged."""
        _remove(self._host, self._path)
        _in_use.discard(self._name)


def discard_snapshot(host: Host, metadata_dir: str) -> None:
    """Remove every snapshot that no run uses, as after a crash.

    It is safe while backups run. This blocks. An error is only logged.
    """
    try:
        names = [name.removesuffix("/") for name in own_names(host.files, metadata_dir)]
    except OSError as error:
        log.warning("%s can't be searched for old snapshots: %s", metadata_dir, error)
        return
    for name in names:
        if _NAME.fullmatch(name) and name not in _in_use:
            _remove(host, f"{metadata_dir}/{name}")


def _remove(host: Host, path: str) -> None:
    try:
        if host.files.exists(path):
            remove_snapshot(host.files, path)
    except FileNotFoundError:
        log.debug("%s is being removed by another run", path)
    except OSError as error:
        log.warning("%s can't be removed: %s", path, error)
