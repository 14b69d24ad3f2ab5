"""Object versions. Each version is one row, and the rows of a key are sorted newest first.

The content of a version (kind, size, ETag, headers) never changes. The mutable fields merge
monotonically: the flags `removed` and `order_final` can only be set, and `supersedes` can only
increase. The exception is that a lock wins over a removal that was not checked against it.

A removal is recorded in the row that causes it, so the write and the removal cannot become
separated. Only null versions are ever superseded. A write from before versioning was enabled may
appear above versions that have an id, and it must not remove them.

Attributes, such as tags, are the values that clients can change without creating a new version.
They are last-writer-wins, independently of what happens to the version in the meantime.

    row = [1, kind, mtime_ms, size, etag, parts, flags, supersedes, extra]
    row = [2, kind, mtime_ms, size, etag, parts, flags, supersedes, extra, attributes], if any
    flags: 1 null version, 2 removed, 4 order final, 8 aborted, 16 quorum confirmed,
           32 part lists by ETag
    extra: b"" or msgpack [headers, checksum, encryption, replaces, ballot]
    attributes: array of [name, microseconds, document], sorted by name
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import IntEnum
from operator import attrgetter
from typing import Any, Final, NamedTuple

import msgpack

from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.crdt import LwwMap
from garage_lite.core.ids import DataId, VersionId
from garage_lite.core.model.file_dates import FILE_DATE, Headers, redated
from garage_lite.core.model.object_lock.retention import ignores_removal
from garage_lite.core.model.rowkeys import VersionTimestamp

TAG = 1
TAG_WITH_ATTRIBUTES: Final = 2
_TAG_AT: Final = 1
"""Offset of the format tag in a row. A msgpack array this short has a one-byte header."""
_KIND_AT: Final = 2
NULL_VERSION_ID: Final = "null"
REDIRECT_LOCATION_HEADER: Final = "x-amz-website-redirect-location"
"""The stored header that makes an object redirect website visitors."""
STORAGE_CLASS_HEADER: Final = "x-amz-storage-class"
"""The stored header that holds the storage class, unless that is STANDARD. The class is only a
label, since all objects are stored alike."""
MOVED: Final = "moved"
"""The attribute of a delete marker whose object was moved to another name: True, or the dates of
that version and of its last rename before."""
MOVED_VERSION: Final = "moved-version"
"""A further attribute of such a delete marker: the ETag and the author of the moved version."""
DELETED_BY_JOB: Final = "job"
"""The attribute of a delete marker that holds the creation time of the job that wrote it. It only
groups the rows of the bin (core/store/versions/deletions.py)."""
IMPORTED: Final = "imported"
"""The attribute of an imported version. Its value identifies the source bucket."""
RENAMED_FROM: Final = "renamed"
"""The attribute that holds the id which a version had before its key was renamed."""
RENAMED_BY: Final = "renamer"
"""The attribute of a drive's rename. It holds the fields of a `former_names.RenameRecord`."""
REPLACED_BY_RENAME: Final = "replaced"
"""The attribute of a version that a rename has made an old one. See `former_names.py`."""
THUMBNAIL: Final = "thumbnail"
"""The attribute that holds the fields of a version's `Thumbnail`."""
_THUMBNAIL_BYTES: Final = msgpack.packb(THUMBNAIL)
_THUMBNAIL_ID_END: Final = b"\xffthumb"
STANDARD: Final = "STANDARD"
STORAGE_CLASSES: Final = (
    STANDARD,
    "REDUCED_REDUNDANCY",
    "STANDARD_IA",
    "ONEZONE_IA",
    "INTELLIGENT_TIERING",
    "GLACIER_IR",
    "EXPRESS_ONEZONE",
    "OUTPOSTS",
    "SNOW",
    "FSX_OPENZFS",
    "FSX_ONTAP",
)
"""The classes whose objects can be read at once. Clients refuse to read an object with the label of
an archive class, such as GLACIER, until it has been restored."""
_STORAGE_CLASS_BYTES: Final = STORAGE_CLASS_HEADER.encode()


