"""Routes requests on the console's ports, which are the admin port and `[console] bind_addr`.

    /                       the console; /login and /setup/... lead to it
    /static/...             static files; public
    /api/...                endpoints that the pages need in addition to the Admin API
    /v2/..., /metrics       the Admin API, for a logged-in user; an operation's declaration says
                            whether it also requires the password
    /status, /manual/...    public
    /dav/...                WebDAV, for an access key; it ignores cookies
    all paths of the admin port (web/admin/service.py), for a client with a token

A request to an Admin API path goes directly to that API if it has a token, or if it has neither a
session cookie nor the console's marker header. Such a request carries no ambient credentials that a
cross-site page could abuse. All other requests must first pass the Host and Origin check.
"""

from __future__ import annotations

import asyncio
import importlib
import json
import logging
from functools import cache, partial
from typing import Any, Final
from urllib.parse import unquote

from aiohttp import web

from garage_lite.core.disk.fs.causes import describe
from garage_lite.core.disk.monitor import NO_SPACE_ERRNOS
from garage_lite.core.errors import GarageLiteError
from garage_lite.web.admin import manual
from garage_lite.web.admin.handlers.addresses import PROXY_SETTING
from garage_lite.web.admin.operations import call
from garage_lite.web.admin.protocol.errors import AdminError, WrongMethod, as_admin_error
from garage_lite.web.admin.request_log import ACCOUNT, MAY_REPEAT, NOTE
from garage_lite.web.admin.service import DOCUMENT, TRUSTED, requested_operation
from garage_lite.web.console.auth.origin_check import OriginRejection, RequestOrigin
from garage_lite.web.console.handlers import audit
from garage_lite.web.console.handlers.credentials import (
    identify,
    refuse_own_lockout,
    refuse_own_reset,
    require_password,
)
from garage_lite.web.console.state.context import (
    HEADERS,
    MARKER_HEADER,
    SESSION_COOKIE,
    AccessLevel,
    Console,
    RequestContext,
    Route,
    as_json,
)
from garage_lite.web.console.state.page import error_page, see_other
from garage_lite.web.console.state.static_files import static_response
from garage_lite.web.http.redaction import redacted
from garage_lite.web.http.request import NOBODY
from garage_lite.web.i18n import LANGUAGES
from garage_lite.web.server_messages import messages_in, translations
lazy from garage_lite.web.console import offline
lazy from garage_lite.web.console.dav.service import Drive
lazy from garage_lite.web.console.handlers.member_operations import call_as_member, require_rule
lazy from garage_lite.web.console.routes import ROUTES, Routes

log = logging.getLogger(__name__)

_ADMIN_PATHS: Final = ("/health", "/minio/health/live", "/check", "/metrics")
_ADMIN_PREFIXES: Final = ("/v0/", "/v1/", "/v2/")
_PASSWORD_HEADER: Final = "X-Garage-Lite-Password"
"""The header that carries the password. Its value is percent-encoded, because headers are limited
to ASCII."""
_CONFIRM_HEADER: Final = "X-Garage-Lite-Confirm"
"""Has the password checked for any request. A dialog asks for it where a request that is usually
harmless, such as UpdateBucket, would delete something."""
_LANGUAGE_HEADER: Final = "X-Garage-Lite-Language"
"""The language of the page that asks. Without it, no response has translations."""
_OFFLINE_HEADER: Final = "X-Garage-Lite-Offline"
"""Tells the pages `RequestContext.offline`, so that the banner comes with the first old data."""


@cache
def _load_routes() -> Routes:
    return ROUTES


async def serve(console: Console, request: web.BaseRequest) -> web.StreamResponse:
    """Handle a request on one of the console's ports."""
    if is_drive_request(request):
        return await _serve_drive(console, request)
    if _is_direct_api_request(request):
        if console.node is not None:
            return await console.node.api.serve(request)
        if request.path.startswith(manual.PATH):
            return await _manual(request)
        return _json_error(
            AdminError("ServiceUnavailable", "The node is not running yet."), request
        )
    ctx = RequestContext(console, request)
    request[ACCOUNT] = NOBODY
    try:
        response = await _dispatch(ctx)
    except (AdminError, GarageLiteError) as error:
        response = _error_response(as_admin_error(error), ctx)
    except ConnectionError:
        raise
    except Exception as error:
        log.exception("%s %s failed", request.method, redacted(request.path))
        response = _error_response(_unexpected(error, console), ctx)
    audit.record(ctx, response)
    is_reading = request.method in ("GET", "HEAD") or not ctx.is_audited
    request[MAY_REPEAT] = is_reading and not request.path.startswith("/api/objects/")
    if not response.prepared:
        await _add_translations(response, ctx)
        _finish(response, request)
        if ctx.offline is not None and ctx.session is not None:
            response.headers[_OFFLINE_HEADER] = json.dumps(ctx.offline)
    return response


