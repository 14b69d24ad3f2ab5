"""A release folder on a web server on loopback."""

from __future__ import annotations

import contextlib
import datetime
import json
import threading
from collections.abc import Iterator
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from garage_lite.updates.feed import DAY_SECONDS, FEED_MAGIC, KEYS_MAGIC, Keys
from garage_lite.updates.manifest import MANIFEST_NAME, signed_header
from tests.updates.programs import KEY, QUICK, Changes, manifest_of

SOON = {
    "services/auto_update/rules.py": [("range(2, 5)", "range(24)"), ("= 300", "= 0")],
    "services/auto_update/service.py": [("TURN_SECONDS: Final = 60", "TURN_SECONDS: Final = 1")],
    "core/workers/runtime/scheduler.py": [("= 10.0", "= 0.2")],
}
"""Source changes with which a node installs at any hour, and takes its turn at once."""
NO_ALERT_DELAY = {"core/health/kinds.py": [("SECONDS: Final = 3600", "SECONDS: Final = 0")]}


def keys(*secrets) -> Keys:
    return Keys(*(bytes(each.verify_key).hex() for each in secrets))


def key_change(signer, old: Keys, new: Keys, **members: object) -> dict[str, str]:
    statement = json.dumps({"from": old._asdict(), "to": new._asdict(), **members})
    signature = signer.sign(KEYS_MAGIC + statement.encode()).signature.hex()
    return {"statement": statement, "signature": signature}


def signed_feed(headers, signer, signed_s: int, **members: object) -> bytes:
    """Return a list of releases that is valid for 180 days. `members` replace its own."""
    dates = {"signed": signed_s, "expires": signed_s + 180 * DAY_SECONDS}
    releases = [{"header": each.decode()} for each in headers]
    text = json.dumps({**dates, "releases": releases, "key_changes": [], **members}).encode()
    signature = signer.sign(FEED_MAGIC + text).signature.hex().encode()
    return headers[0] + FEED_MAGIC + signature + b"\n" + text + b"\n"


class _Handler(BaseHTTPRequestHandler):
    def handle(self) -> None:
        """A TLS handshake is answered at once, like any other bad request."""
        if self.rfile.peek(1)[:1] == b"\x16":
            self.wfile.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")
        else:
            super().handle()

    def do_GET(self) -> None:
        self.server.requests.append((self.path, dict(self.headers)))
        if (response := self.server.responses.get(self.path[1:])) is not None:
            self.wfile.write(response)
            return
        content = self.server.files.get(self.path[1:])
        self.send_response(404 if content is None else 200)
        self.end_headers()
        self.wfile.write(content or b"")

    def log_message(self, *_: object) -> None:
        """The requests are recorded instead."""


class Releases(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/"
        self.files: dict[str, bytes] = {}
        self.responses: dict[str, bytes] = {}
        """Raw HTTP responses that take the place of files."""
        self.requests: list[tuple[str, dict[str, str]]] = []

    def publish(self, file: Path, version: str, key=KEY, **changes: object) -> None:
        changes = {"date": datetime.datetime.now(datetime.UTC).date().isoformat(), **changes}
        header = signed_header(replace(manifest_of(file, version), **changes), key)
        self.files = {MANIFEST_NAME: header, file.name: file.read_bytes()}

    def built_in(self) -> Changes:
        """Return the changes that give a program this address."""
        return {**QUICK, "updates/key.py": [('URL: Final = ""', f'URL: Final = "{self.url}"')]}


@contextlib.contextmanager
def serving_releases() -> Iterator[Releases]:
    with Releases() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
