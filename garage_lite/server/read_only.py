"""Ends the time in which a node that started with read-only metadata only serves reads."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from garage_lite.core.disk.lsm.recovery import is_read_only
from garage_lite.core.disk.monitor import RECHECK_SECONDS
from garage_lite.core.errors import DiskUnavailable
from garage_lite.core.health.disks import TAKES_WRITES, DiskRole
from garage_lite.node import METALOG, Node

log = logging.getLogger(__name__)


async def restart_when_writable(node: Node, restart: Callable[[], None] | None) -> None:
    """Return at once for a node that takes writes. `restart` is None without a service manager.

    The store's files may have been repaired meanwhile, so it has to be opened again.
    """
    if not node.metadata.is_read_only:
        return
    disk = next(each for each in node.disks if each.role is DiskRole.METADATA)
    still_refuses = partial(is_read_only, node.platform.files, f"{disk.path}/{METALOG}")
    while True:
        await asyncio.sleep(RECHECK_SECONDS)
        with suppress(DiskUnavailable):
            if disk.state in TAKES_WRITES and not await disk.run(still_refuses):
                break
    if restart is None:
        log.warning("%s can be written again. Restart the node to accept writes", disk.path)
    else:
        log.info("%s can be written again: restarting to accept writes", disk.path)
        restart()
