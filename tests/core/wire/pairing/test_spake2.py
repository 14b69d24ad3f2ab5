"""Tests that SPAKE2 derives a shared key from the right code, and allows one guess per run."""

from __future__ import annotations

import hashlib
import hmac

import pytest
from nacl import bindings

from garage_lite.core.wire.pairing.spake2 import Spake2Exchange, Spake2Result, Spake2Role, WrongCode
from garage_lite.system import SystemEntropy

CODE = "7KQ29MXV"
NAMES = (b"admin", b"box")
RANDOM = SystemEntropy().token


def sides(code_a: str = CODE, code_b: str = CODE) -> tuple[Spake2Exchange, Spake2Exchange]:
    return Spake2Exchange(Spake2Role.A, code_a, NAMES, RANDOM), Spake2Exchange(
        Spake2Role.B, code_b, NAMES, RANDOM
    )


def agreed(a: Spake2Exchange, b: Spake2Exchange) -> tuple[Spake2Result, Spake2Result]:
    return a.finish(b.message), b.finish(a.message)


def test_the_same_code_gives_the_same_key() -> None:
    for_a, for_b = agreed(*sides())
    for_a.check(for_b.confirmation)
    for_b.check(for_a.confirmation)
    assert for_a.key == for_b.key and len(for_a.key) == 32
    assert for_a.confirmation != for_b.confirmation
    again, _ = agreed(*sides())
    assert again.key != for_a.key
    assert for_a.key.hex() not in repr(for_a) and repr(for_a.key) not in repr(for_a)


def test_a_wrong_code_or_another_name_is_found_out_by_both() -> None:
    a, b = sides(code_b="7KQ29MXW")
    other = Spake2Exchange(Spake2Role.B, CODE, (b"admin", b"another box"), RANDOM)
    for counterpart in (b, other):
        for_a, for_b = agreed(a, counterpart)
        assert for_a.key != for_b.key
        with pytest.raises(WrongCode):
            for_a.check(for_b.confirmation)
        with pytest.raises(WrongCode):
            for_b.check(for_a.confirmation)


def test_what_is_sent_back_proves_nothing() -> None:
    a, b = sides()
    with pytest.raises(WrongCode):
        a.finish(a.message)
    for_a, _ = agreed(a, b)
    with pytest.raises(WrongCode):
        for_a.check(for_a.confirmation)
    # This also holds if the attacker plays role A against an A, because each role has its own mask.
    twin = Spake2Exchange(Spake2Role.A, CODE, NAMES, RANDOM)
    one, other = a.finish(twin.message), twin.finish(a.message)
    with pytest.raises(WrongCode):
        one.check(other.confirmation)


SMALL_ORDER = [
    "0100000000000000000000000000000000000000000000000000000000000000",
    "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    "0000000000000000000000000000000000000000000000000000000000000000",
    "0000000000000000000000000000000000000000000000000000000000000080",
    "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05",
    "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
]
"""Points of order 1, 2, 4 and 8."""
NOT_CANONICAL = "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f"


def test_points_that_give_the_key_away_are_refused() -> None:
    a, b = sides()
    # An honest message with a point of order 8 added: a valid curve point outside the subgroup.
    mixed = bindings.crypto_core_ed25519_add(b.message, bytes.fromhex(SMALL_ORDER[4]))
    for theirs in (
        *map(bytes.fromhex, [*SMALL_ORDER, NOT_CANONICAL]), mixed, b"", b"x" * 31, b"\xff" * 32,
        Spake2Role.B.value[::-1],
    ):  # fmt: skip
        with pytest.raises(WrongCode):
            a.finish(theirs)


def test_a_message_that_cancels_the_code_is_refused() -> None:
    """pB = w·N unmasks to the identity, so an attacker who knows w could force a known key."""
    a, _ = sides()
    masked = bindings.crypto_scalarmult_ed25519_noclamp(a._code, Spake2Role.B.value)
    with pytest.raises(WrongCode):
        a.finish(masked)


def test_a_man_in_the_middle_is_told_from_both_ends() -> None:
    """The attacker runs the protocol separately with each side, using a guessed code."""
    a, b = sides()
    to_a = Spake2Exchange(Spake2Role.B, "00000000", NAMES, RANDOM)
    to_b = Spake2Exchange(Spake2Role.A, "00000000", NAMES, RANDOM)
    with pytest.raises(WrongCode):
        a.finish(to_a.message).check(to_a.finish(a.message).confirmation)
    with pytest.raises(WrongCode):
        b.finish(to_b.message).check(to_b.finish(b.message).confirmation)
    # Forwarding the other side's confirmation does not help either.
    with pytest.raises(WrongCode):
        b.finish(to_b.message).check(a.finish(to_a.message).confirmation)


def test_the_masks_are_those_of_the_rfc() -> None:
    """RFC 9382, appendix A: hash "edwards25519 point generation seed (M)" until it is a point."""
    for role, letter in ((Spake2Role.A, "M"), (Spake2Role.B, "N")):
        seed = f"edwards25519 point generation seed ({letter})".encode()
        assert role.value == _generated(seed)


def _generated(seed: bytes) -> bytes:
    digest = seed
    for _ in range(1000):
        digest = hashlib.sha256(digest).digest()
        candidate = digest
        try:
            if bindings.crypto_core_ed25519_is_valid_point(candidate):
                return candidate
        except ValueError:
            continue
    raise AssertionError("no point was found")


def test_confirmations_are_those_of_the_rfc() -> None:
    """Reimplements sections 3.3 and 4 of RFC 9382, with HKDF as specified in RFC 5869."""
    a, b = sides()
    for_a, for_b = agreed(a, b)
    eight = (8).to_bytes(32, "little")
    bare = bindings.crypto_core_ed25519_sub(
        b.message, bindings.crypto_scalarmult_ed25519_noclamp(a._code, Spake2Role.B.value)
    )
    key = bindings.crypto_scalarmult_ed25519_noclamp(
        eight, bindings.crypto_scalarmult_ed25519_noclamp(a._secret, bare)
    )
    parts = (*NAMES, a.message, b.message, key, a._code)
    transcript = b"".join(len(part).to_bytes(8, "little") + part for part in parts)
    halves = hashlib.sha512(transcript).digest()
    assert for_a.key == for_b.key == halves[:32]
    prk = hmac.new(bytes(32), halves[32:], "sha256").digest()
    t1 = hmac.new(prk, b"ConfirmationKeys" + b"\x01", "sha256").digest()
    t2 = hmac.new(prk, t1 + b"ConfirmationKeys" + b"\x02", "sha256").digest()
    assert for_a.confirmation == hmac.new(t1, transcript, "sha256").digest()
    assert for_b.confirmation == hmac.new(t2, transcript, "sha256").digest()
