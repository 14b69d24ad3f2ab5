"""Tests that bringing a version back loses no other, and under which name it comes back."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from garage_lite.core.crdt import Lww
from garage_lite.core.errors import NoSuchBucket, NotAllowedHere, QuotaExceeded
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.file_dates import file_date_ms
from garage_lite.core.store import copy
from garage_lite.core.store.listing.listable import Listable
from garage_lite.core.store.restore_checks import RestorePoint
from garage_lite.core.store.restore_plan import GoingBack, Placement, Wanted, has_same_content
from garage_lite.core.store.timeline import (
    ORIGINAL_SINCE,
    RESTORED_FROM,
    origin_for_copy,
    origin_of,
)
from garage_lite.core.store.versions.deleted import FIRST, deleted_page
from garage_lite.core.store.versions.placing import Placer
from garage_lite.core.store.versions.recovery import NO_ROOM, copy_to_current, undelete
from tests.core.store.objects.customer_keys import KEY
from tests.core.store.versions.interleaving import before
from tests.core.store.versions.records import named
from tests.core.store.versions.situations import (
    enable_object_lock,
    set_versioning,
    upload_in_parts,
)

FILE = b"file"


async def restore(w, files, key=FILE, **options):
    """Make a copy of the key's current version."""
    source = await files.head(key)
    await copy_to_current(files.objects, w.copies, files.bucket, key, source, **options)


async def take_from_bin(files):
    return await undelete(files.listing, files.objects, files.bucket, FILE)


async def test_undelete_keeps_a_file_that_has_replaced_the_marker(files, monkeypatch):
    await files.write(FILE, b"1")
    set_versioning(files, Versioning.SUSPENDED)
    await files.write(FILE, None)
    before(monkeypatch, files.objects, "delete_many", lambda: files.write(FILE, b"2"))
    assert not await take_from_bin(files)
    assert await files.contents(FILE) == [b"1", b"2"]


async def test_undelete_removes_a_marker_with_an_id_below_a_new_file(files, monkeypatch):
    await files.write(FILE, b"1", None)
    before(monkeypatch, files.objects, "delete_many", lambda: files.write(FILE, b"2"))
    await take_from_bin(files)
    assert await files.contents(FILE) == [b"1", b"2"]


async def test_undelete_raises_a_refusal(files, monkeypatch):
    await files.write(FILE, b"1", None)
    monkeypatch.setattr(files.objects, "delete_many", AsyncMock(return_value=[NoSuchBucket()]))
    with pytest.raises(NoSuchBucket):
        await take_from_bin(files)


async def test_a_reader_who_may_list_nothing_causes_no_listing(files, monkeypatch):
    monkeypatch.setattr(files.listing, "versions", AsyncMock(side_effect=AssertionError))
    scope = Listable(b"", [], may_list=lambda _: False)
    assert await deleted_page(files.listing, files.bucket.id, scope, FIRST) == ([], 0, None)


async def test_no_copy_is_made_where_it_would_replace_a_file_permanently(w, files):
    await files.write(FILE, b"1")
    set_versioning(files, Versioning.SUSPENDED)
    with pytest.raises(NotAllowedHere, match="suspended"):
        await restore(w, files)


async def test_a_version_with_a_customer_key_is_not_copied(w, files):
    await files.write(FILE, b"1", customer_key=KEY)
    with pytest.raises(NotAllowedHere, match="client that has the key"):
        await restore(w, files)


@pytest.mark.parametrize("is_encrypted", [False, True])
async def test_a_copy_of_any_size_is_encrypted_like_its_source(w, files, monkeypatch, is_encrypted):
    await files.write(FILE, b"12", sse_s3=is_encrypted)
    monkeypatch.setattr(copy, "PUT_BYTES_MAX", 1)
    await restore(w, files)
    restored = await files.head(FILE)
    assert (restored.meta.encryption is not None) == is_encrypted
    assert restored.headers == ()
    assert restored.attributes.entries.keys().isdisjoint([ORIGINAL_SINCE, RESTORED_FROM])


