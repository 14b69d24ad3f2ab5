"""The client, a node, commands and lego with a real proxy."""

import asyncio
import contextlib
import os
import subprocess
from dataclasses import replace

import pytest

from garage_lite.services.certificates.lego import Lego, OrderFailed
from garage_lite.services.certificates.settings import HTTP_01, HttpsSettings
from garage_lite.system import SystemEntropy
from tests.outgoing.servers import CALLERS, NAME, configure, http_server, outcome, proxy_server
from tests.services.certificates.pebble import is_listening
from tests.support.process import NodeProcess, free_ports
from tests.support.requirements import require_programs
from tests.support.waiting import until_async

pytestmark = [pytest.mark.tier("slow"), pytest.mark.timeout(300)]


@contextlib.asynccontextmanager
async def tinyproxy(directory):
    """Yield tinyproxy's address and the targets that it passed on. Its upstream proxy stands in for
    the DNS."""
    require_programs("tinyproxy")
    (port,), file = free_ports(1), directory / "tinyproxy.conf"
    async with proxy_server(needs_login=False) as upstream:
        file.write_text(
            f"Port {port}\nListen 127.0.0.1\nTimeout 120\nBasicAuth box s3cr3t\n"
            f"Upstream http {upstream.address}\n"
        )
        words = ["tinyproxy", "-d", "-c", str(file)]
        process = await asyncio.create_subprocess_exec(*words, stdout=subprocess.DEVNULL)
        try:
            await until_async(lambda: is_listening(port))
            yield f"127.0.0.1:{port}", upstream.targets
        finally:
            process.kill()
            await process.wait()


@pytest.mark.parametrize("is_tls", [True, False])
async def test_every_caller(is_tls, pair, tmp_path):
    async with http_server(pair if is_tls else None) as server, tinyproxy(tmp_path) as (at, seen):
        for caller in [each for each in CALLERS if is_tls or each != "update command"]:
            for login in ("", "box:wrong@"):
                configure(ca_file=pair[0], proxy=f"http://{login}{at}")
                assert "needs a valid username" in await outcome(caller, server.url), caller
            configure(ca_file=pair[0], proxy=f"http://box:s3cr3t@{at}")
            seen.clear()
            assert await outcome(caller, server.url) == "", caller
            assert len(seen) == 1
    assert not any("Proxy-Authorization" in each.headers for each in server.requests)


async def test_lego(pair, tmp_path):
    require_programs("lego")
    lego = Lego(tmp_path / "lego", {"PATH": os.environ["PATH"]}, SystemEntropy())
    async with http_server(pair) as server, tinyproxy(tmp_path) as (at, _):
        url = f"{server.url}/directory"
        settings = replace(HttpsSettings(), directory_url=url, email="me@home.test")
        proxy = f"box:s3cr3t@{at}"
        for variables, expected, requests in (
            ({"proxy": at}, "needs a valid username", 0),
            ({"proxy": proxy}, "is not trusted", 0),
            ({"proxy": proxy, "ca_file": pair[0]}, "directory missing", 1),
        ):
            configure(**variables)
            with pytest.raises(OrderFailed, match=expected):
                await lego.obtain(settings, "home.test", HTTP_01)
            assert len(server.requests) == requests


async def test_a_node_and_a_command_back_up_to_s3(pair, tmp_path, tmp_path_factory, monkeypatch):
    node, remote = nodes = [NodeProcess(tmp_path_factory.mktemp("node")) for _ in range(2)]
    certificate = f'[s3_api]\ntls_certificate = "{pair[0]}"\ntls_key = "{pair[1]}"'
    address = f"https://{NAME}:{remote.s3_port}/backups/home"
    with contextlib.ExitStack() as running:
        for each in nodes:
            running.callback(lambda each=each: each.process and each.kill())
        remote.start()
        remote.lay_out()
        key = remote.asked("CreateKey", {"name": "backup", "allow": {"createBucket": True}})
        remote.stop()
        remote.config.write_text(remote.config.read_text().replace("[s3_api]", certificate))
        remote.launch()
        monkeypatch.setenv("BACKUP_ACCESS_KEY_ID", key["accessKeyId"])
        monkeypatch.setenv("BACKUP_SECRET_ACCESS_KEY", key["secretAccessKey"])
        monkeypatch.setenv("GARAGE_BACKUP_PASSPHRASE", "correct horse battery staple again")
        async with tinyproxy(tmp_path) as (at, seen):
            keys = f'outgoing_proxy = "http://box:s3cr3t@{at}"\noutgoing_ca_file = "{pair[0]}"\n'
            node.config.write_text(keys + node.config.read_text())
            node.start()
            node.lay_out()
            await until_async(lambda: is_listening(remote.s3_port))
            printed = ""
            for words in (("create", address), ("schedule", address, "--every", "1d")):
                seen.clear()
                printed += await asyncio.to_thread(node.cli, "backup", *words, timeout=120)
                assert seen
            node.stop()
            printed += await asyncio.to_thread(node.cli, "backup", "verify", address, timeout=120)
            printed += await asyncio.to_thread(node.cli, "doctor", timeout=120)
    assert "s3cr3t" not in printed + node.log.read_text()


def test_a_node_starts_without_its_file_of_authorities(tmp_path):
    node = NodeProcess(tmp_path)
    node.config.write_text(f'outgoing_ca_file = "{tmp_path}/gone"\n{node.config.read_text()}')
    node.start()
    node.stop()
    assert "gone of outgoing_ca_file can't be used: No such file" in node.log.read_text()
