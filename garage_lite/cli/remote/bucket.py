"""The `bucket` commands, which manage buckets and their aliases, permissions, quotas and websites.

`print_bucket` produces the output of `bucket info` and of every command that changes a bucket.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

from garage_lite.cli.remote.key import find_key
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.inputs import parsed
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
from garage_lite.core.model.setting_json import cors_json
from garage_lite.core.tasks import map_bounded
from garage_lite.core.text.plurals import format_count
from garage_lite.units import parse_count, parse_duration_ms, parse_size


def print_bucket(bucket: dict[str, Any]) -> None:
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
    rows += [("",), ("Website access:", format_bool(bucket["websiteAccess"]))]
    rows += _website(bucket.get("websiteConfig") or {})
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
    if set(bucket.get("publicRoutes", ())) - {"website"}:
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
    _print_protection(bucket)

    print("\n==== KEYS FOR THIS BUCKET ====")
    keys: list[Row] = [("Permissions", "Access key", "", "Local aliases")]
    for key in bucket["keys"]:
        local = ",".join(key["bucketLocalAliases"])
        keys.append(
            (format_permissions(key["permissions"]), key["accessKeyId"], key["name"], local)
        )
    print_table(keys)


def _unfinished(bucket: dict[str, Any]) -> list[Row]:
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


def _quotas(quotas: dict[str, Any]) -> list[Row]:
    size, objects = quotas.get("maxSize"), quotas.get("maxObjects")
    if size is None and objects is None:
        return []
    rows: list[Row] = [("",), ("Quotas:", "enabled")]
    if size is not None:
        rows.append(("  maximum size:", format_both_sizes(size)))
    if objects is not None:
        rows.append(("  maximum number of objects:", str(objects)))
    return rows


def _website(site: dict[str, Any]) -> list[Row]:
    if not site:
        return []
    rows: list[Row] = [
        ("  index document:", site["indexDocument"]),
        ("  error document:", site.get("errorDocument") or "(not defined)"),
    ]
    every = site.get("redirectAllRequestsTo")
    if every:
        rows.append(("  redirect all requests to:", _target(every)))
    return rows


def _print_rules(bucket: dict[str, Any]) -> None:
    routing = (bucket.get("websiteConfig") or {}).get("routingRules") or []
    print_section("ROUTING RULES", ("When", "Redirect to"), [_routing_row(r) for r in routing])
    head = "Origins", "Methods", "Headers", "Exposed headers", "Max age"
    print_section("CORS RULES", head, [_cors_row(rule) for rule in bucket.get("corsRules") or []])
    lifecycle = [_lifecycle_row(rule) for rule in bucket.get("lifecycleRules") or []]
    print_section("LIFECYCLE RULES", ("ID", "Status", "Applies to", "Action"), lifecycle)
    print_public_access(bucket)


def public_routes_text(bucket: dict[str, Any], member: str = "publicRoutes") -> str:
    names = {
        "policy": "bucket policy",
        "network": "bucket policy (certain networks only)",
        "acl": "bucket ACL",
        "objectAcls": "objects with the ACL public-read",
    }
    if links := bucket.get("shareLinks"):
        names["shareLinks"] = f"share links ({links['count']}, until {format_time(links['until'])})"
    return ", ".join(names.get(route) or route for route in bucket.get(member, ()))


def print_public_access(bucket: dict[str, Any]) -> None:
    """Print what everybody may do, and warn if that includes writing."""
    public = bucket.get("publicAccess") or {}
    kinds = ("read", "list", "write")
    opened: list[Row] = [(what, name) for what in kinds for name in public.get(what, [])]
    print_section("FOR EVERYBODY", ("May", "Which"), opened)
    if public.get("write"):
        print(
            "\nWarning: the bucket policy allows writes or deletions without an access key."
            " Review it with `garage-lite bucket policy`."
        )


def allows_any_origin(bucket: dict[str, Any]) -> bool:
    """Return whether the CORS rules are those for every origin that an import sets."""
    return bucket.get("corsRules") in [
        cors_json(for_any_origin(credentials=each)) for each in (True, False)
    ]


def compatibility_rows(bucket: dict[str, Any]) -> list[Row]:
    other = "custom rules" if bucket.get("corsRules") else "off"
    return [
        ("CORS for every origin:", "on" if allows_any_origin(bucket) else other),
        ("Ignore leading slashes:", "on" if bucket.get("ignoreLeadingSlash") else "off"),
        ("Policy only for anonymous requests:", "on" if bucket.get("anonymousPolicy") else "off"),
    ]


def _print_protection(bucket: dict[str, Any]) -> None:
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


def lock_rows(bucket: dict[str, Any]) -> list[Row]:
    """Describe the bucket's default and maximum retention, and what it locks as a vault."""
    default = bucket.get("objectLock", {}).get("defaultRetention")
    rows: list[Row] = [("Default retention:", retention_text(default))]
    if bucket.get("vault"):
        rows.append(("Vault:", "the retention starts when a version is deleted or overwritten"))
    for former in bucket.get("formerVaultPeriods", []):
        period = retention_text({"mode": "COMPLIANCE", "days": former["days"]})
        rows.append(("Former vault setting:", f"{period}, in force until {former['until']}"))
    if bucket.get("vault") or "maxRetentionDays" in bucket:
        rows.append(("Maximum retention:", max_retention_text(bucket)))
    return rows


