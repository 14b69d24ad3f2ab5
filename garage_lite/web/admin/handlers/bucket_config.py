"""Reads the settings in an UpdateBucket request, and shows those of a bucket.

As in Garage, the members of `corsRules` and `lifecycleRules` are the elements of S3's XML, so the
same functions parse both formats. An empty list means that nothing is configured. Invalid rules
raise AdminError. All of `protection_json` is a Garage Lite extension.
"""

from __future__ import annotations

from typing import Any, Final

from garage_lite.core.cluster.agreed_time import AgreedTime
from garage_lite.core.errors import CallerError
from garage_lite.core.model.access.presets import format_prefix, grants_of, other_access
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.lifecycle import DAY_MS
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
from garage_lite.web.admin.handlers.access_keys import access_json
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.admin.protocol.fields import AdminFields, format_date
from garage_lite.web.s3.documents import cors, lifecycle
from garage_lite.web.s3.documents.website import REDIRECT_FIELDS
from garage_lite.web.s3.protocol.config_xml import tree_element
from garage_lite.web.s3.protocol.errors import S3Error

UPDATED_MEMBERS: Final = {
    setting: "websiteAccess" if setting is WEBSITE else setting.json_name
    for setting in SETTINGS
    if setting.admin is AdminUse.UPDATE
}


def settings_json(bucket: Bucket) -> dict[str, Any]:
    shown = (setting for setting in SETTINGS if setting.admin is not AdminUse.NONE)
    return without_none(**{setting.json_name: setting.json(bucket) for setting in shown})


def read_settings(bucket: Bucket, fields: AdminFields) -> dict[str, Any]:
    """Return the validated settings that a request changes, by name."""
    return {
        setting.name: _read(setting, member, fields, setting.value(bucket))
        for setting, member in UPDATED_MEMBERS.items()
        if fields.has(member)
    }


def _read(setting: BucketSetting, member: str, fields: AdminFields, before: Any) -> Any:
    """A member is the setting's value, and an empty one removes it, unless Garage has a form."""
    if setting is CORS or setting is LIFECYCLE:
        return read_rules(setting, fields.optional_list(member) or [])
    if setting is WEBSITE:
        value: Any = fields.inner(member, lambda inner: read_website(inner, before))
    elif setting is QUOTAS:
        value = fields.inner(member, _read_quotas)
    else:
        value = fields.raw(member) or None
    return setting.checked(value)


def _read_quotas(fields: AdminFields) -> list[int | None]:
    return [fields.optional_number("maxSize"), fields.optional_number("maxObjects")]


def read_rules(setting: BucketSetting, rules: list[Any]) -> Any:
    """Parse CORS or lifecycle rules."""
    if not rules:
        return None
    read = cors.document_of if setting is CORS else lifecycle.document_of
    try:
        return setting.checked(read([tree_element("Rule", rule) for rule in rules]))
    except S3Error as error:
        if error.code == "MalformedXML":
            raise bad_request(f"{setting.json_name} are not valid S3 rules") from error
        raise AdminError(error.code, error.message) from error
    except CallerError as error:
        raise bad_request(error.message) from error


def read_website(fields: AdminFields, before: WebsiteDocument | None) -> WebsiteDocument | None:
    """Parse `websiteAccess`; return None if it disables the website.

    As in Garage, the routing rules of `before` are kept if none are given. Raises AdminError.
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
    for member, name in REDIRECT_FIELDS.items():
        if (value := fields.optional_text(member)) is not None:
            found[name] = value  # type: ignore[literal-required]
    return found


def protection_json(catalog: CatalogCache, bucket: Bucket, time: AgreedTime) -> dict[str, Any]:
    """Return the members for Object Lock and the keys in the policy, where they apply."""
    shown: dict[str, Any] = {}
    if is_lock_enabled(bucket):
        shown["objectLock"] = {"defaultRetention": OBJECT_LOCK.value(bucket) or None}
    if is_vault(bucket):
        shown["vault"] = True
    former = [
        {"days": lock.period_ms // DAY_MS, "until": format_date(until_ms)}
        for lock in former_locks(bucket)
        if (until_ms := time.end_of(lock.ended_ms or 0, lock.period_ms)) > time.wall_ms()
    ]
    if former:
        shown["formerVaultPeriods"] = former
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
            **access_json(grant.access),
            "prefix": format_prefix(grant.prefix) if grant.prefix else None,
        }
        for grant in grants_of(bucket)
        if (key := catalog.key(grant.key_id)) is not None
    ]
    if presets:
        shown["presetKeys"] = presets
    return shown
