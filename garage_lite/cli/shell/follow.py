"""Follows a job that runs on the node. Every command that waits for one uses `follow`."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

from garage_lite.cli.shell.context import CommandFailed
from garage_lite.cli.shell.progress import ProgressLine
from garage_lite.cli.shell.terminal import is_terminal
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.text.normalize import printable

J = TypeVar("J")

_PAUSE_GROWTH: Final = 1.03
"""Small, because the last pause adds to the time of a short job."""
_PAUSE_SECONDS_MAX: Final = 0.5
_LOG_SECONDS: Final = 5.0


async def follow(
    first: J | Awaitable[J],
    is_running: Callable[[J], bool],
    refresh: Callable[[J], Awaitable[J]],
    progress: Callable[[J], str | None] = lambda _: None,
    *,
    pause: float = 0.02,
    logged: bool = False,
    cancel: Callable[[], Awaitable[object]] | None = None,
    interrupted: str | None = None,
    unreachable: str | None = None,
) -> J:
    """Poll a job with `refresh`, from its `first` state until it ends. Return its final state.

    A terminal shows the text that `progress` returns. If `logged`, any other stderr gets it every
    few seconds. `pause` is the first interval between polls, in seconds.

    Ctrl-C calls `cancel` and prints `interrupted`. Without `cancel`, the job continues. A poll that
    fails raises its error, or CommandFailed with the cause in place of the `{}` of `unreachable`.
    """
    sys.stdout.flush()
    line, unlogged, longest = ProgressLine(), 0.0, max(pause, _PAUSE_SECONDS_MAX)
    try:
        job = await first if isinstance(first, Awaitable) else first
        while is_running(job):
            if (text := progress(job)) is not None:
                line.show(printable(text))
                if logged and unlogged >= _LOG_SECONDS and not is_terminal(sys.stderr):
                    print(printable(text), file=sys.stderr, flush=True)
                    unlogged = 0
            await asyncio.sleep(pause)
            unlogged += pause
            pause = min(_PAUSE_GROWTH * pause, longest)
            job = await refresh(job)
    except asyncio.CancelledError:
        line.clear()
        if cancel is not None:
            await cancel()
        if interrupted is not None:
            print(interrupted, file=sys.stderr)
        raise
    except (GarageLiteError, CommandFailed) as error:
        if unreachable is None:
            raise
        raise CommandFailed(unreachable.format(str(error).rstrip("."))) from error
    finally:
        line.clear()
    return job
