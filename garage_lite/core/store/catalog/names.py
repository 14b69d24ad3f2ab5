"""Naming rules for buckets and access keys. Pure: uses no rows and no clock.

Bucket names follow AWS's "Bucket naming rules" for general purpose buckets. Imported access keys
may be as short as MinIO's.
"""

from __future__ import annotations

import re
from typing import Final

from garage_lite.core.errors import InvalidArgument, InvalidName
from garage_lite.core.model.ordering import folded
from garage_lite.core.ports import Entropy
from garage_lite.core.text.message import coded, said
from garage_lite.core.text.placeholders import is_placeholder

_BUCKET: Final = re.compile(r"[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]", re.ASCII)
_IPV4: Final = re.compile(r"\d{1,3}(\.\d{1,3}){3}", re.ASCII)
_KEY_ID: Final = re.compile(r"[A-Za-z0-9._@+-]{3,128}", re.ASCII)
_ADVISED_ID_LENGTH: Final = 8
_ADVISED_SECRET_LENGTH: Final = 16
_RESERVED_SUFFIXES: Final = ("-s3alias", "--ol-s3", ".mrap", "--x-s3", "--table-s3")
_PUNYCODE: Final = "xn--"
_TYPED: Final = "abcdefghjkmnpqrstuvwxyz23456789"
"""Letters and digits without i, l, o, 0 and 1, which look alike."""


def check_bucket_name(name: str, *, allow_punycode: bool = False, imported: bool = False) -> None:
    """Raise InvalidName, with the violated rule, if `name` is not a valid bucket name.

    An `imported` name exists on another server, and only has to follow Garage's looser rules.
    """
    fault = _bucket_name_violation(name, allow_punycode, imported)
    if fault:
        raise InvalidName(said(t"The specified bucket name is not valid: {fault:message}."))


def _bucket_name_violation(name: str, allow_punycode: bool, imported: bool) -> str | None:
    if not 3 <= len(name) <= 63:
        return "it must have 3 to 63 characters"
    if not _BUCKET.fullmatch(name):
        return (
            "only a-z, 0-9, '.' and '-' are allowed, and it must begin and end with a letter or "
            "digit"
        )
    if not imported and (".." in name or ".-" in name or "-." in name):
        return "'.' must be between letters or digits"
    if _IPV4.fullmatch(name) and not (imported and max(map(int, name.split("."))) > 255):
        return "it must not look like an IP address"
    if name.startswith(_PUNYCODE) and not allow_punycode:
        return said(t"names starting with {_PUNYCODE} are reserved")
    if not imported and name.endswith(_RESERVED_SUFFIXES):
        return "its suffix is reserved by S3"
    return None


def check_access_key(key_id: str, secret: str) -> None:
    """Raise InvalidArgument unless the id and secret can be imported. The message never contains
    the secret."""
    if not _KEY_ID.fullmatch(key_id):
        raise InvalidArgument(
            "The access key id must have 3 to 128 characters of A-Z, a-z, 0-9 and '._@+-'."
        )
    if not (secret.isprintable() and secret == secret.strip() and 8 <= len(secret.encode()) <= 256):
        refuse_placeholder_secret(secret)  # $NAME is too short, but a longer name would not help.
        raise InvalidArgument(
            "The secret key must have 8 to 256 printable characters, and no space at either end."
        )


def refuse_placeholder_secret(secret: str) -> None:
    """Raise InvalidArgument if the secret of a new key is a placeholder."""
    if is_placeholder(secret):
        raise InvalidArgument(
            coded(
                "key.placeholder",
                "The secret key is a placeholder, such as $NAME or $(command), that nothing has"
                " replaced. Enter the secret itself.",
            )
        )


def weak_key_warning(key_id: str, secret: str) -> str | None:
    """Return a warning if imported credentials are short. It never contains the secret."""
    if len(secret) < _ADVISED_SECRET_LENGTH:
        return (
            f"The secret of the access key {key_id} has fewer than {_ADVISED_SECRET_LENGTH}"
            " characters and may be guessed. Replace the key with one from `garage-lite key create`"
            " before this server is reachable from the internet."
        )
    if len(key_id) < _ADVISED_ID_LENGTH:
        return (
            f"The access key id {key_id} is short and easy to guess. Make sure that its secret is"
            " random, or replace the key with one from `garage-lite key create`."
        )
    return None


def new_key_id(entropy: Entropy) -> str:
    """Generate an access key id in Garage's format: GK followed by 24 hex digits."""
    return f"GK{entropy.token(12).hex()}"


def new_secret(entropy: Entropy) -> str:
    """Generate a secret key in Garage's format: 64 hex digits."""
    return entropy.token(32).hex()


def typed_text(entropy: Entropy, length: int) -> str:
    """Generate characters that are easy to read and to type. Each has almost 5 random bits."""
    return "".join(_TYPED[int.from_bytes(entropy.token(8)) % len(_TYPED)] for _ in range(length))


def key_id_start(owner: str, device: str) -> str:
    """Return the readable part of a drive's key id: `zoe-laptop` for zoe and "Zoé's laptop"."""

    def words(name: str) -> list[str]:
        return re.findall(r"[a-z0-9]+", re.sub(r"'s\b", "", folded(name.encode()).decode()))

    person = words(owner)
    rest = [word for word in words(device) if word not in person] or ["drive"]
    return "-".join("-".join(part)[:16].rstrip("-") for part in (person, rest) if part)
