"""Finds the link of a request, passes the request on by the link's kind, and explains errors."""

from __future__ import annotations

import re
from html import escape
from typing import Final
from urllib.parse import quote

from garage_lite.core.errors import AccountQuotaExceeded, DiskFull, QuotaExceeded, StorageFailed
from garage_lite.core.model.access.settings import Block, blocks
from garage_lite.core.store.files.principal import Principal
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.share_links import LinkKind, ShareLink, find_link
from garage_lite.web.http.request import HttpExchange
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.i18n import translate
from garage_lite.web.s3.links import addresses, assets, folder, password, single, upload
from garage_lite.web.s3.links.icons import badge
from garage_lite.web.s3.links.pages import Heading, Pages, script_reply
from garage_lite.web.s3.links.visit import Refusal, Visit
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import as_s3_error, error_headers
from garage_lite.web.s3.protocol.operations import Scope, find_operation
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.signature import ANONYMOUS

_TOKEN: Final = re.compile(rb"[a-z2-7]*")
"""What follows a token, such as the full stop of a sentence, is ignored."""
_HANDLERS: Final = {
    LinkKind.FILE: single.serve,
    LinkKind.FOLDER: folder.serve,
    LinkKind.UPLOAD: upload.serve,
}
_LOGGED_CODES: Final = {
    403: "AccessDenied",
    404: "NoSuchKey",
    405: "MethodNotAllowed",
    413: "EntityTooLarge",
    429: "SlowDown",
}


async def serve_link(context: S3Context, exchange: HttpExchange) -> HttpResponse:
    """Respond to a request for a link. `explain` turns its errors into responses."""
    request: S3Request = exchange.request
    if request.method == "OPTIONS":
        return script_reply(204)
    method = request.method if request.method in ("HEAD", "PUT") else "GET"
    request.operation = find_operation(method, Scope.OBJECT, {}, {})
    request.verified = ANONYMOUS
    if request.key.startswith(assets.KEY_PREFIX) and (asset := assets.asset_response(request)):
        return asset
    visit = await _visit(context, exchange, request)
    link = visit.link
    if blocks(visit.files.bucket, Block.POLICY):
        raise Refusal(403, "links.blocked")
    if request.key.startswith(addresses.PDF_KEY_PREFIX):  # Its MAC stands for the password too.
        if request.method not in ("GET", "HEAD"):
            raise Refusal(405, "links.wrong_method")
        return await single.serve_pdf(visit)
    if link.password_hash and request.method == "POST":
        return await password.check(visit)
    if request.method != method or (method == "PUT" and link.kind != LinkKind.UPLOAD):
        raise Refusal(405, "links.wrong_method")
    if link.password_hash and not password.was_entered(visit):
        if upload.is_from_script(request):
            raise Refusal(403, "links.password_again")
        return password.form(visit)
    return await _HANDLERS[LinkKind(link.kind)](visit)


async def _visit(context: S3Context, exchange: HttpExchange, request: S3Request) -> Visit:
    client = request.environment.client(request.connection, request.header)
    address = client.address
    await context.catalog.ensure_fresh()
    limiter, now_s = context.links.tokens_by_address, context.clock.monotonic_us() / 1e6
    if limiter.is_limited(address, now_s):
        raise Refusal(429, "links.slow_down")
    link = _link_of(context, request.key)
    if link is None:
        limiter.failed(address, now_s)
        raise Refusal(404, "links.invalid")
    bucket = context.catalog.bucket_by_id(link.bucket_id)
    name = next((alias for alias, _ in bucket.aliases.items()), link.bucket[:16])
    exchange.requester = f"link:{name}/{quote(link.key[:200], errors='replace')}"
    files = Files(context, Principal.of_link(link, client), bucket)
    return Visit(context, exchange, request, _pages(request), link, address, files)


def _link_of(context: S3Context, request_key: bytes) -> ShareLink | None:
    catalog, now_ms = context.catalog, context.clock.now_ms()
    if request_key.startswith(addresses.PDF_KEY_PREFIX):
        return addresses.find_pdf_link(catalog, request_key, now_ms)
    return find_link(catalog, _TOKEN.findall(request_key.lower())[0].decode(), now_ms)


def explain(error: Exception, request: S3Request) -> HttpResponse:
    """Return a page for the visitor. It has none of the details that are meant for the owner."""
    pages, s3_error = _pages(request), as_s3_error(error)
    if isinstance(error, Refusal):
        refusal, code = error, _LOGGED_CODES.get(error.status, "InvalidRequest")
    else:
        refusal, code = Refusal(s3_error.status, _text_of(error, s3_error.status)), s3_error.code
    text = translate(pages.language, refusal.key, **refusal.values)
    if upload.is_from_script(request):
        reply = script_reply(refusal.status, text)
    else:
        advice = f"<p>{pages.t('links.ask_again')}</p>" if refusal.key == "links.invalid" else ""
        content = f"<p>{escape(text)}</p>{advice}"
        reply = pages.page(
            Heading(pages.t("links.unavailable"), badge("warn")), content, refusal.status
        )
    reply.headers += error_headers(s3_error)
    reply.error_code = code
    return reply


def _text_of(error: Exception, status: int) -> str:
    if isinstance(error, AccountQuotaExceeded):
        return "links.account_full"
    if isinstance(error, DiskFull | QuotaExceeded):
        return "links.no_space"
    if isinstance(error, StorageFailed):
        return "links.storage_failed"
    return "links.try_later" if status >= 500 else "links.bad_request"


def _pages(request: S3Request) -> Pages:
    return Pages(request.header("accept-language") or "")