def max_retention_text(bucket: dict[str, Any]) -> str:
    if (days := bucket.get("maxRetentionDays")) is not None:
        return format_count(days, "day")
    return "that of the vault" if bucket.get("vault") else "none"


def retention_text(retention: dict[str, Any] | None) -> str:
    """Describe a bucket's default retention, as in `30 days, governance mode`."""
    if retention is None:
        return "none"
    unit = "year" if "years" in retention else "day"
    return f"{format_count(retention[unit + 's'], unit)}, {retention['mode'].lower()} mode"


def _routing_row(rule: dict[str, Any]) -> Row:
    condition, redirect = rule.get("Condition") or {}, rule["Redirect"]
    when = _describe_fields(
        condition, ("KeyPrefixEquals", "prefix {}"), ("HttpErrorCodeReturnedEquals", "error {}")
    )
    return when or "always", f"{redirect.get('HttpRedirectCode', '')} {_target(redirect)}".strip()


def _target(redirect: dict[str, Any]) -> str:
    """Format a redirect target as a URL. The scheme and host default to those of the request."""
    host = redirect.get("HostName")
    protocol = redirect.get("Protocol")
    start = "" if host is None and protocol is None else f"{protocol or '<scheme>'}://"
    start += host or ("<host>" if start else "")
    if "HttpRedirectCode" not in redirect:
        return start  # a redirect of all requests leaves the key unchanged
    key = "<key>"
    if "ReplaceKeyWith" in redirect:
        key = redirect["ReplaceKeyWith"]
    elif "ReplaceKeyPrefixWith" in redirect:
        key = f"{redirect['ReplaceKeyPrefixWith']}<rest of key>"
    return f"{start}/{key}"


def _cors_row(rule: dict[str, Any]) -> Row:
    lists = ("AllowedOrigin", "AllowedMethod", "AllowedHeader", "ExposeHeader")
    age = rule.get("MaxAgeSeconds")
    return (
        *(",".join(rule.get(name) or ()) for name in lists),
        "" if age is None else f"{age} s",
    )


def _lifecycle_row(rule: dict[str, Any]) -> Row:
    criteria = rule.get("Filter") or {"Prefix": rule.get("Prefix")}
    criteria = criteria.get("And") or criteria
    scope = _describe_fields(
        criteria,
        ("Prefix", "prefix {}"),
        ("ObjectSizeGreaterThan", "larger than {} B"),
        ("ObjectSizeLessThan", "smaller than {} B"),
    )
    tags = (f"tag {tag['Key']}={tag['Value']}" for tag in criteria.get("Tag") or ())
    scope = ", ".join(filter(None, (scope, *tags)))
    action = _describe_fields(
        (rule.get("Expiration") or {})
        | (rule.get("NoncurrentVersionExpiration") or {})
        | (rule.get("AbortIncompleteMultipartUpload") or {}),
        ("Days", "expire after {} days"),
        ("Date", "expire on {:.10}"),
        ("ExpiredObjectDeleteMarker", "drop lone delete markers"),
        ("NoncurrentDays", "drop old versions after {} days"),
        ("NewerNoncurrentVersions", "but keep {}"),
        ("DaysAfterInitiation", "abort uploads after {} days"),
    )
    return rule.get("ID") or "", rule["Status"], scope or "all objects", action


