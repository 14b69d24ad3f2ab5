"""Tests for identifying data directories by their markers, and for the error messages."""

from __future__ import annotations

from itertools import count

import pytest

from garage_lite.core.block.markers import (
    REMOVED_DIRECTORIES_MAX,
    DataDirectory,
    IdentifiedDirectory,
    KnownDirectory,
    PathState,
    any_removed,
    decode_remembered,
    encode_remembered,
    identify_directories,
    mark_created,
    marker_id,
    marker_text,
    remember,
)
from garage_lite.core.errors import DataDirError

A, B, C = (letter * 16 for letter in (b"a", b"b", b"c"))
NOTHING = PathState(exists=True, marker=None)
KNOWN = {A: KnownDirectory("/a", True)}


def with_marker(id: bytes) -> PathState:
    return PathState(True, marker_text(id, "me"))


def decide(
    found: PathState, known: dict[bytes, KnownDirectory] | None = None, read_only: bool = False
) -> IdentifiedDirectory:
    """Identify `/a`, in a set that also has a valid, writable `/b`."""
    directories = [DataDirectory("/a", 1, read_only), DataDirectory("/b", 1)]
    remembered = {B: KnownDirectory("/b", True), **(known or {})}
    numbers = count()
    here = [found, with_marker(B)]
    return identify_directories(directories, here, remembered, lambda: b"new%013d" % next(numbers))[
        0
    ]


def test_a_new_directory_gets_a_marker() -> None:
    decision = decide(NOTHING)
    assert decision.new and decision.id.startswith(b"new")


def test_a_known_directory_is_known_again() -> None:
    assert decide(with_marker(A), KNOWN) == IdentifiedDirectory(A, DataDirectory("/a", 1), False)


def test_a_directory_may_be_mounted_elsewhere() -> None:
    assert decide(with_marker(A), {A: KnownDirectory("/old", True)}).id == A


def test_a_start_that_was_cut_short_is_taken_up() -> None:
    half = {A: KnownDirectory("/a", False)}
    assert decide(NOTHING, half) == IdentifiedDirectory(A, DataDirectory("/a", 1), True)
    assert decide(with_marker(A), half) == IdentifiedDirectory(A, DataDirectory("/a", 1), True)
    assert not decide(with_marker(A), half, read_only=True).new


def test_an_empty_marker_takes_a_directory_over() -> None:
    for text in ("", "\n"):
        assert decide(PathState(True, text), KNOWN).new
        assert decide(PathState(True, text), KNOWN).id != A


@pytest.mark.parametrize(
    ("found", "known", "words"),
    [
        (PathState(False, None, "/a can't be read"), {}, "can't be read"),
        (with_marker(C), KNOWN, "wrong disk is mounted at /a"),
        (with_marker(C), {}, "another Garage Lite node"),
        (with_marker(B), KNOWN, "the same directory"),
        (PathState(True, "hello\n"), KNOWN, "not a Garage Lite marker"),
        (
            PathState(True, marker_text(A, "me").replace("format 2", "format 3")),
            KNOWN,
            "newer version",
        ),
        (PathState(True, marker_text(A, "me").replace("id 61", "id zz")), KNOWN, "damaged"),
        (PathState(True, marker_text(A[:4], "me")), KNOWN, "damaged"),
    ],
)
def test_anything_else_is_refused(
    found: PathState, known: dict[bytes, KnownDirectory], words: str
) -> None:
    with pytest.raises(DataDirError, match=words) as refused:
        decide(found, known)
    assert "/a" in refused.value.message


@pytest.mark.parametrize("found", [NOTHING, PathState(False, None)])
def test_a_known_directory_without_its_marker_is_absent(found: PathState) -> None:
    id, _, is_new, absence = decide(found, KNOWN)
    assert (id, is_new) == (A, False) and "Is its disk mounted" in absence


def test_a_read_only_directory_must_be_known() -> None:
    assert not decide(with_marker(A), KNOWN, read_only=True).new
    with pytest.raises(DataDirError, match="read_only"):
        decide(NOTHING, read_only=True)
    with pytest.raises(DataDirError, match="read_only"):
        decide(PathState(True, ""), KNOWN, read_only=True)


def test_the_set_itself_must_make_sense() -> None:
    def never() -> bytes:
        raise AssertionError

    with pytest.raises(DataDirError, match="no writable directory"):
        identify_directories([DataDirectory("/a", 1, True)], [NOTHING], {}, never)
    with pytest.raises(DataDirError, match="/b needs a capacity"):
        identify_directories(
            [DataDirectory("/a", 1), DataDirectory("/b")], [NOTHING, NOTHING], {}, never
        )


def test_markers_are_read_back() -> None:
    assert marker_id("/a", marker_text(A, "-")) == A


def test_what_is_remembered() -> None:
    new = IdentifiedDirectory(A, DataDirectory("/a", 1), True)
    before = {B: KnownDirectory("/b", True), C: KnownDirectory("/half", False)}
    now = remember([new], before)
    assert now == {
        A: KnownDirectory("/a", False),
        B: KnownDirectory("", True),
        C: KnownDirectory("", True),
    }
    assert mark_created(now) == {**now, A: KnownDirectory("/a", True)}
    assert decode_remembered(encode_remembered(now)) == now
    assert decode_remembered(None) == {}


def test_directories_out_of_use_are_not_remembered_without_end() -> None:
    before = {
        bytes([number]) * 16: KnownDirectory("", True)
        for number in range(REMOVED_DIRECTORIES_MAX + 20)
    }
    assert (
        len(remember([IdentifiedDirectory(A, DataDirectory("/a"), True)], before))
        == REMOVED_DIRECTORIES_MAX + 1
    )


def test_a_directory_is_given_up_once_and_only_if_it_goes() -> None:
    a, b = (IdentifiedDirectory(bytes([n]) * 16, DataDirectory(f"/{n}"), new=False) for n in (1, 2))
    both = remember([a, b], {})
    assert any_removed([a], both)
    assert not any_removed([a], remember([a], both))
    assert not any_removed([a, b._replace(directory=DataDirectory("/moved"))], both)
    assert not any_removed([a, b], remember([a], {}))
