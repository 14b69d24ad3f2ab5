"""Password login and logout, the session list, and the choice of language.

GET    /login               the login form, which posts to the same path
POST   /logout
POST   /language
GET    /api/session         the current session: {"id", "language", "version", "hostname"}
GET    /api/sessions        all logged-in browsers
DELETE /api/sessions/<id>   end one session; "all" ends all except the current one
POST   /api/password        {"old", "new"}: end all sessions and start a new one for the caller
"""

from __future__ import annotations

from html import escape
from typing import Final

from aiohttp import web

from garage_lite import __version__
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.auth.passwords import complaint
from garage_lite.web.console.auth.sessions import AGE_SECONDS_MAX
from garage_lite.web.console.state.context import (
    LANGUAGE_COOKIE,
    SESSION_COOKIE,
    Route,
    Visit,
    Who,
    as_json,
)
from garage_lite.web.console.state.page import button, document, field, pause_notice, see_other
from garage_lite.web.i18n import LANGUAGES

_YEAR_SECONDS: Final = 31_536_000


async def show_login(visit: Visit) -> web.StreamResponse:
    await visit.console.account.obey_reset()
    if not visit.console.account.is_claimed:
        return see_other("/setup")
    if visit.session is not None:
        return see_other("/")
    return _form(visit)


async def log_in(visit: Visit) -> web.StreamResponse:
    console, address = visit.console, visit.request.remote
    fields = await visit.form()
    wait = console.attempts.wait_seconds(address, console.now_s)
    if wait:
        return _form(visit, wait=wait)
    # Count the attempt before hashing, so that concurrent attempts cannot bypass the limit.
    console.attempts.failed(address, console.now_s)
    if not await console.account.is_password(fields.get("password", "")):
        wait = console.attempts.wait_seconds(address, console.now_s)
        return _form(visit, wrong=True, wait=wait)
    console.attempts.succeeded(address)
    response = see_other("/")
    await give_session(visit, response)
    return response


async def give_session(visit: Visit, response: web.StreamResponse) -> None:
    """Log the browser in with a new token, ending any session that it had. Raises OSError."""
    if visit.session is not None:
        await visit.console.account.end(visit.session.id)
    agent = visit.request.headers.get("User-Agent", "")
    token = await visit.console.account.log_in(visit.request.remote or "", agent)
    response.set_cookie(
        SESSION_COOKIE,
        token,
        max_age=AGE_SECONDS_MAX,
        path="/",
        httponly=True,
        samesite="Strict",
        secure=is_secure(visit.request),
    )


def is_secure(request: web.BaseRequest) -> bool:
    """Return whether the browser uses TLS, either to this node or to a reverse proxy in front of
    it."""
    return request.secure or request.headers.get("Origin", "").startswith("https://")


async def log_out(visit: Visit) -> web.StreamResponse:
    if visit.session is not None:
        await visit.console.account.end(visit.session.id)
    response = see_other("/login")
    response.del_cookie(SESSION_COOKIE, path="/")
    return response


async def choose_language(visit: Visit) -> web.StreamResponse:
    fields = await visit.form()
    language, back = fields.get("language", ""), fields.get("back", "/")
    if language not in LANGUAGES:
        raise bad_request("there is no such language")
    if not back.startswith("/") or back.startswith(("//", "/\\")):
        back = "/"
    response = see_other(back)
    response.set_cookie(LANGUAGE_COOKIE, language, max_age=_YEAR_SECONDS, samesite="Strict")
    return response


def _form(visit: Visit, *, wrong: bool = False, wait: int = 0) -> web.Response:
    t = visit.t
    body = (
        f"{pause_notice(visit, wait) if wait else ''}"
        '<form class="card stack" method="post" action="/login">'
        + field(
            "password",
            t("login.password"),
            'type="password" required autofocus autocomplete="current-password"',
            wrong=t("login.wrong") if wrong and not wait else "",
        )
        + button(t("login.button"))
        + f"<details><summary>{escape(t('login.forgot'))}</summary>"
        f"<p>{escape(t('login.reset'))}</p><pre>garage-lite reset-admin</pre></details></form>"
    )
    status = 429 if wait else 403 if wrong else 200
    scripts = ("countdown.js", "login.js")
    return document(visit, t("login.title"), body, status=status, scripts=scripts)


async def show_session(visit: Visit) -> web.StreamResponse:
    assert visit.session is not None
    node = visit.console.node
    return as_json(
        {
            "id": visit.session.id,
            "language": visit.language,
            "version": __version__,
            "hostname": None if node is None else node.admin.facts.hostname,
        }
    )


async def list_sessions(visit: Visit) -> web.StreamResponse:
    assert visit.session is not None
    return as_json(
        [
            {
                "id": session.id,
                "since": session.since_s,
                "seen": session.seen_s,
                "address": session.address,
                "browser": session.agent,
                "current": session.id == visit.session.id,
            }
            for session in visit.console.account.sessions()
        ]
    )


async def end_session(visit: Visit) -> web.StreamResponse:
    assert visit.session is not None
    account = visit.console.account
    if visit.parts["id"] == "all":
        for session in account.sessions():
            if session.id != visit.session.id:
                await account.end(session.id)
    elif not await account.end(visit.parts["id"]):
        raise AdminError("NoSuchKey", "There is no such session.")
    return as_json({})


async def require_password(visit: Visit, password: str) -> None:
    """Check the password, for actions that need more than a session. Raises AdminError."""
    console, address = visit.console, visit.request.remote
    if console.attempts.wait_seconds(address, console.now_s):
        raise AdminError("TooManyRequests", visit.t("login.wait", n=10))
    console.attempts.failed(address, console.now_s)
    if not await console.account.is_password(password):
        raise AdminError("AccessDenied", visit.t("login.wrong"))
    console.attempts.succeeded(address)


async def change_password(visit: Visit) -> web.StreamResponse:
    console, fields = visit.console, await visit.json()
    old, new = str(fields.get("old", "")), str(fields.get("new", ""))
    await require_password(visit, old)
    found = complaint(new, console.guard.names)
    if found is not None:
        raise bad_request(visit.t(f"password.{found}"))
    await console.account.set_password(new)
    response = as_json({})
    visit.session = None
    await give_session(visit, response)
    return response


ROUTES: Final = (
    Route("GET", "/login", show_login, Who.ANYBODY),
    Route("POST", "/login", log_in, Who.ANYBODY, form=True),
    Route("POST", "/logout", log_out, Who.ANYBODY, form=True),
    Route("POST", "/language", choose_language, Who.ANYBODY, form=True),
    Route("GET", "/api/session", show_session),
    Route("GET", "/api/sessions", list_sessions),
    Route("DELETE", "/api/sessions/{id}", end_session),
    Route("POST", "/api/password", change_password),
)
