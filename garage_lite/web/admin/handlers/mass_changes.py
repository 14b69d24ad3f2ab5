"""The health condition of a mass change (core/model/mass_changes.py), its answer, and the keys
that are exempt from it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.health.kinds import ConditionKind, Details, HealthCondition, finds
from garage_lite.core.health.remedies import RemedyAction, Situation
from garage_lite.core.ids import BucketId
from garage_lite.core.model.changes.bursts import Burst
from garage_lite.core.model.changes.watching import (
    UNWATCHED,
    is_administrator,
    is_hidden_from_author,
    unwatched_keys,
)
from garage_lite.core.model.mass_changes import Hold
from garage_lite.core.text.message import coded, shortened
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.access_keys import existing_key
from garage_lite.web.admin.handlers.buckets import bucket_id, existing_bucket
from garage_lite.web.admin.handlers.full_quotas import REPORTED_MAX
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.admin.protocol.operation import Authorize, changes
lazy from garage_lite.web.admin.api.health import (
    AnswerMassChangeRequest,
    SetBucketKeyWatchedRequest,
)


def _remedy(change: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    yield RemedyAction(f"undo_mass_change:{change.detail.get('before')}", page="buckets")
    yield RemedyAction(f"answer_mass_change:{change.detail.get('subject')}")


def _topic(detail: Mapping[str, object]) -> str | None:
    """Choose the texts by whether the files are back, or else by whether their versions remain."""
    if detail.get("back"):
        return "mass_change_back"
    return f"mass_change_{detail['versions']}" if "versions" in detail else None


MASS_CHANGE: Final = ConditionKind(
    "mass_change",
    _remedy,
    topic=_topic,
    is_shared=True,
    is_private=True,
)


def _is_administrators_own(context: NodeContext, change: Burst) -> bool:
    """Health conditions go to the administrators, who are not told of their own deletions."""
    accounts = context.catalog.accounts()
    is_hidden = is_hidden_from_author(change, context.catalog.buckets(), accounts)
    return is_hidden and is_administrator(change.by, accounts)


def _versions(context: NodeContext, change: Burst, hold: Hold) -> dict[str, str]:
    """Return the details that say for how long the bucket has the lost files."""
    if hold.until_ms is None:
        return {"versions": "kept"}
    if hold.until_ms <= max(context.clock.now_ms(), change.last_ms):
        return {"versions": "gone"}
    return {"until": format_date(hold.until_ms)[:10]}


@finds(MASS_CHANGE)
def _mass_changes(context: NodeContext, is_reported: bool) -> Details:
    holds = context.storage.mass_changes.open()
    told = (each for each in holds if not _is_administrators_own(context, each))
    for change in islice(told, REPORTED_MAX):
        hold = holds[change]
        detail: dict[str, str | int] = {
            **_versions(context, change, hold),
            "subject": change.id,
            "folder": shortened(f"{change.bucket_name}/{change.folder}", 100),
            "count": change.lost,
            "device": shortened(change.by_name or change.by.lstrip("/") or "admin", 40),
            "time": format_date(change.first_ms)[:16].replace("T", " "),
            "before": format_date(hold.before_ms),
            "since": change.first_ms,
        }
        if context.storage.mass_changes.is_back(change):
            detail["back"] = 1
        yield detail


@changes(ops.AnswerMassChange, password=False)
async def answer(
    context: NodeContext, request: AnswerMassChangeRequest, authorize: Authorize
) -> None:
    stops_watching = bool(request.get("stopWatching"))
    if stops_watching:
        await authorize("SetBucketKeyWatched")
    for change in context.storage.mass_changes.open():
        if change.id == request["id"]:
            await end_as_intended(context, change, stops_watching=stops_watching)
            return
    raise bad_request(coded("mass_change.unknown", "No unanswered alert has this ID."))


def can_unwatch(context: NodeContext, change: Burst) -> bool:
    has_bucket = any(each.id.hex() == change.bucket for each in context.catalog.buckets())
    return has_bucket and context.catalog.key(change.by) is not None


async def end_as_intended(context: NodeContext, change: Burst, *, stops_watching: bool) -> None:
    """The alert ends last, so that a failed request can be repeated."""
    if stops_watching:
        if not can_unwatch(context, change):
            text = "This alert is not about an existing access key and bucket."
            raise bad_request(coded("mass_change.no_key", text))
        await set_watched(context, bucket_id(change.bucket), change.by, is_watched=False)
    await context.storage.mass_changes.answer(change.id)


@changes(ops.SetBucketKeyWatched, password=False)
async def set_key_watched(context: NodeContext, request: SetBucketKeyWatchedRequest) -> None:
    bucket = existing_bucket(context, request["bucketId"])
    key = existing_key(context, request["accessKeyId"])
    await set_watched(context, bucket.id, key.id, is_watched=request["watched"])


async def set_watched(
    context: NodeContext, bucket: BucketId, key_id: str, *, is_watched: bool
) -> None:
    """Change the bucket's list of exempt keys, and drop the deleted keys from it."""
    catalog = context.catalog
    async with catalog.setting_lock(UNWATCHED):
        await catalog.fetch_latest()
        before = unwatched_keys(catalog.bucket_by_id(bucket))
        exempt = [each for each in before if each != key_id and catalog.key(each)]
        if not is_watched:
            exempt.append(key_id)
        if set(exempt) != set(before):
            await context.buckets.configure(bucket, {UNWATCHED: exempt or None})
