"""Imports set-aside rows into a node in this process.

The node plays both groups. What it writes in `cut_off` ends up in the set-aside rows alone, and its
blocks stay, as after joining again. What it writes afterwards is the work of the other group.
"""

import asyncio
import json
from contextlib import asynccontextmanager
from urllib.parse import quote

from garage_lite.core.model.rowkeys import Table
from tests.release.dataset import noise

NAME = "2027-01-03T08-00-00Z"
LARGE = noise("large", 300_000)
TABLES = (Table.OBJECT, Table.INLINE, Table.PAGE, Table.PART_LIST, Table.COUNTER)
SSE_S3 = {"x-amz-server-side-encryption": "AES256"}


async def send(site, method, path, query="", body=None, **headers):
    answer = await site.world.call(method, quote(path), query, body=body, headers=headers)
    assert answer.status < 300, answer.body
    return answer


async def write(site, key, body, **headers):
    return await send(site, "PUT", f"/files/{key}", body=body, **headers)


async def write_in_parts(site, key, body):
    upload = f"uploadId={await site.world.begin_upload(f'/files/{key}')}"
    part = await send(site, "PUT", f"/files/{key}", f"partNumber=1&{upload}", body)
    listed = f"<Part><PartNumber>1</PartNumber><ETag>{part.headers['etag']}</ETag></Part>"
    document = f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>"
    await send(site, "POST", f"/files/{key}", upload, document.encode())


async def set_versioning(site, status):
    document = f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"
    await send(site, "PUT", "/files", "versioning=", document.encode())


async def make_public(site, folder=""):
    resource = f"arn:aws:s3:::files/{folder}*"
    allow = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": resource}
    await send(site, "PUT", "/files", "policy=", json.dumps({"Statement": [allow]}).encode())


async def make_website(site, bucket="files"):
    index = "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>"
    document = f"<WebsiteConfiguration>{index}</WebsiteConfiguration>"
    await send(site, "PUT", f"/{bucket}", "website=", document.encode())


async def file_rows(site):
    return {key: value for table in TABLES async for key, value in site.world.rows(table)}


@asynccontextmanager
async def cut_off(site):
    shared = await file_rows(site)
    yield
    await site.context.set_aside.add(NAME, site.world.metadata)
    restored = dict.fromkeys(await file_rows(site)) | shared
    await site.world.metadata.commit(list(restored.items()))
    await asyncio.sleep(0.002)  # The other group's writes get a later date.


async def imported(site, *, separate=False):
    await site.imports.start_set_aside(NAME, separate=separate)
    return await site.ended()


async def contents(site, name="files"):
    world = site.world
    bucket, found = world.names.resolve(name).id, {}
    for entry in (await world.context.listing.objects(bucket)).entries:
        version = await world.objects.head(bucket, entry.key, None)
        stream = await world.objects.read(bucket, version, 0, version.size)
        found[entry.key.decode()] = b"".join([piece async for piece in stream])
    return found


def private_buckets(site):
    names = [name for each in site.world.names.buckets() for name, _ in each.aliases.items()]
    return [name for name in names if name.startswith("set-aside-")]