def _describe_fields(found: dict[str, Any], *phrases: tuple[str, str]) -> str:
    return ", ".join(
        phrase.format(found[name]) for name, phrase in phrases if found.get(name) not in (None, "")
    )


async def list_buckets(context: Context, api: Api) -> None:
    rows: list[Row] = [("ID", "Created", "Global aliases", "Local aliases")]
    buckets = await api.untyped_list_all("ListBuckets")
    for bucket in sorted(buckets, key=lambda bucket: bucket.get("created") or ""):
        local = [f"{a['accessKeyId']}:{a['alias']}" for a in bucket["localAliases"]]
        names = first_of(bucket["globalAliases"]), first_of(local)
        rows.append((short_id(bucket["id"]), format_date(bucket.get("created")), *names))
    print_table(rows)


async def info(context: Context, api: Api) -> None:
    print_bucket(await api.untyped_find_bucket(context.values["bucket"]))


async def create(context: Context, api: Api) -> None:
    print_bucket(await api.call_by_name("CreateBucket", {"globalAlias": context.values["bucket"]}))


async def delete(context: Context, api: Api) -> None:
    name = context.values["bucket"]
    bucket = await api.untyped_find_bucket(name)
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
        await api.call_by_name("DeleteBucket", {"id": bucket["id"]})
    except CommandFailed as error:
        if bucket["objects"] or "versioning" not in bucket or "BucketNotEmpty" not in str(error):
            raise
        raise CommandFailed(
            f"{error}\nOld versions and delete markers count too."
            " `garage-lite bucket empty` deletes them."
        ) from error
    print(f"Bucket {bucket['id']} has been deleted.")


async def alias(context: Context, api: Api) -> None:
    bucket = await api.untyped_find_bucket(context.values["bucket"])
    body = {"bucketId": bucket["id"]}
    if context.values["local"] is None:
        body["globalAlias"] = context.values["new_name"]
    else:
        key = await find_key(api, context.values["local"])
        body |= {"localAlias": context.values["new_name"], "accessKeyId": key["accessKeyId"]}
    print_bucket(await api.call_by_name("AddBucketAlias", body))


async def unalias(context: Context, api: Api) -> None:
    name = context.values["name"]
    if context.values["local"] is None:
        bucket = await api.call_by_name("GetBucketInfo", {"globalAlias": name})
        body = {"bucketId": bucket["id"], "globalAlias": name}
    else:
        key = await find_key(api, context.values["local"])
        mine = [b for b in key["buckets"] if name in b["localAliases"]]
        if not mine:
            raise CommandFailed(f"No bucket called {name} in namespace of key {key['accessKeyId']}")
        body = {"bucketId": mine[0]["id"], "localAlias": name, "accessKeyId": key["accessKeyId"]}
    print_bucket(await api.call_by_name("RemoveBucketAlias", body))


async def allow(context: Context, api: Api) -> None:
    await _permit(context, api, "AllowBucketKey")


async def deny(context: Context, api: Api) -> None:
    await _permit(context, api, "DenyBucketKey")


