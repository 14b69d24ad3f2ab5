"""The sending end of a connection's calls: what goes into the next frame.

Strict priority between levels, turns within a level: a ping overtakes a block, and ten blocks share
the line. Pieces of one call never overtake each other. Nothing is cut into
chunks before it is its turn, so that what becomes urgent meanwhile still goes first.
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
    LAST,
    MESSAGE_BYTES_MAX,
    STREAM_KINDS,
    WINDOWS,
    Kind,
    chunk,
    chunk_head,
)

URGENT: Final = 0x20
"""Pings, layout."""
NORMAL: Final = 0x40
"""Metadata, and what a person waits for."""
BULK: Final = 0x60
"""Blocks of clients' requests."""
BACKGROUND: Final = 0x80
"""Resync, repair."""

TURN_BYTES: Final = 16 * KIB
"""Of what one call may have when others of its level wait, so that a short message need not wait
for a long one's frame. Blocks, of which none is short, have a frame each; where a frame has less
room than this it goes as it is."""
_FOLLOWED_BY: Final = {0: Kind.LAST} | {window: kind for kind, window in WINDOWS.items()}


class _Lane:
    """What waits of one call: (kind of its last chunk, bytes) in order."""

    __slots__ = ("call", "credit", "complete", "pieces", "priority", "queued", "started")

    def __init__(self, call: int, priority: int, credit: int) -> None:
        self.call = call
        self.priority = priority
        self.pieces: deque[tuple[Kind, memoryview]] = deque()
        self.credit = credit
        self.queued = False
        self.started = False
        self.complete = False
        """Nothing will be added."""

    def next_chunk(self, most: int, parts: list[Buffer]) -> int:
        """Add what is next to `parts`, its head and its payload: `most` bytes of it at most, which
        are returned. Pieces of a stream share a chunk, for each is work for the other end."""
        kind, piece = self.pieces.popleft()
        size = len(piece)
        place = len(parts)
        parts += (b"", piece)
        while kind is Kind.DATA and size < most and self.pieces and self.pieces[0][0] is kind:
            piece = self.pieces.popleft()[1]
            parts.append(piece)
            size += len(piece)
        if size > most:
            fits = len(piece) - (size - most)
            self.pieces.appendleft((kind, piece[fits:]))
            parts[-1] = piece[:fits]
            size = most
            kind = kind if kind in STREAM_KINDS else Kind.PART
        self.started = True
        parts[place] = chunk_head(self.call, kind, size)
        return size


