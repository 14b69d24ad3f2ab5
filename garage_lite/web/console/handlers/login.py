"""Login and logout, and the choice of language.

GET    /login      the form, which posts {name, password} to the same path. Without a name, the
                   password is the node's own. A second form posts {name, ticket, code}. With
                   `remember`, the session is that of a remembered device.
POST   /logout
POST   /language
"""

from __future__ import annotations

import hmac
import math
from collections.abc import Mapping
from functools import partial
from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.model.accounts import NODE_ADMIN, Account, folded, typed_name
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.admin.request_log import ACCOUNT, NOTE
from garage_lite.web.console.auth.sessions import AGE_SECONDS_MAX, REMEMBERED_AGE_SECONDS_MAX
from garage_lite.web.console.handlers.credentials import (
    Attempt,
    is_password,
    require_accounts,
    second_factor_of,
    use_code,
    wrong_code_text,
)
from garage_lite.web.console.state.context import (
    SESSION_COOKIE,
    AccessLevel,
    RequestContext,
    Route,
)
from garage_lite.web.console.state.network import is_from_home
from garage_lite.web.console.state.page import (
    button,
    checkbox,
    document,
    field,
    notice,
    pause_notice,
    see_other,
)
from garage_lite.web.i18n import LANGUAGE_COOKIE, LANGUAGES

_TICKET_SECONDS: Final = 600
_YEAR_SECONDS: Final = 31_536_000


async def show_login(ctx: RequestContext) -> web.StreamResponse:
    await ctx.console.account.apply_reset()
    if not ctx.console.account.is_claimed and not has_accounts(ctx):
        return see_other("/setup")
    if ctx.session is not None:
        return see_other("/")
    if ctx.unverified is not None:
        return _form(ctx, above=notice(ctx.unverified.message, "bad"))
    if "no-cookie" in ctx.request.query:
        return _form(ctx, above=notice(ctx.t("welcome.no_cookie"), "bad"))
    return _form(ctx)


async def log_in(ctx: RequestContext) -> web.StreamResponse:
    fields = await ctx.form()
    name, account, unknown = typed_name(fields.get("name", "")[:1000]), None, ""
    remember = wants_remembering(fields)
    form = partial(_form, ctx, name, remember)
    if folded(name) not in ("", NODE_ADMIN):
        try:
            await require_accounts(ctx)
        except AdminError as error:
            return form(above=notice(error.message, "bad"), status=503)
        account = ctx.node.admin.catalog.account_named(name)
        if account is None:
            account, unknown = Account(name, 0), name
    attempt = Attempt(ctx, account, await is_from_home(ctx.console.files, ctx.request), unknown)
    if not attempt.is_allowed:
        return _refused(ctx, name, remember, attempt)
    if "ticket" in fields:
        if not _has_ticket(ctx, account, fields["ticket"]):
            ctx.request[NOTE] = "LoginExpired"
            return form(above=notice(ctx.t("welcome.too_late"), "bad"), status=403)
    elif not await is_password(ctx, account, fields.get("password", "")):
        return _refused(ctx, name, remember, attempt)
    if account is not None and not account.is_active:
        ctx.request[NOTE] = "AccountDisabled"
        return form(above=notice(ctx.t("welcome.disabled"), "bad"), status=403)
    if second_factor_of(ctx, account) is not None:
        if "code" not in fields:
            attempt.succeeded()
            ticket = fields.get("ticket") or _new_ticket(ctx, account)
            return _code_form(ctx, name, remember, ticket)
        if not await use_code(ctx, account, fields["code"]):
            ticket = fields.get("ticket") or _new_ticket(ctx, account)
            return _code_form(ctx, name, remember, ticket, wrong_code_text(ctx))
    attempt.succeeded()
    ctx.console.pending_logins.pop(_state_of(ctx, account)[0], None)
    response = see_other("/")
    await start_session(ctx, response, account, is_remembered=remember)
    return response


def wants_remembering(fields: Mapping[str, str]) -> bool:
    return fields.get("remember", "").lower() in ("yes", "on", "true", "1")


def remember_field(ctx: RequestContext, checked: bool) -> str:
    box = checkbox("remember", ctx.t("login.remember"), checked=checked)
    return f'<div>{box}<p class="hint">{escape(ctx.t("login.remember_hint"))}</p></div>'


def _state_of(ctx: RequestContext, account: Account | None) -> tuple[str, object]:
    """Return the account's name, and the credentials whose change ends a login that has begun."""
    factor = second_factor_of(ctx, account)
    secret = factor and factor["secret"]
    if account is None:
        return NODE_ADMIN, (ctx.console.account.password_hash, secret)
    return account.name, (account.settings.get("password"), secret)


def _new_ticket(ctx: RequestContext, account: Account | None) -> str:
    """Return a token which proves for a few minutes that the password was right."""
    console, (name, state) = ctx.console, _state_of(ctx, account)
    ticket = console.entropy.token(16).hex()
    console.pending_logins[name] = ticket, state, console.now_s + _TICKET_SECONDS
    return ticket


def _has_ticket(ctx: RequestContext, account: Account | None, given: str) -> bool:
    name, state = _state_of(ctx, account)
    ticket, proven, until_s = ctx.console.pending_logins.get(name, ("", None, -math.inf))
    is_same = hmac.compare_digest(given.encode(), ticket.encode())
    return is_same and proven == state and ctx.console.now_s < until_s


