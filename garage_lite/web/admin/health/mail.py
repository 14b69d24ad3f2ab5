"""Sends alerts by email. It is imported on first use, to save the memory that the email libraries
take.
"""

from __future__ import annotations

import asyncio
import smtplib
from email.message import EmailMessage
from email.utils import formatdate, make_msgid

from garage_lite.web.admin.health.messages import AlertMessage
from garage_lite.web.admin.health.webhook import SEND_SECONDS, Mail, NotSent
from garage_lite.web.http.tls import client_context


async def mail(settings: Mail, message: AlertMessage) -> None:
    """Send a message by email. Raises NotSent."""
    email_message = EmailMessage()
    email_message["Subject"] = message.title
    email_message["From"] = settings.sender
    email_message["To"] = ", ".join(settings.to)
    email_message["Date"] = formatdate()
    email_message["Message-ID"] = make_msgid(domain=settings.sender.rpartition("@")[2] or None)
    email_message["Auto-Submitted"] = "auto-generated"
    email_message.set_content(message.text)
    try:
        await asyncio.to_thread(_deliver, settings, email_message)
    except smtplib.SMTPAuthenticationError as error:
        raise NotSent(f"{settings.host} does not accept this user and password.") from error
    except smtplib.SMTPRecipientsRefused as error:
        raise NotSent(f"{settings.host} does not accept any of the receivers.") from error
    except (OSError, smtplib.SMTPException, ValueError) as error:
        raise NotSent(f"{settings.host} does not take the message: {error}") from error


def _deliver(settings: Mail, email_message: EmailMessage) -> None:
    if settings.security == "tls":
        server: smtplib.SMTP = smtplib.SMTP_SSL(
            settings.host, settings.port, timeout=SEND_SECONDS, context=client_context()
        )
    else:
        server = smtplib.SMTP(settings.host, settings.port, timeout=SEND_SECONDS)
    with server:
        if settings.security == "starttls":
            server.starttls(context=client_context())
        if settings.user:
            server.login(settings.user, settings.password)
        server.send_message(email_message)
