"""The health condition of a quota that has refused an upload.

The node that refused the upload reports it. Its event carries the refusal across a restart.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import NoSuchBucket
from garage_lite.core.health.conditions import SEE_SPACE
from garage_lite.core.health.events import HealthEvent, still_open
from garage_lite.core.health.kinds import ConditionKind, Details, HealthCondition, finds
from garage_lite.core.health.remedies import RemedyAction, Situation
from garage_lite.core.ids import BucketId
from garage_lite.core.model.guests import is_guest_bucket
from garage_lite.core.model.quotas import RefusedUpload
from garage_lite.core.store.catalog.bucket_rows import global_aliases_of

REPORTED_MAX: Final = 20
"""More would push the other events out of a node's log."""


def _remedy(full: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    if "account" in full.detail:
        yield RemedyAction("raise_account_quota", page=f"accounts/{full.detail['account']}")
    else:
        yield RemedyAction("raise_quota", page=f"buckets/{full.detail.get('bucketId')}/settings")
    yield SEE_SPACE


QUOTA_FULL: Final = ConditionKind(
    "quota_full",
    _remedy,
    topic=lambda detail: "account_quota_full" if "account" in detail else None,
    is_private=True,
)


@finds(QUOTA_FULL)
def _full_quotas(context: NodeContext, is_reported: bool) -> Details:
    for subject, refused in islice(context.storage.quotas.refused.items(), REPORTED_MAX):
        try:
            bucket = context.catalog.bucket_by_id(refused.bucket)
        except NoSuchBucket:
            continue
        if is_guest_bucket(bucket):  # A friend's own box reports that its backup has no room.
            continue
        account = context.catalog.account(subject)
        yield ({"account": account.name} if account else {}) | {
            "bucket": min(global_aliases_of(bucket), default=bucket.id.hex()[:16]),
            "subject": subject,
            "bucketId": refused.bucket.hex(),
            "neededBytes": refused.size,
            "count": refused.entries,
        }


def recall_refusals(context: NodeContext, events: Iterable[HealthEvent]) -> None:
    """Take over what this node reported before it started."""
    for event in still_open(events).values():
        about, detail = event.about, event.about.detail
        if about.kind is QUOTA_FULL and about.node == context.facts.node.hex():
            bucket = BucketId(bytes.fromhex(detail["bucketId"]))
            refused = RefusedUpload(bucket, detail["neededBytes"], detail["count"], event.at_ms)
            context.storage.quotas.refused.setdefault(detail["subject"], refused)
