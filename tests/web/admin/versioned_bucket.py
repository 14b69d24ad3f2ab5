"""A versioned bucket with a history, on the node that the admin tests use."""

from __future__ import annotations

import pytest

from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.tags import from_attributes, from_document, initial_attributes
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.web.admin.protocol.fields import format_date
from tests.support.objects import Bytes, put
from tests.support.waiting import until_async
from tests.web.admin.checked_calls import Answers
from tests.web.admin.conftest import CHUNK_BYTES


class Versioned:
    """A versioned bucket. Responses are checked against the OpenAPI document."""

    def __init__(self, lone, bucket):
        self.lone, self.hex, self.id = lone, bucket, BucketId(bytes.fromhex(bucket))
        self.do = Answers(lone).do
        self.listing = Listing(lone.context.storage.tables)

    @property
    def row(self):
        return self.lone.context.catalog.bucket_by_id(self.id)

    def moment(self, then_ms=1000):
        """Return a time between all earlier and all later writes."""
        self.lone.disk.clock.us += 1_000_000
        now = format_date(self.lone.context.clock.now_ms())
        self.lone.disk.clock.us += then_ms * 1000
        return now

    async def put(self, key, content, headers=(), tags=(), secret: CustomerKey | None = None):
        attributes = initial_attributes(from_document(tags))
        options = {"headers": headers, "customer_key": secret, "attributes": attributes}
        await put(self.lone, self.row, key, Bytes(content, CHUNK_BYTES), **options)

    async def delete(self, key):
        await self.lone.objects.delete(self.row, key)

    async def state(self):
        found = {}
        for entry in (await self.listing.objects(self.id)).entries:
            version = await self.lone.objects.head(self.id, entry.key)
            stream = await self.lone.objects.read(self.id, version, 0, version.size)
            content = b"".join([chunk async for chunk in stream])
            found[entry.key] = content, version.meta.headers, from_attributes(version.attributes)
        return found

    async def versions(self):
        return {(e.key, e.version_id) for e in (await self.listing.versions(self.id)).entries}

    async def start(self, to, **more):
        return await self.do("RestoreBucket", {"bucketId": self.hex, "to": to, **more})

    async def ended(self, job, listing="ListBucketRestores"):
        async def final_state():
            jobs = await self.do(listing, {"bucketId": self.hex})
            (now,) = (each for each in jobs if each["id"] == job["id"])
            return now["state"] != "running" and now

        return (
            await until_async(final_state, 900, pause=0.001) if job["state"] == "running" else job
        )

    async def restore(self, to, confirm=True, **more):
        return await self.ended(await self.start(to, confirm=confirm, **more))


@pytest.fixture(name="bucket")
async def versioned_bucket(lone):
    made = Versioned(lone, await lone.bucket())
    await lone.context.buckets.set_versioning(made.id, Versioning.ENABLED)
    return made
