"""Multiplexes RPCs on one connection: the chunk format, its state machine and flow control.

A frame's body is a sequence of complete chunks:

    chunk = id u32, kind u8, length u16 (big-endian), payload

A length of 65,535 means the rest of a wide frame, which can hold more than the field can express.

Both ends make calls on the same connection. The side that opened it uses the ids 1, 3, 5..., and
the other side uses 2, 4, 6..., so an id identifies the caller. A request is a message (PART*, then
LAST, or OPEN if a stream follows), and a stream is DATA* followed by END. A response has the same
form, or is an ERROR. Either side can end a call with CANCEL. Chunks for a finished call are late
rather than invalid, and are dropped.

A stream's sender may have up to WINDOW_BYTES in flight. The receiver replenishes the window with
CREDIT, a quarter at a time, because each grant costs a frame. NARROW in place of OPEN selects a
smaller window for both directions.

Messages are positional, and nodes of two versions communicate during an upgrade. Unknown trailing
fields are ignored in both requests and responses. A newer version may therefore only append fields
that an older one can safely ignore. Anything that must be understood needs a new endpoint, which
the older version rejects.

Every quantity is bounded: the size of a message, the calls that a peer may have open, and the total
bytes of buffered messages and of incoming stream windows (`ReceiveBudget`, shared by all
connections of a node). If a peer exceeds a limit that it cannot know, that call is refused. If it
violates a rule that it does know, the connection is closed.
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
from garage_lite.core.text.message import restored, shortened, template_json
from garage_lite.core.wire.frames import BODY_BYTES_MAX, WireDamaged

PROTOCOL: Final = b"garage-lite rpc 1"
"""The first frame that each side sends. Any other value means an incompatible version."""

CHUNK: Final = struct.Struct(">IBH")
CHUNK_BYTES_MAX: Final = BODY_BYTES_MAX - CHUNK.size
"""Maximum payload of a chunk, except for the last chunk of a wide frame. It fills a whole frame.
Smaller chunks would not reduce latency, because urgent data waits for the frame being sent anyway,
and every chunk costs CPU time at both ends."""
_REST_OF_FRAME: Final = 65_535
MESSAGE_BYTES_MAX: Final = 4 * MIB
"""Large enough for a listing of 10,000 buckets. Anything larger is sent as a stream."""
WINDOW_BYTES: Final = MIB + 128 * KIB
"""A block of the default size fits without a grant. On a 200 ms link, each grant that a sender
waits for costs as much time as sending a megabyte at 40 Mbps."""
NARROW_WINDOW_BYTES: Final = 256 * KIB
"""The window for streams that a node must accept many of. It allows 10 Mbps on a 200 ms link, or
one small block."""
CALLS_MAX: Final = 256
"""Maximum concurrent calls from one peer to this node. The caller queues any further calls."""


class ChunkKind(IntEnum):
    PART = 1
    LAST = 2
    OPEN = 3
    DATA = 4
    END = 5
    CREDIT = 6
    CANCEL = 7
    ERROR = 8
    NARROW = 9


WINDOWS: Final = {ChunkKind.OPEN: WINDOW_BYTES, ChunkKind.NARROW: NARROW_WINDOW_BYTES}
"""The window size for each kind of message that is followed by a stream."""
_MESSAGE: Final = (ChunkKind.PART, ChunkKind.LAST, *WINDOWS)
STREAM_KINDS: Final = (ChunkKind.DATA, ChunkKind.END)
_KINDS: Final = {kind.value: kind for kind in ChunkKind}


class ReceiveState(IntEnum):
    """The state of the incoming half of a call."""

    MESSAGE = 1
    STREAM = 2
    WAITING = 3
    """The incoming half is complete, but the call has not finished."""


_IN_MESSAGE, _WAITING = ReceiveState.MESSAGE, ReceiveState.WAITING
NEXT: Final = {
    (ReceiveState.MESSAGE, ChunkKind.PART): ReceiveState.MESSAGE,
    (ReceiveState.MESSAGE, ChunkKind.LAST): ReceiveState.WAITING,
    (ReceiveState.MESSAGE, ChunkKind.OPEN): ReceiveState.STREAM,
    (ReceiveState.MESSAGE, ChunkKind.NARROW): ReceiveState.STREAM,
    (ReceiveState.STREAM, ChunkKind.DATA): ReceiveState.STREAM,
    (ReceiveState.STREAM, ChunkKind.END): ReceiveState.WAITING,
}
"""The state table. CREDIT, CANCEL and ERROR are valid in any state. Anything else raises
WireDamaged."""


@dataclass(slots=True)
class MuxEvent:
    """The result of processing a chunk.

    `kind` is LAST, OPEN or NARROW (with the complete message in `payload`), DATA, END, CREDIT (with
    `amount`), CANCEL or ERROR. PART means that the call must be refused for lack of capacity.
    """

    call: int
    kind: ChunkKind
    payload: Buffer = b""
    amount: int = 0


BUSY: Final = "Busy"
"""The error code for a call that was refused for lack of capacity. No part of the call was
executed."""


class PeerFailed(NodeError):
    """The called side answered with an error: its `code` and HTTP-like `status` (0: none)."""

    def __init__(self, code: str, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.code = code
        self.status = status


def missing_operation(name: str) -> str:
    """Return the message for users when a node answers an operation with NoSuchEndpoint."""
    return (
        f"The node's version has no operation {name[:80]!r}. Unless it is still starting,"
        " update the node and restart it."
    )


class ReceiveBudget:
    """The bytes available for buffered messages and for stream windows, shared by a node's
    connections.

    The two limits are separate, so that peers sending blocks do not hold up other requests.
    """

    def __init__(self, messages: int, windows: int) -> None:
        self._messages = messages
        self._windows = windows

    def try_acquire(self, message: int, window: int) -> bool:
        if message > self._messages or window > self._windows:
            return False
        self._messages -= message
        self._windows -= window
        return True

    def release(self, message: int, window: int) -> None:
        self._messages += message
        self._windows += window


class _Incoming:
    __slots__ = ("dropped", "half", "parts", "reserved", "size", "window")

    def __init__(self, window: int = WINDOW_BYTES) -> None:
        self.half = _IN_MESSAGE
        self.parts: list[Buffer] = []
        self.size = 0
        self.reserved = 0
        """Bytes reserved from the budget for the stream's window."""
        self.window = window
        self.dropped = False
        """Whether the call was refused. The rest of its message is then read and discarded."""


