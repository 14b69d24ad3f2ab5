"""Limits the total rate at which this node sends to its peers, for slow residential uplinks.

Frames are taken one at a time from the link with the most urgent data. Pings and small writes
therefore overtake blocks under a limit just as they do without one, including blocks on other
links. Urgent frames never wait, because a peer that does not respond is considered dead. They still
count against the limit, and other frames wait correspondingly longer.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from garage_lite.core.block.pacing import TokenBucket
from garage_lite.core.net.rpc.transport import ADAPTIVE_FRAME_BYTES_MIN, Link
from garage_lite.core.wire.frames import WIDE_BODY_BYTES_MAX
from garage_lite.core.wire.send_queue import URGENT, SendQueue

FRAMES_WAITING: Final = 4
STREAMED_BYTES_MAX: Final = FRAMES_WAITING * WIDE_BODY_BYTES_MAX
"""Maximum stream bytes queued on one link."""
FRAMES_PER_SECOND: Final = 10
"""Minimum frame rate under a limit, so that a more urgent message does not wait long behind one
frame."""
_RATE_POLL_SECONDS: Final = 1.0
"""Maximum time until a changed rate is noticed."""


class UplinkLimiter:
    """The node-wide rate limiter and scheduler for outgoing frames."""

    def __init__(self) -> None:
        self.rate: Callable[[], int] = lambda: 0
        """Function that returns the current limit in bytes per second; 0 means unlimited."""
        self._time = asyncio.get_running_loop().time
        self.bucket = TokenBucket()
        self._waiting: dict[SendQueue, tuple[Link, Callable[[], None]]] = {}
        """Send queues with pending data. Queues of the same priority are served round-robin."""
        self._timer: asyncio.TimerHandle | None = None

    def room(self, link: Link) -> int:
        """Return how many stream bytes may be queued on a link.

        This is a few frames. Under a rate limit it is at most one second's worth, because a sender
        abandons a stream that makes no progress.
        """
        most, rate = FRAMES_WAITING * link.body_bytes_max, self.rate()
        return min(max(rate, ADAPTIVE_FRAME_BYTES_MIN), most) if rate else most

    def flush(self, outbox: SendQueue, link: Link, sent: Callable[[], None]) -> None:
        """Send the content of `outbox` as fast as the limit and the link allow. `sent()` runs after
        each frame."""
        self._waiting.setdefault(outbox, (link, sent))
        self._send_ready()

    def _send_ready(self) -> None:
        while self._waiting:
            rate = self.rate()
            wait_us = self.bucket.wait_us(rate, int(self._time() * 1_000_000))
            outbox = min(self._waiting, key=lambda waiting: waiting.level)
            if wait_us and outbox.level > URGENT:
                self._resume_after(wait_us / 1_000_000)
                return
            link, sent = self._waiting.pop(outbox)
            if not link.writable:
                continue
            most = min(
                max(rate // FRAMES_PER_SECOND, ADAPTIVE_FRAME_BYTES_MIN), link.body_bytes_max
            )
            body = outbox.next_body(most, outbox.level)
            if body:
                self.bucket.spend(len(body))
                link.send(body)
                sent()
            if not outbox.is_empty:
                self._waiting[outbox] = (link, sent)

    def _resume_after(self, seconds: float) -> None:
        if self._timer is None:
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(min(seconds, _RATE_POLL_SECONDS), self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        self._send_ready()
