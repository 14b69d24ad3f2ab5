"""Updates the program from a file that a logged-in user uploads.

GET  /api/update    {"form", "version", "takesUpdates", "ready", "failed"}
PUT  /api/update    upload the .update file; returns {"version", "date"} once it is verified
POST /api/update    {"version", "password"}: restart the node with that version
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from aiohttp import web

from garage_lite.core.text.message import coded
from garage_lite.web.admin.protocol.errors import available, bad_request
from garage_lite.web.console.handlers.credentials import require_password
from garage_lite.web.console.state.context import RequestContext, Route, as_json

IDLE_SECONDS_MAX: Final = 30.0


async def show(ctx: RequestContext) -> web.StreamResponse:
    return as_json(await available(ctx.console.updates).status())


async def upload(ctx: RequestContext) -> web.StreamResponse:
    head = await available(ctx.console.updates).upload(partial(_read, ctx))
    return as_json({"version": head.manifest.version, "date": head.manifest.date})


async def _read(ctx: RequestContext) -> bytes:
    """Return the next chunk of the request body, or b"" at its end."""
    try:
        async with asyncio.timeout(IDLE_SECONDS_MAX):
            return await ctx.request.content.readany()
    except TimeoutError as error:
        raise bad_request(coded("update.interrupted", "the upload was interrupted")) from error


async def install(ctx: RequestContext) -> web.StreamResponse:
    """Install the uploaded version. The password is required, so that an unattended logged-in
    browser is not enough."""
    fields = await ctx.json()
    await require_password(ctx, str(fields.get("password", "")))
    await available(ctx.console.updates).start_install(fields.get("version"))
    return as_json({})


ROUTES: Final = (
    Route("GET", "/api/update", show),
    Route("PUT", "/api/update", upload),
    Route("POST", "/api/update", install),
)
