"""Fuzz targets for what other nodes and the local network send."""

from __future__ import annotations

import msgpack

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.wire import address, cipher, frames, hello, mux, peer_book
from garage_lite.core.wire.discovery import dns, mdns
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.mux import ChunkKind
from garage_lite.core.wire.pairing import invitation
from tests.fuzz.target import Target, pieces

KEY, NONCE = bytes(32), bytes(24)

# --- encrypted frames: size of a read, stream

BODIES = [b"narrow", b"wide" * 8, b"last"]


def check_frames(data):
    receiver, opened = frames.FrameReceiver(KEY, NONCE), []
    try:
        for piece in pieces(data[1:], data[0] + 1) if data else ():
            opened += receiver.feed(piece)
    except WireDamaged:
        return False
    finally:
        assert opened == BODIES[: len(opened)], "forged"
    return opened == BODIES


def _streams():
    for wide in (None, *cipher.ciphers()):
        sender = frames.FrameSender(KEY, NONCE)
        stream = sender.seal(BODIES[0])
        if wide:
            sender.widen(wide)
        yield b"\x10" + b"".join([stream, *map(sender.seal, BODIES[1:]), sender.goodbye()])


# --- the decrypted body of a frame

HELLO = hello.Hello(bytes(16), 1, (address.TcpAddress("::1", 3901),), 3901, {"name": "a"}, 2)
MESSAGE_BUDGET = 512


def check_chunks(data):
    budget = mux.ReceiveBudget(MESSAGE_BUDGET, 2 * mux.WINDOW_BYTES)
    calls = mux.Demultiplexer(False, budget)
    calls.expect(2)
    try:
        for event in calls.feed(data):
            if event.kind is ChunkKind.ERROR:
                mux.unpack_error(event.payload)
            elif event.kind in (ChunkKind.LAST, *mux.WINDOWS):
                _check_message(event.payload, calls.is_own(event.call))
    except WireDamaged:
        return False
    finally:
        calls.close_all()
        assert budget.try_acquire(MESSAGE_BUDGET, 2 * mux.WINDOW_BYTES), "budget was leaked"
        assert not (budget.try_acquire(1, 0) or budget.try_acquire(0, 1)), "budget was gained"
    return True


def _check_message(message, is_response):
    if is_response:
        found = hello.read_hello_response(mux.unpack_payload(message))
    else:
        found = hello.read_hello(mux.unpack_request(message)[2])
    assert hello.read_hello(found.to_wire()).addresses == found.addresses


def _frame_bodies():
    request = mux.pack_request("hello", 1, HELLO.to_wire())
    yield mux.chunk(1, ChunkKind.LAST, request) + mux.chunk(1, ChunkKind.CANCEL)
    yield mux.chunk(2, ChunkKind.LAST, mux.pack_payload([HELLO.to_wire(), None]))
    yield mux.chunk(2, ChunkKind.ERROR, mux.pack_error("Busy", "later", 503))
    yield b"".join(mux.chunk(call, ChunkKind.LAST, request) for call in range(1, 16, 2))
    stream = [(ChunkKind.PART, request[:9]), (ChunkKind.OPEN, request[9:]), (ChunkKind.DATA, b"x")]
    stream += [(ChunkKind.CREDIT, bytes(4)), (ChunkKind.END, b"")]
    yield b"".join(mux.chunk(3, kind, payload) for kind, payload in stream)


# --- multicast DNS: a datagram

OFFER = mdns.ServiceInfo("attic", 3903, {"id": "1"}, ("192.0.2.7", "2001:db8::7"))


def _announcer(until_ms):
    announcer = mdns.Announcer("box", OFFER, 0)
    return announcer, [sent for now in range(0, until_ms, 500) for sent in announcer.tick(now)]


def check_dns(data):
    try:
        message = dns.decode(data)
    except dns.BadMessage:
        return False
    neighbours = mdns.Neighbours()
    neighbours.received(message, 0)
    neighbours.now(1)
    for now_ms in (500, 3000):  # While it probes for its name, and once it has it.
        announcer, _ = _announcer(now_ms)
        announcer.is_conflict(message)
        for legacy in (False, True):
            for response in announcer.received(message, now_ms, legacy=legacy):
                dns.encode(response.message)
    return True


def _datagrams():
    _, sent = _announcer(3000)
    yield from dict.fromkeys(map(dns.encode, [mdns.Neighbours.question(), *sent]))
    yield b"\0\0\0\0\0\2\0\0\0\0\0\0\3box\5local\0\0\1\0\1\xc0\x0c\0\xff\x80\1"  # with a pointer


# --- invitations: the text, or a body that gets a valid checksum

INVITATION = [1, bytes(32), bytes(16), ["box.example:3901", "[fe80::1]:1"], 1 << 31, "home", "a"]


def _join_string(body):
    return invitation.PREFIX + invitation._to_base32(body + invitation._checksum(body))


def check_join_string(data):
    text = data.decode("utf-8", "surrogateescape") if data[:1] == b"G" else _join_string(data)
    try:
        found = invitation.decode(text)
    except InvalidArgument as error:
        error.message.encode()
        return False
    assert invitation.decode(invitation.encode(found)) == found
    return True


TARGETS = {
    "rpc-frames": Target(check_frames, [frames, cipher], [*_streams()]),
    "rpc-chunks": Target(check_chunks, [mux, hello, peer_book, address], [*_frame_bodies()]),
    "dns": Target(check_dns, [dns, mdns], [*_datagrams()]),
    "join-strings": Target(
        check_join_string,
        [invitation, peer_book, address],
        [msgpack.packb(INVITATION), _join_string(msgpack.packb(INVITATION[:5])).encode()],
    ),
}
