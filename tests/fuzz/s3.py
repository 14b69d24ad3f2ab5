"""Fuzz targets for what an S3 client sends. A rejection must be a client error that can be sent."""

from __future__ import annotations

import base64
import hashlib
import hmac
import json
import re
from urllib.parse import quote

from garage_lite.core.errors import CallerError
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.web.s3.auth import alternatives, post_policy, post_signature, sigv2, sigv4
from garage_lite.web.s3.body import aws_chunked, chunk_signatures, form_data
from garage_lite.web.s3.dispatch import verify_signature
from garage_lite.web.s3.protocol import request, xml
from garage_lite.web.s3.protocol.errors import S3Error, as_s3_error, error_xml
from tests.fuzz.target import Target, pieces

KEY = AccessKey("GK1", "secret", 0)
DATE, TIMESTAMP, NOW_S = "20260101", "20260101T000000Z", 1_767_225_600
SCOPE = f"{DATE}/garage/s3/aws4_request"
VERIFIER = sigv4.Verifier("garage", {KEY.id: KEY}.get)
SIGNING_KEY = VERIFIER.signing_keys.get(KEY.secret, DATE, "garage")
REJECTIONS = (S3Error, CallerError)


def rejection(error) -> str:
    """Check the response to a rejected input, and return its code."""
    sent = as_s3_error(error)
    assert sent.status < 500 or sent.code == "NotImplemented", error
    assert error_xml(sent, "/", "id", "host")
    return sent.code


# --- signatures: the input is the head of an HTTP request

_REQUEST_LINE = re.compile(r"(GET|PUT) (/[^\x00-\x20\x7f]*)")
_HEADER_LINE = re.compile(r"([\w-]+):[ \t]*([^\x00-\x08\x0a-\x1f\x7f]*)", re.ASCII)


def check_signature(data):
    first, *lines = data.decode("utf-8", "surrogateescape").split("\n")
    start = _REQUEST_LINE.fullmatch(first)
    if start is None:
        return False
    headers = dict(match.groups() for match in map(_HEADER_LINE.fullmatch, lines) if match)
    try:
        parsed = request.S3Request(start[1], start[2], headers, ".s3.test")
        if verify_signature(VERIFIER, parsed, NOW_S) is None:
            return False
    except REJECTIONS as error:
        rejection(error)
        return False
    assert (parsed.method, parsed.bucket_name, parsed.key) == ("GET", "b", b"a b"), "forged"
    return True


def _signed_requests():
    def signature(query, headers):
        names = ";".join(headers)
        canonical = sigv4.canonical_request(
            "GET", "/b/a%20b", query, headers, names, "UNSIGNED-PAYLOAD"
        )
        return names, sigv4.sign(SIGNING_KEY, TIMESTAMP, SCOPE, canonical)

    payload = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"}
    for headers in (
        {"host": "h", **payload, "x-amz-date": TIMESTAMP},
        {"date": "Thu, 01 Jan 2026 01:00:00 +0100", "host": "h", **payload},
    ):
        names, signed = signature("versionId=1", headers)
        headers["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential=GK1/{SCOPE}, SignedHeaders={names}, Signature={signed}"
        )
        yield "GET /b/a%20b?versionId=1" + "".join(f"\n{k}: {v}" for k, v in headers.items())
    query = (
        f"X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={quote(f'GK1/{SCOPE}', safe='')}"
        f"&X-Amz-Date={TIMESTAMP}&X-Amz-Expires=60&X-Amz-SignedHeaders=host"
    )
    yield f"GET /b/a%20b?{query}&X-Amz-Signature={signature(query, {'host': 'h'})[1]}\nhost: h"
    signed = quote(_signature_v2(f"GET\n\n\n{NOW_S + 60}\n/b/a%20b?acl"), safe="")
    yield f"GET /b/a%20b?acl&AWSAccessKeyId=GK1&Expires={NOW_S + 60}&Signature={signed}\nhost: h"
    date = "Thu, 01 Jan 2026 00:00:00 GMT"
    signed = _signature_v2(f"GET\n\n\n{date}\n/b/a%20b?acl")
    yield f"GET /b/a%20b?acl\nhost: h\ndate: {date}\nauthorization: AWS GK1:{signed}"


def _signature_v2(text):
    return base64.b64encode(hmac.digest(KEY.secret.encode(), text.encode(), "sha1")).decode()


# --- aws-chunked: variant, size of a read, decoded length, body

VARIANTS = list(aws_chunked.ChunkedVariant)
SEED = chunk_signatures.SeedSignature(SIGNING_KEY, TIMESTAMP, SCOPE, "0" * 64)
CONTENT = [b"first\r\n", b"second"]


def _decode_chunks(variant, length, reads):
    is_signed = variant is not aws_chunked.ChunkedVariant.UNSIGNED_TRAILER
    decoder = aws_chunked.ChunkedDecoder(variant, length, SEED if is_signed else None)
    try:
        content = b"".join(map(decoder.feed, reads))
        decoder.finish()
        if is_signed:
            decoder.signatures.update(content)
            decoder.signatures.finish()
    except REJECTIONS as error:
        rejection(error)
        return None
    assert len(content) == length
    assert not is_signed or content == b"".join(CONTENT), "forged"
    return content, decoder.trailers


