"""The `account` commands, and the identity policy of a key."""

from __future__ import annotations

import sys
from typing import Any, Final

from garage_lite.cli.remote.access import printable_policy, read_policy
from garage_lite.cli.remote.key import find_key
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.inputs import parsed
from garage_lite.cli.shell.tables import Row, format_bool, format_time, print_section, print_table
from garage_lite.core.text.normalize import printable
from garage_lite.units import format_size, parse_size

_LEVELS: Final = ("read", "write", "owner")
_REVIEW: Final = (
    "Warning: the admin tokens, keys and accounts that an administrator made keep working. Review"
    " `garage-lite admin-token list` and the other administrators in `garage-lite account list`."
)


async def list_accounts(context: Context, api: Api) -> None:
    rows: list[Row] = [("Name", "Role", "State", "Second factor", "Access")]
    for each in await api.call_by_name("ListAccounts"):
        places = [*map(_place, each["grants"]), *["(policy)"] * each["hasPolicy"]]
        access = "(everything)" if each["administrator"] else ", ".join(places)
        rows.append(
            (each["name"], _role(each), _state(each), format_bool(each["secondFactor"]), access)
        )
    print_table(rows)


async def info(context: Context, api: Api) -> None:
    _print(await _call(context, api, "GetAccountInfo"))


async def create(context: Context, api: Api) -> None:
    fields = {"administrator": context.values["admin"], **_quota(context)}
    if (alias := context.values["space"]) is not None:
        fields |= {"createBucket": False, "space": {"globalAlias": alias, **_keeping(context)}}
    elif _keeping(context):
        raise CommandFailed("--keep-versions needs --space.")
    _print(await _call(context, api, "CreateAccount", **fields))


async def allow(context: Context, api: Api) -> None:
    values, settings = context.values, _quota(context)
    if values["create_bucket"]:
        settings["createBucket"] = True
    levels = [level for level in _LEVELS if values[level]]
    if values["path"] is not None and not levels:
        raise CommandFailed("Give --read, --write or --owner.")
    if _keeping(context) and not values["write"]:
        raise CommandFailed("--keep-versions needs --write.")
    account = await _change(context, api, settings, levels[-1:], enabled=True)
    for grant in account["grants"] if levels else ():
        if any(_overrides(other, grant) for other in account["grants"]):
            print(
                f"Warning: the grant on {printable(_place(grant))} has no effect, because"
                " the account can do more in a folder above or in the whole bucket.",
                file=sys.stderr,
            )


def _overrides(wider: dict[str, Any], grant: dict[str, Any]) -> bool:
    def rank(each: dict[str, Any]) -> tuple[int, bool]:
        return _LEVELS.index(each["access"]), each.get("permanentDelete", True)

    is_inside = grant["bucketId"] == wider["bucketId"] and grant["folder"].startswith(
        wider["folder"]
    )
    return is_inside and rank(wider) > rank(grant)


async def deny(context: Context, api: Api) -> None:
    settings = {"createBucket": False} if context.values["create_bucket"] else {}
    levels = [level for level in _LEVELS if context.values[level]]
    before = await _call(context, api, "GetAccountInfo") if context.values["admin"] else None
    account = await _change(context, api, settings, levels[:1], enabled=False)
    if before is not None:
        _remind(before)
    if account["administrator"]:
        print("Warning: an administrator can still do everything.", file=sys.stderr)
    elif account["hasPolicy"]:
        print("Warning: the account keeps what its identity policy allows.", file=sys.stderr)


async def _change(
    context: Context, api: Api, settings: dict[str, Any], level: list[str], *, enabled: bool
) -> Any:
    path = context.values["path"]
    if [path is not None, bool(settings), context.values["admin"]].count(True) != 1:
        raise CommandFailed("Give one of these: BUCKET[/FOLDER], --create-bucket or --admin.")
    if path is not None:
        name, _, folder = path.removeprefix("s3://").lstrip("/").partition("/")
        fields = {"bucketId": (await api.untyped_find_bucket(name))["id"], "folder": folder}
        fields |= _keeping(context)
        operation = "AllowBucketAccount" if enabled else "DenyBucketAccount"
        account = await _call(context, api, operation, access=next(iter(level), None), **fields)
    elif level:
        raise CommandFailed(f"--{level[0]} needs BUCKET or BUCKET/FOLDER.")
    elif settings:
        account = await _call(context, api, "UpdateAccount", **settings)
    else:
        account = await _call(context, api, "SetAccountAdministrator", enabled=enabled)
    _print(account)
    return account


