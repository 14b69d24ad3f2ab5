"""The files and folders that a job reads or changes, and whether two jobs exclude each other."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from garage_lite.core.store.files.selection import overlap, paths_to
from garage_lite.core.workers.folders.record import Kind, Request

NAMES_BYTES_MAX: Final = 700
"""Maximum size of one list of names in the stored form."""
_NAME_OVERHEAD_BYTES: Final = 3


class Place(NamedTuple):
    bucket: bytes
    names: list[bytes]

    def overlaps(self, other: Place) -> bool:
        return self.bucket == other.bucket and overlap(self.names, other.names)

    def pack(self) -> list[Any]:
        """Return the stored form, which covers at least the same files.

        Names that are too many or too long are replaced by a folder that contains them all.
        """
        names = self.names
        if sum(len(name) + _NAME_OVERHEAD_BYTES for name in names) > NAMES_BYTES_MAX:
            names = [_common_folder(names)]
        return [self.bucket.hex(), [name.decode() for name in names]]

    @classmethod
    def unpack(cls, data: Any) -> Place:
        bucket, names = data
        return cls(bytes.fromhex(bucket), [name.encode() for name in names])


def _common_folder(names: list[bytes]) -> bytes:
    """Return the innermost folder that contains all names and is short enough to be stored."""
    # A folder that contains the first and the last name contains those between them too.
    first = min(names)
    last = max(names)
    folder = b""
    for path in paths_to(first[:NAMES_BYTES_MAX]):
        if path.endswith(b"/") and last.startswith(path):
            folder = path
    return folder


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
        """Return whether two jobs must not run at the same time.

        They must not if one changes files that the other reads or changes. Every job changes its
        target, and every job but a copy changes its source.
        """
        are_both_copies = self.kind == Kind.COPY and other.kind == Kind.COPY
        return (
            self.source.overlaps(other.target)
            or self.target.overlaps(other.source)
            or self.target.overlaps(other.target)
            or (not are_both_copies and self.source.overlaps(other.source))
        )

    def pack(self) -> list[Any]:
        return [self.kind, self.source.pack(), self.target.pack()]

    @classmethod
    def unpack(cls, data: Any) -> Places:
        kind, source, target = data
        return cls(kind, Place.unpack(source), Place.unpack(target))
