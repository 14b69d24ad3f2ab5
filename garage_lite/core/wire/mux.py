"""Many calls on one connection: chunks, what they may say when, and how much may wait.

A frame's body is a run of whole chunks:

    chunk = id u32, kind u8, length u16 (big-endian), payload

A length of 65,535 stands for all that is left of a wide frame, which holds more than it can tell.

Both ends call on one connection: who opened it numbers its calls 1, 3, 5..., the other 2, 4, 6...,
so an id tells whose call it is. A call is a message (PART*, then LAST, or OPEN when a stream
follows), then DATA* and END; the answer looks the same, or is an ERROR. A stream's sender may
have WINDOW_BYTES under way that its receiver has not granted again by CREDIT, which it does in
steps of a quarter, for a grant costs a frame; where NARROW stands for OPEN it is less, both ways.
CANCEL ends a call from either side. Chunks of
a call that is over are late, not wrong, and are dropped.

Messages are positional, and nodes of two versions talk to each other during an upgrade: members
that a message has after those that are known are ignored, in questions and answers. So a newer
version may only add at the end what an older one may pass over; what must be understood gets an
endpoint of its own, which the older one refuses.

Every quantity is bounded: a message, the calls a peer may have open, the bytes of all waiting
messages and of all incoming streams' windows (`Budget`, shared by the connections of a node). A
peer over a bound that it can't know is refused that call; one that breaks a rule it knows loses
the connection.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, Final

import msgpack

from garage_lite.core.errors import NodeError
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.ports import Buffer
from garage_lite.core.wire.frames import BODY_BYTES_MAX, WireDamaged

PROTOCOL: Final = b"garage-lite rpc 1"
"""The first frame each side sends; another one means a version that can't be talked to."""

CHUNK: Final = struct.Struct(">IBH")
CHUNK_BYTES_MAX: Final = BODY_BYTES_MAX - CHUNK.size
"""Payload of one chunk, but for the last of a wide frame: it fills a frame. Smaller ones would let
nothing through sooner, for what is urgent waits for the frame that is being sent anyway, and each
is work for both ends."""
_THE_REST: Final = 65_535
MESSAGE_BYTES_MAX: Final = 4 * MIB
"""A listing of 10,000 buckets fits; what is bigger goes as a stream."""
WINDOW_BYTES: Final = MIB + 128 * KIB
"""A block of the default size fits without a grant: over a link of 200 ms each grant that a sender
waits for costs as much as a megabyte at 40 Mbps."""
NARROW_WINDOW_BYTES: Final = 256 * KIB
"""For streams of which a node must take many: 10 Mbps over a link of 200 ms, or a small block."""
CALLS_MAX: Final = 256
"""Calls one peer may have open at this node at once; a caller lets more wait."""


class Kind(IntEnum):
    PART = 1
    LAST = 2
    OPEN = 3
    DATA = 4
    END = 5
    CREDIT = 6
    CANCEL = 7
    ERROR = 8
    NARROW = 9


PART, LAST, DATA = Kind.PART, Kind.LAST, Kind.DATA
"""For the way of every call: Python 3.11 takes long to find the member of an enum."""
WINDOWS: Final = {Kind.OPEN: WINDOW_BYTES, Kind.NARROW: NARROW_WINDOW_BYTES}
"""What a message is followed by: a stream of that window."""
_MESSAGE: Final = (Kind.PART, Kind.LAST, *WINDOWS)
STREAM_KINDS: Final = (Kind.DATA, Kind.END)
_KINDS: Final = {kind.value: kind for kind in Kind}


class Half(IntEnum):
    """Where the incoming half of a call stands."""

    MESSAGE = 1
    STREAM = 2
    WAITING = 3
    """All of it is here; the call itself is not over."""


NEXT: Final = {
    (Half.MESSAGE, Kind.PART): Half.MESSAGE,
    (Half.MESSAGE, Kind.LAST): Half.WAITING,
    (Half.MESSAGE, Kind.OPEN): Half.STREAM,
    (Half.MESSAGE, Kind.NARROW): Half.STREAM,
    (Half.STREAM, Kind.DATA): Half.STREAM,
    (Half.STREAM, Kind.END): Half.WAITING,
}
"""The state table. CREDIT, CANCEL and ERROR may come at any time; all else is WireDamaged."""


