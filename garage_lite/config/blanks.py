"""Recognizes the values that a template of garage.toml left empty or unexpanded.

Garage starts with them, so they count as not set and cause a warning. This applies only to keys
whose absence opens nothing up.
"""

from __future__ import annotations

import re
from typing import Any, Final

_MAY_BE_EMPTY: Final = frozenset(
    {"rpc_secret", "admin_token", "metrics_token", "token", "root_domain", "trace_sink"}
    | {"rpc_secret_file", "admin_token_file", "rpc_public_addr_subnet", "metadata_snapshots_dir"}
    | {"outgoing_proxy", "outgoing_ca_file"}
)
_PLACEHOLDER: Final = r"[$<{]"
"""As in ${HOST}, <this node's IP> and {{ host }}."""


def is_left_blank(name: str, raw: Any) -> bool:
    if name == "rpc_public_addr" and isinstance(raw, str):
        return re.search(rf"{_PLACEHOLDER}|^(:\d*)?$", raw) is not None
    return raw == "" and name in _MAY_BE_EMPTY


def names_no_peer(entry: Any) -> bool:
    """Return whether an entry of `bootstrap_peers` has a placeholder or lacks a node's id."""
    return isinstance(entry, str) and ("@" not in entry or bool(re.search(_PLACEHOLDER, entry)))
