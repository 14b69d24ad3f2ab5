"""The `key` commands, which manage access keys."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta

from garage_lite.cli.shell.context import Api, CommandFailed, Context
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
from garage_lite.web.admin.api import Operation, ops
lazy from garage_lite.web.admin.api.keys import (
    CreateKeyRequest,
    DeleteExpiredResponse,
    ExpirationChange,
    GetKeyInfoParameters,
    GetKeyInfoResponse,
    ImportKeyRequest,
    KeyLastUse,
    UpdateKeyRequestBody,
)


async def list_keys(context: Context, api: Api) -> None:
    keys = sorted(await api.list_all(ops.ListKeys), key=lambda key: key.get("created") or "")
    context.json.show(keys)
    rows: list[Row] = [("ID", "Created", "Name", "Expiration")]
    for key in keys:
        expiry = "expired" if key["expired"] else format_time(key.get("expiration"), "never")
        rows.append((key["id"], format_date(key.get("created")), key["name"], expiry))
    print_table(rows)


async def info(context: Context, api: Api) -> None:
    values = context.values
    if context.json.is_wanted and (values["key_id"] or values["secret_key"]):
        raise CommandFailed("--json can't be combined with --key-id or --secret-key.")
    wanted = values["show_secret"] or values["secret_key"]
    key = await api.call(ops.GetKeyInfo({"search": values["key"], "showSecretKey": wanted}))
    if values["key_id"]:
        print(key["accessKeyId"])
    elif values["secret_key"]:
        print(_secret(key))
    else:
        _show_key(context, key, await api.call(ops.GetKeyLastUse({"id": key["accessKeyId"]})))


async def create(context: Context, api: Api) -> None:
    name = context.values["name"] or "Unnamed key"
    body: CreateKeyRequest = {"name": name}
    add_expiry(context, body)
    if context.values["account"] is not None:
        body["account"] = context.values["account"]
    _show_key(context, await api.call(ops.CreateKey(body)))


async def rename(context: Context, api: Api) -> None:
    await _update(context, api, {"name": context.values["new_name"]})


async def set_expiry(context: Context, api: Api) -> None:
    body: UpdateKeyRequestBody = {}
    add_changed_expiry(context, body)
    await _update(context, api, body)


async def allow(context: Context, api: Api) -> None:
    await _update(context, api, {"allow": {"createBucket": context.values["create_bucket"]}})


async def deny(context: Context, api: Api) -> None:
    await _update(context, api, {"deny": {"createBucket": context.values["create_bucket"]}})


async def delete(context: Context, api: Api) -> None:
    identifier = (await find_key(api, context.values["key"]))["accessKeyId"]
    if not context.values["yes"]:
        print(f"About to delete key {identifier}...")
        raise CommandFailed("Add --yes flag to really perform this operation")
    await api.call(ops.DeleteKey({"id": identifier}))
    print(f"Access key {identifier} has been deleted.")


async def delete_expired(context: Context, api: Api) -> None:
    keys = await api.list_all(ops.ListKeys)
    await delete_all_expired(
        context,
        api,
        sum(key["expired"] for key in keys),
        ops.DeleteExpiredKeys,
        ("access key", "access keys"),
    )


async def delete_all_expired(
    context: Context,
    api: Api,
    count: int,
    delete_all: Operation[None, DeleteExpiredResponse],
    nouns: tuple[str, str],
) -> None:
    """Delete the `count` expired keys or tokens if --yes was given, and show them. `nouns` is the
    singular and the plural."""
    noun, plural = nouns
    context.require_yes(f"This would delete {count} {plural}, add the --yes flag to proceed.")
    deleted = await api.call(delete_all()) if count else []
    for row in deleted:
        print(f"Deleting {noun} `{printable(row['name'])}` ({row['id']})")
    context.json.show(deleted)
    print(f"{len(deleted)} {plural} have been deleted.")


async def import_key(context: Context, api: Api) -> None:
    values = context.values
    context.require_yes(
        "This command imports a key that was created by Garage, MinIO or another S3 server. "
        "If you want to create a new key, use `garage-lite key create` instead. Add the --yes "
        "flag if you really want to import a key."
    )
    key: ImportKeyRequest = {
        "accessKeyId": values["key_id"],
        "secretAccessKey": values["secret_key"],
        "name": values["n"] or "Imported key",
    }
    if values["account"] is not None:
        key["account"] = values["account"]
    imported = await api.call(ops.ImportKey(key))
    _show_key(context, imported)
    if "warning" in imported:
        print(f"Warning: {printable(imported['warning'])}", file=sys.stderr)


async def export_environment(context: Context, api: Api) -> None:
    """Print a key as variable assignments that a shell can source."""
    prefix = "AWS_" if context.values["prefix"] is None else context.values["prefix"]
    found: GetKeyInfoParameters = {"search": context.values["key"], "showSecretKey": True}
    key = await api.call(ops.GetKeyInfo(found))
    where = (await api.on_node(ops.GetNodeInfo()))["connectionParameters"]
    variables: list[tuple[str, str, Callable[[str], str]]] = [
        ("ACCESS_KEY_ID", key["accessKeyId"], str),
        ("SECRET_ACCESS_KEY", _secret(key), shlex.quote),
        ("DEFAULT_REGION", where["region"], _quoted),
    ]
    if (endpoint := where.get("s3Endpoint")) is not None:
        variables.append(("ENDPOINT_URL", endpoint, _quoted))
    context.json.show({prefix + name: value for name, value, _ in variables})
    for name, value, quote in variables:
        print(f"{prefix}{name}={quote(value)}")


def _quoted(text: str) -> str:
    """Quote text as one shell word."""
    return "'" + text.replace("'", "'\\''") + "'"


async def find_key(api: Api, pattern: str) -> GetKeyInfoResponse:
    """Look up a key by id, name or prefix, without its secret."""
    return await api.call(ops.GetKeyInfo({"search": pattern, "showSecretKey": False}))


async def _update(context: Context, api: Api, body: UpdateKeyRequestBody) -> None:
    key = await find_key(api, context.values["key"])
    _show_key(context, await api.call(ops.UpdateKey({"id": key["accessKeyId"], "body": body})))


def add_changed_expiry(context: Context, body: ExpirationChange) -> None:
    """Add the request field for --expires-in or --never-expires, if one was given."""
    add_expiry(context, body)
    if context.values["never_expires"]:
        if "expiration" in body:
            raise CommandFailed("Please give either --expires-in or --never-expires")
        body["neverExpires"] = True


def add_expiry(context: Context, body: ExpirationChange) -> None:
    """Add the request field for --expires-in, if the option was given."""
    text = context.values["expires_in"]
    if text is None:
        return
    try:
        milliseconds = parse_duration_ms(text)
        end = SystemClock().now_us() / 1e6 + milliseconds / 1e3
        # Not `fromtimestamp`, which stops in 2038 where time_t has 32 bits.
        moment = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=end)
        body["expiration"] = moment.isoformat(timespec="milliseconds")
    except (ValueError, OverflowError, OSError) as error:
        raise CommandFailed(f"Invalid duration passed for --expires-in parameter: {error}") from (
            error
        )


def _secret(key: GetKeyInfoResponse) -> str:
    return key.get("secretAccessKey") or "(redacted)"


def _use_rows(use: KeyLastUse) -> list[Row]:
    rows: list[Row] = [("Last used:", "no use recorded")]
    if (last := use["lastUse"]) is not None:
        source = f"{last['address'] or 'an unknown address'}, through node {short_id(last['node'])}"
        rows = [("Last used:", format_time(last["time"])), ("Last used from:", source)]
    if nodes := ", ".join(map(short_id, use["unansweredNodes"])):
        rows.append(("Use unknown on:", f"{nodes} (not answering)"))
    return rows


def _show_key(context: Context, key: GetKeyInfoResponse, use: KeyLastUse | None = None) -> None:
    context.json.show({**key, **(use or {})})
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
    rows += [] if use is None else _use_rows(use)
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
