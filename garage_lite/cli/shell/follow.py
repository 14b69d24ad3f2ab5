"""Follows a job that runs on the node. Every command that waits for one uses `follow`."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable, Hashable
from typing import Final

from garage_lite.cli.shell.context import CommandFailed
from garage_lite.cli.shell.progress import LOG_SECONDS, ProgressLine, ProgressLog
from garage_lite.cli.shell.terminal import is_terminal
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.text.normalize import printable

_PAUSE_GROWTH: Final = 1.03
"""Small, because the last pause adds to the time of a short job."""
_PAUSE_SECONDS_MAX: Final = 0.5


async def follow[J](
    first: J | Awaitable[J],
    is_running: Callable[[J], bool],
    refresh: Callable[[J], Awaitable[J]],
    progress: Callable[[J], str | None] = lambda _: None,
    *,
    pause: float = 0.02,
    logged: bool = False,
    phase: Callable[[J], Hashable] = lambda _: None,
    percent: Callable[[J], int | None] = lambda _: None,
    cancel: Callable[[], Awaitable[object]] | None = None,
    interrupted: str | None = None,
    unreachable: str | None = None,
) -> J:
    """Poll a job with `refresh`, from its `first` state until it ends. Return its final state.

    A terminal shows the text that `progress` returns. If `logged`, any other stderr gets a few
    of these texts once the job has taken some seconds. ProgressLog chooses them by the job's
    `phase` and `percent`. `pause` is the first interval between polls, in seconds.

    Ctrl-C calls `cancel` and prints `interrupted`. Without `cancel`, the job continues. A poll that
    fails raises its error, or CommandFailed with the cause in place of the `{}` of `unreachable`.
    """
    sys.stdout.flush()
    line, log = ProgressLine(), ProgressLog(0)
    waited, longest = 0.0, max(pause, _PAUSE_SECONDS_MAX)
    try:
        job = await first if isinstance(first, Awaitable) else first
        while is_running(job):
            if (text := progress(job)) is not None:
                line.show(printable(text))
                may_log = logged and waited >= LOG_SECONDS and not is_terminal(sys.stderr)
                if may_log and log.accepts(text, phase(job), percent(job), waited):
                    print(printable(text), file=sys.stderr, flush=True)
            await asyncio.sleep(pause)
            waited += pause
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


def percent_of(done: int, total: int | None) -> int | None:
    return min(100, 100 * done // total) if total else None
