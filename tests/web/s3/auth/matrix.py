"""A request for every S3 operation. The tests that send them state the expected answers."""

from __future__ import annotations

from dataclasses import dataclass

from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.buckets import Permission
from garage_lite.web.s3.dispatch import HANDLERS
from garage_lite.web.s3.protocol.operations import ROUTES, S3Operation, Scope
from tests.web.forms import post, signed_fields
from tests.web.world import Answer, S3World, request_bytes

BUCKET = "bucket"
GRANTED = {
    "stranger": Permission.NONE,
    "expired": Permission.ALL,
}
VALUES = {"list-type": "2", "uploadId": "0" * 32}


@dataclass(frozen=True)
class Cell:
    scope: Scope
    method: str
    operation: S3Operation
    parameters: tuple[str, ...]
    header: str

    @property
    def request(self) -> tuple[str, str]:
        """The path and query of this cell's request."""
        path = {Scope.SERVICE: "/", Scope.BUCKET: f"/{BUCKET}", Scope.OBJECT: f"/{BUCKET}/none"}
        if self.operation.name == "CreateBucket":
            return "/new-bucket", ""
        query = "&".join(sorted(f"{name}={VALUES.get(name, '')}" for name in self.parameters))
        if self.operation.name.startswith("UploadPart"):
            query = f"partNumber=1&{query}"
        return path[self.scope], query


CELLS = [
    Cell(scope, method, operation, tuple(name for name in (first, second) if name), header)
    for (scope, method), routes in ROUTES.items()
    for first, second, header, operation in routes
]


class Matrix(S3World):
    """A bucket that a delete marker keeps from being deleted, and a key for each kind of caller."""

    async def fill(self) -> None:
        assert (await self.call("PUT", f"/{BUCKET}")).status == 200
        enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
        assert (await self.call("PUT", f"/{BUCKET}", "versioning=", body=enabled)).status == 200
        assert (await self.call("DELETE", f"/{BUCKET}/gone")).status == 204
        bucket = self.names.resolve(BUCKET)
        self.callers: dict[str, AccessKey] = {}
        for name, rights in GRANTED.items():
            key = await self.new_key(name, create_bucket=False)
            self.callers[name] = key
            if rights:
                await self.buckets.allow(bucket.id, key.id, rights)
        await self.keys.allow_create_bucket(self.callers["expired"].id, True)
        await self.keys.set_expiration(self.callers["expired"].id, 1)

    async def ask(self, cell: Cell, caller: str) -> Answer:
        """Send the cell's request, in a form that changes nothing even if it is allowed."""
        path, query = cell.request
        if cell.operation.name == "PostObject":
            return await self.post_form(caller)
        body = b"" if cell.method in ("PUT", "POST") else None
        headers = {cell.header: f"/{BUCKET}/none"} if cell.header else {"if-match": "*"}
        if cell.operation.name.endswith("Acl") and cell.method == "PUT":
            headers = {"x-amz-acl": "private"}
        if caller == "anonymous":
            plain = {"host": self.host, "content-length": "0", **headers}
            target = f"{path}?{query}" if query else path
            return await self.raw(cell.method, request_bytes(cell.method, target, plain))
        return await self.call(
            cell.method, path, query, body=body, headers=headers, key=self.callers[caller]
        )

    async def post_form(self, caller: str) -> Answer:
        fields = {"key": "form"}
        if caller != "anonymous":
            conditions = [{"bucket": BUCKET}, {"key": "form"}, ["content-length-range", 99, 100]]
            fields |= signed_fields(self.callers[caller], conditions)
        return await post(self, fields, target=f"/{BUCKET}")


ON_BUCKET = [
    cell
    for cell in CELLS
    if cell.scope is not Scope.SERVICE and cell.operation.name in HANDLERS
    if cell.operation.name != "CreateBucket"
]
REPAIRS = {"GetBucketPolicy", "PutBucketPolicy", "DeleteBucketPolicy"}
