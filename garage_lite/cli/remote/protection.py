"""The `bucket` commands for Object Lock and the access presets."""

from __future__ import annotations

from typing import Final

from garage_lite.cli.remote.bucket import (
    default_retention,
    lock_rows,
    max_retention_text,
    print_bucket,
    show_bucket,
)
from garage_lite.cli.remote.key import find_key
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.parse import Values
from garage_lite.cli.shell.tables import print_table
from garage_lite.core.model.object_lock.configuration import days_of_years
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.bucket_settings import (
    AllowBucketKeyPrefixRequest,
    CreateVaultRequest,
    RemoveBucketKeyPresetRequest,
    SetBucketMaxRetentionRequest,
    SetBucketObjectLockRequest,
)
lazy from garage_lite.web.admin.api.buckets import DefaultRetention, GetBucketInfoResponse

_COMPLIANCE_WARNING: Final = (
    "Compliance mode can't be undone: until a version's retention ends, nobody can delete it or"
    " its bucket, not even an administrator, and not even if the disk is full. Add --yes to"
    " proceed."
)


async def object_lock(context: Context, api: Api) -> None:
    values = context.values
    period, mode, remove = _period(values), _mode(values), values["no_default_retention"]
    if remove and (period or mode):
        raise CommandFailed(
            "--no-default-retention can't be combined with --days, --years or --mode."
        )
    bucket = await api.find_bucket(values["bucket"])
    if values["enable"] or period or mode or remove:
        if "objectLock" not in bucket and not values["enable"]:
            raise CommandFailed(
                "Object Lock is not enabled for this bucket. Add --enable to enable it together"
                " with versioning. Neither can be turned off again."
            )
        body: SetBucketObjectLockRequest = {
            "bucketId": bucket["id"],
            "removeDefaultRetention": remove,
        }
        if period or mode:
            body["defaultRetention"] = retention = _retention(bucket, mode, period)
            _confirm(values, retention["mode"])
        bucket = await api.call(ops.SetBucketObjectLock(body))
    context.json.show(bucket)
    state = "enabled" if "objectLock" in bucket else "disabled"
    print_table([("Object Lock:", state), *lock_rows(bucket)])


async def max_retention(context: Context, api: Api) -> None:
    values = context.values
    period, remove = _period(values), values["remove"]
    if remove and period:
        raise CommandFailed("--remove can't be combined with --days or --years.")
    bucket = await api.find_bucket(values["bucket"])
    if period or remove:
        days = days_of_years(period["years"]) if "years" in period else period.get("days")
        body: SetBucketMaxRetentionRequest = {
            "bucketId": bucket["id"],
            "days": days,
            "remove": remove,
        }
        bucket = await api.call(ops.SetBucketMaxRetention(body))
    context.json.show(bucket)
    print_table([("Maximum retention:", max_retention_text(bucket))])


def _period(values: Values) -> dict[str, int]:
    period = {
        unit: parse_period(values, unit) for unit in ("days", "years") if values[unit] is not None
    }
    if len(period) > 1:
        raise CommandFailed("Give either --days or --years, not both.")
    return period


def _retention(
    bucket: GetBucketInfoResponse, mode: str | None, period: dict[str, int]
) -> DefaultRetention:
    """Complete the options with the bucket's current default retention."""
    before = default_retention(bucket)
    mode = mode or (before["mode"] if before else "GOVERNANCE")
    if "days" in period:
        return {"mode": mode, "days": period["days"]}
    if "years" in period:
        return {"mode": mode, "years": period["years"]}
    if not before:
        raise CommandFailed("--mode needs a period: add --days or --years.")
    return {**before, "mode": mode}


async def vault(context: Context, api: Api) -> None:
    values = context.values
    body: CreateVaultRequest = {"globalAlias": values["bucket"], "mode": _mode(values)}
    if values["days"] is not None:
        body["days"] = parse_period(values, "days")
    if values["key"] is not None:
        body["accessKeyId"] = (await find_key(api, values["key"]))["accessKeyId"]
    _confirm(values, body["mode"])
    made = await api.call(ops.CreateVault(body))
    context.json.show(made)
    print_bucket(context, made["bucket"])
    key = made["key"]
    secret = key.get("secretAccessKey")
    print("\n==== KEY FOR THE BACKUP PROGRAM ====")
    print_table(
        [
            ("Key ID:", key["accessKeyId"]),
            ("Key name:", key["name"]),
            ("Secret key:", secret or "(redacted)"),
        ]
    )
    if secret is None:
        print(f"\nShow the secret with `garage-lite key info --show-secret {key['accessKeyId']}`.")


async def allow_prefix(context: Context, api: Api) -> None:
    values = context.values
    if not (values["read"] or values["write"]):
        raise CommandFailed("Give --read for read-only access, or --write to read and write.")
    bucket_id, key_id = await _target(api, values)
    body: AllowBucketKeyPrefixRequest = {
        "bucketId": bucket_id,
        "accessKeyId": key_id,
        "prefix": values["prefix"],
        "write": values["write"],
    }
    show_bucket(context, await api.call(ops.AllowBucketKeyPrefix(body)))


async def remove_preset(context: Context, api: Api) -> None:
    bucket_id, key_id = await _target(api, context.values)
    body: RemoveBucketKeyPresetRequest = {
        "bucketId": bucket_id,
        "accessKeyId": key_id,
        "prefix": context.values["prefix"],
    }
    show_bucket(context, await api.call(ops.RemoveBucketKeyPreset(body)))


async def _target(api: Api, values: Values) -> tuple[str, str]:
    """Return the ids of the bucket and the key."""
    bucket = await api.find_bucket(values["bucket"])
    return bucket["id"], (await find_key(api, values["key"]))["accessKeyId"]


def parse_period(values: Values, unit: str) -> int:
    """Parse --days or --years, with or without the unit's letter, as in `30d`."""
    digits = values[unit].strip().removesuffix(unit[0])
    if not (digits.isascii() and digits.isdigit() and len(digits) < 10 and int(digits)):
        raise CommandFailed(f"--{unit} needs a whole number of at least 1, not {values[unit]!r}.")
    return int(digits)


def _mode(values: Values) -> str | None:
    if values["mode"] is None:
        return None
    mode: str = values["mode"].upper()
    if mode not in ("GOVERNANCE", "COMPLIANCE"):
        raise CommandFailed(f"--mode must be governance or compliance, not {values['mode']!r}.")
    return mode


def _confirm(values: Values, mode: str | None) -> None:
    if mode == "COMPLIANCE" and not values["yes"]:
        raise CommandFailed(_COMPLIANCE_WARNING)