def is_drive_request(request: web.BaseRequest) -> bool:
    """Office asks the top of the server whether it speaks WebDAV."""
    path = request.path
    return path.startswith("/dav/") or path == "/dav" or (request.method, path) == ("OPTIONS", "/")


async def _serve_drive(console: Console, request: web.BaseRequest) -> web.StreamResponse:
    if console.drive is None:  # It is imported on first use, to save memory.
        await asyncio.to_thread(importlib.import_module, "garage_lite.web.console.dav.service")
    console.drive = console.drive or Drive(console).serve
    return await console.drive(request)


async def _manual(request: web.BaseRequest) -> web.Response:
    """Serve a page of the manual, which is available before the node runs."""
    found = await asyncio.to_thread(manual.resource, request.path, request.query.get("q", ""))
    if found is None:
        return _json_error(AdminError("NoSuchEndpoint", "The manual has no such page."), request)
    headers = {**HEADERS, "Content-Security-Policy": manual.CONTENT_SECURITY_POLICY}
    return web.Response(body=found.body, headers={**headers, "Content-Type": found.content_type})


def _is_direct_api_request(request: web.BaseRequest) -> bool:
    path = request.path
    if path == "/status" or path.startswith(manual.PATH):
        return True
    if path not in _ADMIN_PATHS and not path.startswith(_ADMIN_PREFIXES):
        return False
    return (
        "Authorization" in request.headers
        or (SESSION_COOKIE not in request.cookies and MARKER_HEADER not in request.headers)
        or request.method == "OPTIONS"
    )


def _unexpected(error: Exception, console: Console) -> AdminError:
    if isinstance(error, OSError) and error.errno in NO_SPACE_ERRNOS:
        return AdminError("ServiceUnavailable", describe(error, console.account.directory))
    return AdminError(
        "InternalError", "An internal error occurred. See the node's log for details."
    )


async def _dispatch(ctx: RequestContext) -> web.StreamResponse:
    console, request = ctx.console, ctx.request
    path = request.path
    info = RequestOrigin(
        method=request.method,
        host=request.headers.get("Host", ""),
        origin=request.headers.get("Origin"),
        content_type=request.headers.get("Content-Type", ""),
        marked=MARKER_HEADER in request.headers,
        secure=request.secure,
        fronted=console.is_fronted(request),
    )
    is_api = path in _ADMIN_PATHS or path.startswith(_ADMIN_PREFIXES)
    route = None
    if not is_api and not path.startswith("/static/"):
        if not _load_routes.cache_info().currsize:
            await asyncio.to_thread(_load_routes)
        route, ctx.path_params = _load_routes().find(request.method, path)
    https = console.node.admin.domain if request.secure and console.node is not None else None
    refusal = console.origin_check.rejection(
        info,
        form=route is not None and route.form,
        domain_url=None if https is None else https.console_url(),
        away_url=console.node.admin.catalog.setting(PROXY_SETTING) if console.node else None,
    )
    if refusal is not None:
        return await _rejection_response(refusal, ctx)
    if path.startswith("/static/"):
        name = path.removeprefix("/static/")
        file = static_response(request, name) if request.method in ("GET", "HEAD") else None
        if file is None:
            raise AdminError("NoSuchEndpoint", "There is nothing at this path.")
        return file
    return await _authorized(ctx, route)


