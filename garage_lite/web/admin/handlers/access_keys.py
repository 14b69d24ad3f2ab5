"""Operations on access keys."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import NoSuchAccessKey
from garage_lite.core.model.access.grants import Access
from garage_lite.core.model.access.parser import policy_text
from garage_lite.core.model.access.presets import (
    format_prefix,
    grants_of,
    other_access,
    stored_text,
    without_permanent_deletion,
)
from garage_lite.core.model.access.settings import names_key
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.accounts import row_name
from garage_lite.core.model.buckets import Bucket, Permission
from garage_lite.core.store.catalog.bucket_rows import require_own_rights
from garage_lite.core.store.catalog.names import weak_key_warning
from garage_lite.core.tasks import yielding
from garage_lite.core.text.coded import coded
from garage_lite.core.wire.features import Feature
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.admin.protocol.fields import AdminFields, format_date, format_optional_date
from garage_lite.web.admin.protocol.members import MemberRule, Scope
from garage_lite.web.admin.protocol.operation import (
    Body,
    only_field,
    untyped_changes,
    untyped_reads,
)

_BUCKETS_PER_YIELD: Final = 20
"""Each may cost the evaluation of a policy."""
_GRANTS_ACCESS: Final = "AllowBucketKey"
"""The scope that a token also needs to give a key an account or a policy."""
_RIGHTS: Final = {"read": Permission.READ, "write": Permission.WRITE, "owner": Permission.OWNER}


class _Changes(NamedTuple):
    """The fields that CreateKey and UpdateKey can set."""

    name: str | None
    expires: bool
    """Whether the expiration changes."""
    expiration_ms: int | None
    create_bucket: bool | None


@untyped_reads("ListKeys", "offset", "limit")
async def list_keys(context: AdminContext, fields: AdminFields) -> Any:
    now_ms = context.clock.now_ms()
    return [
        {
            "id": key.id,
            "name": key.name.value,
            "created": format_date(key.created_ms),
            "expiration": format_optional_date(key.expiration_ms.value),
            "expired": key.expired(now_ms),
            **({"account": row_name(key.account)} if key.account else {}),
        }
        async for key in yielding(_page(context, fields))
    ]


@untyped_reads("ListKeysInfo", "offset", "limit", members=MemberRule(Scope.KEY_LIST))
async def list_keys_info(context: AdminContext, fields: AdminFields) -> Any:
    return await keys_json(context, _page(context, fields))


def _page(context: AdminContext, fields: AdminFields) -> list[AccessKey]:
    page = page_of_keys(context.catalog.access_keys(), fields)
    fields.end()
    return page


def page_of_keys(keys: Sequence[AccessKey], fields: AdminFields) -> list[AccessKey]:
    """Apply a request's `offset` and `limit` to keys that are sorted by id."""
    offset, limit = fields.optional_text("offset") or "", fields.query_number("limit")
    return [key for key in keys if key.id >= offset][:limit]


async def keys_json(context: AdminContext, keys: Sequence[AccessKey]) -> list[dict[str, Any]]:
    """Return `key_json` of each key. One that is deleted meanwhile stays, because a short page
    would end the caller's list."""
    from garage_lite.core.store.catalog.key_index import KeyIndex

    index, shown = await KeyIndex.build(context.catalog), []
    async for listed in yielding(keys, 1):
        key = context.catalog.key(listed.id) or listed
        shown.append(await key_json(context, key, buckets=index.candidates(key)))
    return shown


@untyped_reads(
    "GetKeyInfo",
    "id",
    "search",
    "showSecretKey",
    members=MemberRule(Scope.KEY, ("id", "showSecretKey")),
)
async def get_key(context: AdminContext, fields: AdminFields) -> Any:
    key_id, search = fields.optional_text("id"), fields.optional_text("search")
    show_secret = fields.query_flag("showSecretKey")
    fields.end()
    if (key_id is None) == (search is None):
        raise bad_request("Either id or search must be provided (but not both)")
    key = existing_key(context, key_id) if key_id is not None else _find(context, search or "")
    return await key_json(context, key, show_secret=show_secret)


@untyped_changes("CreateKey", password=False, members=MemberRule(Scope.NEW_KEY))
async def create_key(context: AdminContext, fields: AdminFields) -> Any:
    changes = _changes(fields)
    identity = await _read_identity(context, fields)
    if identity["account"] and changes.create_bucket:
        raise bad_request(
            coded("key.account_creates", "An account's key can create buckets if the account can.")
        )
    name = "Unnamed key" if changes.name is None else changes.name
    key = await context.keys.create(name, expiration_ms=changes.expiration_ms, **identity)
    if changes.create_bucket:
        await context.keys.allow_create_bucket(key.id, True)
    return await key_json(context, existing_key(context, key.id), show_secret=True)


