"""What the wizard asks of the machine that it sets up; appliance.py does it.

Places are folders. Disks that have to be formatted or mounted first are the caretaker's, see
disks.py.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from garage_lite.core.wire.pairing.recovery_kit import RecoveryKit

GIB = 2**30


@dataclass(frozen=True, slots=True)
class Place:
    """A folder that could hold a node's data."""

    path: str
    free_bytes: int
    total_bytes: int
    kind: str = "disk"
    """A text's last word: "disk", "usb", "sd" (a memory card), "system" (the system's own)."""
    model: str = ""
    file_system: str = ""
    holds: str = ""
    """The id of the node whose data are there already; "" for none."""
    trouble: str = ""
    """Why it can't be used, as a text's last word: "readonly", "permission", "small", "occupied",
    "filesystem", "missing"; "" if it can."""
    device: str = ""
    """The disk's name below /dev, such as sda; "" if it can't be told."""
    speed: int = 0
    """Bytes a second that could be written there; 0 where nobody has tried."""


@dataclass(frozen=True, slots=True)
class Plan:
    """All that a node's configuration needs to know."""

    path: str
    capacity: int
    zone: str
    """The place that it is in: copies are spread over different ones."""
    tags: tuple[str, ...] = ()
    """Its name, and its spot on the map as `geo:<latitude>,<longitude>`."""
    join: str = ""
    """The join string of the cluster to join; "" for a new one."""
    kit: RecoveryKit | None = None
    """Of the node that this box is to be again."""
    holds: str = ""
    """The id of the node whose data are at the path already; it goes on there."""


class Machine(Protocol):
    """The box, as far as the wizard may change it."""

    async def places(self) -> list[Place]:
        """Where data could go, the best first."""
        ...

    async def look(self, path: str) -> Place:
        """One folder, with a file written and read back; tells the speed, or `trouble`."""
        ...

    async def begin(self, plan: Plan) -> None:
        """Write the configuration and run the node, with its role in the layout. On return all its
        doors are open. Raises GarageLiteError; then nothing runs, and it may be tried again."""
        ...

    async def resume(self) -> None:
        """Try again to run a node that was set up and does not run."""
        ...

    async def give_up(self) -> None:
        """Set the configuration of a node that does not run aside, so that another may begin. Its
        data stay, wherever they are. Raises OSError."""
        ...

    @property
    def failure(self) -> str:
        """Why a node that was set up does not run; "" if it does, or if there is none."""
        ...

    @property
    def hostname(self) -> str: ...

    @property
    def s3_port(self) -> int: ...