class Demultiplexer:
    """The receiving side of a connection's calls. It turns frame bodies into events."""

    def __init__(self, opener: bool, budget: ReceiveBudget) -> None:
        self._own_parity = 1 if opener else 0
        self._budget = budget
        self._calls: dict[int, _Incoming] = {}
        self._peer_calls = 0

    def expect(self, call: int, window: int = WINDOW_BYTES) -> None:
        """Register an outgoing call, so that its response and a stream with the given window are
        accepted."""
        self._calls[call] = _Incoming(window)

    def close(self, call: int) -> None:
        """Finish a call and release its budget. Any further chunks for it are dropped."""
        incoming = self._calls.pop(call, None)
        if incoming is not None:
            self._budget.release(incoming.size, incoming.reserved)
            self._peer_calls -= not self.is_own(call)

    def close_all(self) -> None:
        for call in list(self._calls):
            self.close(call)

    def is_own(self, call: int) -> bool:
        return call % 2 == self._own_parity

    def grant(self, call: int, amount: int) -> None:
        """Extend the window after `amount` bytes of the stream were consumed. The caller sends the
        CREDIT."""
        if call in self._calls:
            self._calls[call].window += amount

    def feed(self, body: Buffer) -> list[MuxEvent]:
        """Process one frame body and return its events. Raises WireDamaged on a protocol
        violation."""
        events: list[MuxEvent] = []
        view = memoryview(body)
        at, end = 0, len(view)
        while at < end:
            if end - at < CHUNK.size:
                raise WireDamaged
            call, kind, length = CHUNK.unpack_from(view, at)
            at += CHUNK.size
            chunk_kind = _KINDS.get(kind)
            if length == _REST_OF_FRAME and end > BODY_BYTES_MAX:
                length = end - at
            elif length > CHUNK_BYTES_MAX or end - at < length:
                raise WireDamaged
            if call == 0 or chunk_kind is None:
                raise WireDamaged
            piece = view[at : at + length]
            # A buffered view keeps its whole frame alive, so small payloads are copied.
            payload = (
                piece if chunk_kind is ChunkKind.DATA and 2 * length >= end else piece.tobytes()
            )
            event = self._on_chunk(call, chunk_kind, payload)
            at += length
            if event is not None:
                events.append(event)
        return events

    def _on_chunk(self, call: int, kind: ChunkKind, payload: Buffer) -> MuxEvent | None:
        incoming = self._calls.get(call)
        if incoming is None:
            if self.is_own(call) or kind not in _MESSAGE:
                return None
            incoming = self._admit(call)
        if (
            kind is ChunkKind.LAST
            and incoming.half is _IN_MESSAGE
            and not (incoming.parts or incoming.dropped)
        ):
            # Most messages are one chunk without a stream, and need neither parts nor a window.
            size = len(payload)
            if self._peer_calls <= CALLS_MAX and self._budget.try_acquire(size, 0):
                incoming.half, incoming.size = _WAITING, size
                return MuxEvent(call, kind, payload)
        half = NEXT.get((incoming.half, kind))
        if half is None:
            return self._on_control(call, incoming, kind, payload)
        incoming.half = half
        if incoming.dropped:
            if half is not ReceiveState.MESSAGE:
                self.close(call)
            return None
        if kind is ChunkKind.DATA:
            incoming.window -= len(payload)
            if incoming.window < 0:
                raise WireDamaged
        if kind in STREAM_KINDS:
            return MuxEvent(call, kind, payload)
        return self._on_message(call, incoming, kind, payload)

    def _on_control(
        self, call: int, incoming: _Incoming, kind: ChunkKind, payload: Buffer
    ) -> MuxEvent | None:
        """Handle a chunk that is not in the state table. It must be CREDIT, CANCEL or ERROR."""
        if kind is ChunkKind.CREDIT and len(payload) == 4:
            return MuxEvent(call, kind, amount=int.from_bytes(payload, "big"))
        if kind is ChunkKind.CANCEL or kind is ChunkKind.ERROR:
            self.close(call)
            return None if incoming.dropped else MuxEvent(call, kind, payload)
        raise WireDamaged

    def _admit(self, call: int) -> _Incoming:
        if self._peer_calls >= 2 * CALLS_MAX:
            # the peer keeps opening calls although those over the limit were refused
            raise WireDamaged
        incoming = self._calls[call] = _Incoming()
        self._peer_calls += 1
        return incoming

    def _on_message(
        self, call: int, incoming: _Incoming, kind: ChunkKind, payload: Buffer
    ) -> MuxEvent | None:
        if incoming.size + len(payload) > MESSAGE_BYTES_MAX:
            raise WireDamaged
        is_response = self.is_own(call)
        window = 0 if is_response else WINDOWS.get(kind, 0)
        over_limit = not is_response and self._peer_calls > CALLS_MAX
        if over_limit or not self._budget.try_acquire(len(payload), window):
            return self._refuse(call, incoming, kind)
        incoming.size += len(payload)
        incoming.reserved = window
        incoming.window = window or incoming.window
        if kind is not ChunkKind.PART and not incoming.parts:
            return MuxEvent(call, kind, payload)
        incoming.parts.append(payload)
        if kind is ChunkKind.PART:
            return None
        message = b"".join(incoming.parts)
        incoming.parts.clear()
        return MuxEvent(call, kind, message)

    def _refuse(self, call: int, incoming: _Incoming, kind: ChunkKind) -> MuxEvent:
        self._budget.release(incoming.size, 0)
        incoming.size = 0
        incoming.parts.clear()
        incoming.dropped = True
        if kind is not ChunkKind.PART:
            self.close(call)
        return MuxEvent(call, ChunkKind.PART)


