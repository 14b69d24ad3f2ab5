"""Tests call multiplexing from send queue to demultiplexer, and every protocol violation."""

from __future__ import annotations

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.errors import STORAGE_LIMIT_REACHED
from garage_lite.core.text.message import coded, template_json, with_code
from garage_lite.core.wire.frames import BODY_BYTES_MAX, WIDE_BODY_BYTES_MAX, WireDamaged
from garage_lite.core.wire.mux import (
    CALLS_MAX,
    CHUNK,
    CHUNK_BYTES_MAX,
    MESSAGE_BYTES_MAX,
    WINDOW_BYTES,
    WINDOWS,
    ChunkKind,
    Demultiplexer,
    MuxEvent,
    PeerFailed,
    ReceiveBudget,
    chunk,
    pack_error,
    pack_payload,
    pack_request,
    unpack_error,
    unpack_payload,
    unpack_request,
)
from garage_lite.core.wire.send_queue import BACKGROUND, BULK, NORMAL, TURN_BYTES, URGENT, SendQueue


def acceptor(limit: int = 64 << 20) -> Demultiplexer:
    """Return the demultiplexer of the accepting side, on which odd ids are the peer's calls."""
    return Demultiplexer(False, ReceiveBudget(limit, limit))


def carry(outbox: SendQueue, inbox: Demultiplexer, most: int = BODY_BYTES_MAX) -> list[MuxEvent]:
    events = []
    while body := outbox.next_body(most):
        assert len(body) <= most
        events += inbox.feed(body)
    return events


@pytest.mark.tier("medium")
@given(
    st.dictionaries(
        st.integers(0, 20).map(lambda n: 2 * n + 1),
        st.tuples(st.sampled_from([URGENT, NORMAL, BACKGROUND]), st.integers(0, 150_000)),
        min_size=1,
        max_size=12,
    ),
    st.sampled_from([BODY_BYTES_MAX, WIDE_BODY_BYTES_MAX]),
)
def test_messages_arrive_whole(sent: dict[int, tuple[int, int]], most: int) -> None:
    outbox, inbox = SendQueue(), acceptor()
    for call, (priority, size) in sent.items():
        outbox.message(call, priority, bytes([call]) * size)
    events = carry(outbox, inbox, most)
    assert {e.call: e.payload for e in events} == {
        call: bytes([call]) * size for call, (_, size) in sent.items()
    }
    assert {e.kind for e in events} == {ChunkKind.LAST}
    assert outbox.queued_bytes == outbox.queued_control_bytes == 0
    assert not any(outbox.has_unsent(call) for call in sent)


def test_small_and_urgent_messages_overtake_big_ones() -> None:
    outbox, inbox = SendQueue(), acceptor()
    outbox.message(1, BACKGROUND, bytes(200_000))
    outbox.message(3, NORMAL, bytes(200_000))
    assert inbox.feed(outbox.next_body()) == []
    outbox.message(5, NORMAL, b"small")
    outbox.message(7, URGENT, b"ping")
    events = inbox.feed(outbox.next_body())
    assert [e.call for e in events] == [7, 5]
    assert [e.call for e in carry(outbox, inbox)] == [3, 1]


@pytest.mark.parametrize("kind", [ChunkKind.OPEN, ChunkKind.NARROW])
def test_a_stream_stays_within_its_window(kind: ChunkKind) -> None:
    outbox, inbox = SendQueue(), acceptor()
    window = WINDOWS[kind]
    outbox.message(1, NORMAL, b"head", window)
    assert outbox.credit(1) == window
    outbox.data(1, bytes(window))
    with pytest.raises(ValueError):
        outbox.data(1, b"x")
    events = carry(outbox, inbox)
    assert (events[0].kind, events[0].payload) == (kind, b"head")
    assert sum(len(e.payload) for e in events[1:]) == window
    outbox.add_credit(1, 10)
    inbox.grant(1, 10)
    outbox.data(1, bytes(10))
    outbox.end(1)
    assert [e.kind for e in carry(outbox, inbox)] == [ChunkKind.DATA, ChunkKind.END]
    assert not outbox.has_unsent(1)


