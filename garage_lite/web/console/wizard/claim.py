"""First step: claim the node by entering its setup code and choosing a password.

The page works without scripts. The code may be given in the URL fragment, which browsers do not
send to the server; a script then copies it into the form.

This step also asks about automatic updates, because a new, a joining and a restored node have it in
common. No answer is preselected, and none means off.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.text.passwords import LENGTH_MAX, LENGTH_MIN, password_problem
from garage_lite.updates import key
from garage_lite.updates.settings import MODES, UTC_OFFSETS, UpdateSettings, save_settings
from garage_lite.web.admin.protocol.errors import available
from garage_lite.web.admin.request_log import NOTE, WRONG_CODE
from garage_lite.web.console.handlers.credentials import require_home
from garage_lite.web.console.handlers.login import start_session
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route
from garage_lite.web.console.state.page import button, document, field, pause_notice, see_other
from garage_lite.web.console.state.wizard_state import WizardEvent, WizardState
from garage_lite.web.console.wizard.steps import step_indicator

_OFFSET: Final = '<input type="hidden" name="utc_offset">'
"""A flashed box restarts for system updates at night, so it needs this whatever the answer."""


async def show(ctx: RequestContext) -> web.StreamResponse:
    await ctx.console.account.apply_reset()
    if ctx.console.account.is_claimed:
        return see_other("/" if ctx.session is not None else "/login")
    return _form(ctx)


async def claim(ctx: RequestContext) -> web.StreamResponse:
    console, request = ctx.console, ctx.request
    await require_home(ctx)
    if console.account.is_claimed:
        return _already_claimed(ctx)
    fields = await ctx.form()
    updates = fields.get("updates", "")
    wait = console.rate_limiter.wait_seconds(request.remote, console.now_s)
    if wait:
        return _form(ctx, wait=wait, updates=updates)
    if not console.account.is_setup_code(fields.get("code", "")):
        request[NOTE] = WRONG_CODE
        console.rate_limiter.failed(request.remote, console.now_s)
        wait = console.rate_limiter.wait_seconds(request.remote, console.now_s)
        left = console.rate_limiter.remaining(request.remote, console.now_s)
        return _form(ctx, wrong_code=ctx.t("claim.wrong", n=left), wait=wait, updates=updates)
    password = fields.get("password", "")
    found = password_problem(password, console.origin_check.names)
    if found is not None:
        message = ctx.t(f"password.{found}")
        return _form(ctx, code=fields["code"], wrong_password=message, updates=updates)
    if not await console.account.claim(password):
        return _already_claimed(ctx)
    console.rate_limiter.succeeded(request.remote)
    if console.progress is not None:
        await console.progress.advance(WizardEvent.CLAIMED)
    if _is_new(ctx):
        await save_update_answer(ctx, fields)
    if console.mdns is not None:
        console.mdns.refresh_soon()
    response = see_other("/")
    await start_session(ctx, response)
    return response


def _is_new(ctx: RequestContext) -> bool:
    progress = ctx.console.progress
    return progress is not None and progress.state in (WizardState.UNCLAIMED, WizardState.CLAIMED)


def _already_claimed(ctx: RequestContext) -> web.Response:
    """Return the page that warns the user that someone else claimed the node first."""
    t = ctx.t
    body = (
        f"<p>{escape(t('claim.taken_why'))}</p><pre>garage-lite reset-admin</pre>"
        f'<p><a href="/login">{escape(t("login.title"))}</a></p>'
    )
    return document(ctx, t("claim.taken"), body, status=409)


def _form(
    ctx: RequestContext,
    *,
    code: str = "",
    wrong_code: str = "",
    wrong_password: str = "",
    wait: int = 0,
    updates: str = "",
) -> web.Response:
    t, is_new = ctx.t, _is_new(ctx)
    kind = "claim" if is_new else "reclaim"
    ways = "".join(f"<li>{escape(t(f'claim.way_{n}'))}</li>" for n in ("screen", "shell", "card"))
    body = (
        f"<p>{escape(t(f'{kind}.intro'))}</p>{pause_notice(ctx, wait) if wait else ''}"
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
        + (update_question(ctx, updates) if is_new else "")
        + f"{button(t('claim.button'))}</form>"
    )
    status = 429 if wait else 403 if wrong_code else 400 if wrong_password else 200
    scripts = ("countdown.js", "claim.js")
    above = step_indicator(ctx, 1) if is_new else ""
    title = t(f"{kind}.title")
    return document(ctx, title, body, status=status, scripts=scripts, above=above, back="/setup")


ROUTES: Final = (
    Route("GET", "/setup", show, AccessLevel.PUBLIC),
    Route("POST", "/setup/claim", claim, AccessLevel.PUBLIC, form=True),
)


def _finds_releases(ctx: RequestContext) -> bool:
    return available(ctx.console.updates).finds_releases()


def update_question(ctx: RequestContext, chosen: str) -> str:
    if not _finds_releases(ctx):
        return _OFFSET if ctx.console.system_updates else ""
    options = "".join(
        f'<label class="check"><input type="radio" name="updates" value="{mode}" required'
        f"{' checked' if mode == chosen else ''}>"
        f"<span>{escape(ctx.t(f'update.mode_{mode}'))}</span></label>"
        for mode in MODES
    )
    return (
        f'<fieldset class="stack tight"><legend>{escape(ctx.t("update.automatic"))}</legend>'
        f'{options}<p class="hint">{escape(ctx.t("update.privacy", url=key.RELEASE_URL))}</p>'
        f"{_OFFSET}</fieldset>"
    )


async def save_update_answer(ctx: RequestContext, fields: Mapping[str, str]) -> None:
    """Raises OSError."""
    console, mode = ctx.console, fields.get("updates", "")
    offset = next((n for n in UTC_OFFSETS if str(n) == fields.get("utc_offset")), None)
    if not _finds_releases(ctx):
        mode = "" if offset is None else "off"
    if mode in MODES:
        settings = UpdateSettings(mode, offset)
        await asyncio.to_thread(save_settings, console.files, console.account.directory, settings)
