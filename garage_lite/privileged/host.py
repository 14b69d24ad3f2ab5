"""The box but for its disks: its clock, its Wi-Fi, its power."""

from __future__ import annotations

import hashlib
import logging
import re
from typing import Final

from garage_lite.privileged.commands import World
from garage_lite.privileged.protocol import Refused

log = logging.getLogger("garage_lite.caretaker.board")

OTHER_TOOL: Final = "NetworkManager.service"
"""Where it runs, it would undo what is done here."""
SUPPLICANT: Final = "/etc/wpa_supplicant/wpa_supplicant-{}.conf"
NETWORKS_MAX: Final = 8
_BLOCK: Final = re.compile(r"^network=\{\n.*?^\}\n", re.MULTILINE | re.DOTALL)
_COUNTRY: Final = re.compile(r"^country=.*\n", re.MULTILINE)


class Board:
    """Of one box."""

    def __init__(self, world: World) -> None:
        self._world = world

    def is_synchronised(self) -> bool:
        """Whether the clock was set by other clocks, and is kept by them. Raises Refused."""
        words = ("timedatectl", "show", "--property=NTPSynchronized", "--value")
        return self._do(*words).strip() == "yes"

    def set_clock(self, seconds: int) -> None:
        """By hand, for a box that nothing else tells the time; from then on the system keeps it
        right as soon as it can. Raises Refused, also for a clock that is right."""
        if self.is_synchronised():
            raise Refused("synchronised", "the clock is kept by time servers already")
        # By systemd's hand: it needs no right here, and works while a time server is asked for.
        words = ("systemd-run", "--quiet", "--collect", "--wait", "date", f"--set=@{seconds}")
        self._do(*words)
        ran = self._world.run("timedatectl", "set-ntp", "true")
        if ran.status:
            log.warning("No program here asks time servers: %s", ran.complaint[-500:])

    def wireless(self) -> str:
        """The first interface for Wi-Fi; "" where there is none."""
        names = self._world.names("/sys/class/net")
        return next((name for name in names if name.startswith("wl")), "")

    def join_wifi(self, network: str, passphrase: str, country: str) -> None:
        """Join a network of that name, before those that the box knows: with a wrong password it
        stays where it is. Raises Refused; OSError where that can't be written."""
        interface = self.wireless()
        if not interface:
            raise Refused("no_wifi", "this box has no Wi-Fi")
        if not self._world.run("systemctl", "is-active", "--quiet", OTHER_TOOL).status:
            raise Refused("other_tool", "NetworkManager looks after the Wi-Fi of this box")
        path = SUPPLICANT.format(interface)
        text = with_network(self._world.read(path), network, passphrase, country)
        self._world.replace(path, text, 0o600)
        unit = f"wpa_supplicant@{interface}.service"
        for verb in ("enable", "restart"):
            self._do("systemctl", verb, unit)

    def end(self, verb: str) -> None:
        """ "reboot" or "poweroff", in the order in which services want to stop. Raises Refused."""
        self._do("systemctl", "--no-block", verb)

    def _do(self, *words: str) -> str:
        """The output of a program that must succeed. Raises Refused."""
        ran = self._world.run(*words)
        if ran.status:
            raise Refused("failed", f"{' '.join(words)}: {ran.complaint[-500:]}")
        return ran.output


def with_network(text: str, network: str, passphrase: str, country: str) -> str:
    """wpa_supplicant.conf(5) with one more network, which counts more than the others. It holds the
    network's key, and not the password, which may be used elsewhere; names are in hex, so that
    nothing in them has a meaning there."""
    name = network.encode()
    access = "key_mgmt=NONE"
    if passphrase:
        key = hashlib.pbkdf2_hmac("sha1", passphrase.encode(), name, 4096, 32)
        access = f"psk={key.hex()}"
    block = f"network={{\n\tscan_ssid=1\n\tssid={name.hex()}\n\t{access}\n\tpriority=1\n}}\n"
    known = [each.replace("\tpriority=1\n", "") for each in _BLOCK.findall(text)]
    kept = [each for each in known if each != block.replace("\tpriority=1\n", "")]
    others = _BLOCK.sub("", text)
    if country:
        others = f"country={country}\n{_COUNTRY.sub('', others)}"
    return "".join([others, block, *kept[: NETWORKS_MAX - 1]])
