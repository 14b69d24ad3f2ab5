"""The limit on the memory of a pytest worker, in a run of its own."""

import subprocess
import sys

import pytest

from tests.support.tiers import ROOT

TESTS = """
from tests.support import memory_limit

def test_small():
    memory_limit.WORKER_BYTES_MAX = memory_limit.peak_bytes() + 20 * 10**6

def test_large():
    assert b"x" * (memory_limit.WORKER_BYTES_MAX + 10**6)

def test_later():
    pass
"""


@pytest.mark.tier("medium")
def test_the_run_fails_and_names_the_test_that_exceeded_the_limit(tmp_path):
    (tmp_path / "test_sizes.py").write_text(TESTS)
    options = (
        "-p",
        "tests.support.memory_limit",
        "--disable-plugin-autoload",
        "--rootdir",
        tmp_path,
    )
    command = [sys.executable, "-m", "pytest", *options, tmp_path]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert done.returncode == 1, done.stdout + done.stderr
    assert "MB during test_sizes.py::test_large. The limit is" in done.stdout
    assert "1 failed, 2 passed" in done.stdout
