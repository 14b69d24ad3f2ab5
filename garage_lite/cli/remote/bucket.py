"""The `bucket` commands, which manage buckets and their aliases, permissions, quotas and websites.

`show_bucket` produces the output of `bucket info` and of every command that changes a bucket.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any, Literal

from garage_lite.cli.remote.key import find_key
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.inputs import parsed, typed_size
from garage_lite.cli.shell.tables import (
    Row,
    first_of,
    format_bool,
    format_both_sizes,
    format_date,
    format_permissions,
    format_time,
    format_time_utc,
    print_section,
    print_table,
    short_id,
)
from garage_lite.core.model.cors import for_any_origin
from garage_lite.core.model.lifecycle import ABORT_DAYS
from garage_lite.core.model.setting_json import cors_json
from garage_lite.core.tasks import map_bounded
from garage_lite.core.text.plurals import format_count
from garage_lite.units import format_size, parse_count, parse_duration_ms
from garage_lite.web.admin.api import Operation, ops
lazy from garage_lite.web.admin.api.bucket_settings import BucketUploadUsage, NewBucketEncryption
lazy from garage_lite.web.admin.api.buckets import (
    ApiBucketQuotas,
    BucketAliasRequest,
    BucketKeyPermChangeRequest,
    BucketRoutes,
    CleanupIncompleteUploadsResponse,
    CorsRule,
    DefaultRetention,
    GetBucketInfoResponse,
    GetBucketInfoWebsiteResponse,
    LifecycleFilter,
    LifecycleRule,
    UpdateBucketRequestBody,
    UpdateBucketWebsiteAccess,
    WebsiteRedirect,
    WebsiteRedirectAll,
    WebsiteRoutingRule,
)
lazy from garage_lite.web.admin.api.objects import InspectObjectResponse, InspectObjectVersion


def show_bucket(context: Context, bucket: GetBucketInfoResponse) -> None:
    context.json.show(bucket)
    print_bucket(context, bucket)


def print_bucket(
    context: Context, bucket: GetBucketInfoResponse, old: BucketUploadUsage | None = None
) -> None:
    """Print a bucket's details. Unset features are omitted, so scripts written for Garage see the
    lines that they expect."""
    print("==== BUCKET INFORMATION ====")
    rows: list[Row] = [("Bucket:", bucket["id"])]
    if bucket.get("created"):
        rows.append(("Created:", format_time(bucket["created"])))
    rows += [
        ("",),
        ("Size:", format_both_sizes(bucket["bytes"])),
        ("Objects:", str(bucket["objects"])),
    ]
    rows += _unfinished(bucket)
    if old and old["oldUploads"]:
        size = format_size(old["oldUploadBytes"])
        rows.append((f"  idle for {ABORT_DAYS} days:", f"{old['oldUploads']} ({size})"))
        rows.append(("", "see `garage-lite bucket expire-uploads`"))
    rows += [("",), ("Website access:", format_bool(bucket["websiteAccess"]))]
    rows += _website(bucket.get("websiteConfig"))
    if bucket.get("websiteCacheSeconds"):
        rows.append(("  cache time:", f"{bucket['websiteCacheSeconds']} s"))
    rows += [("  address:", url) for url in bucket.get("websiteUrls", [])]
    for each in bucket.get("websiteConflicts", []):
        holder = f"the bucket {each['heldBy']}" if each["heldBy"] else "the server"
        rows.append(("  not served at:", f"{each['host']}, which belongs to {holder}"))
    rows += _quotas(bucket["quotas"])
    if bucket.get("versioning"):
        rows += [("",), ("Versioning:", bucket["versioning"].lower())]
        rows.append(("  old versions:", "count in the size; see `garage-lite bucket versioning`"))
    if set(bucket.get("publicRoutes") or ()) - {"website"}:
        rows += [("",), ("Public access:", public_routes_text(bucket))]
    if bucket.get("encryption"):
        rows += [("",), ("Default encryption:", f"SSE-S3 ({bucket['encryption']})")]
    if bucket.get("publicAccessBlock"):
        rows += [("",), ("Public access block:", ", ".join(bucket["publicAccessBlock"]))]
    if bucket.get("objectOwnership"):
        rows += [("",), ("Object ownership:", bucket["objectOwnership"])]
    names = bucket["globalAliases"]
    if names:
        title = "Global alias:" if len(names) == 1 else "Global aliases:"
        rows += [("",), (title, names[0]), *(("", name) for name in names[1:])]
    print_table(rows)
    _print_rules(bucket)
    print_public_access(context, bucket)
    _print_protection(bucket)

    print("\n==== KEYS FOR THIS BUCKET ====")
    keys: list[Row] = [("Permissions", "Access key", "", "Local aliases")]
    for key in bucket["keys"]:
        local = ",".join(key["bucketLocalAliases"])
        keys.append(
            (format_permissions(key["permissions"]), key["accessKeyId"], key["name"], local)
        )
    print_table(keys)


def _unfinished(bucket: GetBucketInfoResponse) -> list[Row]:
    if not bucket["unfinishedUploads"]:
        return []
    return [
        ("Unfinished uploads:", f"{bucket['unfinishedMultipartUploads']} multipart uploads"),
        ("", f"{bucket['unfinishedUploads']} including regular uploads"),
        (
            "Size of unfinished multipart uploads:",
            format_both_sizes(bucket["unfinishedMultipartUploadBytes"]),
        ),
    ]


def _quotas(quotas: ApiBucketQuotas) -> list[Row]:
    size, objects = quotas.get("maxSize"), quotas.get("maxObjects")
    if size is None and objects is None:
        return []
    rows: list[Row] = [("",), ("Quotas:", "enabled")]
    if size is not None:
        rows.append(("  maximum size:", format_both_sizes(size)))
    if objects is not None:
        rows.append(("  maximum number of objects:", str(objects)))
    return rows


def _website(site: GetBucketInfoWebsiteResponse | None) -> list[Row]:
    if not site:
        return []
    rows: list[Row] = [
        ("  index document:", site["indexDocument"]),
        ("  error document:", site.get("errorDocument") or "(not defined)"),
    ]
    if site.get("singlePage"):
        rows.append(("  single-page application:", format_bool(True)))
    every = site.get("redirectAllRequestsTo")
    if every:
        rows.append(("  redirect all requests to:", _origin(every)))
    return rows


def _print_rules(bucket: GetBucketInfoResponse) -> None:
    site = bucket.get("websiteConfig")
    routing = site.get("routingRules", []) if site else []
    print_section("ROUTING RULES", ("When", "Redirect to"), [_routing_row(r) for r in routing])
    head = "Origins", "Methods", "Headers", "Exposed headers", "Max age"
    print_section("CORS RULES", head, [_cors_row(rule) for rule in bucket.get("corsRules") or []])
    lifecycle = [_lifecycle_row(rule) for rule in bucket.get("lifecycleRules") or []]
    print_section("LIFECYCLE RULES", ("ID", "Status", "Applies to", "Action"), lifecycle)


def public_routes_text(
    bucket: BucketRoutes, member: Literal["publicRoutes", "blockedRoutes"] = "publicRoutes"
) -> str:
    names = {
        "policy": "bucket policy",
        "network": "bucket policy (certain networks only)",
        "acl": "bucket ACL",
        "objectAcls": "objects with the ACL public-read",
    }
    if links := bucket.get("shareLinks"):
        names["shareLinks"] = f"share links ({links['count']}, until {format_time(links['until'])})"
    return ", ".join(names.get(route) or route for route in bucket.get(member, ()))


def print_public_access(context: Context, bucket: GetBucketInfoResponse) -> None:
    """Print what everybody may do, and warn if that includes writing."""
    if not (public := bucket.get("publicAccess")):
        return
    kinds = {"read": public["read"], "list": public["list"], "write": public.get("write", [])}
    opened: list[Row] = [(what, name) for what, names in kinds.items() for name in names]
    print_section("FOR EVERYBODY", ("May", "Which"), opened)
    if public.get("write"):
        warn(
            context,
            "\nWarning: the bucket policy allows writes or deletions without an access key."
            " Review it with `garage-lite bucket policy`.",
        )


def warn(context: Context, text: str) -> None:
    """Print a warning that is part of the text. With --json, it goes to standard error."""
    print(text, file=sys.stderr if context.json.is_wanted else sys.stdout)


def any_origin_rules(*, credentials: bool) -> list[CorsRule]:
    # core/ builds the JSON, and can't import the type.
    built: Any = cors_json(for_any_origin(credentials=credentials))
    rules: list[CorsRule] = built
    return rules


def allows_any_origin(bucket: GetBucketInfoResponse) -> bool:
    """Return whether the CORS rules are those for every origin that an import sets."""
    return bucket.get("corsRules") in [any_origin_rules(credentials=each) for each in (True, False)]


def compatibility_rows(bucket: GetBucketInfoResponse) -> list[Row]:
    other = "custom rules" if bucket.get("corsRules") else "off"
    return [
        ("CORS for every origin:", "on" if allows_any_origin(bucket) else other),
        ("Ignore leading slashes:", "on" if bucket.get("ignoreLeadingSlash") else "off"),
        ("Policy only for anonymous requests:", "on" if bucket.get("anonymousPolicy") else "off"),
    ]


def _print_protection(bucket: GetBucketInfoResponse) -> None:
    if switched_on := [row for row in compatibility_rows(bucket) if row[1] == "on"]:
        print("\n==== COMPATIBILITY ====")
        print_table(switched_on)
    if "objectLock" in bucket or "maxRetentionDays" in bucket:
        print("\n==== OBJECT LOCK ====")
        print_table(lock_rows(bucket))
    presets: list[Row] = [
        (key["access"], key["accessKeyId"], key["name"], key["prefix"] or "")
        for key in bucket.get("presetKeys", [])
    ]
    print_section("KEYS WITH A PRESET", ("Access", "Access key", "", "Prefix"), presets)
    others: list[Row] = [
        (",".join(key["access"]), key["accessKeyId"], key["name"])
        for key in bucket.get("policyKeys", [])
    ]
    print_section("KEYS IN THE BUCKET POLICY", ("At most", "Access key", ""), others)
    others = [(key["accessKeyId"], key["name"]) for key in bucket.get("identityKeys", [])]
    print_section("KEYS WITH AN IDENTITY POLICY", ("Access key", ""), others)
    others = [
        (each["name"], ", ".join(folder or "(whole bucket)" for folder in each["folders"]))
        for each in bucket.get("accounts", [])
    ]
    print_section("MEMBERS", ("Account", "Folders"), others)


def lock_rows(bucket: GetBucketInfoResponse) -> list[Row]:
    """Describe the bucket's default and maximum retention, and what it locks as a vault."""
    rows: list[Row] = [("Default retention:", retention_text(default_retention(bucket)))]
    if bucket.get("vault"):
        rows.append(("Vault:", "the retention starts when a version is deleted or overwritten"))
    for former in bucket.get("formerVaultPeriods", []):
        period = retention_text({"mode": "COMPLIANCE", "days": former["days"]})
        rows.append(("Former vault setting:", f"{period}, in force until {former['until']}"))
    if bucket.get("vault") or "maxRetentionDays" in bucket:
        rows.append(("Maximum retention:", max_retention_text(bucket)))
    return rows