def check_chunked(data):
    if len(data) < 3:
        return False
    variant, body = VARIANTS[data[0] % len(VARIANTS)], data[3:]
    whole = _decode_chunks(variant, data[2], [body])
    assert whole == _decode_chunks(variant, data[2], pieces(body, data[1] + 1))
    return whole is not None


def _chunked_bodies():
    def sign(kind, *lines):
        text = "\n".join([f"AWS4-HMAC-SHA256-{kind}", TIMESTAMP, SCOPE, *lines])
        return SIGNING_KEY.sign(text.encode())

    def digest(content):
        return hashlib.sha256(content).hexdigest()

    signed, previous = b"", SEED.signature
    for chunk in (*CONTENT, b""):
        previous = sign("PAYLOAD", previous, digest(b""), digest(chunk))
        signed += f"{len(chunk):x};chunk-signature={previous}\r\n".encode()
        signed += chunk + b"\r\n" if chunk else b""
    trailer = b"x-amz-checksum-crc32:AAAAAA=="
    last = sign("TRAILER", previous, digest(trailer + b"\n")).encode()
    yield b"\x00\x06\x0d" + signed + b"\r\n"
    yield b"\x01\x20\x0d" + signed + trailer + b"\r\nx-amz-trailer-signature:" + last + b"\r\n\r\n"
    yield b"\x02\x00\x03" + b"1\r\na\r\n2\r\nbc\r\n0\r\n" + trailer + b"\r\n\r\n"


# --- forms: size of a read, content type, newline, body

POLICY = json.dumps(
    {
        "expiration": "2026-01-02T00:00:00.000Z",
        "conditions": [
            {"bucket": "b"},
            ["starts-with", "$key", "a"],
            ["eq", "$Content-Type", "a/b"],
            ["content-length-range", 1, "100"],
        ],
    }
).encode()


async def _read_form(boundary, reads):
    remaining = iter(reads)

    async def read():
        return next(remaining, b"")

    reader = form_data.FormReader(read, boundary)
    fields, name = await reader.fields()
    content = b""
    while chunk := await reader.chunk():
        content += chunk
    return fields, name, content


def _decode_form(boundary, reads):
    try:
        _read_form(boundary, reads).send(None)  # It never waits, so it needs no event loop.
    except StopIteration as returned:
        return returned.value
    except REJECTIONS as error:
        rejection(error)
        return None
    raise AssertionError("the reader waited")


def check_form(data):
    content_type, _, body = data[1:].partition(b"\n")
    try:
        boundary = form_data.boundary_of(content_type.decode("utf-8", "surrogateescape"))
        form = _decode_form(boundary, [body])
        assert form == _decode_form(boundary, pieces(body, data[0] + 1))
        if form is not None and post_signature.verify_form(VERIFIER, form[0], NOW_S):
            assert base64.b64decode(form[0]["policy"]) == POLICY, "forged"
    except REJECTIONS as error:
        rejection(error)
        return False
    return form is not None


def _forms():
    policy = base64.b64encode(POLICY).decode()
    version_4 = {
        "x-amz-algorithm": "AWS4-HMAC-SHA256",
        "x-amz-credential": f"GK1/{SCOPE}",
        "x-amz-date": TIMESTAMP,
        "x-amz-signature": SIGNING_KEY.sign(policy.encode()),
    }
    version_2 = {"AWSAccessKeyId": "GK1", "signature": _signature_v2(policy)}
    part = '--x\r\nContent-Disposition: form-data; name="{}"{}\r\n\r\n{}\r\n'.format
    for fields in ({"key": "a"}, {"policy": policy, **version_4}, {"policy": policy, **version_2}):
        body = "".join(part(name, "", value) for name, value in fields.items())
        body += part("file", '; filename="a.txt"\r\nContent-Type: a/b', "te\r\n-xt") + "--x--\r\n"
        yield f'\x20multipart/form-data; boundary="x"\n{body}'.encode()


def check_post_policy(data):
    try:
        policy = post_policy.read_policy(base64.b64encode(data).decode())
        policy.check({"bucket": "b", "key": "ab", "content-type": "a/b"}, NOW_S)
    except REJECTIONS as error:
        rejection(error)
        return False
    return True


def check_xml(data):
    try:
        root = xml.parse(data, "Delete")
    except xml.MalformedXml:
        return False
    assert root.name == "Delete"
    return True


REQUESTS = [text.encode() for text in _signed_requests()]
TARGETS = {
    "signatures": Target(
        check_signature,
        [sigv4, sigv2, alternatives, request],
        REQUESTS,
        [
            REQUESTS[1].replace(b"Jan 2026", b"Jan " + b"9" * 24),
            REQUESTS[1].replace(b"01 Jan 2026 01:00:00 +", b"31 Dec 9999 23:59:59 -"),
            b"GET /b?%C3=%A9",
            REQUESTS[2].replace(b"X-Amz-Signature=", b"X-Amz-Signature=%C3%A9"),
        ],
    ),
    "aws-chunked": Target(check_chunked, [aws_chunked, chunk_signatures], [*_chunked_bodies()]),
    "forms": Target(check_form, [form_data, post_signature, sigv4], [*_forms()]),
    "post-policies": Target(check_post_policy, [post_policy], [POLICY]),
    "xml": Target(
        check_xml,
        [xml],
        [b'<?xml version="1.0" encoding="UTF-8"?><Delete xmlns="a"><Key>&#13;</Key></Delete>'],
    ),
}
