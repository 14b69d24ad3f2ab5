"""Reads the settings in an UpdateBucket request, and shows those of a bucket.

As in Garage, the members of `corsRules` and `lifecycleRules` are the elements of S3's XML, so the
same functions parse both formats. An empty list means that nothing is configured. Invalid rules
raise AdminError. All of `protection_json` is a Garage Lite extension.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from garage_lite.core.cluster.agreed_time import AgreedTime
from garage_lite.core.errors import CallerError
from garage_lite.core.model.access.presets import grants_of, other_access
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.lifecycle import DAY_MS, LifecycleDocument
from garage_lite.core.model.object_lock.configuration import is_lock_enabled
from garage_lite.core.model.setting_json import without_none
from garage_lite.core.model.vault import former_locks, is_vault
from garage_lite.core.model.website import (
    DEFAULT_CODE,
    DEFAULT_INDEX,
    RedirectAll,
    RedirectTo,
    RoutingRule,
    WebsiteDocument,
    is_single_page,
    with_single_page,
)
from garage_lite.core.store.bucket_settings import (
    CORS,
    LIFECYCLE,
    OBJECT_LOCK,
    QUOTAS,
    SETTINGS,
    WEBSITE,
    AdminUse,
    BucketSetting,
)
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.text.message import said
from garage_lite.web.admin.handlers.access_keys import grant_json
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.s3.documents import cors, lifecycle
from garage_lite.web.s3.protocol.config_xml import tree_element
from garage_lite.web.s3.protocol.errors import S3Error
lazy from garage_lite.web.admin.api.buckets import (
    BucketProtection,
    BucketSettings,
    FormerVaultPeriod,
    PolicyKey,
    PresetKey,
    UpdateBucketRequestBody,
    UpdateBucketWebsiteAccess,
    WebsiteRedirect,
    WebsiteRedirectAll,
    WebsiteRoutingRule,
)

UPDATED_MEMBERS: Final = {
    setting: "websiteAccess" if setting is WEBSITE else setting.json_name
    for setting in SETTINGS
    if setting.admin is AdminUse.UPDATE
}
_OTHER_FILTERS: Final = frozenset(("tags", "larger_than", "smaller_than"))


def settings_json(bucket: Bucket) -> BucketSettings:
    shown = (setting for setting in SETTINGS if setting.admin is not AdminUse.NONE)
    # The table is in core/, which can't import the type. A test compares the two.
    members: Any = without_none(**{setting.json_name: setting.json(bucket) for setting in shown})
    settings: BucketSettings = members
    return settings


def read_settings(bucket: Bucket, body: UpdateBucketRequestBody) -> dict[str, object]:
    """Return the validated settings that a request changes, by name."""
    return {
        setting.name: _read(setting, body, bucket)
        for setting, member in UPDATED_MEMBERS.items()
        if member in body
    }


def _read(setting: BucketSetting, body: UpdateBucketRequestBody, bucket: Bucket) -> object:
    """A member is the setting's value, and an empty one removes it, unless Garage has a form."""
    if setting is CORS:
        return read_rules(setting, body["corsRules"] or [])
    if setting is LIFECYCLE:
        document: Any = read_rules(setting, body["lifecycleRules"] or [])
        if document is not None:
            _keep_old_forms(document, setting.value(bucket))
        return document
    if setting is WEBSITE:
        return setting.checked(read_website(body["websiteAccess"] or {}, setting.value(bucket)))
    if setting is QUOTAS:
        quotas = body["quotas"] or {}
        return setting.checked([quotas.get("maxSize"), quotas.get("maxObjects")])
    return setting.checked(body.get(UPDATED_MEMBERS[setting]) or None)


def _keep_old_forms(document: LifecycleDocument, before: LifecycleDocument | None) -> None:
    """Keep S3's deprecated form of a prefix in the rules whose filter is unchanged.

    GetBucketInfo shows such a prefix as a filter. A client that sends the rules back must not
    change the form in which S3 returns them to the program that wrote them.
    """
    stored = before["rules"] if before else []
    old_prefixes = {rule["id"]: rule["prefix"] for rule in stored if rule.get("old_form")}
    for rule in document["rules"]:
        has_only_prefix = "prefix" in rule and _OTHER_FILTERS.isdisjoint(rule)
        if has_only_prefix and old_prefixes.get(rule["id"]) == rule["prefix"]:
            rule["old_form"] = True


