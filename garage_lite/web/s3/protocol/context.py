"""The dependencies of the S3 handlers: the store's services and the endpoint's settings."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from garage_lite.core.model.cors import CorsDocument
from garage_lite.core.model.lifecycle import Calendar
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.store.buckets import Buckets
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.copy import Copies
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.multipart.service import Uploads
from garage_lite.core.store.objects.service import Objects
from garage_lite.web.s3.protocol.link_state import LinkState
lazy from garage_lite.web.converter import Converter


@dataclass(frozen=True, slots=True)
class S3Settings:
    """The part of the configuration that is visible to S3 clients."""

    region: str
    root_domain: str | None = None
    """Suffix of virtual-hosted-style host names, with or without a leading dot."""
    public_endpoint: str | None = None
    """URL at which clients reach this endpoint, used to build Location values."""
    public_endpoint_path_style: bool | None = None
    secure: bool = False
    """Whether this endpoint terminates TLS itself."""
    host_id: str = "garage-lite"
    """Identifies this node in responses (HostId)."""
    trusted_proxies: tuple[str, ...] = ()
    strict_region: bool = False
    """Whether requests for another region are rejected."""
    signature_v2: bool = True
    """Whether Signature Version 2 is accepted."""
    default_cors: CorsDocument | None = None
    """The CORS rules for requests to anything but a bucket with rules of its own."""
    more_root_domains: tuple[str, ...] = ()
    """Further suffixes like `root_domain`."""


@dataclass(frozen=True, slots=True)
class S3Context:
    """The state shared by all requests of one S3 endpoint."""

    catalog: CatalogCache
    objects: Objects
    uploads: Uploads
    copies: Copies
    listing: Listing
    buckets: Buckets
    clock: Clock
    entropy: Entropy
    settings: S3Settings
    calendar: Calendar = Calendar()
    """The calendar by which lifecycle rules expire objects."""
    has_layout: Callable[[], bool] = field(kw_only=True)
    """Returns whether a layout has been applied. Without one, nothing can be stored or read."""
    links: LinkState = field(kw_only=True)
    key_uses: dict[str, tuple[int, str]] = field(default_factory=dict, kw_only=True)
    """Receives the time and address of each key's last request. See core/workers/key_uses.py."""
    with_node_names: Callable[[str], str] = field(default=str, kw_only=True)
    """Adds the names of the nodes that an error message mentions."""
    is_ready: Callable[[], bool] = lambda: False
    """Returns whether enough nodes are up for reads and writes."""
    converter: Callable[[], Converter | None] = field(default=lambda: None, kw_only=True)
    """Returns the client of the thumbnail service, if this machine has one that works."""
    metrics: Callable[[], Awaitable[str]] | None = None
    """Returns the node's metrics. It is None unless they are public on this endpoint."""
