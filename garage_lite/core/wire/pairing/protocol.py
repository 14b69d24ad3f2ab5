"""Taking a new box into a cluster by the code that it shows: what both sides say. Pure.

    admin's node (A)                                        new box (B)
    who are you?                                       ->
                                                       <-   its id
    A's id, SPAKE2 message                             ->
                                                       <-   SPAKE2 message
    confirmation                                       ->   wrong: the run is over
                                                       <-   confirmation
    sealed: {join: join string, zone}                  ->   joins by it
                                                       <-   sealed: how it went

The code is short, so the box lets nobody guess fast: one run at a time, RUN_MS between two of them,
and each begun run counts as a wrong guess until it turns out right.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

import msgpack
from nacl.exceptions import CryptoError
from nacl.secret import SecretBox

from garage_lite.core.errors import InvalidArgument, TooBusy
from garage_lite.core.wire.pairing.spake2 import Agreed, Exchange, WrongCode

ID_BYTES: Final = 16
SPACING_MS: Final = 2_000
RUN_MS: Final = 60_000
SEALED_BYTES_MAX: Final = 16 * 1024


class NoRun(InvalidArgument):
    """This attempt has ended: begin again."""


@dataclass(slots=True)
class Run:
    """One attempt, as the box sees it."""

    begun_ms: int
    agreed: Agreed
    confirmed: bool = False


class Adoption:
    """The box's side."""

    def __init__(self, random: Callable[[int], bytes]) -> None:
        self.id = random(ID_BYTES)
        """Another one each time the box starts."""
        self._run: Run | None = None
        self._begun_ms = -SPACING_MS

    def may_begin(self, now_ms: int) -> None:
        """Raises TooBusy while it is too early; else the next one is too early from now on."""
        if now_ms - self._begun_ms < SPACING_MS:
            raise TooBusy("Somebody is trying just now: wait two seconds.")
        self._begun_ms = now_ms

    def begin(self, exchange: Exchange, theirs: bytes, now_ms: int) -> bytes:
        """The box's message. Ends what was begun before. Raises WrongCode."""
        self._run = None
        self._run = Run(now_ms, exchange.finish(theirs))
        return exchange.message

    def confirm(self, confirmation: bytes, now_ms: int) -> bytes:
        """The box's own confirmation. A wrong one ends the run. Raises NoRun, WrongCode."""
        run, self._run = self._run, None
        if run is None or run.confirmed or now_ms - run.begun_ms > RUN_MS:
            raise NoRun
        run.agreed.check(confirmation)
        run.confirmed = True
        self._run = run
        return run.agreed.confirmation

    def opened(self, sealed: bytes, now_ms: int) -> tuple[Any, bytes]:
        """What the admin's node has sealed, and the key to answer with. It can be done once. Raises
        NoRun, WrongCode."""
        run, self._run = self._run, None
        if run is None or not run.confirmed or now_ms - run.begun_ms > RUN_MS:
            raise NoRun
        return unseal(run.agreed.key, b"A", sealed), run.agreed.key


def seal(key: bytes, sender: bytes, value: Any, random: Callable[[int], bytes]) -> bytes:
    """`sender`: b"A" or b"B"; nobody gets his own words back as the other's."""
    packed = msgpack.packb([sender, value], use_bin_type=True)
    return bytes(SecretBox(key).encrypt(packed, random(SecretBox.NONCE_SIZE)))


def unseal(key: bytes, sender: bytes, sealed: bytes) -> Any:
    """Raises WrongCode on what that sender has not sealed."""
    if len(sealed) > SEALED_BYTES_MAX:
        raise WrongCode
    try:
        found = msgpack.unpackb(SecretBox(key).decrypt(sealed), raw=False)
    except (CryptoError, ValueError, TypeError, msgpack.UnpackException) as error:
        raise WrongCode from error
    match found:
        case [who, value] if who == sender:
            return value
    raise WrongCode
