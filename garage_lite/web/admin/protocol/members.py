"""The part of an operation's declaration that says what a member may do with it.

The console enforces it (web/console/handlers/member_operations.py). Members have no admin tokens.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto


class Scope(Enum):
    """What a member's request may concern."""

    BUCKET = auto()
    """A bucket that the member sees, named by the query's `id`, or else by `bucketId`."""
    BUCKET_SETTINGS = auto()
    """Like BUCKET. Each setting in `body` also needs its `member_action`."""
    NEW_ALIAS = auto()
    """Like BUCKET, for a name that a member may take."""
    RESTORE = auto()
    """The member's own restores of a bucket, which act with the member's rights."""
    BUCKET_LIST = auto()
    """The buckets that the member sees."""
    NEW_BUCKET = auto()
    KEY = auto()
    """The member's own key, named by `id`."""
    KEY_LIST = auto()
    NEW_KEY = auto()


@dataclass(frozen=True, slots=True)
class MemberRule:
    scope: Scope
    fields: tuple[str, ...] | None = None
    """The only parameters that a member may pass, or None for all."""
    when_full: bool = False
    """Whether this change may use a disk's last free space, which is otherwise kept for the
    administrator."""

    # The rest applies to an existing bucket.
    actions: tuple[str, ...] = ()
    """The policy actions that the member needs on the bucket."""
    listing: str | None = None
    """The action with which the member must be able to list the whole bucket."""
    owner: bool = False
    """Whether the member must own the bucket."""
    never_denied: tuple[str, ...] = ()
    """Actions that no Deny may cover, for any object and under any condition."""
    renames: bool = False
    """If so, the member's identity policy must deny nothing in the bucket. That policy names
    buckets, so its Deny would not follow a change of name."""
    whole_response: bool = False
    """Whether the member gets the operation's response. Otherwise any response but null is replaced
    with the member's view of the bucket."""
