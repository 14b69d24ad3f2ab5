"""Invitations: one line of text with everything that a new node needs to find and trust a cluster.

    text = "GL1", then in Crockford's base32:
        msgpack [1, key of the inviting node (32 B), secret (16 B), [address, ...], expiry (s),
                 name of the cluster, name of the inviting node]; both names may be omitted
        BLAKE2b-32 of the above, which catches typing errors before any network access

Anyone who has the text can join. The secret yields the network key (`network_key`) for a handshake
that only the inviting node accepts. That handshake also authenticates the inviting node's key, so a
man in the middle needs both the secret and that key.

Parsing ignores case, spaces, dashes, mail quoting and the text around the string, such as a
command. It reads O as 0, and I and L as 1. The expiry is informational, and only the inviting node
enforces it. This module does no I/O.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Any, Final

import msgpack

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.ids import NODE_ID_BYTES, NodeId
from garage_lite.core.text.message import said
from garage_lite.core.text.normalize import compact, without_mail_quoting
from garage_lite.core.wire.address import TcpAddress
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.peer_book import ADDRESSES_MAX, read_address

PREFIX: Final = "GL1"
_PREFIXES: Final = (PREFIX, "GLI", "GLL")
SECRET_BYTES: Final = 16
NAME_BYTES_MAX: Final = 64
TEXT_CHARS_MAX: Final = 4096
"""Enough for eight addresses with host names of maximum length."""
_START: Final = re.compile(r"(?<![0-9A-Z])GL[1IL](?=[0-9A-Z]{20}|[0-9A-Z]{0,20}[\s-]*[0-9])")
_PASTED_CHARS_MAX: Final = 4 * TEXT_CHARS_MAX
_CANDIDATES_MAX: Final = 32
_VERSION: Final = 1
_CHECKSUM_BYTES: Final = 4
_DIGITS: Final = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
_DIGIT_VALUES: Final = {
    **{digit: value for value, digit in enumerate(_DIGITS)},
    **{"O": 0, "I": 1, "L": 1},
}
_NETWORK_KEY_DOMAIN: Final = b"garage-lite join"
_ID_DOMAIN: Final = b"garage-lite id"
_ID_BYTES: Final = 8


@dataclass(frozen=True)
class Invitation:
    """The contents of an invitation."""

    inviter: NodeId
    secret: bytes = field(repr=False)
    addresses: tuple[TcpAddress, ...]
    expires_s: int
    """The expiry in seconds since 1970, by the inviter's clock."""
    cluster: str = ""
    """The cluster's display name, or "" if it has none."""
    inviter_name: str = ""
    """The inviting node's host name. Both names are only for display and are not authenticated."""

    def with_names(self, cluster: str, inviter_name: str) -> Invitation:
        """Return a copy with the given names, truncated to fit in the text."""
        return replace(
            self, cluster=_sanitize_name(cluster), inviter_name=_sanitize_name(inviter_name)
        )


def _sanitize_name(name: str) -> str:
    """Remove unprintable characters from a name and truncate it to NAME_BYTES_MAX."""
    shown = "".join(letter for letter in name if letter.isprintable())
    while len(shown.encode()) > NAME_BYTES_MAX:
        shown = shown[:-1]
    return shown


def network_key(secret: bytes) -> bytes:
    """Derive the handshake's network key from an invitation's secret. The inviting node stores only
    this key."""
    return hashlib.blake2b(secret, digest_size=32, person=_NETWORK_KEY_DOMAIN).digest()


def invitation_id(key: bytes) -> str:
    """Derive an invitation's user-visible id from its network key. The id reveals nothing about the
    key."""
    return hashlib.blake2b(key, digest_size=_ID_BYTES, person=_ID_DOMAIN).hexdigest()


def encode(invitation: Invitation) -> str:
    """Encode an invitation as text."""
    fields: list[Any] = [
        _VERSION,
        invitation.inviter,
        invitation.secret,
        [str(address) for address in invitation.addresses],
        invitation.expires_s,
    ]
    if invitation.cluster or invitation.inviter_name:
        fields += [invitation.cluster, invitation.inviter_name]
    body: bytes = msgpack.packb(fields, use_bin_type=True)
    return PREFIX + with_checksum(body)


def with_checksum(body: bytes) -> str:
    """Return what follows the prefix, in an invitation or in another code of the same form."""
    return _to_base32(body + _checksum(body))


def has_start(text: str, letters: str) -> bool:
    """Return whether a pasted text has the prefix of another code: `letters`, then the digit 1."""
    return _start_of(letters).search(_cleaned(text)) is not None


