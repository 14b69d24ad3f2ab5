"""Recognizes the buckets in which a node stores the backups of friends."""

from __future__ import annotations

from typing import Final

from garage_lite.core.model.buckets import Bucket

GUEST_TAG: Final = "garage-lite:friend-of"
"""A bucket tag, whose value is the hex id of the node that the friend is linked to."""


def host_of(bucket: Bucket) -> str | None:
    return dict(bucket.tags.value or ()).get(GUEST_TAG)


def is_guest_bucket(bucket: Bucket) -> bool:
    """Backups leave out the contents of such a bucket. Two friends would otherwise copy each
    other's backup back and forth without end."""
    return host_of(bucket) is not None
