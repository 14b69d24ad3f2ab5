"""Reads keys and buckets from Garage's Admin API, version 2 or 1. It changes nothing there."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import Any, Final, NamedTuple, Self

import aiohttp

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import XML_BYTES_MAX
from garage_lite.core.model.buckets import Permission
from garage_lite.core.model.website import DEFAULT_INDEX
from garage_lite.core.text.message import said
from garage_lite.outgoing.client import STALL_SECONDS, new_session
from garage_lite.outgoing.failures import FAILURES
from garage_lite.services.transfer.client import errors
from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.client.bodies import read_chunks
from garage_lite.services.transfer.client.connection import connection_error, trusting
from garage_lite.services.transfer.client.endpoint import split_url
from garage_lite.web.http.middleware import SERVER

LIST_MAX: Final = 10_000
"""A list of this length may have been cut off by the server."""
_V1_PATHS: Final = {
    "ListBuckets": "/v1/bucket",
    "GetBucketInfo": "/v1/bucket",
    "ListKeys": "/v1/key",
    "GetKeyInfo": "/v1/key",
}
_RIGHTS: Final = {"read": Permission.READ, "write": Permission.WRITE, "owner": Permission.OWNER}


class BucketNames(NamedTuple):
    id: str
    global_aliases: list[str]
    local_aliases: list[tuple[str, str]]
    """Pairs of an access key id and a name."""


class BucketInfo(NamedTuple):
    permissions: dict[str, int]
    """Permission bits by access key id."""
    quotas: list[int | None] | None
    website: tuple[str, str | None] | None
    """The index document and the error document."""
    max_retention_days: int | None = None
    website_cache_seconds: int | None = None


@dataclass(frozen=True, slots=True)
class KeyInfo:
    id: str
    name: str
    secret: str = field(repr=False)
    expiration_ms: int | None
    create_bucket: bool


def check_admin_access(url: str, token: str) -> str:
    """Return the API's address in its normal form. Raises InvalidArgument."""
    server, path = split_url(url)
    if path not in ("", "v1", "v2"):
        raise InvalidArgument(
            said(t"The address of the Admin API must have no path. Use {server}.")
        )
    if not re.fullmatch(r"[ -~]+", token):
        raise InvalidArgument("The admin token is empty or contains invalid characters.")
    return server


