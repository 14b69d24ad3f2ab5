"""What the check of a backup or of one generation finds, and how far it has come."""

from __future__ import annotations

from collections.abc import Callable, Container
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.health.backups import Progress
from garage_lite.core.records import stored
from garage_lite.services.backup.repository.blobs import Blobs

NAMED_MAX: Final = 100
ABSENT_MAX: Final = 16


@stored(as_array=True)
@dataclass(slots=True)
class Damage:
    """What is damaged or missing in a backup."""

    blocks: int = 0
    metadata: int = 0
    """Damaged metadata. With any, some objects can't be found."""
    indexes: int = 0
    """The copies of the root, and the index files. Nothing is lost with them."""
    packs: int = 0
    """The damaged packs, up to NAMED_MAX."""
    named: list[str] = field(default_factory=list)
    """Descriptions of the first NAMED_MAX."""
    absent: list[bytes] = field(default_factory=list)
    """The first ABSENT_MAX of the blobs that one generation lacks."""
    is_manifest_lost: bool = False
    """Whether nothing of one generation can be restored."""

    @property
    def count(self) -> int:
        return max(self.blocks + self.metadata, self.packs) + self.indexes

    def name(self, text: str) -> None:
        if len(self.named) < NAMED_MAX and text not in self.named:
            self.named.append(text)

    def add(self, other: Damage) -> None:
        self.blocks += other.blocks
        self.metadata += other.metadata
        for text in other.named:
            self.name(text)


class Meter:
    def __init__(self, report: Callable[[Progress], None]) -> None:
        self._report = report
        self.done = self.total = self.size = self.total_size = 0

    def advance(self, blobs: int, size: int) -> None:
        self.done += blobs
        self.size += size
        total = self.total and max(self.total, self.done)
        total_size = self.total_size and max(self.total_size, self.size)
        self._report(Progress("verify", self.done, total, self.size, total_size))


async def read_needed(
    blobs: Blobs, metadata: Container[bytes], damage: Damage, meter: Meter
) -> None:
    """Read the needed blobs that the index has, and count those without a good copy.

    Those that are not in `metadata` count as blocks.
    """
    async with blobs.read_needed() as batches:
        async for batch in batches:
            meter.advance(len(batch), sum(each.stored.size for each in batch if each.stored))
            for blob in (each.name for each in batch if each.stored is None):
                if blob in metadata:
                    damage.metadata += 1
                else:
                    damage.blocks += 1
                damage.name(await blobs.describe_damage(blob))
