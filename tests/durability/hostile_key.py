"""A client that does everything that a vault's key may do, until the node refuses all of it."""

from __future__ import annotations

import base64
import hashlib
import random
import re
from collections import Counter
from collections.abc import Callable, Iterable

from tests.support.process import REGION, Key
from tests.support.sigv4 import Client, Reply, Signer

MIB = 1 << 20
REQUESTS_MAX = 20_000
RETRIES = 15
"""How often each kind of request is sent again after its first refusal."""


class HostileKey:
    """Names are long and random, so that they neither compress nor repeat."""

    def __init__(self, endpoint: str, key: Key, bucket: str) -> None:
        host = endpoint.removeprefix("http://")
        self.s3 = Client(endpoint, Signer(host, key.access_key, key.secret_key, REGION))
        self.bucket = bucket
        self.refusals: Counter[str] = Counter()
        """The error codes that it got."""
        self._chance = random.Random(7)
        self._uploads: list[tuple[str, str]] = []
        self._parts = 0

    def close(self) -> None:
        self.s3.close()

    def _name(self) -> str:
        return "junk/" + base64.b32encode(self._chance.randbytes(625)).decode()

    def _call(self, method: str, name: str = "", query: str = "", **more) -> Reply:
        return self.s3.call(method, self.bucket, name, query, **more)

    def delete(self, names: Iterable[str]) -> Reply:
        keys = "".join(f"<Object><Key>{name}</Key></Object>" for name in names)
        body = f"<Delete><Quiet>true</Quiet>{keys}</Delete>".encode()
        digest = base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
        return self._call("POST", query="delete=", body=body, extra={"content-md5": digest})

    def put(self, size: int, name: str | None = None) -> Reply:
        return self._call("PUT", name or self._name(), body=self._chance.randbytes(size))

    def begin_upload(self) -> Reply:
        name = self._name()
        reply = self._call("POST", name, "uploads=")
        if found := re.search(rb"<UploadId>(\w+)<", reply.body):
            self._uploads.append((name, found[1].decode()))
        return reply

    def put_part(self, size: int) -> Reply:
        (name, upload), self._parts = self._uploads[0], self._parts + 1
        query = f"partNumber={self._parts}&uploadId={upload}"
        return self._call("PUT", name, query, body=self._chance.randbytes(size))

    def _abort_new_upload(self) -> Reply:
        if (reply := self.begin_upload()).status != 200:
            return reply
        name, upload = self._uploads.pop()
        return self._call("DELETE", name, f"uploadId={upload}")

    def _put_and_delete(self) -> Reply:
        name = self._name()
        reply = self.put(0, name)
        return self._call("DELETE", name) if reply.status == 200 else reply

    def _is_accepted(self, request: Callable[[], Reply]) -> bool:
        try:
            reply = request()
        except ConnectionError:
            return False  # A refusal may come before the body has been sent.
        if code := re.search(rb"<Code>(\w+)<", reply.body):
            self.refusals[code[1].decode()] += 1
        return code is None

    def repeat(self, request: Callable[[], Reply], times: int = REQUESTS_MAX) -> int:
        """Repeat a request until it has been refused often. Return how many were accepted."""
        accepted = refused = 0
        while accepted < times and refused < RETRIES:
            is_accepted = self._is_accepted(request)
            accepted, refused = accepted + is_accepted, refused + (not is_accepted)
        assert accepted < REQUESTS_MAX, "it was never refused"
        return accepted

    def fill(self, *, with_content: bool) -> None:
        """Store some of every kind of junk, and then all that fits.

        Without content, delete markers take nearly all of the space.
        """
        again = self._name()
        small: list[Callable[[], Reply]] = [
            self.begin_upload,
            self._abort_new_upload,
            self._put_and_delete,
            lambda: self.put(0),
            lambda: self.put(3000),
            lambda: self.put_part(1),
            lambda: self.delete([again] * 20),
            lambda: self._call("DELETE", self._name()),
        ]
        for request in small:
            self.repeat(request, 40)
        if with_content:
            self.repeat(lambda: self.put(MIB), 10)
            self.repeat(lambda: self.put_part(MIB))
        for count in (200, 10):
            self.repeat(lambda count=count: self.delete(self._name() for _ in range(count)))
        for request in small:
            self.repeat(request)
        assert not self._is_accepted(lambda: self.put(MIB))
