"""A server and a proxy on loopback, and every part of the product that sends HTTP requests."""

import asyncio
import contextlib
import json
import logging
import ssl
from logging.handlers import BufferingHandler
from types import SimpleNamespace
from urllib.parse import quote, urlsplit

from aiohttp import web

from garage_lite.config import ConsulConfig
from garage_lite.config.outgoing import outgoing_settings
from garage_lite.core.tracing import Span
from garage_lite.outgoing.settings import use_settings
from garage_lite.server.discovery import ConsulRegistry
from garage_lite.server.otlp import SpanExporter
from garage_lite.services.alerts import webhook
from garage_lite.services.auto_update.client import fetch_header
from garage_lite.services.certificates.renewal_info import suggested_times
from garage_lite.services.dynamic_dns import client as dynamic_dns
from garage_lite.services.dynamic_dns.protocols import PublicAddresses
from garage_lite.services.dynamic_dns.settings import DnsSettings
from garage_lite.services.notifications.sender import send_test
from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.client.endpoint import Endpoint
from garage_lite.services.transfer.client.s3 import S3Client
from garage_lite.services.transfer.takeover.garage_api import GarageAdmin
from garage_lite.system import SystemClock, SystemEntropy
from garage_lite.updates.sources import UpdateSource
from garage_lite.web.admin.handlers.event_messages import AlertMessage

NAME = "server.test"
PASSWORD = "s3cr3t@:/é"
LOGIN = f"box:{quote(PASSWORD, safe='')}"
BASIC = b"Basic Ym94OnMzY3IzdEA6L8Op"
ONCE = Backoff(attempts=1)
BODIES = {
    "/": "<ListAllMyBucketsResult><Buckets/></ListAllMyBucketsResult>",
    "/nic/update": "good 8.8.8.8",
    "/directory": "{}",
}


def configure(**variables):
    environ = {f"GARAGE_OUTGOING_{key.upper()}": str(value) for key, value in variables.items()}
    use_settings(outgoing_settings({}, environ))


@contextlib.asynccontextmanager
async def http_server(pair=None, handler=None):
    """Yield a server's URL and port, and the requests that it got."""
    requests, context = [], None

    async def respond(request):
        requests.append(request)
        await request.read()
        if handler is not None:
            return await handler(request)
        return web.Response(text=BODIES.get(request.path, json.dumps([])))

    if pair is not None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*pair)
    runner = web.ServerRunner(web.Server(respond, handler_cancellation=True), shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
    port = runner.addresses[0][1]
    try:
        url = f"{'https' if pair else 'http'}://{NAME}:{port}"
        yield SimpleNamespace(url=url, port=port, requests=requests)
    finally:
        await runner.cleanup()


@contextlib.asynccontextmanager
async def proxy_server(reply=None, *, needs_login=True):
    """Yield a proxy that takes every host for 127.0.0.1, or that sends `reply` and then waits."""
    targets, tasks = [], []

    async def copy(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(65536):
                writer.write(data)

    async def relay(reader, writer):
        head = await reader.readuntil(b"\r\n\r\n")
        method, target, _ = head.decode().split(" ", 2)
        targets.append(target)
        if reply is not None or (needs_login and BASIC not in head):
            refusal = b"HTTP/1.1 407 Proxy Authentication Required\r\nContent-Length: 0\r\n\r\n"
            writer.write(refusal if reply is None else reply)
            await reader.read()
            return
        port = urlsplit(f"//{target}" if method == "CONNECT" else target).port
        server_reader, server_writer = await asyncio.open_connection("127.0.0.1", port)
        if method == "CONNECT":
            writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        else:
            server_writer.write(head)
        await asyncio.gather(copy(reader, server_writer), copy(server_reader, writer))

    def accept(reader, writer):
        tasks.append(asyncio.create_task(relay(reader, writer)))
        tasks[-1].add_done_callback(lambda _: writer.close())

    async with await asyncio.start_server(accept, "127.0.0.1", 0) as server:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        try:
            yield SimpleNamespace(address=address, url=f"http://{LOGIN}@{address}", targets=targets)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)


async def _alert(url):
    await webhook.post(webhook.Webhook(f"{url}/t0ken"), AlertMessage("", "text", {}, "text"))


async def _notification(url):
    node = SimpleNamespace(clock=SystemClock(), facts=SimpleNamespace(node=bytes(32)))
    await send_test(node, {"url": f"{url}/hook", "token": "t0ken"})


async def _dynamic_dns(url):
    settings = DnsSettings("dyndns2", "home.test", f"{url}/nic/update", "me", "t0ken")
    await dynamic_dns.update(settings, PublicAddresses("8.8.8.8"))


async def _s3(url):
    async with S3Client(Endpoint(url, "id", "t0ken"), SystemClock(), backoff=ONCE) as client:
        await client.list_buckets()


async def _takeover(url):
    async with GarageAdmin(url, "t0ken", "", ONCE) as admin:
        await admin.key_ids()


async def _traces(url):
    exporter = SpanExporter(f"{url}/v1/traces?t0ken", {}, SystemClock(), SystemEntropy())
    exporter.add(Span(exporter.tracer, bytes(16), bytes(8), None, "name", 0))
    await exporter.stop()


def _update(url):
    with UpdateSource(f"{url}/update?t0ken").opened() as (beginning, _):
        assert beginning == b"[]"


CALLERS = {
    "alert": _alert,
    "heartbeat": lambda url: webhook.ping(f"{url}/t0ken"),
    "notification": _notification,
    "dynamic DNS": _dynamic_dns,
    "import, mirror and backup": _s3,
    "takeover": _takeover,
    "discovery": lambda url: ConsulRegistry(ConsulConfig(url, "garage", token="t0ken")).nodes(),
    "traces": _traces,
    "renewal information": lambda url: suggested_times(
        SimpleNamespace(ca_certificate="", directory_url=f"{url}/directory"), {}
    ),
    "automatic update": lambda url: fetch_header(url.replace("://", "://me:t0ken@")),
    "update command": lambda url: asyncio.to_thread(_update, url),
}


async def outcome(caller, url):
    """Return what a caller raises or logs, which is nothing if it succeeds."""
    handler, logger = BufferingHandler(100), logging.getLogger("garage_lite")
    logger.addHandler(handler)
    try:
        await CALLERS[caller](url)
    except Exception as error:
        return error.message
    finally:
        logger.removeHandler(handler)
    return "".join(record.getMessage() for record in handler.buffer)