class VersionKind(IntEnum):
    DELETE_MARKER = 0
    INLINE = 1
    """The content is in the inline row with the same version id."""
    BLOCKS = 2
    """The content is listed in the block-list pages whose data id equals the version id."""
    MULTIPART = 3
    """The version's part lists give the data id of each part."""


class Supersedes(IntEnum):
    NONE = 0
    NULL = 1
    """Older null versions are removed (versioning suspended)."""
    ALL = 2
    """Older null versions are removed, and a delete marker is a tombstone (versioning off)."""


class ChecksumType(IntEnum):
    FULL_OBJECT = 0
    COMPOSITE = 1


@dataclass(frozen=True, slots=True)
class Checksum:
    """An S3 additional checksum."""

    algorithm: str
    """CRC32, CRC32C, CRC64NVME, MD5, SHA1, SHA256 or SHA512."""
    value: bytes
    type: ChecksumType = ChecksumType.FULL_OBJECT

    def pack(self) -> list[Any]:
        return [self.algorithm, self.value, int(self.type)]

    @classmethod
    def unpack(cls, data: list[Any] | None) -> Checksum | None:
        if data is None:
            return None
        algorithm, value, kind = data
        return cls(algorithm, value, ChecksumType(kind))


@dataclass(frozen=True, slots=True)
class Encryption:
    """The encryption parameters of a version. The key itself is never stored in the clear.

    SSE-S3 uses the same three fields as SSE-C, with an empty `key_md5`. A node that knows only
    SSE-C therefore replicates, lists and deletes such a version correctly, and refuses to read it,
    because no customer's key matches.
    """

    salt: bytes
    """32 random bytes that are combined with the key to derive the data key."""
    verifier: bytes
    """SSE-C: a keyed BLAKE3 hash that verifies the customer's key. SSE-S3: the wrapped key."""
    key_md5: str
    """Base64 MD5 of the customer's key, returned to clients as S3 does. Empty for SSE-S3."""

    @property
    def wrapped_key(self) -> bytes | None:
        """The object key of SSE-S3, wrapped by the cluster key. None for SSE-C."""
        return None if self.key_md5 else self.verifier

    def pack(self) -> list[Any]:
        return [self.salt, self.verifier, self.key_md5]

    @classmethod
    def unpack(cls, data: list[Any] | None) -> Encryption | None:
        if data is None:
            return None
        salt, verifier, key_md5 = data
        return cls(salt, verifier, key_md5)


class ObjectMeta(NamedTuple):
    """Client-supplied object metadata, which is returned unchanged."""

    headers: tuple[tuple[str, str], ...] = ()
    """Headers in the order received, with lower-case names: content-type, cache-control,
    x-amz-meta-* and so on."""
    checksum: Checksum | None = None
    encryption: Encryption | None = None

    @property
    def needs_customer_key(self) -> bool:
        """Whether the content is encrypted with SSE-C."""
        return self.encryption is not None and self.encryption.wrapped_key is None


class Thumbnail(NamedTuple):
    """A small picture of a version's content. See core/store/objects/thumbnails.py."""

    data: DataId
    size: int
    width: int
    """With `height`, the upright shape: the original's pixels if known, or else the image's."""
    height: int


_KINDS: Final = {int(kind): kind for kind in VersionKind}
_SUPERSEDES: Final = {int(supersedes): supersedes for supersedes in Supersedes}
"""A dict lookup is ten times faster than calling the enum class."""
_pack: Final = msgpack.Packer().pack
_NO_ATTRIBUTES: Final[LwwMap[Any]] = LwwMap()


