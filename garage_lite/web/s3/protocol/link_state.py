"""The state of share links that all S3 listeners of a node have in common."""

from __future__ import annotations

from collections import Counter

from garage_lite.core.ids import NodeId
from garage_lite.core.store.password_hash import PasswordHasher
from garage_lite.core.store.settings import SharedSettings
from garage_lite.web.http.rate_limit import TokenRateLimiter


class LinkState:
    def __init__(self, settings: SharedSettings, node: NodeId, hasher: PasswordHasher) -> None:
        self.settings, self.node, self.hasher = settings, node, hasher
        self.tokens_by_address = TokenRateLimiter()
        self.passwords_by_address = TokenRateLimiter(10, 60)
        self.passwords_by_link = TokenRateLimiter(30, 20, source=str)
        """Allows more than one address can use, so that one visitor cannot lock out the others."""
        self.arriving: Counter[str] = Counter()
        """The bytes of running uploads that are not counted yet, by link id."""
        self.archives = 0
        """The number of zip archives that are being sent."""
        self.counts = 0
        """The number of folders whose files are being counted for a page."""
