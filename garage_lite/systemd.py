"""What systemd, or whoever else starts the node and listens, is told of it: sd_notify(3). And the
ports that it opened for the node, such as 80, which take rights that a node does not have:
sd_listen_fds(3).

One datagram a message, to the socket that NOTIFY_SOCKET names; without it nothing is said. The
watchdog is fed only while the event loop runs and the metadata log's thread does what it is given:
a node that hangs is then started again. Knows nothing of the node.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from typing import Final

log = logging.getLogger("garage_lite.supervisor")

MEALS_A_PERIOD: Final = 3
"""How often the watchdog is fed in the time after which it bites; systemd asks for two."""
FIRST_HANDED: Final = 3
HANDED_OVER: Final = "fd:"
"""Begins the address of a port that this process was given open."""


class Supervisor:
    """The one that started this process, if it listens."""

    def __init__(
        self, environ: Mapping[str, str], process: int, monotonic_us: Callable[[], int]
    ) -> None:
        """`process`: this one's id; `monotonic_us`: CLOCK_MONOTONIC. Raises nothing: a variable
        that makes no sense counts as not set."""
        self._address = _address(environ.get("NOTIFY_SOCKET", ""))
        self._monotonic_us = monotonic_us
        self._complained = False
        period_us = _number(environ.get("WATCHDOG_USEC", ""))
        meant = environ.get("WATCHDOG_PID", str(process)) == str(process)
        self.watchdog_seconds = period_us / 1e6 if meant and self._address else 0.0
        """After so long without a word it ends the process; 0: never."""
        handed = environ.get("LISTEN_PID") == str(process)
        count = _number(environ.get("LISTEN_FDS", "")) if handed else 0
        self.handed_over = tuple(f"{HANDED_OVER}{FIRST_HANDED + n}" for n in range(count))
        """The ports that are open already, as addresses to listen on."""

    def ready(self) -> None:
        """It serves, or serves again after `reloading`."""
        self._tell("READY=1", "STATUS=Serving")

    def stopping(self) -> None:
        self._tell("STOPPING=1", "STATUS=Stopping")

    def reloading(self) -> None:
        """It reads again what may have changed; `ready` follows."""
        self._tell("RELOADING=1", f"MONOTONIC_USEC={self._monotonic_us()}")

    @contextlib.asynccontextmanager
    async def watching(self, alive: Callable[[], Awaitable[None]]) -> AsyncIterator[None]:
        """Meanwhile feed the watchdog, each time after `alive()` has come back."""
        if not self.watchdog_seconds:
            yield
            return
        task = asyncio.create_task(self._feed(alive))
        try:
            yield
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    async def _feed(self, alive: Callable[[], Awaitable[None]]) -> None:
        while True:
            await alive()
            self._tell("WATCHDOG=1")
            await asyncio.sleep(self.watchdog_seconds / MEALS_A_PERIOD)

    def _tell(self, *lines: str) -> None:
        """Never waits and never fails: what can't be told is logged once."""
        if self._address is None:
            return
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as door:
                door.setblocking(False)
                door.sendto("\n".join(lines).encode(), self._address)
        except OSError as error:
            if not self._complained:
                log.warning("The service manager can't be told how the node does: %s", error)
            self._complained = True


def _address(name: str) -> str | None:
    """Of a path as it is; `@` begins an abstract name."""
    if name.startswith("@"):
        return "\0" + name[1:]
    return name if name.startswith("/") else None


def _number(text: str) -> int:
    return int(text) if text.isascii() and text.isdecimal() else 0
