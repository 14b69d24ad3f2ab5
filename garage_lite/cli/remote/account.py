"""The `account` commands, and the identity policy of a key."""

from __future__ import annotations

import sys
from typing import Final

from garage_lite.cli.remote.access import printable_policy, read_policy
from garage_lite.cli.remote.key import find_key
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.inputs import parsed, typed_size
from garage_lite.cli.shell.tables import Row, format_bool, format_time, print_section, print_table
from garage_lite.core.text.normalize import printable
from garage_lite.units import format_size
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.accounts import (
    AccountGrant,
    AccountInfo,
    AllowBucketAccountRequest,
    CreateAccountRequest,
    PrivateSpace,
    UpdateAccountRequest,
)
lazy from garage_lite.web.admin.api.keys import IdentityPolicy

_LEVELS: Final = ("read", "write", "owner")
_REVIEW: Final = (
    "Warning: the admin tokens, keys and accounts that an administrator made keep working. Review"
    " `garage-lite admin-token list` and the other administrators in `garage-lite account list`."
)


async def list_accounts(context: Context, api: Api) -> None:
    rows: list[Row] = [("Name", "Role", "State", "Second factor", "Access")]
    accounts = await api.call(ops.ListAccounts())
    context.json.show(accounts)
    for each in accounts:
        places = [*map(_place, each["grants"]), *["(policy)"] * each["hasPolicy"]]
        access = "(everything)" if each["administrator"] else ", ".join(places)
        rows.append(
            (each["name"], _role(each), _state(each), format_bool(each["secondFactor"]), access)
        )
    print_table(rows)


async def info(context: Context, api: Api) -> None:
    _show(context, await _find(context, api))


async def create(context: Context, api: Api) -> None:
    values = context.values
    request: CreateAccountRequest = {"name": values["name"], "administrator": values["admin"]}
    _read_quota(context, request)
    if values["space"] is not None:
        space: PrivateSpace = {"globalAlias": values["space"]}
        if values["keep_versions"]:
            space["permanentDelete"] = False
        request["createBucket"], request["space"] = False, space
    elif values["keep_versions"]:
        raise CommandFailed("--keep-versions needs --space.")
    _show(context, await api.call(ops.CreateAccount(request)))


async def allow(context: Context, api: Api) -> None:
    values = context.values
    settings: UpdateAccountRequest = {"name": values["name"]}
    _read_quota(context, settings)
    if values["create_bucket"]:
        settings["createBucket"] = True
    levels = [level for level in _LEVELS if values[level]]
    if values["path"] is not None and not levels:
        raise CommandFailed("Give --read, --write or --owner.")
    if values["keep_versions"] and not values["write"]:
        raise CommandFailed("--keep-versions needs --write.")
    account = await _change(context, api, settings, levels[-1:], enabled=True)
    for grant in account["grants"] if levels else ():
        if any(_overrides(other, grant) for other in account["grants"]):
            print(
                f"Warning: the grant on {printable(_place(grant))} has no effect, because"
                " the account can do more in a folder above or in the whole bucket.",
                file=sys.stderr,
            )


def _overrides(wider: AccountGrant, grant: AccountGrant) -> bool:
    def rank(each: AccountGrant) -> tuple[int, bool]:
        return _LEVELS.index(each["access"]), each.get("permanentDelete", True)

    is_inside = grant["bucketId"] == wider["bucketId"] and grant["folder"].startswith(
        wider["folder"]
    )
    return is_inside and rank(wider) > rank(grant)


async def deny(context: Context, api: Api) -> None:
    settings: UpdateAccountRequest = {"name": context.values["name"]}
    if context.values["create_bucket"]:
        settings["createBucket"] = False
    levels = [level for level in _LEVELS if context.values[level]]
    before = await _find(context, api) if context.values["admin"] else None
    account = await _change(context, api, settings, levels[:1], enabled=False)
    if before is not None:
        _remind(before)
    if account["administrator"]:
        print("Warning: an administrator can still do everything.", file=sys.stderr)
    elif account["hasPolicy"]:
        print("Warning: the account keeps what its identity policy allows.", file=sys.stderr)


async def _change(
    context: Context, api: Api, settings: UpdateAccountRequest, level: list[str], *, enabled: bool
) -> AccountInfo:
    path, has_settings = context.values["path"], "createBucket" in settings
    if [path is not None, has_settings, context.values["admin"]].count(True) != 1:
        raise CommandFailed("Give one of these: BUCKET[/FOLDER], --create-bucket or --admin.")
    if path is not None:
        name, _, folder = path.removeprefix("s3://").lstrip("/").partition("/")
        grant: AllowBucketAccountRequest = {
            "name": settings["name"],
            "access": next(iter(level), None),
            "bucketId": (await api.find_bucket(name))["id"],
            "folder": folder,
        }
        if context.values.get("keep_versions"):
            grant["permanentDelete"] = False
        call = ops.AllowBucketAccount(grant) if enabled else ops.DenyBucketAccount(grant)
    elif level:
        raise CommandFailed(f"--{level[0]} needs BUCKET or BUCKET/FOLDER.")
    elif has_settings:
        call = ops.UpdateAccount(settings)
    else:
        call = ops.SetAccountAdministrator({"name": settings["name"], "enabled": enabled})
    account = await api.call(call)
    _show(context, account)
    return account


