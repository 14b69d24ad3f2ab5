"""Runs an Admin API operation for a member, under the `MemberRule` of its declaration.

It checks that the request concerns only what is the member's, and removes from the response what is
not. An operation without a rule is refused.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Any, Final, assert_never

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.limits import ACCOUNT_KEYS_MAX
from garage_lite.core.model.accounts import NAME_CHARS_MAX, Level
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.store.bucket_settings import SETTINGS, WEBSITE, ShownTo
from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.text.message import coded
from garage_lite.web.admin.handlers.access_keys import keys_json, page_of_keys
from garage_lite.web.admin.handlers.bucket_config import UPDATED_MEMBERS
from garage_lite.web.admin.handlers.bucket_restore import job_reports, start_restore
from garage_lite.web.admin.handlers.buckets import (
    bucket_json,
    buckets_json,
    existing_bucket,
    page_of_buckets,
)
from garage_lite.web.admin.operations import call, validated_request
from garage_lite.web.admin.protocol.errors import AdminError, Malformed, as_admin_error, bad_request
from garage_lite.web.admin.protocol.members import MemberRule, Scope
from garage_lite.web.admin.protocol.operation import AdminOperation
from garage_lite.web.console.state.context import RequestContext
from garage_lite.web.console.state.rights import (
    is_own_space,
    manages,
    may_create,
    principal_of,
    require_own_key,
    rights_of,
    visible_buckets,
)
lazy from garage_lite.web.admin.api.buckets import (
    BucketAliasRequest,
    CreateBucketRequest,
    GetBucketInfoResponse,
    ListBucketsParameters,
)

ALIASES_MAX: Final = 20
"""The names that a member can ever give a bucket. Each domain among them needs a certificate."""
_ROW_BYTES: Final = 512
_SETTING_ACTIONS: Final = {
    name: each.member_action for each, name in UPDATED_MEMBERS.items() if each.member_action
}
_KEY_FIELDS: Final = ("name", "expiration", "neverExpires", "policy", "permanentDelete")
_SHOWN: Final = "id created globalAliases vault publicRoutes websiteAccess websiteUrls"
_SHOWN_IF_LISTED: Final = (
    "objects bytes unfinishedMultipartUploads unfinishedMultipartUploadBytes publicAccess"
)


def require_rule(operation: AdminOperation | None) -> MemberRule:
    """Raise AccessDenied unless a member's request is for an operation that has a rule."""
    if operation is None or operation.members is None:
        raise not_yours()
    return operation.members


async def call_as_member(ctx: RequestContext, name: str, parameters: Any) -> Any:
    """Run an operation that has a rule. Raises AdminError."""
    if not isinstance(parameters, dict | None):
        raise Malformed("the request must be a JSON object")
    operation, fields = ctx.node.admin.operations[name], parameters or {}
    try:
        rule = require_rule(operation)
        await ctx.node.admin.catalog.fetch_latest()
        if operation.audit_text is not None and not rule.when_full:
            ctx.node.admin.buckets.admit_setting(_ROW_BYTES + len(str(parameters)))
        if rule.fields is not None:
            _only(fields, rule.fields)
        return await _run(ctx, operation, rule, fields)
    except GarageLiteError as error:
        raise as_admin_error(error) from error


async def _run(
    ctx: RequestContext, operation: AdminOperation, rule: MemberRule, fields: dict[str, Any]
) -> Any:
    admin = ctx.node.admin
    match rule.scope:
        case Scope.BUCKET | Scope.BUCKET_SETTINGS | Scope.NEW_ALIAS:
            return await _on_bucket(ctx, operation, rule, fields)
        case Scope.RESTORE:
            return await _on_restores(ctx, operation, fields)
        case Scope.BUCKET_LIST:
            return await _list_buckets(ctx, validated_request(operation, fields))
        case Scope.NEW_BUCKET:
            return await _create_bucket(ctx, _global_alias(validated_request(operation, fields)))
        case Scope.KEY:
            require_own_key(ctx, str(fields.get("id")))
            _key_fields(fields.get("body") or {})
            return await call(admin, operation.name, fields)
        case Scope.KEY_LIST:
            keys = admin.catalog.keys_of(ctx.account_id)
            return await keys_json(admin, page_of_keys(keys, validated_request(operation, fields)))
        case Scope.NEW_KEY:
            return await _create_key(ctx, operation.name, fields)
        case _:
            assert_never(rule.scope)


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
    if not rights_of(ctx, bucket).sees_bucket:
        raise not_yours()
    return bucket


def _is_owner(ctx: RequestContext, bucket: Bucket) -> bool:
    assert ctx.account is not None
    return ctx.account.level(bucket.id) is Level.OWNER


async def _list_buckets(
    ctx: RequestContext, request: ListBucketsParameters
) -> list[dict[str, object]]:
    buckets, shown = page_of_buckets(await visible_buckets(ctx), request), []
    for bucket, full in zip(buckets, await buckets_json(ctx.node.admin, buckets), strict=True):
        await asyncio.sleep(0)
        shown.append(_for_member(ctx, bucket, full))
    return shown


async def _shown(ctx: RequestContext, bucket: Bucket) -> dict[str, object]:
    return _for_member(ctx, bucket, await bucket_json(ctx.node.admin, bucket.id))


