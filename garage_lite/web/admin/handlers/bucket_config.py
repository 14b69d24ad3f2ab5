"""Converts a bucket's CORS, lifecycle and website configuration to and from Admin API JSON.

As in Garage, the members of `corsRules` and `lifecycleRules` are the elements of S3's XML, so the
same functions parse and serialize both formats. An empty list means that nothing is configured.
Invalid rules raise AdminError.

The website configuration uses Garage's JSON, with AWS's element names in the routing rules.
`redirectAllRequestsTo` is a Garage Lite extension, and so is all of `protection_json`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, TypeVar

from garage_lite.core.cluster.agreed_time import AgreedTime
from garage_lite.core.errors import CallerError
from garage_lite.core.model.access.presets import format_prefix, grants_of, other_access
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.cors import CorsDocument
from garage_lite.core.model.lifecycle import DAY_MS, LifecycleDocument, LifecycleRule
from garage_lite.core.model.object_lock.configuration import default_retention, is_lock_enabled
from garage_lite.core.model.vault import MAX_RETENTION, former_locks, is_vault
from garage_lite.core.model.website import (
    DEFAULT_CODE,
    DEFAULT_INDEX,
    RedirectAll,
    RedirectTo,
    RoutingRule,
    WebsiteDocument,
    check,
)
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.admin.protocol.fields import AdminFields, format_date
from garage_lite.web.s3.handlers import cors, lifecycle
from garage_lite.web.s3.protocol.config_xml import tree_element
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.xml import Element

T = TypeVar("T")


def read_cors(rules: list[Any]) -> CorsDocument | None:
    return _read("corsRules", rules, cors.document_of)


def cors_json(document: CorsDocument) -> list[dict[str, Any]]:
    return cors.rule_trees(document)


def read_lifecycle(rules: list[Any]) -> LifecycleDocument | None:
    return _read("lifecycleRules", rules, lifecycle.document_of)


def lifecycle_json(document: LifecycleDocument) -> list[dict[str, Any]]:
    """Serialize lifecycle rules. A prefix in S3's deprecated form becomes a filter, the only form
    that Garage's clients understand."""
    rules: list[LifecycleRule] = [{**rule, "old_form": False} for rule in document["rules"]]
    return lifecycle.rule_trees({**document, "rules": rules})


def _read(what: str, rules: list[Any], read: Callable[[Iterable[Element]], T]) -> T | None:
    if not rules:
        return None
    try:
        return read([tree_element("Rule", rule) for rule in rules])
    except S3Error as error:
        if error.code == "MalformedXML":
            raise bad_request(f"{what} are not valid S3 rules") from error
        raise AdminError(error.code, error.message) from error
    except CallerError as error:
        raise bad_request(error.message) from error


def read_website(fields: AdminFields, before: WebsiteDocument | None) -> WebsiteDocument | None:
    """Parse `websiteAccess`; return None if it disables the website.

    As in Garage, the routing rules of `before` are kept if none are given. Raises AdminError or
    InvalidSetting.
    """
    enabled = fields.flag("enabled")
    index, error = fields.optional_text("indexDocument"), fields.optional_text("errorDocument")
    rules = fields.optional_list("routingRules")
    redirect_all = fields.inner("redirectAllRequestsTo", _read_redirect_all)
    if not enabled:
        if index is not None or error is not None:
            raise bad_request(
                "Cannot specify indexDocument or errorDocument when disabling website access."
            )
        return None
    if index is None and redirect_all is None:
        raise bad_request("Please specify indexDocument when enabling website access.")
    found = WebsiteDocument(
        index_document=DEFAULT_INDEX if index is None else index, error_document=error
    )
    if redirect_all is not None:
        found["redirect_all"] = redirect_all
    elif rules is None and before is not None and "rules" in before:
        found["rules"] = before["rules"]
    if rules:
        found["rules"] = [_read_rule(AdminFields(rule, "a routing rule")) for rule in rules]
    check(found)
    return found


def _read_redirect_all(fields: AdminFields) -> RedirectAll:
    found = RedirectAll(host=fields.text("HostName"))
    protocol = fields.optional_text("Protocol")
    if protocol is not None:
        found["protocol"] = protocol
    return found


