"""Tests that every node of a real cluster serves a website immediately, even with a node down."""

from __future__ import annotations

import http.client
import re
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from tests.cluster.processes import ClusterNode, process_cluster
from tests.support.process import Key, free_ports

SMALL_BROTLI = b"\x0b\x02\x80small\x03"
PAGE = b"<h1>hello</h1>" * 1000


class Browser:
    """A client for the websites of one node."""

    def __init__(self, node: ClusterNode) -> None:
        """Enable the node's website listener. Must be called before the node starts."""
        (port,) = free_ports(1)
        self.address = f"{node.machine.host}:{port}"
        with node.config.open("a") as config:
            config.write(f'\n[s3_web]\nbind_addr = "{self.address}"\n')

    def visit(self, path: str, host: str, encoding: str = "br, gzip") -> tuple[int, bytes]:
        with closing(http.client.HTTPConnection(self.address, timeout=30)) as connection:
            connection.request("GET", path, headers={"Host": host, "Accept-Encoding": encoding})
            answer = connection.getresponse()
            return answer.status, answer.read()


def publish(node: ClusterNode, key: Key) -> None:
    with node.s3_client(key) as client:
        client.make_bucket("blog")
        client.put("blog", "index.html", PAGE)
        client.put("blog", "small.html", b"small")
        client.put("blog", "small.html.br", SMALL_BROTLI)


def all_get(browsers: Sequence[Browser], path: str, *shown: bytes, host: str = "blog") -> None:
    """Assert that every node serves `shown` at `path`, or responds with 404 if it is omitted."""
    for browser in browsers:
        status, content = browser.visit(path, host)
        assert (status, content) == (200, *shown) if shown else status == 404, browser.address


def test_a_website_on_every_node(tmp_path: Path) -> None:
    """With four nodes and three replicas, some node must fetch each page from a peer."""
    with process_cluster(tmp_path, count=4) as cluster:
        browsers = [Browser(node) for node in cluster.nodes]
        cluster.start()
        first, last = cluster.nodes[0], cluster.nodes[-1]
        publish(first, cluster.key)
        all_get(browsers, "/")
        first.cli("bucket", "website", "--allow", "blog")
        all_get(browsers, "/", PAGE)
        all_get(browsers, "/small.html", SMALL_BROTLI)
        all_get(browsers, "/nowhere")
        last.cli("bucket", "alias", "blog", "www.example.org")
        all_get(browsers, "/", PAGE, host="www.example.org")
        assert "600 s" in last.cli("bucket", "website", "--cache-seconds", "10 min", "blog")
        for _ in range(2):
            all_get(browsers, "/", PAGE)
        with closing(first._admin_connection()) as admin:
            admin.request("GET", "/metrics")
            metrics = admin.getresponse().read().decode()
        assert re.search(r'garage_lite_web_cache_lookups\{result="hit"\} [1-9]', metrics)
        last.kill()
        all_get(browsers[:-1], "/", PAGE)
        first.cli("bucket", "website", "--deny", "blog")
        all_get(browsers[:-1], "/")
