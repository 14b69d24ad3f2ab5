"""First step: claim the node by entering its setup code and choosing a password.

The page works without scripts. The code may be given in the URL fragment, which browsers do not
send to the server; a script then copies it into the form.
"""

from __future__ import annotations

from html import escape
from typing import Final

from aiohttp import web

from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.console.auth.local_network import is_near
from garage_lite.web.console.auth.passwords import LENGTH_MAX, LENGTH_MIN, complaint
from garage_lite.web.console.handlers.login import give_session
from garage_lite.web.console.state.context import Route, Visit, Who
from garage_lite.web.console.state.page import button, document, field, pause_notice, see_other
from garage_lite.web.console.state.wizard_state import Event, State
from garage_lite.web.console.wizard.steps import steps


async def show(visit: Visit) -> web.StreamResponse:
    await visit.console.account.obey_reset()
    if visit.console.account.is_claimed:
        return see_other("/" if visit.session is not None else "/login")
    return _form(visit)


async def claim(visit: Visit) -> web.StreamResponse:
    console, request = visit.console, visit.request
    if not is_near(request.remote, request.headers):
        raise AdminError("AccessDenied", visit.t("claim.far"))
    if console.account.is_claimed:
        return _taken(visit)
    fields = await visit.form()
    wait = console.attempts.wait_seconds(request.remote, console.now_s)
    if wait:
        return _form(visit, wait=wait)
    if not console.account.opens(fields.get("code", "")):
        console.attempts.failed(request.remote, console.now_s)
        wait = console.attempts.wait_seconds(request.remote, console.now_s)
        left = console.attempts.left(request.remote, console.now_s)
        return _form(visit, wrong_code=visit.t("claim.wrong", n=left), wait=wait)
    password = fields.get("password", "")
    found = complaint(password, console.guard.names)
    if found is not None:
        told = visit.t(f"password.{found}")
        return _form(visit, code=fields["code"], wrong_password=told)
    if not await console.account.claim(password):
        return _taken(visit)
    console.attempts.succeeded(request.remote)
    if console.progress is not None:
        await console.progress.take(Event.CLAIMED)
    response = see_other("/")
    await give_session(visit, response)
    return response


def _taken(visit: Visit) -> web.Response:
    """Return the page that warns the user that someone else claimed the node first."""
    t = visit.t
    body = (
        f"<p>{escape(t('claim.taken_why'))}</p><pre>garage-lite reset-admin</pre>"
        f'<p><a href="/login">{escape(t("login.title"))}</a></p>'
    )
    return document(visit, t("claim.taken"), body, status=409)


def _form(
    visit: Visit,
    *,
    code: str = "",
    wrong_code: str = "",
    wrong_password: str = "",
    wait: int = 0,
) -> web.Response:
    t, progress = visit.t, visit.console.progress
    is_new = progress is not None and progress.state in (State.UNCLAIMED, State.CLAIMED)
    kind = "claim" if is_new else "reclaim"
    ways = "".join(f"<li>{escape(t(f'claim.way_{n}'))}</li>" for n in ("screen", "shell", "card"))
    body = (
        f"<p>{escape(t(f'{kind}.intro'))}</p>{pause_notice(visit, wait) if wait else ''}"
        '<form class="card stack wide" method="post" action="/setup/claim"><div class="stack">'
        + field(
            "code",
            t("claim.code"),
            'type="text" required autocomplete="off" autocapitalize="characters" spellcheck="false"'
            f' placeholder="7KQ2-9MXV" maxlength="20" value="{escape(code)}"',
            wrong="" if wait else wrong_code,
        )
        + f"<details><summary>{escape(t('claim.no_code'))}</summary><ul>{ways}</ul></details></div>"
        + field(
            "password",
            t("claim.password"),
            'type="password" required autocomplete="new-password"'
            f' minlength="{LENGTH_MIN}" maxlength="{LENGTH_MAX}"',
            hint=t("claim.password_hint"),
            wrong=wrong_password,
        )
        + f"{button(t('claim.button'))}</form>"
    )
    status = 429 if wait else 403 if wrong_code else 400 if wrong_password else 200
    scripts = ("countdown.js", "claim.js")
    above = steps(visit, 1) if is_new else ""
    title = t(f"{kind}.title")
    return document(visit, title, body, status=status, scripts=scripts, above=above, back="/setup")


ROUTES: Final = (
    Route("GET", "/setup", show, Who.ANYBODY),
    Route("POST", "/setup/claim", claim, Who.ANYBODY, form=True),
)
