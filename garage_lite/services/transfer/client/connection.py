"""Sends signed requests to one server, and turns every failure into a RemoteError.

It learns each bucket's region and addressing style from the server's errors. It never follows a
redirect, so requests only go to the configured host, to its bucket subdomains, and for a known
provider to its host in the bucket's region. Bodies are never decompressed.
"""

from __future__ import annotations

import asyncio
import re
import ssl
from collections.abc import AsyncIterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from hashlib import sha256
from io import BytesIO
from typing import Final, NamedTuple

import aiohttp
from yarl import URL

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import XML_BYTES_MAX
from garage_lite.core.ports import Buffer, Clock
from garage_lite.core.text.message import said
from garage_lite.outgoing.client import new_session
from garage_lite.outgoing.failures import (
    FAILURES,
    Cause,
    classify,
    describe_failure,
    retry_after_seconds,
)
from garage_lite.outgoing.trust import own_context
from garage_lite.services.transfer.client import errors
from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.client.bodies import Upload, read_chunks
from garage_lite.services.transfer.client.documents import (
    error_fields,
    http_time_ms,
    location,
    without_prolog,
)
from garage_lite.services.transfer.client.endpoint import REGION, Endpoint
from garage_lite.services.transfer.client.errors import RemoteError, quoted
from garage_lite.web.s3.auth.signer import Signer, has_blank_runs, query_string
from garage_lite.web.s3.auth.sigv4 import UNSIGNED_PAYLOAD

CONNECTIONS_MAX: Final = 32
READ_BUFFER_BYTES: Final = 128 * 1024
HEADER_BYTES_MAX: Final = 512 * 1024
"""Garage stores whatever fits into a request's head of 408 KiB."""
HEADERS_MAX: Final = 1024
ERROR_BYTES_MAX: Final = 64 * 1024
DOCUMENT_STALLS_MAX: Final = 15
"""A document may take this many stall timeouts in all. S3 sends spaces while it joins parts."""
ROUTES_MAX: Final = 1024
SKEW_MS_MAX: Final = 15 * 60_000
_EXPECTED_REGION: Final = re.compile(r"expect(?:ing|ed:?) '(?:\d{8}/)?([^'/]+)")
_VIRTUAL_HOSTS_ONLY: Final = ("SecondLevelDomainForbidden", "PathStyleDomainForbidden")
_ERROR_OF_CAUSE: Final[Mapping[Cause, type[RemoteError]]] = {
    Cause.NAME: errors.NameNotFound,
    Cause.CONNECTION: errors.Unreachable,
    Cause.TIMEOUT: errors.Stalled,
    Cause.CERTIFICATE: errors.BadCertificate,
    Cause.PROTOCOL: errors.NotS3,
}


@dataclass(frozen=True, slots=True)
class Request:
    method: str
    bucket: str = ""
    key: str = ""
    query: Mapping[str, str] = field(default_factory=dict)
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes | AsyncIterable[Buffer] = b""
    length: int = 0
    """The length of a streamed body."""


class Reply(NamedTuple):
    headers: dict[str, str]
    body: bytes


class _Route(NamedTuple):
    region: str
    virtual: bool


async def trusting(ca_pem: str) -> ssl.SSLContext | None:
    """Return a context that also trusts `ca_pem`, if one is given. Raises InvalidArgument."""
    try:
        return await asyncio.to_thread(own_context, ca_pem) if ca_pem else None
    except ValueError as error:
        raise InvalidArgument("The CA certificate is not in PEM format.") from error


def headers_of(response: aiohttp.ClientResponse) -> dict[str, str]:
    joined: dict[str, str] = {}
    for name, value in response.headers.items():
        name = name.lower()
        joined[name] = f"{joined[name]},{value}" if name in joined else value
    return joined


