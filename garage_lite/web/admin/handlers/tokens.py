"""Operations on admin tokens."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Final

from garage_lite.core.errors import NoSuchAdminToken
from garage_lite.core.model.admin_tokens import AdminToken
from garage_lite.core.store.admin_tokens import TokenChange
from garage_lite.core.tasks import yielding
from garage_lite.core.text.message import said
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.auth import TokenCheck
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import (
    format_date,
    format_optional_date,
    parse_expiration,
)
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.web.admin.api.keys import DeleteExpiredResponse
lazy from garage_lite.web.admin.api.tokens import (
    CreateAdminTokenResponse,
    DeleteAdminTokenParameters,
    GetAdminTokenInfoParameters,
    GetAdminTokenInfoResponse,
    GetCurrentAdminTokenInfoParameters,
    UpdateAdminTokenParameters,
    UpdateAdminTokenRequestBody,
)

NAME_CHARS_MAX: Final = 256
SCOPE_NAMES_MAX: Final = 256
SCOPE_CHARS_MAX: Final = 128
"""Maximum length of one name in a scope. Unknown names are kept, because a newer node may know
them."""


@reads(ops.ListAdminTokens)
async def list_tokens(context: AdminContext, request: None) -> list[GetAdminTokenInfoResponse]:
    configured = [_configured_json(*each) for each in context.access.configured.items()]
    tokens = yielding(context.catalog.admin_tokens())
    return configured + [_token_json(context, each) async for each in tokens]


@reads(ops.GetAdminTokenInfo)
async def get_token(
    context: AdminContext, request: GetAdminTokenInfoParameters
) -> GetAdminTokenInfoResponse:
    token_id, search = request.get("id"), request.get("search")
    if (token_id is None) == (search is None):
        raise bad_request("Either id or search must be provided (but not both)")
    if token_id is not None:
        return _token_json(context, _existing(context, token_id))
    return _token_json(context, context.access.tokens.find(search or ""))


@reads(ops.GetCurrentAdminTokenInfo, token=TokenCheck.ANY, bearer_member="admin_token")
async def get_current_token(
    context: AdminContext, request: GetCurrentAdminTokenInfoParameters
) -> GetAdminTokenInfoResponse:
    """Describe the token that the request was made with."""
    text = request["admin_token"]
    name = context.access.configured_name(text)
    if name is not None:
        return _configured_json(name, context.access.configured[name])
    token = await context.access.tokens.verify(text)
    if token is None:
        raise NoSuchAdminToken("Admin token not found")
    return _token_json(context, token)


@changes(ops.CreateAdminToken, password=True)
async def create_token(
    context: AdminContext, request: UpdateAdminTokenRequestBody
) -> CreateAdminTokenResponse:
    change = _change(request)
    if change.name is None:
        now = datetime.fromtimestamp(context.clock.now_ms() / 1000, UTC)
        change = change._replace(name=f"token_{now:%Y%m%d_%H%M}")
    token, text = await context.access.tokens.create(change)
    return {"secretToken": text, **_token_json(context, token)}


@changes(ops.UpdateAdminToken, body=Body.MEMBER, password=True, audit_id="tokenId")
async def update_token(
    context: AdminContext, request: UpdateAdminTokenParameters
) -> GetAdminTokenInfoResponse:
    token_id = _existing(context, request["id"]).id
    change = _change(request.get("body", {}))
    await context.access.tokens.update(token_id, change)
    return _token_json(context, _existing(context, token_id))


@changes(ops.DeleteAdminToken, body=Body.NONE, password=False, audit_id="tokenId")
async def delete_token(context: AdminContext, request: DeleteAdminTokenParameters) -> None:
    token_id = _existing(context, request["id"]).id
    await context.access.tokens.delete(token_id)


@changes(ops.DeleteExpiredAdminTokens, body=Body.NONE, password=False)
async def delete_expired_tokens(context: AdminContext, request: None) -> DeleteExpiredResponse:
    deleted = await context.access.tokens.delete_expired()
    return [{"id": token.id, "name": token.name.value} for token in deleted]


def _existing(context: AdminContext, token_id: str) -> AdminToken:
    token = context.catalog.admin_token(token_id)
    if token is None:
        raise NoSuchAdminToken(said(t"Admin token not found: {token_id[:100]}"))
    return token


def _token_json(context: AdminContext, token: AdminToken) -> GetAdminTokenInfoResponse:
    return {
        "id": token.id,
        "created": format_date(token.created_ms),
        "name": token.name.value,
        "expiration": format_optional_date(token.expiration_ms.value),
        "expired": token.expired(context.clock.now_ms()),
        "scope": token.scope.value,
    }


def _configured_json(name: str, scope: str) -> GetAdminTokenInfoResponse:
    return {
        "id": None,
        "created": None,
        "name": f"{name} (from daemon configuration)",
        "expiration": None,
        "expired": False,
        "scope": [scope],
    }


def _change(request: UpdateAdminTokenRequestBody) -> TokenChange:
    expires, expiration_ms = parse_expiration(request)
    name = request.get("name")
    if name is not None and len(name) > NAME_CHARS_MAX:
        raise bad_request(said(t"`name` must have at most {NAME_CHARS_MAX} characters"))
    scope = request.get("scope")
    if scope is not None and (
        len(scope) > SCOPE_NAMES_MAX or any(len(each) > SCOPE_CHARS_MAX for each in scope)
    ):
        raise bad_request(f"`scope` must be a list of at most {SCOPE_NAMES_MAX} operation names")
    return TokenChange(name=name, expires=expires, expiration_ms=expiration_ms, scope=scope)
