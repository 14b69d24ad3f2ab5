"""Operations on admin tokens."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any, Final

from garage_lite.core.errors import NoSuchAdminToken
from garage_lite.core.model.admin_tokens import AdminToken
from garage_lite.core.store.admin_tokens import TokenChange
from garage_lite.core.tasks import yielding
from garage_lite.web.admin.protocol.auth import TokenCheck
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import AdminFields, format_date, format_optional_date
from garage_lite.web.admin.protocol.operation import Body, untyped_changes, untyped_reads

NAME_CHARS_MAX: Final = 256
SCOPE_NAMES_MAX: Final = 256
SCOPE_CHARS_MAX: Final = 128
"""Maximum length of one name in a scope. Unknown names are kept, because a newer node may know
them."""


@untyped_reads("ListAdminTokens")
async def list_tokens(context: AdminContext, fields: AdminFields) -> Any:
    configured = [_configured_json(*each) for each in context.access.configured.items()]
    tokens = yielding(context.catalog.admin_tokens())
    return configured + [_token_json(context, each) async for each in tokens]


@untyped_reads("GetAdminTokenInfo", "id", "search")
async def get_token(context: AdminContext, fields: AdminFields) -> Any:
    token_id, search = fields.optional_text("id"), fields.optional_text("search")
    fields.end()
    if (token_id is None) == (search is None):
        raise bad_request("Either id or search must be provided (but not both)")
    if token_id is not None:
        return _token_json(context, _existing(context, token_id))
    return _token_json(context, context.access.tokens.find(search or ""))


@untyped_reads("GetCurrentAdminTokenInfo", token=TokenCheck.ANY, bearer_member="admin_token")
async def get_current_token(context: AdminContext, fields: AdminFields) -> Any:
    """Describe the token that the request was made with."""
    text = fields.text("admin_token")
    fields.end()
    name = context.access.configured_name(text)
    if name is not None:
        return _configured_json(name, context.access.configured[name])
    token = await context.access.tokens.verify(text)
    if token is None:
        raise NoSuchAdminToken("Admin token not found")
    return _token_json(context, token)


@untyped_changes("CreateAdminToken", password=True)
async def create_token(context: AdminContext, fields: AdminFields) -> Any:
    change = _change(fields)
    fields.end()
    if change.name is None:
        now = datetime.fromtimestamp(context.clock.now_ms() / 1000, UTC)
        change = change._replace(name=f"token_{now:%Y%m%d_%H%M}")
    token, text = await context.access.tokens.create(change)
    return {"secretToken": text, **_token_json(context, token)}


@untyped_changes("UpdateAdminToken", "id", password=True, audit_id="tokenId")
async def update_token(context: AdminContext, fields: AdminFields) -> Any:
    token_id = _existing(context, fields.text("id")).id
    change = fields.inner("body", _change) or TokenChange()
    fields.end()
    await context.access.tokens.update(token_id, change)
    return _token_json(context, _existing(context, token_id))


@untyped_changes("DeleteAdminToken", "id", body=Body.NONE, password=False, audit_id="tokenId")
async def delete_token(context: AdminContext, fields: AdminFields) -> Any:
    token_id = _existing(context, fields.text("id")).id
    fields.end()
    await context.access.tokens.delete(token_id)


@untyped_changes("DeleteExpiredAdminTokens", body=Body.NONE, password=False)
async def delete_expired_tokens(context: AdminContext, fields: AdminFields) -> Any:
    deleted = await context.access.tokens.delete_expired()
    return [{"id": token.id, "name": token.name.value} for token in deleted]


def _existing(context: AdminContext, token_id: str) -> AdminToken:
    token = context.catalog.admin_token(token_id)
    if token is None:
        raise NoSuchAdminToken(f"Admin token not found: {token_id[:100]}")
    return token


def _token_json(context: AdminContext, token: AdminToken) -> dict[str, Any]:
    return {
        "id": token.id,
        "created": format_date(token.created_ms),
        "name": token.name.value,
        "expiration": format_optional_date(token.expiration_ms.value),
        "expired": token.expired(context.clock.now_ms()),
        "scope": token.scope.value,
    }


def _configured_json(name: str, scope: str) -> dict[str, Any]:
    return {
        "id": None,
        "created": None,
        "name": f"{name} (from daemon configuration)",
        "expiration": None,
        "expired": False,
        "scope": [scope],
    }


def _change(fields: AdminFields) -> TokenChange:
    expires, expiration_ms = fields.expiration()
    name = fields.optional_text("name")
    if name is not None and len(name) > NAME_CHARS_MAX:
        raise bad_request(f"`name` must have at most {NAME_CHARS_MAX} characters")
    scope = fields.texts("scope") if fields.has("scope") else None
    if scope is not None and (
        len(scope) > SCOPE_NAMES_MAX or any(len(each) > SCOPE_CHARS_MAX for each in scope)
    ):
        raise bad_request(f"`scope` must be a list of at most {SCOPE_NAMES_MAX} operation names")
    return TokenChange(name=name, expires=expires, expiration_ms=expiration_ms, scope=scope)