async def _authorized(ctx: RequestContext, route: Route | None) -> web.StreamResponse:
    """Check who asks, and call `route`, or the Admin API if that is None."""
    request, access = ctx.request, AccessLevel.ADMIN if route is None else route.access
    node, is_refused = ctx.console.node, False
    if node is not None and node.admin.workers.copy_check.is_cut_off():
        is_refused = await offline.enter(ctx, route)
    await identify(ctx)
    if ctx.session is not None:
        request[ACCOUNT] = ctx.user_name
    if ctx.session is None and access is not AccessLevel.PUBLIC:
        if route is not None and not request.path.startswith("/api/"):
            return see_other("/login")
        if ctx.unverified is not None:
            raise ctx.unverified
        return as_json({"code": "LoginNeeded", "message": "Log in first."}, 401)
    _identify_operation(ctx, route)
    ctx.on_json = partial(audit.note_fields, ctx)
    ctx.on_json(dict(request.query))
    if is_refused and ctx.refusal is not None:
        raise ctx.refusal
    if ctx.is_member and access is AccessLevel.ADMIN:
        require_rule(None if route is not None else ctx.operation)
    is_confirmed = ctx.session is not None and _CONFIRM_HEADER in request.headers
    if is_confirmed or (ctx.operation is not None and ctx.operation.password):
        await require_password(ctx, unquote(request.headers.get(_PASSWORD_HEADER, "")))
    if route is None:
        request[TRUSTED] = lambda name, parameters: _call_operation(ctx, name, parameters)
        return await ctx.node.api.serve(request)
    return await route.handler(ctx)


async def _call_operation(ctx: RequestContext, name: str, parameters: Any) -> Any:
    audit.note_parameters(ctx, parameters)
    if not ctx.is_member:
        if name == "ResetAccount":
            refuse_own_reset(ctx, parameters)
        elif name == "UpdateAccount":
            await refuse_own_lockout(ctx, parameters)
        return await call(ctx.node.admin, name, parameters)
    return await call_as_member(ctx, name, parameters)


def _identify_operation(ctx: RequestContext, route: Route | None) -> None:
    """Look up the Admin API operation that the request calls, directly or through `route`."""
    node = ctx.console.node
    name = requested_operation(ctx.request) if route is None else route.operation
    if name is not None and node is not None:
        ctx.operation = node.admin.operations.get(name)
    if route is None:
        # Without a node no operation runs, and pages keep polling with POST.
        is_reading = ctx.operation is not None and ctx.operation.audit_text is None
        ctx.is_audited = node is not None and not is_reading


async def _rejection_response(refusal: OriginRejection, ctx: RequestContext) -> web.StreamResponse:
    message = ctx.t(f"guard.{refusal.code}")
    if refusal.code == "wrong_host":
        advice = "guard.name_in_file" if ctx.console.machine is None else "guard.name_in_settings"
        message += f" {ctx.t('guard.name_of_vpn')} {ctx.t(advice)}"
    elif refusal.code == "wrong_origin":
        message += f" {ctx.t('guard.proxy')}"
    message = await ctx.with_home_urls(message)
    if ctx.request.path.startswith("/api/"):
        return as_json({"code": refusal.code, "message": message}, refusal.status)
    return web.Response(status=refusal.status, text=message + "\n")


def _error_response(error: AdminError, ctx: RequestContext) -> web.StreamResponse:
    if error.status != 403 or NOTE not in ctx.request:  # a wrong password has its own note
        ctx.request[NOTE] = error.code
    if ctx.request.path.startswith(("/api/", *_ADMIN_PREFIXES)):
        return _json_error(error, ctx.request)
    return error_page(ctx, error.status, error.message)


def _json_error(error: AdminError, request: web.BaseRequest) -> web.Response:
    response = as_json(error.as_json(), error.status)
    if isinstance(error, WrongMethod):
        response.headers["Allow"] = error.method
    return response


async def _add_translations(response: web.StreamResponse, ctx: RequestContext) -> None:
    """Wrap a JSON response together with the translations of its messages, if it has any.

    An English page gets them too, because the console has its own words for nodes and buckets.
    """
    language = ctx.request.headers.get(_LANGUAGE_HEADER, "")
    if language not in LANGUAGES or not isinstance(response, web.Response):
        return
    if messages := list(messages_in(document := response.get(DOCUMENT))):
        found = await asyncio.to_thread(translations, language, messages)  # It may read a catalog.
        if found:
            wrapped = {"serverTranslations": found, "value": document}
            response.body = json.dumps(wrapped, ensure_ascii=False).encode()


def _finish(response: web.StreamResponse, request: web.BaseRequest) -> None:
    """Add the headers that every response has. Headers set by the handler take precedence."""
    for name, value in HEADERS.items():
        response.headers.setdefault(name, value)
    response.headers.setdefault("Cache-Control", "no-store")
    if request.secure:  # browsers warn about this header without TLS
        response.headers["Cross-Origin-Opener-Policy"] = "same-origin"
    if response.status >= 400 and not request.content.is_eof():
        response.force_close()  # the client could keep sending the body forever
