"""Makes small JPEG images of photos with the thumbnail service, which runs libvips in a sandbox.

The service (packaging/debian/garage-lite-thumbnail@.service) starts for each connection, and
refuses a second one meanwhile. It sends an empty line, reads the line "PIXELS QUALITY" and the
photo, and sends an upright JPEG without metadata. That is trusted no more than an upload.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing, suppress
from typing import Final

from garage_lite.core import errors
from garage_lite.core.limits import KIB, MIB, THUMBNAIL_BYTES_MAX
from garage_lite.core.model.objects import Thumbnail, thumbnail_of
from garage_lite.core.model.thumbnail_images import is_convertible, is_whole_jpeg
from garage_lite.core.ports import Clock
from garage_lite.core.store.files.reading import File
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.objects.thumbnails import NO_PICTURE, NO_SERVICE
from garage_lite.core.tasks import TaskSet, gather_or_cancel

log = logging.getLogger(__name__)
Stream = tuple[AsyncGenerator[bytes], int]
HasLeft = Callable[[], bool]
"""Whether the client has gone. A server that cancels such a request needs none."""

TILE: Final = (THUMBNAIL_BYTES_MAX, ((400, 60), (300, 40), (150, 40)))
SCREEN: Final = (MIB, ((2048, 80), (1280, 60)))
"""The most bytes, and pairs of the longer side's pixels and a quality to try until it fits."""
SCREENS_MAX: Final = 4
"""Screen-sized images that clients have yet to receive."""
QUEUE_MAX: Final = 64
FAILURES_MAX: Final = 2048
RETRY_US: Final = 24 * 3600 * 10**6
PAUSE_US: Final = 60 * 10**6
"""How long a photo that failed is left alone, and how long a service that did not work."""
WAIT_SECONDS: Final = 10
RUN_SECONDS: Final = 35
"""For the service to start or a thumbnail to be stored, and for a run. systemd allows that 30 s."""
_PIECE_BYTES: Final = 64 * KIB


