"""The pairing protocol, which adds a new appliance to a cluster using the code that it shows. No
I/O.

    administrator's node (A)                      new appliance (B)
    identity request                         ->
                                             <-   B's id
    A's id, SPAKE2 message                   ->
                                             <-   SPAKE2 message
    confirmation                             ->   ends the attempt if it is wrong
                                             <-   confirmation
    sealed: {join: invitation, zone}        ->   joins the cluster
                                             <-   sealed: result

The code is short, so the appliance limits the rate of guesses. It allows one attempt at a time, and
attempts start at least SPACING_MS apart. Every attempt counts as a wrong guess until it is
confirmed.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

import msgpack
from nacl.exceptions import CryptoError
from nacl.secret import SecretBox

from garage_lite.core.errors import InvalidArgument, TooBusy
from garage_lite.core.wire.pairing.spake2 import Spake2Exchange, Spake2Result, WrongCode

ID_BYTES: Final = 16
SPACING_MS: Final = 2_000
ATTEMPT_TIMEOUT_MS: Final = 60_000
SEALED_BYTES_MAX: Final = 16 * 1024


class NoRun(InvalidArgument):
    """This attempt has ended: begin again."""


@dataclass(slots=True)
class PairingAttempt:
    """The appliance's state for one pairing attempt."""

    begun_ms: int
    agreed: Spake2Result
    confirmed: bool = False


class PairingResponder:
    """The new appliance's side of the protocol."""

    def __init__(self, random: Callable[[int], bytes]) -> None:
        self.id = random(ID_BYTES)
        """A random id that changes each time the appliance starts."""
        self._attempt: PairingAttempt | None = None
        self._begun_ms = -SPACING_MS

    def check_rate_limit(self, now_ms: int) -> None:
        """Raise TooBusy if the last attempt started too recently. Otherwise start a new waiting
        period."""
        if now_ms - self._begun_ms < SPACING_MS:
            raise TooBusy("Another pairing attempt is in progress. Wait two seconds.")
        self._begun_ms = now_ms

    def begin(self, exchange: Spake2Exchange, peer_message: bytes, now_ms: int) -> bytes:
        """Start an attempt, ending any previous one, and return the appliance's message. Raises
        WrongCode."""
        self._attempt = None
        self._attempt = PairingAttempt(now_ms, exchange.finish(peer_message))
        return exchange.message

    def confirm(self, confirmation: bytes, now_ms: int) -> bytes:
        """Verify A's confirmation and return the appliance's own. A wrong confirmation ends the
        attempt.

        Raises NoRun or WrongCode.
        """
        attempt, self._attempt = self._attempt, None
        if attempt is None or attempt.confirmed or now_ms - attempt.begun_ms > ATTEMPT_TIMEOUT_MS:
            raise NoRun
        attempt.agreed.check(confirmation)
        attempt.confirmed = True
        self._attempt = attempt
        return attempt.agreed.confirmation

    def open_request(self, sealed: bytes, now_ms: int) -> tuple[Any, bytes]:
        """Decrypt A's sealed message and return it with the key for the response.

        This works only once per attempt. Raises NoRun or WrongCode.
        """
        attempt, self._attempt = self._attempt, None
        if (
            attempt is None
            or not attempt.confirmed
            or now_ms - attempt.begun_ms > ATTEMPT_TIMEOUT_MS
        ):
            raise NoRun
        return unseal(attempt.agreed.key, b"A", sealed), attempt.agreed.key


def seal(key: bytes, sender: bytes, value: Any, random: Callable[[int], bytes]) -> bytes:
    """Encrypt a value. `sender` is b"A" or b"B", which prevents a message from being reflected to
    its sender."""
    packed = msgpack.packb([sender, value], use_bin_type=True)
    return bytes(SecretBox(key).encrypt(packed, random(SecretBox.NONCE_SIZE)))


def unseal(key: bytes, sender: bytes, sealed: bytes) -> Any:
    """Decrypt a value. Raises WrongCode unless `sender` sealed it."""
    if len(sealed) > SEALED_BYTES_MAX:
        raise WrongCode
    try:
        found = msgpack.unpackb(SecretBox(key).decrypt(sealed), raw=False)
    except (CryptoError, ValueError, TypeError, msgpack.UnpackException) as error:
        raise WrongCode from error
    match found:
        case [sealed_by, value] if sealed_by == sender:
            return value
    raise WrongCode