def default_retention(bucket: GetBucketInfoResponse) -> DefaultRetention | None:
    return bucket["objectLock"]["defaultRetention"] if "objectLock" in bucket else None


def max_retention_text(bucket: GetBucketInfoResponse) -> str:
    if (days := bucket.get("maxRetentionDays")) is not None:
        return format_count(days, "day")
    return "that of the vault" if bucket.get("vault") else "none"


def retention_text(retention: DefaultRetention | None) -> str:
    """Describe a bucket's default retention, as in `30 days, governance mode`."""
    if retention is None:
        return "none"
    days, years = retention.get("days"), retention.get("years")
    period = format_count(years, "year") if years else format_count(days or 0, "day")
    return f"{period}, {retention['mode'].lower()} mode"


def _routing_row(rule: WebsiteRoutingRule) -> Row:
    condition, redirect = rule.get("Condition") or {}, rule["Redirect"]
    when = _describe(
        ("prefix {}", condition.get("KeyPrefixEquals")),
        ("error {}", condition.get("HttpErrorCodeReturnedEquals")),
    )
    key = redirect.get("ReplaceKeyWith")
    if key is None:
        prefix = redirect.get("ReplaceKeyPrefixWith")
        key = "<key>" if prefix is None else f"{prefix}<rest of key>"
    return (
        when or "always",
        f"{redirect.get('HttpRedirectCode', '')} {_origin(redirect)}/{key}".strip(),
    )


