"""Logs a drive in with an access key, and limits the attempts to guess a secret.

Both Basic and Digest are offered, because Windows refuses Basic without TLS, and Office refuses it
altogether. Basic sends the secret itself, so it works only with TLS or in the home network. A
client that is known to fail with one of the two is offered only the other.
"""

from __future__ import annotations

from typing import Final

from aiohttp import web

from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.web.admin.request_log import ADDRESS, KEY
from garage_lite.web.console.auth.rate_limit import LoginRateLimiter
from garage_lite.web.console.dav.credentials import (
    REALM,
    Basic,
    Credentials,
    Digest,
    Nonces,
    parse_credentials,
    proves_secret,
)
from garage_lite.web.console.dav.errors import DavError
from garage_lite.web.console.dav.request import is_microsoft
from garage_lite.web.console.state.context import Console
from garage_lite.web.console.state.network import is_from_home
from garage_lite.web.http.rate_limit import source_of
from garage_lite.web.http.redaction import HIDDEN
from garage_lite.web.http.request import WRONG_PASSWORD

_NEEDS_TLS: Final = "Outside the home network, a Basic login needs HTTPS."
_LOG_IN: Final = (
    "Log in with the name and the secret from Connect a device, or with another access key."
    " An account's password does not work here."
)


def credentials_of(request: web.BaseRequest) -> Credentials | None:
    return parse_credentials(request.headers.get("Authorization", ""))


def is_upload(request: web.BaseRequest) -> bool:
    return request.method == "PUT" and request.body_exists


def _is_sent_by_dart(request: web.BaseRequest) -> bool:
    """Return whether a request seems to come from an app that is written in Dart.

    If the app sets its own User-Agent, the headers still have Dart's form. Other libraries that
    write `host` in lower case put it first, like Node.js, or send `Accept: */*`, like reqwest.
    """
    if request.headers.get("User-Agent", "").startswith("Dart/"):
        return True
    later_names = [name for name, _value in request.raw_headers[1:]]
    return (
        b"host" in later_names
        and request.headers.get("Accept-Encoding") == "gzip"
        and request.headers.get("Accept") != "*/*"
    )


def _address_of(request: web.BaseRequest) -> str | None:
    address: str | None = request.get(ADDRESS, request.remote)
    return address


def _key_id(catalog: CatalogCache, username: str) -> str | None:
    """Return the id of the present or deleted access key that a user name means, if any.

    Windows may put a domain before the name, and phones capitalize it.
    """
    _domain, _, name = username.rpartition("\\")
    name = name.strip()
    for key_id in (name, name.lower()):
        if catalog.has_had_key(key_id):
            return key_id
    return None


