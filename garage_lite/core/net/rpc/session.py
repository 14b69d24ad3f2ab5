"""RPC between nodes: a request is an endpoint name and a value, and the response a value or an
error.

A `Session` runs on one link and both makes and serves calls. All messages that become ready in one
iteration of the event loop are sent in one frame, because a call into the cipher and the kernel
costs more than a small message. Values are msgpack types: None, numbers, text, bytes, lists and
maps.

A request or a response may be followed by a stream, whose chunks arrive in order. Flow control
keeps the sender at most one window ahead of the reader. Every wait is bounded: calls have a
timeout, and fail when their link closes.

The module also holds the state and deadlines of the calls in flight on a link. These are
independent of what is called and of how it is transported.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from garage_lite.core.errors import CallerError, GarageLiteError, NodeError, Unavailable
from garage_lite.core.ids import NodeId
from garage_lite.core.limits import MEMORY_MESSAGES_IN, MEMORY_WINDOWS_IN, MIB
from garage_lite.core.net.rpc.identity import NodeKey, key_from_seed
from garage_lite.core.net.rpc.listener import Listener, OtherNetworks
from garage_lite.core.net.rpc.rate_limit import STREAMED_BYTES_MAX, UplinkLimiter
from garage_lite.core.net.rpc.transport import Link, Unreachable, connect
from garage_lite.core.ports import Buffer, Entropy
from garage_lite.core.text.message import said, templates_in
from garage_lite.core.tracing import current_span_context
from garage_lite.core.wire.address import Address, Peer
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.handshake import SEED_BYTES
from garage_lite.core.wire.mux import (
    BUSY,
    CALLS_MAX,
    WINDOW_BYTES,
    WINDOWS,
    ChunkKind,
    Demultiplexer,
    MuxEvent,
    PeerFailed,
    ReceiveBudget,
    pack_error,
    pack_payload,
    pack_request,
    unpack_error,
    unpack_payload,
    unpack_request,
)
from garage_lite.core.wire.send_queue import NORMAL, SendQueue

log = logging.getLogger(__name__)

_TINY_BYTES: Final = 256


def extend_deadline(deadline: asyncio.Timeout, seconds: float) -> None:
    """Extend a stream's stall deadline after it has made progress.

    The new deadline is between three quarters of `seconds` and `seconds` from now. The slack avoids
    resetting the timer for every chunk, which would cost more than handling the chunk.
    """
    until = asyncio.get_running_loop().time() + seconds
    when = deadline.when()
    if when is None or not until - seconds / 4 < when <= until:
        deadline.reschedule(until)


class IncomingStream:
    """The receiving end of a stream. Consumed bytes are granted back to the sender as credit."""

    def __init__(self, grant: Callable[[int], None], window: int) -> None:
        self._grant = grant
        self._window = window
        self._step = window // 4
        self._pieces: deque[Buffer] = deque()
        self._taken = 0
        """Bytes consumed but not yet granted back."""
        self._done = False
        self._error: Exception | None = None
        self._wake = asyncio.Event()
        self.ended_at: float | None = None
        """The event loop's time when the end arrived, which may be long before it is read."""

    def expect_size(self, size: int) -> None:
        """Note that the stream's announced total size is `size` bytes.

        If the window is larger than that, no credit is granted, because each grant would wake the
        sender needlessly.
        """
        if size < self._window:
            self._step = self._window

    def widen(self, more: int) -> None:
        """Let the sender be `more` bytes further ahead. The caller accounts for that memory."""
        self._grant(more)

    def put(self, piece: Buffer) -> None:
        # The window counts bytes, so tiny pieces would take far more memory than it allows.
        if len(piece) < _TINY_BYTES and self._pieces and len(self._pieces[-1]) < _TINY_BYTES:
            piece = b"".join((self._pieces.pop(), piece))
        self._pieces.append(piece)
        self._wake.set()

    def end(self, error: Exception | None = None) -> None:
        if not self._done:
            self._done, self._error = True, error
            self.ended_at = asyncio.get_running_loop().time()
            self._wake.set()

    def __aiter__(self) -> AsyncIterator[Buffer]:
        return self

    async def __anext__(self) -> Buffer:
        while not self._pieces:
            if self._done:
                if self._error is not None:
                    raise self._error
                raise StopAsyncIteration
            self._wake.clear()
            await self._wake.wait()
        piece = self._pieces.popleft()
        self._taken += len(piece)
        if self._taken >= self._step and not self._done:
            self._grant(self._taken)
            self._taken = 0
        return piece