async def reset(context: Context, api: Api) -> None:
    _show(context, await api.call(ops.ResetAccount({"name": context.values["name"]})))


async def log_out(context: Context, api: Api) -> None:
    account = await api.call(ops.EndAccountLogins({"name": context.values["name"]}))
    name = printable(account["name"])
    print(f"{name} is logged out everywhere. The password, keys and share links still work.")


async def disable(context: Context, api: Api) -> None:
    account = await api.call(ops.UpdateAccount({"name": context.values["name"], "disabled": True}))
    _show(context, account)
    _remind(account)


async def enable(context: Context, api: Api) -> None:
    _show(
        context,
        await api.call(ops.UpdateAccount({"name": context.values["name"], "disabled": False})),
    )


async def delete(context: Context, api: Api) -> None:
    account = await _find(context, api)
    name = printable(account["name"])
    context.require_yes(f"This deletes {name} with its keys and share links. Add --yes to go on.")
    await api.call(ops.DeleteAccount({"name": context.values["name"]}))
    print(f"The account {name} is deleted. Its buckets and files stay.")
    _remind(account)


def _remind(account: AccountInfo) -> None:
    if account["administrator"]:
        print(_REVIEW, file=sys.stderr)


async def policy(context: Context, api: Api) -> None:
    if (text := _new_policy(context)) is None:
        account = await _find(context, api)
    else:
        account = await api.call(
            ops.UpdateAccount({"name": context.values["name"], "policy": text})
        )
    _show_policy(context, account, is_changed=text is not None)


async def key_policy(context: Context, api: Api) -> None:
    text, key = _new_policy(context), await find_key(api, context.values["key"])
    if text is not None:
        key = await api.call(ops.UpdateKey({"id": key["accessKeyId"], "body": {"policy": text}}))
    _show_policy(context, key, is_changed=text is not None)


def _new_policy(context: Context) -> str | None:
    """Return the policy to set, the empty text to remove it, or None to leave it."""
    path, deletes = context.values["set"], context.values["delete"]
    if path is None:
        return "" if deletes else None
    if deletes:
        raise CommandFailed("--set and --delete cannot be combined")
    if not (text := read_policy(path)).strip():
        raise CommandFailed("The policy is empty. To remove it, use --delete.")
    return text


def _show_policy(context: Context, holder: IdentityPolicy, *, is_changed: bool) -> None:
    context.json.show(
        {"policy": holder.get("policy"), "unusedActions": holder.get("unusedActions", [])}
    )
    if is_changed:
        print(f"The identity policy is {'set' if 'policy' in holder else 'removed'}.")
    elif "policy" in holder:
        print(printable_policy(holder["policy"]).rstrip())
    else:
        raise CommandFailed("There is no identity policy.")
    if unused := printable(", ".join(holder.get("unusedActions", ()))):
        print(f"Warning: these actions have no effect here: {unused}", file=sys.stderr)


async def _find(context: Context, api: Api) -> AccountInfo:
    return await api.call(ops.GetAccountInfo({"name": context.values["name"]}))


def _grant_row(grant: AccountGrant) -> Row:
    note = "" if grant.get("permanentDelete", True) else "  (keeps versions)"
    return grant["access"], _place(grant) + note


def _read_quota(context: Context, request: UpdateAccountRequest) -> None:
    """Add the fields for --quota, if the option was given."""
    if (text := context.values["quota"]) is None:
        return
    size = parsed(typed_size, text, "Invalid --quota: ")
    if text.strip().isdigit() and 0 < size < 10_000:
        print(
            f"Warning: the quota is {size} bytes. For gigabytes, write {size}GB.", file=sys.stderr
        )
    request["createBucket"], request["quota"] = True, size


def _role(account: AccountInfo) -> str:
    return "administrator" if account["administrator"] else "member"


def _state(account: AccountInfo) -> str:
    return account["state"].replace("noPassword", "no password")


def _place(grant: AccountGrant) -> str:
    return f"{grant['bucketName']}/{grant['folder']}".rstrip("/")


def _show(context: Context, account: AccountInfo) -> None:
    context.json.show(account)
    print("==== ACCOUNT INFORMATION ====")
    rows: list[Row] = [
        ("Name:", account["name"]),
        ("Role:", _role(account)),
        ("State:", _state(account)),
        ("Second factor:", format_bool(account["secondFactor"])),
        ("Identity policy:", format_bool(account["hasPolicy"])),
        ("Can create buckets:", format_bool(account["createBucket"] or account["administrator"])),
    ]
    if account["quota"] is not None:
        used = "unknown" if account["usedBytes"] is None else format_size(account["usedBytes"])
        rows.append(("Quota:", f"{format_size(account['quota'])} (used: {used})"))
    print_table(rows)
    rows = [_grant_row(each) for each in account["grants"]]
    print_section("BUCKETS AND FOLDERS", ("Access", "Path"), rows)
    rows = [(each["accessKeyId"], each["name"]) for each in account["keys"]]
    print_section("ACCESS KEYS", ("ID", "Name"), rows)
    if link := account.get("invitation"):
        until = format_time(account["invitationExpires"])
        print(f"\nThis link sets the password. It works once, until {until}:")
        print(link["url"] or f"(the address of any node's console){link['path']}")
