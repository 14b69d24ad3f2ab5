"""Puts the bucket of a `Histories` into the states that several tests need."""

from dataclasses import replace

from garage_lite.core.crdt import Lww
from garage_lite.core.model.notifications.rules import DOCUMENT, arn_of
from garage_lite.core.model.object_lock.configuration import with_lock
from garage_lite.core.store.multipart.service import CreateUploadRequest
from tests.core.store.multipart.uploads import complete, put_all


def set_versioning(files, state):
    files.bucket = replace(files.bucket, versioning=Lww(1, int(state)))


def set_document(files, name, value):
    files.bucket = replace(files.bucket, documents=files.bucket.documents.set(name, value, 1))


def notify_of_everything(files):
    events = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]
    rule = {"id": "all", "arn": arn_of("hook", "r"), "events": events, "prefix": "", "suffix": ""}
    set_document(files, DOCUMENT, {"rules": [rule]})


async def enable_object_lock(w, files):
    files.bucket = with_lock(files.bucket, None, 5)
    await w.keep_bucket(files.bucket)


async def upload_in_parts(w, **options):
    """Store a multipart object, and return its key."""
    upload_id, _ = await w.uploads.create(CreateUploadRequest(w.bucket, b"key", "GK", **options))
    await complete(w, upload_id, await put_all(w, upload_id))
    return b"key"


async def remove_version(files, key, index):
    """Remove a version permanently. The oldest has the index 0."""
    entry = (await files.entries(key))[index]
    await files.objects.delete(files.bucket, key, entry.version_id)
