"""The guest's side: a backup destination whose files are at a friend's box.

Every call can be repeated, and is repeated if the link breaks or the host is busy.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Any, Final

from garage_lite.core.backoff import backoff
from garage_lite.core.errors import NodeError
from garage_lite.core.limits import MIB
from garage_lite.core.net.rpc.session import CallTimedOut, LinkLost, extend_deadline
from garage_lite.core.ports import Buffer
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.core.text.message import said, shortened
from garage_lite.core.text.normalize import printable
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.mux import BUSY, PeerFailed
from garage_lite.core.wire.send_queue import BULK
from garage_lite.services.backup.repository.backend import (
    BackupFailed,
    DestinationFull,
    DestinationUnreachable,
    NotRecognized,
    ReadRefused,
)
from garage_lite.services.backup.repository.pack import name_in
from garage_lite.services.backup.repository.traffic import Transfer
from garage_lite.services.friends import protocol
from garage_lite.services.friends.link import FriendLink, Links, NotKnown, is_refusal
from garage_lite.services.friends.protocol import READ_BYTES_MAX, Selector, Status, Version
lazy from garage_lite.services.transfer.mirror.bandwidth import Pacer

RETRY_SECONDS: Final = 0.25
_TRIES_MAX: Final = 5
_BUSY_TRIES_MAX: Final = 16
"""Together they last longer than a host needs to notice that an earlier link has died."""
_TRANSFER_SECONDS: Final = 7 * 24 * 3600.0
"""A transfer may be slow. It fails when it stalls."""
_STORAGE_CODES: Final = (
    *("StorageFailed", "DiskIoFailed", "DamagedRow"),
    *("BlockMissing", "BlockCorrupt", "ContentGone"),
)
_RESERVE_BYTES_MAX: Final = 2 * MIB
_UNCHECKED_BYTES_MAX: Final = 64 * MIB


def room_for_packs(status: Status) -> int | None:
    """Return how many bytes packs may still take, or None if there is no quota.

    Some space is left for roots and locks. Removing a file frees nothing at once, so without it a
    full backup could not drop a generation.
    """
    if status.space is None:
        return None
    return max(status.space - status.used - min(status.space // 32, _RESERVE_BYTES_MAX), 0)


class FriendBackend:
    """Implements `Backend`."""

    is_offsite = True
    keep_days = protocol.VAULT_DAYS

    def __init__(self, address: str, links: Links) -> None:
        self.address = address
        self._links = links
        self._writes = asyncio.Semaphore(protocol.WRITES_MAX)
        self._turn = asyncio.Lock()
        self._pacer: Pacer | None = None
        self._unchecked_bytes = self._sending_bytes = 0
        """How much may be sent before the host is asked for its space again, and is being sent."""

    async def read(self, name: str, offset: int, length: int) -> bytes | None:
        return await self.read_selected(name, None, offset, length)

    async def read_selected(
        self, name: str, selector: Selector, offset: int, length: int
    ) -> bytes | None:
        def piece(start: int, chosen: Selector) -> Any:
            size = min(READ_BYTES_MAX - start % READ_BYTES_MAX, offset + length - start)
            transfer = Transfer(name)
            return self._retry(lambda link: _read_piece(link, name, chosen, start, size, transfer))

        second = offset - offset % READ_BYTES_MAX + READ_BYTES_MAX
        end, found = min(offset + length, protocol.FILE_BYTES_MAX), []
        if name_in(name) is None:
            # The file may be replaced meanwhile, and is usually much shorter than `length`.
            found.append(first := await piece(offset, selector))
            if first is None:
                return None
            selector, end = first[0].id, min(end, first[0].size)
        starts = [*([] if found else [offset]), *range(second, end, READ_BYTES_MAX)]
        found += await gather_or_cancel(piece(start, selector) for start in starts)
        if None in found:
            return None
        return b"".join(chunk for _, chunks in found for chunk in chunks)

    def pace(self, pacer: Pacer) -> None:
        self._pacer = pacer

    async def write(self, name: str, buffers: Sequence[Buffer]) -> None:
        size, transfer = sum(map(len, buffers)), Transfer(name)

        def pieces() -> AsyncIterator[Buffer]:
            return transfer.counted(self._pieces(buffers))

        async with self._writes:
            self._sending_bytes += size
            try:
                if name_in(name) is not None:
                    await self._check_room(size)
                await self._retry(lambda link: self._send(link, name, size, pieces()))
            finally:
                self._sending_bytes -= size

    async def _check_room(self, size: int) -> None:
        self._unchecked_bytes -= size
        if self._unchecked_bytes < 0:
            room, sending = room_for_packs(await self.status()), self._sending_bytes
            if room is not None and room < sending:
                raise self._full()
            left = _UNCHECKED_BYTES_MAX if room is None else (room - sending) // 2
            self._unchecked_bytes = min(left, _UNCHECKED_BYTES_MAX)

    async def _pieces(self, buffers: Sequence[Buffer]) -> AsyncIterator[Buffer]:
        for buffer in buffers:
            if self._pacer is None:
                yield buffer
            else:
                async for piece in self._pacer.pieces(bytes(buffer)):
                    yield piece

    async def _send(
        self, link: FriendLink, name: str, size: int, pieces: AsyncIterator[Buffer]
    ) -> None:
        """Files are sent in turn, so that one fills the link while the host commits the other."""
        has_turn = True

        def pass_turn() -> None:
            nonlocal has_turn
            if has_turn:
                has_turn = False
                self._turn.release()

        async def stream(deadline: asyncio.Timeout) -> AsyncIterator[Buffer]:
            async for piece in pieces:
                yield piece
                if has_turn and not deadline.expired():
                    extend_deadline(deadline, protocol.STALL_SECONDS)
            pass_turn()

        await self._turn.acquire()
        try:
            async with asyncio.timeout(protocol.STALL_SECONDS) as deadline:
                reply = await link.session.call(
                    protocol.WRITE,
                    [name, size],
                    timeout=_TRANSFER_SECONDS,
                    priority=BULK,
                    stream=stream(deadline),
                )
        finally:
            pass_turn()
        if reply.stream is not None:
            raise WireDamaged("a response has an unexpected stream")

    async def files(
        self, directory: str, before_us: int | None = None
    ) -> AsyncIterator[Sequence[tuple[str, int]]]:
        prefix, after = f"{directory}/".lstrip("/"), ""
        while batch := await self._list(prefix, after, before_us):
            yield batch
            after = batch[-1][0]

    async def _list(self, prefix: str, after: str, before_us: int | None) -> list[tuple[str, int]]:
        request = [prefix, after, before_us]
        return await self._call(
            protocol.LIST, request, lambda reply: protocol.read_files(reply, prefix, after)
        )

    async def remove(self, name: str) -> None:
        await self._call(protocol.REMOVE, [name], bool)

    async def status(self) -> Status:
        return await self._call(protocol.STATUS, None, protocol.read_status)

    async def free_bytes(self) -> int | None:
        return room_for_packs(await self.status())

    async def history(self, name: str, before_us: int) -> list[Version]:
        """Return the newest of the versions that the host has of a file before a time."""
        return await self._call(protocol.HISTORY, [name, before_us], protocol.read_history)

    async def used_bytes(self) -> int:
        """Implements `KeepsRemovedFiles`."""
        return (await self.status()).used

    async def damaged_files(self) -> list[str]:
        """Implements `ReportsDamage`. An older host reports nothing."""
        try:
            return await self._call(protocol.DAMAGED, None, protocol.read_names)
        except BackupFailed as error:
            if getattr(error.__cause__, "code", None) == "NoSuchEndpoint":
                return []
            raise

    async def _call[T](self, endpoint: str, payload: Any, read: Callable[[Any], T]) -> T:
        async def call(link: FriendLink) -> T:
            reply = await link.session.call(endpoint, payload, timeout=protocol.STALL_SECONDS)
            if reply.stream is not None:
                raise WireDamaged("a response has an unexpected stream")
            return read(reply.payload)

        return await self._retry(call)

    async def _retry[T](self, attempt: Callable[[FriendLink], Awaitable[T]]) -> T:
        tries = 0
        while True:
            tries += 1
            try:
                link = await self._links.get()
            except NodeError as error:
                raise unreachable(self.address, error) from error
            try:
                async with link.own_calls:
                    return await attempt(link)
            except PeerFailed as error:
                is_passing = error.status == 503 and error.code != "DiskFull"
                most = _BUSY_TRIES_MAX if error.code == BUSY else _TRIES_MAX
                if not is_passing or tries >= most:
                    raise self._refusal(error) from error
            except (LinkLost, CallTimedOut, TimeoutError) as error:
                link.close("it has stopped responding")
                if tries >= _TRIES_MAX:
                    raise unreachable(self.address, error) from error
            except NodeError as error:
                link.close(error.message)
                raise self._failure(error.message) from error
            await asyncio.sleep(backoff(tries, RETRY_SECONDS, 80 * RETRY_SECONDS))

    def _refusal(self, error: PeerFailed) -> BackupFailed:
        if error.code == "QuotaExceeded":
            return self._full()
        if error.code == "DiskFull":
            return DestinationFull(said(t"The disk of {self.address} is full."))
        if error.code == protocol.NO_SPACE:
            return no_space(self.address)
        if error.code == "ClusterKeyUnavailable":
            return DestinationUnreachable(
                said(
                    t"{self.address} has also encrypted this backup with its own cluster key, and"
                    t" lacks that key now. Ask your friend to import it under Settings > Security."
                    t" If it is lost, your friend must delete this backup, and you must pair"
                    t" again."
                )
            )
        kind = DestinationUnreachable if error.status == 503 else BackupFailed
        why = printable(error.message[:300])
        return self._failure(why, ReadRefused if error.code in _STORAGE_CODES else kind)

    def _full(self) -> DestinationFull:
        return DestinationFull(
            said(
                t"The space at {self.address} is full. Ask your friend for more. Files that were"
                t" deleted or replaced there still count for {protocol.VAULT_DAYS} days."
            )
        )

    def _failure(self, why: str, kind: type[BackupFailed] = BackupFailed) -> BackupFailed:
        return kind(said(t"A call to {self.address} has failed: {why:message}"))


async def _read_piece(
    link: FriendLink, name: str, selector: Selector, start: int, size: int, transfer: Transfer
) -> tuple[Version, list[Buffer]] | None:
    request = [name, selector, start, size]
    async with asyncio.timeout(protocol.STALL_SECONDS) as deadline:
        reply = await link.session.call(
            protocol.READ, request, timeout=_TRANSFER_SECONDS, priority=BULK
        )
        if reply.payload is None and reply.stream is None:
            return None
        version = protocol.read_version(reply.payload)
        if version.size is None:
            raise WireDamaged("a file has no size")
        chunks: list[Buffer] = []
        left = expected = max(min(size, version.size - start), 0)
        while reply.stream and (chunk := await anext(reply.stream, None)) is not None:
            if len(chunk) > left or not chunk:
                raise WireDamaged("a file is longer than announced")
            chunks.append(chunk)
            left -= len(chunk)
            transfer.reach(expected - left)
            extend_deadline(deadline, protocol.STALL_SECONDS)
    if left:
        raise WireDamaged("a file is shorter than announced")
    return version, chunks


def no_space(address: str) -> BackupFailed:
    return BackupFailed(said(t"{address} offers no space for a backup."))


def cause_of(error: Exception) -> str:
    """Return an error's message. A friend's box is not trusted, so its own words are plain text."""
    short = shortened(str(error), 1000)
    is_ours = not isinstance(error, PeerFailed) and short.isprintable()
    return short if is_ours else printable(short[:])


def unreachable(address: str, error: Exception) -> BackupFailed:
    why = cause_of(error) or "no answer"
    if is_refusal(error):
        return BackupFailed(
            said(
                t"{address} no longer knows this box, perhaps because it was restored from a"
                t" backup. Remove the friend and pair again."
            )
        )
    if isinstance(error, NotKnown):
        return NotRecognized(
            said(
                t"{address} does not know this box. Your friend may have removed it, or another"
                t" device has that address now: {why:message}"
            )
        )
    return DestinationUnreachable(
        said(t"{address} can't be reached. Ask your friend whether the box is on: {why:message}")
    )
