"""Tells the tools for a stopped node which of its data directories to use. This blocks."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from enum import Enum

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.markers import (
    KnownDirectory,
    PathState,
    decode_remembered,
    directory_at,
    is_emptied,
    marker_node,
    readable_id,
)
from garage_lite.core.disk.block.directories import REMEMBERED, read_marker
from garage_lite.core.disk.monitor import STATES, stored_healths
from garage_lite.core.errors import StorageFailed
from garage_lite.core.health.disks import DiskState
from garage_lite.core.model.rowkeys import Table, local_row
from garage_lite.core.ports import Files

CopyReader = Callable[[], tuple[StoredBlock, bytes]]
"""Returns a verified copy of a block, as stored and uncompressed. Raises OSError, BlockCorrupt."""


class Presence(Enum):
    PRESENT = "present"
    """Also a new directory, and one that is unknown because the metadata is damaged."""
    ABSENT = "absent"
    """The path has no marker that can be read. Its blocks may only be on an unmounted disk."""
    REPLACED = "replaced"
    """Another node's directory is at the path."""
    EMPTIED = "emptied"


class StoppedDirectories:
    """What the metadata knows of the data directories. Damaged rows count as missing."""

    def __init__(
        self,
        files: Files,
        paths: Iterable[str],
        get_row: Callable[[bytes], bytes | None],
        node: bytes | None = None,
    ) -> None:
        """`node` is the id in the node's key. It may differ from the owner of a snapshot."""

        def state(name: str) -> bytes | None:
            return get_row(local_row(Table.NODE, f"state/{name}".encode())) or None

        self._remembered: dict[bytes, KnownDirectory] = {}
        self._owner, self._node = "", node and node.hex()
        self.emptied_ids: set[bytes] = set()
        with suppress(StorageFailed, ValueError, TypeError):  # The doctor reports the damage.
            self._remembered = decode_remembered(state(REMEMBERED))
            self._owner = (state("owner") or b"").hex()
            healths = stored_healths(state(STATES)).items()
            emptied = {id for id, health in healths if health.state is DiskState.EMPTIED}
            self.emptied_ids = {id for id in self._remembered if id.hex() in emptied}
        self.presence = {path: self._presence(files, path.rstrip("/") or "/") for path in paths}

    def _presence(self, files: Files, path: str) -> Presence:
        try:
            here = read_marker(files, path)
        except OSError:
            here = PathState(False, None)
        if is_emptied(path, here, self._remembered, self.emptied_ids):
            return Presence.EMPTIED
        if directory_at(path, self._remembered) is None:
            return Presence.PRESENT
        if here.marker is None:
            return Presence.ABSENT
        is_known = (id := readable_id(here.marker)) is None or id in self._remembered
        is_own = not self._owner or marker_node(here.marker) in (self._owner, self._node)
        return Presence.PRESENT if is_known or is_own else Presence.REPLACED

    def paths(self, *wanted: Presence) -> list[str]:
        return [path for path, presence in self.presence.items() if presence in wanted]

    @property
    def to_read(self) -> list[str]:
        """The paths with files of this node. An absent one may lack only its marker."""
        return self.paths(Presence.PRESENT, Presence.ABSENT)

    @property
    def missing(self) -> list[str]:
        """The paths whose blocks must not be taken for lost."""
        return self.paths(Presence.ABSENT, Presence.REPLACED)