@dataclass(slots=True)
class Event:
    """What a chunk meant: `kind` LAST, OPEN or NARROW (the whole message is in `payload`), DATA,
    END, CREDIT (`amount`), CANCEL, ERROR, or PART for a call that must be refused for lack of
    room."""

    call: int
    kind: Kind
    payload: Buffer = b""
    amount: int = 0


BUSY: Final = "Busy"
"""The error of a call that was refused for lack of room; nothing of it was done."""


class PeerFailed(NodeError):
    """The called side answered with an error: its `code` and HTTP-like `status` (0: none)."""

    def __init__(self, code: str, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.code = code
        self.status = status


class Budget:
    """Bytes of messages that may wait, and of streams' windows, all connections of a node
    together. Each has its own: peers that send blocks keep no question waiting."""

    def __init__(self, messages: int, windows: int) -> None:
        self._messages = messages
        self._windows = windows

    def take(self, message: int, window: int) -> bool:
        if message > self._messages or window > self._windows:
            return False
        self._messages -= message
        self._windows -= window
        return True

    def give(self, message: int, window: int) -> None:
        self._messages += message
        self._windows += window


class _Incoming:
    __slots__ = ("dropped", "half", "parts", "reserved", "size", "window")

    def __init__(self, window: int = WINDOW_BYTES) -> None:
        self.half = Half.MESSAGE
        self.parts: list[Buffer] = []
        self.size = 0
        self.reserved = 0
        """Of the budget, for the stream's window."""
        self.window = window
        self.dropped = False
        """Refused: the rest of the message is read and thrown away."""


class Inbox:
    """The receiving end of a connection's calls. Feed it frame bodies, take events."""

    def __init__(self, opener: bool, budget: Budget) -> None:
        self._own_parity = 1 if opener else 0
        self._budget = budget
        self._calls: dict[int, _Incoming] = {}
        self._theirs = 0

    def expect(self, call: int, window: int = WINDOW_BYTES) -> None:
        """This side opens a call; its answer will come, and a stream of that window."""
        self._calls[call] = _Incoming(window)

    def close(self, call: int) -> None:
        """The call is over; whatever still comes for it is late."""
        incoming = self._calls.pop(call, None)
        if incoming is not None:
            self._budget.give(incoming.size, incoming.reserved)
            self._theirs -= not self.is_own(call)

    def close_all(self) -> None:
        for call in list(self._calls):
            self.close(call)

    def is_own(self, call: int) -> bool:
        return call % 2 == self._own_parity

    def grant(self, call: int, amount: int) -> None:
        """`amount` bytes of the stream were consumed; the peer is being told so by CREDIT."""
        if call in self._calls:
            self._calls[call].window += amount

    def feed(self, body: Buffer) -> list[Event]:
        """The events of one frame body. WireDamaged if it breaks a rule."""
        events: list[Event] = []
        view = memoryview(body)
        at, end = 0, len(view)
        while at < end:
            if end - at < CHUNK.size:
                raise WireDamaged
            call, kind, length = CHUNK.unpack_from(view, at)
            at += CHUNK.size
            meant = _KINDS.get(kind)
            if length == _THE_REST and end > BODY_BYTES_MAX:
                length = end - at
            elif length > CHUNK_BYTES_MAX or end - at < length:
                raise WireDamaged
            if call == 0 or meant is None:
                raise WireDamaged
            piece = view[at : at + length]
            # What may wait keeps its frame; so no frame is kept for a splinter.
            payload = piece if meant is DATA and 2 * length >= end else piece.tobytes()
            event = self._take(call, meant, payload)
            at += length
            if event is not None:
                events.append(event)
        return events

    def _take(self, call: int, kind: Kind, payload: Buffer) -> Event | None:
        incoming = self._calls.get(call)
        if incoming is None:
            if self.is_own(call) or kind not in _MESSAGE:
                return None
            incoming = self._admit(call)
        half = NEXT.get((incoming.half, kind))
        if half is None:
            return self._take_control(call, incoming, kind, payload)
        incoming.half = half
        if incoming.dropped:
            if half is not Half.MESSAGE:
                self.close(call)
            return None
        if kind is DATA:
            incoming.window -= len(payload)
            if incoming.window < 0:
                raise WireDamaged
        if kind in STREAM_KINDS:
            return Event(call, kind, payload)
        return self._take_message(call, incoming, kind, payload)

    def _take_control(
        self, call: int, incoming: _Incoming, kind: Kind, payload: Buffer
    ) -> Event | None:
        """What the state table does not allow: it must be what may come at any time."""
        if kind is Kind.CREDIT and len(payload) == 4:
            return Event(call, kind, amount=int.from_bytes(payload, "big"))
        if kind is Kind.CANCEL or kind is Kind.ERROR:
            self.close(call)
            return None if incoming.dropped else Event(call, kind, payload)
        raise WireDamaged

    def _admit(self, call: int) -> _Incoming:
        if self._theirs >= 2 * CALLS_MAX:
            raise WireDamaged  # it goes on although the calls above the limit were refused
        incoming = self._calls[call] = _Incoming()
        self._theirs += 1
        return incoming

    def _take_message(
        self, call: int, incoming: _Incoming, kind: Kind, payload: Buffer
    ) -> Event | None:
        if incoming.size + len(payload) > MESSAGE_BYTES_MAX:
            raise WireDamaged
        asked = self.is_own(call)
        window = 0 if asked else WINDOWS.get(kind, 0)
        crowded = not asked and self._theirs > CALLS_MAX
        if crowded or not self._budget.take(len(payload), window):
            return self._refuse(call, incoming, kind)
        incoming.size += len(payload)
        incoming.reserved = window
        incoming.window = window or incoming.window
        if kind is not PART and not incoming.parts:
            return Event(call, kind, payload)
        incoming.parts.append(payload)
        if kind is PART:
            return None
        message = b"".join(incoming.parts)
        incoming.parts.clear()
        return Event(call, kind, message)

    def _refuse(self, call: int, incoming: _Incoming, kind: Kind) -> Event:
        self._budget.give(incoming.size, 0)
        incoming.size = 0
        incoming.parts.clear()
        incoming.dropped = True
        if kind is not PART:
            self.close(call)
        return Event(call, PART)


def chunk(call: int, kind: Kind, payload: Buffer = b"") -> bytes:
    return chunk_head(call, kind, len(payload)) + payload


def chunk_head(call: int, kind: Kind, size: int) -> bytes:
    """What comes before `size` bytes of payload. Nothing may follow more than CHUNK_BYTES_MAX."""
    return CHUNK.pack(call, kind, size if size <= CHUNK_BYTES_MAX else _THE_REST)


def pack_request(endpoint: str, priority: int, payload: Any, trace: bytes = b"") -> bytes:
    """`trace`: for which span it is made, see core/tracing.py."""
    return pack_payload([endpoint, priority, payload, trace])


def unpack_request(message: Buffer) -> tuple[str, int, Any, bytes]:
    """Endpoint, priority, payload, trace. WireDamaged if it is none."""
    match unpack_payload(message):
        # On the way of every call, and class patterns are slower than isinstance.
        case [endpoint, priority, payload, trace, *_] if (
            isinstance(endpoint, str)
            and isinstance(priority, int)
            and isinstance(trace, bytes)
            and 0 <= priority <= 255
        ):
            return endpoint, priority, payload, trace
    raise WireDamaged


def pack_payload(payload: Any) -> bytes:
    """Any message. ValueError, TypeError or OverflowError if it can't be put in bytes."""
    packed: bytes = msgpack.packb(payload, use_bin_type=True)
    return packed


def unpack_payload(message: Buffer) -> Any:
    """The value of any message. WireDamaged if the bytes are none."""
    try:
        return msgpack.unpackb(message, raw=False, strict_map_key=False)
    except (ValueError, TypeError, msgpack.UnpackException) as error:
        raise WireDamaged from error


def pack_error(code: str, message: str, status: int = 0) -> bytes:
    """An error, cut to fit one chunk."""
    return pack_payload([code[:64], message[:1000], status])


def unpack_error(payload: Buffer) -> PeerFailed:
    match unpack_payload(payload):
        case [str() as code, str() as message, int() as status, *_]:
            return PeerFailed(code, message, status)
    raise WireDamaged
