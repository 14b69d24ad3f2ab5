"""What the console knows of the data that "Set up again" has set aside. appliance/old_data.py
implements it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import NamedTuple, Protocol


class OldFolder(NamedTuple):
    path: str
    size: int | None
    """An estimate in bytes, or None if the folder can't be measured."""
    device: int
    free_bytes: int
    """The free space of its disk."""


class OldNode(NamedTuple):
    """The folders of one earlier node of this machine."""

    name: str
    """What follows `.old-node-` in the names of its folders."""
    at_ms: int
    """When they were set aside."""
    folders: tuple[OldFolder, ...]
    """Those that are present. There is at least one."""
    absent: tuple[str, ...] = ()
    """The paths of the others, whose disks may be unplugged."""
    is_partly_deleted: bool = False

    @property
    def size(self) -> int:
        return sum(folder.size or 0 for folder in self.folders)


class OldData(Protocol):
    nodes: list[OldNode] | None
    """The result of the last `refresh`, oldest first, or None before the first."""
    failure: str
    """Why the last deletion has failed, or ""."""

    @property
    def is_deleting(self) -> bool: ...

    async def refresh(self, places: Iterable[str] = ()) -> list[OldNode]:
        """Look at the disks, and also for unknown folders in the data locations `places`."""
        ...

    async def delete(self, name: str, at_ms: int, paths: Collection[str]) -> None:
        """Begin to delete exactly these folders of one `OldNode`.

        Raises GarageLiteError or OSError, and then deletes nothing.
        """
        ...
