"""Controls the machine's clock, Wi-Fi, name and power, and reads its log."""

from __future__ import annotations

import json
import logging
from typing import Final

from garage_lite.core.limits import KIB
from garage_lite.core.text.message import said
from garage_lite.core.text.wifi import with_network
from garage_lite.privileged.commands import HostSystem
from garage_lite.privileged.disks import UNITS
from garage_lite.privileged.protocol import RESPONSE_BYTES_MAX, Refused

log = logging.getLogger(__name__)

NETWORK_MANAGER_UNIT: Final = "NetworkManager.service"
"""If NetworkManager is running, it would undo the Wi-Fi changes made here."""
SUPPLICANT: Final = "/etc/wpa_supplicant/wpa_supplicant-{}.conf"
START_WITH_ADAPTER: Final = """\
# Made by Garage Lite when a Wi-Fi network was set in its console.
[Install]
WantedBy=
WantedBy=sys-subsystem-net-devices-%i.device
"""
"""A drop-in that starts wpa_supplicant when its adapter appears. If it were started at boot, the
network and the node would wait for an adapter that has been unplugged."""
_SYSTEM_UPDATE_UNITS: Final = (
    "--unit=apt-daily-upgrade",
    "--unit=garage-lite-repair",
    "--unit=garage-lite-boot",
)
LOG_SECTIONS: Final = {
    "Garage Lite": ("--unit=garage-lite*", "--lines=1000"),
    "Log of the system updates": (*_SYSTEM_UPDATE_UNITS, "--lines=300"),
    "System warnings": ("--priority=warning", "--lines=300"),
}
"""The parts of the journal that `read_log` returns, with their options for journalctl."""
SAVED_LOG: Final = "/var/log/garage-lite"
SAVED_SECTIONS: Final = {
    "Starts": (("starts.log",), 4 * KIB),
    "Warnings before the last crash or power cut": (("before-crash.log",), 18 * KIB),
    "Saved warnings": (("warnings.log.1", "warnings.log"), 40 * KIB),
}
"""What an image keeps there across restarts: the files of each part, and its size in the report."""
PSTORE: Final = "/var/lib/systemd/pstore"
"""Where systemd keeps, for two weeks, the kernel's last messages that a PC's firmware has saved."""
PANIC_BYTES_MAX: Final = 12 * KIB


class HostControl:
    """The clock, Wi-Fi and power of one machine."""

    def __init__(self, system: HostSystem) -> None:
        self._system = system

    def is_synchronised(self) -> bool:
        """Return whether the clock is synchronised with time servers. Raises Refused."""
        argv = ("timedatectl", "show", "--property=NTPSynchronized", "--value")
        return self._run_checked(*argv).strip() == "yes"

    def set_clock(self, seconds: int) -> None:
        """Set the clock manually on a machine that has no time source.

        NTP is then enabled, so that it takes over as soon as it can. Raises Refused on failure, or
        if the clock is already synchronised.
        """
        if self.is_synchronised():
            raise Refused("synchronised", "the clock is already synchronized with time servers")
        # Running `date` through systemd needs no capability in this process and works while NTP is
        # enabled.
        argv = ("systemd-run", "--quiet", "--collect", "--wait", "date", f"--set=@{seconds}")
        self._run_checked(*argv)
        result = self._system.run("timedatectl", "set-ntp", "true")
        if result.status:
            log.warning("No time synchronization service is available: %s", result.stderr[-500:])

    def wifi_interface(self) -> str:
        """Return the name of the first Wi-Fi interface, or "" if there is none."""
        names = self._system.names("/sys/class/net")
        return next((name for name in names if name.startswith("wl")), "")

    def join_wifi(self, network: str, passphrase: str, country: str) -> None:
        """Add a Wi-Fi network with priority over the known ones, and connect to it.

        If the passphrase is wrong, the machine stays on its current network. Raises Refused, or
        OSError if the configuration cannot be written.
        """
        interface = self.wifi_interface()
        if not interface:
            raise Refused("no_wifi", "this box has no Wi-Fi")
        if not self._system.run("systemctl", "is-active", "--quiet", NETWORK_MANAGER_UNIT).status:
            raise Refused("other_tool", "the Wi-Fi of this box is managed by NetworkManager")
        path = SUPPLICANT.format(interface)
        text = with_network(self._system.read(path), network, passphrase, country)
        self._system.replace(path, text, 0o600)
        unit = f"wpa_supplicant@{interface}.service"
        self._system.replace(f"{UNITS}/{unit}.d/garage-lite.conf", START_WITH_ADAPTER)
        for action in ("disable", "enable", "restart"):  # `reenable` fails on an instance
            self._run_checked("systemctl", action, unit)

    def set_hostname(self, name: str) -> None:
        """Rename the machine. Running services keep the old name until they restart. Raises
        Refused."""
        self._run_checked("hostnamectl", "set-hostname", name)

    def read_log(self) -> dict[str, str]:
        """Return the newest lines of each of LOG_SECTIONS, after what was saved from earlier
        starts. Raises Refused."""
        argv = ("journalctl", "--no-pager", "--quiet", "--no-hostname", "--output=short-iso")
        saved = self._saved_log()
        size_max = (RESPONSE_BYTES_MAX - len(json.dumps(saved))) // len(LOG_SECTIONS) - 1024
        return saved | {
            title: newest_lines(self._run_checked(*argv, *options), size_max)
            for title, options in LOG_SECTIONS.items()
        }

    def _saved_log(self) -> dict[str, str]:
        found = {
            title: newest_lines("".join(self._read(f"{SAVED_LOG}/{n}") for n in names), size_max)
            for title, (names, size_max) in SAVED_SECTIONS.items()
        }
        found["Last kernel panic"] = newest_lines(self._last_panic(), PANIC_BYTES_MAX)
        return {title: text for title, text in found.items() if text}

    def _last_panic(self) -> str:
        """The folders are named after the time and the number of each record."""
        folder = PSTORE
        for _ in range(2):
            if numbers := [name for name in self._system.names(folder) if name.isdecimal()]:
                folder += f"/{max(numbers, key=int)}"
        return self._read(f"{folder}/dmesg.txt")

    def _read(self, path: str) -> str:
        try:
            return self._system.read(path)
        except OSError as error:  # A damaged card is when the rest of the report is needed.
            return said(t"{path} can't be read: {error.strerror:message}\n")

    def shut_down(self, action: str) -> None:
        """Shut down in order, stopping services first. `action` is "reboot" or "poweroff". Raises
        Refused."""
        self._run_checked("systemctl", "--no-block", action)

    def _run_checked(self, *argv: str) -> str:
        """Run a command and return its output. Raises Refused if it fails."""
        result = self._system.run(*argv)
        if result.status:
            raise Refused("failed", f"{' '.join(argv)}: {result.stderr[-500:]}")
        return result.output


def newest_lines(text: str, size_max: int) -> str:
    """Return the last lines of `text` that take at most `size_max` bytes in JSON. Very long lines
    are shortened."""
    kept: list[str] = []
    for line in reversed(text.splitlines()):
        kept.append(f"{line[:2000]}\n")
        size_max -= len(json.dumps(kept[-1]))
        if size_max < 0:
            kept.pop()
            break
    return "".join(reversed(kept))