async def test_a_copy_shares_encrypted_blocks_and_is_recognized_later(w, files):
    key = await upload_in_parts(w, sse_s3=True)
    source = await files.head(key)
    blocks = w.stored()
    await restore(w, files, key)
    assert w.stored() == blocks
    assert has_same_content(await files.head(key), source)


async def test_a_copy_with_another_etag_is_recognized_later(w, files, monkeypatch):
    key = await upload_in_parts(w, sse_s3=True)
    source = await files.head(key)
    monkeypatch.setattr(copy, "ORIGINS_MAX", 1)  # It has too many parts to share its blocks.
    monkeypatch.setattr(copy, "PUT_BYTES_MAX", 1)
    await restore(w, files, key)
    restored = await files.head(key)
    assert restored.etag != source.etag and restored.meta.encryption is not None
    assert has_same_content(restored, source)


async def test_an_original_under_another_name_keeps_its_date_and_origin(w, files):
    await files.write(FILE, b"1")
    (source,) = await files.entries(FILE)
    origin = origin_for_copy(source, None, RestorePoint(b"", source.mtime_ms))
    w.clock.us += 10**9
    await restore(w, files, target=b"other", origin=origin, is_original=True)
    restored = await files.head(b"other")
    assert origin_of(restored) == origin
    assert restored.attributes.get(ORIGINAL_SINCE) == source.mtime_ms
    assert file_date_ms(restored.headers, restored.mtime_ms) == source.mtime_ms


@pytest.mark.parametrize("reason", ["original", "locks"])
async def test_which_copies_may_take_twice_the_quota(w, files, reason):
    await files.write(FILE, bytes(10_000))
    files.bucket = replace(files.bucket, quotas=Lww(1, [12_000, None]))
    with pytest.raises(QuotaExceeded) as refusal:
        await restore(w, files)
    assert refusal.value.message != NO_ROOM

    if reason == "locks":
        await enable_object_lock(w, files)
    await restore(w, files, is_original=reason == "original")
    with pytest.raises(QuotaExceeded, match="raise the quota, and restore"):
        await restore(w, files, is_original=reason == "original")


async def place_of(w, files, later, *, keeps_new=True, is_taken=False):
    """Return where a file that was called `a` comes back, after the `later` writes."""
    await files.write(FILE, b"wanted")
    (entry,) = await files.entries(FILE)
    w.clock.us += 10**6
    for key, contents in later.items():
        await files.write(key, *contents)
    rules = GoingBack(RestorePoint(b"", entry.mtime_ms, keeps_new=keeps_new, originals=True))
    wanted = Wanted(entry, b"a", lost_ms=None)
    placer = Placer(files.objects, rules)
    place = await placer.find(files.bucket, wanted, await files.head(FILE), is_taken=is_taken)
    return place.placement, place.key


TAKEN = {"is_taken": True}
PLACES = {
    "a deleted file's name": ({b"a": [b"other", None]}, {}, (Placement.FREE, b"a")),
    "another file stays": ({b"a": [b"other"]}, {}, (Placement.BESIDE, b"a (2)")),
    "another version gets it": ({}, TAKEN, (Placement.BESIDE, b"a (2)")),
    "it is there already": ({b"a": [b"wanted"]}, TAKEN, (Placement.IS_BACK, b"a")),
    "a numbered file stays": ({b"a (2)": [b"other"]}, TAKEN, (Placement.BESIDE, b"a (3)")),
    "so does one in the bin": ({b"a (2)": [b"wanted", None]}, TAKEN, (Placement.BESIDE, b"a (3)")),
    "it has a number already": ({b"a (2)": [b"wanted"]}, TAKEN, (Placement.IS_BACK, b"a (2)")),
    "that file will be deleted": (
        {b"a (2)": [b"wanted"]},
        TAKEN | {"keeps_new": False},
        (Placement.BESIDE, b"a (2)"),
    ),
}


@pytest.mark.parametrize(("later", "options", "expected"), **named(PLACES))
async def test_under_which_name_a_version_comes_back(w, files, later, options, expected):
    assert await place_of(w, files, later, **options) == expected
