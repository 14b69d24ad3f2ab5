"""Tests that encrypted frames decode the same under any split, and that corruption is detected."""

from __future__ import annotations

import hashlib

import pytest
from hypothesis import given
from hypothesis import strategies as st
from nacl.bindings import crypto_aead_aes256gcm_encrypt, crypto_secretbox

from garage_lite.core.wire.cipher import AES, SALSA, LinkCipher, ciphers
from garage_lite.core.wire.frames import (
    BODY_BYTES_MAX,
    HEADER_BYTES,
    RECEIVE_BYTES_MAX,
    RECEIVE_BYTES_MIN,
    WIDE_BODY_BYTES_MAX,
    WIDE_RECEIVE_BYTES_MAX,
    FrameReceiver,
    FrameSender,
    WireDamaged,
)

KEY, NONCE = b"k" * 32, b"\xff" * 24  # the first increment wraps the nonce


WAYS = [None, *ciphers()]
"""None for narrow frames, and each cipher available on this machine for wide frames."""


def pair(cipher: LinkCipher | None = None) -> tuple[FrameSender, FrameReceiver]:
    sender = FrameSender(KEY, NONCE)
    if cipher is not None:
        sender.widen(cipher)
    return sender, FrameReceiver(KEY, NONCE)


ways = st.sampled_from(WAYS)
bodies = st.lists(st.binary(min_size=1, max_size=300), min_size=1, max_size=5)


@given(ways, bodies, st.lists(st.integers(1, 90), min_size=1, max_size=20))
def test_any_cut_of_the_stream(way: LinkCipher | None, sent: list[bytes], cuts: list[int]) -> None:
    sender, receiver = pair(way)
    stream = b"".join(sender.seal(body) for body in sent) + sender.goodbye()
    received: list[bytearray] = []
    turn = 0
    while stream:
        size = cuts[turn % len(cuts)]
        received += receiver.feed(stream[:size])
        stream = stream[size:]
        turn += 1
    assert received == sent
    assert receiver.ended


def test_byte_by_byte_and_whole() -> None:
    sender, receiver = pair()
    stream = sender.seal(b"one") + sender.seal(b"x" * BODY_BYTES_MAX)
    assert FrameReceiver(KEY, NONCE).feed(stream) == [b"one", b"x" * BODY_BYTES_MAX]
    received: list[bytearray] = []
    for byte in stream[: HEADER_BYTES * 2 + 20]:
        received += receiver.feed(bytes([byte]))
    assert received == [b"one"]
    assert not receiver.ended


@given(ways, bodies, st.data())
def test_any_changed_byte_is_noticed(
    way: LinkCipher | None, sent: list[bytes], data: st.DataObject
) -> None:
    sender, receiver = pair(way)
    stream = bytearray(b"".join(sender.seal(body) for body in sent) + sender.goodbye())
    stream[data.draw(st.integers(0, len(stream) - 1))] ^= data.draw(st.integers(1, 255))
    try:
        received = receiver.feed(stream)
    except WireDamaged:
        return
    # An increased frame length is detected only once that many bytes have arrived.
    assert way is not None and not receiver.ended
    assert received == sent[: len(received)]
    with pytest.raises(WireDamaged):
        receiver.feed(bytes(WIDE_BODY_BYTES_MAX + 100))


@pytest.mark.parametrize("way", WAYS)
def test_replayed_dropped_and_reordered_frames_are_noticed(way: LinkCipher | None) -> None:
    sender, _ = pair(way)
    begun = sender.seal(b"begun")
    first, second = sender.seal(b"first"), sender.seal(b"second")
    assert FrameReceiver(KEY, NONCE).feed(begun + first + second) == [b"begun", b"first", b"second"]
    for wrong in (first + first, second, second + first):
        with pytest.raises(WireDamaged):
            FrameReceiver(KEY, NONCE).feed(begun + wrong)


@pytest.mark.parametrize("way", WAYS)
def test_data_after_the_goodbye_is_refused(way: LinkCipher | None) -> None:
    sender, receiver = pair(way)
    receiver.feed(sender.seal(b"begun"))
    with pytest.raises(WireDamaged):
        receiver.feed(sender.goodbye() + b"x")


def test_a_receiver_holds_one_frame_at_most() -> None:
    sender, receiver = pair()
    frame = sender.seal(b"x" * BODY_BYTES_MAX)
    for at in range(0, len(frame) - 1, 1000):
        receiver.feed(frame[at : min(at + 1000, len(frame) - 1)])
    assert receiver.buffered_bytes == len(frame) - HEADER_BYTES - 1
    assert len(receiver.room()) <= RECEIVE_BYTES_MAX


@pytest.mark.parametrize("way", ciphers())
def test_frames_become_wide_in_mid_stream(way: LinkCipher) -> None:
    sender, receiver = pair()
    assert receiver.feed(sender.seal(b"before")) == [b"before"]
    with pytest.raises(ValueError):
        sender.seal(bytes(WIDE_BODY_BYTES_MAX))
    sender.widen(way)
    sent = [b"x" * WIDE_BODY_BYTES_MAX, b"small", b"y" * WIDE_BODY_BYTES_MAX]
    assert receiver.feed(b"".join(sender.seal(body) for body in sent)) == sent
    assert len(receiver.room()) <= WIDE_RECEIVE_BYTES_MAX
    receiver.feed(sender.goodbye())
    assert receiver.ended


def test_a_cipher_that_is_not_to_be_had_ends_the_link() -> None:
    sender, receiver = pair()
    sender.widen(SALSA._replace(name="rot13"))
    with pytest.raises(WireDamaged):
        receiver.feed(sender.seal(b"x"))


def test_a_wide_frame_has_a_bound() -> None:
    sender, receiver = pair(SALSA)
    receiver.feed(sender.seal(b"begun"))
    sender.body_bytes_max += 1
    with pytest.raises(WireDamaged):
        receiver.feed(sender.seal(bytes(WIDE_BODY_BYTES_MAX + 1)))


def test_small_frames_need_a_small_buffer() -> None:
    sender, receiver = pair()
    for _ in range(100):
        assert receiver.feed(sender.seal(b"x" * 1000)) == [b"x" * 1000]
    assert len(receiver.room()) == RECEIVE_BYTES_MIN


def test_the_frames_are_those_of_the_plain_library() -> None:
    """The wire format must not depend on how it is computed."""
    nonce = bytes(24)
    box = crypto_secretbox(b"plain", (1).to_bytes(24, "big"), KEY)
    header = crypto_secretbox(b"\x00\x05" + box[:16], nonce, KEY)
    sender = FrameSender(KEY, nonce)
    assert sender.seal(b"plain") == header + box[16:]
    if AES in ciphers():
        sender.widen(AES)
        sign = crypto_secretbox(b"\x00\x00aes256gcm" + bytes(7), (2).to_bytes(24, "big"), KEY)
        key = hashlib.sha256(KEY + b"aes256gcm").digest()
        box = crypto_aead_aes256gcm_encrypt(b"plain", None, (3).to_bytes(12, "big"), key)
        assert sender.seal(b"plain") == sign + b"\x00\x00\x00\x15" + box


@pytest.mark.parametrize("size", [0, BODY_BYTES_MAX + 1])
def test_a_body_has_its_bounds(size: int) -> None:
    with pytest.raises(ValueError):
        pair()[0].seal(bytes(size))


@given(st.binary(min_size=HEADER_BYTES, max_size=200))
def test_garbage_is_refused(garbage: bytes) -> None:
    with pytest.raises(WireDamaged):
        pair()[1].feed(garbage)