def _origin(redirect: WebsiteRedirect | WebsiteRedirectAll) -> str:
    """Format the scheme and the host of a redirect. They default to those of the request."""
    host, protocol = redirect.get("HostName"), redirect.get("Protocol")
    if host is None and protocol is None:
        return ""
    return f"{protocol or '<scheme>'}://{host or '<host>'}"


def _cors_row(rule: CorsRule) -> Row:
    headers = rule.get("AllowedHeader"), rule.get("ExposeHeader")
    age = rule.get("MaxAgeSeconds")
    return (
        *(
            ",".join(each or ())
            for each in (rule["AllowedOrigin"], rule["AllowedMethod"], *headers)
        ),
        "" if age is None else f"{age} s",
    )


def _lifecycle_row(rule: LifecycleRule) -> Row:
    criteria: LifecycleFilter = rule.get("Filter") or {"Prefix": rule.get("Prefix")}
    criteria = criteria.get("And") or criteria
    scope = _describe(
        ("prefix {}", criteria.get("Prefix")),
        ("larger than {} B", criteria.get("ObjectSizeGreaterThan")),
        ("smaller than {} B", criteria.get("ObjectSizeLessThan")),
        *(("tag {}", f"{tag['Key']}={tag['Value']}") for tag in criteria.get("Tag") or ()),
    )
    expiration = rule.get("Expiration") or {}
    old, abort = rule.get("NoncurrentVersionExpiration"), rule.get("AbortIncompleteMultipartUpload")
    action = _describe(
        ("expire after {} days", expiration.get("Days")),
        ("expire on {:.10}", expiration.get("Date")),
        ("drop lone delete markers", expiration.get("ExpiredObjectDeleteMarker")),
        ("drop old versions after {} days", old and old["NoncurrentDays"]),
        ("but keep {}", old and old.get("NewerNoncurrentVersions")),
        ("abort uploads after {} days", abort and abort["DaysAfterInitiation"]),
    )
    return rule.get("ID") or "", rule["Status"], scope or "all objects", action


