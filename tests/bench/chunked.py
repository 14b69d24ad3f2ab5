"""Builds uploads in the aws-chunked encoding, framed as real clients frame them."""

from __future__ import annotations

import base64
import hmac
import zlib
from collections.abc import Iterator
from hashlib import sha256
from typing import NamedTuple

from tests.bench.wire import Request
from tests.sigv4 import Signer

KIB = 1024
TRAILER = "x-amz-checksum-crc32"


class Framing(NamedTuple):
    chunk_bytes: int
    is_signed: bool
    has_trailer: bool
    in_http_chunks: bool = False
    """Whether the body is sent with Transfer-Encoding: chunked instead of a Content-Length."""

    @property
    def payload(self) -> str:
        kind = "AWS4-HMAC-SHA256" if self.is_signed else "UNSIGNED"
        return f"STREAMING-{kind}-PAYLOAD{'-TRAILER' if self.has_trailer else ''}"


FRAMINGS = {
    "minio-go": Framing(64 * KIB, is_signed=True, has_trailer=False),
    "java": Framing(128 * KIB, is_signed=True, has_trailer=True),
    "boto3": Framing(1024 * KIB, is_signed=False, has_trailer=True, in_http_chunks=True),
}


def chunked_request(signer: Signer, path: str, content: bytes, framing: Framing) -> Request:
    """Return a PUT of `content`, signed with the current time."""
    extra = {"content-encoding": "aws-chunked", "x-amz-decoded-content-length": str(len(content))}
    if framing.has_trailer:
        extra["x-amz-trailer"] = TRAILER
    headers = signer.sign("PUT", path, "", framing.payload, extra)
    frames = list(_frames(signer, headers, content, framing))
    if framing.in_http_chunks:
        headers["transfer-encoding"] = "chunked"
        frames = [b"%x\r\n%b\r\n" % (len(frame), frame) for frame in [*frames, b""]]
    else:
        headers["content-length"] = str(sum(map(len, frames)))
    lines = [f"PUT {path} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
    return Request("\r\n".join([*lines, "", ""]).encode(), b"".join(frames), path)


def _frames(
    signer: Signer, headers: dict[str, str], content: bytes, framing: Framing
) -> Iterator[bytes]:
    moment, signature = headers["x-amz-date"], headers["authorization"][-64:]
    key, scope = signer.signing_key(moment[:8]), f"{moment[:8]}/{signer.region}/s3/aws4_request"

    def sign(kind: str, *signed: bytes) -> bytes:
        nonlocal signature
        hashes = [sha256(each).hexdigest() for each in signed]
        text = "\n".join([f"AWS4-HMAC-SHA256-{kind}", moment, scope, signature, *hashes])
        signature = hmac.digest(key, text.encode(), "sha256").hex()
        return signature.encode()

    for at in [*range(0, len(content), framing.chunk_bytes), len(content)]:
        chunk = content[at : at + framing.chunk_bytes]
        extension = b";chunk-signature=" + sign("PAYLOAD", b"", chunk) if framing.is_signed else b""
        yield b"%x%b\r\n%b" % (len(chunk), extension, chunk and chunk + b"\r\n")
    if framing.has_trailer:
        line = f"{TRAILER}:".encode() + base64.b64encode(zlib.crc32(content).to_bytes(4, "big"))
        yield line + b"\r\n"
        if framing.is_signed:
            yield b"x-amz-trailer-signature:" + sign("TRAILER", line + b"\n") + b"\r\n"
    yield b"\r\n"
