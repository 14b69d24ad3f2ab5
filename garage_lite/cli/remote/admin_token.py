"""The `admin-token` commands, which manage Admin API tokens."""

from __future__ import annotations

from garage_lite.cli.remote.key import add_changed_expiry, add_expiry, delete_all_expired
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.tables import Row, first_of, format_date, format_time, print_table
from garage_lite.core.text.normalize import printable
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.tokens import (
    GetAdminTokenInfoResponse,
    UpdateAdminTokenRequestBody,
)


async def list_tokens(context: Context, api: Api) -> None:
    tokens = await api.call(ops.ListAdminTokens())
    tokens.sort(key=lambda token: token["created"] or "")
    context.json.show(tokens)
    rows: list[Row] = [("ID", "Created", "Name", "Expiration", "Scope")]
    for token in tokens:
        expired = token["expired"]
        rows.append(
            (
                token["id"] or "-",
                format_date(token["created"]) or "-",
                token["name"],
                "expired" if expired else format_time(token["expiration"], "never"),
                "" if expired else first_of(token["scope"]),
            )
        )
    print_table(rows)


async def info(context: Context, api: Api) -> None:
    _show_token(context, await _find(context, api))


async def create(context: Context, api: Api) -> None:
    if context.values["quiet"] and context.json.is_wanted:
        raise CommandFailed("Please specify only --quiet or --json")
    body: UpdateAdminTokenRequestBody = {}
    add_expiry(context, body)
    if context.values["name"] is not None:
        body["name"] = context.values["name"]
    if context.values["scope"] is not None:
        body["scope"] = _names(context.values["scope"])
    token = await api.call(ops.CreateAdminToken(body))
    if context.values["quiet"]:
        print(token["secretToken"])
        return
    print("This is your secret bearer token, it will not be shown again by Garage:")
    print(f"\n  {token['secretToken']}\n")
    _show_token(context, token)


async def rename(context: Context, api: Api) -> None:
    await _update(context, api, await _find(context, api), {"name": context.values["new_name"]})


async def set_token(context: Context, api: Api) -> None:
    token = await _find(context, api)
    body: UpdateAdminTokenRequestBody = {}
    add_changed_expiry(context, body)
    if context.values["scope"] is not None:
        body["scope"] = changed_scope(token["scope"], context.values["scope"])
    await _update(context, api, token, body)


async def delete(context: Context, api: Api) -> None:
    token = await _find(context, api)
    context.require_yes(
        f"Add the --yes flag to delete API token `{printable(token['name'])}` ({token['id']})"
    )
    await api.call(ops.DeleteAdminToken({"id": _id(token)}))
    print("Admin API token has been deleted.")


async def delete_expired(context: Context, api: Api) -> None:
    tokens = await api.call(ops.ListAdminTokens())
    await delete_all_expired(
        context,
        api,
        sum(each["expired"] for each in tokens),
        ops.DeleteExpiredAdminTokens,
        ("token", "admin API tokens"),
    )


def changed_scope(scope: list[str], wanted: str) -> list[str]:
    """Return the new scope. `wanted` lists names that replace it, or are added (after "+") or
    removed (after "-")."""
    names = _names(wanted[1:] if wanted[:1] in ("+", "-") else wanted)
    if wanted.startswith("+"):
        return scope + [name for name in dict.fromkeys(names) if name not in scope]
    if wanted.startswith("-"):
        return [name for name in scope if name not in names]
    return names


def _names(text: str) -> list[str]:
    return [name.strip() for name in text.split(",")]


async def _find(context: Context, api: Api) -> GetAdminTokenInfoResponse:
    """Look up a token by id, name or prefix."""
    return await api.call(ops.GetAdminTokenInfo({"search": context.values["token"]}))


def _id(token: GetAdminTokenInfoResponse) -> str:
    """Only a token from the configuration has no id, and that one is never found or expired."""
    return token["id"] or ""


async def _update(
    context: Context, api: Api, token: GetAdminTokenInfoResponse, body: UpdateAdminTokenRequestBody
) -> None:
    _show_token(context, await api.call(ops.UpdateAdminToken({"id": _id(token), "body": body})))


def _show_token(context: Context, token: GetAdminTokenInfoResponse) -> None:
    context.json.show(token)
    print("==== ADMINISTRATION TOKEN INFORMATION ====")
    rows: list[Row] = [
        ("Token ID:", _id(token)),
        ("Token name:", token["name"]),
        ("Created:", format_time(token["created"])),
        ("Validity:", "EXPIRED" if token["expired"] else "valid"),
        ("Expiration:", format_time(token["expiration"], "never")),
        ("",),
    ]
    rows += [("" if index else "Scope:", name) for index, name in enumerate(token["scope"])]
    print_table(rows)
