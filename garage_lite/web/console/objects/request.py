"""Shared parts of the object handlers: resolving the bucket and key, and reporting errors."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Final

from aiohttp import web

from garage_lite.core.errors import (
    AccountQuotaExceeded,
    CallerError,
    DiskFull,
    KeyTooLong,
    NoSuchBucket,
    Unavailable,
)
from garage_lite.core.limits import KEY_BYTES_MAX, STORED_KEY_BYTES_MAX
from garage_lite.core.model.system_files import names_system_file
from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.store.files.service import Files
from garage_lite.core.text.message import coded
from garage_lite.web.admin.handlers.buckets import bucket_id
from garage_lite.web.admin.protocol.errors import AdminError, bad_request, cause_of
from garage_lite.web.admin.request_log import NOTE, STREAMED
from garage_lite.web.admin.service import has_left
from garage_lite.web.console.state.context import Handler, RequestContext, as_json
from garage_lite.web.console.state.rights import principal_of
from garage_lite.web.http.request import BROKEN_OFF
from garage_lite.web.s3.protocol.errors import S3Error, as_s3_error, error_headers

log = logging.getLogger(__name__)

STALL_SECONDS_MAX: Final = 300
"""A browser that reads nothing for this long is disconnected."""


def object_handler(handler: Handler) -> Handler:
    """Wrap a handler to count its requests and to report its errors with S3's codes, which are more
    specific for objects."""

    async def handle(ctx: RequestContext) -> web.StreamResponse:
        clock, counts = ctx.console.clock, ctx.node.history.console_requests
        begun_us = clock.monotonic_us()
        try:
            response = await handler(ctx)
        except (CallerError, Unavailable, S3Error) as error:
            s3_error = as_s3_error(error)
            cause = None if isinstance(error, S3Error) else cause_of(error)
            shown = dict(AdminError(s3_error.code, s3_error.message, cause).as_json())
            if isinstance(error, AccountQuotaExceeded):
                shown["advice"] = error.advice
            elif isinstance(error, DiskFull):
                shown["isDiskFull"] = True
            ctx.request[NOTE] = s3_error.code
            response = as_json(shown, s3_error.status)
            response.headers.update(error_headers(s3_error))
        finally:
            counts.received_bytes += ctx.request.content.total_bytes
        counts.record((handler.__name__,), response.status, clock.monotonic_us() - begun_us)
        return response

    return handle


async def requested_files(ctx: RequestContext) -> Files:
    """Return the user's files in the bucket whose id is in the path."""
    return await files_in(ctx, ctx.path_params["bucket"])


async def files_in(ctx: RequestContext, text: str) -> Files:
    """Return the user's files in the bucket with this id in hex.

    Raises AdminError, AccessDenied, NoSuchBucket or Unavailable.
    """
    catalog, wanted = ctx.node.s3.catalog, bucket_id(text)
    if not ctx.node.s3.has_layout():
        raise Unavailable(
            coded("files.no_role", "This box can't store files yet, because it has no role.")
        )
    await catalog.ensure_fresh()
    try:
        bucket = catalog.bucket_by_id(wanted)
    except NoSuchBucket:
        await catalog.fetch_latest()
        bucket = catalog.bucket_by_id(wanted)
    files = Files(ctx.node.s3, principal_of(ctx), bucket)
    if not files.rights.sees_bucket:
        raise not_yours()
    return files


def requested_key(ctx: RequestContext) -> bytes:
    """Return the object key in the query string. Raises AdminError or KeyTooLong."""
    return key_from(ctx.request.query.get("key", ""))


def new_key(ctx: RequestContext) -> bytes:
    """Like `requested_key`, for an upload. Only an import may exceed AWS's limit."""
    if len(key := requested_key(ctx)) > KEY_BYTES_MAX:
        raise KeyTooLong
    return key


def key_from(text: object) -> bytes:
    """Validate and encode an object key from JSON or a query string. Raises AdminError or
    KeyTooLong."""
    if not isinstance(text, str) or not text:
        raise bad_request("a key is missing")
    try:
        key = text.encode()
    except UnicodeEncodeError as error:
        raise bad_request("a key is not valid text") from error
    if len(key) > STORED_KEY_BYTES_MAX:
        raise KeyTooLong
    return key


def folder_from(text: str) -> bytes:
    """Validate and encode the name of a folder. The empty name is the top of the bucket."""
    if text and not text.endswith("/"):
        raise bad_request("a folder name must end with a slash")
    return key_from(text) if text else b""


async def send_all(
    ctx: RequestContext, response: web.StreamResponse, content: AsyncIterator[bytes]
) -> web.StreamResponse:
    """Stream `content` as the response body, and close it in any case.

    If that fails midway, the connection is aborted, so that the client cannot mistake a truncated
    body for a complete one. Only a failure of `content` is logged: browsers cancel downloads often.
    """
    request, stall, sent = ctx.request, None, 0
    try:
        async with aclosing(content) as chunks:  # type: ignore[type-var]
            await response.prepare(request)
            async for chunk in chunks:
                if has_left(request):
                    raise ConnectionResetError("the client disconnected")
                async with asyncio.timeout(STALL_SECONDS_MAX) as stall:
                    await response.write(chunk)
                ctx.node.history.console_requests.sent_bytes += len(chunk)
                sent += len(chunk)
        await response.write_eof()
    except BaseException as error:
        has_stalled = stall is not None and stall.expired()
        is_cancelled = has_stalled or (isinstance(error, ConnectionError) and has_left(request))
        if request.transport is not None:
            request.transport.abort()
        if isinstance(error, Exception):
            if not is_cancelled:
                request[NOTE] = BROKEN_OFF
                log.exception("%s %s was aborted", request.method, request.path)
            raise ConnectionResetError("the response was interrupted") from error
        raise
    finally:
        request[STREAMED] = response.status, sent
    return response


def hides_system(ctx: RequestContext) -> bool:
    """`hideSystem` leaves out Finder's and Explorer's files, unless `search` names them."""
    query = ctx.request.query
    return bool(query.get("hideSystem")) and not names_system_file(query.get("search", ""))
