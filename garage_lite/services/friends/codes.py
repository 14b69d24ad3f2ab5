"""The two codes of a friendship. They are encoded like a cluster's invitations. No I/O.

    invitation   "GLF1"  [host's key, secret, addresses, bytes offered, host's name]
    recovery     "GLR1"  [host's key, secret, addresses, guest's seed, guest's listening address,
                          time (us) or 0]

The secret yields the network key of the friendship, which lets its holder finish a handshake and
no more. Rights belong to a key pair that each side has for this friendship alone. The first key
that presents an invitation becomes the friend. A recovery code holds the seed of the guest's pair.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, field
from typing import Any, Final

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.ids import NODE_ID_BYTES, NodeId
from garage_lite.core.text.message import coded
from garage_lite.core.wire.address import TcpAddress
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.mux import pack_payload, unpack_payload
from garage_lite.core.wire.pairing import invitation as join_string
from garage_lite.core.wire.peer_book import ADDRESSES_MAX, read_address

SECRET_BYTES: Final = 16
_INVITATION, _RECOVERY = "GLF", "GLR"
_GROUP_CHARS: Final = 6
_LIKELY_CHARS_MIN: Final = 30


@dataclass(frozen=True, slots=True)
class Invitation:
    host: NodeId
    secret: bytes = field(repr=False)
    addresses: tuple[TcpAddress, ...]
    space: int
    name: str
    """What the host calls itself. It is only a suggestion."""

    def encode(self) -> str:
        fields = [self.host, self.secret, [*map(str, self.addresses)], self.space, self.name]
        return f"{_INVITATION}1{join_string.with_checksum(pack_payload(fields))}"


@dataclass(frozen=True, slots=True)
class RecoveryCode:
    host: NodeId
    secret: bytes = field(repr=False)
    addresses: tuple[TcpAddress, ...]
    seed: bytes = field(repr=False)
    listen: TcpAddress | None
    """Where to wait for a host that can't be dialled."""
    before_us: int = 0
    """If not 0, the code selects the backup as it was before this time on the host's clock."""

    @property
    def address(self) -> str:
        """What messages call the destination."""
        return f"friend:{self.addresses[0].host if self.addresses else ''}"

    def encode(self) -> str:
        listen = self.listen and str(self.listen)
        fields = [self.host, self.secret, [*map(str, self.addresses)], self.seed, listen]
        text = join_string.with_checksum(pack_payload([*fields, self.before_us]))
        groups = (text[at : at + _GROUP_CHARS] for at in range(0, len(text), _GROUP_CHARS))
        return "-".join([f"{_RECOVERY}1", *groups])


def network_key(secret: bytes) -> bytes:
    return hashlib.blake2b(secret, digest_size=32, person=b"garage-lite frnd").digest()


def looks_like_code(text: str) -> bool:
    """Return whether a text that is neither a path nor a URL is meant as one of the codes."""
    return "/" not in text and len(text) >= _LIKELY_CHARS_MIN and _has_start(text)


def _has_start(text: str) -> bool:
    return any(join_string.has_start(text, letters) for letters in (_INVITATION, _RECOVERY))


def decode(text: str) -> Invitation | RecoveryCode:
    """Parse the code in a pasted text. Raises InvalidArgument."""
    found = [
        (letters, body)
        for letters in (_INVITATION, _RECOVERY)
        for body in join_string.bodies_in(text, letters)
    ]
    if len(found) > 1:
        raise InvalidArgument(coded("friend.several", "The text has several codes. Paste one."))
    if found:
        return _read(*found[0])
    if _has_start(text):
        raise InvalidArgument(coded("friend.typo", "The code has a typo or is incomplete."))
    raise InvalidArgument(
        coded(
            "friend.no_code",
            "This is not a friend's code. An invitation begins with GLF1, and a recovery code with"
            " GLR1.",
        )
    )


def decode_recovery(text: str) -> RecoveryCode:
    code = decode(text)
    if isinstance(code, Invitation):
        raise InvalidArgument(
            coded(
                "friend.not_recovery",
                "This is an invitation. The recovery code begins with GLR1, and is on the recovery"
                " sheet.",
            )
        )
    return code


def read_addresses(texts: Any) -> tuple[TcpAddress, ...]:
    """Raises WireDamaged."""
    if not isinstance(texts, list) or len(texts) > ADDRESSES_MAX:
        raise WireDamaged("a list of addresses can't be read")
    return tuple(map(read_address, texts))


def _read(letters: str, body: bytes) -> Invitation | RecoveryCode:
    unreadable = InvalidArgument(
        coded("friend.unreadable", "The code can't be read. It may be from a newer version.")
    )
    try:
        match unpack_payload(body):
            case [bytes() as host, bytes() as secret, texts, *rest] if (
                len(host) == NODE_ID_BYTES and len(secret) == SECRET_BYTES
            ):
                start = NodeId(host), secret, read_addresses(texts)
            case _:
                raise unreadable
        match rest:
            case [int() as space, str() as name] if letters == _INVITATION and space >= 0:
                return Invitation(*start, space, name)
            case [bytes() as seed, listen, int() as before_us] if (
                letters == _RECOVERY and len(seed) == SECRET_BYTES and before_us >= 0
            ):
                address = None if listen is None else read_address(listen)
                return RecoveryCode(*start, seed, address, before_us)
    except WireDamaged as error:
        raise unreadable from error
    raise unreadable
