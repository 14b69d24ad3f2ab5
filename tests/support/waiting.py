"""Waits for a condition that has no event: `until` blocks, and `until_async` is awaited.

Both return the condition's first true value. The default deadline only ends a test that hangs.
Pass `seconds` if the product promises a time.
"""

from __future__ import annotations

import asyncio
import inspect
import subprocess
import time
from collections.abc import Callable
from typing import Any

SECONDS_MAX = 120
PAUSE_SECONDS = 0.02


def until(
    condition: Callable[[], Any],
    seconds: float = SECONDS_MAX,
    *,
    pause: float = PAUSE_SECONDS,
    process: subprocess.Popen[Any] | None = None,
    log: Callable[[], object] = str,
    sleep: Callable[[float], None] = time.sleep,
) -> Any:
    """Poll `condition`. Raises AssertionError after `seconds`, or as soon as `process` ends.

    The message ends with what `log` returns. `sleep` is for callers that must handle events while
    they wait, as Playwright must.
    """
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        if process is not None and process.poll() is not None:
            cause = f"the process ended with status {process.returncode}"
            raise AssertionError(f"{cause} while waiting for:\n{_source(condition)}\n{log()}")
        if time.monotonic() > deadline:
            raise AssertionError(f"waited {seconds} s for:\n{_source(condition)}\n{log()}")
        sleep(pause)
    return value


async def until_async(
    condition: Callable[[], Any], seconds: float = SECONDS_MAX, *, pause: float = PAUSE_SECONDS
) -> Any:
    """Poll `condition`, which may return a coroutine. Raises TimeoutError after `seconds`.

    Time is the running loop's, so it is virtual in the simulator.
    """
    try:
        async with asyncio.timeout(seconds) as deadline:
            while True:
                value = condition()
                if inspect.iscoroutine(value):
                    value = await value
                if value:
                    return value
                await asyncio.sleep(pause)
    except TimeoutError:
        if not deadline.expired():
            raise  # the condition's own error
        raise TimeoutError(f"waited {seconds} s for:\n{_source(condition)}") from None


def _source(condition: Callable[[], Any]) -> str:
    try:
        return inspect.getsource(condition).strip()
    except OSError, TypeError:  # a built-in or a partial function
        return repr(condition)
