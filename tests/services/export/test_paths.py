"""Properties of the mapping from keys to paths."""

import re

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from garage_lite.core.model.file_paths import PATH_BYTES_MAX, STATE_DIRECTORY, folded, map_key

AWKWARD = ["", ".", "..", "a", "A", "a.txt", "\0", "\n", "é" * 200, "a:b", STATE_DIRECTORY]
NAMES = st.sampled_from(AWKWARD) | st.text(st.characters(codec="utf-8"), max_size=8)
KEYS = st.lists(NAMES, min_size=1, max_size=5).map("/".join).filter(bool)


def path(key, **options):
    return "/".join(map_key(key.encode(), **options).preferred())


@pytest.mark.parametrize(
    "key",
    [
        "a",
        "a b/100%.txt",
        "%2e%2e/x",
        "日本/é",
        ".git/x",
        "a:b?",
        "a~1",
        "x" * 255,
        "a/" * 511 + "a",
    ],
)
def test_an_ordinary_key_is_its_own_path(key):
    assert path(key) == key


@pytest.mark.tier("slow")
@given(KEYS, st.booleans(), st.sampled_from(["", "0f"]))
@example("/" * 1024, False, "")
@example("../" * 341, False, "0f")
def test_every_name_is_valid_and_stays_inside_the_folder(key, is_prefix, version):
    mapped = map_key(key.encode(), is_prefix=is_prefix, version=version)
    assert len("/".join(mapped.preferred()).encode()) <= PATH_BYTES_MAX
    for component in (*mapped.directories[:5], mapped.file):
        for name, _ in zip(component.names(), range(3), strict=False):
            assert name not in ("", ".", "..", STATE_DIRECTORY)
            assert not re.search("[/\x00-\x1f]", name) and len(name.encode()) <= 255


@pytest.mark.tier("medium")
@given(st.sets(KEYS, max_size=8))
@example({"/" * 1023, "/" * 1024})
def test_no_two_keys_or_versions_share_a_path(keys):
    keys |= {path(key) for key in keys}
    paths = [path(key, version=version) for key in keys for version in ("", "01", "02")]
    assert len(set(paths)) == len(paths)


@pytest.mark.tier("medium")
@given(KEYS)
def test_a_key_that_spells_an_escaped_name_in_another_case_does_not_get_it(key):
    escaped = path(key, is_prefix=True)
    assert folded(path(escaped.upper())) != folded(escaped)


@given(KEYS)
def test_escaped_names_are_valid_on_windows_file_systems(key):
    name = map_key(key.encode(), is_prefix=True).preferred()[-1]
    assert not re.search(r'["*:<>?\\|]|[. ]\Z', name)


@pytest.mark.parametrize(
    ("key", "options", "expected"),
    [
        ("../x", {}, "_.~HASH/x"),
        ("./x", {}, "_~HASH/x"),
        ("/x", {}, "_~HASH/x"),
        ("a//b", {}, "a/_~HASH/b"),
        ("a", {"is_prefix": True}, "a~HASH"),
        ("d/", {"empty": True}, "d"),
        ("d/", {}, "d/_~HASH"),
        ("a.txt", {"version": "01", "label": ".date"}, "a.date~HASH.txt"),
    ],
)
def test_the_examples_of_the_manual(key, options, expected):
    assert re.sub("~[0-9a-f]{16}", "~HASH", path(key, **options)) == expected
