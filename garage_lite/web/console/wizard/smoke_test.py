"""A smoke test that stores, reads and deletes an object through the S3 port, as a client would."""

from __future__ import annotations

from typing import Final

from aiohttp import ClientError, ClientSession, ClientTimeout

from garage_lite.core.model.access_keys import AccessKey
from garage_lite.web.s3.auth.signer import Signer

SECONDS_MAX: Final = 30
OBJECT_KEY: Final = "garage-lite-test.txt"
CONTENT: Final = b"If you can read this, it works.\n"


async def run_smoke_test(
    host: str, bucket: str, key: AccessKey, region: str, now_s: int, *, is_vault: bool
) -> str:
    """Store, read and delete one object at `host` (host:port). Return "" on success, or else a
    description of the failure. It deletes the version too, which a vault does not allow."""
    path, query = f"/{bucket}/{OBJECT_KEY}", ""
    signer = Signer(key.id, key.secret, region, now_s)
    timeout = ClientTimeout(total=SECONDS_MAX)
    try:
        async with ClientSession(f"http://{host}", timeout=timeout) as session:
            for method, status in (("PUT", 200), ("GET", 200), ("DELETE", 204)):
                headers = signer.headers((method, path, query), {"host": host})
                body = CONTENT if method == "PUT" else None
                url = f"{path}?{query}" if query else path
                async with session.request(method, url, headers=headers, data=body) as response:
                    content = await response.read()
                if not is_vault and (version := response.headers.get("x-amz-version-id")):
                    query = f"versionId={version}"
                if response.status != status:
                    excerpt = content[:500].decode("utf-8", "replace")
                    return f"{method}: {response.status} {excerpt}"
                if method == "GET" and content != CONTENT:
                    return "GET: the content differs from what was uploaded"
    except (ClientError, OSError, TimeoutError) as error:
        return str(error) or type(error).__name__
    return ""
