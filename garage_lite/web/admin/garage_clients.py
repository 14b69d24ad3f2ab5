"""Accepts the extra fields that clients of Garage's Admin API send.

Garage ignores unknown fields, and some clients send their whole form. So on Garage's own
operations, an HTTP request loses such fields before it is validated. Requests from commands and
other nodes keep them, because a newer sender relies on the refusal to notice an older node.
"""

from __future__ import annotations

import logging
from typing import Any, Final

from garage_lite.web.admin.garage_blanks import without_blanks
from garage_lite.web.admin.protocol.operation import AdminOperation, Body
from garage_lite.web.admin.protocol.validation import members, without_extra_fields

log = logging.getLogger(__name__)

OPERATIONS_OF_GARAGE: Final = frozenset(
    """
    AddBucketAlias AllowBucketKey ApplyClusterLayout CleanupIncompleteUploads
    ClusterLayoutSkipDeadNodes CreateAdminToken CreateBucket CreateKey DenyBucketKey GetBlockInfo
    GetWorkerInfo GetWorkerVariable ImportKey LaunchRepairOperation ListWorkers RemoveBucketAlias
    RetryBlockResync SetWorkerVariable UpdateAdminToken UpdateBucket UpdateClusterLayout UpdateKey
""".split()  # noqa: SIM905
)
"""The operations of Garage 2.5 whose body is an object."""
LOGGED_FIELDS_MAX: Final = 10


def known_body(wanted: AdminOperation, body: Any) -> Any:
    """Return the body of an HTTP request without blanks and extra fields, and log the latter."""
    if wanted.name not in OPERATIONS_OF_GARAGE:
        return body
    kind = wanted.signature.request_type()
    if wanted.body is Body.MEMBER and not wanted.per_node:
        kind = members(kind)["body"]
    removed: list[str] = []
    body = without_extra_fields(without_blanks(wanted.name, body), kind, removed)
    if wanted.name == "UpdateBucket" and isinstance(body, dict) and "corsRules" in body:
        # Lifecycle rules keep theirs, because a rule without one of its filters deletes more.
        from garage_lite.web.admin.api.buckets import CorsRule

        body["corsRules"] = without_extra_fields(body["corsRules"], list[CorsRule], removed)
    if removed:
        names = ", ".join(ascii(name[:64]) for name in sorted(set(removed))[:LOGGED_FIELDS_MAX])
        log.info("%s ignores the unknown fields %s", wanted.name, names)
    return body