class Logins:
    """Checks the logins of all drives on one node.

    Its limits are separate from the console's, because a drive repeats a wrong secret by itself.
    """

    def __init__(self, console: Console) -> None:
        self._console = console
        self._nonces = Nonces(console.entropy.token(32))
        self._by_address = LoginRateLimiter()
        self._by_key = LoginRateLimiter(source=str)
        self._last_source: dict[str, str] = {}
        """For each access key, the address or network from which it has last logged in."""

    async def key_of(self, request: web.BaseRequest, catalog: CatalogCache) -> AccessKey:
        """Return the access key whose secret a request proves, and name it in the request's log.

        Raises DavError, AccessDenied or Unavailable.
        """
        credentials = credentials_of(request)
        if credentials is None or not credentials.username:
            raise await self._challenge(request, "LoginNeeded")
        # An unknown name is not logged, because it may be a secret in the wrong field.
        request[KEY] = _key_id(catalog, credentials.username) or HIDDEN
        if isinstance(credentials, Basic) and not await self._allows_basic(request):
            raise await self._challenge(request, "BasicNeedsTls", _NEEDS_TLS)

        named_key = await self._named_key(request, catalog, credentials.username)
        key = await self._verified(request, credentials, named_key)
        if isinstance(credentials, Digest):
            is_fresh = self._nonces.accept(credentials, request.method, self._console.now_s)
            if not is_fresh:
                raise await self._challenge(request, "StaleNonce", is_stale=True)
        self._last_source[key.id] = source_of(_address_of(request))
        catalog.identity(key.id)  # This raises AccessDenied unless the key's account is active.
        return key

    async def _named_key(
        self, request: web.BaseRequest, catalog: CatalogCache, username: str
    ) -> AccessKey | None:
        """Return the access key that a user name means, or None if there has never been one.

        A deleted or expired key is refused. That is not counted as a wrong login, because there is
        no secret to guess, and the device must not block the address for its new key.
        """
        await catalog.ensure_fresh()
        if _key_id(catalog, username) is None:
            # Another node may just have created it. A blocked address may not cause this lookup.
            self._require_not_blocked(self._by_address, _address_of(request))
            await catalog.fetch_latest()
        key_id = _key_id(catalog, username)
        request[KEY] = key_id or HIDDEN
        if key_id is None:
            return None
        key = catalog.key(key_id)
        if key is None or key.expired(self._console.clock.now_ms()):
            raise await self._challenge(request, "KeyEnded")
        return key

    async def _verified(
        self, request: web.BaseRequest, credentials: Credentials, key: AccessKey | None
    ) -> AccessKey:
        """Return the key if the credentials prove its secret. Otherwise count a failure and raise.

        Failures count against the address. But where a key has last logged in, only its own count,
        so that one device with a wrong secret does not disconnect the others at that address.
        """
        address = _address_of(request)
        counted_as: str | None
        if key is not None and self._last_source.get(key.id) == source_of(address):
            limiter = self._by_key
            counted_as = key.id
        else:
            limiter = self._by_address
            counted_as = address
        self._require_not_blocked(limiter, counted_as)
        url = request.raw_path
        if key is not None and proves_secret(credentials, key.secret, request.method, url):
            return key
        limiter.failed(counted_as, self._console.now_s)
        raise await self._challenge(request, WRONG_PASSWORD)

    def _require_not_blocked(self, limiter: LoginRateLimiter, source: str | None) -> None:
        """Raise DavError if an address or key must wait after too many wrong logins."""
        seconds = limiter.wait_seconds(source, self._console.now_s)
        if seconds:
            text = f"There were too many wrong logins. Try again in {seconds} seconds."
            raise DavError(429, text, headers=[("Retry-After", str(seconds))])

    async def _allows_basic(self, request: web.BaseRequest) -> bool:
        """Return whether a request uses TLS, to the node or its proxy, or comes from home."""
        if request.secure or self._console.is_fronted(request):
            return True
        return await is_from_home(self._console.files, request)

    async def _challenge(
        self, request: web.BaseRequest, code: str, text: str = _LOG_IN, *, is_stale: bool = False
    ) -> DavError:
        """Return a 401 that offers the schemes which this client can use, or a 403 if none."""
        offers_basic = not is_microsoft(request.headers) and await self._allows_basic(request)
        # gvfs can't repeat a PUT after a stale nonce, so with Digest it would lose that save.
        is_gvfs = request.headers.get("User-Agent", "").startswith("gvfs/")
        # Dart's webdav_client stops at two challenges, and signs the wrong path with Digest.
        takes_only_basic = offers_basic and _is_sent_by_dart(request)
        offers = []
        if not is_gvfs and not takes_only_basic:
            offers.append(self._digest_offer(request, is_stale=is_stale))
        if offers_basic:
            offers.append(f'Basic realm="{REALM}"')
        if not offers:
            return DavError(403, _NEEDS_TLS, "BasicNeedsTls")
        return DavError(401, text, code, [("WWW-Authenticate", offer) for offer in offers])

    def _digest_offer(self, request: web.BaseRequest, *, is_stale: bool) -> str:
        """Return a Digest challenge. `is_stale` tells the client that its secret was right."""
        upload_path = request.path if is_upload(request) else None
        nonce = self._nonces.issue(self._console.clock.monotonic_us(), upload_path)
        offer = f'Digest realm="{REALM}", nonce="{nonce}", algorithm=MD5, qop="auth"'
        return f"{offer}, stale=true" if is_stale else offer
