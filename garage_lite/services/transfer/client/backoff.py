"""How often, and after which pauses, a transfer repeats what has failed for a temporary reason."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from garage_lite.core.backoff import backoff
from garage_lite.services.transfer.client.errors import RemoteError

ASKED_SECONDS_MAX: Final = 3600


def _remote_cause(error: BaseException | None) -> RemoteError | None:
    while error is not None and not isinstance(error, RemoteError):
        error = error.__cause__
    return error


def asked_pause_s(error: BaseException) -> float:
    """Return the Retry-After of the response that has caused an error, up to an hour, or 0."""
    cause = _remote_cause(error)
    return 0 if cause is None else min(cause.retry_after_s, ASKED_SECONDS_MAX)


def may_pass(error: BaseException) -> bool:
    """Return whether an outage of the other server can explain an error."""
    cause = _remote_cause(error)
    return cause is not None and cause.may_pass


@dataclass(frozen=True, slots=True)
class Backoff:
    attempts: int = 5
    first_s: float = 0.25
    longest_s: float = 30.0

    def pause_s(self, failures: int, retry_after_s: float = 0) -> float | None:
        """Return the pause after `failures` failures in a row, or None if no attempt is left. It
        honours Retry-After."""
        if failures >= self.attempts:
            return None
        doubled_s = backoff(failures, self.first_s, self.longest_s)
        return min(max(doubled_s, retry_after_s), self.longest_s)

    async def run[T](self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Call `attempt` until it succeeds, fails permanently, or has used all attempts."""
        failures = 0
        while True:
            try:
                return await attempt()
            except RemoteError as error:
                failures += 1
                pause_s = self.pause_s(failures, error.retry_after_s)
                if not error.temporary or pause_s is None:
                    raise
            await asyncio.sleep(pause_s)
