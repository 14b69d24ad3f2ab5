"""Decides where a node keeps its cluster keys.

An appliance has its own directory on the system disk and `metadata_dir` on the data disk, so its
keys go beside its configuration. Any other node keeps them in `metadata_dir`, because the directory
of a hand-written configuration may be read-only, shared, or discarded with its container.
"""

from __future__ import annotations

import os
from typing import Final

from garage_lite.core.errors import ConfigError

CLUSTER_KEYS_NAME: Final = "cluster_keys"
APPLIANCE_MARK: Final = "setup.json"
"""The wizard's state, which only an appliance's directory has."""


def cluster_key_file(configured: str | None, metadata_dir: str, source: str | None) -> str | None:
    """Return the key file, or None if it is CLUSTER_KEYS_NAME in `metadata_dir`.

    `source` is the configuration file. Raises ConfigError if `configured` names a directory.
    """
    if configured is not None:
        path = os.path.realpath(configured)
        if configured.endswith("/") or os.path.isdir(path):
            raise ConfigError(f"{source}: cluster_key_file must name a file, not {configured!r}")
    elif source is not None and _is_appliance(os.path.realpath(source)):
        path = os.path.join(os.path.dirname(os.path.realpath(source)), CLUSTER_KEYS_NAME)
    else:
        return None
    # The node moves the keys out of the default file, so it must not know that file by two names.
    return None if _is_same_file(path, os.path.join(metadata_dir, CLUSTER_KEYS_NAME)) else path


def _is_appliance(source: str) -> bool:
    """The wizard and a restore first write garage.toml under that name with a suffix."""
    directory, name = os.path.split(source)
    return name.startswith("garage.toml") and os.path.exists(f"{directory}/{APPLIANCE_MARK}")


def _is_same_file(first: str, second: str) -> bool:
    one, other = (os.path.split(os.path.realpath(path)) for path in (first, second))
    if one[1] == other[1] and os.path.isdir(one[0]) and os.path.isdir(other[0]):
        return os.path.samefile(one[0], other[0])  # also through a bind mount
    return one == other
