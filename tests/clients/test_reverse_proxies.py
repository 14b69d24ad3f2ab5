"""Runs the Caddy and nginx configurations of the manual in front of a real node.

The proxies listen on loopback, under names in `.localhost` and with certificates of their own.
"""

from __future__ import annotations

import contextlib
import gzip
import http.client
import json
import os
import socket
import ssl
import subprocess
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlencode, urlsplit

import boto3
import pytest
from botocore.config import Config

from tests.clients.conftest import content
from tests.clients.pages import shown
from tests.support.process import REGION, NodeProcess, free_ports
from tests.support.requirements import require_programs
from tests.support.sigv4 import Signer
from tests.support.waiting import until

DOMAIN = "example.localhost"
NAMES = [f"{name}.{DOMAIN}" for name in ("s3", "www", "console")]
CLIENT_ADDRESS = "127.0.0.7"
"""Differs from the proxy's address, so that a policy can tell the two apart."""
KEYS = (
    "a b+c&d=e.txt",
    "double//slash",
    "/leading",
    "folder/",
    "up/../down/./here",
    "100%25 ünï?#;:@\\*'(x)",
    "escaped%2Fslash",
)

CADDY_OPTIONS = """\
{{
    admin off
    local_certs
    skip_install_trust
    ocsp_stapling off
    auto_https disable_redirects
    default_bind 127.0.0.1
    https_port {port}
    storage file_system {directory}/caddy
    servers {{
        protocols h1 h2
    }}
}}
"""
NGINX_MAIN = """\
daemon off;
master_process off;
pid {directory}/nginx.pid;
error_log stderr;
events {{}}
http {{
    gzip on;  # as in Debian's nginx.conf
    access_log off;
    client_body_temp_path {directory}/temporary;
    proxy_temp_path {directory}/temporary;
    fastcgi_temp_path {directory}/temporary;
    uwsgi_temp_path {directory}/temporary;
    scgi_temp_path {directory}/temporary;
    {recipe}
}}
"""


def recipe(language, places, number=0):
    text = shown("../reverse-proxy", language, number)
    for shown_value, real in {**places, "example.org": DOMAIN}.items():
        assert shown_value in text, f"{shown_value!r} is not shown any more"
        text = text.replace(shown_value, real)
    return text


def caddy(directory, port, upstreams):
    """Return the command, and the file that will hold the certificate of its authority."""
    file = directory / "Caddyfile"
    options = CADDY_OPTIONS.format(port=port, directory=directory)
    file.write_text(options + recipe("caddyfile", upstreams))
    return ["caddy", "run", "--config", file], directory / "caddy/pki/authorities/local/root.crt"


def make_certificate(directory):
    names = ",".join(f"DNS:{name}" for name in NAMES)
    subprocess.run(
        [
            *("openssl", "req", "-x509", "-nodes", "-subj", "/CN=test", "-newkey", "ec"),
            *("-pkeyopt", "ec_paramgen_curve:P-256", "-addext", f"subjectAltName={names}"),
            *("-keyout", directory / "privkey.pem", "-out", directory / "fullchain.pem"),
        ],
        check=True,
        capture_output=True,
    )
    return directory / "fullchain.pem"


def nginx(directory, port, upstreams):
    places = {
        **upstreams,
        "listen 443": f"listen 127.0.0.1:{port}",
        "listen [::]:443 ssl;": "",
        "/etc/letsencrypt/live/example.org": str(directory),
    }
    file = directory / "nginx.conf"
    file.write_text(NGINX_MAIN.format(directory=directory, recipe=recipe("nginx", places)))
    return ["nginx", "-e", "stderr", "-c", file], make_certificate(directory)


PROXIES = {"caddy": caddy, "nginx": nginx}


class Proxy(NamedTuple):
    port: int
    authority: Path

    def connect(self, name):
        return http.client.HTTPSConnection(
            f"{name}.{DOMAIN}",
            self.port,
            timeout=60,
            source_address=(CLIENT_ADDRESS, 0),
            context=ssl.create_default_context(cafile=self.authority),
        )

    def request(self, name, target, method="GET", body=None, headers=None):
        with contextlib.closing(self.connect(name)) as connection:
            # Unlike `request`, this sends no Accept-Encoding, as curl and many SDKs do.
            connection.putrequest(method, target, skip_accept_encoding=True)
            length = {} if body is None else {"Content-Length": str(len(body))}
            for header, value in {**length, **(headers or {})}.items():
                connection.putheader(header, value)
            connection.endheaders(body)
            response = connection.getresponse()
            return response.status, response.read()

    def is_serving(self):
        try:
            return all(self.request(name, "/")[0] < 500 for name in ("s3", "www", "console"))
        except OSError, http.client.HTTPException:
            return False


