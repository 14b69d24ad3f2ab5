"""Decides when a running node restarts: to join its cluster again, or because its metadata store
takes no writes and its disk takes them again.

In the second case, the store has to be opened again, because its files may have been repaired
meanwhile, and because it is unknown what a failed write has left in them.

    metadata_dir/recent-restarts    the times of the last restarts after a failure, in milliseconds
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from garage_lite.core.codec import decode, encode
from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.disk.lsm.recovery import is_read_only
from garage_lite.core.disk.monitor import RECHECK_SECONDS, Disk
from garage_lite.core.errors import DiskNotResponding, StorageFailed
from garage_lite.core.health.disks import TAKES_WRITES, DiskRole
from garage_lite.core.ports import Files
from garage_lite.node import METALOG, Node

log = logging.getLogger(__name__)

NAME: Final = "recent-restarts"
RESTARTS_MAX: Final = 3
PERIOD_MS: Final = 24 * 3_600_000
SETTLE_CHECKS: Final = 6
"""For how many checks in a row the disk must take writes after a failure. Meanwhile the alert is
sent, and a box can begin to check the file system instead."""
ANSWER_SECONDS: Final = 1.0
"""Time for the answer to reach the owner who has asked the node to join."""
_TAG: Final = 1


async def until_joining(node: Node) -> None:
    """Return when the node must be stopped and started again in this process, to join."""
    await node.membership.restart_wanted.wait()
    await asyncio.sleep(ANSWER_SECONDS)


def recent(times_ms: Sequence[int], now_ms: int) -> list[int]:
    """Return the restarts that count towards the limit. A clock may have been set back."""
    return [each for each in times_ms if abs(now_ms - each) < PERIOD_MS]


async def restart_when_writable(node: Node, restart: Callable[[], None] | None) -> None:
    """`restart` is None without a service manager. This touches no disk while the store works."""
    while not node.metadata.failure:  # noqa: ASYNC110
        await asyncio.sleep(RECHECK_SECONDS)
    disk = next(each for each in node.disks if each.role is DiskRole.METADATA)
    if node.metadata.is_read_only or restart is None:
        await _until_writable(node, disk, 1)
    else:
        await _count_restart(node, disk)
    if restart is None:
        log.warning("%s can be written again. Restart the node to accept writes", disk.path)
    else:
        log.info("%s can be written again: restarting to accept writes", disk.path)
        restart()


async def _until_writable(node: Node, disk: Disk, checks: int) -> None:
    files, store, passed = node.platform.files, f"{disk.path}/{METALOG}", 0

    def is_writable() -> bool:
        return disk.is_present() and not is_read_only(files, store)

    while passed < checks:
        await asyncio.sleep(RECHECK_SECONDS)
        before, passed = passed, 0
        with suppress(DiskNotResponding, OSError):
            if disk.state in TAKES_WRITES and await disk.run(is_writable):
                passed = before + 1


async def _count_restart(node: Node, disk: Disk) -> None:
    """Return once a restart is allowed and recorded. Recording it is the last test write."""
    files, clock = node.platform.files, node.platform.clock
    while True:
        await _until_writable(node, disk, SETTLE_CHECKS)
        try:
            times = recent(await disk.run(_read_times, files, disk.path), clock.now_ms())
            if len(times) < RESTARTS_MAX:
                content = encode(_TAG, [*times, clock.now_ms()])
                return await disk.run(replace_whole, files, disk.path, NAME, content)
        except (DiskNotResponding, OSError) as error:
            log.debug("The node does not restart yet: %r", error)
            continue
        log.error(
            "The metadata in %s has failed again after %d restarts within a day. Replace its disk,"
            " or restart the node yourself",
            disk.path,
            len(times),
        )
        while len(recent(times, clock.now_ms())) >= RESTARTS_MAX:  # noqa: ASYNC110
            await asyncio.sleep(RECHECK_SECONDS)


def _read_times(files: Files, directory: str) -> list[int]:
    """A damaged file has none. Raises OSError."""
    stored = read_whole(files, f"{directory}/{NAME}")
    try:
        return [int(each) for each in (decode(stored, _TAG) if stored else ())]
    except (StorageFailed, TypeError, ValueError) as error:
        log.warning("%s/%s is ignored: %s", directory, NAME, error)
        return []
