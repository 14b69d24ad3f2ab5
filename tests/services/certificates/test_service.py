"""Tests the service with a shell script in place of lego, and without ports."""

from __future__ import annotations

import asyncio
import ssl
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from garage_lite.core.errors import BadRequest
from garage_lite.services.certificates.diagnosis import Reply
from garage_lite.services.certificates.schedule import HOUR_MS
from garage_lite.services.certificates.x509 import read_leaf
from garage_lite.system import SystemClock
from tests.services.certificates.orders import issuing, outcome
from tests.services.certificates.scripted import SETTINGS, UNRESOLVED, running
from tests.support.waiting import until_async

__all__ = ["issuing"]

RATE_LIMITED = "echo 'acme: error: 429 :: urn:ietf:params:acme:error:rateLimited :: no'; exit 1"


async def test_the_backoff_survives_a_restart(tmp_path):
    async with running(tmp_path, f"env > {tmp_path}/env; {RATE_LIMITED}") as service:
        await service.change(lambda _: SETTINGS)
        first = await outcome(service)
    assert first.record.error.startswith("The certificate authority's rate limit was reached.")
    assert first.due_ms > SystemClock().now_ms() + 2 * HOUR_MS
    environment = await until_async((tmp_path / "env").read_text)
    assert "LD_LIBRARY_PATH" not in environment and "GARAGE_" not in environment
    async with running(tmp_path, RATE_LIMITED) as service:
        assert service.settings == SETTINGS and service.certificates() == [first]
        await service.retry(force=False)
        assert (await outcome(service)).record.failures == 2


async def test_stopping_ends_lego_and_does_not_delay_the_order(tmp_path):
    pid_file = tmp_path / "pid"
    async with running(tmp_path, f"echo $$ > {pid_file}; exec sleep 600") as service:
        await service.change(lambda _: SETTINGS)
        pid = await until_async(lambda: pid_file.exists() and pid_file.read_text().strip())
    assert not await asyncio.to_thread(Path(f"/proc/{pid}").exists)
    async with running(tmp_path, RATE_LIMITED) as service:
        assert (await outcome(service)).record.failures == 1


async def test_the_owner_can_order_while_the_clock_is_not_trusted(tmp_path):
    async with running(tmp_path, RATE_LIMITED, is_clock_sane=False) as service:
        await service.change(lambda _: SETTINGS)
        assert (await outcome(service)).record.failures == 1


async def test_refused_settings_change_nothing(tmp_path):
    async with running(tmp_path, RATE_LIMITED) as service:
        with pytest.raises(BadRequest, match="PEM"):
            await service.change(lambda _: replace(SETTINGS, ca_certificate="not a certificate"))
        with pytest.raises(BadRequest, match="No domain is set"):
            await service.retry(force=False)
        assert service.settings is None
    assert not await asyncio.to_thread((tmp_path / "https").exists)


async def test_expected_forwarding_is_remembered(tmp_path):
    async with running(tmp_path, RATE_LIMITED) as service:
        service.ports.restrict_http_port = Mock()
        await service.expect_forwarding()
        service.ports.restrict_http_port.assert_called_once()
    assert await asyncio.to_thread((tmp_path / "https").is_dir)


async def test_damaged_files_are_reported_and_replaced(tmp_path):
    def damage():
        (tmp_path / "https/certificates").mkdir(parents=True)
        (tmp_path / "https/settings.json").write_text("{")
        (tmp_path / "https/certificates/records.json").write_text("[1]")

    await asyncio.to_thread(damage)
    async with running(tmp_path, "exit 0") as service:
        ((_, reason),) = service.problems()
        assert "settings.json can't be read" in reason and service.errors() == [reason]
        await service.change(lambda _: SETTINGS)
        assert "without a readable certificate" in (await outcome(service)).record.error
        assert service.errors() == []


async def test_what_lego_cannot_do_is_refused_unless_it_is_set_already(tmp_path):
    hetzner = replace(
        SETTINGS,
        challenge="dns-01",
        dns_provider="hetzner",
        dns_credentials={"HETZNER_API_TOKEN": "t"},
    )
    async with running(tmp_path, RATE_LIMITED) as service:
        with pytest.raises(BadRequest, match="can't use Hetzner"):
            await service.change(lambda _: hetzner)
        with pytest.raises(BadRequest, match="Enter an email address"):
            await service.change(lambda _: replace(SETTINGS, email=""))
        assert service.settings is None
        service.settings, service.lego.obtain = hetzner, AsyncMock(side_effect=OSError)
        await service.change(lambda old: replace(old, public_console=True))
        assert service.settings.public_console