class ObjectVersion(NamedTuple):
    """One version of one object key.

    This is a named tuple because every small request creates and copies several versions. A frozen
    dataclass with this many fields is four times slower to create or copy.
    """

    timestamp: VersionTimestamp
    kind: VersionKind
    mtime_ms: int
    """The LastModified time."""
    size: int = 0
    """Object size in bytes, as the client sees it."""
    etag: bytes = b""
    """16 bytes: the MD5 of the content, or the MD5 of the parts' MD5s."""
    parts: int = 0
    """Number of parts (the ETag's `-N` suffix), or 0 if the object is not multipart."""
    null: bool = True
    removed: bool = False
    order_final: bool = False
    """Paxos has chosen the version, so it can't be aborted. A stored row may also have the flag
    because a conditional write was decided on it."""
    supersedes: Supersedes = Supersedes.NONE
    meta: ObjectMeta = ObjectMeta()
    replaces: VersionTimestamp | None = None
    """An older version that this one stands in for. That version is ignored wherever it is
    found."""
    ballot: tuple[int, bytes] | None = None
    aborted: bool = False
    """The write never reached a quorum and never will. The version is removed and supersedes
    nothing."""
    quorum_confirmed: bool = False
    """The version is known to be stored on a quorum, so it can no longer be aborted."""
    attributes: LwwMap[Any] = _NO_ATTRIBUTES
    """Documents by name. Those supplied when the version was created have timestamp 0."""
    lists_by_etag: bool = False
    """The keys of the part lists include the ETag, because the upload may have other completions
    with different parts."""

    @property
    def id(self) -> VersionId:
        return self.timestamp.id

    @property
    def version_id(self) -> str:
        """The version id that clients see: "null", or the timestamp, which locates the row."""
        return NULL_VERSION_ID if self.null else self.timestamp.text

    @property
    def headers(self) -> Headers:
        """The headers that clients and copies get: the stored ones, with the file's latest date."""
        if not self.attributes.entries:
            return self.meta.headers
        return redated(self.meta.headers, self.attributes.get(FILE_DATE))

    @property
    def part_lists_name(self) -> bytes:
        """What follows the upload id in the keys of the part lists. Named lists sort last."""
        return b"\xff" + self.etag if self.lists_by_etag else b""

    @property
    def owned_ids(self) -> tuple[bytes, ...]:
        """The ids whose cascades follow the removal of this version."""
        thumbnail = thumbnail_of(self.attributes)
        return (self.id,) if thumbnail is None else (self.id, thumbnail.data)

    @property
    def has_data(self) -> bool:
        return self.kind is not VersionKind.DELETE_MARKER

    @property
    def is_tombstone(self) -> bool:
        """Whether this version only records the removal of all older ones.

        Clients never see a tombstone, whereas the delete markers of a versioned bucket are listed.
        """
        return self.kind is VersionKind.DELETE_MARKER and self.supersedes is Supersedes.ALL

    @property
    def may_be_aborted(self) -> bool:
        """Whether this version supersedes others while its data could still be aborted by nodes
        that have not seen it."""
        removes = self.supersedes is not Supersedes.NONE or self.replaces is not None
        has_blocks = self.kind is VersionKind.BLOCKS or self.kind is VersionKind.MULTIPART
        return (
            has_blocks
            and removes
            and not (self.quorum_confirmed or self.order_final or self.aborted)
        )

    @property
    def etag_text(self) -> str:
        """The ETag without quotes."""
        return f"{self.etag.hex()}-{self.parts}" if self.parts else self.etag.hex()

    def encode(self) -> bytes:
        flags = (
            (1 if self.null else 0) | (2 if self.removed else 0) | (4 if self.order_final else 0)
        )
        flags |= (8 if self.aborted else 0) | (16 if self.quorum_confirmed else 0)
        flags |= 32 if self.lists_by_etag else 0
        meta = self.meta
        extra = b""
        if meta != _NO_META or self.replaces or self.ballot:
            extra = _pack(
                [
                    meta.headers,
                    meta.checksum.pack() if meta.checksum else None,
                    meta.encryption.pack() if meta.encryption else None,
                    list(self.replaces) if self.replaces else None,
                    list(self.ballot) if self.ballot else None,
                ]
            )
        fields = (
            self.kind,
            self.mtime_ms,
            self.size,
            self.etag,
            self.parts,
            flags,
            self.supersedes,
            extra,
        )
        if not self.attributes.entries:
            return encode(TAG, fields)
        return encode(TAG_WITH_ATTRIBUTES, [*fields, self.attributes.pack()])

    @classmethod
    @row_decoder
    def decode(cls, timestamp: VersionTimestamp, data: bytes) -> ObjectVersion:
        """Decode a row. `timestamp` comes from the row's key. Raises StorageFailed."""
        attributes = _NO_ATTRIBUTES
        if data[_TAG_AT] == TAG_WITH_ATTRIBUTES:  # A migration here would slow listings by 10%.
            *fields, packed = decode(data, TAG_WITH_ATTRIBUTES)
            attributes = LwwMap.unpack(packed)
        else:
            fields = decode(data, TAG)
        kind, mtime_ms, size, etag, parts, flags, supersedes, extra = fields
        meta, replaces, ballot = _NO_META, None, None
        if extra:
            headers, checksum, encryption, replaces, ballot = msgpack.unpackb(extra, raw=False)
            meta = ObjectMeta(
                tuple([(name, value) for name, value in headers]),
                Checksum.unpack(checksum),
                Encryption.unpack(encryption),
            )
        return cls(
            timestamp,
            _KINDS[kind],
            mtime_ms,
            size,
            etag,
            parts,
            bool(flags & 1),
            bool(flags & 2),
            bool(flags & 4),
            _SUPERSEDES[supersedes],
            meta,
            VersionTimestamp(*replaces) if replaces else None,
            tuple(ballot) if ballot else None,
            bool(flags & 8),
            bool(flags & 16),
            attributes,
            bool(flags & 32),
        )

    def merge(self, other: ObjectVersion) -> ObjectVersion:
        """Merge two copies of the same version (equal timestamps)."""
        if self == other:
            return self
        is_alike = _IMMUTABLE_FIELDS(self) == _IMMUTABLE_FIELDS(other)
        base = self if is_alike else max(self, other, key=_encode_immutable_fields)
        attributes = self.attributes.merge(other.attributes)
        aborted = self.aborted or other.aborted
        removed = self.removed or other.removed
        return base._replace(
            removed=removed and (aborted or not ignores_removal(attributes)),
            order_final=self.order_final or other.order_final,
            supersedes=max(self.supersedes, other.supersedes),
            ballot=max(self.ballot or (0, b""), other.ballot or (0, b""))
            if (self.ballot or other.ballot)
            else None,
            aborted=aborted,
            quorum_confirmed=self.quorum_confirmed or other.quorum_confirmed,
            attributes=attributes,
        )

    def as_removed(self) -> ObjectVersion:
        """Return this version marked as removed, for replicas to merge. Attributes are omitted
        because the merge does not need them."""
        return self._replace(removed=True, attributes=_NO_ATTRIBUTES)


