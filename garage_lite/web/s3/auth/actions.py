"""The rules of every S3 operation: the table of implied actions, and one action for each other."""

from __future__ import annotations

from typing import Final

from garage_lite.core.model.access.actions import ON_BUCKETS
from garage_lite.core.model.access.implied import TARGET_RULES, Rule
from garage_lite.web.s3.documents.table import DOCUMENTS
from garage_lite.web.s3.protocol.headers import LOCK_HEADERS
from garage_lite.web.s3.protocol.operations import OPERATIONS, bucket_operations

_, _, _LEGAL_HOLD = LOCK_HEADERS
_RENAMED: Final = {
    "GetAccelerateConfiguration": "GetBucketAccelerateConfiguration",
    "GetReplicationConfiguration": "GetBucketReplication",
    **{
        f"Get{name}Configuration": f"GetBucket{name}Configuration ListBucket{name}Configurations"
        for name in ("Analytics", "IntelligentTiering", "Inventory", "Metrics")
    },
}
"""The operations that need one action, by that action, unless it has the operation's name."""
_ON_SETTINGS: Final = {
    name: (Rule(f"s3:{'Get' if method == 'GET' else 'Put'}{document.action}"),)
    for document in DOCUMENTS
    for method, name in bucket_operations(document.subresource).items()
    if f"s3:{name}" not in ON_BUCKETS
}
"""Deleting a setting needs the action for putting it, unless AWS has an action of that name."""

RULES: Final[dict[str, tuple[Rule, ...]]] = (
    {name: (Rule(f"s3:{name}"),) for name in OPERATIONS}
    | {name: (Rule(f"s3:{each}"),) for each, names in _RENAMED.items() for name in names.split()}
    | _ON_SETTINGS
    | TARGET_RULES
)
"""The rules for the target of each operation. The first is the operation's own action."""
BEYOND_WRITE: Final = frozenset(["if-match", "if-none-match", "x-amz-acl", _LEGAL_HOLD])
"""The headers that imply an action which the write permission does not include."""
ACTIONS: Final = {name: rules[0].action for name, rules in RULES.items()}
"""The own action of each operation."""
