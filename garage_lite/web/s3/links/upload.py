"""Serves an upload link.

    GET                          the page
    GET ?name=NAME&size=BYTES    fails as the PUT would; browsers hide a response during an upload
    PUT ?name=NAME&modified=MS   stores the body

Every stored name gets a random suffix that the sender does not learn. Neither a response nor its
timing therefore depends on the names in the folder, and nobody can supply a name such as
`index.html` that has a meaning for a website or an application.

With a random `token` in the query, the suffix derives from that token. A sender who got no response
can then ask again, and gets 208 if the file has arrived.
"""

from __future__ import annotations

import hmac
import re
import unicodedata
from collections import Counter
from contextlib import closing
from typing import Final

from garage_lite.core.errors import AccessDenied, DiskFull, PreconditionFailed, QuotaExceeded
from garage_lite.core.limits import KEY_BYTES_MAX, PUT_BYTES_MAX, UPLOAD_LINK_FILES_MAX
from garage_lite.core.model.file_dates import Headers, with_file_date
from garage_lite.core.store.link_usage import LinkFull, LinkUsage, received
from garage_lite.core.store.share_links import find_link, token_text
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.i18n import size_text
from garage_lite.web.media_types import media_type
from garage_lite.web.s3.body.integrity import DeclaredBody
from garage_lite.web.s3.body.stream import RequestBody
from garage_lite.web.s3.links.icons import badge, icon
from garage_lite.web.s3.links.pages import INVISIBLE, UPLOAD_SCRIPT, Heading, script_reply
from garage_lite.web.s3.links.visit import Refusal, Visit
from garage_lite.web.s3.protocol.request import S3Request

_SUFFIX_BYTES: Final = 5
_STEM_BYTES_MAX: Final = 200
"""Leaves room for the suffix and the extension in a file system's 255 bytes."""
_EXTENSION: Final = re.compile(r"(?<=.)(\.tar)?\.[A-Za-z0-9]{1,16}\Z")
_NUMBER: Final = re.compile("[0-9]{1,18}").fullmatch


def is_from_script(request: S3Request) -> bool:
    return request.method == "PUT" or "name" in request.query


def stored_name(name: str, suffix: str) -> str:
    """Return the last part of a path with the suffix before its extension, or "" if it is empty."""
    name = re.split(r"[/\\]", unicodedata.normalize("NFC", name))[-1]
    name = INVISIBLE.sub("_", name).strip(". ")
    extension = found[0] if (found := _EXTENSION.search(name)) else ""
    stem = name.removesuffix(extension).encode(errors="replace")[:_STEM_BYTES_MAX]
    return name and f"{stem.decode(errors='ignore')}-{suffix}{extension}"


async def serve(visit: Visit) -> HttpResponse:
    request, link, context = visit.request, visit.link, visit.context
    if not is_from_script(request):
        return _page(visit)
    token = request.query.get("token", "").encode(errors="replace")
    seed = link.token.encode() + (token or context.entropy.token(_SUFFIX_BYTES))
    suffix = hmac.digest(link.bucket_id, seed, "sha256")[:_SUFFIX_BYTES]  # Senders lack this id.
    name = stored_name(request.query.get("name", ""), token_text(suffix))
    key = (link.key + name).encode()
    if not name or len(key) > KEY_BYTES_MAX:
        raise Refusal(400, "links.bad_name")
    is_put = request.method == "PUT"
    length = _NUMBER(
        (request.header("content-length") if is_put else request.query.get("size")) or ""
    )
    if length is None:
        raise Refusal(411, "links.no_length")
    size = int(length[0])
    await _authorize(visit, key)
    if token and (await visit.files.existing([key]))[0]:
        return script_reply(208, _room(visit))
    if not received(context.catalog, link).has_room(link, context.links.arriving[link.id] + size):
        raise _full(visit)
    if size > PUT_BYTES_MAX:
        raise Refusal(413, "links.too_large", size=size_text(visit.pages.language, PUT_BYTES_MAX))
    if is_put:
        await _store(visit, key, size)
    return script_reply(200, _room(visit))


