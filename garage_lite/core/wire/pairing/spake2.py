"""SPAKE2 (RFC 9382) on edwards25519: derives a strong shared key from a short shared code.

An attacker who does not know the code can test only one guess per run, even as a man in the middle.
A code of a few characters is therefore enough, provided that runs are counted and limited.

    A: pA = x·G + w·M        B: pB = y·G + w·N        w = Argon2id(code, both names) mod L
    K  = 8·x·(pB - w·N)  =  8·y·(pA - w·M)
    TT = A, B, pA, pB, K, w, each after its length (8 bytes, little-endian)
    Ke, Ka = halves of SHA-512(TT);  KcA, KcB = HKDF(Ka, "ConfirmationKeys");  cA = HMAC(KcA, TT)

Each side sends its confirmation and verifies the other side's before it uses Ke. libsodium's point
validation rejects small-order and non-canonical points. This module does no I/O, but it is
deliberately slow.
"""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from nacl import bindings
from nacl.exceptions import CryptoError
from nacl.pwhash import argon2id

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import MIB

CODE_HASH_BYTES: Final = 8 * MIB
CODE_PASSES: Final = 2
_COFACTOR: Final = (8).to_bytes(32, "little")
_SALT_DOMAIN: Final = b"garage-lite code"


class Spake2Role(Enum):
    """A side of the exchange. The value is the point that masks its message, M or N (RFC 9382,
    section 6)."""

    A = bytes.fromhex("d048032c6ea0b6d697ddc2e86bda85a33adac920f1bf18e1b0c6d166a5cecdaf")
    B = bytes.fromhex("d3bfb518f44f3430f29d0c92af503865a1ed3281dc69b35dd868ba85f886c4ab")

    @property
    def other(self) -> Spake2Role:
        return Spake2Role.B if self is Spake2Role.A else Spake2Role.A


class WrongCode(InvalidArgument):
    """The codes differ, or somebody is in between."""


@dataclass(frozen=True, slots=True)
class Spake2Result:
    """One side's result of the exchange. It must not be used until `check` has passed."""

    key: bytes = field(repr=False)
    """The 32-byte shared key."""
    confirmation: bytes
    """The confirmation to send to the other side."""
    expected: bytes = field(repr=False)

    def check(self, confirmation: bytes) -> None:
        """Verify the other side's confirmation. Raises WrongCode if it does not match."""
        if not hmac.compare_digest(confirmation, self.expected):
            raise WrongCode


class Spake2Exchange:
    """One side of one SPAKE2 run. It must never be reused, whatever the outcome."""

    def __init__(
        self,
        role: Spake2Role,
        code: str,
        names: tuple[bytes, bytes],
        random: Callable[[int], bytes],
    ) -> None:
        """Start a run. This takes about 20 ms and CODE_HASH_BYTES of memory.

        `names` holds the unique identities of sides A and B. `random(n)` returns n random bytes.
        """
        self._role = role
        self._names = names
        self._code = _scalar_of(code, names)
        self._secret = bindings.crypto_core_ed25519_scalar_reduce(random(64))
        self.message: bytes = bindings.crypto_core_ed25519_add(
            bindings.crypto_scalarmult_ed25519_base_noclamp(self._secret),
            bindings.crypto_scalarmult_ed25519_noclamp(self._code, role.value),
        )
        """The message to send to the other side."""

    def finish(self, peer_message: bytes) -> Spake2Result:
        """Derive the keys from the other side's message. Raises WrongCode if the message is
        invalid."""
        if peer_message == self.message:
            raise WrongCode  # our own message was reflected
        try:
            if not bindings.crypto_core_ed25519_is_valid_point(peer_message):
                raise WrongCode
            mask = bindings.crypto_scalarmult_ed25519_noclamp(self._code, self._role.other.value)
            bare = bindings.crypto_core_ed25519_sub(peer_message, mask)
            scalar = bindings.crypto_core_ed25519_scalar_mul(self._secret, _COFACTOR)
            shared = bindings.crypto_scalarmult_ed25519_noclamp(scalar, bare)
        except (CryptoError, TypeError, ValueError) as error:
            raise WrongCode from error
        messages = (
            (self.message, peer_message)
            if self._role is Spake2Role.A
            else (peer_message, self.message)
        )
        return self._derive_keys(_length_prefixed(*self._names, *messages, shared, self._code))

    def _derive_keys(self, transcript: bytes) -> Spake2Result:
        digest = hashlib.sha512(transcript).digest()
        extracted = hmac.digest(bytes(32), digest[32:], "sha256")
        first = hmac.digest(extracted, b"ConfirmationKeys\x01", "sha256")
        second = hmac.digest(extracted, first + b"ConfirmationKeys\x02", "sha256")
        confirmations = {
            Spake2Role.A: hmac.digest(first, transcript, "sha256"),
            Spake2Role.B: hmac.digest(second, transcript, "sha256"),
        }
        return Spake2Result(digest[:32], confirmations[self._role], confirmations[self._role.other])


def _scalar_of(code: str, names: tuple[bytes, bytes]) -> bytes:
    salt = hashlib.blake2b(
        _length_prefixed(*names), digest_size=argon2id.SALTBYTES, person=_SALT_DOMAIN
    ).digest()
    wide = argon2id.kdf(64, code.encode(), salt, CODE_PASSES, CODE_HASH_BYTES)
    return bytes(bindings.crypto_core_ed25519_scalar_reduce(wide))


def _length_prefixed(*parts: bytes) -> bytes:
    return b"".join(len(part).to_bytes(8, "little") + part for part in parts)
