"""The commands for a bucket's policy, public access block and object ACLs."""

from __future__ import annotations

import json
import sys
from typing import Any

from garage_lite.cli.remote.bucket import (
    allows_any_origin,
    compatibility_rows,
    print_public_access,
    public_routes_text,
)
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.inputs import read_file
from garage_lite.cli.shell.tables import print_table
from garage_lite.core.limits import BUCKET_POLICY_BYTES_MAX
from garage_lite.core.model.access.parser import policy_text
from garage_lite.core.model.access.settings import Ownership
from garage_lite.core.model.cors import for_any_origin
from garage_lite.core.model.setting_json import cors_json


async def policy(context: Context, api: Api) -> None:
    values = context.values
    if values["set"] is not None and values["delete"]:
        raise CommandFailed("--set and --delete cannot be combined")
    target = {"bucketId": (await api.untyped_find_bucket(values["bucket"]))["id"]}
    if values["set"] is not None:
        bucket = await api.call_by_name(
            "SetBucketPolicy", target | {"policy": read_policy(values["set"])}
        )
        print("The bucket policy is set.")
        if bucket.get("anonymousPolicy"):
            print("It applies only to anonymous requests. See `garage-lite bucket compatibility`.")
        print_public_access(bucket)
    elif values["delete"]:
        await api.call_by_name("DeleteBucketPolicy", target)
        print("The bucket has no policy now.")
    else:
        text = (await api.call_by_name("GetBucketPolicy", target))["policy"]
        if text is None:
            raise CommandFailed("The bucket has no policy.")
        print(printable_policy(text).rstrip())


def printable_policy(text: str) -> str:
    """Replace the characters that a terminal would interpret. The JSON keeps its meaning."""
    return "".join(
        each if each.isprintable() or each in "\t\n" else json.dumps(each)[1:-1]
        for each in text.replace("\r", "")
    )


def read_policy(path: str) -> str:
    content = read_file(path, BUCKET_POLICY_BYTES_MAX + 1, "Can't read the policy from", stdin=True)
    return policy_text(content)


async def public(context: Context, api: Api) -> None:
    bucket = await switch_setting(context, api, "SetBucketPublic")
    print(f"Public access: {public_routes_text(bucket) or 'none'}")
    if blocked := public_routes_text(bucket, "blockedRoutes"):
        print(f"Suspended by the public access block: {blocked}")
    print_public_access(bucket)
    if sys.stderr.isatty():
        print("Presigned URLs work until they expire or their key is deleted.", file=sys.stderr)


async def block_public_access(context: Context, api: Api) -> None:
    bucket = await switch_setting(context, api, "SetBucketPublicAccessBlock")
    print(f"Public access block: {', '.join(bucket.get('publicAccessBlock', ())) or 'disabled'}")
    if bucket.get("publicAccessBlock") and (routes := public_routes_text(bucket)):
        print(f"Still open: {routes}")
    print_public_access(bucket)


async def object_acls(context: Context, api: Api) -> None:
    bucket = await switch_setting(context, api, "SetBucketObjectAcls")
    enabled = bucket.get("objectOwnership") in (Ownership.PREFERRED, Ownership.WRITER)
    print(f"ACLs on objects: {'enabled' if enabled else 'disabled'}")


async def switch_setting(context: Context, api: Api, operation: str, off: str = "disable") -> Any:
    """Apply --enable or the flag named `off`, if given, and return the bucket."""
    values = context.values
    if values["enable"] and values[off]:
        raise CommandFailed(f"--enable and --{off} cannot be combined")
    bucket = await api.untyped_find_bucket(values["bucket"])
    if values["enable"] or values[off]:
        wanted = {"bucketId": bucket["id"], "enabled": bool(values["enable"])}
        bucket = await api.call_by_name(operation, wanted)
    return bucket


async def compatibility(context: Context, api: Api) -> None:
    members = {"ignoreLeadingSlash": "ignore-leading-slash", "anonymousPolicy": "anonymous-policy"}
    body: dict[str, Any] = {
        member: is_on
        for member, name in members.items()
        if (is_on := _on_or_off(context, name)) is not None
    }
    any_origin = _on_or_off(context, "any-origin")
    bucket = await api.untyped_find_bucket(context.values["bucket"])
    if any_origin is not None:
        if bucket.get("corsRules") and not allows_any_origin(bucket):
            raise CommandFailed(
                "The bucket has custom CORS rules. Change them in the console or with an S3 client."
            )
        body["corsRules"] = cors_json(for_any_origin(credentials=True)) if any_origin else []
    if body:
        bucket = await api.call_by_name("UpdateBucket", {"id": bucket["id"], "body": body})
    print_table(compatibility_rows(bucket))


def _on_or_off(context: Context, option: str) -> bool | None:
    if (text := context.values[option.replace("-", "_")]) is None:
        return None
    word = text.strip().lower()
    if word not in ("on", "true", "yes", "off", "false", "no"):
        raise CommandFailed(f"--{option} takes on or off.")
    return word in ("on", "true", "yes")
