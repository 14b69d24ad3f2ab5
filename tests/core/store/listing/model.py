"""A naive model of listings, and strategies that generate buckets for it."""

from __future__ import annotations

from dataclasses import dataclass, field

from hypothesis import strategies as st

from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.objects import (
    ObjectMeta,
    ObjectVersion,
    Supersedes,
    VersionKind,
    live_versions,
)
from garage_lite.core.model.rowkeys import VersionTimestamp, object_prefix, object_row
from garage_lite.core.store.listing.pages import ListEntry

BUCKET = BucketId(b"\xff" * 32)
NEIGHBOURS = (BucketId(b"\xff" * 31 + b"\xfe"), BucketId(b"\x00" * 32))


@dataclass
class Model:
    """A reference model that holds the versions of each key, newest first, and lists naively."""

    versions: dict[bytes, list[ObjectVersion]] = field(default_factory=dict)

    def rows(self, bucket: BucketId = BUCKET) -> list[tuple[bytes, bytes]]:
        """Return the rows as a replica stores them, with tombstones that are not live removed."""
        rows = []
        for key, versions in self.versions.items():
            for version in versions:
                is_stray = version.is_tombstone and version not in live_versions(versions)
                stored = version._replace(removed=True) if is_stray else version
                rows.append(
                    (object_row(object_prefix(bucket, key), version.timestamp), stored.encode())
                )
        return rows

    def objects(self) -> list[tuple[bytes, ObjectVersion]]:
        current = [(key, live_versions(self.versions[key])[:1]) for key in sorted(self.versions)]
        return [(key, alive[0]) for key, alive in current if alive and alive[0].has_data]

    def items(self, prefix: bytes, delimiter: bytes) -> list[tuple[bytes, ListEntry | None]]:
        """Return sorted pairs of (key, entry) and (common prefix, None)."""
        items: dict[bytes, ListEntry | None] = {}
        for key, version in self.objects():
            group = _group(key, prefix, delimiter)
            if group is not None:
                items[group] = None
            elif key.startswith(prefix):
                items[key] = ListEntry(
                    key, version.size, version.etag, version.parts, version.mtime_ms
                )
        return sorted(items.items())

    def all_versions(self, prefix: bytes, delimiter: bytes) -> list[tuple[bytes, str | None, bool]]:
        """Return (key, version id, is latest), newest first, and (common prefix, None, False)."""
        listed: list[tuple[bytes, str | None, bool]] = []
        for key in sorted(self.versions):
            shown = [v for v in live_versions(self.versions[key]) if not v.is_tombstone]
            group = _group(key, prefix, delimiter)
            if group is not None and shown:
                if (group, None, False) not in listed:
                    listed.append((group, None, False))
            elif key.startswith(prefix):
                listed += [(key, version.version_id, version is shown[0]) for version in shown]
        return listed


def _group(key: bytes, prefix: bytes, delimiter: bytes) -> bytes | None:
    if not delimiter or not key.startswith(prefix) or delimiter not in key[len(prefix) :]:
        return None
    return prefix + key[len(prefix) :].split(delimiter)[0] + delimiter


def version(number: int, kind: VersionKind = VersionKind.INLINE, **fields: object) -> ObjectVersion:
    """Return the `number`-th version of a key. Higher numbers are newer."""
    stamp = VersionTimestamp(10**15 + number, 0, VersionId(number.to_bytes(16, "big")))
    plain = ObjectVersion(stamp, kind, 10**12 + number, number, number.to_bytes(16, "big"))
    return plain._replace(**fields)  # type: ignore[arg-type]


LETTERS = st.sampled_from([b"a", b"b", b"/", b"\x00", b"\x01", b"\xff", b".", "é".encode()])
NAMES = st.lists(LETTERS, min_size=1, max_size=5).map(b"".join)
PREFIXES = st.lists(LETTERS, max_size=2).map(b"".join)
DELIMITERS = st.sampled_from([b"", b"/", b"//", b"a", b"\x00", b"\xff", b"/a", b"\x00\xff"])

FLOORS = {
    True: st.sampled_from([Supersedes.NULL, Supersedes.ALL]),
    False: st.sampled_from([Supersedes.NONE, Supersedes.NONE, Supersedes.NULL, Supersedes.ALL]),
}
"""Keyed by whether the version is null. A null version supersedes at least older null versions."""


@st.composite
def histories(draw: st.DrawFn) -> list[ObjectVersion]:
    """Draw the versions of one key, newest first, in any state that merges can produce."""
    count = draw(st.integers(1, 4))
    versions: list[ObjectVersion] = []
    for number in range(count):
        older = [v.timestamp for v in versions]
        null = draw(st.booleans())
        versions.append(
            version(
                number,
                draw(
                    st.sampled_from(
                        [VersionKind.INLINE, VersionKind.MULTIPART, VersionKind.DELETE_MARKER]
                    )
                ),
                null=null,
                removed=draw(st.integers(0, 3)) == 0,
                supersedes=draw(FLOORS[null]),
                replaces=draw(st.sampled_from([None, None, *older])),
                meta=ObjectMeta((("content-type", "text/plain"),) * draw(st.integers(0, 1))),
            )
        )
    return versions[::-1]


MODELS = st.dictionaries(NAMES, histories(), max_size=14).map(Model)
