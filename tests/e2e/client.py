"""A client that calls the console's endpoints as its pages do, without a browser."""

from __future__ import annotations

import http.client
import json
from contextlib import closing
from typing import Any, NamedTuple
from urllib.parse import urlencode

from tests.e2e.conftest import ConsoleNode


class Answer(NamedTuple):
    status: int
    headers: dict[str, str]
    """Keyed by lower-case name."""
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class Client:
    """A console client with a logged-in session."""

    def __init__(self, node: ConsoleNode) -> None:
        self._node = node
        self._cookie = node.log_in()

    def call(
        self, method: str, path: str, body: bytes | None = None, range: str = "", **query: str
    ) -> Answer:
        host = self._node.url.removeprefix("http://")
        headers = {
            "Host": host,
            "Origin": self._node.url,
            "Cookie": f"gl_s={self._cookie}",
            "X-Garage-Lite": "1",
            **({"Range": range} if range else {}),
        }
        connection = http.client.HTTPConnection("127.0.0.1", self._node.admin_port, timeout=60)
        with closing(connection):
            target = f"{path}?{urlencode(query)}" if query else path
            connection.request(method, target, body, headers)
            found = connection.getresponse()
            told = {name.lower(): value for name, value in found.getheaders()}
            return Answer(found.status, told, found.read())

    def ask(self, method: str, path: str, value: Any = None, **query: str) -> Any:
        """Send JSON and return the JSON response. Asserts that the status is 200."""
        body = None if value is None else json.dumps(value).encode()
        answer = self.call(method, path, body, **query)
        assert answer.status == 200, answer
        return answer.json

    def bucket(self, name: str) -> str:
        """Create a bucket and return the API path of its objects."""
        made = self.ask("POST", "/v2/CreateBucket", {"globalAlias": name})
        return f"/api/objects/{made['id']}"
