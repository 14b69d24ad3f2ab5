"""Sends low-level signed requests, to imitate clients that cannot be installed here."""

from __future__ import annotations

import http.client
import socket
from collections.abc import Mapping
from typing import NamedTuple
from urllib.parse import quote, urlencode

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.clients.conftest import Site

CONTINUE_SECONDS_MAX = 60


class Got(NamedTuple):
    status: int
    headers: Mapping[str, str]
    body: bytes
    continued: bool
    """Whether the server sent 100 Continue before the client sent the body."""


class Raw:
    """A plain HTTP client for one node. It opens a new connection for each request."""

    def __init__(self, site: Site) -> None:
        self._site = site

    def __call__(
        self,
        method: str,
        path: str,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
    ) -> Got:
        """Send a request. `path` is unencoded. With an Expect header, wait for 100 Continue."""
        target = quote(path, safe="/~")  # also encodes colons, as the PHP SDK does
        if query is not None:
            target += "?" + urlencode(query, quote_via=quote)
        given = {"Content-Length": str(len(body)), **(headers or {})}
        request = AWSRequest(method, self._site.endpoint + target, given, body)
        key = Credentials(self._site.key.access_key, self._site.key.secret_key)
        S3SigV4Auth(key, "s3", self._site.region).add_auth(request)
        connection = http.client.HTTPConnection(self._site.host, timeout=CONTINUE_SECONDS_MAX)
        try:
            connection.putrequest(method, target, skip_accept_encoding=True)
            for name, value in request.headers.items():
                connection.putheader(name, value)
            connection.endheaders()
            continued = "Expect" in given and _told_to_go_on(connection.sock)
            if continued or "Expect" not in given:
                connection.send(body)
            answer = connection.getresponse()
            found = {name.lower(): value for name, value in answer.getheaders()}
            return Got(answer.status, found, answer.read(), continued)
        finally:
            connection.close()


def _told_to_go_on(connection: socket.socket) -> bool:
    return connection.recv(12, socket.MSG_PEEK) == b"HTTP/1.1 100"
