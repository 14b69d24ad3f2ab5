"""A dynamic DNS provider on loopback. It speaks dyndns2 and DuckDNS, and has a check page."""

import base64
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

SECRET = "s3cr3t/&tökén"
SEEN = "8.8.4.7"
"""The address from which the provider claims that requests come."""


class Provider(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.updates = []
        """The query of each update."""
        self.answer = None
        """A status and a body that replace the normal answer to updates."""

    def dyndns2(self, **more):
        """Return the settings of an account, as SetDynamicDns takes them."""
        account = {"server": self.url, "username": "paul", "secret": SECRET}
        return {"name": "attic.example.org", **account, **more}

    def duckdns(self, **more):
        return {"name": "attic", "server": self.url, "secret": SECRET, **more}


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        url = urlsplit(self.path)
        query = dict(parse_qsl(url.query, keep_blank_values=True))
        status, body = 200, f"<body>Current IP Address: {SEEN}</body>"
        if url.path != "/check":
            self.server.updates.append(query)
            status, body = self.server.answer or self._update(url.path, query)
        self.send_response(status)
        self.send_header("Location", "/nic/update")
        self.send_header("Content-Length", str(len(body.encode())))
        self.end_headers()
        self.wfile.write(body.encode())

    def _update(self, path, query):
        if path == "/update":
            is_known = (query["domains"], query["token"]) == ("attic", SECRET)
            return 200, f"OK\n{query.get('ip') or SEEN}\n\nUPDATED" if is_known else "KO"
        login = base64.b64encode(f"paul:{SECRET}".encode()).decode()
        if path != "/nic/update" or not self.headers["User-Agent"].startswith("garage-lite/"):
            return 404, "badagent"
        if self.headers["Authorization"] != f"Basic {login}":
            return 401, "badauth"
        return 200, f"good {query['myip']}"

    def log_message(self, *arguments):
        """Keep the requests out of the test's output."""


@contextmanager
def running_provider():
    with Provider() as provider:
        thread = threading.Thread(target=provider.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield provider
        finally:
            provider.shutdown()
            thread.join()
