"""Finds the key under which a restore brings a version back. It reads, and writes nothing.

`core/store/restore_plan.py` decides whether the version may replace the file that has its path.
Otherwise it gets a numbered name, such as `report (2).odt`.
"""

from __future__ import annotations

import re
from contextlib import AbstractAsyncContextManager
from typing import Final, NamedTuple

from garage_lite.core.errors import NotAllowedHere
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.listing.pages import version_entry
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.restore_plan import (
    Occupant,
    Placement,
    Rules,
    Wanted,
    has_same_content,
    is_equivalent,
    numbered_names,
    placement,
    placement_if_free,
    placement_if_taken,
    would_go_to_bin,
)
from garage_lite.core.store.versions.rename_copy import turn
from garage_lite.core.text.message import coded

_NUMBERS: Final = re.compile(rb" \(\d+\)")
_NO_NAME: Final = coded(
    "restore.no_name", "Another file has its name, and no numbered name is free. Rename that file."
)


class Place(NamedTuple):
    placement: Placement
    key: bytes
    newest: ObjectVersion | None
    """The current version or delete marker of that key."""

    @property
    def needs_write(self) -> bool:
        return self.placement not in (Placement.IS_BACK, Placement.STAYS)


class Placer:
    """Finds the keys for the versions of one restore."""

    def __init__(self, objects: Objects, rules: Rules) -> None:
        self._objects = objects
        self.rules = rules

    def holding(self, bucket: Bucket, path: bytes) -> AbstractAsyncContextManager[None]:
        """Return a lock on a path and its numbered names, among the restores of this node.

        The caller holds it from `find` until it has written, so that no two versions get one name.
        """
        unnumbered = _NUMBERS.sub(b"", path)
        return turn(self._objects.storage, [b"restore" + bucket.id + unnumbered])

    async def find(
        self, bucket: Bucket, wanted: Wanted, source: ObjectVersion, *, is_taken: bool = False
    ) -> Place:
        """Return under which key a version comes back, and whether it replaces a file there.

        `source` is the wanted version's row. `is_taken` says that this restore gives the path to
        another version, which a preview can't read because it writes nothing. Raises NotAllowedHere
        if no name is free.
        """
        newest = await self._objects.newest(bucket.id, wanted.path)
        if newest is None or not newest.has_data:
            decision = placement_if_free(wanted, newest)
        else:
            occupant = Occupant(
                version_entry(wanted.path, newest, is_latest=True),
                has_same_content(newest, source),
                is_equivalent(bucket, newest, source),
            )
            decision = placement(wanted, occupant, self.rules)
        if is_taken and decision is not Placement.IS_BACK:
            decision = placement_if_taken(wanted)
        if decision is Placement.BESIDE:
            return await self._beside(bucket, wanted, source)
        return Place(decision, wanted.path, newest)

    async def _beside(self, bucket: Bucket, wanted: Wanted, source: ObjectVersion) -> Place:
        """Return the first numbered name that is unused, or that has the wanted content already.

        The name of a deleted file is skipped, so that this file stays in the bin.
        """
        for name in numbered_names(wanted.path):
            newest = await self._objects.newest(bucket.id, name)
            if newest is None:
                return Place(Placement.BESIDE, name, None)
            if newest.has_data and has_same_content(newest, source):
                # A file that this restore is going to delete can't stand in for the wanted one.
                occupant = version_entry(name, newest, is_latest=True)
                if would_go_to_bin(wanted, occupant, self.rules):
                    return Place(Placement.BESIDE, name, newest)
                return Place(Placement.IS_BACK, name, newest)
        raise NotAllowedHere(_NO_NAME)
