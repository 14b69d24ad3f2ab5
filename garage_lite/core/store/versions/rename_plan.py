"""Decides whether a key can be renamed, and which rows its versions get under the new name. Pure.

Each version is copied under a new id, newest first. The copies of one rename share the clock value
and the successor number of their timestamps, and are ordered by their ids:

    id = position (4 bytes, descending from FFFFFFFF) | 12 random bytes

A compare-and-set of the first copy thus reserves the place of all others directly below it. No
other write is ordered between them, and an old version is never current under the new name.

The history of a deleted key must not hide or disturb the versions that the new name already has. It
goes below all of them, at clock value 0 and successor 0, which no other write has.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Final, Literal, NamedTuple

from blake3 import blake3

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.errors import Conflict
from garage_lite.core.hlc import date_of
from garage_lite.core.ids import VERSION_ID_BYTES, VersionId
from garage_lite.core.model.authors import NODE, with_writer
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.file_dates import Headers
from garage_lite.core.model.former_names import (
    FILE_NAMES,
    FORMER_NAMES,
    FORMER_PATHS,
    FormerName,
    FormerPath,
    RenameRecord,
    with_former_name,
    with_former_path,
)
from garage_lite.core.model.lifecycle import NONCURRENT_SINCE, rules_for
from garage_lite.core.model.object_lock.retention import LEGAL_HOLD, RELEASED, RETENTION
from garage_lite.core.model.objects import (
    IMPORTED,
    RENAMED_BY,
    RENAMED_FROM,
    REPLACED_BY_RENAME,
    THUMBNAIL,
    ObjectVersion,
    Supersedes,
    VersionKind,
)
from garage_lite.core.model.rowkeys import VersionTimestamp, object_row
from garage_lite.core.store.timeline import RESTORED_FROM, marks_move_of

_POSITION_BYTES: Final = 4
TOKEN_BYTES: Final = VERSION_ID_BYTES - _POSITION_BYTES
_FIRST_POSITION: Final = b"\xff" * _POSITION_BYTES
BOTTOM: Final = VersionTimestamp(0, 0, VersionId(b"\xff" * VERSION_ID_BYTES))
"""The timestamp below which the first history is put that goes below all other versions."""
_NOT_CARRIED: Final = (IMPORTED, RESTORED_FROM, RENAMED_FROM, FORMER_NAMES, THUMBNAIL, RENAMED_BY)
"""Attributes that are true only under the old name. A copy gets a thumbnail of its own."""


class Obstacle(Enum):
    """Why a key cannot be renamed."""

    GONE = "gone"
    """It has no version and no delete marker."""
    TOO_LONG = "too_long"
    EXISTS = "exists"
    """An object has the new name."""
    NEWER = "newer"
    """See `RenameRequest.keeps`."""
    LOCKED = "locked"
    """Object Lock protects one of its versions."""
    CUSTOMER_KEY = "customer_key"
    """One of its versions has SSE-C, whose ciphertext is bound to the version's id."""
    OLDER_NODE = "older_node"
    """A node of an earlier release would expire the versions of the new name too early."""
    CHANGED = "changed"
    """Other writes kept interfering."""


class RenameRefused(Conflict):
    """The object cannot be renamed."""

    def __init__(self, obstacle: Obstacle) -> None:
        super().__init__()
        self.obstacle = obstacle


class Options(NamedTuple):
    """How a drive's rename differs from the console's. See core/store/files/saving.py."""

    headers: Headers = ()
    """The copies get those that they lack."""
    extent: Literal["all", "undeleted", "current"] = "all"
    """The versions that move: all, those above the first delete marker, or only the current one,
    which a delete marker then replaces."""
    renamed_by: RenameRecord | None = None
    is_old: bool = False
    """Whether they become old versions of the new name, at their `ReturnPlace`."""

    def headers_for(self, stored: Headers) -> Headers:
        return (*stored, *(each for each in self.headers if each[0] not in dict(stored)))


Keeps = Callable[[ObjectVersion, ObjectVersion], bool]
"""Given a file and the newest version or delete marker of its new name, forbids replacing that."""


@dataclass(frozen=True, slots=True)
class RenameRequest:
    bucket: Bucket
    source: bytes
    target: bytes
    replace: bool = False
    """Whether an object that has the new name is replaced. With versioning, its versions stay."""
    authorize: Callable[[ObjectVersion, bool], None] | None = field(kw_only=True)
    """Receives each version and delete marker, and whether it is the newest, before anything
    changes. It raises if the requester may not move it. None is for the administrator."""
    keeps: Keeps | None = None
    options: Options = field(default_factory=Options)
    author: str = field(default=NODE, kw_only=True)
    """Who renames it. See core/model/authors.py."""


def visible(alive: Sequence[ObjectVersion]) -> ObjectVersion | None:
    """Return the newest of a key's live versions, unless that is a tombstone."""
    return alive[0] if alive and not alive[0].is_tombstone else None


def origin_of(version: ObjectVersion) -> VersionId | None:
    """Return the id of the version of which a rename made this copy."""
    origin: VersionId | None = version.attributes.get(RENAMED_FROM)
    return origin


def is_in_the_way(request: RenameRequest, head: ObjectVersion, there: ObjectVersion) -> bool:
    """Return whether `there`, the newest version of the new name, keeps `head` from getting it.

    Two empty objects that stand for folders are merged.
    """
    is_folder = request.target.endswith(b"/") and not (head.size or there.size)
    return head.has_data and there.has_data and not (request.replace or is_folder)


