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
_held = []


@contextmanager
def _locked(mode):
    """flock lets new readers overtake a writer for ever, so they queue at a second lock. A process
    that already has a page open skips the queue, because the writer is waiting for it."""
    with _LOCK.open("a") as file:
        with _LOCK.with_suffix(".queue").open("a") as queue:
            if not _held:
                fcntl.flock(queue, fcntl.LOCK_EX)
            fcntl.flock(file, mode)
        _held.append(file)
        try:
            yield
        finally:
            _held.remove(file)


def stable_addresses():
    """Return a context in which no test changes an address."""
    return _locked(fcntl.LOCK_SH)


def changing_addresses():
    """Return a context in which no test has a page open."""
    return _locked(fcntl.LOCK_EX)
