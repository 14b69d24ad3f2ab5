"""The RPC by which `backup create` uses a running node as its source.

It hands out the node's key and secrets, so it is not an Admin API operation: no token and no
console session reaches it. It is served only on the RPC port, to a client that has the `rpc_secret`
and, with explicit admission, an admitted key.

A request is [session, method, arguments...]. `open` starts a session, which holds the node's
blocks. The client keeps one `renew` call waiting. The session ends when that call's connection
closes, or after LEASE_SECONDS without one. Every later request fails, as it does after the node has
restarted, so a block that was deleted meanwhile is never mistaken for a lost one.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from dataclasses import asdict
from typing import Any, Final

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.errors import GarageLiteError, InvalidArgument, Unavailable
from garage_lite.core.health.backups import GoodBackup
from garage_lite.core.ids import BlockHash
from garage_lite.core.net.rpc.session import JSON_API, RpcClient, RpcReply
from garage_lite.core.ports import Buffer, Entropy
from garage_lite.core.tasks import cancel_and_wait, in_background, wait_for_event
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.services.backup.folder import Claimant
from garage_lite.services.backup.format import BackupFailed, Owner, Summary
from garage_lite.services.backup.history import Saved
from garage_lite.services.backup.service import BackupService
from garage_lite.services.backup.source import BackupSource, Contents

OPERATION: Final = "BackupSource"
RENEW_SECONDS: Final = 10.0
LEASE_SECONDS: Final = 120.0
_CLOSE_SECONDS: Final = 3.0
_CALL_SECONDS: Final = 7 * 86_400.0
"""Checking a large snapshot takes long. A node that hangs is noticed by the `renew` call."""


class _Session:
    def __init__(self, id: bytes, source: BackupSource) -> None:
        self.id, self.source = id, source
        self.renewed = asyncio.Event()
        self.is_open = True

    def close(self) -> None:
        self.is_open = False
        self.renewed.set()


class SourceServer:
    """The node's side. Call `stop` before the node stops."""

    def __init__(self, service: BackupService, entropy: Entropy) -> None:
        self._service, self._entropy = service, entropy
        self._session: _Session | None = None
        self._holder: asyncio.Task[None] | None = None

    async def stop(self) -> None:
        await cancel_and_wait(self._holder)

    async def _open(self) -> list[Any]:
        stack = contextlib.AsyncExitStack()
        source = await stack.enter_async_context(self._service.source())
        session = self._session = _Session(self._entropy.token(16), source)
        self._holder = asyncio.create_task(self._hold(session, stack))
        claimant = source.claimant
        return [session.id, list(claimant.owner), list(claimant.directories), dict(claimant.mounts)]

    async def _hold(self, session: _Session, stack: contextlib.AsyncExitStack) -> None:
        async with stack:
            stack.callback(session.close)
            while session.is_open and await wait_for_event(session.renewed, LEASE_SECONDS):
                session.renewed.clear()

    async def handle(self, request: Any) -> Any:
        match request:
            case [None, "open"]:
                return await self._open()
            case [bytes() as id, *call]:
                session = self._current(id)
                if call == ["close"]:
                    session.close()
                    assert self._holder is not None
                    await asyncio.wait([self._holder])
                    return None
                response = await _respond(session, call)
                self._current(id)
                return response
        raise InvalidArgument("This is not a valid backup request.")

    def _current(self, id: bytes) -> _Session:
        if self._session is None or self._session.id != id or not self._session.is_open:
            raise BackupFailed(
                "The node no longer holds the blocks for this backup, because the command was"
                " suspended for too long. Run it again."
            )
        return self._session


async def _respond(session: _Session, call: list[Any]) -> Any:
    source = session.source
    match call:
        case ["renew"]:
            session.renewed.set()
            try:
                return await asyncio.sleep(RENEW_SECONDS)
            except asyncio.CancelledError:
                session.close()
                raise
        case ["compare", str() as folder, [int(), int(), int(), list() | None] as saved]:
            return await source.compare(folder, Saved(*saved))
        case ["positions", list() as blocks] if all(isinstance(each, bytes) for each in blocks):
            return await source.positions(blocks)
        case ["begin", str() as folder, str() as mount]:
            return asdict(await source.begin(folder, mount))
        case ["read", str() as name, int() as offset] if offset >= 0:
            return _streamed(StoredBlock(False, [await source.read(name, offset)]))
        case ["blocks", None]:
            return await source.blocks(None)
        case ["blocks", bytes() as after] if after:
            return await source.blocks(BlockHash(after))
        case ["block", bytes() as block] if block:
            stored = await source.block(BlockHash(block))
            return None if stored is None else _streamed(stored)
        case ["is_loss", bytes() as block] if block:
            return await source.is_loss(BlockHash(block))
        case ["damaged_objects"]:
            return await source.damaged_objects()
        case ["succeeded", [int(), str(), int(), int()] as backup]:
            return await source.succeeded(GoodBackup(*backup))
    raise InvalidArgument("This is not a valid backup request.")