@untyped_changes("ImportKey", password=False)
async def import_key(context: AdminContext, fields: AdminFields) -> Any:
    key_id, secret = fields.text("accessKeyId"), fields.text("secretAccessKey")
    name = fields.optional_text("name")
    name = "Imported key" if name is None else name
    _, expiration_ms = fields.expiration()
    identity = await _read_identity(context, fields)
    await context.keys.import_key(key_id, secret, name, expiration_ms, **identity)
    shown = await key_json(context, existing_key(context, key_id))
    if warning := weak_key_warning(key_id, secret):
        shown["warning"] = warning
    return shown


@untyped_changes(
    "UpdateKey",
    "id",
    password=False,
    audit_id="accessKeyId",
    audit_variant=only_field("name"),
    members=MemberRule(Scope.KEY, ("id", "body")),
)
async def update_key(context: AdminContext, fields: AdminFields) -> Any:
    key = existing_key(context, fields.text("id"))
    body = AdminFields(fields.raw("body"), "body")
    changes, sets_policy, policy = _changes(body), body.has("policy"), read_policy(context, body)
    body.end()
    fields.end()
    if changes.create_bucket:
        require_own_rights(key)
    if sets_policy:
        await fields.authorize(_GRANTS_ACCESS)
        await context.keys.set_policy(key.id, policy)
    if changes.name is not None:
        await context.keys.rename(key.id, changes.name)
    if changes.expires:
        await context.keys.set_expiration(key.id, changes.expiration_ms)
    if changes.create_bucket is not None:
        await context.keys.allow_create_bucket(key.id, changes.create_bucket)
    return await key_json(context, existing_key(context, key.id))


@untyped_changes(
    "DeleteKey",
    "id",
    body=Body.NONE,
    password=False,
    audit_id="accessKeyId",
    members=MemberRule(Scope.KEY, ("id",), when_full=True),
)
async def delete_key(context: AdminContext, fields: AdminFields) -> Any:
    key = existing_key(context, fields.text("id"))
    fields.end()
    await context.keys.delete(key.id)


@untyped_changes("DeleteExpiredKeys", body=Body.NONE, password=False)
async def delete_expired_keys(context: AdminContext, fields: AdminFields) -> Any:
    return [{"id": key.id, "name": key.name.value} for key in await context.keys.delete_expired()]


async def _read_identity(context: AdminContext, fields: AdminFields) -> dict[str, Any]:
    """Read the last members of a request for a new key: its account and its policy."""
    name, policy = fields.optional_text("account"), read_policy(context, fields)
    if keeps_versions(fields):
        policy = without_permanent_deletion(policy, narrows=name is not None)
    fields.end()
    if name is not None or policy is not None:
        await fields.authorize(_GRANTS_ACCESS)
        context.features.require_storable(Feature.ACCOUNTS)
    return {"account": "" if name is None else context.accounts.find(name).id, "policy": policy}


def read_policy(context: AdminContext, fields: AdminFields) -> str | None:
    """Read and validate the identity policy in `policy`. The empty text means none."""
    if not (given := fields.optional_text("policy")):
        return None
    from garage_lite.core.model.access.identity_policy import parse_identity_policy

    parse_identity_policy(text := policy_text(given.encode()))
    context.features.require_storable(Feature.ACCOUNTS)
    return text


def policy_json(text: str | None) -> dict[str, Any]:
    if text is None:
        return {}
    from garage_lite.core.model.access.identity_policy import unused_actions

    return {"policy": text, "unusedActions": unused_actions(text)}


async def _identity_json(
    context: AdminContext, key: AccessKey, buckets: list[Bucket]
) -> dict[str, Any]:
    shown, account = policy_json(key.policy.value), context.catalog.account(key.account)
    if key.account:
        shown["account"] = row_name(key.account) if account is None else account.name
        if account is None or not account.is_active:
            return shown | {"disabled": True}
    identity = context.catalog.identity(key.id)
    if key.account:
        shown["permissions"] = {"createBucket": identity.creates_buckets}
    shown["identityBuckets"] = [
        {**bucket_names(bucket), "prefix": folder}
        async for bucket in yielding(buckets, _BUCKETS_PER_YIELD)
        if identity.sees(bucket)
        for folder in identity.folders(bucket) or [""]
    ]
    return shown


