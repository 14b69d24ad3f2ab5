"""Changes files as a device does, on a node in this process."""

from types import SimpleNamespace

from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.changes.bursts import Burst
from garage_lite.core.model.lifecycle import bin_document
from garage_lite.core.store.files.principal import Kind, Principal
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.versions.scan import START
from tests.support.objects import Bytes


class Device(Principal):
    """It has the administrator's rights, and its `id` is the author of its changes."""

    @property
    def author(self):
        return self.id


def files_of(node, bucket="home", by="laptop"):
    parts = {n: getattr(node, n) for n in ("catalog", "objects", "uploads", "copies", "listing")}
    store = SimpleNamespace(clock=node.platform.clock, **parts)
    return Files(store, Device(Kind.ADMINISTRATOR, None, by), node.catalog.resolve(bucket))


def names(folder, *numbers):
    return [f"{folder}/{number}.jpg".encode() for number in range(*numbers)]


async def make_home(node, keys, *, versions=True):
    await node.buckets.create(global_alias="home")
    bucket = node.catalog.resolve("home").id
    if versions:
        await node.buckets.set_versioning(bucket, Versioning.ENABLED)
        await node.buckets.configure(bucket, {"lifecycle": bin_document(30)})
    await write(node, keys)


async def write(node, keys, more=b"", by="laptop"):
    for key in keys:
        await files_of(node, by=by).write(key, Bytes(key + more), ())


async def delete(node, keys):
    await files_of(node).delete(keys)


async def versions_of(node, key):
    return (await files_of(node).versions(key, START)).entries


async def restore(node, keys):
    """Take files out of the bin."""
    for key in keys:
        _, hidden, *_ = await versions_of(node, key)
        assert await files_of(node, by="/").restore_deleted(key, hidden.version_id)


async def alerts(node):
    return [(e.folder, e.deleted, e.replaced) for e in await node.storage.mass_changes.latest()]


async def answer(node):
    (change,) = node.storage.mass_changes.open()
    assert await node.storage.mass_changes.answer(change.id)


async def count_deletions(context, bucket, folder="Trip", *, versions=True):
    """Count 30 files without deleting any, and return the id of the alert."""
    changes, now_ms = context.storage.mass_changes, context.clock.now_ms()
    one = bucket, "key", now_ms, now_ms, str(now_ms), f"{folder}/", 1, 0, 1, versions
    for name in names(folder, 30):
        changes.count(Burst(*one, bucket_name="own", by_name="laptop"), [name])
    return next(iter(await changes.latest())).id
