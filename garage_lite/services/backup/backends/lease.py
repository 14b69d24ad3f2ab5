"""The lock of a destination that has no file locks: a file that its holder keeps renewing.

The file names the writer and the end of its lease, which keeps a second writer from starting. That
depends on clocks, so safety does not rest on it: a writer reads the file again before it replaces
the root or removes anything, and stops if the file names another. A node may therefore take over
its own lock at once after a crash.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
from collections.abc import AsyncIterator, Sequence
from typing import Final

from blake3 import blake3

from garage_lite.core.ports import Buffer
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.text.message import coded, said
from garage_lite.services.backup.backends.pacing import Forwarding
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.repository.backend import (
    KEY_FILE,
    Backend,
    BackupFailed,
    DestinationFull,
)
from garage_lite.services.backup.repository.root import ROOT, ROOT_COPY

log = logging.getLogger(__name__)

LOCK: Final = "lock"
LEASE_MS: Final = 15 * 60_000
RENEW_SECONDS: Final = 5 * 60.0
_RELEASE_SECONDS: Final = 5.0
_CONTENT: Final = re.compile(rb"node ([0-9a-f]{16})\nrun ([0-9a-f]{16})\nuntil (\d{1,19})\n")


class _Leased(Forwarding):
    def __init__(self, inner: Backend, host: Host, node: str) -> None:
        super().__init__(inner)
        self._clock = host.clock
        self._node = blake3(f"backup lock {node}".encode()).hexdigest()[:16]
        self._run = host.entropy.token(8).hex()
        self._is_written = False

    async def _holder(self) -> tuple[str, str, int] | None:
        found = _CONTENT.fullmatch(await self.inner.read(LOCK, 0, 128) or b"")
        return None if found is None else (found[1].decode(), found[2].decode(), int(found[3]))

    async def acquire(self) -> None:
        if (holder := await self._holder()) is not None and holder[0] != self._node:
            # A lease that ends much too late was written with a wrong clock.
            left_ms = holder[2] - self._clock.now_ms()
            if 0 < left_ms <= 2 * LEASE_MS:
                raise BackupFailed(
                    coded(
                        "backup.leased",
                        t"{self.address} is in use by the backup of another node. Try again when"
                        t" that has finished, or in {left_ms // 60000 + 1} minutes if it was"
                        t" interrupted.",
                        names="address minutes",
                    )
                )
        if holder is not None:  # On a full destination, the write below would not replace it.
            await self.inner.remove(LOCK)
        await self._write()
        await self._check()

    async def _write(self) -> None:
        content = f"node {self._node}\nrun {self._run}\nuntil {self._clock.now_ms() + LEASE_MS}\n"
        # Pruning must be able to make room on a full destination. No other writer can add anything.
        with contextlib.suppress(DestinationFull):
            await self.inner.write(LOCK, [content.encode()])
            self._is_written = True

    async def _check(self, *, may_write: bool = True) -> None:
        holder = await self._holder()
        if holder is None and not self._is_written:
            if may_write:
                await self._write()
        elif holder is None or holder[1] != self._run:
            raise BackupFailed(
                said(
                    t"Another backup or command has begun to write to {self.address}, or its file"
                    t" {LOCK} was removed. This run has stopped. Try again when the other has"
                    t" finished."
                )
            )

    async def keep(self) -> None:
        while True:
            await asyncio.sleep(RENEW_SECONDS)
            try:
                await self._check()
                await self._write()
            except BackupFailed as error:
                log.warning("the lock of a backup was not renewed: %s", error.message)

    async def release(self) -> None:
        try:
            async with asyncio.timeout(_RELEASE_SECONDS):
                if (holder := await self._holder()) is not None and holder[1] == self._run:
                    await self.inner.remove(LOCK)
        except BackupFailed, TimeoutError:
            log.info("the lock of %s was not removed, and will expire", self.address)

    async def write(self, name: str, buffers: Sequence[Buffer]) -> None:
        if name in (ROOT, ROOT_COPY, KEY_FILE):
            await self._check(may_write=False)  # The root needs the room that was made for it.
        await self.inner.write(name, buffers)

    async def remove(self, name: str) -> None:
        await self._check()
        await self.inner.remove(name)


@contextlib.asynccontextmanager
async def leased(backend: Backend, host: Host, node: str) -> AsyncIterator[Backend]:
    """Lock a destination for a node, and provide the backend to use. Raises BackupFailed."""
    locked = _Leased(backend, host, node)
    await locked.acquire()
    renewing = asyncio.create_task(locked.keep())
    try:
        yield locked
    finally:
        await cancel_and_wait(renewing)
        await locked.release()
