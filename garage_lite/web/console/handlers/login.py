"""Password login and logout, the session list, and the choice of language.

GET    /login               the login form, which posts to the same path
POST   /logout
POST   /language
GET    /api/session         the current session: {"id", "language", "version", "hostname"}
GET    /api/sessions        all logged-in browsers
DELETE /api/sessions/<id>   end one session; "all" ends all except the current one
POST   /api/password        {"old", "new"}: end all sessions and start a new one for the caller
GET    /api/password-operations   the Admin API operations that need the password again
"""

from __future__ import annotations

from html import escape
from typing import Final

from aiohttp import web

from garage_lite import __version__
from garage_lite.core.text.coded import coded
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.auth.passwords import password_problem
from garage_lite.web.console.auth.sessions import AGE_SECONDS_MAX
from garage_lite.web.console.state.context import (
    SESSION_COOKIE,
    AccessLevel,
    RequestContext,
    Route,
    as_json,
)
from garage_lite.web.console.state.page import button, document, field, pause_notice, see_other
from garage_lite.web.i18n import LANGUAGE_COOKIE, LANGUAGES

_YEAR_SECONDS: Final = 31_536_000


async def show_login(ctx: RequestContext) -> web.StreamResponse:
    await ctx.console.account.apply_reset()
    if not ctx.console.account.is_claimed:
        return see_other("/setup")
    if ctx.session is not None:
        return see_other("/")
    return _form(ctx)


async def log_in(ctx: RequestContext) -> web.StreamResponse:
    console, address = ctx.console, ctx.request.remote
    fields = await ctx.form()
    wait = console.rate_limiter.wait_seconds(address, console.now_s)
    if wait:
        return _form(ctx, wait=wait)
    # Count the attempt before hashing, so that concurrent attempts cannot bypass the limit.
    console.rate_limiter.failed(address, console.now_s)
    if not await console.account.is_password(fields.get("password", "")):
        wait = console.rate_limiter.wait_seconds(address, console.now_s)
        return _form(ctx, wrong=True, wait=wait)
    console.rate_limiter.succeeded(address)
    response = see_other("/")
    await start_session(ctx, response)
    return response


async def start_session(ctx: RequestContext, response: web.StreamResponse) -> None:
    """Log the browser in with a new token, ending any session that it had. Raises OSError."""
    if ctx.session is not None:
        await ctx.console.account.end_session(ctx.session.id)
    agent = ctx.request.headers.get("User-Agent", "")
    token = await ctx.console.account.log_in(ctx.request.remote or "", agent)
    ctx.session = ctx.console.account.session(token)
    response.set_cookie(
        SESSION_COOKIE,
        token,
        max_age=AGE_SECONDS_MAX,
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
    if ctx.session is not None:
        await ctx.console.account.end_session(ctx.session.id)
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


def _form(ctx: RequestContext, *, wrong: bool = False, wait: int = 0) -> web.Response:
    t = ctx.t
    body = (
        f"{pause_notice(ctx, wait) if wait else ''}"
        '<form class="card stack" method="post" action="/login">'
        + field(
            "password",
            t("login.password"),
            'type="password" required autofocus autocomplete="current-password"',
            wrong=t("login.wrong") if wrong and not wait else "",
        )
        + button(t("login.button"))
        + f"<details><summary>{escape(t('login.forgot'))}</summary>"
        f"<p>{escape(t('login.reset'))}</p><pre>garage-lite reset-admin</pre>"
        + ("" if ctx.console.machine is None else f"<p>{escape(t('machine.reset_by_card'))}</p>")
        + "</details></form>"
    )
    status = 429 if wait else 403 if wrong else 200
    scripts = ("countdown.js", "login.js")
    return document(ctx, t("login.title"), body, status=status, scripts=scripts)


async def show_session(ctx: RequestContext) -> web.StreamResponse:
    assert ctx.session is not None
    node = ctx.console.node
    return as_json(
        {
            "id": ctx.session.id,
            "language": ctx.language,
            "version": __version__,
            "hostname": None if node is None else node.admin.facts.hostname,
        }
    )


async def list_sessions(ctx: RequestContext) -> web.StreamResponse:
    assert ctx.session is not None
    return as_json(
        [
            {
                "id": session.id,
                "since": session.since_s,
                "seen": session.seen_s,
                "address": session.address,
                "browser": session.agent,
                "current": session.id == ctx.session.id,
            }
            for session in ctx.console.account.sessions()
        ]
    )


async def end_session(ctx: RequestContext) -> web.StreamResponse:
    assert ctx.session is not None
    account = ctx.console.account
    if ctx.path_params["id"] == "all":
        for session in account.sessions():
            if session.id != ctx.session.id:
                await account.end_session(session.id)
    elif not await account.end_session(ctx.path_params["id"]):
        raise AdminError("NoSuchKey", coded("login.no_session", "There is no such session."))
    return as_json({})


async def require_password(ctx: RequestContext, password: str) -> None:
    """Check the password, for actions that need more than a session. Raises AdminError."""
    console, address = ctx.console, ctx.request.remote
    if console.rate_limiter.wait_seconds(address, console.now_s):
        raise AdminError("TooManyRequests", ctx.t("login.wait", n=10))
    console.rate_limiter.failed(address, console.now_s)
    if not await console.account.is_password(password):
        raise AdminError("AccessDenied", ctx.t("login.wrong"))
    console.rate_limiter.succeeded(address)


async def list_password_operations(ctx: RequestContext) -> web.StreamResponse:
    return as_json([name for name, each in ctx.node.admin.operations.items() if each.password])


async def change_password(ctx: RequestContext) -> web.StreamResponse:
    console, fields = ctx.console, await ctx.json()
    old, new = str(fields.get("old", "")), str(fields.get("new", ""))
    await require_password(ctx, old)
    found = password_problem(new, console.origin_check.names)
    if found is not None:
        raise bad_request(ctx.t(f"password.{found}"))
    await console.account.set_password(new)
    response = as_json({})
    ctx.session = None
    await start_session(ctx, response)
    return response


ROUTES: Final = (
    Route("GET", "/login", show_login, AccessLevel.PUBLIC),
    Route("POST", "/login", log_in, AccessLevel.PUBLIC, form=True),
    Route("POST", "/logout", log_out, AccessLevel.PUBLIC, form=True),
    Route("POST", "/language", choose_language, AccessLevel.PUBLIC, form=True),
    Route("GET", "/api/session", show_session),
    Route("GET", "/api/sessions", list_sessions),
    Route("DELETE", "/api/sessions/{id}", end_session),
    Route("POST", "/api/password", change_password),
    Route("GET", "/api/password-operations", list_password_operations),
)
