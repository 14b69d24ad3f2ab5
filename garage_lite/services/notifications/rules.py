"""The operations on a bucket's notification rules. S3 clients see and change the same rules."""

from __future__ import annotations

from typing import Any

from garage_lite.core.model.notifications.rules import (
    DOCUMENT,
    Rule,
    arn_of,
    document_of,
    rules_of,
)
from garage_lite.core.model.setting_json import notifications_json
from garage_lite.core.store.bucket_settings import NOTIFICATIONS
from garage_lite.web.admin.handlers.buckets import config_of, existing_bucket
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields
from garage_lite.web.admin.protocol.operation import untyped_changes, untyped_reads


@untyped_reads("ListNotificationRules", "bucketId")
async def list_rules(context: AdminContext, fields: AdminFields) -> Any:
    bucket_id = fields.text("bucketId")
    fields.end()
    return notifications_json(rules_of(existing_bucket(context, bucket_id)))


@untyped_changes("AddNotificationRule", password=False, needs_quorum=True)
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
    bucket = existing_bucket(context, bucket_id)
    rules = [*rules_of(bucket), rule]
    await config_of(context).set(bucket, NOTIFICATIONS, document_of(rules))
    return notifications_json(rules)


@untyped_changes("RemoveNotificationRule", password=False, needs_quorum=True)
async def remove_rule(context: AdminContext, fields: AdminFields) -> Any:
    bucket_id, rule_id = fields.text("bucketId"), fields.text("id")
    fields.end()
    bucket = existing_bucket(context, bucket_id)
    rules = [rule for rule in rules_of(bucket) if rule["id"] != rule_id]
    if len(rules) == len(rules_of(bucket)):
        raise bad_request(f"The bucket has no notification rule with the id {rule_id[:255]!r}.")
    await context.buckets.configure(bucket.id, {DOCUMENT: document_of(rules)}, edited_from=bucket)
    return notifications_json(rules)
