"""Tests which objects and versions the import from an S3 server replaces and removes."""

from dataclasses import replace
from functools import partial

import pytest

from garage_lite.core.crdt import LwwMap
from garage_lite.core.limits import STORED_KEY_BYTES_MAX
from garage_lite.core.model import tags
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.object_lock.configuration import DOCUMENT, LockMode
from garage_lite.core.model.object_lock.retention import NO_LOCK, Retention, VersionLock, lock_of
from garage_lite.services.transfer.engine.interfaces import (
    Details,
    Entry,
    FatalError,
    ObjectChanged,
    ObjectConflict,
    ObjectError,
    TemporaryError,
)
from garage_lite.services.transfer.importing import destination
from garage_lite.services.transfer.importing.writer import abort_leftovers
from tests.core.workers.folders.household import simulated
from tests.services.transfer.importing.destinations import (
    Source,
    begin,
    delete,
    hide_null_version,
    history,
    import_object,
    lose_content,
    set_versioning,
    user_writes,
)
from tests.sim.cases.scripted import BUCKET
from tests.support.objects import begin_upload

TAGS = (tags.Tag("trip", "rome"),)
EXPIRED = VersionLock(Retention(LockMode.GOVERNANCE, 1000))
SHORT = VersionLock(Retention(LockMode.GOVERNANCE, 3_000_000_000_000))
LONG = VersionLock(Retention(LockMode.GOVERNANCE, 4_000_000_000_000))
HELD = VersionLock(legal_hold=True)


@simulated
async def test_a_later_import_replaces_its_own_copy_if_the_source_has_changed(h):
    await import_object(h, "first")
    assert await import_object(h, "first") is None
    await import_object(h, "second")
    assert await history(h) == ["first", "second"]


@simulated
async def test_only_overwrite_replaces_a_users_object(h):
    await user_writes(h, "key", "mine")
    assert await import_object(h, "mine") is None
    with pytest.raises(ObjectConflict, match="A different object"):
        await import_object(h, "theirs")
    await import_object(h, "theirs", overwrite=True)
    assert await history(h) == ["mine", "theirs"]


@simulated
async def test_an_unreadable_object_is_repaired_only_by_its_own_source(h):
    await import_object(h, "photo")
    await lose_content(h, "key")
    with pytest.raises(ObjectConflict, match="can't be read"):
        await import_object(h, "photo", origin="another server")
    await import_object(h, "photo")
    assert await h.files() == {"key": "photo"}


@pytest.mark.parametrize(
    "change", [partial(user_writes, text="edited"), delete], ids=["put", "delete"]
)
@simulated
async def test_an_outdated_listing_decides_nothing(h, change):
    h.bucket = BUCKET
    await import_object(h, "photo")
    run = await begin(h, Source())
    listed = await run.objects.lookup("key")
    await change(h, "key")
    with pytest.raises(ObjectChanged):
        await run.store_object(run.source.object("photo"), listed=listed)


@pytest.mark.parametrize(
    "change", [partial(user_writes, text="edited"), delete], ids=["put", "delete"]
)
@simulated
async def test_overwrite_keeps_what_a_user_does_during_the_import(h, change):
    await user_writes(h, "key", "old")
    run = await begin(h, Source(), overwrite=True)
    run.source.while_reading = partial(change, h, "key")
    with pytest.raises(ObjectChanged):
        await run.store_object(run.source.object("theirs"))
    with pytest.raises(ObjectConflict, match="after the import began"):
        await run.store_object(run.source.object("theirs"))
    assert "theirs" not in await history(h)


@pytest.mark.parametrize("versioning", [Versioning.ENABLED, Versioning.SUSPENDED])
@simulated
async def test_an_object_that_was_deleted_before_the_import_is_copied(h, versioning):
    await set_versioning(h, versioning)
    await import_object(h, "first")
    await import_object(h, "second")
    await delete(h, "key")
    await import_object(h, "third")
    assert await h.files() == {"key": "third"}


@simulated
async def test_only_overwrite_removes_a_users_old_null_version(h):
    await hide_null_version(h, "key")
    with pytest.raises(ObjectConflict):
        await import_object(h, "new")
    assert await history(h) == ["null"]
    await import_object(h, "new", overwrite=True)
    assert await history(h) == ["new"]


@simulated
async def test_a_null_version_is_no_conflict_while_versioning_is_enabled(h):
    await hide_null_version(h, "key")
    await set_versioning(h, Versioning.ENABLED)
    await import_object(h, "new")
    assert await history(h) == ["null", "new"]


@simulated
async def test_a_key_that_cannot_be_stored_is_reported(h):
    run = await begin(h, Source())
    entry = run.source.object("text")._replace(key="a" * (STORED_KEY_BYTES_MAX + 1))
    with pytest.raises(ObjectError, match="Rename the object"):
        await run.objects.lookup(entry.key)
    with pytest.raises(ObjectError, match="Rename the object"):
        await run.store_object(entry, listed=())


@simulated
async def test_only_the_uploads_of_this_nodes_imports_are_aborted(h, monkeypatch):
    uploads = h.node.uploads
    await begin_upload(h.node, h.bucket, "a", initiator="a user")
    await begin_upload(h.node, h.bucket, "b", initiator="import")
    with monkeypatch.context() as patch:
        patch.setattr(uploads, "list_uploads", partial(uploads.list_uploads, limit=1))
        await abort_leftovers(uploads, h.bucket.id, "import")
    assert [entry.key for entry in (await uploads.list_uploads(h.bucket.id)).entries] == [b"a"]