async def reset(context: Context, api: Api) -> None:
    _print(await _call(context, api, "ResetAccount"))


async def log_out(context: Context, api: Api) -> None:
    name = printable((await _call(context, api, "EndAccountLogins"))["name"])
    print(f"{name} is logged out everywhere. The password, keys and share links still work.")


async def disable(context: Context, api: Api) -> None:
    account = await _call(context, api, "UpdateAccount", disabled=True)
    _print(account)
    _remind(account)


async def enable(context: Context, api: Api) -> None:
    _print(await _call(context, api, "UpdateAccount", disabled=False))


async def delete(context: Context, api: Api) -> None:
    account = await _call(context, api, "GetAccountInfo")
    name = printable(account["name"])
    context.require_yes(f"This deletes {name} with its keys and share links. Add --yes to go on.")
    await _call(context, api, "DeleteAccount")
    print(f"The account {name} is deleted. Its buckets and files stay.")
    _remind(account)


def _remind(account: dict[str, Any]) -> None:
    if account["administrator"]:
        print(_REVIEW, file=sys.stderr)


async def policy(context: Context, api: Api) -> None:
    change = _policy_change(context)
    found = await _call(context, api, "UpdateAccount" if change else "GetAccountInfo", **change)
    _print_policy(found, is_changed=bool(change))


async def key_policy(context: Context, api: Api) -> None:
    change, key = _policy_change(context), await find_key(api, context.values["key"])
    if change:
        key = await api.call_by_name("UpdateKey", {"id": key["accessKeyId"], "body": change})
    _print_policy(dict(key), is_changed=bool(change))


def _policy_change(context: Context) -> dict[str, str]:
    path, deletes = context.values["set"], context.values["delete"]
    if path is None:
        return {"policy": ""} if deletes else {}
    if deletes:
        raise CommandFailed("--set and --delete cannot be combined")
    if not (text := read_policy(path)).strip():
        raise CommandFailed("The policy is empty. To remove it, use --delete.")
    return {"policy": text}


def _print_policy(holder: dict[str, Any], *, is_changed: bool) -> None:
    if is_changed:
        print(f"The identity policy is {'set' if 'policy' in holder else 'removed'}.")
    elif "policy" in holder:
        print(printable_policy(holder["policy"]).rstrip())
    else:
        raise CommandFailed("There is no identity policy.")
    if unused := printable(", ".join(holder.get("unusedActions", ()))):
        print(f"Warning: these actions have no effect here: {unused}", file=sys.stderr)


async def _call(context: Context, api: Api, operation: str, **fields: Any) -> Any:
    return await api.call_by_name(operation, {"name": context.values["name"], **fields})


def _keeping(context: Context) -> dict[str, Any]:
    return {"permanentDelete": False} if context.values.get("keep_versions") else {}


def _grant_row(grant: dict[str, Any]) -> Row:
    note = "" if grant.get("permanentDelete", True) else "  (keeps versions)"
    return grant["access"], _place(grant) + note


def _quota(context: Context) -> dict[str, Any]:
    if (text := context.values["quota"]) is None:
        return {}
    size = parsed(parse_size, text, "Invalid --quota: ")
    if text.strip().isdigit() and 0 < size < 10_000:
        print(
            f"Warning: the quota is {size} bytes. For gigabytes, write {size}GB.", file=sys.stderr
        )
    return {"createBucket": True, "quota": size}


def _role(account: dict[str, Any]) -> str:
    return "administrator" if account["administrator"] else "member"


def _state(account: dict[str, Any]) -> str:
    return str(account["state"]).replace("noPassword", "no password")


def _place(grant: dict[str, Any]) -> str:
    return f"{grant['bucketName']}/{grant['folder']}".rstrip("/")


def _print(account: dict[str, Any]) -> None:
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
