"""The results of an offline check of a node: human-readable messages, counted and bounded.

This module must not know what is checked.
"""

from __future__ import annotations

from collections import Counter
from enum import Enum
from typing import Final, NamedTuple

FINDINGS_MAX: Final = 1_000
"""Maximum findings per check that are reported individually. Further ones are only counted."""


class Severity(Enum):
    NOTE = "note"
    """Harmless, or expected after a power failure."""
    BEHIND = "behind"
    """What a replica shows until it has received the writes that it missed."""
    DAMAGE = "damage"


class Finding(NamedTuple):
    severity: Severity
    check: str
    """One-word name of the check that produced the finding."""
    where: str
    """The file or other item that the finding is about."""
    text: str


class Findings:
    """A bounded collection of findings."""

    def __init__(self) -> None:
        self.reported: list[Finding] = []
        self.counts: Counter[tuple[str, str]] = Counter()
        """Number of findings by check and severity."""

    def note(self, check: str, where: str, text: str) -> None:
        self._add(Finding(Severity.NOTE, check, where, text))

    def damage(self, check: str, where: str, text: str) -> None:
        self._add(Finding(Severity.DAMAGE, check, where, text))

    def incomplete(self, check: str, where: str, text: str, *, may_lag: bool) -> None:
        """Report data that is absent or outdated, which is damage unless the replica may lag."""
        self._add(Finding(Severity.BEHIND if may_lag else Severity.DAMAGE, check, where, text))

    def _add(self, finding: Finding) -> None:
        group = (finding.check, finding.severity.value)
        self.counts[group] += 1
        if self.counts[group] <= FINDINGS_MAX:
            self.reported.append(finding)

    @property
    def is_behind(self) -> bool:
        return any(severity == Severity.BEHIND.value for _, severity in self.counts)

    @property
    def sound(self) -> bool:
        return not any(severity == Severity.DAMAGE.value for _, severity in self.counts)