async def test_an_address_that_changed_during_a_restart_alerts(tmp_path, monkeypatch):
    def answer(reply):
        replies = {"203.0.113.5": {443: reply}}
        service.ports.observe.return_value = replace(
            UNRESOLVED, addresses=[*replies], replies=replies
        )

    monkeypatch.setattr("garage_lite.services.certificates.monitor.CHECK_SECONDS", 0.01)
    async with running(tmp_path, RATE_LIMITED) as service:
        answer(Reply.HERE)
        await service.change(lambda _: SETTINGS)
        await until_async((tmp_path / "https/checks.json").exists)
    async with running(tmp_path, RATE_LIMITED) as service:
        answer(Reply.NONE)
        alert = await until_async(lambda: dict(service.problems()).get("dns"))
        assert "does not lead to this node" in alert and service.errors() == [alert]
        answer(Reply.HERE)
        await service.retry(force=False)
        assert service.errors() == []


async def orders(directory):
    return len(await asyncio.to_thread((directory / "orders").read_text))


async def test_one_node_orders_for_all(tmp_path, issuing, monkeypatch):
    monkeypatch.setattr("garage_lite.services.certificates.service.PEER_POLL_SECONDS", 0.01)
    nodes = {b"down": None}
    slow = f"{issuing}; until [ -e {tmp_path}/go ]; do sleep 0.05; done"
    async with (
        running(tmp_path / "a", issuing, nodes=nodes) as waiting,
        running(tmp_path / "b", slow, nodes=nodes) as ordering,
        running(tmp_path / "c", RATE_LIMITED, nodes=nodes) as failed,
    ):
        await failed.change(lambda _: SETTINGS)
        assert (await outcome(failed)).record.error
        await ordering.change(lambda _: SETTINGS)
        await until_async((tmp_path / "orders").exists)
        ordering.answer_peer = AsyncMock(wraps=ordering.answer_peer)
        await waiting.change(lambda _: SETTINGS)
        await until_async(lambda: ordering.answer_peer.await_count > 1)
        await asyncio.to_thread((tmp_path / "go").touch)
        await until_async(lambda: failed.store.covers("box.test"))
        assert await outcome(waiting) == await outcome(ordering) == await outcome(failed)
        assert await orders(tmp_path) == 1
        await waiting.retry(force=True)
        assert not (await outcome(waiting)).record.error and await orders(tmp_path) == 2
        await asyncio.to_thread((tmp_path / "a/https/certificates/box.test.pem").write_text, "x")
        await ordering.retry(force=True)
        assert not (await outcome(ordering)).record.error and await orders(tmp_path) == 3


@pytest.mark.parametrize(
    ("start", "expected"), [("2020-01-01T00:00:00Z", 2), ("2999-01-01T00:00:00Z", 1), (None, 1)]
)
async def test_the_authority_can_ask_for_an_early_renewal(tmp_path, issuing, start, expected):
    async def respond(request):
        paths.append(request.path)
        if request.path == "/dir":
            return web.json_response({"renewalInfo": f"https://{request.host}/ari/"})
        return web.json_response({"suggestedWindow": {"start": start}})

    paths, tls = [], ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "box.test.crt", tmp_path / "box.test.key")
    root = await asyncio.to_thread((tmp_path / "box.test.crt").read_text)
    server = RawTestServer(respond)
    await server.start_server(ssl=tls)
    async with server, running(tmp_path, issuing) as service:
        url = str(server.make_url("/dir"))
        await service.change(lambda _: replace(SETTINGS, directory_url=url, ca_certificate=root))
        await outcome(service)
        await service._follow_renewal_info(SystemClock().now_ms())
        await service.retry(force=False)
        assert not (await outcome(service)).record.error and await orders(tmp_path) == expected
    assert paths == ["/dir", f"/ari/{read_leaf(root.encode()).renewal_id}"]