def _describe(*phrases: tuple[str, object]) -> str:
    """Join the phrases that have a value."""
    return ", ".join(phrase.format(value) for phrase, value in phrases if value not in (None, ""))


async def list_buckets(context: Context, api: Api) -> None:
    rows: list[Row] = [("ID", "Created", "Global aliases", "Local aliases")]
    buckets = await api.list_all(ops.ListBuckets)
    buckets.sort(key=lambda bucket: bucket.get("created") or "")
    context.json.show(buckets)
    for bucket in buckets:
        local = [f"{a['accessKeyId']}:{a['alias']}" for a in bucket["localAliases"]]
        names = first_of(bucket["globalAliases"]), first_of(local)
        rows.append((short_id(bucket["id"]), format_date(bucket.get("created")), *names))
    print_table(rows)


async def info(context: Context, api: Api) -> None:
    bucket = await api.find_bucket(context.values["bucket"])
    old = await _old_uploads(api, bucket["id"]) if bucket["unfinishedMultipartUploads"] else None
    if old is None:
        context.json.show(bucket)
    else:
        counts = {"oldUploads": old["oldUploads"], "oldUploadBytes": old["oldUploadBytes"]}
        context.json.show({**bucket, **counts})
    print_bucket(context, bucket, old)


async def _old_uploads(api: Api, bucket_id: str) -> BucketUploadUsage:
    """Return the sums for the whole bucket."""
    total = await api.call(ops.GetBucketUploadUsage({"bucketId": bucket_id}))
    while (after := total["next"]) is not None:
        part = await api.call(ops.GetBucketUploadUsage({"bucketId": bucket_id, "after": after}))
        part["oldUploads"] += total["oldUploads"]
        part["oldUploadBytes"] += total["oldUploadBytes"]
        total = part
    return total