_NO_META = ObjectMeta()
_IMMUTABLE_FIELDS: Final = attrgetter(
    "kind", "mtime_ms", "size", "etag", "parts", "null", "meta", "replaces", "lists_by_etag"
)
_WITHOUT_BLOCKS: Final = frozenset(
    bytes((kind,)) for kind in (VersionKind.INLINE, VersionKind.DELETE_MARKER)
)


def is_without_blocks(data: bytes) -> bool:
    """Return whether an encoded version certainly has neither blocks nor parts.

    Every write calls this, so it inspects a single byte. Decoding the row would cost ten times as
    much.
    """
    return data[_KIND_AT : _KIND_AT + 1] in _WITHOUT_BLOCKS


def thumbnail_of(attributes: LwwMap[Any]) -> Thumbnail | None:
    fields = attributes.get(THUMBNAIL)
    return None if fields is None else Thumbnail._make(fields)


def may_have_thumbnail(data: bytes) -> bool:
    """Return False if an encoded version has never had a thumbnail, without decoding it."""
    return data.find(_THUMBNAIL_BYTES) >= 0


def without_thumbnail(attributes: LwwMap[Any]) -> LwwMap[Any]:
    """Return the attributes as they would be if the version had never had a thumbnail."""
    return LwwMap({name: each for name, each in attributes.entries.items() if name != THUMBNAIL})


def thumbnail_data_id(random: bytes) -> DataId:
    """Turn a random data id into one by which a block reference shows that it is a thumbnail's."""
    return DataId(random[: -len(_THUMBNAIL_ID_END)] + _THUMBNAIL_ID_END)


def is_thumbnail(data: bytes) -> bool:
    return data.endswith(_THUMBNAIL_ID_END)


def storage_class_of(headers: Iterable[Sequence[str]]) -> str:
    """Return the storage class in the stored headers of a version or an upload."""
    for name, value in headers:
        if name == STORAGE_CLASS_HEADER:
            return value
    return STANDARD


