"""A progress line for long-running commands."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from collections.abc import AsyncIterator

from garage_lite.cli.shell.terminal import is_terminal
from garage_lite.core.tasks import in_background


class ProgressLine:
    """A line on stderr that is updated in place. It prints nothing unless stderr is a terminal."""

    def __init__(self) -> None:
        self._shown = is_terminal(sys.stderr)

    def show(self, text: str) -> None:
        if self._shown:
            columns = os.get_terminal_size(sys.stderr.fileno()).columns or 80
            print(f"\r\x1b[K{text[: columns - 1]}", end="", file=sys.stderr, flush=True)

    def clear(self) -> None:
        if self._shown:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)


@contextlib.asynccontextmanager
async def showing_elapsed(what: str) -> AsyncIterator[None]:
    """Show `what` and the elapsed time on a ProgressLine while the context is active."""
    line = ProgressLine()

    async def tick() -> None:
        seconds = 0
        while True:
            line.show(f"{what}: {seconds} s")
            await asyncio.sleep(1)
            seconds += 1

    try:
        async with in_background(tick()):
            yield
    finally:
        line.clear()
