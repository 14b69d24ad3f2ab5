"""A pytest plugin that fails the test during which a worker's memory first exceeds 1 GB.

It also frees what earlier tests have left, so that the result does not depend on their order. The
processes that a test starts do not count.
"""

from __future__ import annotations

import gc
from pathlib import Path
from typing import Final

import pytest

from garage_lite.core.heap import give_back_free_memory

WORKER_BYTES_MAX: Final = 10**9
GROWTH_BYTES_MAX: Final = 100 * 10**6
"""Freeing takes some tenths of a second, so it waits until the worker has grown by this much."""


def _status_bytes(name: str) -> int:
    return int(Path("/proc/self/status").read_text().partition(f"{name}:")[2].split()[0]) * 1024


def peak_bytes() -> int:
    """Unlike `ru_maxrss`, this does not begin at the size of the process that started this one."""
    return _status_bytes("VmHWM")


def _resident_bytes() -> int:
    return _status_bytes("VmRSS")


class MemoryLimit:
    def __init__(self) -> None:
        self._has_failed = False
        self._least_bytes = _resident_bytes()

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item):
        report = yield
        if report.when == "teardown":
            self._free()
        if report.passed and not self._has_failed and (peak := peak_bytes()) > WORKER_BYTES_MAX:
            self._has_failed = True
            report.outcome = "failed"
            report.longrepr = (
                f"The worker reached {peak // 10**6} MB during {item.nodeid}. "
                f"The limit is {WORKER_BYTES_MAX // 10**6} MB."
            )
        return report

    def _free(self) -> None:
        """Simulated disks are cyclic garbage, and the C library keeps their memory afterwards."""
        resident = _resident_bytes()
        self._least_bytes = min(self._least_bytes, resident)
        if resident > self._least_bytes + GROWTH_BYTES_MAX:
            if gc.isenabled():
                gc.collect()
            give_back_free_memory()
            self._least_bytes = _resident_bytes()


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(MemoryLimit())
