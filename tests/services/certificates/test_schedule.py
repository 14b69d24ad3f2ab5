"""Tests when certificates are renewed and retried, and when they raise alerts."""

from __future__ import annotations

from garage_lite.core.health.conditions import conditions
from garage_lite.services.certificates.schedule import HOUR_MS, MINUTE_MS, CertificateRecord
from tests.core.health.services import loaded, observing

DAY_MS = 24 * HOUR_MS
CA = "https://ca.test/dir"
ISSUED = CertificateRecord(DAY_MS, 91 * DAY_MS, CA)


def attempts(record, until_ms):
    """Return the times of the attempts if all of them fail."""
    times, now_ms = [], 0
    while (now_ms := record.due_ms(CA, now_ms)) < until_ms:
        times.append(now_ms)
        record = record.failed("refused", now_ms, is_rate_limited=False)
    return times


def test_renewal_starts_with_a_third_of_the_lifetime_left():
    assert ISSUED.due_ms(CA, DAY_MS) == 61 * DAY_MS
    assert ISSUED.due_ms("https://other.test/dir", DAY_MS) == 0


def test_failures_stay_below_the_rate_limit_and_never_stop():
    for record in (CertificateRecord(), ISSUED):
        times = attempts(record, 200 * DAY_MS)
        assert all(fifth - first >= HOUR_MS for first, fifth in zip(times, times[4:], strict=False))
        assert all(after - one <= DAY_MS for one, after in zip(times, times[1:], strict=False))
    assert attempts(ISSUED, ISSUED.expires_ms)[-1] > ISSUED.expires_ms - HOUR_MS


def test_delays_of_other_outcomes():
    assert ISSUED.failed("limit", 0, is_rate_limited=True).retry_ms == 3 * HOUR_MS
    assert ISSUED.attempted(0).due_ms(CA, 0) == 15 * MINUTE_MS
    postponed = ISSUED.postponed("no lego", 0)
    assert (postponed.failures, postponed.due_ms(CA, 0)) == (0, MINUTE_MS)


def test_a_retry_scheduled_by_a_wrong_clock_is_due():
    record = CertificateRecord().failed("refused", 900 * DAY_MS, is_rate_limited=False)
    assert record.due_ms(CA, DAY_MS) == DAY_MS


def test_alerts():
    assert not ISSUED.needs_alert(is_essential=True)
    failed = ISSUED.failed("Refused.", ISSUED.renew_ms, is_rate_limited=False)
    assert failed.needs_alert(is_essential=False)
    assert failed.alert_text("a.org", ISSUED.renew_ms) == (
        "The certificate for a.org expires on 1970-04-02 and was not renewed. Refused."
    )
    never = CertificateRecord().failed("Refused.", 0, is_rate_limited=False)
    assert never.needs_alert(is_essential=True) and not never.needs_alert(is_essential=False)


def test_one_failed_certificate_does_not_hide_another():
    observed = observing(https=loaded(problems=(("a.org", "no"), ("b.org", "no"))))
    assert len({each.key for each in conditions(observed)}) == 2
