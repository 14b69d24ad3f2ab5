"""A folder as the source of an import. This is the client of `privileged/folder_reader.py`.

An entry's `etag` is the reader's stamp, so the engine also counts and reports what can't be read.
"""

from __future__ import annotations

import asyncio
import json
import socket
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import aclosing, asynccontextmanager
from typing import Final, NamedTuple

from garage_lite.core.limits import KEY_BYTES_MAX, KIB, MIB
from garage_lite.core.text.message import coded
from garage_lite.privileged.folder_reader import LOST, RENAMED, Handshake
from garage_lite.services.transfer.engine.interfaces import (
    Content,
    Details,
    Entry,
    FatalError,
    History,
    ObjectChanged,
    ObjectError,
)

SILENCE_SECONDS: Final = 300.0
"""A disk can take minutes to give up on a bad sector."""
_RANGE_BYTES: Final = 8 * MIB
_CHUNK_BYTES: Final = 256 * KIB
_NO_READER: Final = coded(
    "import.no_reader",
    "The process that reads the folder has ended, or is not on the node's machine. Start the import"
    " again on that machine.",
)
_HUNG: Final = coded("import.hung", "The source disk does not respond. Check its cable and power.")
_LOST: Final = coded("import.unplugged", "The source was unplugged, unmounted or moved.")
_PROBLEMS: Final = {
    "!special": coded("import.special", "It is a device, a pipe or a socket."),
    "!mount": coded("import.mount", "It is on another file system. Import it separately."),
    "!node": coded("import.node", "It has the keys, the data or a backup of a node."),
    "!encoding": coded("import.encoding", "Its name is not valid UTF-8. Rename it."),
    "!cloud": coded(
        "import.cloud",
        "Only Windows can read this file or whole folder of OneDrive or a similar service. On"
        " Windows, copy it to an ordinary folder, and import again.",
    ),
    "!reparse": coded(
        "import.reparse", "Windows compressed it or stored it in a special way. Copy it on Windows."
    ),
    "!date": coded(
        "import.date", "A 32-bit system can't read its date after 2038. Copy it on a computer."
    ),
    "!long": coded("import.long", "Its path is too long. Rename it or move it."),
}


class Stamp(NamedTuple):
    """What the reader says about a path. An entry carries it in place of an ETag."""

    problem: str | None = None
    """Why it can't be copied, in the reader's notation, such as "!link"."""
    mtime_ns: str = ""
    ctime_ns: str = ""
    is_renamed: bool = False
    """Whether its path was converted from another encoding."""

    @classmethod
    def of(cls, entry: Entry) -> Stamp:
        """Decode an entry's stamp. For a real ETag, the result only says that it has no problem."""
        if entry.etag.startswith("!"):
            return cls(problem=entry.etag)
        times = entry.etag.rstrip(RENAMED)  # Each converted name in the path adds one mark.
        mtime_ns, _, ctime_ns = times.partition(":")
        return cls(None, mtime_ns, ctime_ns, is_renamed=entry.etag.endswith(RENAMED))


def require_readable(entry: Entry) -> None:
    """Raise ObjectError if the entry stands for something that can't be copied."""
    problem = "!long" if len(entry.key.encode()) > KEY_BYTES_MAX else Stamp.of(entry).problem
    if problem is not None:
        why = problem.removeprefix("!")
        unreadable = coded("import.unreadable", t"It can't be read: {why:message}.")
        raise ObjectError(_PROBLEMS.get(problem, unreadable))


class _Connection:
    def __init__(self) -> None:
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.setblocking(False)
        self._buffer = b""

    async def send(self, *request: object) -> None:
        line = json.dumps(request).encode() + b"\n"
        await asyncio.get_running_loop().sock_sendall(self.socket, line)

    async def receive(self, size_max: int) -> bytes:
        try:
            chunk = self.socket.recv(size_max)
        except BlockingIOError:
            async with asyncio.timeout(SILENCE_SECONDS):
                chunk = await asyncio.get_running_loop().sock_recv(self.socket, size_max)
        if not chunk:
            raise ConnectionResetError
        return chunk

    async def line(self) -> bytes:
        while b"\n" not in self._buffer:
            await asyncio.sleep(0)  # A fast listing must not keep the event loop.
            self._buffer += await self.receive(8 * KIB)
        line, _, self._buffer = self._buffer.partition(b"\n")
        return line


