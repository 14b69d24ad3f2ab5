"""Tests what the import of a folder does with the files that are here already."""

from functools import partial

import pytest

from garage_lite.core.limits import KEY_BYTES_MAX, OBJECT_BYTES_MAX
from garage_lite.core.model.file_dates import FILE_DATE_HEADER
from garage_lite.core.text.message import code_of
from garage_lite.services.transfer.engine.interfaces import (
    ObjectChanged,
    ObjectConflict,
    ObjectError,
)
from tests.core.workers.folders.household import simulated
from tests.services.transfer.importing.destinations import (
    Source,
    begin,
    delete,
    hide_null_version,
    history,
    import_file,
    lose_content,
    user_writes,
)
from tests.sim.cases.scripted import BUCKET


@simulated
async def test_only_the_same_source_replaces_a_file_without_overwrite(h):
    await import_file(h, "a", "first")
    await import_file(h, "a", "second")
    with pytest.raises(ObjectConflict, match="--keep-both"):
        await import_file(h, "a", "third", origin="another disk")
    assert await h.files() == {"a": "second"}
    await import_file(h, "a", "third", origin="another disk", overwrite=True)
    assert await h.files() == {"a": "third"}


@simulated
async def test_an_imported_file_that_a_user_has_renamed_is_not_replaced(h):
    await import_file(h, "a", "first")
    await h.run("move", "a", "b")
    with pytest.raises(ObjectConflict):
        await import_file(h, "b", "second")
    assert await h.files() == {"b": "first"}


@simulated
async def test_size_and_date_decide_only_for_an_imported_file(h):
    await import_file(h, "a", "one")
    assert await import_file(h, "a", "two") is None
    with pytest.raises(ObjectConflict):
        await import_file(h, "a", "two", origin="another disk")
    assert await import_file(h, "a", "two", second=2) == 3


@pytest.mark.parametrize(
    ("options", "notes"),
    [
        ({}, []),
        ({"origin": "another disk"}, ["import.same_content"]),
        ({"origin": "another disk", "check": True}, []),
    ],
)
@simulated
async def test_an_equal_file_is_not_written_again(h, options, notes):
    await import_file(h, "a", "same")
    run = await begin(h, Source(), **options)
    assert await run.store_file(run.source.file("a", "same")) is None
    assert [code_of(note) for note in run.notes] == notes


@simulated
async def test_an_unreadable_copy_is_repaired_in_place(h):
    await import_file(h, "a", "photo")
    await lose_content(h, "a")
    await import_file(h, "a", "photo", keep_both=True)
    assert await h.files() == {"a": "photo"}


@simulated
async def test_an_unreadable_file_of_a_user_is_kept(h):
    await user_writes(h, "a", "photo", headers=((FILE_DATE_HEADER, "1.000000000"),))
    await lose_content(h, "a")
    with pytest.raises(ObjectConflict):
        await import_file(h, "a", "photo")


@simulated
async def test_keep_both_keeps_an_unreadable_file_with_another_date(h):
    await import_file(h, "a", "first")
    await lose_content(h, "a")
    await import_file(h, "a", "later", second=2, keep_both=True)
    assert await h.keys() == ["a", "a (2)"]


@pytest.mark.parametrize("exists", [False, True])
@simulated
async def test_overwrite_keeps_what_a_user_writes_during_the_import(h, exists):
    if exists:
        await user_writes(h, "a", "old")
    run = await begin(h, Source(), overwrite=True)
    file = run.source.file("a", "of the source")
    run.source.while_reading = partial(user_writes, h, "a", "edited")
    with pytest.raises(ObjectChanged):
        await run.store_file(file)
    with pytest.raises(ObjectConflict, match="after the import began"):
        await run.store_file(file)
    assert await h.files() == {"a": "edited"}


@simulated
async def test_only_a_later_import_brings_a_deleted_file_back(h):
    await user_writes(h, "a", "old")
    run = await begin(h, Source())
    await delete(h, "a")
    with pytest.raises(ObjectConflict, match="after the import began"):
        await run.store_file(run.source.file("a", "new"))
    await import_file(h, "a", "new")
    assert await h.files() == {"a": "new"}


@pytest.mark.parametrize(("name", "copy"), [("free", "free"), ("taken", "taken (2)")])
@simulated
async def test_a_second_pass_does_not_undo_a_deletion_without_versions(h, name, copy):
    h.bucket = BUCKET
    await user_writes(h, "taken", "of a user")
    run = await begin(h, Source(), keep_both=True)
    file = run.source.file(name, "photo")
    await run.store_file(file)
    await delete(h, copy)
    await run.next_pass(copied=file)
    with pytest.raises(ObjectConflict):
        await run.store_file(file)
    assert await h.files() == {"taken": "of a user"}


@simulated
async def test_a_deletion_without_versions_does_not_keep_a_first_copy_out(h):
    h.bucket = BUCKET
    await user_writes(h, "a", "old")
    run = await begin(h, Source())
    await delete(h, "a")
    assert await run.store_file(run.source.file("a", "new")) == 3


@simulated
async def test_a_second_pass_reads_only_the_files_that_have_changed(h):
    run = await begin(h, Source(), keep_both=True)
    file = run.source.file("a", "one")
    await run.store_file(file)
    await run.next_pass(copied=file)
    assert await run.store_file(file) is None
    assert run.source.opened == [file]
    await run.store_file(run.source.file("a", "two"))
    assert await h.files() == {"a": "one", "a (2)": "two"}