# --- with --versions


@simulated
async def test_a_version_is_removed_only_once_it_has_been_copied_again(h):
    run = await begin(h, Source(), versions=True)
    a, b, c = run.source.versions("a", "b", "c")
    await run.store_object(b, c)
    run.source.errors[b] = ObjectError("denied")
    with pytest.raises(ObjectError, match="Version b: denied"):
        await run.store_object(a, b, c)
    assert await history(h) == ["b", "a", "c"]
    run.source.errors.clear()
    await run.store_object(a, b, c)
    assert await history(h) == ["a", "b", "c"]


@simulated
async def test_a_version_of_another_source_is_never_removed(h):
    await import_object(h, "b", second=2, origin="another server")
    run = await begin(h, Source(), versions=True, overwrite=True)
    await run.store_object(*run.source.versions("a", "b"))
    assert await history(h) == ["b", "a", "b"]


@simulated
async def test_an_unreadable_old_version_is_replaced(h):
    run = await begin(h, Source(), versions=True)
    versions = run.source.versions("a", "b")
    await run.store_object(*versions)
    _, oldest = await run.objects.lookup("key")
    await lose_content(h, "key", oldest.version_id)
    await run.store_object(*versions)
    assert await history(h) == ["a", "b"]


@simulated
async def test_a_duplicate_that_has_gone_since_the_listing_is_no_error(h):
    run = await begin(h, Source(), versions=True)
    a, b, c = run.source.versions("a", "b", "c")
    await run.store_object(b, c)
    listed = await run.objects.lookup("key")
    await delete(h, "key", listed[-1].version_id)
    await run.store_object(a, b, c, listed=listed)
    assert await history(h) == ["a", "b", "c"]


@simulated
async def test_the_history_of_a_longer_key_is_not_taken_for_this_ones(h):
    await user_writes(h, "key2", "other")
    run = await begin(h, Source(), versions=True)
    assert await run.objects.lookup("key") == ()


@pytest.mark.parametrize(
    ("errors", "message", "copied"),
    [
        ({"a": ObjectError, "b": TemporaryError}, "^Version a: failed", ["c"]),
        ({"a": TemporaryError, "b": ObjectError}, "^Version a: failed", ["c"]),
        ({"a": TemporaryError, "b": TemporaryError}, "^failed", []),
    ],
)
@simulated
async def test_only_an_outage_keeps_the_newer_versions_out(h, errors, message, copied):
    run = await begin(h, Source(), versions=True)
    a, b, c = run.source.versions("a", "b", "c")
    run.source.errors = {a: errors["a"]("failed"), b: errors["b"]("failed")}
    with pytest.raises(errors["a"], match=message):
        await run.store_object(a, b, c)
    assert await history(h) == copied


@simulated
async def test_versions_do_not_replace_each_other_once_versioning_is_suspended(h):
    run = await begin(h, Source(), versions=True)
    await set_versioning(h, Versioning.SUSPENDED)
    with pytest.raises(FatalError, match="suspended"):
        await run.store_object(*run.source.versions("a", "b"))
    assert await history(h) == []


@simulated
async def test_a_history_that_the_listing_has_cut_off_is_refused(h, monkeypatch):
    monkeypatch.setattr(destination, "VERSIONS_PER_KEY_MAX", 1)
    run = await begin(h, Source(), versions=True)
    with pytest.raises(ObjectError, match="more than 1 versions"):
        await run.store_object(*run.source.versions("a", "b"))


# --- with --recheck


async def import_with_details(h, details, **options):
    run = await begin(h, Source(), **options)
    run.source.details_of_all = details
    return await run.store_object(run.source.object("a"))


@pytest.mark.parametrize(
    ("options", "expected"),
    [({"recheck": True}, TAGS), ({}, ()), ({"recheck": True, "origin": "another server"}, ())],
)
@simulated
async def test_only_a_recheck_of_the_same_source_replaces_tags(h, options, expected):
    await import_object(h, "a")
    await import_with_details(h, Details(TAGS), **options)
    version = await h.node.objects.head(h.bucket.id, b"key")
    assert tags.from_attributes(version.attributes) == expected


@pytest.mark.parametrize(
    ("here", "at_source", "expected"),
    [
        pytest.param(NO_LOCK, HELD, HELD, id="a hold is added"),
        pytest.param(HELD, HELD, HELD, id="a hold is unchanged"),
        pytest.param(HELD, VersionLock(legal_hold=False), HELD, id="a hold is not lifted"),
        pytest.param(SHORT, LONG, LONG, id="a retention is extended"),
        pytest.param(LONG, SHORT, LONG, id="a retention is not shortened"),
        pytest.param(NO_LOCK, EXPIRED, NO_LOCK, id="an expired retention is left out"),
    ],
)
@simulated
async def test_a_recheck_never_weakens_a_lock(h, here, at_source, expected):
    await h.store_bucket(replace(h.bucket, documents=LwwMap().set(DOCUMENT, {}, 1)))
    await import_with_details(h, Details(lock=here))
    size = await import_with_details(h, Details(lock=at_source), recheck=True)
    assert size == (None if expected == here else 0)
    assert lock_of((await h.node.objects.head(h.bucket.id, b"key")).attributes) == expected


@simulated
async def test_a_recheck_does_not_read_delete_markers(h):
    run = await begin(h, Source(), versions=True, recheck=True)
    marker = Entry("key", 0, "", 1000, "marker", is_marker=True)
    await run.store_object(marker)
    assert await run.store_object(marker) is None
    assert run.source.opened == []
