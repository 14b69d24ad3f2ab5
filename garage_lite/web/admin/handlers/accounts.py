"""Operations on the accounts of people."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final

from garage_lite.core.errors import NoSuchBucket, Unavailable
from garage_lite.core.ids import BucketId
from garage_lite.core.model.accounts import Account, Level
from garage_lite.core.store.catalog.account_rows import created_buckets
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.tasks import yielding
from garage_lite.core.text.coded import coded
from garage_lite.web.admin.handlers.access_keys import (
    bucket_names,
    policy_json,
    read_policy,
)
from garage_lite.web.admin.handlers.buckets import existing_bucket
from garage_lite.web.admin.protocol.context import AdminContext, ServiceKey
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields, format_date
from garage_lite.web.admin.protocol.operation import untyped_changes, untyped_reads

CONSOLE_URL: Final[ServiceKey[Callable[[], str | None]]] = ServiceKey()
"""Returns the console's address on the local network, if it has one. It may block."""
WELCOME_PATH: Final = "/welcome"
_FULL_ACCESS: Final = "CreateAdminToken"
"""The scope that a token needs in order to obtain an administrator's rights through an account."""


@untyped_reads("ListAccounts")
async def list_accounts(context: AdminContext, fields: AdminFields) -> Any:
    return [_summary(context, each) async for each in yielding(context.catalog.accounts(), 10)]


@untyped_reads("GetAccountInfo", "name")
async def get_account(context: AdminContext, fields: AdminFields) -> Any:
    return await account_json(context, _named(context, fields))


@untyped_changes("CreateAccount", password=True)
async def create_account(context: AdminContext, fields: AdminFields) -> Any:
    name, is_admin = fields.text("name"), fields.flag("administrator")
    settings, invites = (
        _settings(context, fields, None),
        not fields.has("invite") or fields.flag("invite"),
    )
    space = fields.inner("space", _space)
    fields.end()
    if is_admin:
        await fields.authorize(_FULL_ACCESS)
    code, invitation = context.accounts.new_invitation() if invites else (None, None)
    settings |= {"admin": is_admin, "invitation": invitation}
    if space is None:
        made = await context.accounts.create(name, **settings)
    elif is_admin or "quota" not in settings:
        raise bad_request(
            coded("account.space", "A private space needs a quota, and is only for a member.")
        )
    else:
        await fields.authorize("CreateBucket")
        made = await context.accounts.create_with_space(name, context.buckets, *space, **settings)
    if code is None:
        return await account_json(context, made)
    return await _with_invitation(context, made, code)


def keeps_versions(fields: AdminFields) -> bool:
    return fields.has("permanentDelete") and not fields.flag("permanentDelete")


def _space(fields: AdminFields) -> tuple[str, Level]:
    return fields.text("globalAlias"), Level.EDIT if keeps_versions(fields) else Level.WRITE


def _switch(fields: Mapping[str, Any]) -> str | None:
    disabled = fields.get("disabled")
    return None if not isinstance(disabled, bool) else "disabled" if disabled else "enabled"


@untyped_changes("UpdateAccount", password=False, audit_variant=_switch)
async def update_account(context: AdminContext, fields: AdminFields) -> Any:
    account = context.accounts.find(fields.text("name"))
    settings = _settings(context, fields, account)
    fields.end()
    if account.is_admin:
        await fields.authorize(_FULL_ACCESS)
    if settings == {"disabled": True}:
        return await account_json(context, await context.accounts.disable(account))
    return await account_json(context, await context.accounts.set(account, **settings))


def _settings(context: AdminContext, fields: AdminFields, old: Account | None) -> dict[str, Any]:
    flags = {"disabled": "disabled", "createBucket": "creates_buckets"}
    found: dict[str, Any] = {
        to: fields.flag(name) for name, to in flags.items() if fields.has(name)
    }
    if (quota := fields.optional_number("quota")) is not None:
        found["quota"] = quota
    elif found.get("creates_buckets") and (old is None or old.quota is None):
        raise bad_request(coded("account.needs_quota", "Creating buckets needs a total quota."))
    if fields.has("policy"):
        found["policy"] = read_policy(context, fields.optional_text("policy"))
    return found


@untyped_changes("SetAccountAdministrator", password=True)
async def set_administrator(context: AdminContext, fields: AdminFields) -> Any:
    if not fields.has("enabled"):
        raise bad_request("the request is missing the field `enabled`")
    enabled, account = fields.flag("enabled"), _named(context, fields)
    await fields.authorize(_FULL_ACCESS)
    return await account_json(context, await context.accounts.set(account, admin=enabled))