async def _permit(context: Context, api: Api, operation: str) -> None:
    values = context.values
    bucket = await api.untyped_find_bucket(values["bucket"])
    key = await find_key(api, values["key"])
    body: dict[str, Any] = {
        "bucketId": bucket["id"],
        "accessKeyId": key["accessKeyId"],
        "permissions": {name: values[name] for name in ("read", "write", "owner")},
    }
    if values.get("keep_versions"):
        if not values["write"] or values["owner"]:
            raise CommandFailed("--keep-versions needs --write, and can't limit an owner.")
        body["permissions"]["permanentDelete"] = False
    bucket = await api.call_by_name(operation, body)
    print_bucket(bucket)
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
    body: dict[str, Any] = {}
    if values["cache_seconds"] is not None:
        seconds = _limit(values["cache_seconds"], _seconds, "Invalid cache time: ")
        body["websiteCacheSeconds"] = seconds or 0
    others = any(values[name] for name in ("allow", "index_document", "error_document"))
    if values["allow"] == values["deny"] and (others or not body):
        raise CommandFailed("You must specify exactly one flag, either --allow or --deny")
    bucket = await api.untyped_find_bucket(values["bucket"])
    if values["deny"]:
        body["websiteAccess"] = {"enabled": False}
    elif values["allow"]:
        before = bucket.get("websiteConfig") or {}
        body["websiteAccess"] = {
            "enabled": True,
            "indexDocument": values["index_document"] or "index.html",
            "errorDocument": values["error_document"] or before.get("errorDocument"),
        }
    print_bucket(await api.call_by_name("UpdateBucket", {"id": bucket["id"], "body": body}))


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
    quotas: dict[str, int | None] = {}
    if values["max_size"] is not None:
        quotas["maxSize"] = _limit(values["max_size"], parse_size, "Invalid size specified: ")
    if values["max_objects"] is not None:
        quotas["maxObjects"] = _limit(values["max_objects"], parse_count, "Invalid number: ")
    bucket = await api.untyped_find_bucket(values["bucket"])
    body = {"id": bucket["id"], "body": {"quotas": {**bucket["quotas"], **quotas}}}
    print_bucket(await api.call_by_name("UpdateBucket", body))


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
    wanted = {"enabled": bool(values["enable"])}
    if values["new_buckets"]:
        if changes:
            await api.call_by_name("SetNewBucketEncryption", wanted)
        enabled = (await api.call_by_name("GetNewBucketEncryption"))["enabled"]
        print(f"Default encryption of new buckets: {'enabled' if enabled else 'disabled'}")
    else:
        bucket = await api.untyped_find_bucket(values["bucket"])
        if changes:
            bucket = await api.call_by_name(
                "SetBucketEncryption", {"bucketId": bucket["id"], **wanted}
            )
        print(f"Default encryption: {'enabled' if bucket.get('encryption') else 'disabled'}")
    if changes:
        print(f"Existing {'buckets' if values['new_buckets'] else 'objects'} are not changed.")
    if values["enable"]:
        print(
            "Encrypted objects are lost if the cluster key is lost. Keep a current recovery kit"
            " (`garage-lite recovery-kit create`) or backup."
        )


async def cleanup_uploads(context: Context, api: Api) -> None:
    invalid = "Invalid duration passed for --older-than parameter: "
    older_than_ms = parsed(parse_duration_ms, context.values["older_than"] or "1d", invalid)

    async def clean(bucket: str) -> str:
        body = {"bucketId": bucket, "olderThanSecs": older_than_ms // 1000}
        deleted = (await api.call_by_name("CleanupIncompleteUploads", body))["uploadsDeleted"]
        return f"{short_id(bucket)}: {deleted or 'no'} uploads deleted"

    names = [(name,) for name in context.values["bucket"]]
    buckets = [(found["id"],) async for found in map_bounded(api.untyped_find_bucket, names)]
    async for line in map_bounded(clean, buckets):
        print(line)


async def inspect_object(context: Context, api: Api) -> None:
    bucket = await api.untyped_find_bucket(context.values["bucket"])
    body = {"bucketId": bucket["id"], "key": context.values["object"]}
    found = await api.call_by_name("InspectObject", body)
    for version in found["versions"]:
        print("==== OBJECT VERSION ====")
        _print_version(found, version)
        print()


def _print_version(found: dict[str, Any], version: dict[str, Any]) -> None:
    blocks = version.get("blocks") or []
    rows: list[Row] = [
        ("Bucket ID:", found["bucketId"]),
        ("Key:", found["key"]),
        ("Version ID:", version["uuid"]),
        ("Timestamp:", format_time_utc(version["timestamp"])),
    ]
    if version.get("size") is not None:
        rows += [
            ("Size:", format_both_sizes(version["size"])),
            ("Size (exact):", str(version["size"])),
        ]
        if blocks:
            rows.append(("Number of blocks:", str(len(blocks))))
    if version.get("etag"):
        rows.append(("Etag:", version["etag"]))
    rows += [
        (f"{title}:", format_bool(version.get(field)))
        for title, field in (
            ("Encrypted", "encrypted"),
            ("Uploading", "uploading"),
            ("Aborted", "aborted"),
            ("Delete marker", "deleteMarker"),
            ("Inline data", "inline"),
        )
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
