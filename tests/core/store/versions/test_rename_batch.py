"""Tests which renames one record may do, and that the others are done step by step."""

from unittest.mock import AsyncMock

import pytest

from garage_lite.core.cluster.table import batching
from garage_lite.core.disk.replica import Replica
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.former_names import former_paths
from garage_lite.core.store.objects.thumbnails import store_thumbnail
from garage_lite.core.store.versions import rename_batch
from garage_lite.core.store.versions.rename import rename
from garage_lite.core.store.versions.rename_batch import RenameBatches
from garage_lite.core.store.versions.rename_plan import Options, RenameRequest
from garage_lite.core.store.versions.rename_survey import survey_keys
from tests.core.store.versions.histories import NEW, OLD
from tests.core.store.versions.interleaving import before
from tests.core.store.versions.situations import (
    enable_object_lock,
    notify_of_everything,
    remove_version,
    set_versioning,
    upload_in_parts,
)
from tests.core.store.world import BLOCK, pattern
from tests.support.thumbnail_images import jpeg

LARGE = pattern(2 * BLOCK)


async def is_accepted(files, source=OLD):
    request = RenameRequest(files.bucket, source, NEW, authorize=None)
    survey = await survey_keys(files.storage, request)
    return RenameBatches(files.storage).accepts(files.bucket, survey.source, survey.target)


async def is_renamed_in_one_record(files):
    request = RenameRequest(files.bucket, OLD, NEW, authorize=None)
    survey = await survey_keys(files.storage, request)
    copy = await RenameBatches(files.storage).rename(request, survey.source, survey.target)
    return copy is not None


async def rename_with_batches(files, **fields):
    request = RenameRequest(files.bucket, OLD, NEW, authorize=None, **fields)
    return await rename(files.storage, request, RenameBatches(files.storage))


@pytest.mark.parametrize("reason", ["low disk", "locks", "notifications", "used name", "size"])
async def test_what_a_batch_does_not_accept(w, files, monkeypatch, reason):
    await files.write(OLD, b"12")
    assert await is_accepted(files)
    match reason:
        case "low disk":
            monkeypatch.setattr(Replica, "is_low", True)
        case "locks":
            await enable_object_lock(w, files)
        case "notifications":
            notify_of_everything(files)
        case "used name":
            await files.write(NEW, b"in the bin", None)
        case "size":
            monkeypatch.setattr(rename_batch, "_CONTENT_BYTES_MAX", 1)
    assert not await is_accepted(files)


async def test_a_multipart_object_is_not_accepted(w, files):
    assert not await is_accepted(files, await upload_in_parts(w))


@pytest.mark.parametrize(
    "reason",
    ["many blocks", "large record", "many batches", "needs a new key", "thumbnail", "cluster"],
)
async def test_a_batch_that_declines_changes_nothing(w, files, monkeypatch, reason):
    async def join_cluster():
        monkeypatch.setattr(w.tables, "single_node", False)

    await files.write(OLD, LARGE, sse_s3=True)
    match reason:
        case "many blocks":
            monkeypatch.setattr(rename_batch, "PAGE_BLOCKS", 1)
        case "large record":
            monkeypatch.setattr(rename_batch, "is_large_batch", lambda _: True)
        case "many batches":
            monkeypatch.setattr(batching, "BATCHES_MAX", 0)
        case "needs a new key":
            monkeypatch.setattr(rename_batch, "shared_encryption", AsyncMock(return_value=None))
        case "thumbnail":
            await store_thumbnail(w.storage, files.bucket, OLD, await files.head(OLD), jpeg(), 8, 8)
        case "cluster":
            before(monkeypatch, RenameBatches, "_write", join_cluster)
    assert not await is_renamed_in_one_record(files)
    monkeypatch.undo()
    assert (await files.contents(OLD), await files.contents(NEW)) == ([LARGE], [])


async def test_encrypted_content_moves_and_a_tombstone_does_not(files):
    set_versioning(files, Versioning.OFF)
    await files.write(OLD, b"deleted", None)
    set_versioning(files, Versioning.ENABLED)
    await files.write(OLD, LARGE, sse_s3=True)
    assert await is_renamed_in_one_record(files)
    assert await files.contents(NEW) == [LARGE]


@pytest.mark.parametrize("content", [b"inline", LARGE], ids=["inline", "blocks"])
async def test_a_version_that_is_removed_meanwhile_stays_removed(w, files, monkeypatch, content):
    async def remove():
        await remove_version(files, OLD, -1)
        await w.cascade()

    await files.write(OLD, b"1", content)
    before(monkeypatch, RenameBatches, "rename", remove)
    await rename_with_batches(files)
    assert await files.contents(NEW) == [b"1"]


async def test_a_file_written_after_the_record_keeps_the_old_name(files, monkeypatch):
    write = RenameBatches._write

    async def write_and_upload(*arguments):
        await write(*arguments)
        await files.write(OLD, b"new file")

    await files.write(OLD, b"1")
    monkeypatch.setattr(RenameBatches, "_write", write_and_upload)
    await rename_with_batches(files)
    assert await files.contents(OLD) == [b"new file"]


async def test_a_history_that_is_to_stay_is_not_moved_by_a_batch(files):
    await files.write(OLD, b"1", b"2")
    await rename_with_batches(files, options=Options(extent="current"))
    assert await files.contents(NEW) == [b"2"]


@pytest.mark.parametrize("uses_batch", [False, True])
async def test_a_copy_records_whether_it_moved_below_newer_content(files, uses_batch):
    """A restore must not show such a version to the readers of its new folder."""
    await files.write(OLD, b"replaced", b"last", None)
    await (rename_with_batches(files) if uses_batch else files.rename())
    replaced, last, _ = await files.entries(NEW)
    assert former_paths(replaced.attributes, NEW)[-1].was_replaced
    assert not former_paths(last.attributes, NEW)[-1].was_replaced