@untyped_changes("ResetAccount", password=True)
async def reset_account(context: AdminContext, fields: AdminFields) -> Any:
    """Remove the password and the second factor, and create a link that sets a new password."""
    account, accounts = _named(context, fields), context.accounts
    if account.is_admin:
        await fields.authorize(_FULL_ACCESS)
    code, invitation = accounts.new_invitation()
    account = await accounts.set(account, password=None, second_factor=None, invitation=invitation)
    return await _with_invitation(context, account, code)


@untyped_changes("EndAccountLogins", password=False)
async def end_logins(context: AdminContext, fields: AdminFields) -> Any:
    account = _named(context, fields)
    if account.is_admin:
        await fields.authorize(_FULL_ACCESS)
    return await account_json(context, await context.accounts.end_logins(account))


@untyped_changes("DeleteAccount", password=True)
async def delete_account(context: AdminContext, fields: AdminFields) -> Any:
    await context.accounts.delete(_named(context, fields))


@untyped_changes("AllowBucketAccount", password=False)
async def allow_account(context: AdminContext, fields: AdminFields) -> Any:
    keeps, exact = keeps_versions(fields), fields.flag("exact")
    account, bucket, folder, level = await _grant(context, fields, exact=exact, lists=True)
    if keeps and level is Level.OWNER:
        raise bad_request(
            coded("access.owner_deletes", "An owner can always delete versions permanently.")
        )
    level = Level.EDIT if keeps and level is Level.WRITE else level
    return await account_json(context, await context.accounts.allow(account, bucket, folder, level))


@untyped_changes("DenyBucketAccount", password=False)
async def deny_account(context: AdminContext, fields: AdminFields) -> Any:
    exact = fields.flag("exact")
    grant = await _grant(context, fields, exact=exact, lists=False)
    return await account_json(context, await context.accounts.deny(*grant, exact=exact))


async def _grant(
    context: AdminContext, fields: AdminFields, *, exact: bool, lists: bool
) -> tuple[Account, BucketId, str, Level]:
    """The folder is looked up among the account's grants, and if `lists`, in the bucket."""
    from garage_lite.core.store.files.folder_names import FolderNames, checked_text

    bucket = existing_bucket(context, fields.text("bucketId"))
    text, level = fields.optional_text("folder") or "", fields.optional_text("access")
    if level not in (None, Level.READ, Level.WRITE, Level.OWNER):
        raise bad_request(coded("account.level", "`access` must be read, write or owner."))
    account = _named(context, fields)
    given = [each.folder for each in account.grants() if each.bucket == bucket.id]
    if exact and text.endswith("/") and (lists or text in given):
        folder = checked_text(text)
    else:
        names = FolderNames(Listing(context.storage.tables), bucket, lambda _: lists, given)
        folder = await names.granted(text)
    return account, bucket.id, folder, Level(level or Level.READ)


def _named(context: AdminContext, fields: AdminFields) -> Account:
    """Return the account in the last member that the request may have."""
    name = fields.text("name")
    fields.end()
    return context.accounts.find(name)


async def _with_invitation(context: AdminContext, account: Account, code: str) -> dict[str, Any]:
    path = f"{WELCOME_PATH}?code={code}"
    public = base = context.domain and context.domain.console_url()
    if base is None and (find_url := context.services.find(CONSOLE_URL)) is not None:
        base = await asyncio.to_thread(find_url)
    url = base and base.rstrip("/") + path
    link = {"path": path, "url": url, "public": public is not None}
    return await account_json(context, account) | {"invitation": link}


def level_json(level: Level) -> dict[str, Any]:
    if level is Level.EDIT:
        return {"access": Level.WRITE.value, "permanentDelete": False}
    return {"access": level.value}


def _summary(context: AdminContext, account: Account) -> dict[str, Any]:
    settings, grants = account.settings, []
    for grant in account.grants():
        with suppress(NoSuchBucket):
            names = bucket_names(context.catalog.bucket_by_id(grant.bucket))
            grants.append({**names, "folder": grant.folder, **level_json(grant.level)})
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


async def account_json(context: AdminContext, account: Account) -> dict[str, Any]:
    """`usedBytes` is null if too few nodes respond to tell."""
    storage, used = context.storage, None
    with suppress(Unavailable):
        usage = await storage.quotas.total_usage(created_buckets(storage.tables.durable(), account))
        used = usage.version_bytes + usage.part_bytes
    keys = context.catalog.keys_of(account.id)
    return _summary(context, account) | {
        **policy_json(account.policy),
        "usedBytes": used,
        "keys": [{"accessKeyId": key.id, "name": key.name.value} for key in keys],
    }