class Setup(NamedTuple):
    node: NodeProcess
    proxy: Proxy
    signer: Signer
    s3: object


def configured_node(directory, port, web_port):
    """Return a node with the settings that the page shows."""
    node = NodeProcess(directory)
    settings = recipe("toml", {'example.org"': f'example.org:{port}"'})
    top, _, sections = settings.partition("[s3_api]\n")
    endpoint, _, console = sections.partition("[console]\n")
    own = node.config.read_text().replace("[s3_api]\n", f"[s3_api]\n{endpoint}")
    web = f'[s3_web]\nbind_addr = "127.0.0.1:{web_port}"\n'
    node.config.write_text(f"{top}{own}{web}[console]\n{console}")
    return node


@pytest.fixture(scope="module", params=PROXIES)
def behind(request, tmp_path_factory):
    require_programs(request.param)
    directory = tmp_path_factory.mktemp(request.param)
    port, web_port = free_ports(2)
    node = configured_node(directory, port, web_port)
    ports = {3900: node.s3_port, 3902: web_port, 3903: node.admin_port}
    upstreams = {f"127.0.0.1:{usual}": f"127.0.0.1:{real}" for usual, real in ports.items()}
    command, authority = PROXIES[request.param](directory, port, upstreams)
    resolve = socket.getaddrinfo
    with contextlib.ExitStack() as cleanup:
        patch = cleanup.enter_context(pytest.MonkeyPatch.context())
        patch.setattr(socket, "getaddrinfo", lambda _, *rest: resolve("127.0.0.1", *rest))
        cleanup.callback(node.kill)
        node.start()
        node.lay_out()
        key = node.create_key("proxied")
        log = directory / "proxy.log"
        output = cleanup.enter_context(log.open("wb"))
        environment = {"PATH": os.environ["PATH"], "HOME": str(directory)}
        process = subprocess.Popen(command, env=environment, stdout=output, stderr=output)
        cleanup.callback(process.wait)
        cleanup.callback(process.kill)
        proxy = Proxy(port, authority)
        until(proxy.is_serving, process=process, log=log.read_text)
        host = f"s3.{DOMAIN}:{port}"
        s3 = boto3.session.Session(key.access_key, key.secret_key, region_name=REGION).client(
            "s3",
            endpoint_url=f"https://{host}",
            verify=str(authority),
            config=Config(
                s3={"addressing_style": "path"},
                signature_version="s3v4",
                retries={"total_max_attempts": 1},
                proxies={},
            ),
        )
        cleanup.callback(s3.close)
        s3.create_bucket(Bucket="files")
        yield Setup(node, proxy, Signer(host, key.access_key, key.secret_key, REGION), s3)


def presigned(behind, operation, key):
    url = urlsplit(behind.s3.generate_presigned_url(operation, {"Bucket": "files", "Key": key}))
    return f"{url.path}?{url.query}"


def test_keys_arrive_unchanged(behind):
    behind.s3.create_bucket(Bucket="keys")
    for key in KEYS:
        behind.s3.put_object(Bucket="keys", Key=key, Body=key.encode())
        assert behind.s3.get_object(Bucket="keys", Key=key)["Body"].read() == key.encode()
    listed = behind.s3.list_objects_v2(Bucket="keys")["Contents"]
    assert sorted(each["Key"] for each in listed) == sorted(KEYS)


def test_metadata_arrives_unchanged(behind):
    metadata = {"with_underscore": "a", "with.dot": "b", "one": "c" * 900, "two": "d" * 900}
    behind.s3.put_object(Bucket="files", Key="meta", Body=b"", Metadata=metadata)
    found = behind.s3.head_object(Bucket="files", Key="meta")["Metadata"]
    assert {name.lower(): value for name, value in found.items()} == metadata