class GarageAdmin:
    """An open connection to the API. Every method raises RemoteError."""

    _session: aiohttp.ClientSession

    def __init__(self, url: str, token: str, ca_pem: str, backoff: Backoff) -> None:
        """Raises InvalidArgument."""
        self._url = check_admin_access(url, token)
        self._host = self._url.partition("://")[2]
        self._token = token
        self._ca_pem = ca_pem
        self._backoff = backoff
        self._version: int | None = None
        self.has_policies = False
        """Whether the server is Garage Lite, where policies can restrict a key's permissions."""

    async def __aenter__(self) -> Self:
        secure = self._url.startswith("https:")
        self._session = new_session(
            STALL_SECONDS,
            context=await trusting(self._ca_pem) if secure else None,
            headers={"Authorization": f"Bearer {self._token}", "Accept-Encoding": "identity"},
            auto_decompress=False,
        )
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._session.close()

    async def buckets(self) -> list[BucketNames]:
        return await self._call("ListBuckets", {}, partial(self._list, _bucket_names))

    async def key_ids(self) -> list[str]:
        return await self._call("ListKeys", {}, partial(self._list, lambda key: _text(key["id"])))

    async def bucket(self, bucket_id: str) -> BucketInfo:
        return await self._call("GetBucketInfo", {"id": bucket_id}, _bucket_info)

    async def key(self, key_id: str) -> KeyInfo:
        return await self._call("GetKeyInfo", {"id": key_id, "showSecretKey": "true"}, _key_info)

    def _list[T](self, read: Callable[[Any], T], rows: Any) -> list[T]:
        if not isinstance(rows, list):
            raise TypeError
        if len(rows) >= LIST_MAX:
            raise errors.ResponseTooLarge(
                said(t"{self._host} has {LIST_MAX} or more keys or buckets.")
            )
        return [read(row) for row in rows]

    async def _call[T](self, operation: str, query: dict[str, str], read: Callable[[Any], T]) -> T:
        body = None
        if self._version != 1:
            try:
                body = await self._backoff.run(partial(self._get, f"/v2/{operation}", query))
                self._version = 2
            except errors.RequestRejected, errors.Missing:
                if self._version == 2:
                    raise
        if body is None:
            path = _V1_PATHS[operation]
            body = await self._backoff.run(partial(self._get, path, query or {"list": ""}))
            self._version = 1
        try:
            return read(json.loads(body))
        except ValueError, TypeError, LookupError, AttributeError, RecursionError:
            raise self._not_garage() from None

    async def _get(self, path: str, query: dict[str, str]) -> bytes:
        body = bytearray()
        try:
            request = self._session.get(self._url + path, params=query, allow_redirects=False)
            async with request as response:
                async for chunk in read_chunks(response, self._host):
                    body += chunk
                    if len(body) > XML_BYTES_MAX:
                        raise errors.ResponseTooLarge(
                            said(t"{self._host} sent too large a response.")
                        )
        except FAILURES as error:
            raise connection_error(self._host, error) from None
        self.has_policies |= response.headers.get("Server") == SERVER
        if response.status != 200:
            raise self._error(response.status, bytes(body))
        return bytes(body)

    def _error(self, status: int, body: bytes) -> errors.RemoteError:
        try:
            fields = json.loads(body)
            code, message = _text(fields["code"]), _text(fields["message"])
        except ValueError, TypeError, LookupError, RecursionError:
            if status < 500 and status != 429:
                return self._not_garage()
            code = message = ""
        server = f"The Admin API at {self._host}"
        return errors.error_of_response(server, status, code, message, skewed=False)

    def _not_garage(self) -> errors.RemoteError:
        return errors.NotS3(
            said(
                t"{self._host} does not respond as Garage's Admin API does. Its port is that of"
                t" api_bind_addr in the section [admin], usually 3903."
            )
        )


def _text(value: Any) -> str:
    if not isinstance(value, str):
        raise TypeError
    value.encode()  # JSON allows lone surrogates, which no row can store.
    return value


def _quota(value: Any) -> int | None:
    if value is not None and not (isinstance(value, int) and 0 <= value < 1 << 64):
        raise TypeError
    return value


def _bucket_names(row: Any) -> BucketNames:
    local = [(_text(each["accessKeyId"]), _text(each["alias"])) for each in row["localAliases"]]
    return BucketNames(_text(row["id"]), [_text(name) for name in row["globalAliases"]], local)


def _bits(permissions: Any) -> int:
    keeps_versions = permissions.get("permanentDelete") is False
    rights = _RIGHTS | {"write": Permission.EDIT} if keeps_versions else _RIGHTS
    return sum(bit.value for name, bit in rights.items() if permissions.get(name) is True)


def _bucket_info(info: Any) -> BucketInfo:
    permissions = {_text(key["accessKeyId"]): _bits(key["permissions"]) for key in info["keys"]}
    quotas = [_quota((info.get("quotas") or {}).get(name)) for name in ("maxSize", "maxObjects")]
    website = None
    if info["websiteAccess"] is True:
        config = info["websiteConfig"]
        error = config.get("errorDocument")
        website = _text(config["indexDocument"] or DEFAULT_INDEX), _text(error) if error else None
    max_days = _quota(info.get("maxRetentionDays"))
    cache_seconds = _quota(info.get("websiteCacheSeconds"))
    return BucketInfo(
        permissions, None if quotas == [None, None] else quotas, website, max_days, cache_seconds
    )


def _key_info(info: Any) -> KeyInfo:
    expiration = info.get("expiration")
    return KeyInfo(
        _text(info["accessKeyId"]),
        _text(info["name"]),
        _text(info.get("secretAccessKey") or ""),
        int(datetime.fromisoformat(expiration).timestamp() * 1000) if expiration else None,
        info["permissions"].get("createBucket") is True,
    )