def _for_member(
    ctx: RequestContext, bucket: Bucket, full: GetBucketInfoResponse
) -> dict[str, object]:
    """Return the part of a bucket's details that the member may see, with the member's rights."""
    rights = rights_of(ctx, bucket)
    manages = rights.may(_SETTING_ACTIONS[UPDATED_MEMBERS[WEBSITE]])
    audiences = (ShownTo.MEMBERS, ShownTo.MANAGERS) if manages else (ShownTo.MEMBERS,)
    names = _SHOWN.split() + [each.json_name for each in SETTINGS if each.shown_to in audiences]
    names += _SHOWN_IF_LISTED.split() * rights.may_list(b"", deep=True)
    folders = [
        {
            "folder": each,
            "write": rights.may("s3:PutObject", each.encode()),
            "deleteVersions": rights.may("s3:DeleteObjectVersion", each.encode()),
            "versions": rights.may_list(each.encode(), "s3:ListBucketVersions", deep=True),
        }
        for each in rights.folders()
    ]
    own = {"folders": folders, "website": manages, "owner": _is_owner(ctx, bucket)}
    own["hasDefaultName"] = is_own_space(ctx, bucket)
    own["emptiesBin"] = rights.catalog.identity(ctx.account_id).may_empty_bin(bucket)
    shown = {name: full.get(name) for name in names if name in full}
    if conflicts := full.get("websiteConflicts"):
        shown["websiteConflicts"] = [each | {"heldBy": None} for each in conflicts]
    return shown | {"keys": [], "localAliases": [], "member": own}


def _global_alias(request: CreateBucketRequest | BucketAliasRequest) -> str:
    if (alias := request.get("globalAlias")) is None:
        raise Malformed("the request is missing the field `globalAlias`")
    return alias


async def _create_bucket(ctx: RequestContext, alias: str) -> dict[str, object]:
    assert ctx.account is not None
    admin = ctx.node.admin
    if not may_create(ctx, alias):
        raise not_yours()
    owner = ctx.account.id if ctx.account.settings.get("creates_buckets") else ""
    made = await admin.buckets.create(
        global_alias=alias, account=owner, by_member=True, with_bin=True
    )
    ctx.account = admin.catalog.account(ctx.account.id) or ctx.account
    return await _shown(ctx, admin.catalog.bucket_by_id(made))


async def _on_bucket(
    ctx: RequestContext, operation: AdminOperation, rule: MemberRule, fields: dict[str, Any]
) -> Any:
    bucket = _visible(ctx, fields.get("id" if "id" in operation.query else "bucketId"))
    rights, actions = rights_of(ctx, bucket), list(rule.actions)
    if rule.scope is Scope.BUCKET_SETTINGS:
        actions += (_SETTING_ACTIONS[each] for each in _only(fields.get("body"), _SETTING_ACTIONS))
    if (
        not all(map(rights.may, actions))
        or (rule.owner and not _is_owner(ctx, bucket))
        or (rule.renames and rights.has_own_denial)
        or any(map(rights.may_be_denied, rule.never_denied))
    ):
        raise not_yours()
    if rule.listing is not None:
        rights.require_list(b"", rule.listing)
    if rule.scope is Scope.NEW_ALIAS:
        return await _add_alias(ctx, bucket, _global_alias(validated_request(operation, fields)))
    response = await call(ctx.node.admin, operation.name, fields)
    return response if rule.whole_response or response is None else await _shown(ctx, bucket)


def _may_restore(ctx: RequestContext, bucket: Bucket, request: dict[str, Any]) -> bool:
    """The job also authorizes each file. Only an owner may undo what somebody else did."""
    rights, author = rights_of(ctx, bucket), request.get("by")
    if author is None:
        return rights.may("s3:PutObject", (request.get("prefix") or "").encode())
    own_keys = ctx.node.admin.catalog.keys_of(ctx.account_id, deleted=True)
    is_own = author == rights.principal.author or any(key.id == author for key in own_keys)
    may_write = any(rights.may("s3:PutObject", each.encode()) for each in rights.folders())
    return may_write and (is_own or manages(ctx, bucket.id.hex()))


async def _on_restores(
    ctx: RequestContext, operation: AdminOperation, fields: dict[str, Any]
) -> Any:
    admin, bucket = ctx.node.admin, _visible(ctx, fields.get("bucketId"))
    request = validated_request(operation, fields)
    if operation.name == "RestoreBucket":
        if not _may_restore(ctx, bucket, request):
            raise not_yours()
        return await start_restore(admin, request, principal_of(ctx))
    reports = await job_reports(admin, request["bucketId"], "restore")
    own = {each.id for each in reports if each.request.get("account") == ctx.account_id}
    if operation.name == "ListBucketRestores":
        return [each for each in await call(admin, operation.name, fields) if each["id"] in own]
    if request["id"] not in own:
        raise not_yours()
    return await call(admin, operation.name, fields)


async def _add_alias(ctx: RequestContext, bucket: Bucket, alias: str) -> dict[str, object]:
    if len(bucket.aliases.entries) >= ALIASES_MAX:
        raise bad_request(
            coded("account.too_many_names", "Only an administrator can add more names.")
        )
    await ctx.node.admin.buckets.add_alias(bucket.id, alias, by_member=True)
    return await _shown(ctx, bucket)


# --- keys


def _key_fields(fields: Any) -> dict[str, Any]:
    if len(str(_only(fields, _KEY_FIELDS).get("name"))) > NAME_CHARS_MAX:
        raise bad_request(
            coded("key.long_name", t"A key's name can have {NAME_CHARS_MAX} characters.", names="n")
        )
    return dict(fields)


def require_key_allowance(ctx: RequestContext) -> None:
    """Raise AdminError if the member may create no further key."""
    if len(ctx.node.admin.catalog.keys_of(ctx.account_id, deleted=True)) >= ACCOUNT_KEYS_MAX:
        raise bad_request(
            coded("account.too_many_keys", "Only an administrator can create more keys for you.")
        )


async def _create_key(ctx: RequestContext, name: str, fields: dict[str, Any]) -> Any:
    require_key_allowance(ctx)
    return await call(ctx.node.admin, name, _key_fields(fields) | {"account": ctx.user_name})
