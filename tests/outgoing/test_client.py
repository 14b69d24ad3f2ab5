"""Every caller uses the proxy and the private authority, and names the cause of a failure."""

import asyncio
import socket
import ssl
from types import SimpleNamespace

import aiohttp
import pytest
from aiohttp import web

from garage_lite.outgoing import client
from garage_lite.outgoing.failures import FAILURES, describe_failure
from garage_lite.outgoing.trust import own_context, shared_trust
from garage_lite.services.alerts.mail import mail
from garage_lite.services.alerts.webhook import Mail, NotSent
from garage_lite.services.dynamic_dns import client as dynamic_dns
from garage_lite.services.dynamic_dns.protocols import PublicAddresses
from garage_lite.services.dynamic_dns.settings import DnsSettings
from garage_lite.services.transfer.client import errors
from garage_lite.web.admin.handlers.event_messages import AlertMessage
from garage_lite.web.console.wizard.connect import run_smoke_test
from garage_lite.web.server_messages import translate_message
from tests.outgoing.servers import CALLERS, NAME, configure, http_server, outcome, proxy_server


@pytest.mark.tier("medium")
@pytest.mark.parametrize("caller", CALLERS)
async def test_every_caller_uses_the_authority_and_the_proxy(caller, pair):
    async with http_server(pair) as server, proxy_server() as proxy:
        untrusted = await outcome(caller, server.url)
        assert "is not trusted" in untrusted and "outgoing_ca_file" in untrusted
        configure(ca_file=pair[0], proxy=f"box:wr0ng@{proxy.address}")
        refused = await outcome(caller, server.url)
        assert f"the proxy {proxy.address} needs a valid username and password" in refused
        assert not any(secret in untrusted + refused for secret in ("t0ken", "wr0ng"))
        assert not server.requests
        configure(ca_file=pair[0], proxy=proxy.url)
        assert await outcome(caller, server.url) == ""
    assert proxy.targets == [f"{NAME}:{server.port}"] * 2
    assert [each.headers.get("Proxy-Authorization") for each in server.requests] == [None]


async def test_only_the_update_command_follows_the_usual_variables(pair, monkeypatch):
    configure(ca_file=pair[0])
    async with http_server(pair) as server, proxy_server() as proxy:
        monkeypatch.setenv("HTTPS_PROXY", proxy.url)
        assert await outcome("alert", server.url) == "" and not proxy.targets
        assert await outcome("update command", server.url) == "" and len(proxy.targets) == 1
        monkeypatch.setenv("NO_PROXY", NAME)
        assert await outcome("update command", server.url) == "" and len(proxy.targets) == 1


async def test_requests_about_this_box_bypass_the_proxy():
    async with http_server() as server, proxy_server() as proxy:
        configure(proxy=proxy.url)
        url = f"{server.url}/nic/update"
        assert await dynamic_dns.checked_address(url) == "8.8.8.8"
        await dynamic_dns.update(DnsSettings("dyndns2", "home.test", url), PublicAddresses())
        key = SimpleNamespace(id="id", secret="secret")
        await run_smoke_test(f"{NAME}:{server.port}", "bucket", key, "garage", 0, [])
    assert len(server.requests) == 4 and not proxy.targets


async def test_a_redirect_gets_its_own_route_and_no_credentials():
    async def redirect(request):
        return web.Response(status=302, headers={"Location": f"http://127.0.0.1:{target.port}/"})

    async with (
        http_server() as target,
        http_server(None, redirect) as first,
        proxy_server() as proxy,
    ):
        configure(proxy=proxy.url)
        assert await outcome("automatic update", first.url) == ""
    assert len(proxy.targets) == 1 and "Proxy-Authorization" not in target.requests[0].headers


async def told(url, seconds=30.0, **options):
    """Return the sentence about a request that fails, and check that it is translated."""
    async with client.new_session(seconds, **options) as session:
        with pytest.raises(FAILURES) as caught:
            async with session.get(url) as response:
                await response.read()
    return in_both_languages(caught.value)


def in_both_languages(error):
    sentence = describe_failure("nas", error)
    french = set(translate_message("fr", sentence).lower().split())
    assert not french & {"the", "it", "its", "not", "if"}, french
    return sentence


