"""The `key` commands, which manage access keys."""

from __future__ import annotations

import shlex
import sys
from datetime import UTC, datetime, timedelta
from typing import Any

from garage_lite.cli.shell.context import Api, CommandFailed, Context, UnknownOperation
from garage_lite.cli.shell.tables import (
    Row,
    first_of,
    format_bool,
    format_date,
    format_permissions,
    format_time,
    print_section,
    print_table,
    short_id,
)
from garage_lite.core.text.normalize import printable
from garage_lite.system import SystemClock
from garage_lite.units import parse_duration_ms


async def list_keys(context: Context, api: Api) -> None:
    keys = await api.untyped_list_all("ListKeys")
    rows: list[Row] = [("ID", "Created", "Name", "Expiration")]
    for key in sorted(keys, key=lambda key: key.get("created") or ""):
        expiry = "expired" if key["expired"] else format_time(key.get("expiration"), "never")
        rows.append((key["id"], format_date(key.get("created")), key["name"], expiry))
    print_table(rows)


async def info(context: Context, api: Api) -> None:
    values = context.values
    wanted = values["show_secret"] or values["secret_key"]
    key = await api.call_by_name("GetKeyInfo", {"search": values["key"], "showSecretKey": wanted})
    if values["key_id"]:
        print(key["accessKeyId"])
    elif values["secret_key"]:
        print(_secret(key))
    else:
        _print_key(key)


async def create(context: Context, api: Api) -> None:
    name = context.values["name"] or "Unnamed key"
    body = {"name": name, **_account(context), **expiry(context)}
    _print_key(await api.call_by_name("CreateKey", body))


async def rename(context: Context, api: Api) -> None:
    await _update(context, api, {"name": context.values["new_name"]})


async def set_expiry(context: Context, api: Api) -> None:
    await _update(context, api, changed_expiry(context))


async def allow(context: Context, api: Api) -> None:
    await _update(context, api, {"allow": {"createBucket": context.values["create_bucket"]}})


async def deny(context: Context, api: Api) -> None:
    await _update(context, api, {"deny": {"createBucket": context.values["create_bucket"]}})


async def delete(context: Context, api: Api) -> None:
    identifier = (await find_key(api, context.values["key"]))["accessKeyId"]
    if not context.values["yes"]:
        print(f"About to delete key {identifier}...")
        raise CommandFailed("Add --yes flag to really perform this operation")
    await api.call_by_name("DeleteKey", {"id": identifier})
    print(f"Access key {identifier} has been deleted.")


async def delete_expired(context: Context, api: Api) -> None:
    keys = await api.untyped_list_all("ListKeys")
    await delete_all_expired(context, api, keys, "Key", "access key", "access keys")


async def delete_all_expired(
    context: Context, api: Api, rows: list[Any], kind: str, noun: str, plural: str
) -> None:
    """Delete the expired ones among the listed keys or tokens, if --yes was given.

    `kind` is what the names of the operations call them.
    """
    expired = [row for row in rows if row["expired"]]
    context.require_yes(
        f"This would delete {len(expired)} {plural}, add the --yes flag to proceed."
    )
    try:
        expired = await api.call_by_name(f"DeleteExpired{kind}s") if expired else []
        is_deleted = True
    except UnknownOperation:  # An earlier release deletes one at a time.
        is_deleted = False
    for row in expired:
        print(f"Deleting {noun} `{printable(row['name'])}` ({row['id']})")
        if not is_deleted:
            await api.call_by_name(f"Delete{kind}", {"id": row["id"]})
    print(f"{len(expired)} {plural} have been deleted.")


async def import_key(context: Context, api: Api) -> None:
    values = context.values
    context.require_yes(
        "This command imports a key that was created by Garage, MinIO or another S3 server. "
        "If you want to create a new key, use `garage-lite key create` instead. Add the --yes "
        "flag if you really want to import a key."
    )
    key = {"accessKeyId": values["key_id"], "secretAccessKey": values["secret_key"]}
    key |= _account(context)
    imported = await api.call_by_name("ImportKey", {**key, "name": values["n"] or "Imported key"})
    _print_key(imported)
    if "warning" in imported:
        print(f"Warning: {printable(imported['warning'])}", file=sys.stderr)


