"""Notices when the supply voltage of a Raspberry Pi is too low, where its kernel shows that.

Debian's kernels have neither the sensor `rpi_volt` nor `get_throttled`. With them, only a Raspberry
Pi 5 tells anything: whether low voltage has switched it off since its supply was plugged in.

That bit outlasts restarts, and some supplies set it falsely, so the owner can acknowledge a report.
Low voltage that switches the board off again sets the same bit. It shows only as a start of the
machine before which the node was not stopped.
"""

from __future__ import annotations

import asyncio
import logging
import math
from dataclasses import dataclass
from typing import Final

from garage_lite.core.disk.fs.atomic import read_file
from garage_lite.core.ports import Clock, Files
from garage_lite.core.records import pack, unpack
from garage_lite.core.workers.runtime.job_files import JobFiles

log = logging.getLogger(__name__)

POLL_SECONDS: Final = 2.0
"""The sensor shows a drop for only this long."""
SEARCH_SECONDS: Final = 600.0
_POWER_RESET: Final = "firmware/devicetree/base/chosen/power/power_reset"
_RESET_BY_LOW_VOLTAGE: Final = 1 << 1
_THROTTLED: Final = (
    "devices/platform/soc/soc:firmware/get_throttled",
    "devices/platform/soc@107c000000/soc@107c000000:firmware/get_throttled",
)
_IS_LOW: Final = 1 << 0
_WAS_LOW: Final = 1 << 16
_RECORD: Final = "acknowledged"


@dataclass(frozen=True, slots=True)
class Acknowledged:
    """What the board showed when the owner acknowledged its report, or when the node last ran."""

    boot_id: str
    has_reset: bool
    was_low: bool
    is_stopped: bool

    def covers(self, boot_id: str, has_reset: bool) -> bool:
        """Return whether the board still shows the same report when the node starts."""
        return boot_id == self.boot_id or (has_reset and self.has_reset and self.is_stopped)


class VoltageWatcher:
    def __init__(self, files: Files, clock: Clock, state: JobFiles, sysfs: str = "/sys") -> None:
        self._files, self._clock, self._state, self._sysfs = files, clock, state, sysfs
        self._boot_id, self._is_acknowledged = "", False
        self._sensors: list[str] = []
        self._has_reset = self._was_low = False
        self._low_us: int | None = None

    def seconds_since_low(self) -> float | None:
        """Return the time since the voltage was last too low, or None if it has not been."""
        if self._is_acknowledged and self._low_us is None:
            return math.inf
        if self._has_reset:  # Only unplugging the supply clears that, so it lasts until then.
            return 0
        return None if self._low_us is None else (self._clock.monotonic_us() - self._low_us) / 1e6

    async def run(self) -> None:
        """Watch until cancelled."""
        await self._load()
        try:
            while True:
                await asyncio.to_thread(self.check)
                if self._is_acknowledged and self._low_us is not None:
                    await self._renew(is_valid=False)
                await asyncio.sleep(POLL_SECONDS if self._sensors else SEARCH_SECONDS)
        finally:
            if self._is_acknowledged:
                await self._renew(is_valid=self._low_us is None, is_stopped=True)

    async def acknowledge(self) -> None:
        """End the report until the voltage is low again. Raises OSError."""
        await self._save(is_stopped=False)
        self._is_acknowledged, self._low_us = True, None

    async def _load(self) -> None:
        boot_id = await asyncio.to_thread(self._read, "../proc/sys/kernel/random/boot_id")
        self._boot_id = boot_id.decode().strip()
        try:
            if (stored := await self._state.read(_RECORD)) is None:
                return
            known = unpack(Acknowledged, stored)
        except (OSError, ValueError) as error:
            log.warning("The acknowledgement of low voltage can't be read: %s", error)
            return
        self._is_acknowledged = True  # until the board has been read
        self._was_low = known.was_low and known.boot_id == self._boot_id
        await asyncio.to_thread(self._search)
        await self._renew(is_valid=known.covers(self._boot_id, self._has_reset))

    async def _renew(self, *, is_valid: bool, is_stopped: bool = False) -> None:
        self._is_acknowledged = is_valid
        try:
            await (self._save(is_stopped=is_stopped) if is_valid else self._state.remove(_RECORD))
        except OSError as error:
            log.warning("The acknowledgement of low voltage can't be updated: %s", error)

    async def _save(self, *, is_stopped: bool) -> None:
        record = Acknowledged(self._boot_id, self._has_reset, self._was_low, is_stopped)
        await self._state.save(_RECORD, pack(record))

    def check(self) -> None:
        """Read the sensors. This blocks."""
        if not self._sensors:
            self._search()
        for path in self._sensors:
            try:
                bits = int(self._read(path), 16)
            except ValueError:  # The firmware did not answer, which says nothing of the voltage.
                continue
            if bits & _IS_LOW or (bits & _WAS_LOW and not self._was_low):
                self._low_us = self._clock.monotonic_us()
            self._was_low = bool(bits & _WAS_LOW)

    def _search(self) -> None:
        self._has_reset = bool(int.from_bytes(self._read(_POWER_RESET)) & _RESET_BY_LOW_VOLTAGE)
        folder = f"{self._sysfs}/class/hwmon"
        names = self._files.names(folder) if self._files.exists(folder) else []
        monitors = [f"class/hwmon/{name.rstrip('/')}" for name in names]
        self._sensors = [
            f"{each}/in0_lcrit_alarm"
            for each in monitors
            if self._read(f"{each}/name").strip() == b"rpi_volt"
        ] or [path for path in _THROTTLED if self._read(path)]

    def _read(self, path: str) -> bytes:
        """Return nothing if the kernel lacks the file, or can't read the sensor."""
        try:
            return read_file(self._files, f"{self._sysfs}/{path}", 64)
        except OSError:
            return b""
