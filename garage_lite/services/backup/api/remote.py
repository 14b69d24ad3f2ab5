"""The RPC by which `backup create` uses a running node, or its cluster, as its source.

It hands out the node's key and secrets, so it is not an Admin API operation: no token and no
console session reaches it. It is served only on the RPC port, to a client that has the `rpc_secret`
and, with explicit admission, an admitted key.

A request is [session, method, arguments...]. `open` starts a session, which holds a single node's
blocks. The client keeps one `renew` call waiting. The session ends when that call's connection
closes, or after LEASE_SECONDS without one. Every later request fails, as it does after the node has
restarted, so a block that was deleted meanwhile is never mistaken for a lost one.

`reserve` names the destination, whose scheduled jobs then wait for the session to end. `removing`
brackets each removal at an off-site destination, and returns false if the node is reading there.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Collection, Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

import msgpack

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.errors import GarageLiteError, InvalidArgument, Unavailable
from garage_lite.core.health.backups import LEFT_OUT_MAX, GoodBackup
from garage_lite.core.ids import BLOCK_HASH_BYTES, BlockHash
from garage_lite.core.model.mass_changes import Hold
from garage_lite.core.net.rpc.session import JSON_API, RpcClient, RpcReply
from garage_lite.core.ports import Buffer, Entropy
from garage_lite.core.tasks import cancel_and_wait, in_background, wait_for_event
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.services.backup.errors import BackupInUse
from garage_lite.services.backup.history import Saved
from garage_lite.services.backup.left_out import BucketChanges
from garage_lite.services.backup.location import Ancestry, Claimant, Location, Seen
from garage_lite.services.backup.readers.damage import NAMED_MAX
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.repository.root import Owner
from garage_lite.services.backup.schedule.priorities import Claim
from garage_lite.services.backup.service import SOURCE_OPERATION, BackupService
from garage_lite.services.backup.sources.source import (
    BATCH_BLOCKS,
    PAGE_ROWS,
    BackupSource,
    Origin,
    Page,
    StoredRow,
)

OPERATION: Final = SOURCE_OPERATION
PROTOCOL: Final = 2
"""The command sends it with `open`, and the node refuses any other."""
RENEW_SECONDS: Final = 10.0
LEASE_SECONDS: Final = 120.0
_CLOSE_SECONDS: Final = 3.0
_CALL_SECONDS: Final = 7 * 86_400.0
"""Checking a large snapshot takes long. A node that hangs is noticed by the `renew` call."""


class _Session:
    def __init__(self, id: bytes, source: BackupSource, claim: Claim) -> None:
        self.id, self.source, self.claim = id, source, claim
        self.removal = contextlib.AsyncExitStack()
        self.holder: asyncio.Task[None] | None = None
        self.renewed = asyncio.Event()
        self.is_open = True

    def close(self) -> None:
        self.is_open = False
        self.renewed.set()


class SourceServer:
    """The node's side. Call `stop` before the node stops."""

    def __init__(self, service: BackupService, entropy: Entropy) -> None:
        self._service, self._entropy = service, entropy
        self._sessions: dict[bytes, _Session] = {}

    async def stop(self) -> None:
        await cancel_and_wait(*(each.holder for each in self._sessions.values()))

    async def _open(self) -> list[Any]:
        stack = contextlib.AsyncExitStack()
        id = self._entropy.token(16)
        stack.callback(self._sessions.pop, id, None)
        source, claim = await stack.enter_async_context(self._service.command())
        session = self._sessions[id] = _Session(id, source, claim)
        session.holder = asyncio.create_task(self._hold(session, stack))
        found = source.claimant
        claimant = [found.owner, found.directories, dict(found.mounts), found.members]
        return [session.id, *claimant, dict(found.seen)]

    async def _hold(self, session: _Session, stack: contextlib.AsyncExitStack) -> None:
        async with stack, session.removal:
            stack.callback(session.close)
            while session.is_open and await wait_for_event(session.renewed, LEASE_SECONDS):
                session.renewed.clear()

    async def handle(self, request: Any) -> Any:
        match request:
            case [None, "open", *version]:
                if version != [PROTOCOL]:
                    raise BackupFailed(
                        "This command and the running node are different versions of Garage Lite,"
                        " whose backups differ. Use the command of the node's version."
                    )
                return await self._open()
            case [None, "verification", str() as address, bool() as is_intact]:
                return self._service.disks.note_verification(address, is_intact)
            case [None, "older damage", str() as address, bytes() as names]:
                starts = range(0, min(len(names), 32 * NAMED_MAX) - 31, 32)
                packs = tuple(names[at : at + 32] for at in starts)
                return await self._service.note_fields(
                    address, is_check_requested=True, reported_packs=packs
                )
            case [bytes() as id, *call]:
                session = self._current(id)
                if call == ["close"]:
                    session.close()
                    assert session.holder is not None
                    await asyncio.wait([session.holder])
                    return None
                match call:
                    case ["reserve", str() as address]:
                        await self._service.dispatcher.reserve(session.claim, address)
                    case ["removing", bool() as begins]:
                        return await self._set_removing(session, begins)
                response = await _respond(session, call)
                self._current(id)
                return response
        raise InvalidArgument("This is not a valid backup request.")

    async def _set_removing(self, session: _Session, begins: bool) -> bool:
        await session.removal.aclose()
        if begins:
            try:
                readers = self._service.readers(session.claim.address)
                await session.removal.enter_async_context(readers.removing())
            except BackupInUse:
                return False
            if not session.is_open:
                await session.removal.aclose()
        self._current(session.id)
        return True

    def _current(self, id: bytes) -> _Session:
        if (session := self._sessions.get(id)) is None or not session.is_open:
            raise BackupFailed(
                "The node no longer holds the blocks for this backup, because the command was"
                " suspended for too long. Run it again."
            )
        return session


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
        case ["reserve", str()]:
            return None
        case ["ancestry"]:
            return list(source.claimant.ancestry)
        case ["holds"]:
            return [*map(list, source.claimant.holds)]
        case ["repairing"]:
            return source.claimant.is_repairing
        case ["left out", str() as address, list() as last, [list() as more, list() as fewer]] if (
            _are_ids(last) and all(isinstance(each, str) for each in (*more, *fewer))
        ):
            try:
                return list(
                    (await source.left_out(address, last, BucketChanges(more, fewer))).items()
                )
            except InvalidArgument as error:  # That code stands for a malformed request.
                raise BackupFailed(error.message) from error
        case ["compare", str() as address, [int(), int(), int(), list() | None] as saved, *ids]:
            return await source.compare(address, Saved(*saved)._replace(left_out=ids))
        case ["begin", str() as address, str() | None as mount]:
            return await source.begin(address, mount)
        case ["rows", bytes() as start, bytes() as end] if start:
            return _streamed(None, [msgpack.packb(await source.rows(start, end))])
        case ["current", bytes() as name] if name:
            return _streamed(None, [msgpack.packb(await source.current(name))])
        case ["positions", list() as blocks] if _are_blocks(blocks, PAGE_ROWS):
            return await source.positions(blocks)
        case ["blocks", list() as blocks] if _are_blocks(blocks, BATCH_BLOCKS):
            found = await source.blocks(blocks)
            forms = [each and [each.compressed, each.size] for each in found]
            return _streamed(forms, [part for each in found if each for part in each.buffers])
        case ["release", bytes() as position]:
            return await source.release(position)
        case ["origin"]:
            return _streamed(None, [msgpack.packb(await source.origin())])
        case ["committed", str() as address, [str(), int(), bool()] as seen]:
            return await source.committed(address, Seen(*seen))
        case ["succeeded", [int(), str(), int(), int()] as backup, *left_out] if _are_ids(left_out):
            return await source.succeeded(GoodBackup(*backup)._replace(left_out=tuple(left_out)))
    raise InvalidArgument("This is not a valid backup request.")


