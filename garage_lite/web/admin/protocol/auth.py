"""Bearer token authorization for Admin API requests over HTTP.

Of the tokens in the configuration, `admin_token` grants all operations and `metrics_token` grants
the metrics. A token created by CreateAdminToken grants the operations in its scope until it
expires. Checking a wrong token takes as long as checking a correct one, and a client that sends
many wrong tokens is rate limited. This module must not depend on an HTTP library.
"""

from __future__ import annotations

import hmac
from collections.abc import Awaitable, Callable, Sequence
from enum import Enum, auto
from hashlib import sha256
from typing import Final

from garage_lite.core.errors import GarageLiteError, Unavailable
from garage_lite.core.ports import Clock
from garage_lite.core.store.admin_tokens import AdminTokens
from garage_lite.core.text.normalize import unquote
from garage_lite.core.text.placeholders import is_placeholder
from garage_lite.web.admin.protocol.errors import AdminError, as_admin_error, bad_request
from garage_lite.web.http.rate_limit import TokenRateLimiter

METRICS: Final = "Metrics"
"""The scope that grants access to /metrics."""

_BEARER: Final = "Bearer "
_ADMIN_TOKEN: Final = "admin_token"
_METRICS_TOKEN: Final = "metrics_token"
_SCOPES: Final = {_ADMIN_TOKEN: "*", _METRICS_TOKEN: METRICS}


class TokenCheck(Enum):
    """What an operation requires of a token."""

    CONFIRMED = auto()
    """Its scope includes the operation, and the other nodes confirm that it was not deleted."""
    CACHED = auto()
    """Without a quorum, this node's copy of the token is enough. This is for operations that reveal
    no secrets and are needed most during an outage."""
    ANY = auto()
    """Like CACHED, but any scope is enough."""


class InvalidToken(AdminError):
    """A token is unknown, expired or has the wrong secret."""


class TokenAuthorizer:
    """Checks bearer tokens on one node."""

    def __init__(
        self,
        tokens: AdminTokens,
        clock: Clock,
        *,
        admin_token: str | None = None,
        metrics_token: str | None = None,
        metrics_require_token: bool = False,
    ) -> None:
        self.tokens = tokens
        self.metrics_open = metrics_token is None and not metrics_require_token
        self._clock = clock
        configured = {_ADMIN_TOKEN: admin_token, _METRICS_TOKEN: metrics_token}
        # A token counts as written, and without a byte order mark or the quotes of an env file.
        # A placeholder is no token, and the metrics that it was meant to protect stay closed.
        self._configured = {
            name: (_digest(text.strip()), _digest(unquote(text) or text.strip()))
            for name, text in configured.items()
            if text is not None and not is_placeholder(text)
        }
        self._rate_limiter = TokenRateLimiter()

    @property
    def configured(self) -> dict[str, str]:
        """The scope of each token in the configuration, by name."""
        return {name: _SCOPES[name] for name in self._configured}

    def configured_name(self, text: str) -> str | None:
        """Return the name of the configured token that equals `text`, or None. Runs in constant
        time."""
        given, found = _digest(text), None
        for name in reversed(self._configured):
            for digest in self._configured[name]:
                if hmac.compare_digest(given, digest):
                    found = name
        return found

    def name_of(self, headers: Sequence[str]) -> str:
        """Return the name of the token that the Authorization `headers` try, even with a wrong
        secret, or "" if there is no such token."""
        text = headers[0].removeprefix(_BEARER) if headers else ""
        if (token := self.tokens.claimed_by(text)) is not None:
            return token.name.value or token.id
        return self.configured_name(text) or ""

    async def check(
        self, headers: Sequence[str], operation: str, need: TokenCheck, address: str | None
    ) -> str:
        """Return the bearer token in the Authorization `headers` if it grants `operation`.

        `address` is the client's address. Raises AdminError.
        """
        text = _bearer(headers)
        try:
            return await self._check(text, operation, need, address)
        except GarageLiteError as error:
            raise as_admin_error(error) from error

    async def _check(self, text: str, operation: str, need: TokenCheck, address: str | None) -> str:
        if "." in text:
            await self._refresh_tokens(self.tokens.ensure_fresh, need)
        token = self.tokens.verify_cached(text)
        if token is None:
            now_s = self._clock.monotonic_us() / 1e6
            if self._rate_limiter.is_limited(address, now_s):
                raise AdminError(
                    "TooManyRequests", "Too many attempts with an invalid token. Try again later."
                )
            name = self.configured_name(text)
            if name is not None and (_SCOPES[name] in ("*", operation) or need is TokenCheck.ANY):
                return text
            await self._refresh_tokens(lambda: self.tokens.fetch_if_unknown(text), need)
            token = await self.tokens.verify(text)
            if token is None:
                self._rate_limiter.failed(address, now_s)
                refusal = InvalidToken if name is None else AdminError
                raise refusal("AccessDenied", "Invalid bearer token")
        if need is not TokenCheck.ANY and not token.allows(operation):
            raise AdminError(
                "AccessDenied", f"The scope of this token does not include {operation[:100]}"
            )
        return text

    async def _refresh_tokens(
        self, refresh: Callable[[], Awaitable[None]], need: TokenCheck
    ) -> None:
        """Refresh the tokens from the other nodes. Raises Unavailable if that fails and `need`
        requires it."""
        try:
            await refresh()
        except Unavailable:
            if need is TokenCheck.CONFIRMED:
                raise


def _bearer(headers: Sequence[str]) -> str:
    """Return the exact text after "Bearer ". Raises AdminError."""
    if not headers:
        raise AdminError("AccessDenied", "Bearer token must be provided in Authorization header")
    if len(headers) > 1:
        raise bad_request("The request must have exactly one Authorization header.")
    if not headers[0].startswith(_BEARER):
        raise AdminError("AccessDenied", "Invalid Authorization header")
    return headers[0].removeprefix(_BEARER)


def _digest(token: str) -> bytes:
    return sha256(token.encode("utf-8", "surrogateescape")).digest()
