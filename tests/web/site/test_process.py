"""End-to-end test of publishing and visiting a website on the real program.

It uses curl and a client that follows redirects and decompresses as browsers do, and it renews the
certificate.
"""

from __future__ import annotations

import asyncio
import contextlib
import gzip
import http.client
import json
import shutil
import signal
import socket
import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import aiohttp
import boto3
import pytest
from aiohttp.abc import AbstractResolver, ResolveResult

from tests.support.process import REGION, NodeProcess, free_ports
from tests.support.waiting import until
from tests.web.certificates import make_certificate

HOST = "blog.web.localhost"
PAGE = b"<h1>hello</h1>" * 500

TLS = """
tls_certificate = "{certificate}"
tls_key = "{key}"
"""
DOORS = """
[s3_web]
bind_addr = "127.0.0.1:{}"
root_domain = ".web.localhost"
{tls}
[k2v_api]
api_bind_addr = "127.0.0.1:{}"
{tls}
[console]
bind_addr = "127.0.0.1:{}"
{tls}
"""


class Site(NodeProcess):
    """A node that serves a website, with TLS on all of its HTTP listeners."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.certificate, self.key = make_certificate(directory, "tls", "web.localhost")
        self.web_port, self.k2v_port, self.console_port = free_ports(3)
        tls = TLS.format(certificate=self.certificate, key=self.key)
        text = self.config.read_text()
        for section in ("[s3_api]", "[admin]"):
            text = text.replace(section, section + tls)
        ports = self.web_port, self.k2v_port, self.console_port
        self.config.write_text(text + DOORS.format(*ports, tls=tls))

    @property
    def endpoint(self) -> str:
        return f"https://127.0.0.1:{self.s3_port}"

    def _admin_connection(self):
        context = ssl.create_default_context(cafile=self.certificate)
        return http.client.HTTPSConnection("127.0.0.1", self.admin_port, context=context)

    def _answers(self) -> bool:
        with contextlib.suppress(OSError):
            return bool(ssl.get_server_certificate(("127.0.0.1", self.s3_port), timeout=5))
        return False

    @property
    def url(self) -> str:
        return f"https://{HOST}:{self.web_port}"

    def publish(self) -> None:
        """Publish the site with the CLI and an S3 client, as the manual describes."""
        key = self.create_key("owner")
        self.cli("bucket", "create", "blog")
        self.cli("bucket", "allow", "--read", "--write", "--owner", "blog", "--key", "owner")
        s3 = boto3.client(
            "s3",
            endpoint_url=self.endpoint,
            aws_access_key_id=key.access_key,
            aws_secret_access_key=key.secret_key,
            region_name=REGION,
            verify=str(self.certificate),
        )
        s3.put_object(Bucket="blog", Key="docs/index.html", Body=PAGE)
        s3.put_object(Bucket="blog", Key="docs/index.html.gz", Body=gzip.compress(PAGE))
        s3.put_object(Bucket="blog", Key="404.html", Body=b"lost")
        rule = {"Condition": {"KeyPrefixEquals": "old/"}, "Redirect": {"ReplaceKeyWith": "docs/"}}
        s3.put_bucket_website(
            Bucket="blog",
            WebsiteConfiguration={
                "IndexDocument": {"Suffix": "index.html"},
                "ErrorDocument": {"Key": "404.html"},
                "RoutingRules": [rule],
            },
        )
        assert s3.get_bucket_website(Bucket="blog")["RoutingRules"] == [rule]

    def curl(self, *words: str) -> str:
        """Run curl with the site's host name resolved to loopback, and return its output."""
        base = ["curl", "-sS", "--cacert", str(self.certificate)]
        for port in (self.web_port, self.admin_port, self.k2v_port):
            base += ["--resolve", f"{HOST}:{port}:127.0.0.1"]
        done = subprocess.run([*base, *words], capture_output=True, text=True, timeout=20)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def shown(self) -> set[str]:
        """Return the PEM certificates that the listeners present to new connections."""
        ports = self.s3_port, self.web_port, self.admin_port, self.k2v_port, self.console_port
        return {ssl.get_server_certificate(("127.0.0.1", port), timeout=10) for port in ports}


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    node = Site(tmp_path)
    node.start()
    node.lay_out()
    node.publish()
    yield node
    node.kill()


class Here(AbstractResolver):
    """A resolver that maps every name to 127.0.0.1."""

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        return [
            ResolveResult(
                hostname=host, host="127.0.0.1", port=port, family=socket.AF_INET, proto=0, flags=0
            )
        ]

    async def close(self) -> None: ...


async def browse(site: Site, path: str) -> tuple[int, str, bytes, Any]:
    """Fetch `path` as a browser would. Return the status, final path, content and headers."""
    context = ssl.create_default_context(cafile=str(site.certificate))
    connector = aiohttp.TCPConnector(ssl=context, resolver=Here())
    headers = {"Accept-Encoding": "gzip, deflate", "User-Agent": "Mozilla/5.0 (a test)"}
    async with (
        aiohttp.ClientSession(connector=connector, headers=headers) as client,
        client.get(site.url + path) as answer,
    ):
        return answer.status, answer.url.path_qs, await answer.read(), answer.headers


@pytest.mark.tier("slow")
def test_a_website_from_end_to_end(site: Site) -> None:
    head = site.curl("-I", f"{site.url}/docs/").lower()
    assert head.startswith("http/1.1 200")
    assert "content-type: text/html; charset=utf-8" in head
    assert f"content-length: {len(PAGE)}" in head
    assert site.curl(f"{site.url}/docs/").encode() == PAGE
    assert site.curl("--compressed", f"{site.url}/docs/").encode() == PAGE
    lost = site.curl("-w", " %{http_code}", f"{site.url}/lost")
    assert lost == "lost 404"
    assert site.curl("-o", "/dev/null", "-w", "%{http_code}", "-X", "POST", site.url) == "405"

    status, path, content, headers = asyncio.run(browse(site, "/old/page?from=there"))
    assert (status, path) == (200, "/docs/?from=there")
    assert content == PAGE
    assert headers["Content-Encoding"] == "gzip"
    assert asyncio.run(browse(site, "/docs"))[1] == "/docs/"

    check = f"https://{HOST}:{site.admin_port}/check?domain="
    assert site.curl(check + HOST) == f"Domain '{HOST}' is managed by Garage"
    assert json.loads(site.curl(check + "evil.example"))["code"] == "InvalidRequest"

    unsigned = site.curl("-w", " %{http_code}", f"https://{HOST}:{site.k2v_port}/blog?limit=1")
    assert unsigned.endswith(" 403")

    (before,) = site.shown()
    new = make_certificate(site.directory, "new", "web.localhost")
    for source, target in zip(new, (site.certificate, site.key), strict=True):
        shutil.move(source, target)
    assert site.process is not None
    site.process.send_signal(signal.SIGHUP)
    until(lambda: before not in site.shown(), 5, log=site.log_tail)
    assert site.curl(f"{site.url}/docs/").encode() == PAGE

    site.cli("bucket", "website", "--deny", "blog")
    assert site.curl("-o", "/dev/null", "-w", "%{http_code}", f"{site.url}/docs/") == "404"
    site.cli("bucket", "website", "--allow", "-e", "404.html", "blog")
    assert site.curl(f"{site.url}/lost") == "lost"
    site.stop()
