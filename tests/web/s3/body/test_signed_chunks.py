"""Tests uploads with individually signed chunks, as SDKs send them without TLS."""

from __future__ import annotations

import base64
import zlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from garage_lite.web.s3.body.aws_chunked import ChunkedVariant
from tests.web.s3.body.test_aws_chunked import encode
from tests.web.world import Answer, S3World, request_bytes

pytestmark = pytest.mark.usefixtures("http_handler")

CHUNKS = [b"a" * 70_000, b"b" * 70_000, b"the end"]
CONTENT = b"".join(CHUNKS)
CRC32 = base64.b64encode(zlib.crc32(CONTENT).to_bytes(4, "big")).decode()


@pytest_asyncio.fixture
async def w(tmp_path: Path) -> AsyncIterator[S3World]:
    async with S3World(tmp_path) as world:
        assert (await world.call("PUT", "/bucket")).status == 200
        yield world


async def put(w: S3World, form: ChunkedVariant, spoil: bytes = b"") -> Answer:
    """Upload in signed chunks. If `spoil` is given, corrupt the signature after its last match."""
    signer = w.signer()
    trailers = {"x-amz-checksum-crc32": CRC32} if form is ChunkedVariant.SIGNED_TRAILER else {}
    signed = {"x-amz-decoded-content-length": str(len(CONTENT))}
    if trailers:
        signed["x-amz-trailer"] = ",".join(trailers)
    headers = signer.sign("PUT", "/bucket/k", "", form.value, signed)
    credential, _, signature = headers["authorization"].split(", ")
    _, day, scope = credential.split("/", 2)
    body = encode(
        CHUNKS,
        form,
        trailers,
        signature.removeprefix("Signature="),
        key=signer.signing_key(day),
        moment=headers["x-amz-date"],
        scope=f"{day}/{scope}",
    )
    if spoil:
        at = body.rindex(spoil) + len(spoil)
        body = body[:at] + b"0" * 64 + body[at + 64 :]
    headers |= {"Content-Encoding": "aws-chunked", "Content-Length": str(len(body))}
    wire = await w.wire()
    await wire.send(request_bytes("PUT", "/bucket/k", headers, body))
    answer = await wire.answer()
    wire.close()
    return answer


@pytest.mark.parametrize("form", [ChunkedVariant.SIGNED, ChunkedVariant.SIGNED_TRAILER])
async def test_signed_chunks_are_stored_without_their_frame(
    w: S3World, form: ChunkedVariant
) -> None:
    assert (await put(w, form)).status == 200
    got = await w.call("GET", "/bucket/k", headers={"x-amz-checksum-mode": "ENABLED"})
    assert got.body == CONTENT
    assert "content-encoding" not in got.headers
    if form is ChunkedVariant.SIGNED_TRAILER:
        assert got.headers["x-amz-checksum-crc32"] == CRC32


@pytest.mark.parametrize(
    ("form", "spoil"),
    [
        (ChunkedVariant.SIGNED, b"7;chunk-signature="),
        (ChunkedVariant.SIGNED, b"0;chunk-signature="),
        (ChunkedVariant.SIGNED_TRAILER, b"7;chunk-signature="),
        (ChunkedVariant.SIGNED_TRAILER, b"x-amz-trailer-signature:"),
    ],
)
async def test_one_wrong_signature_and_nothing_is_stored(
    w: S3World, form: ChunkedVariant, spoil: bytes
) -> None:
    refused = await put(w, form, spoil)
    assert (refused.status, refused.code) == (403, "SignatureDoesNotMatch")
    assert (await w.call("GET", "/bucket/k")).status == 404
