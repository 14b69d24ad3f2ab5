"""A smoke test that stores, reads and deletes an object through the S3 port, as a client would."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Final

from aiohttp import ClientError, ClientSession, ClientTimeout

from garage_lite.core.model.access_keys import AccessKey
from garage_lite.web.s3.auth.sigv4 import (
    ALGORITHM,
    UNSIGNED_PAYLOAD,
    SigningKeys,
    canonical_request,
    sign,
)

SECONDS_MAX: Final = 30
OBJECT_KEY: Final = "garage-lite-test.txt"
CONTENT: Final = b"If you can read this, it works.\n"
_SIGNED: Final = "host;x-amz-content-sha256;x-amz-date"


def signed_headers(
    method: str, host: str, path: str, key: AccessKey, region: str, now_s: int
) -> dict[str, str]:
    """Return the SigV4 headers of a request without a query. `path` must already be
    percent-encoded."""
    timestamp = datetime.fromtimestamp(now_s, UTC).strftime("%Y%m%dT%H%M%SZ")
    scope = f"{timestamp[:8]}/{region}/s3/aws4_request"
    headers = {"host": host, "x-amz-content-sha256": UNSIGNED_PAYLOAD, "x-amz-date": timestamp}
    canonical = canonical_request(method, path, "", headers, _SIGNED, UNSIGNED_PAYLOAD)
    signing_key = SigningKeys().get(key.secret, timestamp[:8], region)
    headers["authorization"] = (
        f"{ALGORITHM} Credential={key.id}/{scope}, SignedHeaders={_SIGNED},"
        f" Signature={sign(signing_key, timestamp, scope, canonical)}"
    )
    return headers


async def run_smoke_test(host: str, bucket: str, key: AccessKey, region: str, now_s: int) -> str:
    """Store, read and delete one object at `host` (host:port). Return "" on success, or else a
    description of the failure."""
    path = f"/{bucket}/{OBJECT_KEY}"
    timeout = ClientTimeout(total=SECONDS_MAX)
    try:
        async with ClientSession(f"http://{host}", timeout=timeout) as session:
            for method, status in (("PUT", 200), ("GET", 200), ("DELETE", 204)):
                headers = signed_headers(method, host, path, key, region, now_s)
                body = CONTENT if method == "PUT" else None
                async with session.request(method, path, headers=headers, data=body) as response:
                    content = await response.read()
                if response.status != status:
                    excerpt = content[:500].decode("utf-8", "replace")
                    return f"{method}: {response.status} {excerpt}"
                if method == "GET" and content != CONTENT:
                    return "GET: the content differs from what was uploaded"
    except (ClientError, OSError, TimeoutError) as error:
        return str(error) or type(error).__name__
    return ""