async def _authorize(visit: Visit, key: bytes) -> None:
    try:
        await visit.files.require_write(key)
    except AccessDenied as error:
        raise Refusal(403, "links.upload_denied") from error


def _room(visit: Visit) -> str:
    link, context = visit.link, visit.context
    used = received(context.catalog, link).size + context.links.arriving[link.id]
    return size_text(visit.pages.language, max(0, link.limit_bytes - used))


def _full(visit: Visit) -> Refusal:
    if received(visit.context.catalog, visit.link).files >= UPLOAD_LINK_FILES_MAX:
        return Refusal(413, "links.too_many_files")
    return Refusal(413, "links.full", size=_room(visit))


class _CountedBody(RequestBody):
    """A body that is counted against the link's limit after its last byte and before its commit.

    Until then its size is reserved only in memory, so an interrupted upload uses up nothing.
    """

    def __init__(self, visit: Visit, key: bytes, size: int, usage: LinkUsage) -> None:
        exchange = visit.exchange
        super().__init__(exchange.payload, DeclaredBody(size), None, exchange.send_continue)
        self._visit, self._key, self._length, self._usage = visit, key, size, usage
        self.is_counted = False
        self._reserved = Counter({visit.link.id: size})
        visit.context.links.arriving += self._reserved

    async def read(self) -> bytes:
        chunk = await super().read()
        if not chunk and not self.is_counted:
            context, link = self._visit.context, self._visit.link
            await context.catalog.ensure_fresh()
            await _authorize(self._visit, self._key)
            self._release()
            await self._usage.count(link, self._length)
            self.is_counted = True
            self._require_link()  # The counts of a link that was removed meanwhile are gone.
        return chunk

    def close(self) -> None:
        self._release()
        super().close()

    def _require_link(self) -> None:
        context = self._visit.context
        if find_link(context.catalog, self._visit.link.token, context.clock.now_ms()) is None:
            raise Refusal(404, "links.invalid")

    def _release(self) -> None:
        self._visit.context.links.arriving -= self._reserved
        self._reserved.clear()


async def _store(visit: Visit, key: bytes, size: int) -> None:
    context, state = visit.context, visit.context.links
    usage = LinkUsage(state.settings, context.catalog, state.node)
    with closing(_CountedBody(visit, key, size, usage)) as body:
        try:
            await visit.files.write(key, body, _headers(visit.request, key), replaces=())
        except LinkFull as error:
            raise _full(visit) from error
        except QuotaExceeded, DiskFull, PreconditionFailed:
            # After any other error, the file may have been stored.
            if body.is_counted:
                await usage.undo(visit.link, size)
            raise


def _headers(request: S3Request, key: bytes) -> Headers:
    content_type = media_type(None, key)
    headers: Headers = (("content-type", content_type),)
    if re.search(r"[/+](html|xml)\b", content_type):  # It could run scripts in a public bucket.
        headers += (("content-disposition", "attachment"),)
    modified_ms = _NUMBER(request.query.get("modified", ""))
    return with_file_date(headers, int(modified_ms[0])) if modified_ms else headers


def _page(visit: Visit) -> HttpResponse:
    t = visit.pages.t
    heading = Heading(
        t("links.upload_title"),
        badge("up"),
        facts=[f'{t("links.room")} <strong id="room">{_room(visit)}</strong>'],
        expires_ms=visit.link.expires_ms,
        actions=f'<label class="button">{icon("up")}{t("links.choose")}'
        '<input type="file" multiple></label>',
    )
    states = "waiting sent interrupted unreadable retry summary skipped folder"
    texts = " ".join(f'data-{name}="{t(f"links.upload_{name}")}"' for name in states.split())
    content = (
        f"<p>{t('links.upload_hint')}</p>"
        f'<noscript><p class="error">{t("links.needs_script")}</p></noscript>'
        '<p role="status"></p><p id="skipped" aria-live="polite"></p>'
        f'<ul class="uploads" {texts}></ul>'
        f"<script>{UPLOAD_SCRIPT}</script>"
    )
    return visit.pages.page(heading, content)
