"""Tests that purging a lost block removes only the version that uses it."""

from garage_lite.core.ids import DataId
from garage_lite.core.store.objects.reader import pages_of
from garage_lite.web.admin.handlers import blocks
from tests.core.store.versions.histories import Histories
from tests.core.store.versions.interleaving import before
from tests.web.admin.versioned_bucket import Versioned


async def test_a_file_that_is_uploaded_again_during_the_purge_stays(lone, monkeypatch):
    bucket = Versioned(lone, await lone.bucket())
    files = Histories(lone.context.storage, bucket.row)
    await bucket.put(b"file", bytes(5000))
    pages = pages_of(files.storage, bucket.id, DataId((await files.head(b"file")).id))
    hashes = [block.hash.hex() async for _, page in pages for block in page]
    before(monkeypatch, blocks, "delete_many", lambda: bucket.put(b"file", b"repaired"))
    counts = await lone.here("PurgeBlocks", hashes[:1])
    assert await files.contents(b"file") == [b"repaired"]
    assert (counts["versionsDeleted"], counts["blocksPurged"]) == (0, 1)
