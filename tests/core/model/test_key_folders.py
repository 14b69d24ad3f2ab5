"""Tests which folder contains several keys."""

from itertools import permutations

import pytest

from garage_lite.core.model.key_folders import common_folder


@pytest.mark.parametrize(
    ("keys", "folder"),
    [
        (["a/b/c"], "a/b/"),
        (["a"], ""),
        (["", "a/b"], ""),
        (["a/b/", "a/b/c"], "a/b/"),
        (["a/b", "a/b/c"], "a/"),
        (["photos/1", "photos2/1"], ""),
        (["a/b/1", "a/c/2", "a/b/3"], "a/"),
        (["a/b/1", "a/b.c/2", "a/b/3"], "a/"),
        (["/a", "/b"], "/"),
        (["/a", "b"], ""),
        (["a//b/1", "a//c/1"], "a//"),
        (["a//1", "a/1"], "a/"),
        (["./a/../1", "./a/../2"], "./a/../"),
        (["été/é/1", "été/è/1"], "été/"),
    ],
)
def test_the_common_folder_ends_at_a_slash_that_all_keys_share(keys, folder):
    for order in permutations(keys):
        assert common_folder(*order) == folder
