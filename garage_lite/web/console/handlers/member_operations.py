"""The Admin API operations that a member may call through the console. All others are refused.

Each rule checks that the request concerns only what is the member's, and removes from the response
what is not.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from typing import Any, Final

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.limits import ACCOUNT_KEYS_MAX
from garage_lite.core.model.accounts import NAME_CHARS_MAX, Level
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.text.coded import coded
from garage_lite.web.admin.handlers.access_keys import key_json
from garage_lite.web.admin.handlers.buckets import bucket_json, existing_bucket
from garage_lite.web.admin.operations import call
from garage_lite.web.admin.protocol.errors import AdminError, as_admin_error, bad_request
from garage_lite.web.admin.protocol.fields import AdminFields
from garage_lite.web.admin.protocol.operation import AdminOperation
from garage_lite.web.console.state.context import RequestContext
from garage_lite.web.console.state.rights import Rights, may_create, not_yours, require_own_key

Rule = Callable[[RequestContext, str, dict[str, Any]], Awaitable[Any]]

ALIASES_MAX: Final = 20
"""The names that a member can ever give a bucket. Each domain among them needs a certificate."""
_ROW_BYTES: Final = 512
_SETTINGS: Final = {
    "websiteAccess": "s3:PutBucketWebsite",
    "websiteCacheSeconds": "s3:PutBucketWebsite",
    "corsRules": "s3:PutBucketCORS",
    "lifecycleRules": "s3:PutLifecycleConfiguration",
}
_KEY_FIELDS: Final = ("name", "expiration", "neverExpires", "policy")
_SHOWN: Final = """id created globalAliases versioning encryption objectLock vault publicRoutes
    websiteAccess websiteUrls quotas"""
_SHOWN_IF_LISTED: Final = "objects bytes unfinishedMultipartUploads publicAccess"
_SHOWN_TO_OWNERS: Final = """websiteConfig websiteCacheSeconds corsRules lifecycleRules
    publicAccessBlock"""


def require_rule(operation: AdminOperation | None) -> None:
    """Raise AccessDenied unless a member's request is for an operation that has a rule."""
    if operation is None or operation.name not in RULES:
        raise not_yours()


async def call_as_member(ctx: RequestContext, name: str, parameters: Any) -> Any:
    """Run an operation that has a rule. Raises AdminError."""
    AdminFields(parameters)  # refuses anything but an object
    try:
        require_rule(ctx.node.admin.operations[name])
        await ctx.node.admin.catalog.fetch_latest()
        if name.startswith(("Create", "Update", "Add")):
            # The last free space of a disk is kept for the administrator.
            ctx.node.admin.buckets.admit_setting(_ROW_BYTES + len(str(parameters)))
        return await RULES[name](ctx, name, parameters or {})
    except GarageLiteError as error:
        raise as_admin_error(error) from error


def _only(fields: Any, known: Collection[str]) -> dict[str, Any]:
    if not isinstance(fields, dict) or not all(name in known for name in fields):
        raise not_yours()
    return fields


# --- buckets


def _visible(ctx: RequestContext, bucket_id: Any) -> Bucket:
    try:
        bucket = existing_bucket(ctx.node.admin, str(bucket_id))
    except AdminError:
        raise not_yours() from None
    if not Rights(ctx, bucket).sees_bucket:
        raise not_yours()
    return bucket


def _is_owner(ctx: RequestContext, bucket: Bucket) -> bool:
    assert ctx.account is not None
    return ctx.account.levels.get(f"{bucket.id.hex()}/") == Level.OWNER


async def _shown(ctx: RequestContext, bucket: Bucket) -> dict[str, Any]:
    full, rights = await bucket_json(ctx.node.admin, bucket.id), Rights(ctx, bucket)
    manages = rights.may(_SETTINGS["websiteAccess"])
    names = _SHOWN.split() + _SHOWN_TO_OWNERS.split() * manages
    names += _SHOWN_IF_LISTED.split() * rights.may_list(b"", deep=True)
    folders = [
        {
            "folder": each,
            "write": rights.may("s3:PutObject", each.encode()),
            "versions": rights.may_list(each.encode(), "s3:ListBucketVersions", deep=True),
        }
        for each in rights.folders()
    ]
    own = {"folders": folders, "website": manages, "owner": _is_owner(ctx, bucket)}
    shown = {name: full[name] for name in names if name in full}
    if conflicts := full.get("websiteConflicts"):
        shown["websiteConflicts"] = [each | {"heldBy": None} for each in conflicts]
    return shown | {"keys": [], "localAliases": [], "member": own}


async def _list_buckets(ctx: RequestContext, name: str, fields: dict[str, Any]) -> Any:
    buckets = ctx.node.admin.catalog.buckets()
    return [await _shown(ctx, each) for each in buckets if Rights(ctx, each).sees_bucket]


async def _get_bucket(ctx: RequestContext, name: str, fields: dict[str, Any]) -> Any:
    return await _shown(ctx, _visible(ctx, _only(fields, ["id"]).get("id")))


