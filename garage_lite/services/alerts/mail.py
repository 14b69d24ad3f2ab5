"""Sends alerts by email. It is imported on first use, to save the memory that the email libraries
take.
"""

from __future__ import annotations

import asyncio
import re
import smtplib
import socket
import ssl
from base64 import b64encode
from collections.abc import Mapping
from contextlib import closing, suppress
from email.header import Header
from email.message import EmailMessage
from email.utils import formatdate, make_msgid
from typing import Any, Final

from garage_lite.core.text.message import said
from garage_lite.outgoing.failures import describe_failure
from garage_lite.outgoing.trust import own_context
from garage_lite.services.alerts.webhook import (
    SEND_SECONDS,
    Mail,
    MessageRejected,
    NotSent,
    PartlySent,
)
from garage_lite.web.admin.handlers.event_messages import AlertMessage

MAIL_SECONDS: Final = 4 * SEND_SECONDS
"""The limit for a whole conversation with the server."""
_OVER_QUOTA: Final = re.compile(r"552 |5\d\d 5\.(2\.2|4\.5)\b")
"""A full mailbox or a daily limit. Servers report them as permanent, but they pass."""
_ABOUT_MESSAGE: Final = (
    smtplib.SMTPAuthenticationError,
    smtplib.SMTPSenderRefused,
    smtplib.SMTPDataError,
)
"""A refusal at an earlier stage says only that the server takes no mail at the moment."""


async def mail(settings: Mail, message: AlertMessage) -> None:
    """Send a message by email. Raises NotSent."""
    email_message = EmailMessage()
    # EmailMessage's own folding can lose a space between two encoded words.
    email_message.set_raw("Subject", Header(message.title, header_name="Subject").encode())
    email_message["From"] = settings.sender
    email_message["To"] = ", ".join(settings.to)
    email_message["Date"] = formatdate()
    email_message["Message-ID"] = make_msgid(domain=settings.sender.rpartition("@")[2] or None)
    email_message["Auto-Submitted"] = "auto-generated"
    # Not every server accepts 8-bit text.
    email_message.set_content(message.text, cte="quoted-printable")
    host = settings.host
    try:
        refused = await _deliver_in_time(settings, email_message)
    except smtplib.SMTPRecipientsRefused as error:
        text = said(t"{host} refused the message for {_listed(error.recipients)}.")
        raise _failure(text, *error.recipients.values()) from error
    except smtplib.SMTPResponseException as error:
        is_login = isinstance(error, smtplib.SMTPAuthenticationError)
        what = "the username and password" if is_login else "the message"
        reply = error.smtp_code, error.smtp_error
        text = said(t"{host} did not accept {what:message} ({_reply_text(*reply)}).")
        raise _failure(text, reply, may_be_final=isinstance(error, _ABOUT_MESSAGE)) from error
    except ssl.SSLCertVerificationError as error:
        raise MessageRejected(describe_failure(host, error)) from error
    except (smtplib.SMTPNotSupportedError, ValueError) as error:
        raise MessageRejected(
            said(t"The message can't be sent through {host}: {error:message}")
        ) from error
    except OSError as error:
        raise NotSent(
            said(t"The message could not be sent through {host}: {error:message}")
        ) from error
    if refused:
        partly = PartlySent(
            said(
                t"{host} refused the message for {_listed(refused)}. It accepted the other"
                t" recipients."
            )
        )
        partly.deferred = tuple(each for each, reply in refused.items() if not _is_final(*reply))
        raise partly


def _is_final(code: int, text: bytes | str) -> bool:
    return code >= 500 and not _OVER_QUOTA.match(_reply_text(code, text))


def _failure(text: str, *replies: tuple[int, bytes | str], may_be_final: bool = True) -> NotSent:
    if any(code < 500 for code, _ in replies):
        return NotSent(text)
    rejection = MessageRejected(text)
    rejection.is_final = may_be_final and all(_is_final(*reply) for reply in replies)
    return rejection


def _listed(refused: Mapping[str, tuple[int, bytes]]) -> str:
    return ", ".join(f"{address} ({_reply_text(*reply)})" for address, reply in refused.items())


def _reply_text(code: int, text: bytes | str) -> str:
    """Return a server's reply as one short, printable line."""
    text = text if isinstance(text, str) else text.decode(errors="replace")
    return f"{code} " + "".join(each if each.isprintable() else " " for each in text[:200])


async def _deliver_in_time(
    settings: Mail, email_message: EmailMessage
) -> Mapping[str, tuple[int, bytes]]:
    """smtplib limits only each read, so a server that answers byte by byte would keep the thread.
    Its connection is therefore shut down at the deadline."""
    opened: list[smtplib.SMTP] = []
    try:
        async with asyncio.timeout(MAIL_SECONDS):
            return await asyncio.to_thread(_deliver, settings, email_message, opened)
    except TimeoutError as error:
        raise NotSent(said(t"{settings.host} did not respond in time.")) from error
    finally:
        for connection in filter(None, (server.sock for server in opened)):
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


def _deliver(
    settings: Mail, email_message: EmailMessage, opened: list[smtplib.SMTP]
) -> Mapping[str, tuple[int, bytes]]:
    """Send the message, and return the server's reply for each recipient that it refused."""

    class Plain(smtplib.SMTP):
        def connect(self, *arguments: Any, **options: Any) -> tuple[int, bytes]:
            opened.append(self)  # The constructor already waits for the server's greeting.
            return super().connect(*arguments, **options)

    class Secure(smtplib.SMTP_SSL, Plain):
        pass

    if settings.security == "tls":
        server: smtplib.SMTP = Secure(
            settings.host, settings.port, timeout=SEND_SECONDS, context=own_context()
        )
    else:
        server = Plain(settings.host, settings.port, timeout=SEND_SECONDS)
    with closing(server):
        if settings.security == "starttls":
            server.starttls(context=own_context())
        if settings.user:
            _log_in(server, settings.user, settings.password)
        refused = server.send_message(email_message)
        with suppress(OSError):  # the server has accepted the message, so it must not be repeated
            server.quit()
        return refused


def _log_in(server: smtplib.SMTP, user: str, password: str) -> None:
    """Authenticate. smtplib can only send ASCII, but credentials are UTF-8 (RFC 4616)."""
    if (user + password).isascii():
        server.login(user, password)
        return
    server.ehlo_or_helo_if_needed()
    offered = server.esmtp_features.get("auth", "").upper().split()
    if "PLAIN" in offered:
        code, reply = server.docmd("AUTH PLAIN", _base64(f"\0{user}\0{password}"))
    elif "LOGIN" in offered:
        code, reply = server.docmd("AUTH LOGIN")
        for answer in (user, password):
            if code == 334:
                code, reply = server.docmd(_base64(answer))
    else:
        raise smtplib.SMTPNotSupportedError("it offers neither AUTH PLAIN nor AUTH LOGIN.")
    if code != 235:
        raise smtplib.SMTPAuthenticationError(code, reply)


def _base64(text: str) -> str:
    return b64encode(text.encode()).decode()
