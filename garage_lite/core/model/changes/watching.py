"""Decides whose changes count towards an alert, and who is told of it. Pure.

- In a bucket with a bin, every key is watched. Elsewhere, only people and their devices are.
- Whoever manages a bucket can exempt a key. No S3 request can.
- People are not told of deletions that they confirmed themselves, but the bucket's other owners
  are. The administrators count as one owner, of every bucket that is not a private space.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.accounts import CREATOR, Account, Level
from garage_lite.core.model.authors import ADMINISTRATOR, of_account
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.changes.bursts import Burst
from garage_lite.core.model.guests import is_guest_bucket

UNWATCHED: Final = "unwatched"
"""The bucket's document that lists the ids of the exempt keys."""


def unwatched_keys(bucket: Bucket) -> Sequence[str]:
    return bucket.documents.get(UNWATCHED) or ()


def is_watched_by_default(key: AccessKey, bucket: Bucket, *, has_members: bool) -> bool:
    # Suspended versioning counts, because a key that owns the bucket can suspend it.
    has_bin = bucket.versioning.value != Versioning.OFF
    if has_bin and not is_guest_bucket(bucket):  # A friend's backup prunes.
        return True
    return has_members or bool(key.account) or key.is_device


def owns(account: Account, bucket: Bucket) -> bool:
    is_own_space = bucket.documents.get(CREATOR) == account.id
    level = account.level(bucket.id)
    return level is not None and level.includes(Level.EDIT if is_own_space else Level.OWNER)


def is_administrator(author: str, accounts: Sequence[Account]) -> bool:
    return author in (ADMINISTRATOR, *(of_account(each.id) for each in accounts if each.is_admin))


def has_other_owner(bucket: Bucket, author: str, accounts: Sequence[Account]) -> bool:
    """Return whether anybody must be told of a deletion that this person has confirmed."""
    if any(owns(each, bucket) for each in accounts if of_account(each.id) != author):
        return True
    creator = bucket.documents.get(CREATOR)
    is_own_space = creator is not None and of_account(creator) == author
    return not is_own_space and not is_administrator(author, accounts)


def is_hidden_from_author(
    change: Burst, buckets: Sequence[Bucket], accounts: Sequence[Account]
) -> bool:
    """An alert keeps backups until it ends, so its author sees it if nobody else can answer it."""
    if not change.is_confirmed:
        return False
    active = [each for each in accounts if each.is_active]
    bucket = next((each for each in buckets if each.id.hex() == change.bucket), None)
    return bucket is not None and has_other_owner(bucket, change.by, active)
