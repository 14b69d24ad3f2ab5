"""The files and folders that a job reads or changes, and whether two jobs exclude each other."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from garage_lite.core.store.files.selection import overlap, paths_to
from garage_lite.core.workers.folders.record import Kind, Request

NAMES_BYTES_MAX: Final = 700
"""Maximum size of one list of names in the stored form."""


class Place(NamedTuple):
    bucket: bytes
    names: list[bytes]

    def overlaps(self, other: Place) -> bool:
        return self.bucket == other.bucket and overlap(self.names, other.names)

    def pack(self) -> list[Any]:
        """Names that are too many or too long are replaced by a folder that contains them all."""
        names = self.names
        if sum(len(name) + 3 for name in names) > NAMES_BYTES_MAX:
            above = (path for path in paths_to(min(names)[:NAMES_BYTES_MAX]) if path[-1:] == b"/")
            last = max(names)
            names = [max((path for path in above if last.startswith(path)), default=b"")]
        return [self.bucket.hex(), [name.decode() for name in names]]


class Places(NamedTuple):
    kind: str
    source: Place
    target: Place

    @classmethod
    def of(cls, request: Request) -> Places:
        items = request.chosen.items
        source = Place(request.source, [item.source for item in items])
        target = Place(request.target, [item.target for item in items if request.has_targets])
        return cls(request.kind.value, source, target)

    def excludes(self, other: Places) -> bool:
        """Only two copies may read the same files."""
        pairs = [(self.source, other.target), (self.target, other.source)]
        pairs.append((self.target, other.target))
        if not self.kind == other.kind == Kind.COPY:
            pairs.append((self.source, other.source))
        return any(one.overlaps(another) for one, another in pairs)

    def pack(self) -> list[Any]:
        return [self.kind, self.source.pack(), self.target.pack()]

    @classmethod
    def unpack(cls, data: Any) -> Places:
        kind, *both = data
        return cls(
            kind, *(Place(bytes.fromhex(one), [*map(str.encode, names)]) for one, names in both)
        )