async def export_environment(context: Context, api: Api) -> None:
    """Print a key as variable assignments that a shell can source."""
    prefix = "AWS_" if context.values["prefix"] is None else context.values["prefix"]
    found = {"search": context.values["key"], "showSecretKey": True}
    key = await api.call_by_name("GetKeyInfo", found)
    lines = [
        f"{prefix}ACCESS_KEY_ID={key['accessKeyId']}",
        f"{prefix}SECRET_ACCESS_KEY={shlex.quote(_secret(key))}",
    ]
    where = (await api.untyped_on_node("GetNodeInfo"))["connectionParameters"]
    lines.append(f"{prefix}DEFAULT_REGION={_quoted(where['region'])}")
    if where.get("s3Endpoint") is not None:
        lines.append(f"{prefix}ENDPOINT_URL={_quoted(where['s3Endpoint'])}")
    print("\n".join(lines))


def _quoted(text: str) -> str:
    """Quote text as one shell word."""
    return "'" + text.replace("'", "'\\''") + "'"


async def find_key(api: Api, pattern: str) -> dict[str, Any]:
    """Look up a key by id, name or prefix, without its secret."""
    key: dict[str, Any] = await api.call_by_name(
        "GetKeyInfo", {"search": pattern, "showSecretKey": False}
    )
    return key


async def _update(context: Context, api: Api, body: dict[str, Any]) -> None:
    key = await find_key(api, context.values["key"])
    _print_key(await api.call_by_name("UpdateKey", {"id": key["accessKeyId"], "body": body}))


def changed_expiry(context: Context) -> dict[str, Any]:
    """Return the request field for --expires-in or --never-expires, if one was given."""
    body = expiry(context)
    if body and context.values["never_expires"]:
        raise CommandFailed("Please give either --expires-in or --never-expires")
    return {"neverExpires": True} if context.values["never_expires"] else body


def expiry(context: Context) -> dict[str, Any]:
    """Return the request field for --expires-in, or an empty dict if the option was not given."""
    text = context.values["expires_in"]
    if text is None:
        return {}
    try:
        milliseconds = parse_duration_ms(text)
        end = SystemClock().now_us() / 1e6 + milliseconds / 1e3
        # Not `fromtimestamp`, which stops in 2038 where time_t has 32 bits.
        moment = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=end)
        return {"expiration": moment.isoformat(timespec="milliseconds")}
    except (ValueError, OverflowError, OSError) as error:
        raise CommandFailed(f"Invalid duration passed for --expires-in parameter: {error}") from (
            error
        )


def _account(context: Context) -> dict[str, Any]:
    return {} if context.values["account"] is None else {"account": context.values["account"]}


def _secret(key: dict[str, Any]) -> str:
    return key.get("secretAccessKey") or "(redacted)"


def _print_key(key: dict[str, Any]) -> None:
    print("==== ACCESS KEY INFORMATION ====")
    rows: list[Row] = [
        ("Key ID:", key["accessKeyId"]),
        ("Key name:", key["name"]),
        ("Secret key:", _secret(key)),
    ]
    validity = "EXPIRED" if key["expired"] else "valid"
    if key.get("created"):
        rows.append(("Created:", format_time(key["created"])))
    rows += [
        ("Validity:", "ACCOUNT DISABLED" if key.get("disabled") else validity),
        ("Expiration:", format_time(key.get("expiration"), "never")),
        ("",),
        ("Can create buckets:", format_bool(key["permissions"].get("createBucket"))),
    ]
    rows += [("Account:", key["account"])] if "account" in key else []
    rows += [("Identity policy:", format_bool(True))] if "policy" in key else []
    print_table(rows)
    rows = [(each["bucketName"], each["prefix"]) for each in key.get("identityBuckets", ())]
    print_section("ACCESS BY ACCOUNT OR IDENTITY POLICY", ("Bucket", "Folder"), rows)
    presets, others = key.get("presets") or (), key.get("policyBuckets") or ()
    rows = [(each["access"], each["bucketName"], each["prefix"] or "") for each in presets]
    print_section("PRESETS FOR THIS KEY", ("Access", "Bucket", "Prefix"), rows)
    rows = [(",".join(each["access"]), each["bucketName"]) for each in others]
    print_section("BUCKET POLICIES THAT NAME THIS KEY", ("At most", "Bucket"), rows)
    print("\n==== BUCKETS FOR THIS KEY ====")
    buckets: list[Row] = [("Permissions", "ID", "Global aliases", "Local aliases")]
    for bucket in key["buckets"]:
        names = first_of(bucket["globalAliases"]), ",".join(bucket["localAliases"])
        buckets.append((format_permissions(bucket["permissions"]), short_id(bucket["id"]), *names))
    print_table(buckets)
