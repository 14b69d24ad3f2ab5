"""Tracing spans, which record where a request spent its time and which step caused which.

If tracing is enabled, the listener starts a span for each request. Code that runs for the request
finds the span with `current()` and adds child spans. If tracing is disabled, the only cost is
reading an empty context variable. The tracer supplies ids and times and receives the finished
spans. This module must not know how spans are exported.

A caller's trace is continued from its `traceparent` header: https://www.w3.org/TR/trace-context/
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.ports import Clock, Entropy

TRACE_BYTES: Final = 16
SPAN_BYTES: Final = 8
_PARENT: Final = re.compile(r"00-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})", re.ASCII)
_SAMPLED: Final = 1


@dataclass(slots=True)
class Span:
    """A timed operation. Times are microseconds since 1970, from a clock that does not jump."""

    tracer: Tracer
    trace: bytes
    id: bytes
    parent: bytes | None
    name: str
    started_us: int
    ended_us: int = 0
    attributes: dict[str, str | int] = field(default_factory=dict)
    failed: bool = False
    served: bool = False
    """Whether this is a server span, as opposed to an outgoing request or an internal step."""

    def child(self, name: str, attributes: Mapping[str, str | int]) -> Span:
        return self.tracer.span(name, attributes, self.trace, self.id)

    def end(self) -> None:
        self.ended_us = self.tracer.now_us()
        self.tracer.emit(self)


_current: ContextVar[Span | None] = ContextVar("span", default=None)


def current() -> Span | None:
    """Return the span of the current request, or None if the request is not traced."""
    return _current.get()


def current_span_context() -> bytes:
    """Return the trace and span ids of `current()` to propagate in an RPC, or b"" if there is
    none."""
    span = _current.get()
    return b"" if span is None else span.trace + span.id


class Parent:
    """The trace context that a caller sent with its request."""

    __slots__ = ("sampled", "span", "trace")

    def __init__(self, trace: bytes, span: bytes, *, sampled: bool) -> None:
        self.trace, self.span, self.sampled = trace, span, sampled


def read_traceparent(header: str | None) -> Parent | None:
    """Parse a `traceparent` header. Return None if it is absent or invalid, to start a new
    trace."""
    found = _PARENT.fullmatch(header or "")
    if found is None:
        return None
    trace, span = bytes.fromhex(found[1]), bytes.fromhex(found[2])
    if not any(trace) or not any(span):
        return None
    return Parent(trace, span, sampled=bool(int(found[3], 16) & _SAMPLED))


class Tracer:
    """A span factory that passes finished spans to `emit`."""

    def __init__(self, clock: Clock, entropy: Entropy, emit: Callable[[Span], None]) -> None:
        self.emit = emit
        self._clock = clock
        self._entropy = entropy
        self._epoch_us = clock.now_us() - clock.monotonic_us()

    def now_us(self) -> int:
        return self._epoch_us + self._clock.monotonic_us()

    def span(
        self,
        name: str,
        attributes: Mapping[str, str | int],
        trace: bytes | None = None,
        parent: bytes | None = None,
    ) -> Span:
        trace = trace or self._entropy.token(TRACE_BYTES)
        own = self._entropy.token(SPAN_BYTES)
        return Span(self, trace, own, parent, name, self.now_us(), attributes=dict(attributes))

    def request(
        self, name: str, attributes: Mapping[str, str | int], traceparent: str | None
    ) -> Span | None:
        """Start the span of a request as a child of the caller's span, and make it current.

        Return None if the caller disabled sampling. The span remains current in this context after
        it ends, because data sent later still belongs to the request.
        """
        caller = read_traceparent(traceparent)
        if caller is not None and not caller.sampled:
            _current.set(None)
            return None
        span_context = (caller.trace, caller.span) if caller is not None else (None, None)
        return self._serving(self.span(name, attributes, *span_context))

    def rpc_request(
        self, name: str, attributes: Mapping[str, str | int], span_context: bytes
    ) -> Span:
        """Like `request`, for an RPC from a node whose `current_span_context()` was `span_context`.

        Raises ValueError if `span_context` is malformed.
        """
        if len(span_context) != TRACE_BYTES + SPAN_BYTES:
            raise ValueError("a place in a trace is a trace and a span")
        parent_ids = (span_context[:TRACE_BYTES], span_context[TRACE_BYTES:])
        return self._serving(self.span(name, attributes, *parent_ids))

    def _serving(self, span: Span) -> Span:
        span.served = True
        _current.set(span)
        return span


@contextmanager
def step(parent: Span, name: str, **attributes: str | int) -> Iterator[None]:
    """Run the block in a new current span below `parent`. The span fails if the block raises."""
    span = parent.child(name, attributes)
    before = _current.set(span)
    try:
        yield
    except BaseException:
        span.failed = True
        raise
    finally:
        _current.reset(before)
        span.end()
