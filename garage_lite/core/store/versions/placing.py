"""Reads what has the path of a wanted version, and finds the key under which it comes back."""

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
from garage_lite.core.text.coded import coded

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
    def __init__(self, objects: Objects, rules: Rules) -> None:
        self._objects, self.rules = objects, rules

    def holding(self, bucket: Bucket, path: bytes) -> AbstractAsyncContextManager[None]:
        """Keep other versions from taking this path or its numbered names, until one is written."""
        return turn(self._objects.storage, [b"restore" + bucket.id + _NUMBERS.sub(b"", path)])

    async def find(
        self, bucket: Bucket, wanted: Wanted, source: ObjectVersion, *, is_taken: bool = False
    ) -> Place:
        """`is_taken` says that the path has gone to another version, which a preview can't see.

        Raises NotAllowedHere.
        """
        newest = await self._objects.newest(bucket.id, wanted.path)
        if newest is None or not newest.has_data:
            found = placement_if_free(wanted, newest)
        else:
            found = placement(wanted, self._occupant(bucket, wanted, source, newest), self.rules)
        if is_taken and found is not Placement.IS_BACK:
            found = placement_if_taken(wanted)
        if found is Placement.BESIDE:
            return await self._beside(bucket, wanted, source)
        return Place(found, wanted.path, newest)

    def _occupant(
        self, bucket: Bucket, wanted: Wanted, source: ObjectVersion, newest: ObjectVersion
    ) -> Occupant:
        there = version_entry(wanted.path, newest, is_latest=True)
        return Occupant(
            there,
            has_same_content(newest, source),
            is_equivalent(bucket, newest, source),
        )

    async def _beside(self, bucket: Bucket, wanted: Wanted, source: ObjectVersion) -> Place:
        """A deleted file keeps its name, so that it stays in the bin."""
        for name in numbered_names(wanted.path):
            newest = await self._objects.newest(bucket.id, name)
            if newest is None:
                return Place(Placement.BESIDE, name, None)
            if newest.has_data and has_same_content(newest, source):
                there = version_entry(name, newest, is_latest=True)
                needs_copy = would_go_to_bin(wanted, there, self.rules)
                return Place(Placement.BESIDE if needs_copy else Placement.IS_BACK, name, newest)
        raise NotAllowedHere(_NO_NAME)
