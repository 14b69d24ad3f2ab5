"""Tables of which keys a request for several files touches."""

import pytest

from garage_lite.core.store.files.selection import Item, Selection, overlap, parent_of, paths_to


@pytest.mark.parametrize(
    ("key", "folders", "parent"),
    [
        (b"", [], b""),
        (b"a/", [], b""),
        (b"a/b/", [b"a/"], b"a/"),
        (b"a/b/c", [b"a/", b"a/b/"], b"a/b/"),
        (b"//a", [b"/", b"//"], b"//"),
    ],
)
def test_the_folders_of_a_key(key, folders, parent):
    assert list(paths_to(key)) == [*folders, key]
    assert parent_of(key) == parent


def test_a_key_in_a_selected_folder_is_no_item_of_its_own():
    assert Selection.of_keys([b"ab", b"a/b", b"a/"]).items == (Item(b"a/"), Item(b"ab"))


def test_a_folder_selects_its_keys_and_a_file_only_itself():
    chosen = Selection.of_keys([b"x/folder/", b"x/file"], to=b"y/")
    assert chosen.target_of(b"x/folder/a/b") == b"y/folder/a/b"
    assert chosen.target_of(b"x/file") == b"y/file"
    for other in (b"x/", b"x/folder", b"x/folder2/a", b"x/file2", b"x/file/a"):
        assert chosen.target_of(other) is None
    assert Selection.of_keys([b"x/a"], to=b"y/", name=b"b").target_of(b"x/a") == b"y/b"


@pytest.mark.parametrize(
    ("search", "key", "is_selected"),
    [
        ("", b"top/a", True),
        ("", b"top/", False),
        ("", b"other/a", False),
        ("", b"top/excluded/a", False),
        ("cat", b"top/a/cat.jpg", True),
        ("cat", b"top/cats/a", True),
        ("cat", b"top/dog", False),
        ("top", b"top/dog", False),
        ("old cat", b"top/old/cat", False),
        ("old/cat", b"top/old/cat", True),
    ],
)
def test_the_contents_of_a_folder(search, key, is_selected):
    chosen = Selection.of_contents(b"top/", search, [b"top/excluded/"])
    assert (chosen.item_of(key) is not None) is is_selected


@pytest.mark.parametrize(
    ("search", "to", "excluded", "enclosing_folder"),
    [
        ("", b"other/", set(), None),
        ("", b"top/", set(), None),
        ("", b"top/a/b/", {b"top/a/"}, b"top/a/"),
        ("cat", b"top/a/b/", {b"top/a/b/"}, None),
    ],
)
def test_a_destination_among_the_contents_is_left_out(search, to, excluded, enclosing_folder):
    apart = Selection.of_contents(b"top/", search, [b"top/x"], to).apart_from_target()
    assert apart.selection.excluded == {b"top/x", *excluded}
    assert apart.enclosing_folder == enclosing_folder


@pytest.mark.parametrize(
    ("items", "in_one_bucket", "between_buckets"),
    [
        ([Item(b"a/", b"b/")], None, None),
        ([Item(b"a", b"a.old")], None, None),
        ([Item(b"a", b"a")], "same_place", None),
        ([Item(b"a/", b"a/b/")], "into_itself", None),
        ([Item(b"", b"b/")], "into_itself", None),
        ([Item(b"a", b"b"), Item(b"b", b"c")], "overlapping", None),
        ([Item(b"a", b"c"), Item(b"b", b"c")], "overlapping", "overlapping"),
        ([Item(b"a", b"b"), Item(b"a", b"c")], "overlapping", "overlapping"),
    ],
)
def test_impossible_moves_are_refused(items, in_one_bucket, between_buckets):
    chosen = Selection(tuple(items)).apart_from_target().selection
    assert chosen.refusal(is_same_bucket=True) == in_one_bucket
    assert chosen.refusal(is_same_bucket=False) == between_buckets


def test_contents_may_move_into_an_excluded_subfolder():
    chosen = Selection.of_contents(b"a/", "", [b"a/b/"], to=b"a/b/")
    assert chosen.refusal(is_same_bucket=True) is None


@pytest.mark.parametrize(
    ("one", "other", "overlaps"),
    [(b"a", b"a", True), (b"a/", b"a/b", True), (b"", b"a", True), (b"a", b"a/b", False)],
)
def test_overlap(one, other, overlaps):
    assert overlap([one], [other]) is overlaps
    assert overlap([other], [one]) is overlaps