async def create(context: Context, api: Api) -> None:
    show_bucket(
        context, await api.call(ops.CreateBucket({"globalAlias": context.values["bucket"]}))
    )


async def delete(context: Context, api: Api) -> None:
    name = context.values["bucket"]
    bucket = await api.find_bucket(name)
    if any(alias != name for alias in bucket["globalAliases"]):
        raise CommandFailed(
            f"Bucket {name} still has other global aliases. Use `garage-lite bucket unalias` to "
            "delete them one by one."
        )
    if any(key["bucketLocalAliases"] for key in bucket["keys"]):
        raise CommandFailed(
            f"Bucket {name} still has other local aliases. Use `garage-lite bucket unalias` to "
            "delete them one by one."
        )
    if not context.values["yes"]:
        print(f"About to delete bucket {bucket['id']}.")
        raise CommandFailed("Add --yes flag to really perform this operation")
    try:
        await api.call(ops.DeleteBucket({"id": bucket["id"]}))
    except CommandFailed as error:
        if bucket["objects"] or "versioning" not in bucket or "BucketNotEmpty" not in str(error):
            raise
        raise CommandFailed(
            f"{error}\nOld versions and delete markers count too."
            " `garage-lite bucket empty` deletes them."
        ) from error
    print(f"Bucket {bucket['id']} has been deleted.")


async def alias(context: Context, api: Api) -> None:
    bucket = await api.find_bucket(context.values["bucket"])
    body: BucketAliasRequest = {"bucketId": bucket["id"]}
    if context.values["local"] is None:
        body["globalAlias"] = context.values["new_name"]
    else:
        key = await find_key(api, context.values["local"])
        body |= {"localAlias": context.values["new_name"], "accessKeyId": key["accessKeyId"]}
    show_bucket(context, await api.call(ops.AddBucketAlias(body)))


async def unalias(context: Context, api: Api) -> None:
    name = context.values["name"]
    if context.values["local"] is None:
        bucket = await api.call(ops.GetBucketInfo({"globalAlias": name}))
        body: BucketAliasRequest = {"bucketId": bucket["id"], "globalAlias": name}
    else:
        key = await find_key(api, context.values["local"])
        mine = [b for b in key["buckets"] if name in b["localAliases"]]
        if not mine:
            raise CommandFailed(f"No bucket called {name} in namespace of key {key['accessKeyId']}")
        body = {"bucketId": mine[0]["id"], "localAlias": name, "accessKeyId": key["accessKeyId"]}
    show_bucket(context, await api.call(ops.RemoveBucketAlias(body)))


async def allow(context: Context, api: Api) -> None:
    await _permit(context, api, ops.AllowBucketKey)


async def deny(context: Context, api: Api) -> None:
    await _permit(context, api, ops.DenyBucketKey)


