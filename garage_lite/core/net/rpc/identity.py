"""The node's identity: an Ed25519 key pair, stored in the metadata directory in Garage's format.

    node_key      64 bytes, mode 0600: libsodium's secret key (seed, then public key)
    node_key.pub  32 bytes: the public key, which is the node's id

A node that loses its key pair becomes a new node. The secret file is made durable before the public
file is written. The public file is regenerated from the secret one if it is missing or differs.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

lazy from nacl.bindings import crypto_sign_seed_keypair

from garage_lite.core.disk.fs.atomic import make_directory_durably, read_whole, replace_whole
from garage_lite.core.errors import DataDirError
from garage_lite.core.ids import NODE_ID_BYTES, NodeId
from garage_lite.core.ports import Entropy, Files
from garage_lite.core.text.message import said

SEED_BYTES: Final = 32
SECRET_KEY_BYTES: Final = 64
SECRET_NAME: Final = "node_key"
PUBLIC_NAME: Final = "node_key.pub"
_READ_BYTES: Final = SECRET_KEY_BYTES + 1
"""One byte more than the largest valid file, to detect oversized files."""


@dataclass(frozen=True)
class NodeKey:
    node: NodeId
    secret: bytes = field(repr=False)
    """64 bytes: Ed25519 seed and public key."""


def key_from_seed(seed: bytes) -> NodeKey:
    """Derive a key pair from a 32-byte seed."""
    public, secret = crypto_sign_seed_keypair(seed)
    return NodeKey(NodeId(public), secret)


def load_or_create_node_key(files: Files, metadata_dir: str, entropy: Entropy) -> NodeKey:
    """Return this node's key pair, first generating and durably storing one if there is none.

    Raises DataDirError if the existing file is not a key pair or the directory is not writable.
    """
    try:
        key = load_node_key(files, metadata_dir)
        if key is None:
            key = key_from_seed(entropy.token(SEED_BYTES))
            make_directory_durably(files, metadata_dir)
            replace_whole(files, metadata_dir, SECRET_NAME, key.secret)
        if read_whole(files, f"{metadata_dir}/{PUBLIC_NAME}", _READ_BYTES) != key.node:
            replace_whole(files, metadata_dir, PUBLIC_NAME, key.node)
    except OSError as error:
        raise DataDirError(
            said(t"can't save the node's key in {metadata_dir}: {error:message}")
        ) from error
    return key


def load_node_key(files: Files, metadata_dir: str) -> NodeKey | None:
    """Return the key pair, or None if there is none.

    Raises DataDirError if the file is not a valid key. OSError propagates.
    """
    secret = read_whole(files, f"{metadata_dir}/{SECRET_NAME}", _READ_BYTES)
    if secret is None:
        return None
    key = key_from_seed(secret[:SEED_BYTES]) if len(secret) == SECRET_KEY_BYTES else None
    if key is None or key.secret != secret:
        raise DataDirError(
            said(
                t"{metadata_dir}/{SECRET_NAME} is damaged: it is not a key pair of"
                t" {SECRET_KEY_BYTES} bytes. Restore it from a backup; without it, this node gets"
                t" a new identity"
            )
        )
    return key


def read_node_id(files: Files, metadata_dir: str) -> NodeId | None:
    """Return the node id from the public key file, or None if that is missing or invalid.

    The CLI can use this when it has no permission to read the secret key.
    """
    public = read_whole(files, f"{metadata_dir}/{PUBLIC_NAME}", _READ_BYTES)
    return NodeId(public) if public is not None and len(public) == NODE_ID_BYTES else None


def restore_node_key(files: Files, metadata_dir: str, secret: bytes) -> NodeKey:
    """Durably store a key pair from a backup.

    Raises DataDirError if the directory holds a different key pair or is not writable.
    """
    key = key_from_seed(secret[:SEED_BYTES])
    try:
        make_directory_durably(files, metadata_dir)
        if load_node_key(files, metadata_dir) not in (None, key):
            raise DataDirError(said(t"{metadata_dir} already holds the key of another node"))
        replace_whole(files, metadata_dir, SECRET_NAME, key.secret)
        replace_whole(files, metadata_dir, PUBLIC_NAME, key.node)
    except OSError as error:
        raise DataDirError(
            said(t"can't save the node's key in {metadata_dir}: {error:message}")
        ) from error
    return key
