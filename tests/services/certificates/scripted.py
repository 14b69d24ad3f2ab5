"""The service with a shell script in place of lego, and without ports."""

from __future__ import annotations

import asyncio
import contextlib
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.net.rpc.peers import NotConnected
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.services.certificates.diagnosis import Observations
from garage_lite.services.certificates.peers import HttpsPeers
from garage_lite.services.certificates.service import HttpsService
from garage_lite.services.certificates.settings import HttpsSettings
from garage_lite.system import SystemClock, SystemEntropy

SETTINGS = HttpsSettings("box.test", "me@example.org", True, directory_url="https://ca.test/dir")
UNRESOLVED = Observations("box.test", False, None, None, {}, ())


@contextlib.asynccontextmanager
async def running(directory, script, is_clock_sane=True, nodes=None, catalog=None, hosts=None):
    """`nodes` has the services of a cluster by id, with None for a node that fails its calls."""

    async def call(node, _, question, **__):
        if nodes[node] is None:
            raise NotConnected("down")
        return SimpleNamespace(payload=await nodes[node].answer_peer(question))

    nodes, own = nodes or {}, directory.name.encode()
    peers = SimpleNamespace(connected=lambda: nodes.keys() - {own})
    await asyncio.to_thread(directory.mkdir, exist_ok=True)
    program = directory / "lego"
    await asyncio.to_thread(program.write_text, f"#!/bin/sh\n[ $1 = --help ] && exit\n{script}\n")
    await asyncio.to_thread(program.chmod, 0o700)
    ports = SimpleNamespace(
        https_error=None, http_error=None, use_domain=Mock(), open=AsyncMock(), close=AsyncMock()
    )
    ports.peers = HttpsPeers(SimpleNamespace(node=own, peers=peers, call=call))
    ports.forwarding = AsyncMock()
    ports.observe = AsyncMock(return_value=UNRESOLVED)
    environ = {"GARAGE_LITE_LEGO": str(program), "LD_LIBRARY_PATH": "/x", "GARAGE_RPC_SECRET": "s"}
    catalog = catalog or CatalogCache(None)
    runner = WorkerRunner(SystemClock(), lambda: is_clock_sane)
    service = nodes[own] = HttpsService(
        runner,
        f"{directory}/https",
        LocalFiles(),
        SystemClock(),
        SystemEntropy(),
        catalog,
        ports,
        environ,
        hosts,
    )
    await service.start()
    try:
        yield service
    finally:
        await service.stop(0)