class Connection:
    """A pool of connections to one server. Call `open` first and `close` last."""

    _session: aiohttp.ClientSession

    def __init__(self, endpoint: Endpoint, clock: Clock, backoff: Backoff, stall_s: float) -> None:
        self._endpoint = endpoint
        self._host = endpoint.host
        self._regions = endpoint.regions
        self._clock = clock
        self._backoff = backoff
        self._stall_s = stall_s
        self._default = _Route(self._regions.first, endpoint.addressing == "virtual")
        self._collapse_blanks = True
        """The specification collapses blanks in signed headers, but Garage does not."""
        self._routes: dict[str, _Route] = {}
        """The buckets that the server has responded for."""

    async def open(self) -> None:
        secure = self._endpoint.scheme == "https"
        self._session = new_session(
            None,
            stall_s=self._stall_s,
            context=await trusting(self._endpoint.ca_pem) if secure else None,
            connections=CONNECTIONS_MAX,
            headers={"Accept-Encoding": "identity"},
            skip_auto_headers=("Content-Type",),
            auto_decompress=False,
            read_bufsize=READ_BUFFER_BYTES,
            max_field_size=HEADER_BYTES_MAX,
            max_headers=HEADERS_MAX,
        )

    async def close(self) -> None:
        await self._session.close()

    def region_of(self, bucket: str) -> str:
        return self._routes.get(bucket, self._default).region

    async def fetch(self, request: Request) -> Reply:
        """Send a request and read its whole response. Only a streamed body is not retried."""
        await self._find_route(request)
        if isinstance(request.body, bytes):
            return await self._backoff.run(lambda: self._fetch_once(request))
        return await self._fetch_once(request)

    async def stream(self, request: Request) -> aiohttp.ClientResponse:
        """Return a successful response with its body unread. The caller must release it."""
        await self._find_route(request)
        return await self._backoff.run(lambda: self._respond(request))

    async def _find_route(self, request: Request) -> None:
        """Learn the region first if the request cannot be repeated or its errors have no body."""
        repeatable = request.method != "HEAD" and isinstance(request.body, bytes)
        if repeatable or request.bucket in self._routes:
            return
        with suppress(errors.Denied, errors.Missing, errors.Unsupported, errors.RequestRejected):
            await self.fetch(Request("GET", request.bucket, query={"location": ""}))

    async def _fetch_once(self, request: Request) -> Reply:
        async with await self._respond(request) as response:
            body = await self._read(response, XML_BYTES_MAX)
        if len(body) > XML_BYTES_MAX:
            raise errors.ResponseTooLarge(said(t"{self._host} sent a document that is too large."))
        # Some servers answer GetBucketLocation for any region, but no other request.
        # Locations in capitals, such as AWS's EU and R2's WEUR, are not valid in signatures.
        if "location" in request.query and not (found := location(body)).isupper():
            route = self._routes.get(request.bucket, self._default)
            self._remember(request.bucket, self._in_region(route, found))
        # CompleteMultipartUpload may fail, or just end, after the status 200 was sent.
        start = without_prolog(body)[:16]
        if start.startswith(b"<Error") and (fields := error_fields(body)):
            raise self._error(response, fields)
        if request.method != "GET" and start.lower().startswith((b"<!doctype html", b"<html")):
            raise errors.NotS3(
                said(t"{self._host} responds with a web page instead of a confirmation.")
            )
        if request.method == "POST" and not start:
            raise errors.Truncated(said(t"{self._host} did not finish its response."))
        return Reply(headers_of(response), body)

    async def _read(self, response: aiohttp.ClientResponse, limit: int) -> bytes:
        """Read a body until it ends or exceeds `limit`."""
        body = bytearray()
        try:
            async with asyncio.timeout(self._stall_s * DOCUMENT_STALLS_MAX):
                async for chunk in read_chunks(response, self._host):
                    body += chunk
                    if len(body) > limit:
                        break
        except TimeoutError as error:
            raise errors.Stalled(said(t"{self._host} did not finish its response.")) from error
        return bytes(body)

    async def _respond(self, request: Request) -> aiohttp.ClientResponse:
        route = self._routes.get(request.bucket, self._default)
        corrections = 2 if isinstance(request.body, bytes) else 0
        while True:
            collapsed = self._collapse_blanks
            response = await self._send(request, route)
            if 200 <= response.status < 300:
                self._remember(request.bucket, route)
                return response
            async with response:
                body = await self._read(response, ERROR_BYTES_MAX)
            fields = error_fields(body)
            better = self._corrected(route, request.bucket, response, fields or {})
            if better == route or not corrections:
                if fields is not None:
                    self._remember(request.bucket, better)
                error = self._error(response, fields)
                is_refused = isinstance(error, errors.BadCredentials)
                if is_refused and collapsed and has_blank_runs(request.headers):
                    self._collapse_blanks = False
                    raise errors.ServerFailed(error.message)  # The retry is signed the other way.
                raise error
            route, corrections = better, corrections - 1

    def _remember(self, bucket: str, route: _Route) -> None:
        if len(self._routes) >= ROUTES_MAX and bucket not in self._routes:
            self._routes.clear()
        self._routes[bucket] = self._default = route

    def _in_region(self, route: _Route, region: str) -> _Route:
        if self._regions.provider.signing_region or not REGION.fullmatch(region):
            return route
        return route._replace(region=region)

    def _corrected(
        self, route: _Route, bucket: str, response: aiohttp.ClientResponse, fields: dict[str, str]
    ) -> _Route:
        """Return the route that an error response asks for."""
        if response.status not in (301, 307, 400, 403):
            return route
        expected = _EXPECTED_REGION.search(fields.get("Message", ""))
        region = response.headers.get("x-amz-bucket-region") or fields.get("Region")
        region = region or (expected[1] if expected else "")
        target = response.headers.get("location") or fields.get("Endpoint", "")
        if (moved := self._in_region(route, region or self._regions.of_redirect(target))) != route:
            return moved
        subdomain = f"{bucket}.{self._regions.host_in(route.region)}"
        asked = fields.get("Code") in _VIRTUAL_HOSTS_ONLY or fields.get("Endpoint") == subdomain
        if asked and self._endpoint.addressing == "auto":
            return route._replace(virtual=True)
        return route

    async def _send(self, request: Request, route: _Route) -> aiohttp.ClientResponse:
        if request.key and request.method in ("PUT", "POST"):
            self._regions.check_bucket(request.bucket, route.region)
        host, path = self._endpoint.locate(request.bucket, request.key, *route)
        query = query_string(request.query)
        data: BytesIO | Upload | None
        if isinstance(request.body, bytes):
            data = BytesIO(request.body) if request.body else None
            payload_hash = sha256(request.body).hexdigest()
        else:
            data = Upload(request.body, request.length, self._host, self._stall_s)
            payload_hash = UNSIGNED_PAYLOAD
        key = self._endpoint.access_key_id, self._endpoint.secret_access_key
        token = self._endpoint.session_token
        headers = Signer(*key, route.region, self._clock.now_us() // 1_000_000).headers(
            (request.method, path, query),
            {**request.headers, "host": host} | ({"x-amz-security-token": token} if token else {}),
            payload_hash,
            collapse_blanks=self._collapse_blanks,
        )
        url = URL(
            f"{self._endpoint.scheme}://{host}{path}{'?' if query else ''}{query}", encoded=True
        )
        try:
            return await self._session.request(
                request.method, url, headers=headers, data=data, allow_redirects=False
            )
        except FAILURES as error:
            if isinstance(data, Upload) and data.failure is not None:
                raise data.failure from None
            # aiohttp's errors hold the request's headers, so they are not chained.
            raise connection_error(host, error) from None
        except ValueError:
            raise errors.RequestRejected(
                "A header has characters that HTTP cannot carry."
            ) from None
        finally:
            if isinstance(data, Upload):
                await data.stop()

    def _error(
        self, response: aiohttp.ClientResponse, fields: dict[str, str] | None
    ) -> RemoteError:
        status, headers = response.status, response.headers
        if 300 <= status < 400:
            target = headers.get("location") or (fields or {}).get("Endpoint") or "another address"
            return errors.Redirected(
                said(
                    t"{self._host} redirects to {quoted(target.partition('?')[0])}. Redirects are"
                    t" not followed; use the address of the S3 API itself."
                ),
                status=status,
            )
        if fields is None and response.method != "HEAD" and status in (400, 401, 404, 405):
            return errors.NotS3(
                said(
                    t"{self._host} responds with status {status}, but not as an S3 server does."
                    t" Check the port, and whether the address needs http:// or https://."
                ),
                status=status,
            )
        theirs_ms = http_time_ms(headers.get("date", ""))
        skew_ms = 0 if theirs_ms is None else abs(theirs_ms - self._clock.now_ms())
        message = (fields or {}).get("Message", "")
        error = errors.error_of_response(
            self._host,
            status,
            (fields or {}).get("Code", ""),
            message,
            skewed=skew_ms > SKEW_MS_MAX,
            retry_after_s=retry_after_seconds(headers),
        )
        is_temporary = self._endpoint.access_key_id.startswith("ASIA")
        if error.code == "InvalidAccessKeyId" and is_temporary and not self._endpoint.session_token:
            error = errors.BadCredentials(
                "This is a temporary access key. Give its session token too.",
                status=status,
                code=error.code,
            )
        error.host_id = headers.get("x-amz-id-2", "")
        return error


def connection_error(host: str, error: Exception) -> RemoteError:
    return _ERROR_OF_CAUSE[classify(error).cause](describe_failure(host, error))
