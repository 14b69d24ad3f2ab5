"""Builds browser forms for PostObject, and signs them using only the standard library."""

from __future__ import annotations

import base64
import datetime
import hashlib
import hmac
import json
from collections.abc import Mapping, Sequence
from typing import Any

from garage_lite.core.model.access_keys import AccessKey
from tests.support.sigv4 import Signer
from tests.web.world import REGION, Answer, S3World, request_bytes

BOUNDARY = "----WebKitFormBoundary7MA4YWxkTrZu0gW"


def signed_fields(
    key: AccessKey,
    conditions: Sequence[Any],
    *,
    expires_s: int = 600,
    region: str = REGION,
    age_s: int = 0,
) -> dict[str, str]:
    """Return the form fields of a policy signed with SigV4. The policy also covers these fields."""
    now = datetime.datetime.now(datetime.UTC)
    signed_at = now - datetime.timedelta(seconds=age_s)
    day = signed_at.strftime("%Y%m%d")
    fields = {
        "x-amz-algorithm": "AWS4-HMAC-SHA256",
        "x-amz-credential": f"{key.id}/{day}/{region}/s3/aws4_request",
        "x-amz-date": signed_at.strftime("%Y%m%dT%H%M%SZ"),
    }
    expires = now + datetime.timedelta(seconds=expires_s)
    document = {
        "expiration": expires.strftime("%Y-%m-%dT%H:%M:%S.000Z"),
        "conditions": [*conditions, *({name: value} for name, value in fields.items())],
    }
    policy = base64.b64encode(json.dumps(document).encode())
    signing_key = Signer("", key.id, key.secret, region).signing_key(day)
    signature = hmac.new(signing_key, policy, hashlib.sha256).hexdigest()
    return fields | {"policy": policy.decode(), "x-amz-signature": signature}


def old_signed_fields(key: AccessKey, document: Any) -> dict[str, str]:
    """Like `signed_fields`, but with Signature Version 2."""
    policy = base64.b64encode(json.dumps(document).encode())
    signature = hmac.new(key.secret.encode(), policy, hashlib.sha1).digest()
    return {
        "AWSAccessKeyId": key.id,
        "policy": policy.decode(),
        "signature": base64.b64encode(signature).decode(),
    }


def form_body(fields: Mapping[str, str], content: bytes | None, file_name: str) -> bytes:
    head = f"--{BOUNDARY}\r\nContent-Disposition: form-data; name="
    text = "".join(f'{head}"{name}"\r\n\r\n{value}\r\n' for name, value in fields.items())
    body = text.encode(errors="surrogateescape")
    if content is not None:
        kind = "Content-Type: application/octet-stream"
        body += f'{head}"file"; filename="{file_name}"\r\n{kind}\r\n\r\n'.encode(
            errors="surrogateescape"
        )
        body += content + b"\r\n"
    return body + f"--{BOUNDARY}--\r\n".encode()


async def post(
    w: S3World,
    fields: Mapping[str, str],
    content: bytes | None = b"content",
    *,
    file_name: str = "file.txt",
    target: str = "/bucket",
    headers: Mapping[str, str] | None = None,
) -> Answer:
    body = form_body(fields, content, file_name)
    sent = {
        "host": w.host,
        "content-type": f"multipart/form-data; boundary={BOUNDARY}",
        "content-length": str(len(body)),
        **(headers or {}),
    }
    return await w.raw("POST", request_bytes("POST", target, sent, body))