async def _permit(
    context: Context,
    api: Api,
    operation: Operation[BucketKeyPermChangeRequest, GetBucketInfoResponse],
) -> None:
    values = context.values
    bucket = await api.find_bucket(values["bucket"])
    key = await find_key(api, values["key"])
    body: BucketKeyPermChangeRequest = {
        "bucketId": bucket["id"],
        "accessKeyId": key["accessKeyId"],
        "permissions": {"read": values["read"], "write": values["write"], "owner": values["owner"]},
    }
    if values.get("keep_versions"):
        if not values["write"] or values["owner"]:
            raise CommandFailed("--keep-versions needs --write, and can't limit an owner.")
        body["permissions"]["permanentDelete"] = False
    bucket = await api.call(operation(body))
    show_bucket(context, bucket)
    presets = bucket.get("presetKeys", [])
    if any(preset["accessKeyId"] == key["accessKeyId"] for preset in presets):
        print(
            "Note: this key also has a preset on the bucket. Permissions add to the preset, and "
            "`garage-lite bucket deny` does not revoke it. Use `garage-lite bucket remove-preset` "
            "for that.",
            file=sys.stderr,
        )


async def website(context: Context, api: Api) -> None:
    values = context.values
    body: UpdateBucketRequestBody = {}
    if values["cache_seconds"] is not None:
        seconds = _limit(values["cache_seconds"], _seconds, "Invalid cache time: ")
        body["websiteCacheSeconds"] = seconds or 0
    others = any(values[name] for name in ("allow", "index_document", "error_document"))
    switches = values["single_page"] + values["no_single_page"]
    if switches and switches + values["deny"] > 1:
        raise CommandFailed("Specify only one of --single-page, --no-single-page and --deny")
    if switches and others and not values["allow"]:
        raise CommandFailed("Add --allow to change the index or the error document")
    if values["allow"] == values["deny"] and (others or not (body or switches)):
        raise CommandFailed("You must specify exactly one flag, either --allow or --deny")
    bucket = await api.find_bucket(values["bucket"])
    if values["deny"]:
        body["websiteAccess"] = {"enabled": False}
    elif values["allow"]:
        site = bucket.get("websiteConfig")
        before = site.get("errorDocument") if site else None
        body["websiteAccess"] = {
            "enabled": True,
            "indexDocument": values["index_document"] or "index.html",
            "errorDocument": values["error_document"] or before,
        }
    if switches:
        access = body.get("websiteAccess") or _unchanged_website(bucket)
        body["websiteAccess"] = access | {"singlePage": values["single_page"]}
    show_bucket(context, await api.call(ops.UpdateBucket({"id": bucket["id"], "body": body})))


def _unchanged_website(bucket: GetBucketInfoResponse) -> UpdateBucketWebsiteAccess:
    site = bucket.get("websiteConfig")
    if not site:
        raise CommandFailed("This bucket is not a website. Add --allow to publish it.")
    return {
        "enabled": True,
        "indexDocument": site["indexDocument"],
        "errorDocument": site.get("errorDocument"),
        "redirectAllRequestsTo": site.get("redirectAllRequestsTo"),
    }


def _seconds(text: str) -> int:
    """Parse a number of seconds, or a duration with a unit."""
    if not any(map(str.isalpha, text)):
        return parse_count(text)
    seconds, rest_ms = divmod(parse_duration_ms(text), 1000)
    if rest_ms:
        raise ValueError(f"{text!r} is not a whole number of seconds")
    return seconds


async def set_quotas(context: Context, api: Api) -> None:
    values = context.values
    if values["max_size"] is None and values["max_objects"] is None:
        raise CommandFailed(
            "You must specify either --max-size or --max-objects (or both) for this command to do"
            " something."
        )
    quotas: ApiBucketQuotas = {}
    if values["max_size"] is not None:
        quotas["maxSize"] = _limit(values["max_size"], typed_size, "Invalid size specified: ")
    if values["max_objects"] is not None:
        quotas["maxObjects"] = _limit(values["max_objects"], parse_count, "Invalid number: ")
    bucket = await api.find_bucket(values["bucket"])
    body: UpdateBucketRequestBody = {"quotas": bucket["quotas"] | quotas}
    show_bucket(context, await api.call(ops.UpdateBucket({"id": bucket["id"], "body": body})))


def _limit(text: str, parse: Callable[[str], int], prefix: str) -> int | None:
    if text.strip().lower() in ("none", "off", "unlimited"):
        return None
    return parsed(parse, text, prefix)


