"""The dependencies of the K2V handlers: the store's services and the endpoint's settings."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from garage_lite.core.ports import Clock
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.k2v.service import K2v


@dataclass(frozen=True, slots=True)
class K2vContext:
    """The state shared by all requests of one K2V endpoint."""

    catalog: CatalogCache
    k2v: K2v
    clock: Clock
    region: str
    strict_region: bool = False
    """Whether signatures for another region are rejected."""
    key_uses: dict[str, tuple[int, str]] = field(default_factory=dict, kw_only=True)
    """Receives the time and address of each key's last request. See core/workers/key_uses.py."""
    has_layout: Callable[[], bool] = field(kw_only=True)
    """Returns whether a layout has been applied. Without one, nothing can be stored or read."""
