"""What the rest of the node knows about HTTPS. The service itself is loaded on first use.

Addresses are only returned once they work, that is, while the port is open and a valid certificate
covers the name.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from garage_lite.services.certificates.service import HttpsService


class HttpsFeature:
    def __init__(self, start: Callable[[], Awaitable[HttpsService]]) -> None:
        self._start = start
        self._lock = asyncio.Lock()
        self.service: HttpsService | None = None
        """None until `load` has been called, which happens at startup if a domain was ever set."""

    async def load(self) -> HttpsService:
        async with self._lock:
            if self.service is None:
                self.service = await self._start()
            return self.service

    async def stop(self, drain_seconds: float) -> None:
        if self.service is not None:
            await self.service.stop(drain_seconds)

    def s3_url(self) -> str | None:
        """Return the public S3 endpoint, such as `https://example.org`."""
        return None if self.service is None else self.service.s3_url()

    def site_url(self, alias: str) -> str | None:
        """Return the public address of the website bucket with this global alias."""
        return None if self.service is None else self.service.site_url(alias)

    def console_url(self) -> str | None:
        """Return the console's public address, if the owner has asked for one."""
        return None if self.service is None else self.service.console_url()

    def websites(self) -> list[dict[str, str | None]] | None:
        """Return the websites under the domain, or None if no domain is set."""
        if self.service is None or self.service.settings is None:
            return None
        return [
            {"alias": alias, "host": host, "url": self.service.url(host)}
            for alias, host in self.service.websites()
        ]

    def problems(self) -> tuple[tuple[str, str], ...]:
        """Return the name of a certificate, or "", and the reason for each alert."""
        return () if self.service is None else self.service.problems()
