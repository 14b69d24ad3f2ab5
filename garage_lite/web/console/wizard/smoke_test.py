"""A smoke test that stores, reads and deletes an object through the S3 port, as a client would."""

from __future__ import annotations

from typing import Final

from garage_lite.core.model.access_keys import AccessKey
from garage_lite.outgoing.client import REQUEST_SECONDS, direct_route, new_session
from garage_lite.outgoing.failures import FAILURES, describe_failure
from garage_lite.web.s3.auth.signer import Signer

OBJECT_KEY: Final = "garage-lite-test.txt"
CONTENT: Final = b"If you can read this, it works.\n"


async def run_smoke_test(
    host: str, bucket: str, key: AccessKey, region: str, now_s: int, made: list[str]
) -> str:
    """Store, read and delete one object at `host` (host:port). Return "" on success, or else a
    description of the failure. The ids of the versions that it leaves are added to `made`."""
    path = f"/{bucket}/{OBJECT_KEY}"
    signer = Signer(key.id, key.secret, region, now_s)
    try:
        async with new_session(
            REQUEST_SECONDS, route=direct_route, base_url=f"http://{host}"
        ) as session:
            for method, status in (("PUT", 200), ("GET", 200), ("DELETE", 204)):
                headers = signer.headers((method, path, ""), {"host": host})
                body = CONTENT if method == "PUT" else None
                async with session.request(method, path, headers=headers, data=body) as response:
                    content = await response.read()
                if method != "GET" and (version := response.headers.get("x-amz-version-id")):
                    made.append(version)
                if response.status != status:
                    excerpt = content[:500].decode("utf-8", "replace")
                    return f"{method}: {response.status} {excerpt}"
                if method == "GET" and content != CONTENT:
                    return "GET: the content differs from what was uploaded"
    except FAILURES as error:
        return describe_failure(host, error)
    return ""
