"""A client for AWS Signature Version 4 that uses only the standard library.

It is an independent implementation, written from AWS's description and not from the server's code,
for tests and benchmarks that need a client with low overhead.
"""

from __future__ import annotations

import datetime
import hashlib
import hmac
import http.client
import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple, Self
from urllib.parse import quote, urlsplit

UNSIGNED = "UNSIGNED-PAYLOAD"


class Reply(NamedTuple):
    status: int
    headers: Mapping[str, str]
    """Keyed by lower-case name."""
    body: bytes


@dataclass(frozen=True)
class Signer:
    host: str
    access_key: str
    secret_key: str
    region: str
    now: datetime.datetime | None = None
    """The time of its requests, if that is not the present."""
    service: str = "s3"

    def sign(
        self,
        method: str,
        path: str,
        query: str = "",
        payload: str = UNSIGNED,
        extra: Mapping[str, str] | None = None,
    ) -> dict[str, str]:
        """Return all headers of a signed request. Path and query must be escaped and sorted."""
        now = self.now or datetime.datetime.now(datetime.UTC)
        day, moment = now.strftime("%Y%m%d"), now.strftime("%Y%m%dT%H%M%SZ")
        headers = {
            "host": self.host,
            "x-amz-content-sha256": payload,
            "x-amz-date": moment,
            **(extra or {}),
        }
        names = ";".join(sorted(headers))
        lines = "".join(f"{name}:{headers[name]}\n" for name in sorted(headers))
        request = "\n".join([method, path, query, lines, names, payload])
        scope = f"{day}/{self.region}/{self.service}/aws4_request"
        digest = hashlib.sha256(request.encode()).hexdigest()
        signature = hmac.new(
            self.signing_key(day),
            "\n".join(["AWS4-HMAC-SHA256", moment, scope, digest]).encode(),
            hashlib.sha256,
        ).hexdigest()
        headers["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={self.access_key}/{scope}, "
            f"SignedHeaders={names}, Signature={signature}"
        )
        return headers

    def signing_key(self, day: str) -> bytes:
        key = f"AWS4{self.secret_key}".encode()
        for word in (day, self.region, self.service, "aws4_request"):
            key = hmac.new(key, word.encode(), hashlib.sha256).digest()
        return key


class Client:
    """One keep-alive connection to an endpoint.

    A call raises OSError or HTTPException if the connection breaks. The next call reconnects.
    """

    def __init__(
        self, endpoint: str, signer: Signer, timeout: float = 60, tls: ssl.SSLContext | None = None
    ) -> None:
        self.signer, self.tls = signer, tls
        host = urlsplit(endpoint).netloc
        self.connection = (
            http.client.HTTPConnection(host, timeout=timeout)
            if tls is None
            else http.client.HTTPSConnection(host, timeout=timeout, context=tls)
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def call(
        self,
        method: str,
        bucket: str,
        key: str = "",
        query: str = "",
        body: bytes = b"",
        extra: Mapping[str, str] | None = None,
    ) -> Reply:
        path = quote(f"/{bucket}/{key}" if key else f"/{bucket}")
        payload = hashlib.sha256(body).hexdigest()
        headers = self.signer.sign(method, path, query, payload, extra)
        try:
            target = f"{path}?{query}" if query else path
            self.connection.request(method, target, body=body or None, headers=headers)
            response = self.connection.getresponse()
            names = {name.lower(): value for name, value in response.getheaders()}
            return Reply(response.status, names, response.read())
        except OSError, http.client.HTTPException:
            self.connection.close()
            raise

    def make_bucket(self, bucket: str) -> None:
        self.put(bucket, "", b"")

    def put(self, bucket: str, key: str, body: bytes) -> None:
        """Store an object, which must succeed."""
        reply = self.call("PUT", bucket, key, body=body)
        assert reply.status == 200, reply

    def begin_upload(self, bucket: str, key: str) -> str:
        """Return the id of a new multipart upload."""
        reply = self.call("POST", bucket, key, "uploads=")
        found = re.search(rb"<UploadId>([^<]+)<", reply.body)
        assert found is not None, reply
        return found[1].decode()

    def close(self) -> None:
        self.connection.close()
