"""Asks a drive for its SMART report with smartctl, without waking it.

The privileged service uses this, and so does a node that has no such service.
"""

from __future__ import annotations

import json
import re
from typing import Any, Final

from garage_lite.core.health.smart import Reading, Verdict, reading_of
from garage_lite.core.text.message import coded
from garage_lite.privileged.commands import HostSystem
from garage_lite.privileged.protocol import Refused

SMARTCTL_SECONDS_MAX: Final = 30
_QUERY: Final = ("smartctl", "--json", "--info", "--health", "--attributes")
_UNLESS_ASLEEP: Final = "--nocheck=standby,3,5"
"""Exit with 3 if the drive is asleep, and with 5 if it can't tell. smartctl 7.3 added the 5."""
_SAT: Final = "--device=sat"
_VIRTUAL: Final = re.compile(r"^(x?vd|loop|[nr]bd)|QEMU|VBOX|VMware|Virtual")
"""In the name, vendor or model of a drive. An emulated drive may say that it is healthy."""


def read_smart(system: HostSystem, drive: str, is_active: bool) -> Reading:
    """Read the drive with this name under /dev. This blocks.

    Many USB adapters can't tell whether their drive is asleep. Such a drive is read only if
    `is_active` says that it has just been used.
    """
    if drive not in system.names("/sys/block"):
        return Reading(Verdict.FAILED, coded("smart.absent", "the disk is not connected"))
    if drive.startswith("mmcblk"):
        return Reading(Verdict.UNKNOWN, coded("smart.card", "a memory card has no SMART"))
    try:
        names = [system.read(f"/sys/block/{drive}/device/{each}") for each in ("vendor", "model")]
        reading = _attempt(system, drive, is_active)
    except OSError as error:
        why = coded(
            "smart.not_run", t"smartctl can't be run: {error.strerror:message}", names="why"
        )
        return Reading(Verdict.UNKNOWN, why)
    if reading.verdict is not Verdict.WARNING and _VIRTUAL.search(" ".join([drive, *names])):
        return Reading(Verdict.UNKNOWN, coded("smart.virtual", "it is a virtual disk"))
    return reading


def _attempt(system: HostSystem, drive: str, is_active: bool) -> Reading:
    try:
        return _read(system, drive, is_active)
    except Refused as refused:
        return Reading(
            Verdict.UNKNOWN if refused.code == "missing" else Verdict.FAILED, refused.message
        )
    except ValueError, LookupError, TypeError, AttributeError:
        return Reading(Verdict.FAILED, coded("smart.garbled", "smartctl's output can't be read"))


def _read(system: HostSystem, drive: str, is_active: bool) -> Reading:
    def ask(*options: str) -> tuple[int, dict[str, Any], str]:
        result = system.run(*_QUERY, *options, f"/dev/{drive}", seconds=SMARTCTL_SECONDS_MAX)
        report = json.loads(result.output)
        messages = report.get("smartctl", {}).get("messages", ())
        return result.status, report, "\n".join(each["string"] for each in messages)

    # The commands with which smartctl detects the type of a SATA drive can spin it up.
    is_sata = system.read(f"/sys/block/{drive}/device/vendor").strip() == "ATA"
    device_type = [_SAT] if is_sata else []
    status, report, messages = ask(*device_type, _UNLESS_ASLEEP)
    if "Unknown USB bridge" in messages:  # Nearly all of them translate ATA commands this way.
        device_type = [_SAT]
        status, report, messages = ask(_SAT, _UNLESS_ASLEEP)
    if "Device is in STANDBY" in messages:
        return Reading(Verdict.ASLEEP, coded("smart.asleep", "the disk was asleep when asked"))
    # smartctl takes a failure of the power mode check for the mode SLEEP.
    if status in (3, 5) or "Device is in SLEEP" in messages or "INVALID ARGUMENT" in messages:
        if not is_active:
            return Reading(Verdict.ASLEEP)
        status, report, messages = ask(*device_type)
    if any(each in messages for each in ("Permission denied", "Operation not permitted")):
        return Reading(Verdict.UNKNOWN, coded("smart.denied", "this user may not read SMART"))
    if "open device" in messages:  # as in a container that has only the disk's file system
        return Reading(Verdict.UNKNOWN, coded("smart.closed", "smartctl can't open the disk"))
    return reading_of(report)
