"""The commands for a bucket's policy, public access block and object ACLs."""

from __future__ import annotations

import json
import sys

from garage_lite.cli.remote.bucket import (
    allows_any_origin,
    any_origin_rules,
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
from garage_lite.web.admin.api import Operation, ops
lazy from garage_lite.web.admin.api.bucket_settings import BucketAccessSwitchRequest
lazy from garage_lite.web.admin.api.buckets import GetBucketInfoResponse, UpdateBucketRequestBody


async def policy(context: Context, api: Api) -> None:
    values = context.values
    if values["set"] is not None and values["delete"]:
        raise CommandFailed("--set and --delete cannot be combined")
    bucket_id = (await api.find_bucket(values["bucket"]))["id"]
    if values["set"] is not None:
        given = read_policy(values["set"])
        bucket = await api.call(ops.SetBucketPolicy({"bucketId": bucket_id, "policy": given}))
        context.json.show({"policy": given})
        print("The bucket policy is set.")
        if bucket.get("anonymousPolicy"):
            print("It applies only to anonymous requests. See `garage-lite bucket compatibility`.")
        print_public_access(context, bucket)
    elif values["delete"]:
        await api.call(ops.DeleteBucketPolicy({"bucketId": bucket_id}))
        context.json.show({"policy": None})
        print("The bucket has no policy now.")
    else:
        found = await api.call(ops.GetBucketPolicy({"bucketId": bucket_id}))
        context.json.show(found)
        if (text := found["policy"]) is None:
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
    bucket = await switch_setting(context, api, ops.SetBucketPublic)
    context.json.show(bucket)
    print(f"Public access: {public_routes_text(bucket) or 'none'}")
    if blocked := public_routes_text(bucket, "blockedRoutes"):
        print(f"Suspended by the public access block: {blocked}")
    print_public_access(context, bucket)
    if sys.stderr.isatty():
        print("Presigned URLs work until they expire or their key is deleted.", file=sys.stderr)


async def block_public_access(context: Context, api: Api) -> None:
    bucket = await switch_setting(context, api, ops.SetBucketPublicAccessBlock)
    context.json.show(bucket)
    print(f"Public access block: {', '.join(bucket.get('publicAccessBlock', ())) or 'disabled'}")
    if bucket.get("publicAccessBlock") and (routes := public_routes_text(bucket)):
        print(f"Still open: {routes}")
    print_public_access(context, bucket)


async def object_acls(context: Context, api: Api) -> None:
    bucket = await switch_setting(context, api, ops.SetBucketObjectAcls)
    context.json.show(bucket)
    enabled = bucket.get("objectOwnership") in (Ownership.PREFERRED, Ownership.WRITER)
    print(f"ACLs on objects: {'enabled' if enabled else 'disabled'}")


async def switch_setting(
    context: Context,
    api: Api,
    operation: Operation[BucketAccessSwitchRequest, GetBucketInfoResponse],
    off: str = "disable",
) -> GetBucketInfoResponse:
    """Apply --enable or the flag named `off`, if given, and return the bucket."""
    values = context.values
    if values["enable"] and values[off]:
        raise CommandFailed(f"--enable and --{off} cannot be combined")
    bucket = await api.find_bucket(values["bucket"])
    if values["enable"] or values[off]:
        bucket = await api.call(
            operation({"bucketId": bucket["id"], "enabled": bool(values["enable"])})
        )
    return bucket


async def compatibility(context: Context, api: Api) -> None:
    body: UpdateBucketRequestBody = {}
    if (is_on := _on_or_off(context, "ignore-leading-slash")) is not None:
        body["ignoreLeadingSlash"] = is_on
    if (is_on := _on_or_off(context, "anonymous-policy")) is not None:
        body["anonymousPolicy"] = is_on
    any_origin = _on_or_off(context, "any-origin")
    bucket = await api.find_bucket(context.values["bucket"])
    if any_origin is not None:
        if bucket.get("corsRules") and not allows_any_origin(bucket):
            raise CommandFailed(
                "The bucket has custom CORS rules. Change them in the console or with an S3 client."
            )
        body["corsRules"] = any_origin_rules(credentials=True) if any_origin else []
    if body:
        bucket = await api.call(ops.UpdateBucket({"id": bucket["id"], "body": body}))
    context.json.show(bucket)
    print_table(compatibility_rows(bucket))


def _on_or_off(context: Context, option: str) -> bool | None:
    if (text := context.values[option.replace("-", "_")]) is None:
        return None
    word = text.strip().lower()
    if word not in ("on", "true", "yes", "off", "false", "no"):
        raise CommandFailed(f"--{option} takes on or off.")
    return word in ("on", "true", "yes")