def _are_blocks(blocks: list[Any], most: int) -> bool:
    return len(blocks) <= most and all(
        isinstance(each, bytes) and len(each) == BLOCK_HASH_BYTES for each in blocks
    )


def _are_ids(buckets: list[Any]) -> bool:
    return len(buckets) <= LEFT_OUT_MAX and all(isinstance(each, bytes) for each in buckets)


def _streamed(header: Any, parts: Sequence[Buffer]) -> RpcReply:
    """Send what may be larger than a message."""

    async def buffers() -> AsyncIterator[Buffer]:
        for part in parts:
            yield part

    return RpcReply([header, sum(map(len, parts))], buffers())


@contextlib.contextmanager
def _refusing_older_node() -> Iterator[None]:
    """Explain why a node takes the first requests of a session for malformed."""
    try:
        yield
    except BackupFailed as error:
        if getattr(error.__cause__, "code", None) != InvalidArgument.code:
            raise
        raise BackupFailed(
            "The node is older than this command: update it and restart it. To back it up first,"
            " stop it and run this command again."
        ) from error


class _RemoteSource:
    """The command's side; see `BackupSource`."""

    claimant: Claimant

    def __init__(self, client: RpcClient) -> None:
        self._client = client
        self._session: bytes | None = None
        self._lost: GarageLiteError | None = None

    async def call(self, *request: Any, seconds: float = _CALL_SECONDS) -> Any:
        """Return the response, or the header and content of a stream. Raises BackupFailed."""
        payload = [OPERATION, [self._session, *request]]
        try:
            reply = await self._client.session.call(JSON_API, payload, timeout=seconds)
            if reply.stream is None:
                return reply.payload
            content = b"".join([bytes(buffer) async for buffer in reply.stream])
        except PeerFailed as error:
            if error.code == "NoSuchEndpoint":
                raise BackupFailed(
                    "The running node can't be backed up yet: it is still starting, or it is"
                    " older than this command and must be updated and restarted."
                ) from error
            raise BackupFailed(error.message) from error
        except Unavailable as error:
            raise self._lost or BackupFailed(
                f"The node stopped or did not respond during the backup ({error.message})."
            ) from error
        header, size = reply.payload
        if len(content) != size:
            raise BackupFailed("The node sent an incomplete response.")
        return header, content

    async def open(self) -> None:
        """Start a session."""
        with _refusing_older_node():
            opened = await self.call("open", PROTOCOL, seconds=LEASE_SECONDS)
        self._session, owner, directories, mounts, members, seen = opened
        roots = {address: Seen(*each) for address, each in seen.items()}
        self.claimant = Claimant(Owner(*owner), directories, mounts, tuple(members), roots)

    async def prepare(self, address: str) -> None:
        """Complete the claimant, and wait until no scheduled job uses the destination."""
        with _refusing_older_node():
            ancestry = Ancestry(*await self.call("ancestry"))
            is_repairing = await self.call("repairing")
            self.claimant = replace(self.claimant, ancestry=ancestry, is_repairing=is_repairing)
            await self._read_holds()
            await self.call("reserve", address)

    async def _read_holds(self) -> None:
        holds = [Hold(*each) for each in await self.call("holds")]
        self.claimant = replace(self.claimant, holds=holds)

    def reading(self) -> contextlib.AbstractAsyncContextManager[None]:
        return contextlib.nullcontext()

    @contextlib.asynccontextmanager
    async def removing(self) -> AsyncIterator[None]:
        if not await self.call("removing", True):
            raise BackupInUse("The node is reading the backup.")
        try:
            yield
        finally:
            with contextlib.suppress(BackupFailed):  # the session has ended then
                await self.call("removing", False, seconds=_CLOSE_SECONDS)

    async def keep_renewing(self) -> None:
        try:
            while True:
                await self.call("renew", seconds=LEASE_SECONDS)
        except BackupFailed as error:
            self._lost = error
            await self._client.close()  # fails the calls in flight

    async def _unpacked(self, *request: Any) -> Any:
        return msgpack.unpackb((await self.call(*request))[1])

    async def left_out(
        self, address: str, last: Collection[bytes], changes: BucketChanges
    ) -> dict[bytes, str]:
        return dict(await self.call("left out", address, list(last), [*map(list, changes)]))

    async def compare(self, address: str, saved: Saved) -> bool:
        return bool(await self.call("compare", address, list(saved[:4]), *saved.left_out))

    async def begin(self, address: str, mount: str | None) -> None:
        await self.call("begin", address, mount)
        await self._read_holds()

    async def rows(self, start: bytes, end: bytes) -> Page:
        return Page(*await self._unpacked("rows", start, end))

    async def current(self, name: bytes) -> list[StoredRow]:
        return list(await self._unpacked("current", name))

    async def positions(self, blocks: Sequence[BlockHash]) -> list[bytes]:
        return list(await self.call("positions", list(blocks)))

    async def blocks(self, blocks: Sequence[BlockHash]) -> list[StoredBlock | None]:
        forms, content = await self.call("blocks", list(blocks))
        found: list[StoredBlock | None] = []
        rest = memoryview(content)
        for form in forms:
            compressed, size = form or (False, 0)
            found.append(StoredBlock(compressed, [rest[:size]]) if form else None)
            rest = rest[size:]
        return found

    async def release(self, position: bytes) -> None:
        await self.call("release", position)

    async def origin(self) -> Origin:
        return Origin(*await self._unpacked("origin"))

    async def committed(self, address: str, seen: Seen) -> None:
        await self.call("committed", address, list(seen))

    async def succeeded(self, backup: GoodBackup) -> None:
        await self.call("succeeded", list(backup[:4]), *backup.left_out)