def _read_rule(fields: AdminFields) -> RoutingRule:
    condition = fields.inner("Condition", _read_condition)
    redirect = fields.inner("Redirect", _read_redirect)
    fields.end()
    if redirect is None:
        raise bad_request("a routing rule is missing the field `Redirect`")
    rule = RoutingRule(redirect=redirect)
    prefix, error = condition or (None, None)
    if prefix is not None:
        rule["prefix"] = prefix
    if error is not None:
        rule["error"] = error
    return rule


def _read_condition(fields: AdminFields) -> tuple[str | None, int | None]:
    return (
        fields.optional_text("KeyPrefixEquals"),
        fields.optional_number("HttpErrorCodeReturnedEquals"),
    )


def _read_redirect(fields: AdminFields) -> RedirectTo:
    code = fields.optional_number("HttpRedirectCode")
    found = RedirectTo(code=DEFAULT_CODE if code is None else code)
    host, protocol = fields.optional_text("HostName"), fields.optional_text("Protocol")
    prefix = fields.optional_text("ReplaceKeyPrefixWith")
    whole = fields.optional_text("ReplaceKeyWith")
    if host is not None:
        found["host"] = host
    if protocol is not None:
        found["protocol"] = protocol
    if prefix is not None:
        found["replace_prefix"] = prefix
    if whole is not None:
        found["replace_key"] = whole
    return found


def website_json(document: WebsiteDocument) -> dict[str, Any]:
    """Return the `websiteConfig` of a bucket."""
    shown: dict[str, Any] = {
        "indexDocument": document["index_document"],
        "errorDocument": document["error_document"],
        "routingRules": [_rule_json(rule) for rule in document.get("rules", [])],
    }
    redirect_all = document.get("redirect_all")
    if redirect_all is not None:
        shown["redirectAllRequestsTo"] = _without_none(
            HostName=redirect_all["host"], Protocol=redirect_all.get("protocol")
        )
    return shown


def _rule_json(rule: RoutingRule) -> dict[str, Any]:
    redirect = rule["redirect"]
    condition = _without_none(
        HttpErrorCodeReturnedEquals=rule.get("error"), KeyPrefixEquals=rule.get("prefix")
    )
    target = _without_none(
        HostName=redirect.get("host"),
        Protocol=redirect.get("protocol"),
        HttpRedirectCode=redirect["code"],
        ReplaceKeyPrefixWith=redirect.get("replace_prefix"),
        ReplaceKeyWith=redirect.get("replace_key"),
    )
    return {"Condition": condition or None, "Redirect": target}


def _without_none(**members: Any) -> dict[str, Any]:
    return {name: value for name, value in members.items() if value is not None}


def protection_json(catalog: CatalogCache, bucket: Bucket, time: AgreedTime) -> dict[str, Any]:
    """Return the members for Object Lock and the keys in the policy, where they apply."""
    shown: dict[str, Any] = {}
    if is_lock_enabled(bucket):
        shown["objectLock"] = {"defaultRetention": _retention_json(bucket)}
    if is_vault(bucket):
        shown["vault"] = True
    former = [
        {"days": lock.period_ms // DAY_MS, "until": format_date(until_ms)}
        for lock in former_locks(bucket)
        if (until_ms := time.end_of(lock.ended_ms or 0, lock.period_ms)) > time.wall_ms()
    ]
    if former:
        shown["formerVaultPeriods"] = former
    if (days := bucket.documents.get(MAX_RETENTION)) is not None:
        shown["maxRetentionDays"] = days
    others = [
        {"accessKeyId": key.id, "name": key.name.value, "access": kinds}
        for key_id, kinds in other_access(bucket).items()
        if (key := catalog.key(key_id)) is not None
    ]
    if others:
        shown["policyKeys"] = others
    presets = [
        {
            "accessKeyId": key.id,
            "name": key.name.value,
            "access": grant.access.value,
            "prefix": format_prefix(grant.prefix) if grant.prefix else None,
        }
        for grant in grants_of(bucket)
        if (key := catalog.key(grant.key_id)) is not None
    ]
    if presets:
        shown["presetKeys"] = presets
    return shown


def _retention_json(bucket: Bucket) -> dict[str, Any] | None:
    default = default_retention(bucket)
    if default is None:
        return None
    period = {"days": default.days} if default.days else {"years": default.years}
    return {"mode": default.mode.value, **period}
