"""What a node remembers of failed checks and installations, so that a restart does not end their
report. The file is written only when this changes, so an idle disk can sleep."""

from __future__ import annotations

import logging
from typing import Final, NamedTuple

from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.limits import KIB
from garage_lite.core.ports import Files
from garage_lite.core.records import dumps, loads, pack, stored, unpack

log = logging.getLogger(__name__)

FILE: Final = "update-failures.json"
FAILED_CHECKS_MAX: Final = 72
FAILING_MS_MAX: Final = 3 * 86_400_000
"""Checks that have failed so often in a row, or for so long, are a problem."""
_TIMES_MS: Final = range(2**47)
"""The times that can be shown as a date."""


@stored(as_array=False, is_checked=True)
class Failures(NamedTuple):
    failing_since_ms: int | None = None
    """When the first of the checks since the last good one failed."""
    checked_ms: int | None = None
    """When that good check was."""
    check_problem: str | None = None
    install_version: str | None = None
    install_problem: str | None = None

    def after_good_check(self) -> Failures:
        return self._replace(failing_since_ms=None, checked_ms=None, check_problem=None)

    def after_failed_check(
        self, error: str, count: int, checked_ms: int | None, now_ms: int | None
    ) -> Failures:
        """`count` is the number of failures in a row since the node started. The first one proves
        nothing, because the network may not be up yet. `now_ms` is None if it can't be trusted."""
        since_ms, has_lasted = self.failing_since_ms, count >= FAILED_CHECKS_MAX
        if now_ms is not None:
            since_ms = now_ms if since_ms is None else min(since_ms, now_ms)
            has_lasted |= count > 1 and now_ms - since_ms >= FAILING_MS_MAX
        problem = error if has_lasted else self.check_problem
        return self._replace(
            failing_since_ms=since_ms, checked_ms=checked_ms, check_problem=problem
        )

    def without_install_problem(self) -> Failures:
        return self._replace(install_version=None, install_problem=None)


def load_failures(files: Files, directory: str) -> Failures:
    """A file that can't be read counts as none, because the next failures write it again."""
    try:
        content = read_whole(files, f"{directory}/{FILE}", 64 * KIB)
        found = Failures() if content is None else unpack(Failures, loads(content))
        if any((each or 0) not in _TIMES_MS for each in (found.failing_since_ms, found.checked_ms)):
            raise ValueError("a time is wrong")
    except (ValueError, OSError) as error:
        log.warning("%s is damaged, and is ignored (%s)", FILE, error)
        return Failures()
    return found


def save_failures(files: Files, directory: str, failures: Failures) -> None:
    """The file is durable on return. Raises OSError."""
    replace_whole(files, directory, FILE, dumps(pack(failures)))