@pytest.mark.parametrize("kind", [ChunkKind.OPEN, ChunkKind.NARROW])
def test_a_stream_beyond_its_window_costs_the_connection(kind: ChunkKind) -> None:
    inbox, window = acceptor(), WINDOWS[kind]
    inbox.feed(chunk(1, kind))
    for _ in range(window // CHUNK_BYTES_MAX):
        inbox.feed(chunk(1, ChunkKind.DATA, bytes(CHUNK_BYTES_MAX)))
    inbox.feed(chunk(1, ChunkKind.DATA, bytes(window % CHUNK_BYTES_MAX)))
    with pytest.raises(WireDamaged):
        inbox.feed(chunk(1, ChunkKind.DATA, b"x"))


def test_long_messages_of_a_level_share_a_frame_and_blocks_do_not() -> None:
    for priority, heard in ((NORMAL, {1, 3, 5}), (BULK, {1})):
        outbox = SendQueue()
        for call in (1, 3, 5):
            outbox.message(call, priority, bytes(100_000))
        body = outbox.next_body()
        calls = set()
        while body:
            call, _, length = CHUNK.unpack_from(body)
            calls.add(call)
            body = body[CHUNK.size + length :]
        assert calls == heard


def test_a_long_piece_fills_the_frame_that_a_short_one_began() -> None:
    outbox, inbox = SendQueue(), acceptor()
    outbox.message(1, URGENT, b"ping")
    outbox.message(3, BULK, bytes(100_000))
    outbox.message(5, BULK, bytes(100_000))
    first = outbox.next_body()
    assert len(first) == BODY_BYTES_MAX
    assert [event.call for event in inbox.feed(first)] == [1]
    assert [event.call for event in carry(outbox, inbox)] == [3, 5]
    assert outbox.queued_bytes == 0


@pytest.mark.parametrize("size", [CHUNK_BYTES_MAX - 1, CHUNK_BYTES_MAX, CHUNK_BYTES_MAX + 1])
def test_a_wide_frame_ends_with_a_chunk_too_long_to_tell_its_length(size: int) -> None:
    outbox, inbox = SendQueue(), acceptor()
    for call in (1, 3):
        outbox.message(call, BULK, bytes(size))
    first = outbox.next_body(WIDE_BODY_BYTES_MAX)
    calls = [event.call for event in inbox.feed(first)]
    assert calls == ([1, 3] if size <= CHUNK_BYTES_MAX else [1])
    assert {event.call for event in carry(outbox, inbox)} == {1, 3} - set(calls)


def test_a_block_takes_four_wide_frames() -> None:
    outbox, inbox = SendQueue(), acceptor()
    outbox.message(1, BULK, b"", WINDOW_BYTES)
    outbox.data(1, bytes(1 << 20))
    outbox.end(1)
    frames = 0
    while body := outbox.next_body(WIDE_BODY_BYTES_MAX):
        inbox.feed(body)
        frames += 1
    assert frames == 5, "and what is left"


@pytest.mark.parametrize("size", [8_000, CHUNK_BYTES_MAX + 1, 200_000])
def test_a_short_stream_shares_one_frame_with_its_request_and_its_end(size: int) -> None:
    outbox, content = SendQueue(), (bytes(range(251)) * 800)[:size]
    outbox.message(1, BULK, b"request", WINDOW_BYTES)
    outbox.data(1, content)
    outbox.end(1)
    request, *data, end = acceptor().feed(outbox.next_body(WIDE_BODY_BYTES_MAX))
    assert (request.payload, end.kind, outbox.is_empty) == (b"request", ChunkKind.END, True)
    assert b"".join(event.payload for event in data) == content


def test_what_waits_of_a_stream_keeps_no_frame_that_is_mostly_something_else() -> None:
    inbox = acceptor()
    inbox.feed(chunk(1, ChunkKind.OPEN))
    (whole,) = inbox.feed(chunk(1, ChunkKind.DATA, bytes(1000)))
    assert isinstance(whole.payload, memoryview)
    splinter, *_ = inbox.feed(
        chunk(1, ChunkKind.DATA, b"x") + chunk(3, ChunkKind.LAST, bytes(1000))
    )
    assert isinstance(splinter.payload, bytes)


def test_cancelling() -> None:
    outbox, inbox = SendQueue(), acceptor()
    outbox.message(1, NORMAL, b"never sent")
    outbox.cancel(1)
    assert outbox.next_body() == b""
    outbox.message(3, NORMAL, bytes(300_000))
    inbox.feed(outbox.next_body())
    outbox.cancel(3)
    assert carry(outbox, inbox) == [MuxEvent(3, ChunkKind.CANCEL)]
    assert outbox.queued_bytes == 0


def test_short_messages_keep_their_turn_among_long_ones_and_beside_cancelled_ones() -> None:
    outbox, inbox = SendQueue(), acceptor()
    for call, size in ((1, 0), (3, TURN_BYTES + 1), (5, TURN_BYTES), (7, 0), (9, 10), (11, 10)):
        outbox.message(call, NORMAL, bytes(size))
        assert outbox.has_unsent(call)
    outbox.cancel(7)
    outbox.cancel(9)
    assert outbox.queued_bytes == 2 * TURN_BYTES + 11
    assert [event.call for event in carry(outbox, inbox)] == [1, 5, 11, 3]
    assert outbox.is_empty
    assert outbox.queued_bytes == 0
    outbox.cancel(11)
    assert carry(outbox, inbox) == [MuxEvent(11, ChunkKind.CANCEL)]


def test_an_error_replaces_the_answer() -> None:
    outbox, caller = SendQueue(), Demultiplexer(True, ReceiveBudget(1 << 20, 0))
    caller.expect(1)
    outbox.message(1, NORMAL, bytes(300_000))
    caller.feed(outbox.next_body())
    outbox.error(1, pack_error("Code", "why", 418))
    (event,) = carry(outbox, caller)
    error = unpack_error(event.payload)
    assert (error.code, error.message, error.status) == ("Code", "why", 418)


def test_late_chunks_are_dropped() -> None:
    caller = Demultiplexer(True, ReceiveBudget(1 << 20, 0))
    caller.expect(1)
    caller.close(1)
    late = (
        ChunkKind.PART,
        ChunkKind.LAST,
        ChunkKind.OPEN,
        ChunkKind.DATA,
        ChunkKind.END,
        ChunkKind.CREDIT,
        ChunkKind.ERROR,
    )
    assert caller.feed(b"".join(chunk(1, kind, b"late") for kind in late)) == []
    peer_gone = (ChunkKind.DATA, ChunkKind.END, ChunkKind.CANCEL, ChunkKind.ERROR)
    assert caller.feed(b"".join(chunk(2, kind) for kind in peer_gone)) == []


@pytest.mark.parametrize(
    "body",
    [
        b"\x00",
        chunk(1, ChunkKind.PART)[:-1],
        chunk(0, ChunkKind.PART),
        chunk(1, ChunkKind.LAST, b"abc")[:-1],
        bytes.fromhex("00000001000000"),
        bytes.fromhex("000000010a0000"),
        chunk(1, ChunkKind.PART) + chunk(1, ChunkKind.DATA),
        chunk(1, ChunkKind.LAST) + chunk(1, ChunkKind.LAST),
        chunk(1, ChunkKind.OPEN) + chunk(1, ChunkKind.PART),
        chunk(1, ChunkKind.OPEN) + chunk(1, ChunkKind.END) + chunk(1, ChunkKind.DATA),
        chunk(1, ChunkKind.PART) + chunk(1, ChunkKind.CREDIT, b"123"),
    ],
)
def test_broken_rules_cost_the_connection(body: bytes) -> None:
    with pytest.raises(WireDamaged):
        acceptor().feed(body)


def test_a_chunk_and_a_message_have_their_bounds() -> None:
    with pytest.raises(WireDamaged):
        length = CHUNK_BYTES_MAX + 1
        acceptor().feed(CHUNK.pack(1, ChunkKind.PART, length) + bytes(length))
    with pytest.raises(WireDamaged):
        acceptor().feed(CHUNK.pack(1, ChunkKind.PART, 65_535) + bytes(1000))
    inbox = acceptor()
    part = chunk(1, ChunkKind.PART, bytes(CHUNK_BYTES_MAX))
    for _ in range(MESSAGE_BYTES_MAX // CHUNK_BYTES_MAX):
        inbox.feed(part)
    with pytest.raises(WireDamaged):
        inbox.feed(part)
    with pytest.raises(ValueError):
        SendQueue().message(1, NORMAL, bytes(MESSAGE_BYTES_MAX + 1))


def test_too_many_calls_are_refused_one_by_one_then_all() -> None:
    inbox = acceptor()
    calls = [2 * n + 1 for n in range(3 * CALLS_MAX)]
    for call in calls[:CALLS_MAX]:
        assert inbox.feed(chunk(call, ChunkKind.LAST))[0].kind is ChunkKind.LAST
    for call in calls[CALLS_MAX : 2 * CALLS_MAX]:
        assert inbox.feed(chunk(call, ChunkKind.PART)) == [MuxEvent(call, ChunkKind.PART)]
    with pytest.raises(WireDamaged):
        inbox.feed(chunk(calls[-1], ChunkKind.LAST))
    inbox.close(1)
    assert inbox.feed(chunk(calls[CALLS_MAX], ChunkKind.LAST)) == []
    assert inbox.feed(chunk(calls[-2], ChunkKind.LAST))[0].kind in (ChunkKind.LAST, ChunkKind.PART)


@pytest.mark.parametrize("kind", [ChunkKind.CANCEL, ChunkKind.ERROR])
def test_the_end_of_a_refused_call_means_nothing(kind: ChunkKind) -> None:
    inbox = acceptor(limit=3)
    assert inbox.feed(chunk(1, ChunkKind.PART, b"long")) == [MuxEvent(1, ChunkKind.PART)]
    assert inbox.feed(chunk(1, kind)) == []
    assert inbox.feed(chunk(1, ChunkKind.LAST, b"new")) == [MuxEvent(1, ChunkKind.LAST, b"new")]


def test_the_budget_is_shared_and_given_back() -> None:
    budget = ReceiveBudget(3 * CHUNK_BYTES_MAX, 2 * WINDOW_BYTES)
    one, two = Demultiplexer(False, budget), Demultiplexer(False, budget)
    part = bytes(CHUNK_BYTES_MAX)
    one.feed(chunk(1, ChunkKind.PART, part) + chunk(1, ChunkKind.PART, part))
    two.feed(chunk(1, ChunkKind.PART, part))
    assert two.feed(chunk(1, ChunkKind.PART, part)) == [MuxEvent(1, ChunkKind.PART)]
    assert two.feed(chunk(1, ChunkKind.LAST, b"rest")) == []  # the rest of the rejected message
    assert one.feed(chunk(1, ChunkKind.LAST)) == [MuxEvent(1, ChunkKind.LAST, part + part)]
    assert two.feed(chunk(3, ChunkKind.LAST, part)) == [MuxEvent(3, ChunkKind.LAST, part)]
    opened = [one.feed(chunk(call, ChunkKind.OPEN)) for call in (3, 5, 7)]
    assert [events[0].kind for events in opened] == [ChunkKind.OPEN, ChunkKind.OPEN, ChunkKind.PART]
    one.close_all()
    two.close_all()
    assert not budget.try_acquire(3 * CHUNK_BYTES_MAX + 1, 0)
    assert not budget.try_acquire(0, 2 * WINDOW_BYTES + 1)
    assert budget.try_acquire(3 * CHUNK_BYTES_MAX, 2 * WINDOW_BYTES)


@given(st.lists(st.binary(max_size=60), max_size=8))
def test_garbage_is_refused_or_means_nothing(garbage: list[bytes]) -> None:
    inbox = acceptor()
    try:
        for body in garbage:
            inbox.feed(body)
    except WireDamaged:
        pass


@given(
    st.lists(
        st.tuples(st.integers(1, 4), st.sampled_from(list(ChunkKind)), st.binary(max_size=5)),
        max_size=30,
    )
)
def test_any_run_of_chunks_keeps_the_books(chunks: list[tuple[int, ChunkKind, bytes]]) -> None:
    budget = ReceiveBudget(1000, 2 * WINDOW_BYTES)
    inbox = Demultiplexer(False, budget)
    inbox.expect(2)
    try:
        for call, kind, payload in chunks:
            inbox.feed(chunk(call, kind, payload))
    except WireDamaged:
        pass
    inbox.close_all()
    assert budget.try_acquire(1000, 2 * WINDOW_BYTES)
    assert inbox._peer_calls == 0


def test_requests_and_answers_in_bytes() -> None:
    value = {"a": [1, 2.5, None, True, "é", b"\xff"], "n": -(2**63)}
    for trace in (b"", b"of a span"):
        request = ("table/get", NORMAL, value, trace)
        assert unpack_request(pack_request(*request)) == request
    assert unpack_payload(pack_payload(value)) == value
    assert len(pack_error("C", "x" * 100_000)) < CHUNK_BYTES_MAX


@pytest.mark.parametrize(
    "members",
    [
        [b"ping", NORMAL, None, b""],
        ["ping", 1.5, None, b""],
        ["ping", -1, None, b""],
        ["ping", 256, None, b""],
        ["ping", NORMAL, None, "a span"],
        ["ping", NORMAL, None],
    ],
)
def test_a_request_with_one_wrong_member_is_none(members: list[object]) -> None:
    with pytest.raises(WireDamaged):
        unpack_request(pack_payload(members))


@given(st.binary(max_size=60))
def test_garbage_is_no_request_and_no_error(garbage: bytes) -> None:
    with contextlib.suppress(WireDamaged):
        endpoint, priority, _, _ = unpack_request(garbage)
        assert 0 <= priority <= 255 and endpoint == str(endpoint)
    with contextlib.suppress(WireDamaged):
        assert isinstance(unpack_error(garbage), PeerFailed)
    with contextlib.suppress(WireDamaged):
        unpack_payload(garbage)


def test_deep_nesting_is_refused() -> None:
    with pytest.raises(WireDamaged):
        unpack_payload(b"\x91" * 100_000)


def test_a_reworded_error_keeps_its_code_between_nodes() -> None:
    sent = coded("job.failed", t"Any words: {with_code('More', STORAGE_LIMIT_REACHED)}", "why")
    assert template_json(unpack_error(pack_error("DiskFull", sent)).message) == template_json(sent)


def test_a_code_that_does_not_fit_is_left_out() -> None:
    sent = with_code("Any words", "large", **{f"value{n}": "x" * 1000 for n in range(100)})
    assert len(packed := pack_error("Error", sent)) <= CHUNK_BYTES_MAX
    assert unpack_error(packed).message == "Any words"
