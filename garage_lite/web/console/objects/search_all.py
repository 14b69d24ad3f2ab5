"""Searches many buckets in one request. Those that are too large are left to the browser."""

from __future__ import annotations

import asyncio
from itertools import islice
from typing import Any, Final

from aiohttp import web

from garage_lite.core.errors import AccessDenied, NoSuchBucket, Unavailable
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.ordering import Search
from garage_lite.core.model.system_files import is_system_file
from garage_lite.core.store.files.search import READ_US_MAX
from garage_lite.core.store.files.service import Files
from garage_lite.web.admin.handlers.buckets import bucket_id
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.console.objects.request import hides_system, object_handler
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.console.state.rights import principal_of, visible_buckets

CONCURRENT_BUCKETS: Final = 32
BUCKET_KEYS_MAX: Final = 200
"""The files that are read of each bucket."""
SHOWN_MAX: Final = 20
"""The matches that are returned for each bucket."""
RESPONSE_BUCKETS_MAX: Final = 100
"""A request searches no further buckets once its response has this many."""


async def search_all(ctx: RequestContext) -> web.StreamResponse:
    """Search the user's buckets for `search`, in the order of their ids, until a limit is reached.

    `from` is the `next` of the previous response. `buckets` has the matches by bucket id, or null
    for a bucket that needs a search of its own. Buckets without a match are left out.
    """
    query, clock = ctx.request.query, ctx.console.clock
    words = query.get("search", "")
    if not Search(words):
        raise bad_request("`search` is missing")
    start = bucket_id(query["from"]) if "from" in query else b""
    await ctx.node.s3.catalog.ensure_fresh()
    left = (bucket for bucket in await visible_buckets(ctx) if bucket.id >= start)
    until_us = clock.monotonic_us() + READ_US_MAX
    found: dict[str, Any] = {}
    while batch := list(islice(left, CONCURRENT_BUCKETS)):
        for part in await asyncio.gather(*(_search(ctx, bucket, words) for bucket in batch)):
            found |= part
        if len(found) >= RESPONSE_BUCKETS_MAX or clock.monotonic_us() >= until_us:
            break
    following = next(left, None)
    return as_json({"buckets": found, "next": following and following.id.hex()})


async def _search(ctx: RequestContext, bucket: Bucket, words: str) -> dict[str, Any]:
    """Return the bucket's part of the response."""
    files = Files(ctx.node.s3, principal_of(ctx), bucket)
    try:
        matches = await files.search_small(words, BUCKET_KEYS_MAX)
    except AccessDenied, NoSuchBucket:
        return {}
    except Unavailable:
        matches = None  # The bucket's own search reports the error, beside the others' matches.
    if matches is None:
        return {bucket.id.hex(): None}
    if hides_system(ctx):
        matches = [each for each in matches if not is_system_file(each.key)]
    entries = [
        {"key": each.key.decode("utf-8", "replace"), "size": each.size}
        for each in matches[:SHOWN_MAX]
    ]
    return {bucket.id.hex(): {"entries": entries, "total": len(matches)}} if matches else {}


ROUTES: Final = (Route("GET", "/api/search", object_handler(search_all), AccessLevel.MEMBER),)
