"""What the handlers work with: the store's verbs and the settings of this endpoint."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.store.catalog.cache import Directory
from garage_lite.core.store.k2v.service import K2v


@dataclass(frozen=True, slots=True)
class K2vContext:
    """One for each K2V endpoint."""

    directory: Directory
    k2v: K2v
    clock: Clock
    entropy: Entropy
    region: str
    has_layout: Callable[[], bool] = lambda: True
    """Whether it is said where data go; before, nothing can be stored or found."""
    log_event: Callable[..., None] | None = None
    """As that of S3's door."""
