"""The `bucket` commands for Object Lock and the access presets."""

from __future__ import annotations

from typing import Any, Final

from garage_lite.cli.remote.bucket import lock_rows, max_retention_text, print_bucket
from garage_lite.cli.remote.key import find_key
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.parse import Values
from garage_lite.cli.shell.tables import print_table
from garage_lite.core.model.object_lock.configuration import days_of_years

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
    bucket = await api.untyped_find_bucket(values["bucket"])
    if values["enable"] or period or mode or remove:
        if "objectLock" not in bucket and not values["enable"]:
            raise CommandFailed(
                "Object Lock is not enabled for this bucket. Add --enable to enable it together"
                " with versioning. Neither can be turned off again."
            )
        body = {"bucketId": bucket["id"], "removeDefaultRetention": remove}
        if period or mode:
            body["defaultRetention"] = _retention(bucket, mode, period)
            _confirm(values, body["defaultRetention"]["mode"])
        bucket = await api.call_by_name("SetBucketObjectLock", body)
    state = "enabled" if "objectLock" in bucket else "disabled"
    print_table([("Object Lock:", state), *lock_rows(bucket)])


async def max_retention(context: Context, api: Api) -> None:
    values = context.values
    period, remove = _period(values), values["remove"]
    if remove and period:
        raise CommandFailed("--remove can't be combined with --days or --years.")
    bucket = await api.untyped_find_bucket(values["bucket"])
    if period or remove:
        days = days_of_years(period["years"]) if "years" in period else period.get("days")
        body = {"bucketId": bucket["id"], "days": days, "remove": remove}
        bucket = await api.call_by_name("SetBucketMaxRetention", body)
    print_table([("Maximum retention:", max_retention_text(bucket))])


def _period(values: Values) -> dict[str, int]:
    period = {unit: _count(values, unit) for unit in ("days", "years") if values[unit] is not None}
    if len(period) > 1:
        raise CommandFailed("Give either --days or --years, not both.")
    return period


def _retention(bucket: dict[str, Any], mode: str | None, period: dict[str, int]) -> dict[str, Any]:
    """Complete the options with the bucket's current default retention."""
    before = dict(bucket.get("objectLock", {}).get("defaultRetention") or {})
    mode_before = before.pop("mode", "GOVERNANCE")
    if not (period or before):
        raise CommandFailed("--mode needs a period: add --days or --years.")
    return {"mode": mode or mode_before, **(period or before)}


async def vault(context: Context, api: Api) -> None:
    values = context.values
    body = {"globalAlias": values["bucket"], "mode": _mode(values)}
    if values["days"] is not None:
        body["days"] = _count(values, "days")
    if values["key"] is not None:
        body["accessKeyId"] = (await find_key(api, values["key"]))["accessKeyId"]
    _confirm(values, body["mode"])
    made = await api.call_by_name("CreateVault", body)
    print_bucket(made["bucket"])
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
    body = await _target(api, values) | {"write": values["write"]}
    print_bucket(await api.call_by_name("AllowBucketKeyPrefix", body))


async def remove_preset(context: Context, api: Api) -> None:
    print_bucket(
        await api.call_by_name("RemoveBucketKeyPreset", await _target(api, context.values))
    )


async def _target(api: Api, values: Values) -> dict[str, Any]:
    bucket, key = (
        await api.untyped_find_bucket(values["bucket"]),
        await find_key(api, values["key"]),
    )
    return {"bucketId": bucket["id"], "accessKeyId": key["accessKeyId"], "prefix": values["prefix"]}


def _count(values: Values, unit: str) -> int:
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
