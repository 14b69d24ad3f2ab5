"""The configuration of a node, from settings as garage.toml has them."""

from __future__ import annotations

from pathlib import Path
from typing import Any


def settings(directory: Path, **more: Any) -> dict[str, Any]:
    return {
        "metadata_dir": str(directory / "meta"),
        "data_dir": str(directory / "data"),
        "replication_factor": 1,
        "rpc_bind_addr": "127.0.0.1:0",
        "rpc_secret": "0" * 64,
        "s3_api": {"s3_region": "garage"},
        **more,
    }
