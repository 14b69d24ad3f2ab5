"""Decides whether a failed file system is checked again. No I/O.

The limit counts the time for which the box has run with the file system working. A wrong clock or
a reboot therefore grants no further check, and neither does waiting with a broken disk.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import Enum
from typing import Final

from garage_lite.core.records import stored

CHECKS_MAX: Final = 3
PERIOD_SECONDS: Final = 7 * 86_400


class Stage(Enum):
    """How far the last check has got. The values are stored."""

    DONE = "done"
    REQUESTED = "requested"
    """The process restarts to close the node's files, and the next one makes the check."""
    CHECKING = "checking"
    UNMOUNTED = "unmounted"
    """The check did not end, and may have left the file system unmounted."""


@stored("ages_s stage is_given_up has_metadata has_unrecorded_errors", as_array=True)
@dataclass(frozen=True, slots=True)
class CheckHistory:
    """The recent checks of one file system."""

    ages_s: tuple[float, ...] = ()
    stage: Stage = Stage.DONE
    is_given_up: bool = False
    """Whether the owner has been told that the box leaves the disk alone."""
    has_metadata: bool = False
    has_unrecorded_errors: bool = False
    """Whether the node has yet to store that the disk is failing."""

    @property
    def may_check(self) -> bool:
        return not self.is_given_up and len(self.ages_s) < CHECKS_MAX

    def with_check(self, *, has_metadata: bool) -> CheckHistory:
        return CheckHistory((*self.ages_s, 0), Stage.REQUESTED, False, has_metadata, True)

    def after_working(self, seconds: float) -> CheckHistory:
        ages_s = tuple(age + seconds for age in self.ages_s if age + seconds < PERIOD_SECONDS)
        return replace(self, ages_s=ages_s, is_given_up=self.is_given_up and bool(ages_s))
