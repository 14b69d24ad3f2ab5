"""Holds all that this node sends to its peers to the rate that is set: a home's way out is narrow.

Frames are taken here, one at a time, from whichever link has the most urgent to send: so a ping
and a small write overtake blocks under a limit as they do without one, those of other links too.
What is urgent never waits, for a peer that does not answer is taken for dead; it counts all the
same, and others wait the longer for it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from garage_lite.core.block.pacing import TokenBucket
from garage_lite.core.net.rpc.transport import SUITABLE_BYTES_MIN, Link
from garage_lite.core.wire.frames import WIDE_BODY_BYTES_MAX
from garage_lite.core.wire.send_queue import URGENT, Outbox

FRAMES_WAITING: Final = 4
STREAMED_BYTES_MAX: Final = FRAMES_WAITING * WIDE_BODY_BYTES_MAX
"""Of streams, waiting on one link."""
FRAMES_PER_SECOND: Final = 10
"""At least, so that what is more urgent than a frame need not wait long for it."""
_ASK_SECONDS: Final = 1.0
"""How soon a changed rate is noticed."""


class Uplink:
    """One for the node."""

    def __init__(self) -> None:
        self.rate: Callable[[], int] = lambda: 0
        """Bytes per second that may go now; 0: no limit."""
        self._time = asyncio.get_running_loop().time
        self._bucket = TokenBucket()
        self._waiting: dict[Outbox, tuple[Link, Callable[[], None]]] = {}
        """Those of one level take turns."""
        self._timer: asyncio.TimerHandle | None = None

    def room(self, link: Link) -> int:
        """Bytes of streams that may wait on a link: a few frames, and under a limit no more than
        what leaves in a second, for who sends a stream gives it up where it does not move."""
        most, rate = FRAMES_WAITING * link.body_bytes_max, self.rate()
        return min(max(rate, SUITABLE_BYTES_MIN), most) if rate else most

    def flush(self, outbox: Outbox, link: Link, sent: Callable[[], None]) -> None:
        """Send what waits in `outbox` as soon as it may go, while the link takes it; `sent()` runs
        after each frame."""
        self._waiting.setdefault(outbox, (link, sent))
        self._go_on()

    def _go_on(self) -> None:
        while self._waiting:
            rate = self.rate()
            wait_us = self._bucket.wait_us(rate, int(self._time() * 1_000_000))
            outbox = min(self._waiting, key=lambda waiting: waiting.level)
            if wait_us and outbox.level > URGENT:
                self._go_on_in(wait_us / 1_000_000)
                return
            link, sent = self._waiting.pop(outbox)
            if not link.writable:
                continue
            most = min(max(rate // FRAMES_PER_SECOND, SUITABLE_BYTES_MIN), link.body_bytes_max)
            body = outbox.next_body(most, outbox.level)
            if body:
                self._bucket.spend(len(body))
                link.send(body)
                sent()
            if not outbox.is_empty:
                self._waiting[outbox] = (link, sent)

    def _go_on_in(self, seconds: float) -> None:
        if self._timer is None:
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(min(seconds, _ASK_SECONDS), self._on_time)

    def _on_time(self) -> None:
        self._timer = None
        self._go_on()
