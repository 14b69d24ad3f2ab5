"""The list of the user's logins.

GET    /api/sessions        the user's logged-in browsers on this node
DELETE /api/sessions/<id>   end one session
DELETE /api/sessions/all    end all except the current one, for a named account on every node

A session belongs to the node that made it, as a cookie belongs to one address. Other nodes learn
only that the account's `login_stamp` has changed.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from aiohttp import web

from garage_lite.core.errors import Unavailable
from garage_lite.core.model.accounts import Account
from garage_lite.core.text.message import coded
from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.console.auth.sessions import LoginSession
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json


def _own_sessions(ctx: RequestContext) -> list[LoginSession]:
    assert ctx.session is not None
    found = ctx.console.account.sessions(ctx.session.account)
    return [each for each in found if each.stamp == ctx.session.stamp]


async def list_sessions(ctx: RequestContext) -> web.StreamResponse:
    assert ctx.session is not None
    return as_json(
        [
            {
                "id": session.id,
                "since": session.since_s,
                "seen": session.seen_s,
                "idleSeconds": ctx.console.account.idle_s(session),
                "address": session.address,
                "browser": session.agent,
                "current": session.id == ctx.session.id,
                "remembered": session.is_remembered,
            }
            for session in _own_sessions(ctx)
        ]
    )


async def end_session(ctx: RequestContext) -> web.StreamResponse:
    wanted = ctx.path_params["id"]
    if wanted == "all":
        await end_other_logins(ctx)
    elif any(each.id == wanted for each in _own_sessions(ctx)):
        await ctx.console.account.end_session(wanted)
    else:
        raise AdminError("NoSuchKey", coded("login.no_session", "There is no such session."))
    return as_json({})


async def end_other_logins(ctx: RequestContext) -> None:
    """Expired sessions are ended too, because a clock that goes back would make them valid."""
    own = ctx.session
    assert own is not None
    try:
        await ctx.console.account.end_sessions(
            lambda each: each.account == own.account and each.id != own.id
        )
    finally:  # A disk that fails here must not keep a lost device logged in elsewhere.
        if ctx.account is not None:
            await _end_on_every_node(ctx, ctx.account)


async def _end_on_every_node(ctx: RequestContext, account: Account) -> None:
    ended = account.with_logins_ended()
    await keep_logged_in(
        ctx,
        lambda: ctx.node.admin.accounts.end_logins(account, is_own=True),
        lambda now: now.login_stamp == ended.login_stamp,
    )


async def keep_logged_in(
    ctx: RequestContext,
    change: Callable[[], Awaitable[object]],
    is_changed: Callable[[Account], bool],
) -> None:
    """Make a change that ends all sessions of the user's account, and give this one the new stamp.

    A change that raises Unavailable may have taken effect, which `is_changed` tells.
    """
    console, account, session = ctx.console, ctx.account, ctx.session
    assert account is not None and session is not None
    stamp = console.next_stamps[session.id] = account.with_logins_ended().login_stamp
    try:
        await change()
    except Unavailable:
        now = ctx.node.admin.catalog.account(account.id)
        if now is not None and is_changed(now):
            await console.account.continue_session(session, stamp)
        raise
    else:
        await console.account.continue_session(session, stamp)
    finally:
        console.next_stamps.pop(session.id, None)


ROUTES: Final = (
    Route("GET", "/api/sessions", list_sessions, AccessLevel.MEMBER),
    Route("DELETE", "/api/sessions/{id}", end_session, AccessLevel.MEMBER),
)
