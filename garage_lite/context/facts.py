"""What a node learns about itself when it starts, mostly from its configuration."""

from __future__ import annotations

from dataclasses import dataclass

from garage_lite.core.health.file_systems import FileSystemWarning
from garage_lite.core.ids import NodeId


@dataclass(frozen=True, slots=True)
class NodeFacts:
    """Properties of the node that do not change while it runs."""

    node: NodeId
    hostname: str
    version: str
    python_version: str
    region: str
    rpc_address: str | None = None
    """The host:port at which other nodes reach this one."""
    features: tuple[str, ...] = ()
    s3_endpoint: str | None = None
    s3_path_style: bool | None = None
    k2v_endpoint: str | None = None
    s3_root_domain: str | None = None
    site_root_domain: str | None = None
    s3_port: int | None = None
    """The TCP port of the S3 API, or None if it has none."""
    s3_host: str | None = None
    """The IP address or wildcard on which S3 listens."""
    s3_secure: bool = False
    """Whether the S3 port uses TLS."""
    site_port: int | None = None
    """The TCP port of the website endpoint, or None if it has none."""
    site_secure: bool = False
    placeholder_settings: tuple[str, ...] = ()
    """The settings, variables and files that are ignored, because they hold a placeholder."""
    file_system_warnings: tuple[FileSystemWarning, ...] = ()
    is_trial_restore: bool = False
