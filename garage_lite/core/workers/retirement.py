"""Keeps a retiring node's files until the only other copy is complete.

A layout change ends when the rows have moved, which can be days before the blocks have. If the new
layout has one copy, the failure of a new node in that time would lose the names of all its files.
The retiring node therefore sets its rows aside, and these keep their blocks.

This module deletes those rows, because somebody has chosen to retire the node. It does so only when
every block has been handed over under the layout version that retired the node. After any further
change, the node that got the rows may be gone. The rows then stay until the owner deletes them.

    name of the set-aside rows = DATE-retiring-DIGEST OF THAT VERSION
"""

from __future__ import annotations

import logging
from typing import Final

from blake3 import blake3

from garage_lite.core.cluster.layout.shard_rows import has_data
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.disk.set_aside import SetAsideRows
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.layout.version import LayoutVersion
from garage_lite.core.ports import Clock
from garage_lite.core.workers.snapshots import snapshot_name

log = logging.getLogger(__name__)

MARK: Final = "-retiring-"
_DIGEST_BYTES: Final = 8


class RetirementCopy:
    def __init__(
        self, layout: ClusterLayout, set_aside: SetAsideRows, store: MetadataStore, clock: Clock
    ) -> None:
        self._layout = layout
        self._set_aside = set_aside
        self._store = store
        self._clock = clock
        layout.before_retiring = self._take

    @property
    def name(self) -> str | None:
        """The name of the rows that are kept for the retirement that is under way, if any are."""
        return self._name_for(self._layout.history.current)

    def _name_for(self, version: LayoutVersion) -> str | None:
        marked = [name for name in self._set_aside.names if MARK in name]
        return next((name for name in marked if name.endswith(_suffix(version))), None)

    async def _take(self, version: LayoutVersion) -> None:
        """A node whose disk is full or failing must be able to retire, so a failure is logged."""
        if version.copies > 1 or self._name_for(version) or not has_data(self._store):
            return
        name = snapshot_name(self._clock.now_us()) + _suffix(version)
        try:
            self._set_aside.check_room()
            await self._set_aside.add(name, self._store)
        except GarageLiteError as error:
            log.error(
                "This node can't keep a copy of its files while it retires: %s", error.message
            )
        else:
            log.info("This node keeps its files until all are handed over. See %s.", name)

    async def delete(self) -> None:
        """Call this only when all blocks have been handed over. Raises GarageLiteError."""
        if (name := self.name) is not None:
            await self._set_aside.delete(name)
            log.info("All blocks have been handed over, so this node deletes its copies.")


def _suffix(version: LayoutVersion) -> str:
    return MARK + blake3(version.encode()).hexdigest(_DIGEST_BYTES)