class Outbox:
    """Queues of one connection."""

    def __init__(self) -> None:
        self._lanes: dict[int, _Lane] = {}
        self._short: dict[int, Buffer] = {}
        """Messages that go in one turn and that no stream follows, as most: they need no lane,
        and their call's id waits for the turn."""
        self._turns: defaultdict[int, deque[_Lane | int]] = defaultdict(deque)
        self._control: deque[bytes] = deque()
        self.waiting = 0
        """Bytes of messages and streams not yet taken."""
        self.control_waiting = 0
        """Bytes of grants, cancellations and errors not yet taken."""

    def message(self, call: int, priority: int, payload: Buffer, window: int = 0) -> None:
        """A request or an answer, whole; a stream of that `window` follows (0: none). ValueError if
        it is too big."""
        if len(payload) <= TURN_BYTES and not window:
            self._short[call] = payload
            self.waiting += len(payload)
            self._turns[priority].append(call)
            return
        if len(payload) > MESSAGE_BYTES_MAX:
            raise ValueError(f"a message of {len(payload)} bytes; at most {MESSAGE_BYTES_MAX} fit")
        lane = self._lanes[call] = _Lane(call, priority, window)
        self._put(lane, _FOLLOWED_BY[window], payload)

    def credit(self, call: int) -> int:
        """Bytes of the call's stream that may be handed over now."""
        lane = self._lanes.get(call)
        return lane.credit if lane else 0

    def add_credit(self, call: int, amount: int) -> None:
        if call in self._lanes:
            self._lanes[call].credit += amount

    def data(self, call: int, payload: Buffer) -> None:
        """A piece of the call's stream, within its credit."""
        lane = self._lanes[call]
        if len(payload) > lane.credit:
            raise ValueError("more than the receiver granted")
        lane.credit -= len(payload)
        self._put(lane, Kind.DATA, payload)

    def end(self, call: int) -> None:
        """The call's stream is complete."""
        self._put(self._lanes[call], Kind.END, b"")

    def grant(self, call: int, amount: int) -> None:
        """Tell the peer that `amount` more bytes of its stream may come."""
        self._put_control(chunk(call, Kind.CREDIT, amount.to_bytes(4, "big")))

    def cancel(self, call: int) -> None:
        """Give a call up: what waits is dropped, and the peer told if it knows of the call."""
        lane = self._lanes.get(call)
        never_left = call in self._short or (lane is not None and not lane.started)
        self.forget(call)
        if not never_left:
            self._put_control(chunk(call, Kind.CANCEL))

    def error(self, call: int, payload: bytes) -> None:
        """Answer with an error instead of whatever waits."""
        self.forget(call)
        self._put_control(chunk(call, Kind.ERROR, payload))

    def unsent(self, call: int) -> bool:
        """Whether something of the call still waits or is still to come."""
        return call in self._short or call in self._lanes

    def forget(self, call: int) -> None:
        """The call is over: drop what waits of it."""
        self.waiting -= len(self._short.pop(call, b""))
        lane = self._lanes.pop(call, None)
        if lane is not None:
            self.waiting -= sum(len(piece) for _, piece in lane.pieces)
            lane.pieces.clear()

    @property
    def is_empty(self) -> bool:
        return not self._control and not self._turns

    @property
    def level(self) -> int:
        """The priority of what goes next: 0 for grants and the like, which go before all, and also
        where nothing waits."""
        return 0 if self._control else min(self._turns, default=0)

    def next_body(self, most: int = BODY_BYTES_MAX, last: int = BACKGROUND) -> bytes:
        """The most urgent chunks, as many as fit in `most` bytes, of the priorities up to `last`;
        empty if nothing such waits."""
        parts: list[Buffer] = []
        room = most
        while self._control and len(self._control[0]) <= room:
            parts.append(self._control.popleft())
            self.control_waiting -= len(parts[-1])
            room -= len(parts[-1])
        for priority in sorted(self._turns):
            if priority > last:
                break
            lanes = self._turns[priority]
            while lanes and room >= CHUNK.size + TURN_BYTES:
                lane = lanes.popleft()
                if isinstance(lane, int):
                    if (message := self._short.pop(lane, None)) is not None:
                        parts += (CHUNK.pack(lane, LAST, len(message)), message)
                        room -= CHUNK.size + len(message)
                        self.waiting -= len(message)
                    continue
                if not lane.pieces:
                    lane.queued = False
                    continue
                shared = lanes and priority < BULK
                size = lane.next_chunk(TURN_BYTES if shared else room - CHUNK.size, parts)
                room = room - CHUNK.size - size if size <= CHUNK_BYTES_MAX else 0
                self.waiting -= size
                lane.queued = bool(lane.pieces)
                if lane.queued:
                    lanes.append(lane)
                elif lane.complete:
                    del self._lanes[lane.call]
            if not lanes:
                del self._turns[priority]
        return b"".join(parts)

    def _put(self, lane: _Lane, kind: Kind, payload: Buffer) -> None:
        view = memoryview(payload).cast("B")
        self.waiting += len(view)
        lane.pieces.append((kind, view))
        lane.complete = kind in (Kind.LAST, Kind.END)
        if not lane.queued:
            lane.queued = True
            self._turns[lane.priority].append(lane)

    def _put_control(self, piece: bytes) -> None:
        self.control_waiting += len(piece)
        self._control.append(piece)
