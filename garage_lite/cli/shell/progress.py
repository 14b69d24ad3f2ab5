"""The progress of long-running commands: one line on a terminal, or a few lines in a pipe."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from collections.abc import AsyncIterator, Hashable
from typing import Final

from garage_lite.cli.shell.terminal import is_terminal
from garage_lite.core.tasks import in_background

LOG_SECONDS: Final = 5.0
"""The least time between two lines of one phase in a pipe."""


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


class ProgressLog:
    """Chooses the reports that become lines in a pipe or a file. No I/O.

    The start of each phase and its 100% get a line, and so does each tenth that takes some seconds.
    Otherwise a line is due when the job has run twice as long as at the last one, which adds about
    twenty lines in a month.
    """

    def __init__(self, start_s: float) -> None:
        self._start_s = self._last_s = start_s
        self._text = ""
        self._tenths: dict[Hashable, int] = {}
        """The highest tenth that each phase has shown. A job has few phases."""

    def has_shown(self, phase: Hashable) -> bool:
        return phase in self._tenths

    def accepts(self, text: str, phase: Hashable, percent: int | None, now_s: float) -> bool:
        """Return whether to print a report, and if so count it as printed."""
        tenth, shown = (percent or 0) // 10, self._tenths.get(phase)
        if shown is None or shown < tenth == 10:
            pause_s = 0.0
        elif shown < tenth:
            pause_s = LOG_SECONDS
        else:
            pause_s = max(LOG_SECONDS, self._last_s - self._start_s)
        if text == self._text or now_s - self._last_s < pause_s:
            return False
        self._tenths[phase], self._text, self._last_s = max(tenth, shown or 0), text, now_s
        return True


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
