"""What a node keeps about each friend. All records are one value of the node's state. No I/O."""

from __future__ import annotations

import hashlib
import re
import unicodedata
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.errors import InvalidArgument, StorageFailed
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.net.rpc.identity import NodeKey, key_from_seed
from garage_lite.core.records import pack, unpack
from garage_lite.core.text.message import coded
from garage_lite.core.text.normalize import plain, unquote
from garage_lite.core.wire.address import TcpAddress
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.mux import pack_payload, unpack_payload
from garage_lite.core.wire.peer_book import ADDRESSES_MAX, read_address

FRIENDS_MAX: Final = 8
_NAME_CHARS_MAX: Final = 40
_NAME: Final = re.compile(r"[a-z0-9]+(?:-[a-z0-9]+)*")


@dataclass(frozen=True, slots=True)
class Friend:
    name: str
    secret: bytes = field(repr=False)
    seed: bytes = field(repr=False)
    """The seed of this box's key pair for this friendship."""
    key: NodeId | None = None
    """The friend's public key, or None until the invitation is used."""
    expires_ms: int = 0
    """The end of the invitation."""
    bucket: BucketId | None = None
    """Where this node stores the friend's backup, if it offers space."""
    is_host: bool = False
    """Whether the friend offers space."""
    first_addresses: tuple[str, ...] = ()
    """Those of the first link. Whoever steals the friend's box can't change them."""
    last_addresses: tuple[str, ...] = ()
    is_removed: bool = False
    """If so, the record remains only until the bucket is deleted."""
    last_restore: bytes | None = None
    """Identifies the node's last restore before the invitation. A later one ends the invitation,
    because it may have been used after the backup was made."""

    @property
    def addresses(self) -> tuple[TcpAddress, ...]:
        texts = dict.fromkeys((*self.first_addresses, *self.last_addresses))
        return tuple(map(read_address, texts))

    @property
    def newest_addresses(self) -> tuple[TcpAddress, ...]:
        texts = dict.fromkeys((*self.last_addresses, *self.first_addresses))
        return tuple(map(read_address, texts))[:ADDRESSES_MAX]


def key_pair(seed: bytes) -> NodeKey:
    return key_from_seed(hashlib.blake2b(seed, digest_size=32, person=b"garage-lite pair").digest())


def simplified(text: str) -> str:
    """Return a text in lower case, without accents, and with dashes between its words."""
    letters = unicodedata.normalize("NFKD", plain(unquote(text))).casefold()
    bare = "".join(each for each in letters if not unicodedata.combining(each))
    return re.sub(r"[\s_.'-]+", "-", bare.removeprefix("friend:")).strip("-")


def normal_name(text: str) -> str:
    """Return a friend's name as it is stored. Raises InvalidArgument."""
    name = simplified(text)
    if len(name) > _NAME_CHARS_MAX or not _NAME.fullmatch(name):
        raise InvalidArgument(
            coded(
                "friend.name",
                t"A friend's name needs 1 to {_NAME_CHARS_MAX} Latin letters, digits or dashes.",
                names="most",
            )
        )
    return name


def suggested_name(hostname: str) -> str:
    words = re.findall("[a-z0-9]+", simplified(hostname.partition(".")[0]))
    return "-".join(words)[:_NAME_CHARS_MAX].strip("-") or "friend"


def encode(friends: Iterable[Friend]) -> bytes | None:
    records = [pack(each) for each in friends]
    return pack_payload(records) if records else None


def decode(value: bytes | None) -> list[Friend]:
    """Raises StorageFailed."""
    try:
        return unpack(list[Friend], unpack_payload(value)) if value else []
    except (WireDamaged, ValueError) as error:
        raise StorageFailed("the list of friends is damaged") from error
