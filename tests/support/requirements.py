"""Ends a test that this machine cannot run: it is skipped with the reason, but fails in CI.

Tests use these functions instead of `pytest.skip`, so that CI cannot lose a test unnoticed.
"""

import os
import shutil
from typing import NoReturn

import pytest

from environment import is_ci
from tests.support.process import CLIENT_PATH


def unavailable(reason: str) -> NoReturn:
    """Skip the running test because a program, a privilege or the git history is missing."""
    __tracebackhide__ = True
    if is_ci():
        pytest.fail(f"CI must be able to run this test: {reason}", pytrace=False)
    pytest.skip(reason)


def require_programs(*names: str) -> None:
    __tracebackhide__ = True
    if missing := [name for name in names if shutil.which(name, path=CLIENT_PATH) is None]:
        unavailable(f"not installed: {', '.join(missing)}")


def require_root(purpose: str) -> None:
    __tracebackhide__ = True
    if os.geteuid() != 0:
        unavailable(f"only root can {purpose}")
