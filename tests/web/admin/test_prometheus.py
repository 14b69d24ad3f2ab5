"""Tests that a Prometheus client reads the instruments' values from the text of /metrics."""

from __future__ import annotations

import pytest
from prometheus_client.parser import text_string_to_metric_families

from garage_lite.core.metrics import SETS_MAX, Counter, Histogram, RequestMetrics
from garage_lite.web.admin.prometheus import Exposition

Samples = dict[tuple[str, tuple[tuple[str, str], ...]], float]


def read(page: Exposition) -> Samples:
    """Parse the samples, and remove the suffix that the client's parser appends to counters."""
    families = text_string_to_metric_families(page.text)
    return {
        (sample.name.removesuffix("_total"), tuple(sorted(sample.labels.items()))): sample.value
        for family in families
        for sample in family.samples
    }


def test_labels_of_any_content_arrive_as_they_are() -> None:
    counter = Counter("host", "method")
    odd = 'a"b\\c\nd{e="f"} 7'
    counter.add((odd, "GET"), 3)
    page = Exposition()
    page.counter("web_request_counter", "told", counter, {"from": odd})
    labels = (("from", odd), ("host", odd), ("method", "GET"))
    assert read(page) == {("web_request_counter", labels): 3}


def test_a_histogram_is_cumulative_and_in_seconds() -> None:
    times = Histogram()
    for took_us in (500, 1000, 1001, 200_000_000):
        times.observe(took_us)
    page = Exposition()
    page.histogram("block_read_duration", "told", times)
    found = read(page)
    assert found["block_read_duration_bucket", (("le", "0.001"),)] == 2
    assert found["block_read_duration_bucket", (("le", "0.0015"),)] == 3
    assert found["block_read_duration_bucket", (("le", "100"),)] == 3
    assert found["block_read_duration_bucket", (("le", "+Inf"),)] == 4
    assert found["block_read_duration_count", ()] == 4
    assert found["block_read_duration_sum", ()] == 200.002501
    assert len(found) == 34 + 2


@pytest.mark.tier("medium")
def test_a_listener_has_three_series_and_overflow_is_marked() -> None:
    requests = RequestMetrics("host")
    for number in range(SETS_MAX + 2):
        requests.record((f"{number}",), 404, 10)
    page = Exposition()
    page.requests("web", "requests", requests)
    found = read(page)
    overflow = (("otel_metric_overflow", "true"),)
    assert found["web_request_counter", overflow] == 2
    assert found["web_error_counter", overflow] == 2
    assert found["web_request_duration_count", overflow] == 2
    assert found["web_error_counter", (("host", "0"), ("status_code", "404"))] == 1


def test_what_is_not_known_has_no_sample() -> None:
    page = Exposition()
    page.gauge("garage_local_disk_avail", "told", None)
    page.gauge("cluster_healthy", "told", 1)
    assert read(page) == {("cluster_healthy", ()): 1}