class Converter:
    def __init__(self, path: str, clock: Clock) -> None:
        self._path, self._now_us = path, clock.monotonic_us
        self._turn = asyncio.Lock()
        self._queue = TaskSet(lambda error: log.debug("no picture was made: %r", error))
        self._screens = self._paused_until_us = 0
        self._failed_until_us: dict[tuple[bytes, int], int] = {}

    def is_paused(self) -> bool:
        return self._now_us() < self._paused_until_us

    async def thumbnail(
        self, files: Files, key: bytes, content: str, has_left: HasLeft = bool, *, keep: bool = True
    ) -> tuple[bytes, Thumbnail | None]:
        """Return the image of the file's thumbnail, made if need be, and its record if it is kept.

        Raises NotAllowedHere if the file can't have one, NotImplementedHere if the service does not
        work, TooBusy, and the errors of `Files.with_content` and of a read.
        """

        async def find(*, is_turn: bool) -> tuple[bytes, Thumbnail | None]:
            file = await files.with_content(key, content)
            if kept := thumbnail_of(file.version.attributes):
                with suppress(errors.NotFound):  # It is lost, and is made again.
                    return await files.thumbnail(key, kept.data.hex()), kept
            self._require_convertible(file, THUMBNAIL_BYTES_MAX)
            if not is_turn:  # Meanwhile, the file may change or get its thumbnail.
                return await self._in_turn(lambda: find(is_turn=True), has_left)
            image = await self._convert(files, file, *TILE)
            try:
                async with asyncio.timeout(WAIT_SECONDS):
                    return image, await files.keep_thumbnail(file, image) if keep else None
            except (errors.GarageLiteError, TimeoutError) as error:
                log.debug("a thumbnail is shown but not kept: %r", error)
                return image, None

        return await find(is_turn=False)

    async def screen(self, files: Files, file: File, has_left: HasLeft = bool) -> Stream | None:
        """Return a screen-sized JPEG and its length, or None if none can be made now."""
        with suppress(errors.NotAllowedHere, errors.NotImplementedHere, errors.TooBusy):
            self._require_convertible(file, SCREEN[0])
            image = await self._in_turn(lambda: self._convert(files, file, *SCREEN), has_left)
            if self._screens < SCREENS_MAX:
                await anext(pieces := self._pieces(image))
                return pieces, len(image)
        return None

    async def _pieces(self, image: bytes) -> AsyncGenerator[bytes]:
        self._screens += 1
        try:
            yield b""  # From here on, closing the stream frees its place.
            for at in range(0, len(image), _PIECE_BYTES):
                yield image[at : at + _PIECE_BYTES]
        finally:
            self._screens -= 1

    def _require_convertible(self, file: File, bytes_max: int) -> None:
        key, version = file
        has_failed = self._now_us() < self._failed_until_us.get((version.id, bytes_max), 0)
        if has_failed or version.meta.needs_customer_key or not is_convertible(key, version.size):
            raise errors.NotAllowedHere(NO_PICTURE)
        if self.is_paused():
            raise errors.NotImplementedHere(NO_SERVICE)

    async def _in_turn[T](self, work: Callable[[], Awaitable[T]], has_left: HasLeft) -> T:
        """Work that has begun outlasts its request, because the service stays busy with it."""

        async def run() -> T:
            async with self._turn:
                if result.cancelled() or has_left():
                    raise errors.TooBusy
                return await work()

        if len(self._queue) >= QUEUE_MAX:
            raise errors.TooBusy
        result: asyncio.Future[T] = asyncio.shield(self._queue.spawn(run()))
        return await result

    async def _convert(
        self, files: Files, file: File, bytes_max: int, attempts: tuple[tuple[int, int], ...]
    ) -> bytes:
        self._require_convertible(file, bytes_max)
        for pixels, quality in attempts:
            try:
                with await self._connect() as service:
                    sending = _send(service, b"%d %d\n" % (pixels, quality), files, file)
                    async with asyncio.timeout(RUN_SECONDS):
                        _, image = await gather_or_cancel((sending, _receive(service, bytes_max)))
            except OSError as error:
                log.warning("The thumbnail service is not working: %r", error)
                self._paused_until_us = self._now_us() + PAUSE_US
                raise errors.NotImplementedHere(NO_SERVICE) from error
            if len(image) <= bytes_max:
                if is_whole_jpeg(image, pixels):
                    return image
                break
        self._failed_until_us[file.version.id, bytes_max] = self._now_us() + RETRY_US
        if len(self._failed_until_us) > FAILURES_MAX:
            del self._failed_until_us[next(iter(self._failed_until_us))]
        raise errors.NotAllowedHere(NO_PICTURE)

    async def _connect(self) -> socket.socket:
        """Return a connection on which the service has started. Its last run may have to end."""
        loop = asyncio.get_running_loop()
        async with asyncio.timeout(WAIT_SECONDS):
            while True:
                with socket.socket(socket.AF_UNIX) as service:
                    service.setblocking(False)
                    await loop.sock_connect(service, self._path)
                    if await loop.sock_recv(service, 1):
                        return service.dup()
                await asyncio.sleep(0.5)


async def _send(service: socket.socket, line: bytes, files: Files, file: File) -> None:
    loop = asyncio.get_running_loop()
    with suppress(ConnectionError):  # libvips stops reading at the image's end, or at a fault.
        await loop.sock_sendall(service, line)
        async with aclosing(await files.read(file)) as pieces:
            async for piece in pieces:
                await loop.sock_sendall(service, piece)
        service.shutdown(socket.SHUT_WR)


async def _receive(service: socket.socket, bytes_max: int) -> bytes:
    """Return the whole output, or its start once that exceeds `bytes_max`."""
    loop, image = asyncio.get_running_loop(), b""
    with suppress(ConnectionResetError):  # The service has left some of the photo unread.
        while len(image) <= bytes_max and (piece := await loop.sock_recv(service, _PIECE_BYTES)):
            image += piece
    service.shutdown(socket.SHUT_RDWR)
    return image
