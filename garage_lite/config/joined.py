"""Reads and writes the cluster settings that `node join` saves.

`joined.toml`, in the metadata directory with mode 0600, holds rpc_secret, rpc_admission and
bootstrap_peers. Each applies unless garage.toml sets it, so a node that has joined needs no
configuration change.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Any, Final

from garage_lite.config.schema import ROOT_KEYS, parse_config, parse_section
from garage_lite.config.secret_files import read_secret, write_secret
from garage_lite.core.errors import ConfigError
from garage_lite.core.text.normalize import TextError

JOINED_NAME: Final = "joined.toml"
JOINED_KEYS: Final = ("rpc_secret", "rpc_admission", "bootstrap_peers")


def joined_path(metadata_dir: str) -> str:
    return os.path.join(metadata_dir, JOINED_NAME)


def read_joined(metadata_dir: str) -> dict[str, Any]:
    """Return the saved settings, or an empty dict if the node never joined a cluster. Raises
    ConfigError."""
    path = joined_path(metadata_dir)
    if not os.path.exists(path):
        return {}
    text = read_secret(path, allow_world_readable=True)  # The node restores its mode at startup.
    try:
        table = parse_config(text.encode())
    except TextError as error:
        raise ConfigError(f"{path} is not valid TOML: {error}") from error
    keys = {name: ROOT_KEYS[name] for name in JOINED_KEYS}
    return parse_section(table, "", keys, path)


def write_joined(
    metadata_dir: str, rpc_secret: str, rpc_admission: str, peers: Sequence[str]
) -> None:
    """Save the settings durably. The values need no escaping: they are hex digits, a keyword and
    addresses."""
    named = ", ".join(f'"{peer}"' for peer in peers)
    lines = (
        f'rpc_secret = "{rpc_secret}"',
        f'rpc_admission = "{rpc_admission}"',
        f"bootstrap_peers = [{named}]",
    )
    write_secret(joined_path(metadata_dir), "\n".join(lines))
