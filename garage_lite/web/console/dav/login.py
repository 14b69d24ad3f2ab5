"""Logs a drive in with an access key, by Basic (RFC 7617) or Digest (RFC 7616, MD5).

Windows refuses Basic without TLS, and Office refuses it altogether. A nonce is signed and has the
monotonic time of its issue, so a challenge takes no memory and a wrong clock does not matter.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import re
from collections import OrderedDict
from typing import Final
from urllib.parse import unquote

from aiohttp import web

from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.web.admin.request_log import ADDRESS, KEY
from garage_lite.web.console.auth.rate_limit import LoginRateLimiter
from garage_lite.web.console.dav.errors import DavError
from garage_lite.web.console.dav.request import is_microsoft, path_of
from garage_lite.web.console.state.context import Console
from garage_lite.web.console.state.network import is_from_home
from garage_lite.web.http.rate_limit import source_of
from garage_lite.web.http.redaction import HIDDEN
from garage_lite.web.http.request import WRONG_PASSWORD

REALM: Final = "Garage Lite"
NONCE_SECONDS: Final = 600
USED_MAX: Final = 4096
"""The Digest responses that are remembered, so that none works twice. Each takes 200 bytes."""
_FIELD: Final = re.compile(r'\b(\w{1,20}) ?= ?(?:"([^"]*)"|([^\s,]*))')
_NEEDS_TLS: Final = "Outside the home network, a Basic login needs HTTPS."
_LOG_IN: Final = (
    "Log in with the name and the secret from Connect a device, or with another access key."
    " An account's password does not work here."
)


def _md5(*parts: str) -> str:
    text = ":".join(parts).encode(errors="surrogateescape")
    return hashlib.md5(text, usedforsecurity=False).hexdigest()


def _is_equal(one: str, other: str) -> bool:
    return hmac.compare_digest(one.encode(errors="replace"), other.encode(errors="replace"))


def _credentials(header: str) -> dict[str, str]:
    """Return the fields of Digest, or those of Basic as `username` and `:secret`."""
    scheme, _, rest = header.partition(" ")
    if scheme.lower() == "digest":
        return {name.lower(): quoted or bare for name, quoted, bare in _FIELD.findall(rest)}
    try:
        name, _, secret = base64.b64decode(rest).decode(errors="replace").partition(":")
    except ValueError:
        return {}
    return {"username": name, ":secret": secret} if scheme.lower() == "basic" else {}


def _proves(given: dict[str, str], key: AccessKey, request: web.BaseRequest) -> bool:
    if (secret := given.get(":secret")) is not None:
        return _is_equal(secret.strip(), key.secret.strip())
    uri = given.get("uri", "")
    if unquote(path_of(uri)).rstrip("/") != unquote(path_of(request.raw_path)).rstrip("/"):
        return False
    login = _md5(given["username"].replace("\\\\", "\\"), REALM, key.secret)
    counted = [given.get(name, "") for name in ("nonce", "nc", "cnonce")]
    expected = _md5(login, *counted, "auth", _md5(request.method, uri))
    return _is_equal(given.get("response", ""), expected)


def repeats_upload(request: web.BaseRequest) -> bool:
    """Return whether this is the first answer to the challenge of a PUT that had a body."""
    given = _credentials(request.headers.get("Authorization", ""))
    return given.get("nc") == "00000001" and given.get("nonce", "").endswith(_md5(request.path))


def _key_id(catalog: CatalogCache, typed: str) -> str | None:
    """Windows may put a domain before the name, and phones capitalize it."""
    name = typed.rpartition("\\")[2].strip()
    return next(filter(catalog.has_had_key, (name, name.lower())), None)


class Logins:
    """The limits are apart from the console's, since a drive repeats a wrong secret by itself."""

    def __init__(self, console: Console) -> None:
        self._console, self._secret = console, console.entropy.token(32)
        self._by_address = LoginRateLimiter()
        self._by_key = LoginRateLimiter(source=str)
        self._sources: dict[str, str] = {}
        """Where each key has last logged in. There, only its own failures make it wait."""
        self._used: OrderedDict[str, int] = OrderedDict()
        self._forgotten_us = -1
        """Nonces up to this time are stale, because a response to one has left `_used`."""

    async def key_of(self, request: web.BaseRequest, catalog: CatalogCache) -> AccessKey:
        """Raises DavError, AccessDenied or Unavailable."""
        given = _credentials(request.headers.get("Authorization", ""))
        if not (name := given.get("username")):
            raise await self._challenge(request, "LoginNeeded")
        request[KEY] = _key_id(catalog, name) or HIDDEN
        if ":secret" in given and not await self._allows_basic(request):
            raise await self._challenge(request, "BasicNeedsTls", _NEEDS_TLS)
        address = request.get(ADDRESS, request.remote)
        await catalog.ensure_fresh()
        if _key_id(catalog, name) is None:
            self._require_turn(self._by_address, address)
            await catalog.fetch_latest()
        request[KEY] = key_id = _key_id(catalog, name) or HIDDEN
        key, now_ms = catalog.key(key_id), self._console.clock.now_ms()
        if key_id != HIDDEN and (key is None or key.expired(now_ms)):
            raise await self._challenge(request, "KeyEnded")  # There is nothing to guess.
        is_known = self._sources.get(key_id) == source_of(address)
        limiter, source = (self._by_key, key_id) if is_known else (self._by_address, address)
        self._require_turn(limiter, source)
        if key is None or not _proves(given, key, request):
            limiter.failed(source, self._console.now_s)
            raise await self._challenge(request, WRONG_PASSWORD)
        if ":secret" not in given and not self._use(given, request.method):
            raise await self._challenge(request, "StaleNonce", is_stale=True)
        self._sources[key.id] = source_of(address)
        catalog.identity(key.id)  # Its account must be active.
        return key

    def _require_turn(self, limiter: LoginRateLimiter, source: str | None) -> None:
        if seconds := limiter.wait_seconds(source, self._console.now_s):
            text = f"There were too many wrong logins. Try again in {seconds} seconds."
            raise DavError(429, text, headers=[("Retry-After", str(seconds))])

    async def _allows_basic(self, request: web.BaseRequest) -> bool:
        console = self._console
        is_private = request.secure or console.is_fronted(request)
        return is_private or await is_from_home(console.files, request)

    def _nonce(self, issued: str) -> str:
        signature = hmac.digest(self._secret, issued.encode(errors="replace"), "sha256")
        return issued + signature[:12].hex()

    def _use(self, given: dict[str, str], method: str) -> bool:
        """Return whether a correct Digest response is recent and new, and remember it."""
        nonce, response = given.get("nonce", ""), given["response"]
        if (
            not _is_equal(nonce.partition("-")[0], self._nonce(nonce[:16]))
            or response in self._used
        ):
            return False
        issued_us = int(nonce[:16], 16)
        age_s = self._console.now_s - issued_us / 1e6
        # A small request before it renews the nonce, so that no upload is sent twice.
        if age_s > NONCE_SECONDS * (2 if method == "PUT" else 1) or issued_us <= self._forgotten_us:
            return False
        self._used[response] = issued_us
        if len(self._used) > USED_MAX:
            self._forgotten_us = max(self._forgotten_us, self._used.popitem(last=False)[1])
        return True

    async def _challenge(
        self, request: web.BaseRequest, code: str, text: str = _LOG_IN, *, is_stale: bool = False
    ) -> DavError:
        nonce = self._nonce(f"{self._console.clock.monotonic_us():016x}")
        nonce += f"-{_md5(request.path)}" * (request.method == "PUT" and request.body_exists)
        digest = f'Digest realm="{REALM}", nonce="{nonce}", algorithm=MD5, qop="auth"'
        offers = [f"{digest}, stale=true" if is_stale else digest]
        if request.headers.get("User-Agent", "").startswith("gvfs/"):
            offers = []  # It can't repeat a PUT after a stale nonce, so that save would be lost.
        if not is_microsoft(request.headers) and await self._allows_basic(request):
            offers.append(f'Basic realm="{REALM}"')
        if not offers:
            return DavError(403, _NEEDS_TLS, "BasicNeedsTls")
        return DavError(401, text, code, [("WWW-Authenticate", each) for each in offers])
