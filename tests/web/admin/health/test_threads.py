"""Tests that code that queries the disks in a thread touches no other node state from that thread.

A node's rows, peers and layout belong to the event loop and have no locks. Even reading the
metadata store's status sorts the newest rows, which can lose rows during a concurrent write.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from types import FrameType
from typing import Any, Final

import pytest

from garage_lite.server.listeners import _publishing_status
from garage_lite.services.alerts.monitor import HealthMonitor
from garage_lite.web.admin.operations import call
from garage_lite.web.admin.protocol.context import AdminContext
from tests.core.net.mesh.mesh_world import nodes
from tests.web.admin.conftest import Lone, lone
from tests.web.admin.handlers.peers import beside

__all__ = ["lone"]

CORE: Final = "garage_lite.core."
FOR_THREADS: Final = {
    "disk.block.directories",
    "disk.block.guarded_files",
    "disk.fs.files",
    "disk.monitor",
    "disk.monitored_files",
    "disk.pack.store",
    "health.disks",
    "executor",
    "heap",
    "optional",
    "ports",
    "text.message",
    "text.normalize",
    "wire.pairing.wordlist",
    "wire.pairing.recovery_kit",
    "disk.fs.atomic",
    "store.keyring.key_file",
    "store.keyring.keys",
    "store.password_hash",
}


async def tell_peers(context: AdminContext) -> None:
    assert context.mesh is not None
    async with _publishing_status(context.mesh, context) as told:
        assert told()["dataPartition"]["total"] > 0


ASKERS: Final[dict[str, Callable[[AdminContext], Any]]] = {
    "watcher": lambda context: HealthMonitor(context).check(),
    "troubles": lambda context: call(context, "ListClusterTroubles", None),
    "recovery kit": lambda context: call(context, "CreateRecoveryKit", None),
    "peers": tell_peers,
}


@pytest.mark.parametrize("asker", ASKERS)
async def test_only_the_disks_are_asked_in_a_thread(lone: Lone, asker: str) -> None:
    entered: set[str] = set()

    def note(frame: FrameType, event: str, argument: object) -> None:
        module = frame.f_globals.get("__name__", "")
        # The garbage collector may finalize an earlier test's thread pool on any thread.
        if module.startswith(CORE) and frame.f_code.co_name != "_stop_threads":
            entered.add(module.removeprefix(CORE))

    async with nodes(1) as (node,):
        threading.setprofile(note)  # The threads of the disks and the default pool start later.
        try:
            asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor())
            await ASKERS[asker](beside(lone, node))
        finally:
            threading.setprofile(None)
        assert entered and entered <= FOR_THREADS
