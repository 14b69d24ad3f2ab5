"""The JSON forms of the bucket settings that are more than a plain value.

They are Garage's. The members of CORS and lifecycle rules are the elements of S3's XML, so S3's
responses are written from them too. A website's routing rules also use AWS's element names, and
`redirectAllRequestsTo` is a Garage Lite extension.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from garage_lite.core.model.cors import CorsDocument
from garage_lite.core.model.lifecycle import LifecycleDocument, LifecycleRule
from garage_lite.core.model.notifications.rules import Rule, target_of
from garage_lite.core.model.tags import Tag, from_document
from garage_lite.core.model.website import RoutingRule, WebsiteDocument, is_single_page

Json = dict[str, Any]


def tags_json(tags: Sequence[Tag]) -> list[Json]:
    return [{"Key": tag.key, "Value": tag.value} for tag in tags]


def cors_json(document: CorsDocument) -> list[Json]:
    return [
        without_none(
            ID=rule.get("id"),
            AllowedHeader=rule.get("headers", []),
            AllowedMethod=rule["methods"],
            AllowedOrigin=rule["origins"],
            ExposeHeader=rule.get("expose", []),
            MaxAgeSeconds=rule.get("max_age"),
        )
        for rule in document["rules"]
    ]


def lifecycle_json(document: LifecycleDocument) -> list[Json]:
    """A prefix in S3's deprecated form becomes a filter, the only form that Garage's clients
    understand."""
    return [lifecycle_rule_json({**rule, "old_form": False}) for rule in document["rules"]]


def lifecycle_rule_json(rule: LifecycleRule) -> Json:
    tree: Json = {"ID": rule["id"], "Status": "Enabled" if rule["enabled"] else "Disabled"}
    criteria = without_none(
        ObjectSizeGreaterThan=rule.get("larger_than"),
        ObjectSizeLessThan=rule.get("smaller_than"),
        Prefix=rule.get("prefix"),
    )
    tags = tags_json(from_document(rule.get("tags")))
    if tags:
        criteria["Tag"] = tags
    if rule.get("old_form"):
        tree["Prefix"] = rule["prefix"]
    else:
        tree["Filter"] = {"And": criteria} if len(criteria) > 1 or len(tags) > 1 else criteria
    if "days" in rule:
        tree["Expiration"] = {"Days": rule["days"]}
    elif "date" in rule:
        tree["Expiration"] = {"Date": f"{rule['date']}T00:00:00.000Z"}
    if "expired_marker" in rule:
        tree.setdefault("Expiration", {})["ExpiredObjectDeleteMarker"] = rule["expired_marker"]
    if "noncurrent_days" in rule:
        tree["NoncurrentVersionExpiration"] = without_none(
            NoncurrentDays=rule["noncurrent_days"],
            NewerNoncurrentVersions=rule.get("newer_noncurrent"),
        )
    if "abort_days" in rule:
        tree["AbortIncompleteMultipartUpload"] = {"DaysAfterInitiation": rule["abort_days"]}
    return tree


def notifications_json(rules: Sequence[Rule]) -> list[Json]:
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


def website_json(document: WebsiteDocument) -> Json:
    """Return the `websiteConfig` of a bucket."""
    shown: Json = {
        "indexDocument": document["index_document"],
        "errorDocument": document["error_document"],
        "routingRules": [_routing_rule_json(rule) for rule in document.get("rules", [])],
    }
    if is_single_page(document):
        shown["singlePage"] = True
    redirect_all = document.get("redirect_all")
    if redirect_all is not None:
        shown["redirectAllRequestsTo"] = without_none(
            HostName=redirect_all["host"], Protocol=redirect_all.get("protocol")
        )
    return shown


def _routing_rule_json(rule: RoutingRule) -> Json:
    redirect = rule["redirect"]
    condition = without_none(
        HttpErrorCodeReturnedEquals=rule.get("error"), KeyPrefixEquals=rule.get("prefix")
    )
    target = without_none(
        HostName=redirect.get("host"),
        Protocol=redirect.get("protocol"),
        HttpRedirectCode=redirect["code"],
        ReplaceKeyPrefixWith=redirect.get("replace_prefix"),
        ReplaceKeyWith=redirect.get("replace_key"),
    )
    return {"Condition": condition or None, "Redirect": target}


def without_none(**members: Any) -> Json:
    return {name: value for name, value in members.items() if value is not None}