def read_rules(setting: BucketSetting, rules: Sequence[object]) -> object:
    """Parse CORS or lifecycle rules."""
    if not rules:
        return None
    read = cors.document_of if setting is CORS else lifecycle.document_of
    try:
        return setting.checked(read([tree_element("Rule", rule) for rule in rules]))
    except S3Error as error:
        if error.code == "MalformedXML":
            raise bad_request(said(t"{setting.json_name} are not valid S3 rules")) from error
        raise AdminError(error.code, error.message) from error
    except CallerError as error:
        raise bad_request(error.message) from error


def read_website(
    given: UpdateBucketWebsiteAccess, before: WebsiteDocument | None
) -> WebsiteDocument | None:
    """Parse `websiteAccess`; return None if it disables the website.

    As in Garage, the routing rules of `before` are kept if none are given. Raises AdminError.
    """
    index, error = given.get("indexDocument"), given.get("errorDocument")
    rules, redirect_all = given.get("routingRules"), given.get("redirectAllRequestsTo")
    if not given.get("enabled"):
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
        found["redirect_all"] = _read_redirect_all(redirect_all)
    elif rules is None and before is not None and "rules" in before:
        found["rules"] = before["rules"]
    if rules:
        found["rules"] = [_read_rule(rule) for rule in rules]
    single_page, old = given.get("singlePage"), before or found
    old_index = old["index_document"]
    if single_page is None and rules is None and "rules" in found and index != old_index:
        single_page = is_single_page(old) or None  # The rule follows the index document.
    return found if single_page is None else with_single_page(found, single_page, old_index)


def _read_redirect_all(given: WebsiteRedirectAll) -> RedirectAll:
    found = RedirectAll(host=given["HostName"])
    if (protocol := given.get("Protocol")) is not None:
        found["protocol"] = protocol
    return found


def _read_rule(given: WebsiteRoutingRule) -> RoutingRule:
    rule = RoutingRule(redirect=_read_redirect(given["Redirect"]))
    condition = given.get("Condition") or {}
    if (prefix := condition.get("KeyPrefixEquals")) is not None:
        rule["prefix"] = prefix
    if (error := condition.get("HttpErrorCodeReturnedEquals")) is not None:
        rule["error"] = error
    return rule


def _read_redirect(given: WebsiteRedirect) -> RedirectTo:
    code = given.get("HttpRedirectCode")
    found = RedirectTo(code=DEFAULT_CODE if code is None else code)
    if (host := given.get("HostName")) is not None:
        found["host"] = host
    if (protocol := given.get("Protocol")) is not None:
        found["protocol"] = protocol
    if (prefix := given.get("ReplaceKeyPrefixWith")) is not None:
        found["replace_prefix"] = prefix
    if (key := given.get("ReplaceKeyWith")) is not None:
        found["replace_key"] = key
    return found


def protection_json(catalog: CatalogCache, bucket: Bucket, time: AgreedTime) -> BucketProtection:
    """Return the members for Object Lock and the keys in the policy, where they apply."""
    shown: BucketProtection = {}
    if is_lock_enabled(bucket):
        shown["objectLock"] = {"defaultRetention": OBJECT_LOCK.value(bucket) or None}
    if is_vault(bucket):
        shown["vault"] = True
    former: list[FormerVaultPeriod] = [
        {"days": lock.period_ms // DAY_MS, "until": format_date(until_ms)}
        for lock in former_locks(bucket)
        if (until_ms := time.end_of(lock.ended_ms or 0, lock.period_ms)) > time.wall_ms()
    ]
    if former:
        shown["formerVaultPeriods"] = former
    others: list[PolicyKey] = [
        {"accessKeyId": key.id, "name": key.name.value, "access": kinds}
        for key_id, kinds in other_access(bucket).items()
        if (key := catalog.key(key_id)) is not None
    ]
    if others:
        shown["policyKeys"] = others
    presets: list[PresetKey] = [
        {"accessKeyId": key.id, "name": key.name.value, **grant_json(grant)}
        for grant in grants_of(bucket)
        if (key := catalog.key(grant.key_id)) is not None
    ]
    if presets:
        shown["presetKeys"] = presets
    return shown
