"""A bucket with Object Lock, and requests for it."""

from __future__ import annotations

from garage_lite.web.s3.auth.lock_headers import LEGAL_HOLD, MODE, UNTIL
from tests.core.workers.expiration import Expiring

BYPASS = {"x-amz-bypass-governance-retention": "true"}
EARLY, LATE, LATER = (f"{year}-01-01T00:00:00.000Z" for year in (2090, 2091, 2092))


class Locking(Expiring):
    async def put(self, mode=None, until=LATE, key="k"):
        headers = {MODE: mode, UNTIL: until} if mode else {}
        answer = await self.call("PUT", f"/bucket/{key}", body=b"x", headers=headers)
        return answer.headers["x-amz-version-id"]

    async def remove(self, version, **more):
        return (await self.call("DELETE", "/bucket/k", f"versionId={version}", **more)).status

    async def retain(self, version, mode, until, **more):
        inner = f"<Mode>{mode}</Mode><RetainUntilDate>{until}</RetainUntilDate>" if mode else ""
        body = f"<Retention>{inner}</Retention>".encode()
        query = f"retention=&versionId={version}"
        return (await self.call("PUT", "/bucket/k", query, body=body, **more)).status

    async def hold(self, status, **more):
        body = f"<LegalHold><Status>{status}</Status></LegalHold>".encode()
        return (await self.call("PUT", "/bucket/k", "legal-hold=", body=body, **more)).status

    async def configure(self, default, bucket="bucket"):
        inner = f"<Rule><DefaultRetention>{default}</DefaultRetention></Rule>" if default else ""
        enabled = "<ObjectLockEnabled>Enabled</ObjectLockEnabled>"
        body = f"<ObjectLockConfiguration>{enabled}{inner}</ObjectLockConfiguration>".encode()
        return await self.call("PUT", f"/{bucket}", "object-lock=", body=body)

    async def lock(self, key="k"):
        head, get = [(await self.call(verb, f"/bucket/{key}")).headers for verb in ("HEAD", "GET")]
        found = [tuple(map(one.get, (MODE, UNTIL, LEGAL_HOLD))) for one in (head, get)]
        assert found[0] == found[1]
        return found[0]
