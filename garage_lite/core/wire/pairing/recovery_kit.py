"""The recovery kit: a node's identity in one small file, encrypted with a six-word phrase.

With the kit, a node whose metadata disk has failed returns under the same id and gets its rows back
from its peers. The kit also has the cluster keys. It contains no object data and no object names.

    human-readable title lines, then
    GLK1, then in base64, over several lines:
        msgpack [1, salt (16 B), passes, KiB, box]
        box = SecretBox of the kit's fields as msgpack, with key = Argon2id(phrase, salt)

The fields are a map, so that a newer version can add more. This module does no I/O, but it is
deliberately slow: key derivation takes a tenth of a second and KDF_KIB of memory.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable
from dataclasses import dataclass, field, fields
from typing import Any, Final

import msgpack
from nacl.exceptions import CryptoError
from nacl.pwhash import argon2id
from nacl.secret import SecretBox

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import KIB, SLOW_HASH_BYTES
from garage_lite.core.text.normalize import without_mail_quoting
from garage_lite.core.wire.pairing.wordlist import normalize_phrase

MARK: Final = "GLK1"
KIT_CHARS_MAX: Final = 256 * KIB
CONFIG_CHARS_MAX: Final = 64 * KIB
"""Maximum length of the configuration text included in a kit."""
KDF_PASSES: Final = 6
KDF_KIB: Final = SLOW_HASH_BYTES // KIB
_PASSES_MAX: Final = 32
_VERSION: Final = 1
_LINE_CHARS: Final = 72


class WrongPhrase(InvalidArgument):
    """These are not the six words of this recovery kit."""


@dataclass(frozen=True, slots=True)
class RecoveryKit:
    """The contents of a recovery kit."""

    made_s: int
    """The creation time in seconds since 1970."""
    hostname: str
    cluster: str
    """The cluster's display name, or ""."""
    node_key: bytes = field(repr=False)
    """The node's 64-byte secret key."""
    rpc_secret: str = field(repr=False)
    rpc_admission: str
    peers: list[str]
    """The other nodes, each as `<id>@<address>`."""
    layout_version: int
    roles: list[list[Any]]
    """[node, zone, capacity in bytes or None for a gateway, [tag, ...]] for each node in the
    layout."""
    data_dirs: list[str]
    config: str = field(repr=False)
    """The text of garage.toml, or "" if there is none."""
    copies: int = 0
    """The number of copies of the data, or 0 in a kit of a release that did not record it."""
    cluster_keys: list[bytes] = field(default_factory=list, repr=False)
    """The cluster keys of SSE-S3, of 32 bytes each."""


_TYPES: Final[dict[str, type]] = {
    "made_s": int,
    "hostname": str,
    "cluster": str,
    "node_key": bytes,
    "rpc_secret": str,
    "rpc_admission": str,
    "peers": list,
    "layout_version": int,
    "roles": list,
    "data_dirs": list,
    "config": str,
}


def seal(kit: RecoveryKit, phrase: str, title: str, random: Callable[[int], bytes]) -> str:
    """Encrypt a kit and return the text of its file.

    `title` is stored unencrypted for human readers. `random(n)` returns n random bytes.
    """
    salt = random(argon2id.SALTBYTES)
    box = SecretBox(_derive_key(phrase, salt, KDF_PASSES, KDF_KIB))
    plaintext = msgpack.packb({each.name: getattr(kit, each.name) for each in fields(kit)})
    sealed = bytes(box.encrypt(plaintext, random(SecretBox.NONCE_SIZE)))
    envelope = msgpack.packb([_VERSION, salt, KDF_PASSES, KDF_KIB, sealed])
    text = base64.b64encode(envelope).decode("ascii")
    lines = [text[at : at + _LINE_CHARS] for at in range(0, len(text), _LINE_CHARS)]
    return "\n".join((title.strip(), "", MARK, *lines, ""))


def unseal(text: str, phrase: str) -> RecoveryKit:
    """Decrypt the text of a kit file. Raises WrongPhrase, or InvalidArgument if it is not a valid
    kit."""
    salt, passes, kib, sealed = _parse_envelope(text)
    try:
        plaintext = SecretBox(_derive_key(phrase, salt, passes, kib)).decrypt(sealed)
    except CryptoError as error:
        raise WrongPhrase from error
    try:
        found = msgpack.unpackb(plaintext, raw=False)
        known = {name: found[name] for name in _TYPES}
    except (ValueError, TypeError, LookupError, msgpack.UnpackException) as error:
        raise InvalidArgument("The recovery kit can't be read.") from error
    if any(type(known[name]) is not kind for name, kind in _TYPES.items()):
        raise InvalidArgument("The recovery kit can't be read.")
    copies, keys = found.get("copies"), found.get("cluster_keys", [])
    if type(keys) is not list or any(type(key) is not bytes or len(key) != 32 for key in keys):
        raise InvalidArgument("The recovery kit can't be read.")
    return RecoveryKit(**known, copies=copies if isinstance(copies, int) else 0, cluster_keys=keys)


def is_kit(text: str) -> bool:
    """Return whether the text is meant to be a kit, intact or not."""
    return f"\n{MARK}" in _unquoted(text)


def _unquoted(text: str) -> str:
    return "\n" + without_mail_quoting(text[: KIT_CHARS_MAX + 1])


def _parse_envelope(text: str) -> tuple[bytes, int, int, bytes]:
    """Parse a kit file into salt, passes, KiB and the sealed box. Raises InvalidArgument."""
    _, mark, rest = _unquoted(text).partition(f"\n{MARK}")
    if not mark or len(text) > KIT_CHARS_MAX:
        raise InvalidArgument("This is not a Garage Lite recovery kit.")
    try:
        found = msgpack.unpackb(base64.b64decode("".join(rest.split()), validate=True))
    except (ValueError, binascii.Error, msgpack.UnpackException) as error:
        raise InvalidArgument("The recovery kit is damaged or incomplete.") from error
    match found:
        case [1, bytes() as salt, int() as passes, int() as kib, bytes() as sealed] if (
            len(salt) == argon2id.SALTBYTES
            and 0 < passes <= _PASSES_MAX
            and 8 <= kib <= KDF_KIB
            and len(sealed) > SecretBox.NONCE_SIZE
        ):
            return salt, passes, kib, sealed
        case [int() as version, *_] if version != _VERSION:
            raise InvalidArgument("The recovery kit is from a newer version of Garage Lite.")
    raise InvalidArgument("The recovery kit is damaged or incomplete.")


def _derive_key(phrase: str, salt: bytes, passes: int, kib: int) -> bytes:
    secret = normalize_phrase(phrase).encode()
    return bytes(argon2id.kdf(SecretBox.KEY_SIZE, secret, salt, passes, kib * KIB))
