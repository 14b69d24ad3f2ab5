"""What the provider has accepted, and when to contact it again. Pure.

A dyndns2 provider blocks a name that is updated without a change, or again after a fatal answer.
The record is therefore saved, and a restart repeats neither.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from garage_lite.core.backoff import backoff
from garage_lite.core.records import stored
from garage_lite.core.schedule import SET_BACK_MS
from garage_lite.services.dynamic_dns.protocols import PublicAddresses, Retry, UpdateFailed
from garage_lite.services.dynamic_dns.settings import DUCKDNS, DnsSettings

MINUTE_MS: Final = 60_000
CHECK_MS: Final = 5 * MINUTE_MS
CHECK_URL_MS: Final = 10 * MINUTE_MS
"""Services that show the caller's address ask for this interval."""
REFRESH_MS: Final = 28 * 24 * 60 * MINUTE_MS
"""Some providers delete a name that has had no update for 30 days."""
ALERT_MS: Final = 30 * MINUTE_MS
_PAUSES_MS: Final = {
    Retry.SOON: (MINUTE_MS, 30 * MINUTE_MS),
    Retry.LATER: (30 * MINUTE_MS, 240 * MINUTE_MS),
}
"""The first and the longest pause after failures."""


@stored(
    "ipv4 ipv6 updated_ms error is_stopped failures failing_since_ms failed_ms pause_ms may_differ",
    is_checked=True,
)
@dataclass(frozen=True, slots=True)
class DnsRecord:
    ipv4: str = ""
    ipv6: str = ""
    updated_ms: int = 0
    """When the provider accepted these addresses, or 0."""
    error: str = ""
    is_stopped: bool = False
    """Whether the error is fatal."""
    failures: int = 0
    failing_since_ms: int = 0
    failed_ms: int = 0
    pause_ms: int = 0
    may_differ: bool = False
    """Whether the provider may have other addresses, because an update got no clear answer."""

    @property
    def is_published(self) -> bool:
        """Whether the name is worth giving to other nodes."""
        return bool(self.updated_ms) and not self.is_stopped

    @property
    def needs_alert(self) -> bool:
        return self.is_stopped or self.failed_ms - self.failing_since_ms >= ALERT_MS

    def due_ms(self, settings: DnsSettings, checked_ms: int | None, now_ms: int) -> int | None:
        """Return the time of the next check, or None if there is none. `checked_ms` is the time of
        the last one with these settings since the node started."""
        if self.is_stopped:
            return None
        if self.failures:
            checked_ms, pause_ms = self.failed_ms, self.pause_ms
        else:
            pause_ms = CHECK_URL_MS if settings.check_url else CHECK_MS
        if checked_ms is None or checked_ms > now_ms + SET_BACK_MS:
            return now_ms
        return checked_ms + pause_ms

    def to_send(
        self, settings: DnsSettings, found: PublicAddresses, now_ms: int
    ) -> PublicAddresses | None:
        """Return the addresses to send, or None if no update is needed. Raises UpdateFailed."""
        is_outdated = not self._has(found, now_ms)
        if found.ipv4 is None and settings.protocol == DUCKDNS:
            # DuckDNS finds the address itself, and expects such a request every five minutes.
            return found if is_outdated else PublicAddresses()
        if found.ipv4 is None and (self.ipv4 or found.ipv6 is None):
            raise UpdateFailed(
                "The router does not tell a public IPv4 address. Turn on UPnP or NAT-PMP in its"
                " settings, or enter an address check page."
            )
        return found if is_outdated else None

    def _has(self, found: PublicAddresses, now_ms: int) -> bool:
        is_same = found.ipv4 in (None, self.ipv4) and found.ipv6 in (None, self.ipv6)
        # An update that lies in the future was made with a wrong clock.
        is_recent = self.updated_ms > 0 and abs(now_ms - self.updated_ms) < REFRESH_MS
        return is_same and is_recent and not self.may_differ

    def succeeded(self, accepted: PublicAddresses | None, now_ms: int) -> DnsRecord:
        """Return the record after a check that sent these addresses, or none."""
        if accepted is None or self._has(accepted, now_ms):
            return DnsRecord(self.ipv4, self.ipv6, self.updated_ms, may_differ=self.may_differ)
        return DnsRecord(accepted.ipv4 or self.ipv4, accepted.ipv6 or self.ipv6, max(now_ms, 1))

    def failed(self, error: UpdateFailed, now_ms: int, *, was_sent: bool = False) -> DnsRecord:
        """`was_sent` says that the provider may have received an update."""
        failures, is_stopped = self.failures + 1, error.retry is Retry.NEVER
        pause_ms = 0
        if not is_stopped:
            pause_ms = max(backoff(failures, *_PAUSES_MS[error.retry]), 1000 * error.wait_s)
        return replace(
            self,
            error=error.message,
            is_stopped=is_stopped,
            failures=failures,
            failing_since_ms=min(self.failing_since_ms, now_ms) if self.failures else now_ms,
            failed_ms=now_ms,
            pause_ms=pause_ms,
            may_differ=self.may_differ or was_sent,
        )

    def after_change(self, old: DnsSettings, new: DnsSettings) -> DnsRecord:
        """Return the record once the owner has saved the settings, which ends a failure.

        Saving the same working settings again causes no update.
        """
        is_same = replace(old, check_url="") == replace(new, check_url="")
        return self.succeeded(None, 0) if is_same and not self.is_stopped else DnsRecord()