def sparing_readers(location: Location, source: BackupSource) -> Location:
    """Return the location to write to, so that nothing is removed that a running node reads."""
    if isinstance(source, _RemoteSource) and not location.is_folder:
        return replace(location, readers=source)
    return location


@contextlib.asynccontextmanager
async def running_node(client: RpcClient, address: str) -> AsyncIterator[BackupSource]:
    """Use the node that `client` is connected to as the source of a backup into `address`.

    Raises BackupFailed.
    """
    source = _RemoteSource(client)
    await source.open()
    async with in_background(source.keep_renewing()):
        try:
            await source.prepare(address)
            yield source
        finally:
            with contextlib.suppress(BackupFailed):  # the session then ends by itself
                await source.call("close", seconds=_CLOSE_SECONDS)


async def note_verification(client: RpcClient, address: str, is_intact: bool) -> None:
    """Tell the node that a command begins to verify a folder, or has found all of it intact.

    This needs no session. Raises BackupFailed.
    """
    await _RemoteSource(client).call("verification", address, is_intact)


async def note_older_damage(client: RpcClient, address: str, packs: Sequence[bytes]) -> None:
    """Have the node check a backup whose older generations lack data, and read these packs.

    Raises BackupFailed.
    """
    await _RemoteSource(client).call("older damage", address, b"".join(packs))
