"""Tests that the durability checker detects lost and resurrected objects."""

from __future__ import annotations

import http.server
import threading
from collections.abc import Iterator

import pytest

from tests.durability.load import ABSENT, ValidStates, digest, settle
from tests.support.sigv4 import Client, Signer

STORED = {"/b/kept": b"kept", "/b/revived": b"old", "/b/changed": b"other"}


class StoredObjectsHandler(http.server.BaseHTTPRequestHandler):
    """A server that serves STORED and responds with 500 for one key."""

    def do_GET(self) -> None:
        body = STORED.get(self.path)
        broken = self.path == "/b/broken"
        self.send_response(500 if broken else 404 if body is None else 200)
        self.send_header("Content-Length", str(len(body or b"")))
        self.end_headers()
        self.wfile.write(body or b"")

    def log_message(self, *arguments: object) -> None:
        """Suppress request logging."""


@pytest.fixture
def client() -> Iterator[Client]:
    with http.server.HTTPServer(("127.0.0.1", 0), StoredObjectsHandler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        endpoint = f"127.0.0.1:{server.server_port}"
        client = Client(f"http://{endpoint}", Signer(endpoint, "GK", "secret", "garage"))
        yield client
        client.close()
        server.shutdown()
        thread.join()


def test_the_checker_sees_what_is_wrong(client: Client) -> None:
    owed = {
        "kept": ValidStates({digest(b"kept")}),
        "gone": ValidStates({ABSENT}),
        "unanswered": ValidStates({ABSENT, digest(b"new")}),
        "lost": ValidStates({digest(b"lost")}),
        "revived": ValidStates({ABSENT}),
        "changed": ValidStates({digest(b"mine")}),
        "broken": ValidStates({ABSENT}),
    }
    wrong = settle(client, "b", owed)
    assert [line.split(":")[0] for line in wrong] == ["lost", "revived", "changed", "broken"]
    assert owed["unanswered"].states == {ABSENT}, "what it held once it must hold from then on"