def test_a_large_chunked_upload(behind):
    """Over TLS, boto3 sends aws-chunked with a trailing checksum and without a Content-Length."""
    body, sent = content(24 * 2**20), {}
    event = "before-send.s3.PutObject"
    behind.s3.meta.events.register(event, lambda request, **_: sent.update(request.headers))
    behind.s3.put_object(Bucket="files", Key="large", Body=body)
    assert "Content-Length" not in sent and "X-Amz-Trailer" in sent
    assert behind.s3.get_object(Bucket="files", Key="large")["Body"].read() == body
    part = behind.s3.get_object(Bucket="files", Key="large", Range="bytes=5-9")
    assert part["Body"].read() == body[5:10]


def test_an_upload_is_not_buffered(behind):
    """The node sees the request before the end of its body only if the proxy streams it."""
    headers = {**behind.signer.sign("PUT", "/absent/key"), "Content-Length": str(5 * 2**30)}
    with contextlib.closing(behind.proxy.connect("s3")) as connection:
        connection.request("PUT", "/absent/key", b"x" * 8192, headers)
        until(lambda: "/absent/key" in behind.node.log_tail(), log=behind.node.log_tail)


def test_presigned_urls(behind):
    key, body = "shared/a b+ü.bin", content(2 * 2**20)
    assert behind.proxy.request("s3", presigned(behind, "put_object", key), "PUT", body)[0] == 200
    assert behind.proxy.request("s3", presigned(behind, "get_object", key)) == (200, body)


def test_responses_are_neither_compressed_nor_decompressed(behind):
    page = b"<p>text</p>" * 1000
    packed = gzip.compress(page)
    behind.s3.put_object(Bucket="files", Key="packed", Body=packed, ContentEncoding="gzip")
    behind.s3.put_object(Bucket="files", Key="page", Body=page, ContentType="text/html")
    assert behind.proxy.request("s3", presigned(behind, "get_object", "packed")) == (200, packed)
    target, accepts = presigned(behind, "get_object", "page"), {"Accept-Encoding": "gzip"}
    assert behind.proxy.request("s3", target, headers=accepts) == (200, page)


def test_policies_see_the_client(behind):
    behind.s3.create_bucket(Bucket="policy")
    statements = [
        {
            "Effect": "Allow",
            "Principal": "*",
            "Action": "s3:GetObject",
            "Resource": f"arn:aws:s3:::policy/{address}",
            "Condition": {
                "IpAddress": {"aws:SourceIp": address},
                "Bool": {"aws:SecureTransport": "true"},
            },
        }
        for address in (CLIENT_ADDRESS, "192.0.2.1")
    ]
    policy = json.dumps({"Version": "2012-10-17", "Statement": statements})
    behind.s3.put_bucket_policy(Bucket="policy", Policy=policy)
    for address, status in ((CLIENT_ADDRESS, 200), ("192.0.2.1", 403)):
        behind.s3.put_object(Bucket="policy", Key=address, Body=b"")
        claimed = {"X-Forwarded-For": "192.0.2.1"}
        assert behind.proxy.request("s3", f"/policy/{address}", headers=claimed)[0] == status


def test_a_website(behind):
    name = f"www.{DOMAIN}"
    behind.s3.create_bucket(Bucket=name)
    behind.s3.put_object(Bucket=name, Key="a b/index.html", Body=b"hello")
    settings = {"IndexDocument": {"Suffix": "index.html"}}
    behind.s3.put_bucket_website(Bucket=name, WebsiteConfiguration=settings)
    assert behind.proxy.request("www", "/a%20b/") == (200, b"hello")


def test_the_console(behind):
    """The first password is set without the proxy, and logging in then works through it."""
    code = behind.node.cli("setup-code", "-d", str(behind.node.directory / "meta")).strip()
    body = urlencode({"code": code, "password": "seven quiet herons"}).encode()
    headers = {
        "Content-Type": "application/x-www-form-urlencoded",
        "Origin": f"https://console.{DOMAIN}:{behind.proxy.port}",
    }
    assert behind.proxy.request("console", "/setup/claim", "POST", body, headers)[0] == 403
    host = f"127.0.0.1:{behind.node.admin_port}"
    with contextlib.closing(http.client.HTTPConnection(host)) as direct:
        direct.request("POST", "/setup/claim", body, {**headers, "Origin": f"http://{host}"})
        assert direct.getresponse().status == 303
    assert behind.proxy.request("console", "/login", "POST", body, headers)[0] == 303
