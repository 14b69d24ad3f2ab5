"""Tests that K2V markers cover exactly what was seen, and stay small."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.model.k2v import Item, SeenMarker, parse_marker
from tests.core.model.rows import k2v_items

named = st.dictionaries(st.binary(max_size=3), k2v_items, max_size=4)
clocks = st.dictionaries(st.integers(1, 3), st.integers(0, 9), max_size=3)


@pytest.mark.tier("medium")
@given(named, named, clocks)
def test_what_was_seen_is_covered(
    first: dict[bytes, Item], second: dict[bytes, Item], clock: dict[int, int]
) -> None:
    marker = SeenMarker().after(first, {}).after(second, clock)
    for items in (first, second):
        for name, item in items.items():
            assert marker.covers(name, item.context)
    assert parse_marker(marker.text) == marker


@pytest.mark.tier("medium")
@given(named, k2v_items, clocks)
def test_nothing_else_is(seen: dict[bytes, Item], item: Item, clock: dict[int, int]) -> None:
    marker = SeenMarker().after(seen, clock)
    known = {
        (replica, time)
        for context in (clock, seen[b"x"].context if b"x" in seen else {})
        for replica, newest in context.items()
        for time in range(newest + 1)
    }
    new = {dot for dot in item.context.items() if dot[1]} - known
    assert marker.covers(b"x", item.context) == (not new)


def test_what_the_clock_covers_is_not_listed() -> None:
    items = {b"%d" % n: Item().with_write(1, n + 1, b"v", {}) for n in range(100)}
    assert len(SeenMarker().after(items, {}).items) == 100
    assert SeenMarker().after(items, {1: 100}) == SeenMarker({1: 100})


@pytest.mark.parametrize(
    "text",
    ["", "a", "é", "AAAA", SeenMarker({1: 2}).text[:-4], SeenMarker({1: 2}).text[4:], "x" * 999],
)
def test_garbage_is_no_marker(text: str) -> None:
    with pytest.raises(InvalidArgument):
        parse_marker(text)


@given(st.binary(max_size=40))
def test_no_bytes_break_the_decoder(data: bytes) -> None:
    try:
        SeenMarker.decode(data)
    except InvalidArgument:
        return
