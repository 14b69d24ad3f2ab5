"""A cache of build directories that is shared by all checkouts of one user.

The tests use it for Debian roots, which are slow to make and rarely change. Release builds do not
use it: they always start from the packages that the mirror has now.

An entry is a copy of a directory, named by a hash of everything that the directory was made from.
The contents of the Debian mirror are not part of that hash. Instead, entries expire after a week,
whether they are used or not, so updated packages arrive within that time.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import environment

AGE_SECONDS_MAX: Final = 7 * 24 * 3600
_INCOMPLETE: Final = "incomplete"
"""Holds an entry while it is written or removed, so an interruption leaves no partial entry."""


class Cache:
    """The entries under one directory. Several processes may use it at the same time."""

    def __init__(self, directory: Path | None = None) -> None:
        home = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
        self.directory = directory or Path(home) / "garage-lite" / "build"

    def restore_or_make(
        self, target: Path, name: str, inputs: Sequence[str | Path], make: Callable[[], None]
    ) -> None:
        """Replace `target` with its cached copy, or call `make` to create it and store a copy.

        `inputs` are the strings and the files that determine the result. Files count by content.
        """
        entry = self.directory / f"{name}-{_digest(inputs)}"
        shutil.rmtree(target, ignore_errors=True)
        target.parent.mkdir(parents=True, exist_ok=True)
        with self._locked():
            if entry.exists():
                environment.say(f"using the cached {name}")
                _copy(entry / "tree", target)
                return
        make()
        with self._locked():
            if not entry.exists():
                incomplete = self.directory / _INCOMPLETE
                incomplete.mkdir()
                _copy(target, incomplete / "tree")
                environment.run(["sync", "--file-system", incomplete])
                incomplete.rename(entry)

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        """Take the cache's lock, and remove incomplete and expired entries."""
        # A Debian root contains setuid programs, which other users must not reach.
        self.directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        with (self.directory / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            incomplete = self.directory / _INCOMPLETE
            if incomplete.exists():
                shutil.rmtree(incomplete)
            for entry in list(self.directory.iterdir()):
                if entry.is_dir() and abs(time.time() - entry.stat().st_mtime) > AGE_SECONDS_MAX:
                    shutil.rmtree(entry.rename(incomplete))
            yield


def _digest(inputs: Sequence[str | Path]) -> str:
    digest = hashlib.sha256()
    for each in inputs:
        content = each.read_bytes() if isinstance(each, Path) else each.encode()
        digest.update(hashlib.sha256(content).digest())
    return digest.hexdigest()[:16]


def _copy(source: Path, target: Path) -> None:
    """Copy with owners, hard links and device files, which shutil would lose."""
    environment.run(["cp", "--archive", "--reflink=auto", source, target])
