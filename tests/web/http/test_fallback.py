"""The choice between the fast path and the fallback, and the fallback's own limits.

The `http_handler` fixture also runs the tests of connections, TLS and objects through the fallback.
"""

from __future__ import annotations

import asyncio
import inspect
import os
import re
import shutil
import subprocess
import sys
from asyncio import selector_events
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web

from garage_lite.core.limits import KIB, MIB
from garage_lite.core.store.objects.writer import StoreOptions
from garage_lite.web.admin.service import open_port
from garage_lite.web.http import connection, fallback, internals, limits
from garage_lite.web.s3.body import stream
from tests.support.waiting import until_async
from tests.web.http.connections import signed
from tests.web.world import S3World, Wire

ROOT = Path(__file__).parents[3]
FALLBACK_ONLY = pytest.mark.parametrize("http_handler", ["fallback"], indirect=True)


async def test_the_installed_aiohttp_gets_the_fast_path(tmp_path):
    assert internals.changed_names() == []
    async with S3World(tmp_path) as w:
        assert (await w.call("GET", "/")).status == 200
        assert type(w.server._web_server.connections[0]) is connection.HttpConnection


async def test_changed_signatures_and_missing_names_are_found(monkeypatch):
    monkeypatch.setattr(web.RequestHandler, "resume_reading", lambda self: None)
    monkeypatch.delattr(web.BaseRequest, "_finish")
    monkeypatch.delattr(selector_events._SelectorTransport, "max_size")
    changed = internals.changed_names()
    monkeypatch.undo()
    assert changed == [
        "RequestHandler.resume_reading",
        "BaseRequest._finish",
        "_SelectorTransport.max_size",
    ]


async def test_every_private_name_in_use_is_checked():
    handler = web.Server(internals._not_found)()
    checked = {*internals.HANDLER_ATTRIBUTES, *internals.METHODS[web.RequestHandler]}
    checked.remove("resume_reading")
    for module, allowed in ((connection, checked), (fallback, set()), (limits, set())):
        names = re.findall(r"(?:self|super\(\))\.(_[a-z]\w*)", inspect.getsource(module))
        assert {name for name in names if hasattr(handler, name)} == allowed


async def serve_some_requests(directory):
    """Run by the next test in a process whose aiohttp has other private names."""

    async def hello(request):
        return web.Response(text="hello")

    content = os.urandom(8 * MIB)
    async with S3World(Path(directory), StoreOptions(block_bytes=MIB)) as w:
        assert (await w.call("PUT", "/bucket")).status == 200
        assert (await w.call("PUT", "/bucket/k", body=content)).status == 200
        assert (await w.call("GET", "/bucket/k")).body == content
        assert (await w.call("GET", "/bucket/none")).code == "NoSuchKey"
        assert (await w.raw("GET", b"GET / HTTP/1.1\r\nX: \0\r\n\r\n")).status == 400
        wire = await w.wire()
        await wire.send(signed(w, "PUT", "/bucket/k", b"12")[:-1])
        wire.writer.write_eof()
        assert (await wire.answer()).code == "IncompleteBody"
        wire.close()
    port = await open_port(hello, "127.0.0.1:0")
    wire = Wire(*await asyncio.open_connection("127.0.0.1", port.port))
    await wire.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
    assert (await wire.answer()).body == b"hello"
    wire.close()
    await port.stop()


@pytest.mark.tier("medium")
def test_an_aiohttp_with_other_private_names_is_served_with_one_warning(tmp_path):
    names = {*internals.HANDLER_ATTRIBUTES, "_drain_helper"}
    names |= {name for methods in internals.METHODS.values() for name in methods if name[0] == "_"}
    copy = tmp_path / "site" / "aiohttp"
    ignored = shutil.ignore_patterns("__pycache__")
    shutil.copytree(Path(aiohttp.__file__).parent, copy, ignore=ignored)
    for source in copy.glob("*.py"):
        source.write_text(re.sub(rf"\b({'|'.join(names)})\b", r"\1_renamed", source.read_text()))
    script = (
        f"import asyncio, sys; from {__name__} import serve_some_requests as serve;"
        " asyncio.run(serve(sys.argv[1]))"
    )
    result = subprocess.run(
        [sys.executable, "-c", script, tmp_path / "node"],
        env={**os.environ, "PYTHONPATH": f"{copy.parent}{os.pathsep}{ROOT}"},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    (warning,) = result.stderr.splitlines()
    assert "plain handler" in warning
    assert all(f".{name}" in warning for name in names - {"_drain_helper"})


@pytest.mark.tier("medium")
@FALLBACK_ONLY
async def test_an_endless_head_is_not_read_and_its_connection_is_closed(
    tmp_path, monkeypatch, http_handler
):
    monkeypatch.setattr(fallback, "HEADER_SECONDS_MAX", 1)
    async with S3World(tmp_path) as w:
        wire = await w.wire()
        await wire.send(signed(w, "GET", "/"))
        assert (await wire.answer()).status == 200
        (served,) = w.server._web_server.connections
        transport = served.transport
        await wire.send(b"GET / HTTP/1.1\r\n" + 9 * (b"x-padding: " + b"a" * 4000 + b"\r\n"))
        await until_async(lambda: not transport.is_reading())
        assert not transport.is_closing()
        assert await wire.ended()
        wire.close()


@pytest.mark.tier("medium")
@FALLBACK_ONLY
@pytest.mark.parametrize(
    "rest", [5 * (b"x: " + b"a" * 8 * KIB + b"\r\n"), b"\x01\r\n"], ids=["endless", "malformed"]
)
async def test_bad_trailers_store_nothing(tmp_path, monkeypatch, caplog, http_handler, rest):
    monkeypatch.setattr(stream, "SILENCE_SECONDS_MAX", 0.3)
    async with S3World(tmp_path) as w:
        await w.call("PUT", "/bucket")
        wire = await w.wire()
        head = signed(w, "PUT", "/bucket/k", None, **{"Transfer-Encoding": "chunked"})
        await wire.send(head + b"1\r\nx\r\n0\r\n")
        await until_async(lambda: w.server.in_flight == 1)
        await wire.send(rest)
        assert (await wire.answer()).status == 400
        assert await wire.ended()
        wire.close()
        assert (await w.call("GET", "/bucket/k")).status == 404
    assert not [record for record in caplog.records if record.levelname == "ERROR"]