class ReturnPlace:
    """Finds where a safety copy returns among the live versions of its document.

    That is just above the delete marker that it left. Without one, it is below the later versions.
    """

    def __init__(self, returning: ObjectVersion, current: ObjectVersion) -> None:
        self._returning = returning
        self.below = self._previous = current.timestamp
        self._has_marker = False

    def add(self, version: ObjectVersion) -> None:
        """Take the next version, beginning with the current one."""
        if self._has_marker:
            return
        if marks_move_of(version, self._returning):
            self.below, self._has_marker = self._previous, True
        elif version.has_data and version.mtime_ms > self._returning.mtime_ms:
            self.below = min(self.below, version.timestamp)
        self._previous = min(self._previous, version.timestamp)


def expires_old_versions(bucket: Bucket, key: bytes) -> bool:
    return any("noncurrent_days" in rule for rule in rules_for(bucket.lifecycle.value, key))


def superseded_by(
    bucket: Bucket, head: ObjectVersion, there: Sequence[ObjectVersion]
) -> Supersedes:
    """Return what the copy of the newest version supersedes among the live versions `there`.

    With suspended versioning, a null version stays one unless that would remove another. All other
    versions of a versioned bucket get an id.
    """
    if bucket.versioning.value == Versioning.OFF:
        return Supersedes.ALL
    has_null = any(version.null and not version.is_tombstone for version in there)
    stays_null = bucket.versioning.value == Versioning.SUSPENDED and head.null and not has_null
    return Supersedes.NULL if stays_null else Supersedes.NONE


def first_id(token: bytes) -> VersionId:
    """Return the id of the copy that a compare-and-set places."""
    return VersionId(_FIRST_POSITION + token)


def below(stamp: VersionTimestamp, token: bytes) -> VersionTimestamp:
    """Return the timestamp of the copy that follows the one at `stamp`."""
    position = int.from_bytes(stamp.id[:_POSITION_BYTES], "big") - 1
    return stamp._replace(id=VersionId(position.to_bytes(_POSITION_BYTES, "big") + token))


def repeatable_token(prefix: bytes, above: VersionTimestamp, version: ObjectVersion) -> bytes:
    """Return a token with which a repeated copy is the same row as an unacknowledged first one.

    It is only for copies without blocks, since the id of aborted blocks cannot be used again.
    """
    return blake3(object_row(prefix, above) + version.id).digest(length=TOKEN_BYTES)


def is_same_place(one: VersionTimestamp, other: VersionTimestamp) -> bool:
    """Return whether only their ids order two timestamps."""
    return (one.clock, one.successor) == (other.clock, other.successor)


def copy_of(
    version: ObjectVersion,
    stamp: VersionTimestamp,
    supersedes: Supersedes,
    request: RenameRequest,
    now_ms: int,
    now_us: int,
    *,
    leaves_history: bool = False,
    is_replaced: bool = False,
) -> ObjectVersion:
    """Return the row of a version under the new name. Its dates and its lock stay as they are.

    `now_us` dates the attribute that names the origin, which tells a mirror that the key changed.
    """
    attributes = version.attributes
    if IMPORTED in attributes.entries:
        attributes = with_writer(attributes, NODE)
    entries = {
        name: entry for name, entry in attributes.entries.items() if name not in _NOT_CARRIED
    }
    names = with_former_name(version.attributes, request.source, now_ms)
    entries[FORMER_NAMES], meta = Lww(now_us, names), version.meta
    if version.has_data:
        left = _path_left(request, FormerName(*names[-1]))
        left = left._replace(left_history=leaves_history, was_replaced=is_replaced)
        entries[FORMER_PATHS] = Lww(now_us, with_former_path(version.attributes, left))
    if request.options.renamed_by:
        entries[RENAMED_BY] = Lww(now_us, list(request.options.renamed_by))
    if request.options.headers and version.has_data:
        meta = meta._replace(headers=request.options.headers_for(meta.headers))
    return ObjectVersion(
        stamp,
        VersionKind.BLOCKS if version.kind is VersionKind.MULTIPART else version.kind,
        version.mtime_ms,
        version.size,
        version.etag,
        version.parts,
        null=supersedes is not Supersedes.NONE,
        order_final=True,
        supersedes=supersedes,
        meta=meta,
        attributes=LwwMap({**entries, RENAMED_FROM: Lww(now_us, version.id)}),
    )


def _path_left(request: RenameRequest, name: FormerName) -> FormerPath:
    record = request.options.renamed_by
    to_safety_copy = record is not None and record.may_be_safety_copy
    return FormerPath(request.source, name.since_ms, name.until_ms, request.author, to_safety_copy)


def as_noncurrent(version: ObjectVersion, author: str, stamp: int, now_us: int) -> ObjectVersion:
    """Return a version that gets a successor now, although that successor has an earlier date."""
    attributes = version.attributes.set(NONCURRENT_SINCE, date_of(stamp, now_us) // 1000, stamp)
    attributes = attributes.set(REPLACED_BY_RENAME, [now_us // 1000, author], stamp)
    return version._replace(attributes=attributes)


def with_later_changes(copy: ObjectVersion, version: ObjectVersion) -> ObjectVersion:
    """Return the copy with the changes that its origin's attributes have had since it was made.

    Only a compare-and-set changes a lock. A new lock keeps the origin from being removed instead.
    """
    skipped = (*_NOT_CARRIED, FILE_NAMES, FORMER_PATHS, RETENTION, LEGAL_HOLD, RELEASED)
    entries = version.attributes.entries
    changes: LwwMap[Any] = LwwMap({name: entries[name] for name in entries if name not in skipped})
    return copy._replace(attributes=copy.attributes.merge(changes))