@simulated
async def test_only_overwrite_removes_a_users_old_null_version(h):
    await hide_null_version(h, "a")
    with pytest.raises(ObjectConflict):
        await import_file(h, "a", "new")
    assert await history(h) == ["null"]
    await import_file(h, "a", "new", overwrite=True)
    assert await history(h) == ["new"]


@simulated
async def test_a_number_avoids_the_files_and_folders_of_both_sides(h):
    await h.put("a", "a (2)", "a (3)/file")
    run = await begin(h, Source(), keep_both=True)
    run.source.file("a (4)", "")
    run.source.file("a (5)/file", "")
    await run.store_file(run.source.file("a", "new"))
    assert await h.keys() == ["a", "a (2)", "a (3)/file", "a (6)"]
    assert [code_of(cause.message) for cause in run.record.causes] == ["import.numbered"]
    with pytest.raises(ObjectConflict):
        await import_file(h, "a (6)", "a later file of the source")


@simulated
async def test_a_name_without_room_for_a_number_is_reported(h):
    name = "a" * KEY_BYTES_MAX
    await h.put(name)
    with pytest.raises(ObjectError, match="Its path is too long"):
        await import_file(h, name, "new", keep_both=True)


@pytest.mark.parametrize(
    ("here", "complaint"),
    [
        ({}, "not here"),
        ({"a (2).jpg": "photo"}, "not here"),
        ({"a.jpg": "other"}, "other content"),
        ({"a.jpg": "other", "a (2).jpg": "third"}, "other content"),
        ({"a.jpg": "other", "a (old).jpg": "photo"}, "other content"),
    ],
)
@simulated
async def test_a_check_takes_no_other_file_for_the_copy(h, here, complaint):
    for key, text in here.items():
        await user_writes(h, key, text)
    with pytest.raises(ObjectError, match=complaint):
        await import_file(h, "a.jpg", "photo", check=True)
    assert await h.files() == here


@simulated
async def test_a_numbered_file_is_a_copy_only_where_contents_are_compared(h):
    await user_writes(h, "a", "other")
    await user_writes(h, "a (2)", "photo")
    assert await import_file(h, "a", "photo", keep_both=True) is None
    with pytest.raises(ObjectConflict):
        await import_file(h, "a", "photo")


@simulated
async def test_a_numbered_file_that_is_deleted_during_the_search_is_no_copy(h):
    h.bucket = BUCKET
    for key, text in {"a": "x", "a (2)": "other", "a (3)": "photo"}.items():
        await user_writes(h, key, text)
    run = await begin(h, Source(), check=True)
    run.source.while_reading = partial(delete, h, "a (3)")
    with pytest.raises(ObjectError, match="other content"):
        await run.store_file(run.source.file("a", "photo"))


@simulated
async def test_a_check_accepts_an_empty_folder_that_has_files_here(h):
    await h.put("folder/file")
    assert await import_file(h, "folder/", "", check=True) is None


@pytest.mark.parametrize(("first", "second"), [("a", "a/b/c"), ("a/b", "a"), ("a", "a/")])
@simulated
async def test_a_file_and_a_folder_never_get_one_name(h, first, second):
    run = await begin(h, Source())
    await run.store_file(run.source.file(first, ""))
    with pytest.raises(ObjectError, match="A file and a folder"):
        await run.store_file(run.source.file(second, ""))


@simulated
async def test_a_longer_name_does_not_clash_with_a_folder(h):
    await h.put("photos.zip")
    assert await import_file(h, "photos/a", "new") == 3


@simulated
async def test_a_file_in_the_bin_does_not_reserve_its_name_against_a_folder(h):
    await h.put("a", "a/file")
    await delete(h, "a")
    with pytest.raises(ObjectError, match="A file and a folder"):
        await import_file(h, "a", "new")


@simulated
async def test_a_file_that_already_shares_a_folders_name_is_updated(h):
    await import_file(h, "a", "first")
    await h.put("a/file")
    assert await import_file(h, "a", "second") == 6


@pytest.mark.parametrize(
    ("here", "notes"),
    [
        pytest.param({"caf\u00e9": "text"}, ["import.replaced"], id="a file"),
        pytest.param({"caf\u00e9": ""}, [], id="an empty file"),
        pytest.param({"cafe\u0301": "text"}, ["import.looks_alike"], id="another Unicode form"),
        pytest.param({}, [], id="nothing"),
    ],
)
@simulated
async def test_the_report_names_what_is_replaced_or_may_be_hidden(h, here, notes):
    for key, text in here.items():
        await user_writes(h, key, text)
    run = await begin(h, Source(), overwrite=True)
    await run.store_file(run.source.file("caf\u00e9", "new"))
    assert len(run.record.causes) == notes.count("import.replaced")
    assert [code_of(note) for note in run.notes] == notes


@pytest.mark.parametrize(
    ("change", "complaint"),
    [
        ({"size": OBJECT_BYTES_MAX + 1}, "larger than the largest"),
        ({"etag": "!Input/output error"}, "can't be read"),
        ({"etag": "!link"}, "were left out"),
    ],
)
@simulated
async def test_what_cannot_be_copied_replaces_nothing(h, change, complaint):
    await import_file(h, "a", "first")
    run = await begin(h, Source())
    with pytest.raises(ObjectError, match=complaint):
        await run.store_file(run.source.file("a", "")._replace(**change))
    assert await h.files() == {"a": "first"}
