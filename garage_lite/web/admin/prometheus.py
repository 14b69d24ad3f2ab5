"""Writes the Prometheus text format, version 0.0.4, for /metrics.

https://prometheus.io/docs/instrumenting/exposition_formats/#text-based-format

Names and labels are written as given. Counters get no `_total` suffix, because Garage's have none.
This module must not know what is measured.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from garage_lite.core.metrics import BOUNDS_US, OVERFLOW, Counter, Histogram, Labels, RequestMetrics

CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
OVERFLOW_LABELS: Final = {"otel_metric_overflow": "true"}
"""Garage's label for the series that aggregates all label sets beyond the cardinality limit."""
_BUCKETS: Final = (*(f"{bound / 1_000_000:g}" for bound in BOUNDS_US), "+Inf")
_ESCAPES: Final = str.maketrans({"\\": "\\\\", '"': '\\"', "\n": "\\n"})

Sample = tuple[Mapping[str, str], float]
"""The labels by name, and the value."""


class Exposition:
    """The response to one scrape, built one series at a time."""

    def __init__(self) -> None:
        self._lines: list[str] = []

    @property
    def text(self) -> str:
        return "\n".join([*self._lines, ""])

    def gauge(self, name: str, help_text: str, value: float | None) -> None:
        """Add a gauge. If `value` is None (currently unknown), the series has no sample."""
        self.samples(name, help_text, "gauge", [] if value is None else [({}, value)])

    def gauges(self, name: str, help_text: str, samples: Iterable[Sample]) -> None:
        self.samples(name, help_text, "gauge", samples)

    def number(self, name: str, help_text: str, value: int) -> None:
        """Add a counter without labels."""
        self.samples(name, help_text, "counter", [({}, value)])

    def counter(
        self, name: str, help_text: str, counter: Counter, fixed: Mapping[str, str] | None = None
    ) -> None:
        """Add a counter with labels. The `fixed` labels are added to every sample."""
        found = [(_labels(counter.names, v, fixed), number) for v, number in counter.series()]
        self.samples(name, help_text, "counter", found)

    def histogram(
        self,
        name: str,
        help_text: str,
        histogram: Histogram,
        fixed: Mapping[str, str] | None = None,
    ) -> None:
        self._head(name, help_text, "histogram")
        add = self._lines.append
        for values, buckets, sum_us in histogram.series():
            labels = _text(_labels(histogram.names, values, fixed))
            comma = "," if labels else ""
            cumulative = 0
            for bound, count in zip(_BUCKETS, buckets, strict=True):
                cumulative += count
                add(f'{name}_bucket{{{labels}{comma}le="{bound}"}} {cumulative}')
            braces = f"{{{labels}}}" if labels else ""
            add(f"{name}_sum{braces} {sum_us / 1_000_000!r}")
            add(f"{name}_count{braces} {cumulative}")

    def calls(
        self,
        name: str,
        help_text: str,
        histogram: Histogram,
        fixed: Mapping[str, str] | None = None,
    ) -> None:
        """Add a counter of the observations in `histogram`."""
        found = [
            (_labels(histogram.names, values, fixed), sum(buckets))
            for values, buckets, _ in histogram.series()
        ]
        self.samples(name, help_text, "counter", found)

    def requests(self, prefix: str, what: str, requests: RequestMetrics) -> None:
        """Add a listener's request counter, error counter and duration histogram."""
        self.calls(f"{prefix}_request_counter", f"Number of {what}", requests.durations)
        errors = f"Number of {what} that resulted in errors"
        self.counter(f"{prefix}_error_counter", errors, requests.errors)
        self.histogram(f"{prefix}_request_duration", f"Duration of {what}", requests.durations)

    def samples(self, name: str, help_text: str, kind: str, samples: Iterable[Sample]) -> None:
        self._head(name, help_text, kind)
        for labels, value in samples:
            text = _text(labels)
            braces = f"{{{text}}}" if text else ""
            self._lines.append(f"{name}{braces} {value!r}")

    def _head(self, name: str, help_text: str, kind: str) -> None:
        self._lines.append(f"# HELP {name} {help_text}")
        self._lines.append(f"# TYPE {name} {kind}")


def _labels(names: Labels, values: Labels, fixed: Mapping[str, str] | None) -> Mapping[str, str]:
    if values == OVERFLOW:
        return OVERFLOW_LABELS
    return {**(fixed or {}), **dict(zip(names, values, strict=True))}


def _text(labels: Mapping[str, str]) -> str:
    return ",".join(f'{name}="{value.translate(_ESCAPES)}"' for name, value in labels.items())