async def _create_bucket(ctx: RequestContext, name: str, fields: dict[str, Any]) -> Any:
    assert ctx.account is not None
    admin, alias = ctx.node.admin, AdminFields(_only(fields, ["globalAlias"])).text("globalAlias")
    if not may_create(ctx, alias):
        raise not_yours()
    owner = ctx.account.id if ctx.account.settings.get("creates_buckets") else ""
    made = await admin.buckets.create(global_alias=alias, account=owner, by_member=True)
    ctx.account = admin.catalog.account(ctx.account.id) or ctx.account
    return await _shown(ctx, admin.catalog.bucket_by_id(made))


async def _update_bucket(ctx: RequestContext, name: str, fields: dict[str, Any]) -> Any:
    needed = [_SETTINGS[each] for each in _only(fields.get("body"), _SETTINGS)]
    return await _on_bucket("id", *needed)(ctx, name, fields)


async def _change_alias(ctx: RequestContext, name: str, fields: dict[str, Any]) -> Any:
    bucket = _visible(ctx, _only(fields, ["bucketId", "globalAlias"]).get("bucketId"))
    # An identity policy names buckets, so its Deny would not follow a change of name.
    if not _is_owner(ctx, bucket) or Rights(ctx, bucket).has_own_denial:
        raise not_yours()
    if name == "RemoveBucketAlias":
        return await _on_bucket("bucketId")(ctx, name, fields)
    if len(bucket.aliases.entries) >= ALIASES_MAX:
        raise bad_request(
            coded("account.too_many_names", "Only an administrator can add more names.")
        )
    alias = AdminFields(fields).text("globalAlias")
    await ctx.node.admin.buckets.add_alias(bucket.id, alias, by_member=True)
    return await _shown(ctx, bucket)


async def _empty_bucket(ctx: RequestContext, name: str, fields: dict[str, Any]) -> Any:
    bucket = _visible(ctx, fields.get("bucketId"))
    if not _is_owner(ctx, bucket) or Rights(ctx, bucket).may_be_denied("s3:DeleteObjectVersion"):
        raise not_yours()
    return await call(ctx.node.admin, name, fields)


async def _get_usage(ctx: RequestContext, name: str, fields: dict[str, Any]) -> Any:
    Rights(ctx, _visible(ctx, fields.get("bucketId"))).require_list(b"", "s3:ListBucketVersions")
    return await call(ctx.node.admin, name, fields)


def _on_bucket(field: str, *needed: str) -> Rule:
    """Return the rule of an operation that needs these actions, and returns the bucket or null."""

    async def rule(ctx: RequestContext, name: str, fields: dict[str, Any]) -> Any:
        bucket = _visible(ctx, fields.get(field))
        if not all(map(Rights(ctx, bucket).may, needed)):
            raise not_yours()
        return await call(ctx.node.admin, name, fields) and await _shown(ctx, bucket)

    return rule


# --- keys


async def _list_keys(ctx: RequestContext, name: str, fields: dict[str, Any]) -> Any:
    admin = ctx.node.admin
    return [key_json(admin, key) for key in admin.catalog.keys_of(ctx.account_id)]


def _key_fields(fields: Any) -> dict[str, Any]:
    if len(str(_only(fields, _KEY_FIELDS).get("name"))) > NAME_CHARS_MAX:
        raise bad_request(
            coded("key.long_name", "A key's name can have {n} characters.", n=NAME_CHARS_MAX)
        )
    return dict(fields)


async def _create_key(ctx: RequestContext, name: str, fields: dict[str, Any]) -> Any:
    admin = ctx.node.admin
    if len(admin.catalog.keys_of(ctx.account_id, deleted=True)) >= ACCOUNT_KEYS_MAX:
        raise bad_request(
            coded("account.too_many_keys", "Only an administrator can create more keys for you.")
        )
    return await call(admin, name, _key_fields(fields) | {"account": ctx.user_name})


async def _on_key(ctx: RequestContext, name: str, fields: dict[str, Any]) -> Any:
    require_own_key(ctx, str(_only(fields, ["id", "body", "showSecretKey"]).get("id")))
    _key_fields(fields.get("body") or {})
    return await call(ctx.node.admin, name, fields)


RULES: Final[dict[str, Rule]] = {
    "ListBuckets": _list_buckets,
    "ListBucketsInfo": _list_buckets,
    "GetBucketInfo": _get_bucket,
    "CreateBucket": _create_bucket,
    "UpdateBucket": _update_bucket,
    "AddBucketAlias": _change_alias,
    "RemoveBucketAlias": _change_alias,
    "SetBucketVersioning": _on_bucket("bucketId", "s3:PutBucketVersioning"),
    "GetBucketVersionUsage": _get_usage,
    "EmptyBucket": _empty_bucket,
    "DeleteBucket": _on_bucket("id", "s3:DeleteBucket"),
    "ListKeysInfo": _list_keys,
    "CreateKey": _create_key,
    "GetKeyInfo": _on_key,
    "UpdateKey": _on_key,
    "DeleteKey": _on_key,
}
