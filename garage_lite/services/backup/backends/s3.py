"""The files of a backup as the objects below a prefix in a bucket of an S3 server."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Sequence
from typing import Final

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import KIB
from garage_lite.core.ports import Buffer, Clock
from garage_lite.core.text.message import coded, said
from garage_lite.outgoing.client import STALL_SECONDS
from garage_lite.services.backup.backends.folder import DAMAGE_FOUND
from garage_lite.services.backup.backends.lease import LOCK
from garage_lite.services.backup.location import Claimant, Location, NoBackup, split_s3_address
from garage_lite.services.backup.repository.backend import (
    KEY_FILE,
    BackupFailed,
    DestinationFull,
    DestinationUnreachable,
    ReadRefused,
)
from garage_lite.services.backup.repository.pack import name_in
from garage_lite.services.backup.repository.traffic import Transfer
from garage_lite.services.transfer.client import errors
from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.client.endpoint import Endpoint
from garage_lite.services.transfer.client.s3 import S3Client, content_md5
from garage_lite.services.transfer.mirror.bandwidth import Pacer

BACKOFF: Final = Backoff(attempts=5)
_ONCE: Final = Backoff(attempts=1)
_SLOWEST_BYTES_PER_SECOND: Final = KIB
"""A response that trickles in more slowly than this counts as stalled."""
_FULL_CODES: Final = (
    *("QuotaExceeded", "InsufficientStorage", "StorageFull", "XMinioStorageFull"),
    *("XMinioAdminBucketQuotaExceeded", "cap_exceeded"),
)
_FULL_PHRASES: Final = ("quota is reached", "quota exceeded", "storage cap exceeded")


def _kind_of(error: errors.RemoteError) -> type[BackupFailed]:
    if isinstance(error, errors.ServerFailed | errors.Truncated):
        return ReadRefused
    # A page that takes the server's place ignores the requested range.
    if error.may_pass or (isinstance(error, errors.Unsupported) and not error.status):
        return DestinationUnreachable
    return NoBackup if isinstance(error, errors.BucketMissing) else BackupFailed


class S3Backend:
    """Each request is repeated after a temporary failure, also one in the middle of its body."""

    is_offsite = True

    def __init__(self, address: str, client: S3Client, streaming: S3Client) -> None:
        """`streaming` must not repeat requests by itself."""
        self.address, self.client, self._streaming = address, client, streaming
        _, self._bucket, self._prefix = split_s3_address(address)
        self._pacer: Pacer | None = None

    def pace(self, pacer: Pacer) -> None:
        self._pacer = pacer

    @contextlib.contextmanager
    def _explaining_errors(self) -> Iterator[None]:
        try:
            yield
        except errors.RemoteError as error:
            is_full = error.status == 507 or error.code in _FULL_CODES
            if is_full or any(phrase in error.message.lower() for phrase in _FULL_PHRASES):
                raise DestinationFull(
                    said(
                        t"{self.address} is full: {error.message:message} Free some space there or"
                        t" raise its quota."
                    )
                ) from error
            raise _kind_of(error)(
                said(t"Can't use {self.address}: {error.message:message}")
            ) from error

    async def read(self, name: str, offset: int, length: int) -> bytes | None:
        key, transfer = self._prefix + name, Transfer(name)
        with self._explaining_errors():
            try:
                return await BACKOFF.run(lambda: self._read(key, offset, length, transfer))
            except errors.BucketMissing:
                raise
            except errors.Missing:
                return None
            except errors.RequestRejected as error:
                if error.status != 416:  # The object ends before the range.
                    raise
                return b""

    async def _read(self, key: str, offset: int, length: int, transfer: Transfer) -> bytes:
        parts, size = list[bytes](), 0
        request = self._streaming.get(self._bucket, key, start=offset, end=offset + max(length, 1))
        async with request as download:
            loop = asyncio.get_running_loop()
            start = loop.time()
            async for chunk in download.chunks:
                parts.append(chunk)
                size += len(chunk)
                if size > length:
                    break
                transfer.reach(size)
                if loop.time() - start > STALL_SECONDS + size / _SLOWEST_BYTES_PER_SECOND:
                    host = self.client.endpoint.host
                    raise errors.Stalled(said(t"{host} sends less than 1 KiB a second."))
        return b"".join(parts)[:length]

    async def write(self, name: str, buffers: Sequence[Buffer]) -> None:
        async def body() -> AsyncGenerator[Buffer]:
            for buffer in buffers:
                if self._pacer is None:
                    yield buffer
                else:
                    async for piece in self._pacer.pieces(buffer):
                        yield piece

        key, size, transfer = self._prefix + name, sum(map(len, buffers)), Transfer(name)
        # A bucket with a default retention refuses uploads that have no digest.
        digest = await asyncio.to_thread(content_md5, *buffers)
        with self._explaining_errors():
            await BACKOFF.run(
                lambda: self._streaming.put(
                    self._bucket, key, transfer.counted(body()) if size else b"", size, digest
                )
            )

    async def files(self, directory: str) -> AsyncGenerator[Sequence[tuple[str, int]]]:
        prefix = f"{self._prefix}{directory}/" if directory else self._prefix
        with self._explaining_errors():
            async with contextlib.aclosing(self.client.list_objects(self._bucket, prefix)) as pages:
                async for page in pages:
                    yield [(each.key.removeprefix(self._prefix), each.size) for each in page]

    async def remove(self, name: str) -> None:
        with self._explaining_errors():
            await self.client.delete(self._bucket, self._prefix + name)

    async def free_bytes(self) -> int | None:
        with self._explaining_errors():
            return await self.client.free_bytes(self._bucket)

    async def check_empty(self) -> None:
        """Raise BackupFailed if the prefix begins with objects that are not those of a backup."""
        async with contextlib.aclosing(self.files("")) as pages:
            for name, _ in await anext(pages, None) or ():
                if name not in ("", LOCK, DAMAGE_FOUND, KEY_FILE) and name_in(name) is None:
                    raise BackupFailed(
                        said(
                            t"{self.address} is not a Garage Lite backup and is not empty (it"
                            t" holds {errors.quoted(name)}). Choose a new or empty prefix."
                        )
                    )

    async def prepare(self, claimant: Claimant, *, create: bool) -> None:
        """Refuse the claimant's own server, and create the bucket if it is missing and `create`.

        Addresses can't show that a server is this node. Its responses carry its id, though.
        """
        with self._explaining_errors():
            try:
                headers = await self.client.probe(self._bucket, self._prefix)
            except errors.BucketMissing as missing:
                self._refuse_own_server(claimant, missing.host_id)
                if not create:
                    raise
                try:
                    await self.client.create_bucket(self._bucket)
                except errors.Denied as denied:
                    message = said(
                        t"{missing.message:message} This key may not create it:"
                        t" {denied.message:message}"
                    )
                    raise errors.BucketMissing(message) from denied
                headers = await self.client.probe(self._bucket, self._prefix)
            await self.client.check_region(self._bucket, headers)
        self._refuse_own_server(claimant, headers.get("x-amz-id-2", ""))

    def _refuse_own_server(self, claimant: Claimant, host_id: str) -> None:
        nodes = {node[:16] for node in (claimant.owner.node, *claimant.members)}
        if host_id in nodes:
            raise BackupFailed(
                coded(
                    "backup.own_server",
                    t"{self.address} is served by this node or its cluster, so a backup there"
                    t" would be lost with it. Choose another server.",
                    names="address",
                )
            )


@contextlib.asynccontextmanager
async def open_s3(location: Location, clock: Clock) -> AsyncIterator[S3Backend]:
    """Raises InvalidArgument if the address or the credentials are unusable."""
    if location.credentials is None:
        raise InvalidArgument(
            f"{location.address} needs an access key. Set BACKUP_ACCESS_KEY_ID and"
            " BACKUP_SECRET_ACCESS_KEY."
        )
    server = split_s3_address(location.address)[0]
    key, secret, *token = location.credentials
    endpoint = Endpoint(server, key, secret, location.region or "", session_token="".join(token))
    async with (
        S3Client(endpoint, clock, backoff=BACKOFF, stall_s=STALL_SECONDS) as client,
        S3Client(endpoint, clock, backoff=_ONCE, stall_s=STALL_SECONDS) as streaming,
    ):
        yield S3Backend(location.address, client, streaming)
