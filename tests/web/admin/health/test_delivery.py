"""Tests the retries of alerts, and delivery to strict mail and chat servers."""

import asyncio
import json
import ssl
from base64 import b64decode
from contextlib import asynccontextmanager
from email import message_from_string
from email.policy import default

import pytest

from garage_lite.services.alerts.mail import mail
from garage_lite.services.alerts.monitor import HealthMonitor
from garage_lite.services.alerts.outbox import AGE_MS_MAX
from garage_lite.services.alerts.webhook import (
    Mail,
    MessageRejected,
    NotSent,
    PartlySent,
    Webhook,
    _body,
)
from garage_lite.web.admin.handlers.event_messages import sample_message
from tests.web.admin.conftest import lone
from tests.web.admin.health.receivers import LETTER, full, mail_server, webhook
from tests.web.certificates import make_certificate

__all__ = ["lone"]

MESSAGE = sample_message("fr", "Été\r\nBcc: <x@example.org>", "pièce")


async def check_for(monitor, lone, minutes, step=0.5):
    for _ in range(int(minutes / step)):
        await monitor.check()
        lone.disk.clock.us += int(step * 60e6)


@pytest.mark.parametrize(("status", "attempts"), [(404, 1), (302, 1), (429, 5), (503, 5)])
async def test_a_failed_alert_is_not_repeated_at_every_check(lone, status, attempts):
    async with webhook() as hook, webhook() as corrected:
        await lone.do("UpdateAlertSettings", {"webhook": {"url": hook.url}})
        hook.status, monitor = status, HealthMonitor(lone.context)
        full(lone, 4)
        await check_for(monitor, lone, 10)
        assert len(hook.got) == attempts
        await lone.do("UpdateAlertSettings", {"webhook": {"url": corrected.url}})
        await check_for(monitor, lone, 1)
        assert len(corrected.got) == 1


async def test_each_channel_gets_an_alert_once_and_an_old_one_is_given_up(lone):
    async with webhook() as hook, mail_server() as (port, letters):
        by_mail = {**LETTER, "port": port, "to": ["b@example.org"]}
        await lone.do("UpdateAlertSettings", {"webhook": {"url": hook.url}, "mail": by_mail})
        hook.status, monitor = 503, HealthMonitor(lone.context)
        full(lone, 4)
        await monitor.check()
        hook.status = 200
        await check_for(monitor, lone, 2)
        assert (len(hook.got), len(letters)) == (2, 1)
        hook.status = 503
        full(lone, 50)
        await monitor.check()
        lone.disk.clock.us += AGE_MS_MAX * 1000 + 10**6
        await monitor.check()
        assert (len(hook.got), len(letters)) == (3, 2)


@asynccontextmanager
async def strict_server(mechanism="PLAIN", login=b"235 ok"):
    """Provide the port of an SMTP server without 8BITMIME, and the lines that it receives."""
    heard = []

    async def serve(reader, writer):
        writer.write(b"220 here\r\n")
        while (line := await reader.readline()) and not line.lower().startswith(b"quit"):
            heard.append(line.strip())
            reply, verb = b"250 ok", line[:4].upper()
            if verb == b"EHLO":
                reply = b"250-here\r\n250 AUTH " + mechanism.encode()
            elif verb == b"AUTH":
                for _ in range(2 if mechanism == "LOGIN" else 0):
                    writer.write(b"334 \r\n")
                    heard.append((await reader.readline()).strip())
                reply = login
            elif verb == b"DATA":
                writer.write(b"354 go on\r\n")
                heard.append(await reader.readuntil(b"\r\n.\r\n"))
            elif b"<typo@" in line:
                reply = b"550 no such\x1b user"
            writer.write(reply + b"\r\n")
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield server.sockets[0].getsockname()[1], heard


def settings(port, to=("a@example.org",)):
    return Mail("127.0.0.1", port, "none", "s@example.org", to, "zoé", "clé-secrète")


@pytest.mark.parametrize("mechanism", ["PLAIN", "LOGIN"])
async def test_accents_survive_in_the_password_and_the_text(mechanism):
    async with strict_server(mechanism) as (port, heard):
        await mail(settings(port), MESSAGE)
    if mechanism == "PLAIN":
        assert b64decode(heard[1].split()[2]).decode() == "\0zoé\0clé-secrète"
    else:
        assert [b64decode(line).decode() for line in heard[2:4]] == ["zoé", "clé-secrète"]
    letter = message_from_string(heard[-1].decode("ascii"), policy=default)
    assert not MESSAGE.text.isascii() and MESSAGE.sentence in letter.get_content()
    assert letter["Bcc"] is None and letter["Subject"] == MESSAGE.title


@pytest.mark.parametrize(
    ("login", "to", "failure", "text"),
    [
        (b"535 wrong", ["a"], MessageRejected, "username and password (535 wrong)"),
        (b"454 later", ["a"], NotSent, "(454 later)"),
        (b"235 ok", ["typo"], MessageRejected, "typo@example.org (550 no such  user)"),
        (b"235 ok", ["a", "typo"], PartlySent, "for typo@example.org (550"),
    ],
)
async def test_a_refusal_is_named_and_classified(login, to, failure, text):
    async with strict_server(login=login) as (port, _):
        with pytest.raises(NotSent) as caught:
            await mail(settings(port, tuple(f"{name}@example.org" for name in to)), MESSAGE)
    assert type(caught.value) is failure and text in caught.value.message


@pytest.mark.tier("medium")
async def test_mail_is_sent_over_tls(tmp_path, monkeypatch):
    certificate, key = make_certificate(tmp_path, "mail")
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(certificate, key)
    async with mail_server(tls) as (port, letters):
        await mail(Mail("localhost", port, "tls", "s@example.org", ("a@example.org",)), MESSAGE)
    assert len(letters) == 1


def test_google_chat_gets_only_the_text():
    body = _body(Webhook("https://chat.googleapis.com/v1/spaces/A/messages?key=k"), MESSAGE)
    assert json.loads(body) == {"text": MESSAGE.labelled_text}
