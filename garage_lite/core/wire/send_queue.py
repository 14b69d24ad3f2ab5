"""The sending side of a connection's calls: schedules the chunks that go into the next frame.

Scheduling is by strict priority between levels and round-robin within a level. A ping therefore
overtakes a block, and ten blocks share the bandwidth. The data of one call is never reordered. Data
is split into chunks only when its turn comes, so that more urgent data queued in the meantime is
still sent first.
"""

from __future__ import annotations

from collections import defaultdict, deque
from typing import Final

from garage_lite.core.limits import KIB
from garage_lite.core.ports import Buffer
from garage_lite.core.wire.frames import BODY_BYTES_MAX
from garage_lite.core.wire.mux import (
    CHUNK,
    CHUNK_BYTES_MAX,
    MESSAGE_BYTES_MAX,
    STREAM_KINDS,
    WINDOWS,
    ChunkKind,
    chunk,
    chunk_header,
)

URGENT: Final = 0x20
"""Priority of pings and layout updates."""
NORMAL: Final = 0x40
"""Priority of metadata and of anything that a user is waiting for."""
BULK: Final = 0x60
"""Priority of blocks for client requests."""
BACKGROUND: Final = 0x80
"""Priority of resync and repair."""

TURN_BYTES: Final = 16 * KIB
"""Maximum bytes that one call sends per turn while others of its priority wait, so that a short
message does not wait for a whole frame of a long one. Blocks are never short and get a whole frame
each. A frame with less free space than this is sent as it is."""
_KIND_BY_WINDOW: Final = {0: ChunkKind.LAST} | {window: kind for kind, window in WINDOWS.items()}


class _CallQueue:
    """The queued data of one call, as (kind of the final chunk, bytes) pairs in order."""

    __slots__ = ("call", "credit", "complete", "pieces", "priority", "queued", "started")

    def __init__(self, call: int, priority: int, credit: int) -> None:
        self.call = call
        self.priority = priority
        self.pieces: deque[tuple[ChunkKind, memoryview]] = deque()
        self.credit = credit
        self.queued = False
        self.started = False
        self.complete = False
        """Whether the call's last piece has been queued."""

    def next_chunk(self, most: int, parts: list[Buffer]) -> int:
        """Append the next chunk's header and at most `most` payload bytes to `parts`. Return the
        payload size.

        Consecutive pieces of a stream share a chunk, because every chunk costs the receiver CPU
        time.
        """
        kind, piece = self.pieces.popleft()
        size = len(piece)
        place = len(parts)
        parts += (b"", piece)
        while kind is ChunkKind.DATA and size < most and self.pieces and self.pieces[0][0] is kind:
            piece = self.pieces.popleft()[1]
            parts.append(piece)
            size += len(piece)
        if size > most:
            fits = len(piece) - (size - most)
            self.pieces.appendleft((kind, piece[fits:]))
            parts[-1] = piece[:fits]
            size = most
            kind = kind if kind in STREAM_KINDS else ChunkKind.PART
        self.started = True
        parts[place] = chunk_header(self.call, kind, size)
        return size


