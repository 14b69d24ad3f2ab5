"""Keeps tests from changing this machine's IP addresses while another test has a page open.

Chromium aborts all its requests with ERR_NETWORK_CHANGED when any address appears or disappears.
"""

from __future__ import annotations

import fcntl
import os
import tempfile
from contextlib import contextmanager
from pathlib import Path

_LOCK = Path(tempfile.gettempdir()) / f"garage-lite-test-addresses-{os.getuid()}.lock"


@contextmanager
def _locked(mode):
    with _LOCK.open("a") as file:
        fcntl.flock(file, mode)
        yield


def stable_addresses():
    """Return a context in which no test changes an address."""
    return _locked(fcntl.LOCK_SH)


def changing_addresses():
    """Return a context in which no test has a page open."""
    return _locked(fcntl.LOCK_EX)
