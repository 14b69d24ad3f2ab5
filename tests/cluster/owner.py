"""A client that is the only writer of its keys, so it can verify every response."""

from __future__ import annotations

import random
import re
import socket
from collections.abc import Sequence
from typing import Final

from tests.cluster.load import BUCKET
from tests.support.sigv4 import Client

SIZES: Final = (0, 10, 100, 1000, 3000, 3072, 3073, 70_000, 300_000, 2_200_000)
KEYS: Final = 40


class Owner:
    """Owns the keys under `name` and sends each request through a random one of `clients`.

    Raises AssertionError on a wrong response.
    """

    def __init__(self, name: str, clients: Sequence[Client]) -> None:
        self.held: dict[str, bytes] = {}
        self._name = name
        self._clients = clients
        self._random = random.Random(name)

    def step(self) -> None:
        key = f"{self._name}/{self._random.randrange(KEYS)}"
        acts = [self._put, self._put, self._get, self._get_range, self._delete, self._create]
        acts += [self._copy, self._upload, self._walk_away, lambda key: self._list()]
        self._random.choice(acts)(key)

    def send_each_kind(self, client: Client) -> None:
        """Send one successful request of each kind through `client`.

        Random steps would take hundreds of requests to do the same.
        """
        small, large, created, uploaded = (
            f"{self._name}/{number}" for number in self._random.sample(range(KEYS), 4)
        )
        clients, self._clients = self._clients, [client]
        for key, size in ((small, 100), (large, max(SIZES))):
            self.held[key] = self._random.randbytes(size)
            self._call(200, "PUT", key, body=self.held[key])
        self._delete(created)
        self._create(created)
        self._upload(uploaded, abort_chance=0)
        self._get(large)
        self._list()
        self._clients = clients

    def check(self) -> None:
        """Verify that exactly the expected objects are listed and readable."""
        self._list()
        for number in range(KEYS):
            self._get(f"{self._name}/{number}")

    def _call(
        self, status: int, method: str, key: str, query: str = "", body: bytes = b"", **more: str
    ) -> bytes:
        headers = {name.replace("_", "-"): value for name, value in more.items()}
        reply = self._random.choice(self._clients).call(method, BUCKET, key, query, body, headers)
        assert reply.status == status, (method, key, query, more, reply.status, reply.body[:300])
        return reply.body

    def _content(self) -> bytes:
        """Return a random body. Some are all zeros, so they compress and deduplicate."""
        size = self._random.choice(SIZES)
        return bytes(size) if self._random.random() < 0.2 else self._random.randbytes(size)

    def _put(self, key: str) -> None:
        self.held[key] = self._content()
        self._call(200, "PUT", key, body=self.held[key])

    def _create(self, key: str) -> None:
        # Keep it small: a rejection may close the connection before a large body is sent.
        content = self._content()[:5000]
        self._call(412 if key in self.held else 200, "PUT", key, body=content, if_none_match="*")
        self.held.setdefault(key, content)

    def _get(self, key: str) -> None:
        found = self._call(200 if key in self.held else 404, "GET", key)
        assert found == self.held.get(key, found), key

    def _get_range(self, key: str) -> None:
        if content := self.held.get(key):
            first, last = sorted(self._random.choices(range(len(content)), k=2))
            found = self._call(206, "GET", key, range=f"bytes={first}-{last}")
            assert found == content[first : last + 1], key

    def _delete(self, key: str) -> None:
        self._call(204, "DELETE", key)
        self.held.pop(key, None)

    def _copy(self, key: str) -> None:
        if others := sorted(self.held.keys() - {key}):
            source = self._random.choice(others)
            self._call(200, "PUT", key, x_amz_copy_source=f"/{BUCKET}/{source}")
            self.held[key] = self.held[source]

    def _upload(self, key: str, abort_chance: float = 0.3) -> None:
        (upload,) = _texts("UploadId", self._call(200, "POST", key, "uploads="))
        query, content = f"uploadId={upload}", self._content()
        self._call(200, "PUT", key, f"partNumber=1&{query}", content)
        (etag,) = _texts("ETag", self._call(200, "GET", key, query))
        if self._random.random() < abort_chance:
            self._call(204, "DELETE", key, query)
            return
        part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
        document = f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>"
        self._call(200, "POST", key, query, document.encode())
        self.held[key] = content

    def _walk_away(self, key: str) -> None:
        """Disconnect before the last byte of an upload, or after the first byte of a download."""
        client = self._random.choice(self._clients)
        method, body = self._random.choice([("PUT", self._content()), ("GET", b"")])
        headers = client.signer.sign(method, f"/{BUCKET}/{key}")
        headers["content-length"] = str(len(body) + (method == "PUT"))
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        with socket.create_connection((client.connection.host, client.connection.port), 60) as raw:
            raw.sendall(f"{method} /{BUCKET}/{key} HTTP/1.1\r\n{lines}\r\n".encode() + body)
            if method == "GET":
                raw.recv(1)

    def _list(self) -> None:
        page = self._call(200, "GET", "", f"list-type=2&prefix={self._name}%2F")
        found = list(zip(_texts("Key", page), map(int, _texts("Size", page)), strict=True))
        assert found == sorted((key, len(content)) for key, content in self.held.items()), found


def _texts(element: str, document: bytes) -> list[str]:
    return re.findall(f"<{element}>([^<]+)<", document.decode())
