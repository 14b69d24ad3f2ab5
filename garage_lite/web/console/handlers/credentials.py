"""Checks sessions, passwords and second factors.

A named account is a row of the catalog. The node's own administrator is a file of this node, so it
works while the node is stopped or has no quorum. Here, None stands for that administrator.
"""

from __future__ import annotations

import logging

from garage_lite.core.errors import AccessDenied, Unavailable
from garage_lite.core.model.accounts import NODE_ADMIN, Account, folded
from garage_lite.core.text.normalize import composed, plain
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.admin.request_log import ACCOUNT, NOTE
from garage_lite.web.console.auth.account import PASSWORD_PASSES
from garage_lite.web.console.auth.second_factor import SecondFactor, after_use
from garage_lite.web.console.state.context import SESSION_COOKIE, RequestContext
from garage_lite.web.console.state.network import is_from_home
from garage_lite.web.http.redaction import HIDDEN
from garage_lite.web.http.request import WRONG_PASSWORD

log = logging.getLogger(__name__)


async def identify(ctx: RequestContext) -> None:
    """Set `session` and `account` from the request's cookie, if that is valid."""
    cookie = ctx.request.cookies.get(SESSION_COOKIE, "")
    session = ctx.console.account.session(cookie)
    if session is not None and session.account:
        account = ctx.console.last_administrators.get(session.account)
        if account is None or ctx.request.path.split("/")[1] not in ("", "maintenance"):
            try:
                await require_accounts(ctx)
            except AdminError as error:
                ctx.unverified = error
                return
            account = ctx.node.admin.catalog.account(session.account)
            # The session may have been continued or ended during that wait.
            session = ctx.console.account.session(cookie)
        if session is None or account is None or not account.is_active:
            return
        if account.login_stamp not in (session.stamp, ctx.console.next_stamps.get(session.id)):
            return
        ctx.account = account
    ctx.session = session


async def require_accounts(ctx: RequestContext) -> None:
    """Wait until the catalog has every change of an account. Raises AdminError."""
    if ctx.refusal is not None:
        raise ctx.refusal
    try:
        await ctx.node.admin.catalog.ensure_fresh()
    except (AdminError, Unavailable) as error:
        raise AdminError("ServiceUnavailable", ctx.t("welcome.unavailable")) from error


class Attempt:
    """One try at a password or code. It counts as a failure, for the client's address and for the
    account, until `succeeded` is called. Concurrent tries therefore can't exceed the limits."""

    def __init__(
        self, ctx: RequestContext, account: Account | None, is_home: bool, unknown: str = ""
    ) -> None:
        """`unknown` is a typed name that no account has. It is limited like the others."""
        console, request = ctx.console, ctx.request
        self._console, self._request, self._address = console, request, request.remote
        self._name = folded(unknown[:200] or (account.name if account else NODE_ADMIN))
        self._by_name = console.unknown_name_limiter if unknown else console.name_limiter
        sessions = () if unknown else console.account.sessions(account.id if account else "")
        stamp = account.login_stamp if account else 0
        # Strangers must not lock people out at home, or where they are logged in already.
        self._is_known = any(s.address == self._address and s.stamp == stamp for s in sessions) or (
            self._name == NODE_ADMIN and is_home
        )
        self.is_allowed = not self.wait_seconds()
        # A name that no account has may be a password that was typed into the wrong field.
        request[ACCOUNT] = HIDDEN if unknown else account.name if account else NODE_ADMIN
        if self.is_allowed:
            request[NOTE] = WRONG_PASSWORD
            console.rate_limiter.failed(self._address, console.now_s)
            self._by_name.failed(self._name, console.now_s)

    def wait_seconds(self) -> int:
        now_s = self._console.now_s
        by_name = 0 if self._is_known else self._by_name.wait_seconds(self._name, now_s)
        return max(by_name, self._console.rate_limiter.wait_seconds(self._address, now_s))

    def succeeded(self) -> None:
        """Earlier failures stay, or a member could clear them between guesses by logging in."""
        self._request.pop(NOTE, None)
        self._by_name.undo(self._name)
        self._console.rate_limiter.undo(self._address)
        if self._name == NODE_ADMIN and self._console.account.second_factor is None:
            self._console.rate_limiter.succeeded(self._address)


async def require_home(ctx: RequestContext) -> None:
    """Raise AdminError unless the client may use the setup code. A node without a password may be
    exposed to the internet by accident, and scanners find such pages within minutes."""
    if not await is_from_home(ctx.console.files, ctx.request):
        raise AdminError("AccessDenied", await ctx.with_home_urls(ctx.t("claim.far")))


def typed_password(text: str) -> str:
    """Return a named account's password without what pasting adds, or keyboards differ in."""
    return composed(plain(text))


