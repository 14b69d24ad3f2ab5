"""An aws-chunked encoder with the credentials of AWS's published example."""

from __future__ import annotations

from hashlib import sha256
from hmac import digest

from garage_lite.web.s3.body.aws_chunked import ChunkedVariant

SECRET = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"
SCOPE = "20130524/us-east-1/s3/aws4_request"
MOMENT = "20130524T000000Z"
KEY = b"AWS4" + SECRET.encode()
for word in SCOPE.split("/"):
    KEY = digest(KEY, word.encode(), "sha256")


def encode(
    chunks: list[bytes],
    form: ChunkedVariant,
    trailers: dict[str, str],
    start: str = "0" * 64,
    *,
    key: bytes = KEY,
    moment: str = MOMENT,
    scope: str = SCOPE,
) -> bytes:
    """Encode `chunks` as aws-chunked, with an independent encoder written from AWS's document."""
    out = b""
    previous = start
    for chunk in [*chunks, b""]:
        line = f"{len(chunk):x}".encode()
        if form is not ChunkedVariant.UNSIGNED_TRAILER:
            text = "\n".join(
                ["AWS4-HMAC-SHA256-PAYLOAD", moment, scope, previous]
                + [sha256(b"").hexdigest(), sha256(chunk).hexdigest()]
            )
            previous = digest(key, text.encode(), "sha256").hex()
            line += b";chunk-signature=" + previous.encode()
        out += line + b"\r\n" + (chunk + b"\r\n" if chunk else b"")
    lines = "".join(f"{name}:{value}\n" for name, value in trailers.items())
    out += lines.replace("\n", "\r\n").encode()
    if form is ChunkedVariant.SIGNED_TRAILER:
        text = "\n".join(
            ["AWS4-HMAC-SHA256-TRAILER", moment, scope, previous]
            + [sha256(lines.encode()).hexdigest()]
        )
        signature = digest(key, text.encode(), "sha256").hex()
        out += b"x-amz-trailer-signature:" + signature.encode() + b"\r\n"
    return out + b"\r\n"