def storage_class_in(extra: bytes) -> str:
    """Return the storage class in the `extra` field of a version's row.

    Listings call this for every key, so the field is decoded only if it contains the header's name.
    """
    if extra.find(_STORAGE_CLASS_BYTES) < 0:
        return STANDARD
    return storage_class_of(msgpack.unpackb(extra)[0])


@row_decoder
def decode_summary(data: bytes) -> tuple[VersionKind | None, int, Supersedes]:
    """Return the `kind`, `size` and `supersedes` fields of an encoded version.

    The kind is None if the version is removed or aborted, replaces another, has a ballot, or
    supersedes others without being a null version itself. Raises StorageFailed.
    """
    fields = decode(data, TAG_WITH_ATTRIBUTES if data[_TAG_AT] == TAG_WITH_ATTRIBUTES else TAG)
    kind, _, size, _, _, flags, supersedes, extra = fields[:8]
    is_special = (
        flags & (2 | 8)
        or (supersedes and not flags & 1)
        or (extra and any(msgpack.unpackb(extra)[3:]))
    )
    return None if is_special else _KINDS[kind], size, _SUPERSEDES[supersedes]


def _encode_immutable_fields(version: ObjectVersion) -> bytes:
    """Encode the immutable fields of a version.

    Copies differ in these fields only after a fault. The byte order of the encoding then picks the
    winner.
    """
    plain = version._replace(
        removed=False, order_final=False, supersedes=Supersedes.NONE, ballot=None
    )
    return plain._replace(aborted=False, quorum_confirmed=False, attributes=_NO_ATTRIBUTES).encode()


def live_versions(versions: list[ObjectVersion]) -> list[ObjectVersion]:
    """Return the versions that are neither removed nor superseded.

    `versions` are those of one key, newest first. A removed version that nothing supersedes is not
    live, but it keeps its row because the `removed` flag must reach every replica. A tombstone
    above a live version is not live, because clients could neither list nor delete it.
    """
    alive: list[ObjectVersion] = []
    replaced = {v.replaces for v in versions if v.replaces and not v.aborted}
    null_below = False
    for version in versions:
        if version.aborted or version.timestamp in replaced:
            continue
        if not (version.removed or (null_below and version.null)):
            if alive and alive[-1].is_tombstone:
                alive.pop()
            alive.append(version)
        null_below = null_below or version.supersedes is not Supersedes.NONE
    return alive


class LiveVersionFilter:
    """The incremental form of `live_versions`, which is given one row at a time, newest first.

    It admits a tombstone without knowing whether a live version follows.
    """

    __slots__ = ("_null", "_replaced")

    def __init__(self) -> None:
        self._null = False
        self._replaced: set[VersionTimestamp] = set()

    def admit(self, version: ObjectVersion) -> bool:
        """Return whether the next older version is live, and record its effect on still older
        ones."""
        replaced = version.timestamp in self._replaced
        if version.aborted:
            return False
        alive = not (version.removed or replaced or (self._null and version.null))
        if not replaced:
            self._null = self._null or version.supersedes is not Supersedes.NONE
        if version.replaces:
            self._replaced.add(version.replaces)
        return alive


def prunable_versions(versions: list[ObjectVersion]) -> list[ObjectVersion]:
    """Return the superseded versions whose rows can be deleted immediately.

    `versions` are those of one key, newest first. A null version superseded through
    `Supersedes.NULL` keeps its row if it has `Supersedes.ALL` itself or replaces another version.
    Without that row, an older version that arrived later would reappear.
    """
    prunable: list[ObjectVersion] = []
    replaced = {v.replaces for v in versions if v.replaces and not v.aborted}
    all_below = null_below = False
    for version in versions:
        if version.aborted:
            if all_below and version.null:
                prunable.append(version)
            continue
        stays = version.supersedes is Supersedes.ALL or version.replaces is not None
        if version.null and (all_below or (null_below and not stays)):
            prunable.append(version)
        if version.timestamp not in replaced:
            all_below = all_below or version.supersedes is Supersedes.ALL
            null_below = null_below or version.supersedes is Supersedes.NULL
    return prunable
