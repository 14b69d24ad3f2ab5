"""The page on which a new member sets a password: /welcome?code=CODE.

Opening the link does not use it up, because chat programs fetch links for their previews.
"""

from __future__ import annotations

from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.errors import NoSuchAccount
from garage_lite.core.model.accounts import Account
from garage_lite.core.text.passwords import LENGTH_MIN, password_problem
from garage_lite.web.admin.handlers.accounts import WELCOME_PATH
from garage_lite.web.admin.request_log import NOTE, WRONG_CODE
from garage_lite.web.console.handlers.credentials import (
    hash_password,
    require_accounts,
    typed_password,
)
from garage_lite.web.console.handlers.login import remember_field, start_session, wants_remembering
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route
from garage_lite.web.console.state.page import (
    button,
    document,
    field,
    notice,
    pause_notice,
    see_other,
)


async def show(ctx: RequestContext) -> web.StreamResponse:
    found = await _invited(ctx)
    return _form(ctx, found) if isinstance(found, Account) else found


async def set_password(ctx: RequestContext) -> web.StreamResponse:
    fields, account = await ctx.form(), await _invited(ctx)
    if not isinstance(account, Account):
        return account
    password, remember = typed_password(fields.get("password", "")), wants_remembering(fields)
    names = [*ctx.console.origin_check.names, account.name.lower()]
    if (problem := password_problem(password, names)) is not None:
        return _form(ctx, account, remember, password=ctx.t(f"password.{problem}"))
    if typed_password(fields.get("again", password)) != password:
        return _form(ctx, account, remember, again=ctx.t("welcome.differs"))
    hashed = await hash_password(ctx, password)
    try:
        account = await ctx.node.admin.accounts.set_own(account, invitation=None, password=hashed)
    except NoSuchAccount:
        return _refusal(ctx, notice(ctx.t("welcome.invalid"), "bad"), 404)
    response = see_other("/")
    await start_session(ctx, response, account, is_remembered=remember)
    return response


async def _invited(ctx: RequestContext) -> Account | web.Response:
    """Return the account that the link is for, or the page that says why it does not work."""
    console, address = ctx.console, ctx.request.remote
    await require_accounts(ctx)
    if wait := console.rate_limiter.wait_seconds(address, console.now_s):
        return _refusal(ctx, pause_notice(ctx, wait), 429)
    account = ctx.node.admin.accounts.invited(ctx.request.query.get("code", ""))
    if account is None:
        ctx.request[NOTE] = WRONG_CODE
        console.rate_limiter.failed(address, console.now_s)
        return _refusal(ctx, notice(ctx.t("welcome.invalid"), "bad"), 404)
    invitation = account.settings.get("invitation")
    if invitation is None or console.clock.now_ms() >= invitation[1]:
        return _refusal(ctx, notice(ctx.t("welcome.expired"), "bad"), 410)
    return account


def _refusal(ctx: RequestContext, markup: str, status: int) -> web.Response:
    link = f'<p><a class="button" href="/login">{escape(ctx.t("login.button"))}</a></p>'
    return document(ctx, ctx.t("welcome.refused"), markup + link, status=status)


def _form(
    ctx: RequestContext,
    account: Account,
    remember: bool = False,
    password: str = "",
    again: str = "",
) -> web.Response:
    """`password` and `again` are the errors of those fields."""
    t, here = ctx.t, str(ctx.request.rel_url)
    name = f'value="{escape(account.name)}" readonly autocomplete="username"'
    secret = f'type="password" required minlength="{LENGTH_MIN}" autocomplete="new-password"'
    rule = t("settings.password_rule")
    body = (
        f'<form class="card stack" method="post" action="{escape(here)}">'
        + field("name", t("welcome.name"), name, hint=t("welcome.name_hint"))
        + field("password", t("settings.password_new"), secret, hint=rule, wrong=password)
        + field("again", t("welcome.again"), secret, wrong=again)
        + remember_field(ctx, remember)
        + f'<p class="hint">{escape(t("welcome.trust"))}</p>{button(t("welcome.button"))}</form>'
    )
    title, status = t("welcome.title", name=account.name), 400 if password or again else 200
    return document(ctx, title, body, status=status, back=here)


ROUTES: Final = (
    Route("GET", WELCOME_PATH, show, AccessLevel.PUBLIC),
    Route("POST", WELCOME_PATH, set_password, AccessLevel.PUBLIC, form=True),
)