class DeadlineExceeded(Exception):
    """The exception set on a call's response future when its deadline passes."""


class CallState:
    """State of one call, made either by this side (`answer`) or by the peer (`task`)."""

    __slots__ = ("answer", "credit", "deadline", "sending", "stream", "task", "window")

    def __init__(
        self, window: int, response: asyncio.Future[Any] | None = None, deadline: float = 0.0
    ) -> None:
        self.window = window
        """Flow-control window of the call's streams in both directions."""
        self.answer = response
        self.deadline = deadline
        """Time at which the call times out, on the event loop's clock."""
        self.task: asyncio.Task[None] | None = None
        self.stream: IncomingStream | None = None
        self.sending: asyncio.Task[None] | None = None
        self.credit: asyncio.Event | None = None
        """Event that is set when an outgoing stream may have more credit."""


class DeadlineTimer:
    """A single timer for all calls, set to the earliest deadline or before it.

    Most calls finish long before their deadline, and a timer per call would cost as much as sending
    the call.
    """

    def __init__(self, calls: Collection[CallState]) -> None:
        """Create a timer for `calls`, a live view of the calls in flight."""
        self._calls = calls
        self._timer: asyncio.TimerHandle | None = None

    def arm(self, deadline: float) -> None:
        """Make the timer fire no later than the deadline of a new call."""
        if self._timer is not None:
            if self._timer.when() <= deadline:
                return
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_at(deadline, self._expire)

    def cancel(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _expire(self) -> None:
        """Fail the calls whose deadline has passed, if any, and rearm the timer for the next
        deadline."""
        self._timer = None
        now = asyncio.get_running_loop().time()
        waiting = []
        for call in self._calls:
            if call.answer is None or call.answer.done():
                continue
            if call.deadline <= now:
                call.answer.set_exception(DeadlineExceeded())
            else:
                waiting.append(call.deadline)
        if waiting:
            self.arm(min(waiting))


JSON_API: Final = "json-api"
"""The endpoint that serves Admin API operations."""
CALL_SECONDS: Final = 30.0
SEND_BYTES_MAX: Final = STREAMED_BYTES_MAX + MIB // 2
"""Limit on bytes queued for sending on one link. Above it, new messages wait; streams wait
earlier."""
CONTROL_BYTES_MAX: Final = 64 * 1024
"""Limit on queued error and credit messages. A peer that provokes more without reading them is
disconnected."""


class CallTimedOut(Unavailable):
    """The node did not answer in time."""


class LinkLost(Unavailable):
    """The connection to the node was lost before it answered."""


@dataclass(slots=True)
class RpcReply:
    """An RPC response, optionally followed by a stream of bytes."""

    payload: Any
    stream: AsyncIterator[Buffer] | None = None


@dataclass(slots=True)
class RpcRequest:
    """An incoming RPC, as passed to a handler."""

    peer: NodeId
    payload: Any
    stream: AsyncIterator[Buffer] | None = None
    trace: bytes = b""
    """The caller's trace context; empty if the call is not traced."""


Handler = Callable[[RpcRequest], Awaitable[Any]]
"""An endpoint handler, which returns the response value or an RpcReply. A GarageLiteError, or any
error with a `code`, is forwarded to the caller. Any other exception is a bug and is reported as an
internal error."""


class Session:
    """An RPC session that makes and serves calls on one link."""

    def __init__(
        self, link: Link, opener: bool, handlers: Mapping[str, Handler], budget: ReceiveBudget
    ) -> None:
        self._link = link
        self._handlers = handlers
        self._inbox = Demultiplexer(opener, budget)
        self._outbox = SendQueue()
        self._calls: dict[int, CallState] = {}
        self._own_calls = 0
        self._next_id = 1 if opener else 2
        self._flushing = False
        self._room = asyncio.Event()
        self._room.set()
        self._stream_lock = asyncio.Lock()
        self._deadlines = DeadlineTimer(self._calls.values())
        self._loop = asyncio.get_running_loop()
        self.uplink = UplinkLimiter()
        """Rate limiter; unlimited until it is replaced by the node's shared one."""

    @property
    def is_idle(self) -> bool:
        """Whether no call is in flight in either direction."""
        return not self._calls

    # --- outgoing calls

    async def call(
        self,
        endpoint: str,
        payload: Any,
        *,
        timeout: float = CALL_SECONDS,  # noqa: ASYNC109 - the deadline also cancels at the peer
        priority: int = NORMAL,
        stream: AsyncIterator[Buffer] | None = None,
        window: int = WINDOW_BYTES,
    ) -> RpcReply:
        """Call an endpoint and return the response.

        Cancelling the call also cancels the peer's handler. A response stream must be read to its
        end. `window` is one of WINDOWS and applies to the streams in both directions.

        Raises PeerFailed (with the peer's error code), CallTimedOut, LinkLost, or ValueError if the
        request is too large for one message.
        """
        message = pack_request(endpoint, priority, payload, current_span_context())
        deadline = self._loop.time() + timeout
        if self._is_saturated():
            try:
                async with asyncio.timeout_at(deadline):
                    while self._is_saturated():
                        await self._wait_for_change()
            except TimeoutError as error:
                raise CallTimedOut(said(t"no room for {endpoint} within {timeout:g} s")) from error
        response: asyncio.Future[RpcReply] = self._loop.create_future()
        call_id = self._open_call(CallState(window, response, deadline))
        try:
            self._outbox.message(call_id, priority, message, 0 if stream is None else window)
            if stream is not None:
                sending = asyncio.create_task(self._send_stream(call_id, stream))
                self._calls[call_id].sending = sending
                # Flush after the task's first step, so that ready data shares the request's frame.
                self._loop.call_soon(self._flush_soon)
            else:
                self._flush_soon()
            reply = await response
        except DeadlineExceeded as error:
            self._end(call_id, cancel=True)
            raise CallTimedOut(said(t"no answer to {endpoint} within {timeout:g} s")) from error
        except BaseException as error:
            self._end(call_id, cancel=isinstance(error, asyncio.CancelledError))
            raise
        finally:
            del response  # with its error, it would keep this frame and `stream` in a cycle
        if reply.stream is None:
            self._end(call_id)
        return reply

    def _is_saturated(self) -> bool:
        return self._own_calls >= CALLS_MAX or self._outbox.queued_bytes >= SEND_BYTES_MAX

    def _open_call(self, call: CallState) -> int:
        if self._link.closed.done():
            raise LinkLost
        call_id, self._next_id = self._next_id, (self._next_id + 2) & 0xFFFF_FFFF
        self._next_id = self._next_id or 2  # 0 is not a valid id; odd ids never wrap to it
        self._own_calls += 1
        self._calls[call_id] = call
        self._inbox.expect(call_id, call.window)
        self._deadlines.arm(call.deadline)
        return call_id

    # --- sending

    def _flush_soon(self) -> None:
        if not self._flushing:
            self._flushing = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._flushing = False
        if self.uplink.rate():
            self.uplink.flush(self._outbox, self._link, self._room.set)
            return
        link, outbox = self._link, self._outbox
        while (
            link.writable
            and not outbox.is_empty
            and (body := outbox.next_body(link.body_bytes_max))
        ):
            link.send(body)
        if self._outbox.queued_bytes < SEND_BYTES_MAX:
            self._room.set()

    async def _wait_for_room(self, most: int) -> None:
        while self._outbox.queued_bytes >= most and not self._link.closed.done():
            await self._wait_for_change()

    async def _wait_for_change(self) -> None:
        """Wait until data has been sent or a call has ended. Raises LinkLost."""
        if self._link.closed.done():
            raise LinkLost
        self._room.clear()
        await self._room.wait()

    async def _send_stream(self, call_id: int, stream: AsyncIterator[Buffer]) -> None:
        """Queue a stream's chunks as the peer grants credit. A failure is reported to the peer."""
        call = self._calls[call_id]
        more = call.credit = asyncio.Event()
        try:
            async for piece in stream:
                rest = memoryview(piece)
                while rest:
                    while not (credit := self._outbox.credit(call_id)):
                        more.clear()
                        await more.wait()
                    most = self.uplink.room(self._link)
                    async with self._stream_lock:
                        await self._wait_for_room(most)
                    credit = min(credit, most)
                    self._outbox.data(call_id, rest[:credit])
                    rest = rest[credit:]
                    self._flush_soon()
            self._outbox.end(call_id)
            self._flush_soon()
        except asyncio.CancelledError:
            raise
        except Exception as error:
            log.warning("a stream to a peer was interrupted: %s", error)
            if call.answer is not None and not call.answer.done():
                call.answer.set_exception(error)
            else:
                self._outbox.error(call_id, _encode_error(error))
                self._flush_soon()

    # --- receiving (LinkUser)

    def on_body(self, body: Buffer) -> None:
        for event in self._inbox.feed(body):
            if self._inbox.is_own(event.call):
                self._on_response(event)
            else:
                self._on_request(event)
        if self._outbox.queued_control_bytes > CONTROL_BYTES_MAX:
            raise WireDamaged("the peer is not reading its responses")

    def on_writable(self) -> None:
        self._flush()

    def on_closed(self, error: Exception | None) -> None:
        self._room.set()
        for call_id, call in list(self._calls.items()):
            # Each call gets its own error, whose traceback will keep the caller's frames and their
            # data alive.
            text = "the connection to the node was lost"
            lost = LinkLost(said(t"{text:message}: {error:message}") if error else text)
            if call.answer is not None and not call.answer.done():
                call.answer.set_exception(lost)
            self._end(call_id, error=lost)
        self._inbox.close_all()
        self._deadlines.cancel()

    def _on_response(self, event: MuxEvent) -> None:
        call = self._calls.get(event.call)
        if call is None or call.answer is None:
            return
        if event.kind is ChunkKind.LAST or event.kind in WINDOWS:
            if event.kind is not ChunkKind.LAST:
                call.stream = self._stream(event.call, call.window)
            if not call.answer.done():
                call.answer.set_result(RpcReply(unpack_payload(event.payload), call.stream))
        elif event.kind is ChunkKind.ERROR:
            self._fail(event.call, call, unpack_error(event.payload))
        elif event.kind is ChunkKind.CANCEL:
            self._fail(event.call, call, LinkLost("the node cancelled the call"))
        elif event.kind is ChunkKind.PART:
            self._fail(
                event.call, call, Unavailable("too many responses are queued in this process")
            )
        else:
            self._on_stream(event, call)

    def _fail(self, call_id: int, call: CallState, error: NodeError) -> None:
        if call.answer is not None and not call.answer.done():
            call.answer.set_exception(error)
        else:
            self._end(call_id, error=error)

    def _on_request(self, event: MuxEvent) -> None:
        call = self._calls.get(event.call)
        if event.kind is ChunkKind.LAST or event.kind in WINDOWS:
            window = WINDOWS.get(event.kind, WINDOW_BYTES)
            call = self._calls[event.call] = CallState(window)
            if event.kind is not ChunkKind.LAST:
                call.stream = self._stream(event.call, window)
            call.task = self._loop.create_task(self._handle(event.call, call, event.payload))
        elif event.kind is ChunkKind.PART:
            self._outbox.error(event.call, pack_error(BUSY, "this node is overloaded", 503))
            self._flush_soon()
        elif call is not None and event.kind in (ChunkKind.CANCEL, ChunkKind.ERROR):
            self._end(event.call, error=LinkLost("the caller cancelled the call"))
        elif call is not None:
            self._on_stream(event, call)

    def _on_stream(self, event: MuxEvent, call: CallState) -> None:
        if event.kind is ChunkKind.CREDIT:
            self._outbox.add_credit(event.call, event.amount)
            if call.credit is not None:
                call.credit.set()
        elif call.stream is not None and event.kind is ChunkKind.DATA:
            call.stream.put(event.payload)
        elif call.stream is not None:
            call.stream.end()
            if call.answer is not None:
                self._end(event.call)

    def _stream(self, call_id: int, window: int) -> IncomingStream:
        def grant(amount: int) -> None:
            if call_id in self._calls:
                self._inbox.grant(call_id, amount)
                self._outbox.grant(call_id, amount)
                self._flush_soon()

        return IncomingStream(grant, window)

    # --- incoming calls

    async def _handle(self, call_id: int, call: CallState, message: Buffer) -> None:
        """Run the handler. The call occupies its slot until the send queue has space for the
        response."""
        try:
            endpoint, priority, payload, trace = unpack_request(message)
            handler = self._handlers.get(endpoint)
            if handler is None:
                raise PeerFailed("NoSuchEndpoint", f"this node does not know {endpoint[:80]}", 404)
            result = await handler(RpcRequest(self._link.peer, payload, call.stream, trace))
            stream = result.stream if isinstance(result, RpcReply) else None
            packed = pack_payload(result.payload if isinstance(result, RpcReply) else result)
            if self._outbox.queued_bytes >= SEND_BYTES_MAX:
                await self._wait_for_room(SEND_BYTES_MAX)
            self._outbox.message(call_id, priority, packed, 0 if stream is None else call.window)
            self._flush_soon()
            if stream is not None:
                await self._send_stream(call_id, stream)
        except Exception as error:
            self._outbox.error(call_id, _encode_error(error))
            self._flush_soon()
        finally:
            if self._calls.pop(call_id, None) is not None:
                self._inbox.close(call_id)

    def _end(self, call_id: int, *, cancel: bool = False, error: Exception | None = None) -> None:
        """End a call on this side, and notify the peer if it cannot otherwise know."""
        call = self._calls.pop(call_id, None)
        if call is None:
            return
        self._inbox.close(call_id)
        is_own = self._inbox.is_own(call_id)
        if is_own:
            self._own_calls -= 1
            self._room.set()
        if call.task is not None:
            call.task.cancel()
        if call.sending is not None:
            call.sending.cancel()
        call.task = call.sending = None  # a cancelled task refers to its frames, and they to `call`
        if call.stream is not None:
            call.stream.end(error)
        if is_own and (cancel or self._outbox.has_unsent(call_id)):
            self._outbox.cancel(call_id)
            self._flush_soon()
        else:
            self._outbox.forget(call_id)


def _encode_error(error: Exception) -> bytes:
    """Encode an exception for the peer. The details of an unexpected one are only logged."""
    code = getattr(error, "code", None)  # The errors of the web layers have one too.
    if isinstance(code, str):
        message = error.message if isinstance(error, GarageLiteError) else str(error)
        status = getattr(error, "status", 400 if isinstance(error, CallerError) else 503)
        return pack_error(code, message, status)
    log.error("a call failed", exc_info=error)
    return pack_error(
        "InternalError", "an internal error occurred; see the node's log for details", 500
    )


def operations_handler(
    operations: Mapping[str, Callable[[Any], Awaitable[Any]]],
) -> Handler:
    """Return a handler that dispatches [name, parameters] to the named Admin API operation.

    A third element may ask for the templates of the result's messages.
    """

    async def handle(request: RpcRequest) -> Any:
        match request.payload:
            case [str() as name, parameters, {"codes": True}] if name in operations:
                result = await operations[name](parameters)
                return {"result": result, "codes": templates_in(result)}
            case [str() as name, parameters, *_] if name in operations:
                return await operations[name](parameters)
            case [str() as name, _, *_]:
                raise PeerFailed("NoSuchEndpoint", f"there is no operation {name[:80]!r}", 404)
        raise PeerFailed("InvalidRequest", "expected a name and its parameters", 400)

    return handle


class RpcServer:
    """A server for RPCs on one address. Register the handlers before calling `start`."""

    def __init__(
        self,
        key: NodeKey,
        network_key: bytes,
        entropy: Entropy,
        *,
        handlers_for: Callable[[Link], Mapping[str, Handler]] | None = None,
        others: Callable[[], Sequence[bytes]] = tuple,
        on_refused: Callable[[Link], None] | None = None,
    ) -> None:
        """Create a server.

        `handlers_for` returns the handlers that a link may call, if they differ between links. See
        `Listener` for `others` and `on_refused`.
        """
        self._handlers: dict[str, Handler] = {}
        self._handlers_for = handlers_for
        self.budget = ReceiveBudget(MEMORY_MESSAGES_IN, MEMORY_WINDOWS_IN)
        """Receive memory budget, shared by all sessions of this node."""
        self._listener = Listener(
            key, network_key, entropy, self._session, others=others, on_refused=on_refused
        )

    def _session(self, link: Link) -> Session:
        handlers = self._handlers if self._handlers_for is None else self._handlers_for(link)
        return Session(link, False, handlers, self.budget)

    def serve(self, endpoint: str, handler: Handler) -> None:
        self._handlers[endpoint] = handler

    def serve_other_networks(self, networks: OtherNetworks) -> None:
        self._listener.other_networks = networks

    async def start(self, address: Address) -> Address:
        """Start listening, and return the address with its actual port. Raises StartupError."""
        return await self._listener.listen(address)

    def accept(self) -> Link:
        """Create the link for an incoming connection that does not use a socket."""
        return self._listener.accept()

    async def stop(self) -> None:
        """Stop accepting, close the open connections and cancel the running handlers."""
        await self._listener.close()

    @property
    def refused(self) -> int:
        """Number of connections that failed the handshake since startup."""
        return self._listener.refused


class RpcClient:
    """A client for RPCs to one node. Use it as `async with RpcClient(...) as client`."""

    def __init__(
        self, peer: Peer, network_key: bytes, entropy: Entropy, key: NodeKey | None = None
    ) -> None:
        """Create a client. Without `key` it uses a fresh, anonymous key pair, which holders of the
        network key may do."""
        self._peer = peer
        self._network_key = network_key
        self._entropy = entropy
        self._key = key or key_from_seed(entropy.token(SEED_BYTES))
        self._session: Session | None = None
        self._link: Link | None = None

    async def connect(self) -> None:
        """Connect to the node. Raises Unreachable."""
        made: list[Session] = []

        def user(link: Link) -> Session:
            made.append(Session(link, True, {}, ReceiveBudget(MEMORY_MESSAGES_IN, 0)))
            return made[0]

        self._link = await connect(self._peer, self._key, self._network_key, self._entropy, user)
        self._session = made[0]

    async def call(
        self,
        endpoint: str,
        payload: Any,
        timeout: float = CALL_SECONDS,  # noqa: ASYNC109
    ) -> Any:
        """Call an endpoint and return the response value. Raises the same errors as
        `Session.call`."""
        return (await self.session.call(endpoint, payload, timeout=timeout)).payload

    @property
    def session(self) -> Session:
        """The session, for calls with streams. Raises Unreachable before `connect`."""
        if self._session is None:
            raise Unreachable(said(t"not connected to {self._peer.address}"))
        return self._session

    async def close(self) -> None:
        if self._link is not None:
            self._link.close()
            await self._link.closed

    async def __aenter__(self) -> RpcClient:
        await self.connect()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
