"""The cluster keys in a backup. They are stored as a key file among a generation's settings.

A backup that lacks a key in use is incomplete, so it never replaces the last complete one, which
may hold the only copy of that key. Every function blocks.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from typing import Any

from garage_lite.config import Config
from garage_lite.config.key_path import CLUSTER_KEYS_NAME
from garage_lite.core.store.keyring.key_file import (
    decode_key_file,
    encode_key_file,
    load_cluster_keys,
    read_key_file,
)
from garage_lite.core.store.keyring.records import KeyRecord
from garage_lite.core.text.message import said, with_code
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.repository.backend import BackupFailed


def collect_keys(
    host: Host, config: Config, records: Sequence[KeyRecord], settings: Mapping[str, Any]
) -> tuple[frozenset[str], list[str]]:
    """Add the node's cluster keys to the files in `settings`. Return their ids, and a problem for
    each key that it lacks."""
    keys = load_cluster_keys(host.files, config.cluster_key_paths).keys
    if keys.ids():
        settings["files"][CLUSTER_KEYS_NAME] = base64.b64encode(encode_key_file(keys)).decode()
    path = config.cluster_key_paths[0]
    problems: list[str] = [
        with_code(
            said(
                t"Cluster key {record.id} can't be read from {path}, and encrypted objects need it"
            ),
            "backup.key_unreadable",
        )
        for record in records
        if record.used and record.id not in keys
    ]
    return keys.ids(), problems


def restored_key_file(host: Host, path: str, saved: bytes) -> bytes:
    """Return a key file with the saved keys and those already in `path`. Raises BackupFailed."""
    keys, problem = read_key_file(host.files, path)
    if problem:
        raise BackupFailed(
            said(t"{problem:message} Move it away and keep it. Nothing was changed.")
        )
    keys.add(decode_key_file(saved, path).keys.secrets())
    return encode_key_file(keys)
