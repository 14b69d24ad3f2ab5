"""The settings of the alert channels, and requests to a webhook or a heartbeat address."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

import aiohttp

from garage_lite.core.errors import Unavailable
from garage_lite.core.text.message import said
from garage_lite.outgoing.client import SHORT_SECONDS, new_session
from garage_lite.outgoing.failures import FAILURES, describe_failure, host_of, retry_after_seconds
from garage_lite.web.admin.handlers.event_messages import AlertMessage

SEND_SECONDS: Final = SHORT_SECONDS
_TEMPORARY_STATUSES: Final = (408, 425, 429)
"""The statuses below 500 that invite a retry."""
_UNKNOWN_CHECK: Final = b"OK (not found)"
"""The body with which Healthchecks answers for an unknown check, with status 200."""
_GOOGLE_CHAT: Final = "chat.googleapis.com"


class NotSent(Unavailable):
    """The message could not be sent."""

    http_status = 0
    """The status of the webhook's response, or 0 if there was none."""
    retry_after_s = 0
    """The pause that the response asks for."""


class MessageRejected(NotSent):
    """The server refused the message. The cause is probably a setting, but may be an outage."""

    is_final = False
    """Whether the protocol forbids repeating the message. No HTTP status does."""


class PartlySent(NotSent):
    """The message reached only some of its recipients."""

    deferred: tuple[str, ...] = ()
    """The recipients for which the server may accept it later."""


@dataclass(frozen=True, slots=True)
class Webhook:
    url: str = field(repr=False)
    """The URL often contains a secret."""
    plain: bool = False
    """Send plain text, as ntfy expects, instead of the JSON that chat services expect."""


@dataclass(frozen=True, slots=True)
class Mail:
    host: str
    port: int
    security: str
    """ "tls", "starttls" or "none"."""
    sender: str
    to: tuple[str, ...]
    user: str = ""
    password: str = field(default="", repr=False)


async def post(webhook: Webhook, message: AlertMessage) -> None:
    """Send a message to a webhook. Raises NotSent, whose message does not contain the URL."""
    headers = {"Content-Type": "text/plain; charset=utf-8" if webhook.plain else "application/json"}
    async with webhook_session() as session:
        await post_body(session, webhook.url, _body(webhook, message), headers)


def webhook_session() -> aiohttp.ClientSession:
    return new_session(SEND_SECONDS)


async def post_body(
    session: aiohttp.ClientSession, url: str, body: bytes, headers: Mapping[str, str]
) -> None:
    """Post `body` without following redirects. Raises NotSent unless the status is 2xx."""
    with _explaining(url):
        async with session.post(url, data=body, headers=headers, allow_redirects=False) as response:
            _check_status(url, response)


async def ping(url: str) -> None:
    """Send one heartbeat, under the rules of `post_body`. Raises NotSent."""
    with _explaining(url):
        async with (
            webhook_session() as session,
            session.get(url, allow_redirects=False) as response,
        ):
            _check_status(url, response)
            if (await response.content.read(100)).strip() == _UNKNOWN_CHECK:
                raise MessageRejected(said(t"{_host(url)} has no check with this address."))


@contextmanager
def _explaining(url: str) -> Iterator[None]:
    try:
        yield
    except (*FAILURES, ValueError) as error:
        raise NotSent(describe_failure(_host(url), error)) from None


def _check_status(url: str, response: aiohttp.ClientResponse) -> None:
    if not 200 <= (status := response.status) < 300:
        failure = NotSent if status >= 500 or status in _TEMPORARY_STATUSES else MessageRejected
        refusal = failure(said(t"{_host(url)} responded with HTTP status {status}."))
        refusal.http_status, refusal.retry_after_s = status, retry_after_seconds(response.headers)
        raise refusal


def _body(webhook: Webhook, message: AlertMessage) -> bytes:
    text = message.labelled_text
    if webhook.plain:
        return f"{text}\n".encode()
    if _host(webhook.url).removesuffix(".") == _GOOGLE_CHAT:  # it rejects unknown fields
        return json.dumps({"text": text}).encode()
    # Each other chat service reads one of these fields and ignores the others.
    return json.dumps({"text": text, "content": text, "event": message.event}).encode()


def _host(url: str) -> str:
    return host_of(url, "the webhook")