def existing_key(context: AdminContext, key_id: str) -> AccessKey:
    """Return the access key with this id. Raises AdminError (NoSuchAccessKey)."""
    key = context.catalog.key(key_id)
    if key is None:
        raise _no_such_key(key_id)
    return key


async def key_json(
    context: AdminContext,
    key: AccessKey,
    *,
    show_secret: bool = False,
    buckets: list[Bucket] | None = None,
) -> dict[str, Any]:
    """If `buckets` is given, no other bucket concerns the key."""
    buckets = context.catalog.buckets() if buckets is None else buckets
    shown: dict[str, Any] = {
        "accessKeyId": key.id,
        "created": format_date(key.created_ms),
        "name": key.name.value,
        "expiration": format_optional_date(key.expiration_ms.value),
        "expired": key.expired(context.clock.now_ms()),
    }
    if show_secret:
        shown["secretAccessKey"] = key.secret
    if context.catalog.key(key.id) and (key.account or key.policy.value is not None):
        shown |= await _identity_json(context, key, buckets)
    if presets := await _presets_json(key, buckets):
        shown["presets"] = presets
    others = [
        {**bucket_names(bucket), "access": kinds}
        async for bucket in yielding(buckets, _BUCKETS_PER_YIELD)
        if key.id in (stored_text(bucket) or "") or names_key(bucket, key.id)
        if (kinds := other_access(bucket).get(key.id))
    ]
    if others:
        shown["policyBuckets"] = others
    permissions = shown.pop("permissions", {"createBucket": key.create_bucket.value})
    own, local = context.catalog.buckets_of(key.id, buckets), key.aliases_by_bucket()
    return shown | {
        "permissions": permissions,
        "buckets": [_bucket_json(bucket, key, local) for bucket in own],
    }


async def _presets_json(key: AccessKey, buckets: list[Bucket]) -> list[dict[str, Any]]:
    return [
        {
            **bucket_names(bucket),
            **access_json(grant.access),
            "prefix": format_prefix(grant.prefix) if grant.prefix else None,
        }
        async for bucket in yielding(buckets, _BUCKETS_PER_YIELD)
        if names_key(bucket, key.id)
        for grant in grants_of(bucket)
        if grant.key_id == key.id
    ]


def access_json(access: Access) -> dict[str, Any]:
    if access is Access.EDIT:
        return {"access": Access.READ_WRITE.value, "permanentDelete": False}
    return {"access": access.value}


def bucket_names(bucket: Bucket) -> dict[str, str]:
    name = next((name for name, _ in bucket.aliases.items()), bucket.id.hex()[:16])
    return {"bucketId": bucket.id.hex(), "bucketName": name}


def _bucket_json(bucket: Bucket, key: AccessKey, local: dict[str, list[str]]) -> dict[str, Any]:
    return {
        "id": bucket.id.hex(),
        "globalAliases": [name for name, _ in bucket.aliases.items()],
        "localAliases": local.get(bucket.id.hex(), []),
        "permissions": permissions_json(bucket.permissions_of(key.id)),
    }


def keeps_versions(fields: AdminFields) -> bool:
    """Return whether the request has `permanentDelete: false`. Without the field, it is true."""
    return fields.has("permanentDelete") and not fields.flag("permanentDelete")


def permissions_json(permissions: Permission) -> dict[str, bool]:
    shown = {name: right in permissions for name, right in _RIGHTS.items()}
    if Permission.EDIT in permissions and Permission.WRITE not in permissions:
        return shown | {"write": True, "permanentDelete": False}
    return shown


def read_permissions(fields: AdminFields) -> Permission:
    found = Permission.NONE
    for name, right in _RIGHTS.items():
        if fields.flag(name):
            found |= right
    if fields.has("permanentDelete") and Permission.WRITE not in found:
        raise bad_request("`permanentDelete` needs `write`")
    if keeps_versions(fields):
        found ^= Permission.WRITE | Permission.EDIT
    return found


def _find(context: AdminContext, search: str) -> AccessKey:
    try:
        return context.keys.find(search)
    except NoSuchAccessKey as error:
        raise _no_such_key(search) from error


def _no_such_key(wanted: str) -> AdminError:
    return AdminError("NoSuchAccessKey", f"Access key not found: {wanted[:200]}")


def _changes(fields: AdminFields) -> _Changes:
    expires, expiration_ms = fields.expiration()
    allowed = fields.inner("allow", lambda inner: inner.flag("createBucket"))
    denied = fields.inner("deny", lambda inner: inner.flag("createBucket"))
    create_bucket = False if denied else (True if allowed else None)
    return _Changes(fields.optional_text("name"), expires, expiration_ms, create_bucket)