async def encryption(context: Context, api: Api) -> None:
    values = context.values
    if values["enable"] and values["disable"]:
        raise CommandFailed("--enable and --disable cannot be combined")
    if (values["bucket"] is not None) == bool(values["new_buckets"]):
        raise CommandFailed("specify either a bucket or --new-buckets")
    changes = values["enable"] or values["disable"]
    wanted: NewBucketEncryption = {"enabled": bool(values["enable"])}
    if values["new_buckets"]:
        if changes:
            await api.call(ops.SetNewBucketEncryption(wanted))
        default = await api.call(ops.GetNewBucketEncryption())
        context.json.show(default)
        print(
            f"Default encryption of new buckets: {'enabled' if default['enabled'] else 'disabled'}"
        )
    else:
        bucket = await api.find_bucket(values["bucket"])
        if changes:
            bucket = await api.call(ops.SetBucketEncryption({"bucketId": bucket["id"], **wanted}))
        context.json.show(bucket)
        print(f"Default encryption: {'enabled' if bucket.get('encryption') else 'disabled'}")
    if changes:
        print(f"Existing {'buckets' if values['new_buckets'] else 'objects'} are not changed.")
    if values["enable"]:
        warn(
            context,
            "Encrypted objects are lost if the cluster key is lost. Keep a current recovery kit"
            " (`garage-lite recovery-kit create`) or backup.",
        )


async def cleanup_uploads(context: Context, api: Api) -> None:
    invalid = "Invalid duration passed for --older-than parameter: "
    older_than_ms = parsed(parse_duration_ms, context.values["older_than"] or "1d", invalid)

    async def clean(bucket: str) -> tuple[str, CleanupIncompleteUploadsResponse]:
        call = ops.CleanupIncompleteUploads(
            {"bucketId": bucket, "olderThanSecs": older_than_ms // 1000}
        )
        return bucket, await api.call(call)

    names = [(name,) for name in context.values["bucket"]]
    buckets = [(found["id"],) async for found in map_bounded(api.find_bucket, names)]
    with context.json.rows() as rows:
        async for bucket, result in map_bounded(clean, buckets):
            rows.add({"bucketId": bucket, **result})
            print(f"{short_id(bucket)}: {result['uploadsDeleted'] or 'no'} uploads deleted")


async def inspect_object(context: Context, api: Api) -> None:
    bucket = await api.find_bucket(context.values["bucket"])
    name = context.values["object"]
    found = await api.call(ops.InspectObject({"bucketId": bucket["id"], "key": name}))
    context.json.show(found)
    for version in found["versions"]:
        print("==== OBJECT VERSION ====")
        _print_version(found, version)
        print()


def _print_version(found: InspectObjectResponse, version: InspectObjectVersion) -> None:
    blocks = version.get("blocks") or []
    rows: list[Row] = [
        ("Bucket ID:", found["bucketId"]),
        ("Key:", found["key"]),
        ("Version ID:", version["uuid"]),
        ("Timestamp:", format_time_utc(version["timestamp"])),
    ]
    if (size := version.get("size")) is not None:
        rows += [
            ("Size:", format_both_sizes(size)),
            ("Size (exact):", str(size)),
        ]
        if blocks:
            rows.append(("Number of blocks:", str(len(blocks))))
    if etag := version.get("etag"):
        rows.append(("Etag:", etag))
    rows += [
        ("Encrypted:", format_bool(version["encrypted"])),
        ("Uploading:", format_bool(version["uploading"])),
        ("Aborted:", format_bool(version["aborted"])),
        ("Delete marker:", format_bool(version["deleteMarker"])),
        ("Inline data:", format_bool(version["inline"])),
    ]
    if version.get("headers"):
        rows += [("",), *((name, value) for name, value in version["headers"])]
    print_table(rows)
    if blocks:
        print()
        table: list[Row] = [("Part#", "Offset", "Block hash", "Size")]
        for block in blocks:
            place = f"{block['partNumber']:4}", f"{block['offset']:9}"
            table.append((*place, block["hash"], f"{block['size']:9}"))
        print_table(table)
