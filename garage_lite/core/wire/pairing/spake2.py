"""SPAKE2 (RFC 9382) on edwards25519: two sides that know one short code get one strong key.

Who does not know the code learns from a run only whether one guess was right, so a code of a few
characters is enough as long as runs are counted. A man in the middle is such a guesser.

    A: pA = x·G + w·M        B: pB = y·G + w·N        w = Argon2id(code, both names) mod L
    K  = 8·x·(pB - w·N)  =  8·y·(pA - w·M)
    TT = A, B, pA, pB, K, w, each after its length (8 bytes, little-endian)
    Ke, Ka = halves of SHA-512(TT);  KcA, KcB = HKDF(Ka, "ConfirmationKeys");  cA = HMAC(KcA, TT)

Each side shows its confirmation and checks the other's before it uses Ke. libsodium's check of
points refuses those of small order and all that are not canonical. Pure, but slow by design.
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

POINT_BYTES: Final = 32
CONFIRMATION_BYTES: Final = 32
CODE_HASH_BYTES: Final = 8 * MIB
CODE_PASSES: Final = 2
_COFACTOR: Final = (8).to_bytes(32, "little")
_SALT_DOMAIN: Final = b"garage-lite code"


class Role(Enum):
    """With its own mask of the message, as RFC 9382 names them (section 6)."""

    A = bytes.fromhex("d048032c6ea0b6d697ddc2e86bda85a33adac920f1bf18e1b0c6d166a5cecdaf")
    B = bytes.fromhex("d3bfb518f44f3430f29d0c92af503865a1ed3281dc69b35dd868ba85f886c4ab")

    @property
    def other(self) -> Role:
        return Role.B if self is Role.A else Role.A


class WrongCode(InvalidArgument):
    """The codes differ, or somebody is in between."""


@dataclass(frozen=True, slots=True)
class Agreed:
    """What a side has after the exchange; worth nothing until `check` has passed."""

    key: bytes = field(repr=False)
    """32 bytes that only the other side has, too."""
    confirmation: bytes
    """To show the other side."""
    expected: bytes = field(repr=False)

    def check(self, confirmation: bytes) -> None:
        """Raises WrongCode unless this is what the other side must show."""
        if not hmac.compare_digest(confirmation, self.expected):
            raise WrongCode


class Exchange:
    """One side of one run. It must never be used again, whatever comes of it."""

    def __init__(
        self, role: Role, code: str, names: tuple[bytes, bytes], random: Callable[[int], bytes]
    ) -> None:
        """`names`: whatever tells side A and side B from all others; `random(n)`: n random bytes.
        Takes some 20 ms and CODE_HASH_BYTES of memory."""
        self._role = role
        self._names = names
        self._code = _scalar_of(code, names)
        self._secret = bindings.crypto_core_ed25519_scalar_reduce(random(64))
        self.message: bytes = bindings.crypto_core_ed25519_add(
            bindings.crypto_scalarmult_ed25519_base_noclamp(self._secret),
            bindings.crypto_scalarmult_ed25519_noclamp(self._code, role.value),
        )
        """To send to the other side."""

    def finish(self, theirs: bytes) -> Agreed:
        """Raises WrongCode on what no honest side sends."""
        if theirs == self.message:
            raise WrongCode  # our own, sent back
        try:
            if not bindings.crypto_core_ed25519_is_valid_point(theirs):
                raise WrongCode
            mask = bindings.crypto_scalarmult_ed25519_noclamp(self._code, self._role.other.value)
            bare = bindings.crypto_core_ed25519_sub(theirs, mask)
            scalar = bindings.crypto_core_ed25519_scalar_mul(self._secret, _COFACTOR)
            shared = bindings.crypto_scalarmult_ed25519_noclamp(scalar, bare)
        except (CryptoError, TypeError, ValueError) as error:
            raise WrongCode from error
        messages = (self.message, theirs) if self._role is Role.A else (theirs, self.message)
        return self._agreed(_lengthened(*self._names, *messages, shared, self._code))

    def _agreed(self, transcript: bytes) -> Agreed:
        digest = hashlib.sha512(transcript).digest()
        extracted = hmac.digest(bytes(32), digest[32:], "sha256")
        first = hmac.digest(extracted, b"ConfirmationKeys\x01", "sha256")
        second = hmac.digest(extracted, first + b"ConfirmationKeys\x02", "sha256")
        shown = {
            Role.A: hmac.digest(first, transcript, "sha256"),
            Role.B: hmac.digest(second, transcript, "sha256"),
        }
        return Agreed(digest[:32], shown[self._role], shown[self._role.other])


def _scalar_of(code: str, names: tuple[bytes, bytes]) -> bytes:
    salt = hashlib.blake2b(
        _lengthened(*names), digest_size=argon2id.SALTBYTES, person=_SALT_DOMAIN
    ).digest()
    wide = argon2id.kdf(64, code.encode(), salt, CODE_PASSES, CODE_HASH_BYTES)
    return bytes(bindings.crypto_core_ed25519_scalar_reduce(wide))


def _lengthened(*parts: bytes) -> bytes:
    return b"".join(len(part).to_bytes(8, "little") + part for part in parts)