def _streamed(stored: StoredBlock) -> RpcReply:
    async def buffers() -> AsyncIterator[Buffer]:
        for buffer in stored.buffers:
            yield buffer

    return RpcReply([stored.compressed, stored.size], buffers())


class _RemoteSource:
    """The command's side; see `BackupSource`."""

    claimant: Claimant

    def __init__(self, client: RpcClient) -> None:
        self._client = client
        self._session: bytes | None = None
        self._lost: GarageLiteError | None = None

    async def call(self, *request: Any, seconds: float = _CALL_SECONDS) -> Any:
        """Return the response, as a StoredBlock if it has a stream. Raises BackupFailed."""
        payload = [OPERATION, [self._session, *request]]
        try:
            reply = await self._client.session.call(JSON_API, payload, timeout=seconds)
            if reply.stream is None:
                return reply.payload
            content = b"".join([bytes(buffer) async for buffer in reply.stream])
        except PeerFailed as error:
            if error.code == "NoSuchEndpoint":
                raise BackupFailed(
                    "The running node can't be backed up yet: it is still starting, or it is an"
                    " older version and must be updated and restarted."
                ) from error
            raise BackupFailed(error.message) from error
        except Unavailable as error:
            raise self._lost or BackupFailed(
                f"The node stopped or did not respond during the backup ({error.message})."
            ) from error
        compressed, size = reply.payload
        if len(content) != size:
            raise BackupFailed("The node sent an incomplete response.")
        return StoredBlock(compressed, [content])

    async def open(self) -> None:
        self._session, owner, directories, mounts = await self.call("open", seconds=LEASE_SECONDS)
        self.claimant = Claimant(Owner(*owner), directories, mounts)

    async def keep_renewing(self) -> None:
        try:
            while True:
                await self.call("renew", seconds=LEASE_SECONDS)
        except BackupFailed as error:
            self._lost = error
            await self._client.close()  # fails the calls in flight

    async def _call_if_known(self, *request: Any) -> Any:
        """Return None if the node runs a release that lacks the method."""
        try:
            return await self.call(*request)
        except BackupFailed as error:
            if getattr(error.__cause__, "code", None) != InvalidArgument.__name__:
                raise
            return None

    async def compare(self, folder: str, saved: Saved) -> bool:
        return bool(await self._call_if_known("compare", folder, list(saved)))

    async def positions(self, blocks: Sequence[BlockHash]) -> list[int]:
        return list(await self._call_if_known("positions", list(blocks)) or [0] * len(blocks))

    async def begin(self, folder: str, mount: str) -> Contents:
        found = await self.call("begin", folder, mount)
        return Contents(**{**found, "summary": Summary(**found["summary"])})

    async def read(self, name: str, offset: int) -> bytes:
        return b"".join((await self.call("read", name, offset)).buffers)

    async def blocks(self, after: BlockHash | None) -> list[BlockHash]:
        return list(await self.call("blocks", after))

    async def block(self, block: BlockHash) -> StoredBlock | None:
        stored: StoredBlock | None = await self.call("block", block)
        return stored

    async def is_loss(self, block: BlockHash) -> bool:
        return bool(await self.call("is_loss", block))

    async def damaged_objects(self) -> list[str]:
        return list(await self.call("damaged_objects"))

    async def succeeded(self, backup: GoodBackup) -> None:
        await self.call("succeeded", list(backup))


@contextlib.asynccontextmanager
async def running_node(client: RpcClient) -> AsyncIterator[BackupSource]:
    """Use the node that `client` is connected to as a source. Raises BackupFailed."""
    source = _RemoteSource(client)
    await source.open()
    async with in_background(source.keep_renewing()):
        try:
            yield source
        finally:
            with contextlib.suppress(BackupFailed):  # the session then ends by itself
                await source.call("close", seconds=_CLOSE_SECONDS)
