"""Upgrades the Debian package that this program was installed from."""

from __future__ import annotations

from typing import Final

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import UpdateRefused
from garage_lite.privileged.commands import World
from garage_lite.privileged.protocol import Refused
from garage_lite.updates.manifest import Installed
from garage_lite.updates.package import taken_over

OFFERED: Final = "/var/lib/garage-lite"
"""The node's directory, where it stages an update."""
KEPT: Final = "/var/cache/garage-lite-caretaker"
"""A directory owned by root, to which the update is copied."""
FILE: Final = "garage-lite.deb"
UNIT: Final = "garage-lite-update.service"
"""The systemd unit that installs the copied package."""
INSTALL_SECONDS_MAX: Final = 840.0
"""Allows for a slow memory card and for waiting on another installation."""


class Packages:
    """Replaces the installed package with an update signed by the release key."""

    def __init__(
        self,
        world: World,
        installed: Installed,
        public_key: str,
        *,
        offered: str = OFFERED,
        kept: str = KEPT,
    ) -> None:
        self._world, self._installed, self._public_key = world, installed, public_key
        self._offered, self._kept = offered, kept

    def install(self) -> str:
        """Install the update that the node has staged and return its version. Raises Refused.

        The installation restarts both the node and this service.
        """
        path = f"{self._kept}/{FILE}"
        self._world.remove(path)
        try:
            version = taken_over(
                LocalFiles(), self._offered, path, self._installed, self._public_key
            )
        except UpdateRefused as refused:
            raise Refused("bad_update", refused.message) from refused
        ran = self._world.run("systemctl", "start", UNIT, seconds=INSTALL_SECONDS_MAX)
        self._world.remove(path)
        if ran.status:
            told = self._world.run("journalctl", f"--unit={UNIT}", "--lines=5", "--output=cat")
            raise Refused("failed", f"apt-get: {told.output.strip() or ran.complaint}"[-500:])
        return version
