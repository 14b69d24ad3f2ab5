"""Operations on the accounts of people."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import NoSuchBucket, Unavailable
from garage_lite.core.ids import BucketId
from garage_lite.core.model.accounts import Account, Level
from garage_lite.core.model.authors import of_account
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.store.catalog.account_rows import created_buckets
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.tasks import yielding
from garage_lite.core.text.message import coded
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.access_keys import (
    bucket_names,
    policy_json,
    read_policy,
)
from garage_lite.web.admin.handlers.buckets import existing_bucket
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.admin.protocol.operation import Authorize, changes, reads
lazy from garage_lite.core.store.files.folder_names import FolderNames, checked_text
lazy from garage_lite.web.admin.api.accounts import (
    AccountGrant,
    AccountInfo,
    AllowBucketAccountRequest,
    CreateAccountRequest,
    DeleteAccountRequest,
    DenyBucketAccountRequest,
    EndAccountLoginsRequest,
    GetAccountInfoParameters,
    PrivateSpace,
    ResetAccountRequest,
    SetAccountAdministratorRequest,
    UpdateAccountRequest,
)

WELCOME_PATH: Final = "/welcome"
_FULL_ACCESS: Final = "CreateAdminToken"
"""The scope that a token needs in order to obtain an administrator's rights through an account."""


@reads(ops.ListAccounts)
async def list_accounts(context: NodeContext, request: None) -> list[AccountInfo]:
    return [_summary(context, each) async for each in yielding(context.catalog.accounts(), 10)]


@reads(ops.GetAccountInfo)
async def get_account(context: NodeContext, request: GetAccountInfoParameters) -> AccountInfo:
    return await account_json(context, context.accounts.find(request["name"]))


@changes(ops.CreateAccount, password=True)
async def create_account(
    context: NodeContext, request: CreateAccountRequest, authorize: Authorize
) -> AccountInfo:
    name, is_admin = request["name"], bool(request.get("administrator"))
    settings, space = _settings(context, request, None), request.get("space")
    invites = request.get("invite") is not False
    if is_admin:
        await authorize(_FULL_ACCESS)
    code, invitation = context.accounts.new_invitation() if invites else (None, None)
    settings |= {"admin": is_admin, "invitation": invitation}
    if space is None:
        made = await context.accounts.create(name, **settings)
    elif is_admin:
        raise bad_request(coded("account.space", "A private space is only for a member."))
    else:
        await authorize("CreateBucket")
        made = await context.accounts.create_with_space(
            name, context.buckets, *_space(space), **settings
        )
    if code is None:
        return await account_json(context, made)
    return await _with_invitation(context, made, code)


def _space(space: PrivateSpace) -> tuple[str, Level]:
    return space["globalAlias"], Level.EDIT if space.get(
        "permanentDelete"
    ) is False else Level.WRITE


def _switch(fields: Mapping[str, Any]) -> str | None:
    disabled = fields.get("disabled")
    return None if not isinstance(disabled, bool) else "disabled" if disabled else "enabled"


@changes(ops.UpdateAccount, password=False, audit_variant=_switch)
async def update_account(
    context: NodeContext, request: UpdateAccountRequest, authorize: Authorize
) -> AccountInfo:
    account = context.accounts.find(request["name"])
    settings = _settings(context, request, account)
    if account.is_admin:
        await authorize(_FULL_ACCESS)
    if settings == {"disabled": True}:
        return await account_json(context, await context.accounts.disable(account))
    return await account_json(context, await context.accounts.set(account, **settings))


def _settings(
    context: NodeContext, request: UpdateAccountRequest, old: Account | None
) -> dict[str, Any]:
    """Return the settings that the request changes, as keyword arguments of `Accounts.set`."""
    flags = {"disabled": request.get("disabled"), "creates_buckets": request.get("createBucket")}
    found: dict[str, Any] = {name: value for name, value in flags.items() if value is not None}
    if (quota := request.get("quota")) is not None or request.get("noQuota"):
        found["quota"] = quota
    elif found.get("creates_buckets") and (old is None or old.quota is None):
        raise bad_request(coded("account.needs_quota", "Creating buckets needs a total quota."))
    if (policy := request.get("policy")) is not None:
        found["policy"] = read_policy(context, policy)
    return found


@changes(ops.SetAccountAdministrator, password=True)
async def set_administrator(
    context: NodeContext, request: SetAccountAdministratorRequest, authorize: Authorize
) -> AccountInfo:
    enabled, account = request["enabled"], context.accounts.find(request["name"])
    await authorize(_FULL_ACCESS)
    return await account_json(context, await context.accounts.set(account, admin=enabled))


@changes(ops.ResetAccount, password=True)
async def reset_account(
    context: NodeContext, request: ResetAccountRequest, authorize: Authorize
) -> AccountInfo:
    """Remove the password and the second factor, and create a link that sets a new password."""
    account, accounts = context.accounts.find(request["name"]), context.accounts
    if account.is_admin:
        await authorize(_FULL_ACCESS)
    code, invitation = accounts.new_invitation()
    account = await accounts.set(account, password=None, second_factor=None, invitation=invitation)
    return await _with_invitation(context, account, code)


