"""Tests that alerts are sent by webhook and e-mail, once per event, without exposing secrets."""

from __future__ import annotations

import json
from email import message_from_string
from email.policy import default
from typing import Any

import pytest

from garage_lite.core.errors import QuorumNotReached
from garage_lite.core.health.events import Transition
from garage_lite.core.store.settings import SharedSettings
from garage_lite.services.alerts.monitor import HealthMonitor
from garage_lite.services.alerts.webhook import NotSent, Webhook, post
from garage_lite.web.admin.handlers.event_messages import AlertMessage
from tests.web.admin.conftest import Lone, lone
from tests.web.admin.health.receivers import LETTER, full, mail_server, webhook

__all__ = ["lone"]


async def test_an_event_is_sent_once_when_it_begins_and_when_it_ends(lone: Lone) -> None:
    async with webhook() as hook, mail_server() as (port, letters):
        settings = {
            "language": "fr",
            "webhook": {"url": hook.url},
            "mail": {**LETTER, "port": port, "to": ["b@example.org", "c@example.org"]},
        }
        await lone.do("UpdateAlertSettings", settings)
        watcher = HealthMonitor(lone.context)
        full(lone, 50)
        assert await watcher.check() == []
        full(lone, 4)
        assert [event.turn for event in await watcher.check()] == [Transition.BEGUN]
        assert await watcher.check() == []
        assert await HealthMonitor(lone.context).check() == [], "nor after a restart"
        (trouble,) = (await lone.do("ListClusterTroubles"))["troubles"]
        assert trouble["kind"] == "disk_full" and trouble["detail"]["percent"] == 4
        full(lone, 50)
        assert [event.turn for event in await watcher.check()] == [Transition.ENDED]
        assert (await lone.do("ListClusterTroubles"))["troubles"] == []
        turns = [event["turn"] for event in await lone.do("ListClusterEvents")]
        assert turns == ["ended", "begun"]
    assert len(hook.got) == len(letters) == 2
    kind, body = hook.got[0]
    told = json.loads(body)
    assert kind == "application/json" and told["event"]["kind"] == "disk_full"
    assert "Un disque de attic est plein" in told["text"] == told["content"]
    assert told["text"].startswith("[Garage Lite] Un disque") and "\n\n" in told["text"]
    assert told["text"].count("Un disque de attic") == 1
    letter = message_from_string(letters[0], policy=default)
    assert letter["To"] == "b@example.org, c@example.org"
    assert "[Garage Lite] Un disque de attic est plein" in letter["Subject"]


async def test_what_could_not_be_sent_is_sent_later(lone: Lone) -> None:
    async with webhook() as hook:
        await lone.do("UpdateAlertSettings", {"webhook": {"url": hook.url, "plain": True}})
        hook.status = 500
        watcher = HealthMonitor(lone.context)
        full(lone, 4)
        await watcher.check()
        (failed,) = await lone.do("SendTestAlert")
        assert failed == {"by": "webhook", "error": "127.0.0.1 responded with HTTP status 500."}
        hook.status = 200
        await watcher.check()
        await watcher.check()
    texts = [body for _, body in hook.got]
    assert len(texts) == 3 and texts[0] == texts[2] and "test alert" in texts[1]
    assert texts[2].count("A disk of attic is full") == 1 and hook.got[2][0].startswith(
        "text/plain"
    )


async def test_what_can_not_be_noted_everywhere_is_told_all_the_same(
    lone: Lone, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With most nodes down, no setting can be written, which is exactly when an alert is needed."""
    change = SharedSettings.change

    async def cut_off(*_: Any) -> None:
        raise QuorumNotReached("two nodes are off")

    monkeypatch.setattr(SharedSettings, "change", cut_off)
    watcher = HealthMonitor(lone.context)
    full(lone, 4)
    assert len(await watcher.check()) == 1
    assert await watcher.check() == []
    assert await lone.do("ListClusterEvents") == []
    monkeypatch.setattr(SharedSettings, "change", change)
    assert await watcher.check() == []
    assert len(await lone.do("ListClusterEvents")) == 1


async def test_secrets_are_kept_and_never_shown(lone: Lone) -> None:
    mail = {**LETTER, "security": "tls", "user": "me", "to": ["b@example.org"]}
    body = {"mail": {**mail, "password": "hunter2"}, "webhook": {"url": "https://a.example/s3cr3t"}}
    shown = await lone.do("UpdateAlertSettings", body)
    assert shown["mail"]["hasPassword"] and shown["webhook"]["host"] == "a.example"
    assert "hunter2" not in str(shown) and "s3cr3t" not in str(shown)
    assert (await lone.do("UpdateAlertSettings", {"mail": mail}))["mail"]["hasPassword"]
    elsewhere = {**mail, "host": "evil.example"}
    shown = await lone.do("UpdateAlertSettings", {"mail": elsewhere})
    assert not shown["mail"]["hasPassword"], "it is not sent to another host"
    shown = await lone.do("UpdateAlertSettings", {"mail": {"remove": True}})
    assert shown["mail"] is None and shown["webhook"] is not None


@pytest.mark.parametrize(
    "body",
    [
        {"language": "xx"},
        {"webhook": {"url": "file:///etc/passwd"}},
        {"webhook": {}},
        {"webhook": {"remove": True, "url": "https://example.org"}},
        {"mail": {"to": ["a@b"]}},
        {"mail": {**LETTER, "to": []}},
        {"mail": {**LETTER, "to": ["a@b\nBcc: c@d"]}},
        {"mail": {**LETTER, "to": ["a@b"], "host": "a b"}},
        {"mail": {**LETTER, "to": ["a@b"], "host": "a:smtp"}},
        {"mail": {**LETTER, "to": ["a@b"], "host": "a:70000"}},
        {"mail": {**LETTER, "to": ["a@b"], "port": 70_000}},
        {"mail": {**LETTER, "to": ["a@b"], "password": "x"}},
        {"mail": {**LETTER, "to": ["a@b"], "security": "maybe"}},
    ],
)
async def test_settings_that_can_not_work_are_refused(lone: Lone, body: dict[str, Any]) -> None:
    assert (await lone.refused("UpdateAlertSettings", body)).status == 400
    assert (await lone.do("GetAlertSettings"))["mail"] is None


@pytest.mark.parametrize(
    ("url", "told"),
    [
        ("http://127.0.0.1:1/s3cr3t", "127.0.0.1 can't be reached: the connection was refused."),
        ("http://[::1/s3cr3t", "the webhook can't be reached: the address is not valid."),
        ("ftp://there/s3cr3t", "there can't be reached: the address is not valid."),
    ],
)
async def test_a_webhook_that_fails_is_told_in_words(url: str, told: str) -> None:
    with pytest.raises(NotSent) as failure:
        await post(Webhook(url), AlertMessage("", "text", {}, "text"))
    assert failure.value.message == told


async def test_a_mail_server_may_be_written_with_its_port(lone) -> None:
    for typed, expected in {
        " smtp.example.org:2525 ": ("smtp.example.org", 2525),
        "[::1]:2525": ("::1", 2525),
        "::1": ("::1", 465),
    }.items():
        mail = {"host": typed, "security": "tls", "sender": "a@b", "to": ["a@b"]}
        shown = (await lone.do("UpdateAlertSettings", {"mail": mail}))["mail"]
        assert (shown["host"], shown["port"]) == expected