class SendQueue:
    """The send queues of one connection."""

    def __init__(self) -> None:
        self._call_queues: dict[int, _CallQueue] = {}
        self._short: dict[int, Buffer] = {}
        """Messages that fit in one turn and have no stream, which is the common case. They need no
        `_CallQueue`, so the round-robin queue holds only their call id."""
        self._turns: defaultdict[int, deque[_CallQueue | int]] = defaultdict(deque)
        self._control: deque[bytes] = deque()
        self.queued_bytes = 0
        """Queued bytes of messages and streams."""
        self.queued_control_bytes = 0
        """Queued bytes of grants, cancellations and errors."""

    def message(self, call: int, priority: int, payload: Buffer, window: int = 0) -> None:
        """Queue a complete request or response. Raises ValueError if it is too large.

        `window` is the window of the stream that follows, or 0 if there is none.
        """
        if len(payload) <= TURN_BYTES and not window:
            self._short[call] = payload
            self.queued_bytes += len(payload)
            self._turns[priority].append(call)
            return
        if len(payload) > MESSAGE_BYTES_MAX:
            raise ValueError(f"a message of {len(payload)} bytes; at most {MESSAGE_BYTES_MAX} fit")
        queue = self._call_queues[call] = _CallQueue(call, priority, window)
        self._put(queue, _KIND_BY_WINDOW[window], payload)

    def credit(self, call: int) -> int:
        """Return how many bytes of the call's stream may be queued now."""
        queue = self._call_queues.get(call)
        return queue.credit if queue else 0

    def add_credit(self, call: int, amount: int) -> None:
        if call in self._call_queues:
            self._call_queues[call].credit += amount

    def data(self, call: int, payload: Buffer) -> None:
        """Queue a piece of the call's stream. It must not exceed the call's credit."""
        queue = self._call_queues[call]
        if len(payload) > queue.credit:
            raise ValueError("more than the receiver granted")
        queue.credit -= len(payload)
        self._put(queue, ChunkKind.DATA, payload)

    def end(self, call: int) -> None:
        """Queue the end of the call's stream."""
        self._put(self._call_queues[call], ChunkKind.END, b"")

    def grant(self, call: int, amount: int) -> None:
        """Queue a CREDIT that lets the peer send `amount` more bytes of its stream."""
        self._put_control(chunk(call, ChunkKind.CREDIT, amount.to_bytes(4, "big")))

    def cancel(self, call: int) -> None:
        """Cancel a call: drop its queued data, and notify the peer if any part of the call was
        sent."""
        queue = self._call_queues.get(call)
        never_sent = call in self._short or (queue is not None and not queue.started)
        self.forget(call)
        if not never_sent:
            self._put_control(chunk(call, ChunkKind.CANCEL))

    def error(self, call: int, payload: bytes) -> None:
        """Respond with an error, dropping any data queued for the call."""
        self.forget(call)
        self._put_control(chunk(call, ChunkKind.ERROR, payload))

    def has_unsent(self, call: int) -> bool:
        """Return whether the call has queued data or an unfinished stream."""
        return call in self._short or call in self._call_queues

    def forget(self, call: int) -> None:
        """Drop the queued data of a finished call."""
        self.queued_bytes -= len(self._short.pop(call, b""))
        queue = self._call_queues.pop(call, None)
        if queue is not None:
            self.queued_bytes -= sum(len(piece) for _, piece in queue.pieces)
            queue.pieces.clear()

    @property
    def is_empty(self) -> bool:
        return not self._control and not self._turns

    @property
    def level(self) -> int:
        """The priority of the next data to send. It is 0 for control chunks, which go first, and
        for an empty queue."""
        return 0 if self._control else min(self._turns, default=0)

    def next_body(self, most: int = BODY_BYTES_MAX, last: int = BACKGROUND) -> bytes:
        """Return a frame body of at most `most` bytes, filled with the most urgent chunks.

        Only priorities up to `last` are considered. The result is empty if no such data is queued.
        """
        parts: list[Buffer] = []
        room = most
        while self._control and len(self._control[0]) <= room:
            parts.append(self._control.popleft())
            self.queued_control_bytes -= len(parts[-1])
            room -= len(parts[-1])
        for priority in sorted(self._turns):
            if priority > last:
                break
            ready = self._turns[priority]
            while ready and room >= CHUNK.size + TURN_BYTES:
                queue = ready.popleft()
                if isinstance(queue, int):
                    if (message := self._short.pop(queue, None)) is not None:
                        parts += (CHUNK.pack(queue, ChunkKind.LAST, len(message)), message)
                        room -= CHUNK.size + len(message)
                        self.queued_bytes -= len(message)
                    continue
                if not queue.pieces:
                    queue.queued = False
                    continue
                turn = room - CHUNK.size
                if ready and priority < BULK:
                    turn = TURN_BYTES
                elif self.queued_bytes + TURN_BYTES < turn and queue.pieces[-1][0] is ChunkKind.END:
                    # A longer chunk would end the frame, and END would need one of its own.
                    turn = min(turn, CHUNK_BYTES_MAX)
                size = queue.next_chunk(turn, parts)
                room = room - CHUNK.size - size if size <= CHUNK_BYTES_MAX else 0
                self.queued_bytes -= size
                queue.queued = bool(queue.pieces)
                if queue.queued:
                    ready.append(queue)
                elif queue.complete:
                    del self._call_queues[queue.call]
            if not ready:
                del self._turns[priority]
        return b"".join(parts)

    def _put(self, queue: _CallQueue, kind: ChunkKind, payload: Buffer) -> None:
        view = memoryview(payload).cast("B")
        self.queued_bytes += len(view)
        queue.pieces.append((kind, view))
        queue.complete = kind in (ChunkKind.LAST, ChunkKind.END)
        if not queue.queued:
            queue.queued = True
            self._turns[queue.priority].append(queue)

    def _put_control(self, piece: bytes) -> None:
        self.queued_control_bytes += len(piece)
        self._control.append(piece)