@changes(ops.EndAccountLogins, password=False)
async def end_logins(
    context: NodeContext, request: EndAccountLoginsRequest, authorize: Authorize
) -> AccountInfo:
    account = context.accounts.find(request["name"])
    if account.is_admin:
        await authorize(_FULL_ACCESS)
    return await account_json(context, await context.accounts.end_logins(account))


@changes(ops.DeleteAccount, password=True)
async def delete_account(context: NodeContext, request: DeleteAccountRequest) -> None:
    await context.accounts.delete(context.accounts.find(request["name"]))


@changes(ops.AllowBucketAccount, password=False)
async def allow_account(context: NodeContext, request: AllowBucketAccountRequest) -> AccountInfo:
    keeps, exact = request.get("permanentDelete") is False, bool(request.get("exact"))
    account, bucket, folder, level = await _grant(context, request, exact=exact, lists=True)
    if keeps and level is Level.OWNER:
        raise bad_request(
            coded("access.owner_deletes", "An owner can always delete versions permanently.")
        )
    level = Level.EDIT if keeps and level is Level.WRITE else level
    return await account_json(context, await context.accounts.allow(account, bucket, folder, level))


@changes(ops.DenyBucketAccount, password=False)
async def deny_account(context: NodeContext, request: DenyBucketAccountRequest) -> AccountInfo:
    exact = bool(request.get("exact"))
    grant = await _grant(context, request, exact=exact, lists=False)
    return await account_json(context, await context.accounts.deny(*grant, exact=exact))


async def _grant(
    context: NodeContext,
    request: AllowBucketAccountRequest | DenyBucketAccountRequest,
    *,
    exact: bool,
    lists: bool,
) -> tuple[Account, BucketId, str, Level]:
    """The folder is looked up among the account's grants, and if `lists`, in the bucket."""
    bucket = existing_bucket(context, request["bucketId"])
    text, level = request.get("folder") or "", request.get("access")
    if level not in (None, Level.READ, Level.WRITE, Level.OWNER):
        raise bad_request(coded("account.level", "`access` must be read, write or owner."))
    account = context.accounts.find(request["name"])
    given = [each.folder for each in account.grants() if each.bucket == bucket.id]
    if exact and text.endswith("/") and (lists or text in given):
        folder = checked_text(text)
    else:
        names = FolderNames(Listing(context.storage.tables), bucket, lambda _: lists, given)
        folder = await names.granted(text)
    return account, bucket.id, folder, Level(level or Level.READ)


async def _with_invitation(context: NodeContext, account: Account, code: str) -> AccountInfo:
    path = f"{WELCOME_PATH}?code={code}"
    public = base = None if context.domain is None else context.domain.console_url()
    if base is None and (find_url := context.services.console_url) is not None:
        base = await asyncio.to_thread(find_url)
    url = base and base.rstrip("/") + path
    shown = await account_json(context, account)
    shown["invitation"] = {"path": path, "url": url, "public": public is not None}
    return shown


def _grant_json(bucket: Bucket, folder: str, level: Level) -> AccountGrant:
    names = bucket_names(bucket)
    shown: AccountGrant = {
        "bucketId": names["bucketId"],
        "bucketName": names["bucketName"],
        "folder": folder,
        "access": (Level.WRITE if level is Level.EDIT else level).value,
    }
    if level is Level.EDIT:
        shown["permanentDelete"] = False
    return shown


def _summary(context: NodeContext, account: Account) -> AccountInfo:
    settings, grants = account.settings, []
    for grant in account.grants():
        with suppress(NoSuchBucket):
            bucket = context.catalog.bucket_by_id(grant.bucket)
            grants.append(_grant_json(bucket, grant.folder, grant.level))
    invitation = settings.get("invitation")
    is_invited = invitation is not None and context.clock.now_ms() < invitation[1]
    state = "active" if settings.get("password") else "invited" if is_invited else "noPassword"
    return {
        "name": account.name,
        "created": format_date(account.created_us // 1000),
        "administrator": account.is_admin,
        "state": state if account.is_active else "disabled",
        "invitationExpires": invitation and format_date(invitation[1]),
        "secondFactor": settings.get("second_factor") is not None,
        "createBucket": bool(settings.get("creates_buckets")),
        "quota": account.quota,
        "hasPolicy": account.policy is not None,
        "grants": sorted(grants, key=lambda each: (each["bucketName"], each["folder"])),
    }


async def account_json(context: NodeContext, account: Account) -> AccountInfo:
    """`usedBytes` is null if too few nodes respond to tell."""
    storage, used = context.storage, None
    with suppress(Unavailable):
        usage = await storage.quotas.total_usage(created_buckets(storage.tables.durable(), account))
        used = usage.version_bytes + usage.part_bytes
    keys = context.catalog.keys_of(account.id)
    return {
        **_summary(context, account),
        **policy_json(account.policy),
        "usedBytes": used,
        "author": of_account(account.id),
        "keys": [{"accessKeyId": key.id, "name": key.name.value} for key in keys],
    }
