"""The metadata snapshot from which a running single node is backed up.

The node imports this at every start, so it must not import the writer.
"""

from __future__ import annotations

import logging
from typing import Final

from garage_lite.core.disk.lsm.recovery import remove_snapshot
from garage_lite.core.errors import DiskFull
from garage_lite.node import Node
from garage_lite.services.backup.host import Host, InThread
from garage_lite.services.backup.repository.backend import BackupFailed

log = logging.getLogger(__name__)

SNAPSHOT_NAME: Final = "backup-snapshot"
"""It is in the metadata directory, so that its SSTables are links."""
NO_LAYOUT: Final = "This node has no layout yet, so it has no data to back up."


async def take_snapshot(host: Host, node: Node, run: InThread) -> str:
    """Replace the snapshot, and return its directory. Raises GarageLiteError."""
    directory = node.config.metadata_dir
    await run(discard_snapshot, host, directory)
    try:
        return await node.metadata.snapshot(SNAPSHOT_NAME, directory)
    except DiskFull as error:
        raise BackupFailed(
            f"The disk of {directory} has no room for a snapshot. Free some space, or stop the"
            " node and back it up then."
        ) from error


def discard_snapshot(host: Host, metadata_dir: str) -> None:
    """Remove the snapshot, if there is one. This blocks. An error is only logged."""
    path = f"{metadata_dir}/{SNAPSHOT_NAME}"
    try:
        if host.files.exists(path):
            remove_snapshot(host.files, path)
    except OSError as error:
        log.warning("%s can't be removed: %s", path, error)