class FolderSource:
    """See `engine.interfaces.TransferSource`. The caller must call `close`."""

    def __init__(self, secret: str, prefix: str = "") -> None:
        """`prefix` is put before each path to make its key."""
        self._handshake, self._prefix = Handshake.of(secret), prefix
        self._idle: list[_Connection] = []

    def close(self) -> None:
        while self._idle:
            self._idle.pop().socket.close()

    @asynccontextmanager
    async def _connected(self) -> AsyncIterator[_Connection]:
        is_new = not self._idle
        connection = _Connection() if is_new else self._idle.pop()
        try:
            if is_new:
                address, ours, theirs = self._handshake
                connection.socket.connect(address)
                connection.socket.send(ours)
                if await connection.receive(len(theirs)) != theirs:
                    raise ConnectionRefusedError
            yield connection
        except BaseException as error:
            connection.socket.close()
            if isinstance(error, OSError):
                raise FatalError(
                    _HUNG if isinstance(error, TimeoutError) else _NO_READER
                ) from error
            raise
        self._idle.append(connection)

    async def _row(self, connection: _Connection) -> History:
        if (row := json.loads(await connection.line())) is None:
            return ()
        path, size, stamp = row
        if stamp == LOST:
            raise FatalError(_LOST)
        return (Entry(self._prefix + path, size, stamp, 0),)

    async def _ask(self, *request: str) -> History:
        async with self._connected() as connection:
            await connection.send(*request)
            return await self._row(connection)

    async def check(self) -> None:
        """Raise FatalError unless the reader and its folder are still there."""
        await self._ask("check")

    async def end_reader(self) -> None:
        async with self._connected() as connection:
            await connection.send("end")

    async def listing(self) -> AsyncGenerator[History]:
        async with self._connected() as connection:
            await connection.send("list")
            while history := await self._row(connection):
                yield history

    async def lookup(self, key: str) -> History:
        """A file that has vanished is a failure, because a damaged disk can look the same."""
        return await self._ask("stat", key.removeprefix(self._prefix))

    @asynccontextmanager
    async def open(
        self, entry: Entry, span: tuple[int, int] | None = None
    ) -> AsyncIterator[Content]:
        async with aclosing(self.chunks(entry, *(span or (0, entry.size)))) as chunks:
            yield Content({}, lambda: anext(chunks, b""))

    async def chunks(self, entry: Entry, at: int, end: int) -> AsyncGenerator[bytes]:
        """The last chunk comes only if all were read, and the file is still as it was listed."""
        path, chunk = entry.key.removeprefix(self._prefix), b""
        async with self._connected() as connection:
            while at < end:
                stop = min(at + _RANGE_BYTES, end)
                await connection.send("read", path, at, stop - at)
                while at < stop:
                    chunk = await connection.receive(min(_CHUNK_BYTES, stop - at))
                    if (at := at + len(chunk)) < end:
                        yield chunk
                _require_same(entry, await self._row(connection))
        # The socket shares the file's pages, so a write could change them until they arrived.
        _require_same(entry, await self.lookup(entry.key))
        yield chunk

    async def part_sizes(self, entry: Entry) -> None:
        return None

    async def details(self, entry: Entry, headers: Mapping[str, str]) -> Details:
        return Details()


def _require_same(entry: Entry, now: History) -> None:
    """Raise ObjectChanged or ObjectError unless a file is still as it was listed."""
    current = now[0]
    require_readable(current)
    listed = Stamp.of(entry)._replace(is_renamed=False)  # Only a listing has that mark.
    if (current.key, current.size, Stamp.of(current)) != (entry.key, entry.size, listed):
        raise ObjectChanged(coded("import.file_changed", "The file changed while it was read."))