async def test_failures_are_named(pair):
    configure(ca_file=pair[0])
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        nowhere = f"http://127.0.0.1:{closed.getsockname()[1]}"
        async with http_server(pair) as secure, http_server() as plain:
            assert "name was not found" in await told("http://unknown.test")
            assert "was refused" in await told(nowhere)
            assert "for another name" in await told(f"https://other.test:{secure.port}")
            assert "use http://" in await told(f"https://{NAME}:{plain.port}")
            configure(proxy=nowhere)
            assert "failed: the connection was refused" in await told(secure.url)
            configure(proxy="unknown.test:3128")
            assert "proxy unknown.test:3128 failed: the host name" in await told(plain.url)
            configure(ca_file=pair[1])
            assert "can't be used: it contains a private key" in await told(secure.url)


@pytest.mark.parametrize(
    ("code", "expected"), [(9, "not valid yet"), (10, "has expired"), (18, "outgoing_ca_file")]
)
def test_certificate_errors_are_named(code, expected):
    error = ssl.SSLCertVerificationError()
    error.verify_code, error.verify_message = code, "detail"
    assert expected in in_both_languages(aiohttp.ClientConnectorCertificateError(None, error))


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize(
    ("head", "expected"),
    [
        ("407 Who", "needs a valid username"),
        ("403 No\r\nX-Squid-Error: ERR_ACCESS_DENIED 0", "refused the request"),
        ("502 No\r\nProxy-Status: p; error=dns_error", "could not connect to it"),
    ],
)
async def test_the_error_of_a_proxy_is_not_taken_for_the_servers(scheme, head, expected):
    async with proxy_server(f"HTTP/1.1 {head}\r\nContent-Length: 0\r\n\r\n".encode()) as proxy:
        configure(proxy=proxy.url)
        assert expected in await told(f"{scheme}://{NAME}")
        with pytest.raises(errors.Unreachable):
            await CALLERS["import, mirror and backup"](f"{scheme}://{NAME}")


async def test_a_transfer_has_no_limit_but_a_hung_server_or_proxy_is_left(monkeypatch):
    async def hang(request):
        await asyncio.Event().wait()

    async with client.new_session(None, stall_s=client.STALL_SECONDS) as session:
        assert session.timeout.total is None
    async with http_server(None, hang) as server, proxy_server(b"") as proxy:
        assert await told(server.url, None, stall_s=0.01) == "nas did not respond in time."
        configure(proxy=proxy.url)
        monkeypatch.setattr(client, "CONNECT_SECONDS", 0.02)
        sentence = await told(f"https://{NAME}", None, stall_s=60)
        assert f"the proxy {proxy.address} failed: the connection attempt timed out" in sentence


async def test_the_authorities_are_loaded_once_and_only_for_tls(pair, tmp_path, monkeypatch):
    bundle = tmp_path / "bundle.pem"
    bundle.write_bytes(pair[0].read_bytes())
    monkeypatch.setenv("SSL_CERT_FILE", str(bundle))
    trust = shared_trust()
    async with http_server() as plain, http_server(pair) as secure:
        assert await outcome("alert", plain.url) == "" and not trust.is_loaded
        assert await outcome("alert", secure.url) == "" and trust.is_loaded
    assert shared_trust() is trust


def test_a_private_ca_needs_no_key_usage_but_servers_are_verified(pair):
    configure(ca_file=pair[0])
    for context in (shared_trust().load(), own_context()):
        assert not context.verify_flags & ssl.VERIFY_X509_STRICT
        assert context.verify_mode is ssl.CERT_REQUIRED and context.check_hostname
        assert context.cert_store_stats()["x509"] == 1


async def test_mail_trusts_the_authority(pair):
    def refuse(reader, writer):
        writer.write(b"554 trusted\r\n")
        writer.close()

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*pair)
    async with await asyncio.start_server(refuse, "127.0.0.1", 0, ssl=context) as server:
        settings = Mail(NAME, server.sockets[0].getsockname()[1], "tls", "a@b.test", ("c@d.test",))
        for variables, expected in (({}, "outgoing_ca_file"), ({"ca_file": pair[0]}, "554")):
            configure(**variables)
            with pytest.raises(NotSent, match=expected):
                await mail(settings, AlertMessage("", "text", {}, "text"))
