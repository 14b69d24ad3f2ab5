"""The buckets that the owner leaves out of a destination. No I/O.

A generation keeps such a bucket's names and settings, but none of its contents. Its `history` has:

    left_out         their ids, in hex
    left_out_names   their names at that time, by id
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.health.backups import LEFT_OUT_MAX
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.guests import is_guest_bucket
from garage_lite.core.text.message import said
from garage_lite.core.text.normalize import printable
lazy from garage_lite.services.backup.repository.root import Generation, Root
lazy from garage_lite.web.admin.api.backup import BackupNamedBucket

_ID: Final = re.compile("[0-9a-f]{16,64}")


class Named(NamedTuple):
    id: bytes
    global_names: Sequence[str]
    local_names: Sequence[str]

    @property
    def label(self) -> str:
        return next(iter([*self.global_names, *self.local_names]), self.id.hex()[:16])


class BucketChanges(NamedTuple):
    """What the owner has asked for, by the names or ids of buckets."""

    leave_out: Sequence[str] = ()
    include: Sequence[str] = ()


def own_buckets(buckets: Iterable[Bucket]) -> list[Named]:
    """Return the buckets that a backup can hold, which excludes the vaults of friends."""
    return [
        Named(
            bucket.id,
            [name for name, _ in bucket.aliases.items()],
            [entry.partition(":")[2] for entry, _ in bucket.local_aliases.items()],
        )
        for bucket in buckets
        if not (bucket.deleted or is_guest_bucket(bucket))
    ]


def _find(buckets: Sequence[Named], text: str) -> bytes:
    found = (
        [each for each in buckets if text in each.global_names]
        or [each for each in buckets if text in each.local_names]
        or [each for each in buckets if _ID.fullmatch(text) and each.id.hex().startswith(text)]
    )
    shown = printable(text[:200])
    if not found:
        raise InvalidArgument(
            said(
                t'There is no bucket "{shown}" to back up. `garage-lite bucket list` shows the'
                t" buckets. Those with friends' backups are always left out."
            )
        )
    if len(found) > 1:
        raise InvalidArgument(said(t'Several buckets are called "{shown}". Give the id instead.'))
    return found[0].id


def choose(
    buckets: Sequence[Named], before: Collection[bytes], changes: BucketChanges
) -> dict[bytes, str]:
    """Change a choice. Return the name of each bucket that is now left out, by id.
    Deleted buckets are dropped. Raises InvalidArgument."""
    by_id = {each.id.hex(): each.id for each in buckets}
    more, fewer = ({by_id.get(t) or _find(buckets, t) for t in texts} for texts in changes)
    if more & fewer:
        raise InvalidArgument("A bucket can't be both left out and included.")
    ids = {*before, *more} - fewer
    chosen = {each.id: each.label for each in buckets if each.id in ids}
    if len(chosen) > LEFT_OUT_MAX:
        raise InvalidArgument(said(t"A backup can leave out at most {LEFT_OUT_MAX} buckets."))
    return chosen


def in_history(left_out: Mapping[bytes, str]) -> dict[str, object]:
    names = {bucket.hex(): name for bucket, name in left_out.items()}
    return {"left_out": sorted(names), "left_out_names": names} if names else {}


def left_out_of(generation: Generation) -> dict[bytes, str]:
    """Return the names of the buckets that a generation lacks, by id."""
    names = generation.history.get("left_out_names", {})
    ids = generation.history.get("left_out", ())
    return {bytes.fromhex(each): names.get(each, each[:16]) for each in ids}


def last_choice(root: Root | None) -> Collection[bytes]:
    """Return what the last run into a destination left out."""
    return left_out_of(root.generations[0]) if root and root.generations else ()


def listed(left_out: Mapping[bytes, str]) -> str:
    return printable(", ".join(sorted(left_out.values())))


def buckets_json(left_out: Mapping[bytes, str]) -> list[BackupNamedBucket]:
    pairs = sorted(left_out.items(), key=lambda pair: pair[1])
    return [{"id": bucket.hex(), "name": name} for bucket, name in pairs]


def absence(root: Root, generation: Generation, bucket: bytes) -> str | None:
    """Return why a generation has none of a bucket's files, if it was left out."""
    if (name := left_out_of(generation).get(bucket)) is None:
        return None
    text = said(
        t"The bucket {printable(name)} was left out of this backup, which has none of its files."
    )
    if any(bucket not in left_out_of(each) for each in root.generations):
        return said(
            t"{text:message} Other generations may have them; see `garage-lite backup list`."
        )
    return text


def restore_notes(generation: Generation) -> list[str]:
    if not (left_out := left_out_of(generation)):
        return []
    return [
        f"These buckets were left out of this backup, and are now empty: {listed(left_out)}. If"
        " another backup has them, get their files with `garage-lite backup restore-files`. The"
        " node adds nothing to such a backup until you accept the loss."
    ]
