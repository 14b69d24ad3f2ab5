"""A pytest plugin that writes the time, memory and failure of every test to a file.

`--times=FILE` turns it on. The file has one line per test, in the columns of `tiers.Result`, and
packaging/testrun.py sums them for each part.
"""

from __future__ import annotations

import csv
import os
import resource
from pathlib import Path

import pytest

from tests.support.tiers import Result


def _cpu_seconds() -> float:
    """Of this process, and of the child processes that it has waited for."""
    return sum(os.times()[:4])


class Meter:
    """Adds measurements to each report, in the process that runs the tests."""

    def __init__(self, tier_of) -> None:
        self._tier_of = tier_of
        self._cpu_seconds = 0.0

    def pytest_runtest_logstart(self) -> None:
        self._cpu_seconds = _cpu_seconds()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item: pytest.Item):
        report = yield
        peak_mib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024
        report.measured = (self._tier_of(item), _cpu_seconds() - self._cpu_seconds, peak_mib)
        return report


class Recorder:
    """Writes a line as each test ends, so that an interrupted run also leaves its times."""

    def __init__(self, path: Path) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        self._file = path.open("w", buffering=1, newline="")
        self._writer = csv.writer(self._file, "excel-tab", lineterminator="\n")
        self._writer.writerow(Result._fields)
        self._phases: dict[str, list[pytest.TestReport]] = {}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._phases.setdefault(report.nodeid, []).append(report)
        if report.when in ("setup", "call"):
            return
        phases = self._phases.pop(report.nodeid)
        # The report of a worker that crashed has no measurements.
        part, cpu_seconds, peak_mib = getattr(report, "measured", ("crashed", 0, 0))
        seconds = round(sum(phase.duration for phase in phases), 3)
        failure = next((_short_summary(phase) for phase in phases if phase.failed), "")
        self._writer.writerow(
            Result(part, seconds, round(cpu_seconds, 2), peak_mib, report.nodeid, failure)
        )

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._writer.writerow(Result("uncollected", 0, 0, 0, report.nodeid, "import failed"))

    def pytest_unconfigure(self) -> None:
        self._file.close()


def _short_summary(report: pytest.TestReport) -> str:
    """The start of the error, and the innermost line of the tests on its way."""
    crash = getattr(report.longrepr, "reprcrash", None)
    if crash is None:
        return " ".join(report.longreprtext.split())[:400] or "failed"
    lines = report.longreprtext.splitlines()
    places = [line.split()[0] for line in lines if line.startswith("tests/") and ".py:" in line]
    return " ".join([*places[-3:], *crash.message.split()])[:600]