async def hash_password(ctx: RequestContext, password: str) -> str:
    secret = typed_password(password).encode(errors="replace")
    return await ctx.console.slow_hash().make(secret, PASSWORD_PASSES)


async def is_password(ctx: RequestContext, account: Account | None, password: str) -> bool:
    """Raises TooBusy."""
    if account is None:
        return await ctx.console.account.is_password(password)
    if (hashed := account.settings.get("password")) is None:
        await hash_password(ctx, password)  # The time of the response must not tell.
        return False
    secret = typed_password(password).encode(errors="replace")
    return await ctx.console.slow_hash().matches(secret, hashed)


async def require_password(ctx: RequestContext, password: str) -> None:
    """Check the user's password, for actions that need more than a session. Raises AdminError."""
    attempt = Attempt(ctx, ctx.account, await is_from_home(ctx.console.files, ctx.request))
    if not attempt.is_allowed:
        raise AdminError("TooManyRequests", ctx.t("login.wait", n=10))
    if not await is_password(ctx, ctx.account, password):
        raise AdminError("AccessDenied", ctx.t("login.wrong"))
    attempt.succeeded()


def second_factor_of(ctx: RequestContext, account: Account | None) -> SecondFactor | None:
    if account is None:
        return ctx.console.account.second_factor
    return account.settings.get("second_factor")


def wrong_code_text(ctx: RequestContext) -> str:
    now = format_date(ctx.console.clock.now_ms())
    return ctx.t("welcome.wrong_code", time=f"{now[:10]} {now[11:16]} UTC")


async def require_code(ctx: RequestContext, typed: object) -> SecondFactor | None:
    """Check a code before the user's second factor is removed or replaced, as the login does.

    Return the factor with the code used up, or None if the user has none. Nothing is stored, so a
    change that fails costs no recovery code. Raises AdminError.
    """
    is_home = await is_from_home(ctx.console.files, ctx.request)
    console, factor = ctx.console, second_factor_of(ctx, ctx.account)
    if factor is None:
        return None
    if not typed:
        raise AdminError("AccessDenied", ctx.t("welcome.code_needed"))
    attempt = Attempt(ctx, ctx.account, is_home)
    if not attempt.is_allowed:
        raise AdminError("TooManyRequests", ctx.t("login.wait", n=10))
    stored, unsaved = console.unsaved_factors.get(ctx.account_id, (None, factor))
    now_s = console.clock.now_ms() // 1000
    if (after := after_use(unsaved if stored == factor else factor, str(typed), now_s)) is None:
        raise AdminError("AccessDenied", wrong_code_text(ctx))
    attempt.succeeded()
    return after


def _names_own_account(ctx: RequestContext, parameters: object) -> bool:
    name = parameters.get("name") if isinstance(parameters, dict) else None
    return ctx.account is not None and folded(str(name)) == folded(ctx.account.name)


def refuse_own_reset(ctx: RequestContext, parameters: object) -> None:
    """Raise AdminError if ResetAccount would remove the user's own second factor without a code."""
    if _names_own_account(ctx, parameters) and second_factor_of(ctx, ctx.account) is not None:
        raise AdminError("AccessDenied", ctx.t("welcome.own_reset"))


async def refuse_own_lockout(ctx: RequestContext, parameters: object) -> None:
    """Raise AdminError if UpdateAccount would disable the last administrator's own account."""
    disables = isinstance(parameters, dict) and parameters.get("disabled") is True
    own = ctx.account if disables and _names_own_account(ctx, parameters) else None
    if own is not None and await ctx.node.admin.accounts.is_last_administrator(own):
        raise bad_request(ctx.t("welcome.own_disable"))


async def use_code(ctx: RequestContext, account: Account | None, typed: str) -> bool:
    """Return whether the code is valid for the account's second factor, and use it up."""
    console, now_s = ctx.console, ctx.console.clock.now_ms() // 1000
    if account is None:
        return console.account.use_code(typed)
    stored, unsaved = account.settings.get("second_factor"), console.unsaved_factors.get(account.id)

    def used(factor: SecondFactor | None) -> SecondFactor:
        factor = unsaved[1] if unsaved is not None and unsaved[0] == factor else factor
        if factor is None or (after := after_use(factor, typed, now_s)) is None:
            raise AccessDenied
        return after

    def change(now: Account, stamp: int) -> Account:
        return now.with_settings(stamp, second_factor=used(now.settings.get("second_factor")))

    try:
        console.unsaved_factors[account.id] = stored, used(stored)
        await ctx.node.admin.accounts.change(account, change, is_urgent=True)
    except AccessDenied:
        return False
    except Unavailable as error:  # People must be able to log in while a node is down.
        log.warning("The other nodes could not be told that a code was used: %s", error)
    return True
