"""Finds the source from an address as the user typed it, and checks it before an import starts."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple
from urllib.parse import unquote, urlsplit

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.ports import Clock
from garage_lite.core.text.message import said
from garage_lite.core.wire.discovery.reachability import is_local
from garage_lite.services.transfer.client import errors
from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.client.endpoint import Endpoint, split_url
from garage_lite.services.transfer.client.s3 import S3Client
from garage_lite.services.transfer.importing.context import ImportContext
from garage_lite.services.transfer.importing.record import BUCKETS_MAX, SourceAccess
from garage_lite.services.transfer.takeover.garage import GarageTakeover
from garage_lite.services.transfer.takeover.garage_api import GarageAdmin, check_admin_access

PROBE_SECONDS: Final = 45.0
"""Shorter than the timeout of the command line's calls."""
_BACKOFF: Final = Backoff(attempts=5, first_s=0.2, longest_s=5.0)
_STALL_SECONDS: Final = 7.0


class Found(NamedTuple):
    access: SourceAccess
    buckets: list[str]
    is_whole_source: bool


def endpoint_of(access: SourceAccess) -> Endpoint:
    """Raises InvalidArgument."""
    return Endpoint(
        access.url,
        access.access_key_id,
        access.secret_access_key,
        access.region,
        ca_pem=access.ca_pem,
        session_token=access.session_token,
    )


def addresses_for(typed: str) -> tuple[list[str], str]:
    """Return the URLs to try in order, and the bucket that the address names, if any.

    Without a scheme, only a host on a private network falls back to plain HTTP. Raises
    InvalidArgument.
    """
    url, path = split_url(typed)
    if "/" in path:
        raise InvalidArgument(
            "An import copies whole buckets, so the address may name a bucket but no folder."
        )
    if "://" in typed or not is_local(urlsplit(url).hostname or ""):
        return [url], unquote(path)
    return [url, split_url(f"http://{typed.strip()}")[0]], unquote(path)


async def probe(context: ImportContext, typed: SourceAccess, wanted: Sequence[str]) -> Found:
    """Resolve the addresses and check the buckets: `wanted`, or else all.

    Raises InvalidArgument, which names the cause if the source cannot be used.
    """
    urls, named = addresses_for(typed.url)
    if named and wanted and list(wanted) != [named]:
        raise InvalidArgument("Name the buckets either in the address or separately, not in both.")
    names = [named] if named else list(dict.fromkeys(name.strip("/") for name in wanted))
    if not all("/" not in name and name.strip(".") for name in names):
        raise InvalidArgument("A bucket's name is empty or has a slash. Buckets are copied whole.")
    _check_count(names)
    if typed.admin_token and not typed.admin_url:
        raise InvalidArgument("An admin token needs the address of Garage's Admin API.")
    try:
        async with asyncio.timeout(PROBE_SECONDS):
            access, found = await _first_server(typed, urls, names, context.storage.clock)
            if access.admin_url:
                url = access.admin_url.strip()
                url = url if "://" in url else f"{access.url.partition('://')[0]}://{url}"
                access = replace(access, admin_url=check_admin_access(url, access.admin_token))
            async with garage_takeover(context, access, _BACKOFF) as garage:
                if garage is not None:
                    await garage.load()
                    found = garage.distinct(found)
    except errors.RemoteError as error:
        raise InvalidArgument(error.message) from error
    except TimeoutError:
        raise InvalidArgument(
            said(t"The source did not respond within {PROBE_SECONDS:g} s.")
        ) from None
    return Found(access, found, not names)


@contextlib.asynccontextmanager
async def garage_takeover(
    context: ImportContext, access: SourceAccess, backoff: Backoff
) -> AsyncIterator[GarageTakeover | None]:
    """Connect to Garage's Admin API, or yield None if the import has no address for it."""
    if not access.admin_url:
        yield None
        return
    async with GarageAdmin(access.admin_url, access.admin_token, access.ca_pem, backoff) as admin:
        yield GarageTakeover(admin, context.access, context.keys, access.access_key_id)


async def _first_server(
    typed: SourceAccess, urls: Sequence[str], names: list[str], clock: Clock
) -> tuple[SourceAccess, list[str]]:
    *others, last = (replace(typed, url=url) for url in urls)
    for access in others:
        with contextlib.suppress(errors.NotS3, errors.Unreachable):
            return access, await _buckets(access, names, clock, Backoff(attempts=1))
    return last, await _buckets(last, names, clock, _BACKOFF)


async def _buckets(
    access: SourceAccess, names: list[str], clock: Clock, backoff: Backoff
) -> list[str]:
    client = S3Client(
        endpoint_of(access), clock, backoff=backoff, stall_s=_STALL_SECONDS, page_keys=1
    )
    async with client:
        for name in names:
            try:
                await anext(client.list_objects(name, any_order=True), None)
            except (errors.Missing, errors.Denied, errors.RequestRejected) as error:
                raise InvalidArgument(
                    said(t"Bucket {errors.quoted(name)}: {error.message:message}")
                ) from error
        if names:
            return names
        try:
            found = sorted({each.name for each in await client.list_buckets()})
        except errors.BadCredentials:
            raise
        except errors.Denied as error:
            raise InvalidArgument(
                said(
                    t"{error.message:message} If this key may not list all buckets, name the"
                    t" buckets to import."
                )
            ) from error
    _check_count(found)
    return found


def _check_count(names: Sequence[str]) -> None:
    if len(names) > BUCKETS_MAX:
        raise InvalidArgument(said(t"One import copies at most {BUCKETS_MAX} buckets. Name fewer."))
