"""Feature levels, which decide when a cluster of mixed versions may use a new format or rule.

Each version of the program has one feature level, which a node sends in its hello. A version
supports every feature up to its level. A hello without a level, as releases before level 1 send it,
means level 0. The cluster's level is the lowest level of its nodes.

To add a feature, give it the next level in `Feature`, and call `FeatureGate.supports` or
`FeatureGate.require` (core/cluster/layout/feature_gate.py) before a node starts to use it. If it
stores something that older versions cannot read, call `FeatureGate.may_store`. Never change or
reuse a level that has been released.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import Enum
from typing import Any, Final

from garage_lite.core.ids import NodeId
from garage_lite.core.text.coded import coded


class Feature(Enum):
    """The features that need support from every node, each with its level and its name for
    users."""

    FEATURE_LEVELS = 1, "Reporting of feature levels"
    PART_LISTS_BY_ETAG = 2, "Separate part lists for each completion of an upload"
    EARLY_DELETION = 2, "Early deletion of data on a full disk"
    BUCKET_FLUSH = 2, "Syncing the replicas of a bucket on request"
    OBJECT_LOCK = 2, "Object Lock"
    ACCESS_CONTROL = 2, "Fine-grained access control"
    ENCRYPTION = 2, "Server-side encryption"
    NOTIFICATIONS = 2, "Event notification"
    SHARE_LINKS = 2, "Revocable share links"
    ACL_GENERATIONS = 3, "Switching ACLs on again"
    BLOCKED_SHARE_LINKS = 3, "Blocking share links"
    EXTENDED_LINKS = 3, "This kind of share link"
    ACCOUNTS = 3, "The use of accounts and identity policies"
    POLICY_VARIABLES = 3, "A policy with variables or aws:username"
    COMPATIBILITY = 3, "A compatibility setting"
    REQUEST_CONDITIONS = 3, "This condition key"
    MINIO_EVENTS = 3, "This kind of notification rule"
    WEBSITE_CACHE = 3, "A website cache time"
    LOCK_LIMITS = 3, "A limit on Object Lock"
    BLOCKS_IN_REQUESTS = 3, "Sending small blocks without a stream"
    SHARED_CIPHERTEXT = 3, "Restoring encrypted objects without rewriting them"
    JOINED_HISTORIES = 4, "Renaming to a name whose old versions expire"
    MOVED_LINKS = 4, "Share links that follow a renamed file or folder"
    EXTENDED_GRANTS = 4, "Access without permanent deletion, or to a folder with * or ?"
    THUMBNAILS = 4, "Storing thumbnails"
    RANGE_DIGESTS = 4, "Comparing replicas by key range"
    FORWARDING = 4, "Forwarding blocks between replicas"
    SHARED_PUTS = 4, "Sending several small objects in one message"
    LARGE_IMPORTS = 4, "Importing such a long key or such large headers"
    HANDOVER_RECORD = 5, coded("feature.handover_record", "Giving a role to a removed node")
    JOINING_AGAIN = 6, coded("feature.joining_again", "Joining again without starting empty")

    def __init__(self, level: int, title: str) -> None:
        self.level = level
        self.title = title


FEATURE_LEVEL: Final = max(feature.level for feature in Feature)
"""The level of this version of the program."""


def is_level(value: Any) -> bool:
    """Return whether a value from a peer or from the disk is a valid level."""
    return type(value) is int and value >= 0


def cluster_level(nodes: Iterable[NodeId], known: Mapping[NodeId, int]) -> int:
    """Return the lowest level of `nodes` and of this program. A node that is missing from `known`
    has level 0."""
    return min([FEATURE_LEVEL, *(known.get(node, 0) for node in nodes)])


def nodes_below(level: int, nodes: Iterable[NodeId], known: Mapping[NodeId, int]) -> list[NodeId]:
    """Return those of `nodes` that keep the cluster below `level`, sorted."""
    return sorted(node for node in nodes if known.get(node, 0) < level)
