"""Decides what a SMART report says about a drive, and when the drive is asked again. No I/O.

A *drive* is a whole physical disk. One directory can be on several, for example with RAID.

A second-hand drive has many hours, load cycles and old log entries, and none of them is a warning.
Bad sectors are one, even if the drive has replaced them. The owner can acknowledge a warning, so
its wording changes only when the drive gets worse.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from enum import Enum
from typing import Any, Final, NamedTuple

from garage_lite.core.text.message import coded, from_template, joined, said

DAY_SECONDS: Final = 86_400.0
RETRY_SECONDS: Final = 600.0
"""The pause after a reading that failed, and between two readings that I/O errors ask for."""
STALE_SECONDS: Final = 7 * DAY_SECONDS
"""For how long a result stands for a drive that is asleep or does not answer."""

FAILED_ASSESSMENT: Final = "failed self-assessment"
_SECTOR_ATTRIBUTES: Final = {
    5: "reallocated sector",
    187: "uncorrectable error",
    197: "pending sector",
    198: "uncorrectable sector",
}
_SECTOR_NAMES: Final = re.compile(r"realloc|retire|pending|unc|bad|fail|err", re.IGNORECASE)
"""Vendors reuse attribute numbers: on some SSDs, 198 counts the gigabytes read."""
_NVME_WARNINGS: Final = {
    0x01: "spare blocks running out",
    0x02: "temperature out of range",
    0x04: "degraded reliability",
    0x08: "read-only medium",
    0x10: "failed power-loss protection",
}
"""The bits of the critical warning in NVMe's health log."""
_COUNTED: Final = {
    "media error": ("{} media error", "{} media errors"),
    "pending sector": ("{} pending sector", "{} pending sectors"),
    "reallocated sector": ("{} reallocated sector", "{} reallocated sectors"),
    "uncorrectable error": ("{} uncorrectable error", "{} uncorrectable errors"),
    "uncorrectable sector": ("{} uncorrectable sector", "{} uncorrectable sectors"),
}
"""The findings that have a count, with their templates for one and for several."""
_FINDING: Final = re.compile(r"(\d+) (.+?)s?|(.+)")
_PREFIX: Final = "SMART: "


class Verdict(Enum):
    PASSED = "passed"
    WARNING = "warning"
    ASLEEP = "asleep"
    """The drive is asleep, or can't tell whether it is, and was left alone."""
    UNKNOWN = "unknown"
    """The drive has no SMART, or this machine can't read it."""
    FAILED = "failed"
    """The reading failed, and may succeed later."""


class Reading(NamedTuple):
    verdict: Verdict
    detail: str = ""
    """The warning, or why there is no result."""
    model: str = ""

    @property
    def is_conclusive(self) -> bool:
        return self.verdict in (Verdict.PASSED, Verdict.WARNING)


class DriveReading(NamedTuple):
    """The reading of a drive that the owner is shown. See `replaces`."""

    drive: str
    """The device name under /dev, or "" if no drive was found."""
    reading: Reading
    at_ms: int


def findings_of(report: Mapping[str, Any]) -> Counter[str]:
    """Return the warnings in smartctl's JSON output, each with its count or 1."""
    found: Counter[str] = Counter()
    for name, count in _findings(report):
        found[name] += count
    return +found


def _findings(report: Mapping[str, Any]) -> Iterator[tuple[str, int]]:
    nvme = report.get("nvme_smart_health_information_log", {})
    bits = [name for bit, name in _NVME_WARNINGS.items() if nvme.get("critical_warning", 0) & bit]
    # For NVMe, smartctl derives the self-assessment from these bits.
    if report.get("smart_status", {}).get("passed") is False and not bits:
        yield FAILED_ASSESSMENT, 1
    yield from ((name, 1) for name in bits)
    yield "media error", nvme.get("media_errors", 0)
    yield "write endurance used up", int(nvme.get("percentage_used", 0) >= 100)
    yield _SECTOR_ATTRIBUTES[5], report.get("scsi_grown_defect_list", 0)
    for each in report.get("ata_smart_attributes", {}).get("table", ()):
        if each["id"] in _SECTOR_ATTRIBUTES and _SECTOR_NAMES.search(each.get("name", "bad")):
            # The 48-bit value can hold further fields. The text begins with the count.
            count = re.match(r"\d+", each["raw"].get("string", ""))
            yield _SECTOR_ATTRIBUTES[each["id"]], int(count[0]) if count else each["raw"]["value"]
        if each.get("when_failed") == "now" and each.get("flags", {}).get("prefailure"):
            yield FAILED_ASSESSMENT, 1


def reading_of(report: Mapping[str, Any]) -> Reading:
    """Judge smartctl's JSON output. A drive passes only if it says so itself."""
    model = str(report.get("model_name") or report.get("scsi_model_name") or "")[:80]
    if found := findings_of(report):
        return Reading(Verdict.WARNING, _worded(found), model)
    if report.get("smart_status", {}).get("passed") is True:
        return Reading(Verdict.PASSED, "", model)
    support = report.get("smart_support", {})
    if support.get("available") and support.get("enabled") is False:
        return Reading(Verdict.UNKNOWN, coded("smart.off", "SMART is off on the disk"), model)
    why = coded("smart.silent", "the disk or its adapter reports no health")
    return Reading(Verdict.UNKNOWN, why, model)


def replaces(shown: Reading, age_s: float, new: Reading) -> bool:
    """Return whether the owner is shown a new reading instead of one of this age."""
    if new.verdict in (Verdict.ASLEEP, Verdict.FAILED) and shown.is_conclusive:
        return age_s >= STALE_SECONDS
    # An adapter that passes no SMART can't tell either whether its drive is asleep.
    return not (new.verdict is Verdict.ASLEEP and shown.verdict is Verdict.UNKNOWN)


def warning_of(readings: Iterable[Reading], known: str) -> str:
    """Return the warning for the drives of one directory, or "" if none of them warns.

    That is `known`, the warning that the owner has been given, unless something has got worse.
    """
    found: Counter[str] = Counter()
    for each in readings:
        if each.verdict is Verdict.WARNING:
            found += _parsed(each.detail)
    if not found:
        return ""
    told = _parsed(known.removeprefix(_PREFIX))
    return said(t"{_PREFIX}{_worded(told if found <= told else found)}")


def _worded(found: Mapping[str, int]) -> str:
    def one(name: str, count: int) -> str:
        return from_template(_COUNTED[name][count > 1], count) if name in _COUNTED else name

    return joined((one(*each) for each in sorted(found.items())), ", ")


def _parsed(warning: str) -> Counter[str]:
    matches = filter(None, map(_FINDING.fullmatch, warning.split(", ")))
    return Counter({each[2] or each[3]: int(each[1] or 1) for each in matches})


class Attempt(NamedTuple):
    """The last time that a drive was asked."""

    at_s: float
    """By the monotonic clock."""
    verdict: Verdict
    was_active: bool
    """Whether the drive had just been used, and was therefore awake."""
    had_errors: bool = False
    """Whether I/O errors were the reason."""


def is_due(last: Attempt | None, now_s: float, *, is_active: bool, has_new_errors: bool) -> bool:
    """Return whether to ask a drive now. `is_active` says whether it has just been used."""
    if last is None or now_s - last.at_s >= DAY_SECONDS:
        return True
    has_paused = now_s - last.at_s >= RETRY_SECONDS
    if has_new_errors and (has_paused or not last.had_errors):
        return True
    if last.verdict is Verdict.ASLEEP:
        return is_active and (has_paused or not last.was_active)
    return last.verdict is Verdict.FAILED and has_paused