def chunk(call: int, kind: ChunkKind, payload: Buffer = b"") -> bytes:
    return chunk_header(call, kind, len(payload)) + payload


def chunk_header(call: int, kind: ChunkKind, size: int) -> bytes:
    """Return the header for a payload of `size` bytes. A payload over CHUNK_BYTES_MAX must end its
    frame."""
    return CHUNK.pack(call, kind, size if size <= CHUNK_BYTES_MAX else _REST_OF_FRAME)


def pack_request(endpoint: str, priority: int, payload: Any, trace: bytes = b"") -> bytes:
    """Encode a request. `trace` identifies the calling span (see core/tracing.py)."""
    return pack_payload([endpoint, priority, payload, trace])


def unpack_request(message: Buffer) -> tuple[str, int, Any, bytes]:
    """Decode a request into endpoint, priority, payload and trace. Raises WireDamaged if it is
    invalid."""
    match unpack_payload(message):
        # This is on the hot path, and class patterns are slower than isinstance.
        case [endpoint, priority, payload, trace, *_] if (
            isinstance(endpoint, str)
            and isinstance(priority, int)
            and isinstance(trace, bytes)
            and 0 <= priority <= 255
        ):
            return endpoint, priority, payload, trace
    raise WireDamaged


def pack_payload(payload: Any) -> bytes:
    """Encode a message. Raises ValueError, TypeError or OverflowError if it cannot be
    serialised."""
    packed: bytes = msgpack.packb(payload, use_bin_type=True)
    return packed


def unpack_payload(message: Buffer) -> Any:
    """Decode a message. Raises WireDamaged if it is invalid."""
    try:
        return msgpack.unpackb(message, raw=False, strict_map_key=False)
    except (ValueError, TypeError, msgpack.UnpackException) as error:
        raise WireDamaged from error


def pack_error(code: str, message: str, status: int = 0) -> bytes:
    """Encode an error, truncated to fit in one chunk. The message's template is left out if it
    is too large."""
    fields = [code[:64], message[:1000], status]
    packed = pack_payload([*fields, template_json(shortened(message, 1000))])
    return packed if len(packed) <= CHUNK_BYTES_MAX else pack_payload(fields)


def unpack_error(payload: Buffer) -> PeerFailed:
    match unpack_payload(payload):
        case [str() as code, str() as message, int() as status, *more]:
            return PeerFailed(code, restored(message, more and more[0]), status)
    raise WireDamaged
