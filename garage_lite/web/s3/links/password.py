"""The password of a share link.

The right password redirects to a URL with a proof, `EXPIRY-MAC`, which every node accepts. Its key
is the salted hash of the password, which visitors never see. A cookie would not do: browsers would
add it to the requests of any public page on this origin.
"""

from __future__ import annotations

import hmac
import re
from contextlib import closing
from typing import Final
from urllib.parse import parse_qs

from garage_lite.core.limits import KIB
from garage_lite.core.store.share_links import ShareLink, password_bytes
from garage_lite.web.http.request import WRONG_PASSWORD
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.body.integrity import DeclaredBody
from garage_lite.web.s3.body.stream import RequestBody
from garage_lite.web.s3.links.icons import badge
from garage_lite.web.s3.links.pages import DATA_HEADERS, Heading
from garage_lite.web.s3.links.visit import PROOF, Visit

PROOF_MS: Final = 12 * 3_600_000
_FORM_BYTES_MAX: Final = 8 * KIB


def _proof(link: ShareLink, until_ms: int) -> str:
    mac = hmac.digest(link.password_hash.encode(), f"{link.token} {until_ms}".encode(), "sha256")
    return f"{until_ms}-{mac[:16].hex()}"


def was_entered(visit: Visit) -> bool:
    query = visit.request.query
    if re.fullmatch("[0-9a-f]{32}", query.get(PROOF, "")):  # from `Visit.lasting_url`
        return hmac.compare_digest(query[PROOF], visit.proof_of(query))
    given = re.fullmatch("([0-9]{1,15})-[0-9a-f]{32}", query.get(PROOF, ""))
    return (
        given is not None
        and hmac.compare_digest(given[0], _proof(visit.link, int(given[1])))
        and visit.context.clock.now_ms() < int(given[1])
    )


def form(visit: Visit, problem: str = "", status: int = 403) -> HttpResponse:
    """Return the form, which tells nothing about what is shared. `problem` is a text's key."""
    t = visit.pages.t
    alert = f'<p class="error" role="alert">{t(problem)}</p>' if problem else ""
    content = (
        f'<form method="post"><label for="password">{t("links.password")}</label>'
        '<input id="password" name="password" type="password" required autocomplete="off">'
        f'{alert}<button class="button">{t("links.open")}</button></form>'
    )
    return visit.pages.page(Heading(t("links.needs_password"), badge("lock")), content, status)


async def check(visit: Visit) -> HttpResponse:
    """Respond to the submitted form."""
    exchange, link, state, clock = (
        visit.exchange,
        visit.link,
        visit.context.links,
        visit.context.clock,
    )
    body = RequestBody(exchange.payload, DeclaredBody(None), None, exchange.send_continue)
    with closing(body):
        fields = parse_qs((await body.read_all(_FORM_BYTES_MAX)).decode(errors="replace"))
    limits = ((state.passwords_by_address, visit.address), (state.passwords_by_link, link.id))
    now_s = clock.monotonic_us() / 1e6
    if any(limiter.is_limited(source, now_s) for limiter, source in limits):
        return form(visit, "links.slow_down", 429)
    for limiter, source in limits:  # before the hash, so that concurrent attempts count too
        limiter.failed(source, now_s)
    typed = password_bytes(fields.get("password", [""])[0])
    if not await state.hasher.matches(typed, link.password_hash):
        refusal = form(visit, "links.wrong_password")
        refusal.error_code = WRONG_PASSWORD
        return refusal
    for limiter, source in limits:
        limiter.undo(source)
    location = f"?{PROOF}={_proof(link, clock.now_ms() + PROOF_MS)}"
    return HttpResponse(303, [*DATA_HEADERS, ("Location", location)])
