"""Tests what a node logs when a transfer ends early, in the console, links, websites and S3."""

import http.client
import random
import socket
import struct
from contextlib import closing
from urllib.parse import urlsplit

import pytest

from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode
from tests.release.nodes import request
from tests.support.process import free_ports
from tests.support.waiting import until
from tests.web.console.visitor import new_member

pytestmark = pytest.mark.tier("slow")

VIDEO = random.Random(1).randbytes(24_000_000)


@pytest.fixture(name="node")
def node_with_websites(tmp_path):
    found = ConsoleNode(tmp_path)
    (found.web_port,) = free_ports(1)
    web = f'\n[s3_web]\nbind_addr = "127.0.0.1:{found.web_port}"\nroot_domain = ".web"\n'
    found.config.write_text(found.config.read_text() + web)
    with found.running(stop=False):
        found.claim()
        yield found


def transfers(node):
    """Store a video, and return the port, target and headers of its downloads and of uploads."""
    client = Client(node)
    at = client.bucket("films")
    client.call("PUT", f"{at}/content", VIDEO, key="all/video")
    node.cli("bucket", "website", "--allow", "films")
    node.cli("bucket", "public", "--enable", "films")

    def link(key, **options):
        made = client.ask("POST", f"{at}/links", {"seconds": 900, **options}, key=key)
        return urlsplit(made["url"]).path

    entered = request(
        node.s3_port,
        "POST",
        locked := link("all/", kind="folder", password="pw"),
        body="password=pw",
    )
    locked += "?" + entered.headers["location"].partition("?")[2]
    own = {"Cookie": f"gl_s={node.log_in()}", "X-Garage-Lite": "1"}
    own["Origin"] = f"http://127.0.0.1:{node.admin_port}"
    downloads = [
        (node.admin_port, f"{at}/content?key=all/video", own),
        (node.admin_port, f"{at}/content?key=all/video", own | {"Range": "bytes=1000-"}),
        (node.admin_port, f"{at}/zip?key=all/", own),
        (node.s3_port, link("all/video"), {}),
        (node.s3_port, f"{locked}&zip", {}),
        (node.s3_port, "/films/all/video", {"Range": "bytes=1000-"}),
        (node.web_port, "/all/video", {"Host": "films.web"}),
    ]
    uploads = [
        ("PUT", node.admin_port, f"{at}/content?key=new", own),
        ("POST", node.admin_port, f"{at}/delete", own),
        ("POST", node.admin_port, "/v2/CreateBucket", own),
        ("POST", node.admin_port, "/v2/CreateBucket", node.admin_headers()),
        ("PUT", node.s3_port, link("all/", kind="upload", limitBytes=10**6) + "?name=new", {}),
    ]
    return downloads, uploads, locked.partition("access=")[2]


def connect(port, *, resets=False):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    connection.connect()
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
    return closing(connection)


def test_a_cancelled_transfer_is_no_error_and_the_log_has_no_secret(node):
    downloads, uploads, proof = transfers(node)
    for resets in (False, True):
        for method, port, target, headers in uploads:
            with connect(port, resets=resets) as connection:
                connection.request(method, target, b"{", {**headers, "Content-Length": "99999"})
                assert request(node.admin_port, "GET", "/health").status == 200
        for port, target, headers in downloads:
            with connect(port, resets=resets) as connection:
                connection.request("GET", target, headers=headers)
                with connection.getresponse() as response:
                    assert response.status in (200, 206) and response.read(5000), target
    node.stop()
    log = node.log.read_text()
    assert "ERROR" not in log and "Traceback" not in log, log
    assert "access=..." in log and proof not in log


def test_a_disk_that_fails_during_a_download_is_logged(node):
    downloads, _, _ = transfers(node)
    node.stop()
    for path in (node.directory / "data").rglob("*"):
        if path.is_file() and (start := path.read_bytes().find(VIDEO[-9000:-8000])) >= 0:
            with path.open("r+b") as file:
                file.seek(start)
                file.write(bytes(1000))
    node.start()
    for count, (port, target, headers) in enumerate(downloads, 1):
        with pytest.raises((http.client.IncompleteRead, ConnectionResetError)):
            request(port, "GET", target, headers)
        until(lambda count=count: node.log.read_text().count("was aborted") == count)


def test_an_upload_link_says_that_the_accounts_quota_is_full(node):
    own = new_member(node, "ann", createBucket=True, quota=1000)
    at = f"/api/objects/{own.ask('POST', '/v2/CreateBucket', {'globalAlias': 'anns'})['id']}"
    link = own.ask("POST", f"{at}/links", {"seconds": 900, "kind": "upload", "limitBytes": 9000})
    refusal = request(node.s3_port, "PUT", f"{urlsplit(link['url']).path}?name=a", body=bytes(2000))
    assert refusal.status == 403 and b"account has reached its quota" in refusal.body
