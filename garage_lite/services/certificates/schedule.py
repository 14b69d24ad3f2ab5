"""When to renew a certificate, when to retry, and when to alert. No I/O."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Final, Literal

from garage_lite.core.backoff import backoff
from garage_lite.core.records import stored
from garage_lite.core.text.message import said

MINUTE_MS: Final = 60_000
HOUR_MS: Final = 60 * MINUTE_MS
RETRY_FIRST_MS: Final = 15 * MINUTE_MS
"""Let's Encrypt allows five failed validations for a name in an hour."""
RETRY_MAX_MS: Final = 24 * HOUR_MS
RETRY_RATE_LIMITED_MS: Final = 3 * HOUR_MS


@stored("obtained_ms expires_ms directory_url")
@dataclass(frozen=True, slots=True)
class CertificateRecord:
    """What is known about the certificate of one name. Times are 0 if they do not apply."""

    obtained_ms: int = 0
    expires_ms: int = 0
    directory_url: str = ""
    """The CA that issued the certificate."""
    failures: int = 0
    """The attempts that have failed since the last success."""
    error: str = ""
    retry_ms: int = 0

    @property
    def renew_ms(self) -> int:
        """The time at which a third of the lifetime is left."""
        return self.expires_ms - (self.expires_ms - self.obtained_ms) // 3

    def is_valid(self, now_ms: int) -> bool:
        return now_ms < self.expires_ms

    def due_ms(self, directory_url: str, now_ms: int) -> int:
        """Return the time of the next attempt."""
        if self.retry_ms:
            # A retry that lies too far ahead was scheduled while the clock was wrong.
            return self.retry_ms if self.retry_ms <= now_ms + RETRY_MAX_MS else now_ms
        return self.renew_ms if directory_url == self.directory_url else 0

    def supersedes(self, own: CertificateRecord, now_ms: int) -> bool:
        """Return whether this certificate of another node makes an order unnecessary."""
        is_newer = self.obtained_ms > own.obtained_ms or self.directory_url != own.directory_url
        return is_newer and now_ms < min(self.renew_ms, self.expires_ms)

    def attempted(self, now_ms: int) -> CertificateRecord:
        """Return the record to save before an attempt, so that a crash loop does not repeat it."""
        return replace(self, retry_ms=now_ms + RETRY_FIRST_MS)

    def failed(self, error: str, now_ms: int, *, is_rate_limited: bool) -> CertificateRecord:
        """Return the record after a failure. The delay doubles, but less so close to expiry."""
        delay_ms = backoff(self.failures + 1, RETRY_FIRST_MS, RETRY_MAX_MS)
        if self.is_valid(now_ms):
            delay_ms = max(RETRY_FIRST_MS, min(delay_ms, (self.expires_ms - now_ms) // 4))
        if is_rate_limited:
            delay_ms = max(delay_ms, RETRY_RATE_LIMITED_MS)
        return replace(self, failures=self.failures + 1, error=error, retry_ms=now_ms + delay_ms)

    def postponed(self, error: str, now_ms: int) -> CertificateRecord:
        """Return the record after a failure in which the CA was not contacted."""
        return replace(self, error=error, retry_ms=now_ms + MINUTE_MS)

    def alert_text(self, name: str, now_ms: int) -> str:
        if not self.expires_ms:
            return said(t"{name} has no certificate. {self.error:message}")
        day = datetime.fromtimestamp(self.expires_ms // 1000, UTC).date().isoformat()
        verb = "expires" if self.is_valid(now_ms) else "expired"
        return said(
            t"The certificate for {name} {verb:message} on {day} and was not renewed."
            t" {self.error:message}"
        )

    def state(self, now_ms: int) -> Literal["pending", "valid", "failed", "expired"]:
        if self.is_valid(now_ms):
            return "valid"
        if self.expires_ms:
            return "expired"
        return "failed" if self.error else "pending"

    def needs_alert(self, *, is_essential: bool) -> bool:
        """Return whether to alert. A website that never had a certificate raises no alert, because
        its name may never have been meant to be public."""
        return bool(self.error) and (is_essential or bool(self.expires_ms))
