"""The operations on a bucket's notification rules. S3 clients see and change the same rules."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from garage_lite.core.model.notifications.rules import (
    DOCUMENT,
    TARGETS,
    Rule,
    arn_of,
    check_rules,
    document_of,
    rules_of,
    target_of,
)
from garage_lite.core.wire.features import Feature
from garage_lite.web.admin.handlers.buckets import existing_bucket
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields
from garage_lite.web.admin.protocol.operation import changes, reads


@reads("ListNotificationRules", "bucketId")
async def list_rules(context: AdminContext, fields: AdminFields) -> Any:
    bucket_id = fields.text("bucketId")
    fields.end()
    return _rules_json(rules_of(existing_bucket(context, bucket_id)))


@changes("AddNotificationRule", password=False, needs_quorum=True)
async def add_rule(context: AdminContext, fields: AdminFields) -> Any:
    bucket_id, target = fields.text("bucketId"), fields.text("target")
    rule = Rule(
        id=fields.optional_text("id") or context.storage.entropy.token(8).hex(),
        kind="Queue",
        arn=target if target.startswith("arn:") else arn_of(target, context.facts.region),
        events=fields.texts("events"),
        prefix=fields.optional_text("prefix") or "",
        suffix=fields.optional_text("suffix") or "",
    )
    fields.end()
    context.features.require_storable(Feature.NOTIFICATIONS)
    bucket = existing_bucket(context, bucket_id)
    rules = [*rules_of(bucket), rule]
    check_rules(rules, context.catalog.setting(TARGETS) or {})
    await context.buckets.set_documents(bucket.id, {DOCUMENT: document_of(rules)})
    return _rules_json(rules)


@changes("RemoveNotificationRule", password=False, needs_quorum=True)
async def remove_rule(context: AdminContext, fields: AdminFields) -> Any:
    bucket_id, rule_id = fields.text("bucketId"), fields.text("id")
    fields.end()
    bucket = existing_bucket(context, bucket_id)
    rules = [rule for rule in rules_of(bucket) if rule["id"] != rule_id]
    if len(rules) == len(rules_of(bucket)):
        raise bad_request(f"The bucket has no notification rule with the id {rule_id[:255]!r}.")
    await context.buckets.set_documents(bucket.id, {DOCUMENT: document_of(rules)})
    return _rules_json(rules)


def _rules_json(rules: Sequence[Rule]) -> list[dict[str, Any]]:
    return [
        {
            "id": rule["id"],
            "target": target_of(rule["arn"]),
            "events": rule["events"],
            "prefix": rule["prefix"],
            "suffix": rule["suffix"],
        }
        for rule in rules
    ]