async def start_session(
    ctx: RequestContext,
    response: web.StreamResponse,
    account: Account | None = None,
    *,
    is_remembered: bool = False,
) -> None:
    """Log the browser in with a new token, ending any session that it had. Raises OSError."""
    # Nothing is awaited before the session exists, so that a new second factor can't miss it.
    address, agent = ctx.request.remote or "", ctx.request.headers.get("User-Agent", "")
    named = ("", 0) if account is None else (account.id, account.login_stamp)
    token = await ctx.console.account.log_in(
        address, agent, *named, is_remembered=is_remembered, replaces=ctx.session
    )
    ctx.session, ctx.account = ctx.console.account.session(token), account
    ctx.request[ACCOUNT] = ctx.user_name
    response.set_cookie(
        SESSION_COOKIE,
        token,
        max_age=REMEMBERED_AGE_SECONDS_MAX if is_remembered else AGE_SECONDS_MAX,
        path="/",
        httponly=True,
        samesite="Strict",
        secure=is_secure(ctx.request),
    )


def is_secure(request: web.BaseRequest) -> bool:
    """Return whether the browser uses TLS, either to this node or to a reverse proxy in front of
    it."""
    return request.secure or request.headers.get("Origin", "").startswith("https://")


async def log_out(ctx: RequestContext) -> web.StreamResponse:
    # This also ends a session whose account can't be verified now.
    if session := ctx.console.account.session(ctx.request.cookies.get(SESSION_COOKIE, "")):
        await ctx.console.account.log_out(session)
    response = see_other("/login")
    response.del_cookie(SESSION_COOKIE, path="/")
    return response


async def choose_language(ctx: RequestContext) -> web.StreamResponse:
    fields = await ctx.form()
    language, back = fields.get("language", ""), fields.get("back", "/")
    if language not in LANGUAGES:
        raise bad_request("this language is not supported")
    if not back.startswith("/") or back.startswith(("//", "/\\")):
        back = "/"
    response = see_other(back)
    response.set_cookie(LANGUAGE_COOKIE, language, max_age=_YEAR_SECONDS, samesite="Strict")
    return response


def _refused(ctx: RequestContext, name: str, remember: bool, attempt: Attempt) -> web.Response:
    if wait := attempt.wait_seconds():
        return _form(ctx, name, remember, above=pause_notice(ctx, wait), status=429)
    key = "welcome.wrong" if name or has_accounts(ctx) else "login.wrong"
    return _form(ctx, name, remember, wrong=ctx.t(key), status=403)


def has_accounts(ctx: RequestContext) -> bool:
    return ctx.console.node is not None and bool(ctx.node.admin.catalog.accounts())


def _code_form(
    ctx: RequestContext, name: str, remember: bool, ticket: str, wrong: str = ""
) -> web.Response:
    t, typing = ctx.t, 'required autofocus autocomplete="one-time-code" spellcheck="false"'
    body = (
        '<form class="card stack" method="post" action="/login">'
        f'<input type="hidden" name="name" value="{escape(name)}">'
        f'<input type="hidden" name="ticket" value="{escape(ticket)}">'
        + field("code", t("welcome.code"), typing, hint=t("welcome.code_hint"), wrong=wrong)
        + remember_field(ctx, remember)
        + f"{button(t('login.button'))}</form>"
    )
    return document(ctx, t("login.title"), body, status=403 if wrong else 200, scripts=["login.js"])


def _form(
    ctx: RequestContext,
    name: str = "",
    remember: bool = False,
    *,
    wrong: str = "",
    above: str = "",
    status: int = 200,
) -> web.Response:
    """The name is only asked for if there are named accounts. `above` is markup."""
    t, name_field, for_members = ctx.t, "", ""
    if name or has_accounts(ctx):
        typing = f'value="{escape(name)}" autocomplete="username" autocapitalize="none"'
        typing += "" if wrong else " autofocus"
        name_field = field("name", t("welcome.name"), typing, hint=t("welcome.login_hint"))
        for_members = f"<p>{escape(t('welcome.forgot'))}</p>"
    if not ctx.console.account.is_claimed:
        above += f'<p><a href="/setup">{escape(t("welcome.unclaimed"))}</a></p>'
    body = (
        f'{above}<form class="card stack" method="post" action="/login">{name_field}'
        + field(
            "password",
            t("login.password"),
            'type="password" required autofocus autocomplete="current-password"',
            wrong=wrong,
        )
        + remember_field(ctx, remember)
        + button(t("login.button"))
        + f"<details><summary>{escape(t('login.forgot'))}</summary>{for_members}"
        f"<p>{escape(t('login.reset'))}</p><pre>garage-lite reset-admin</pre>"
        + ("" if ctx.console.machine is None else f"<p>{escape(t('machine.reset_by_card'))}</p>")
        + "</details></form>"
    )
    scripts = ("countdown.js", "login.js")
    return document(ctx, t("login.title"), body, status=status, scripts=scripts)


ROUTES: Final = (
    Route("GET", "/login", show_login, AccessLevel.PUBLIC),
    Route("POST", "/login", log_in, AccessLevel.PUBLIC, form=True),
    Route("POST", "/logout", log_out, AccessLevel.PUBLIC, form=True),
    Route("POST", "/language", choose_language, AccessLevel.PUBLIC, form=True),
)