def bodies_in(text: str, letters: str) -> list[bytes]:
    """Return the distinct bodies of those codes in a pasted text whose checksum is right."""
    found: dict[bytes, None] = {}
    for candidate in islice(_candidates(_cleaned(text), _start_of(letters)), _CANDIDATES_MAX):
        if len(code := compact(candidate)) <= TEXT_CHARS_MAX:
            with suppress(InvalidArgument):  # Most candidates end at the wrong place.
                found[_checked_body(code[len(letters) + 1 :])] = None
    return list(found)


def _start_of(letters: str) -> re.Pattern[str]:
    return re.compile(rf"(?<![0-9A-Z]){letters.replace('L', '[1IL]')}[1IL]")


def _cleaned(text: str) -> str:
    """Turn quotation marks into line breaks. A one-line field leaves a mail's `>` inside a line."""
    return re.sub(r'["«»>]+', "\n", without_mail_quoting(text[:_PASTED_CHARS_MAX])).upper()


def decode(text: str) -> Invitation:
    """Parse the invitation in a pasted text. Raises InvalidArgument with a user-facing message if
    there is no valid one, or more than one."""
    cleaned = _cleaned(text)
    found: dict[Invitation, None] = {}
    errors: list[InvalidArgument] = []
    for candidate in [*islice(_candidates(cleaned), _CANDIDATES_MAX), cleaned]:
        try:
            found[_decode_exact(compact(candidate))] = None
        except InvalidArgument as error:
            errors.append(error)
    if len(found) > 1:
        raise InvalidArgument("The text contains several invitations. Paste only one.")
    if not found:
        raise errors[-1 if compact(cleaned).startswith(_PREFIXES) and "\n" not in cleaned else 0]
    return next(iter(found))


def _candidates(text: str, prefix: re.Pattern[str] = _START) -> Iterator[str]:
    """Yield the parts of a text that may be an invitation. Mail wraps lines, so only the checksum
    shows where one ends."""
    for start in prefix.finditer(text):
        run = re.split(r"[^0-9A-Z\s-]", text[start.start() :], maxsplit=1)[0]
        yield run.split()[0]
        for end in islice(re.finditer(r"(?<=\S)\s*(\n|\Z)", run), _CANDIDATES_MAX // 2):
            yield run[: end.start()]


def _decode_exact(code: str) -> Invitation:
    if not code.startswith(_PREFIXES):
        raise InvalidArgument("This is not an invitation: it does not begin with GL1.")
    if len(code) > TEXT_CHARS_MAX:
        raise InvalidArgument("This is not an invitation: it is too long.")
    body = _checked_body(code[len(PREFIX) :])
    try:
        return _read(msgpack.unpackb(body, raw=False))
    except (ValueError, TypeError, msgpack.UnpackException, WireDamaged) as error:
        raise InvalidArgument(said(t"The invitation can't be read: {error:message}")) from error


def _checked_body(digits: str) -> bytes:
    raw = _from_base32(digits)
    body, check = raw[:-_CHECKSUM_BYTES], raw[-_CHECKSUM_BYTES:]
    if _checksum(body) != check:
        raise InvalidArgument("The invitation has a typo or is incomplete.")
    return body


def _read(fields: Any) -> Invitation:
    match fields:
        case [
            1,
            bytes() as inviter,
            bytes() as secret,
            list() as addresses,
            int() as expires,
            *names,
        ] if (
            len(inviter) == NODE_ID_BYTES
            and len(secret) == SECRET_BYTES
            and 0 < len(addresses) <= ADDRESSES_MAX
            and (not names or _are_names(names))
        ):
            parsed_addresses = tuple(read_address(each) for each in addresses)
            return Invitation(NodeId(inviter), secret, parsed_addresses, expires, *names)
        case [int() as version, *_] if version != _VERSION:
            raise InvalidArgument("The invitation is from a newer version of Garage Lite.")
    raise InvalidArgument("The invitation can't be read.")


def _are_names(found: list[Any]) -> bool:
    return len(found) == 2 and all(
        isinstance(name, str) and _sanitize_name(name) == name for name in found
    )


def _checksum(body: bytes) -> bytes:
    return hashlib.blake2b(body, digest_size=_CHECKSUM_BYTES).digest()


def _to_base32(data: bytes) -> str:
    count = (len(data) * 8 + 4) // 5
    number = int.from_bytes(data, "big")
    return "".join(_DIGITS[(number >> 5 * place) & 31] for place in reversed(range(count)))


def _from_base32(text: str) -> bytes:
    """Decode base32. Raises InvalidArgument for an invalid character, length or first digit."""
    number = 0
    for letter in text:
        if letter not in _DIGIT_VALUES:
            raise InvalidArgument(
                said(t"The invitation contains the invalid character {letter!r}.")
            )
        number = number << 5 | _DIGIT_VALUES[letter]
    length = len(text) * 5 // 8
    if (length * 8 + 4) // 5 != len(text) or number >> 8 * length:
        raise InvalidArgument("The invitation has a typo or is incomplete.")
    return number.to_bytes(length, "big")
