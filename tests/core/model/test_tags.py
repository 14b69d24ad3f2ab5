"""Tests for tag validation."""

from __future__ import annotations

import pytest

from garage_lite.core.errors import InvalidTag
from garage_lite.core.model.tags import BUCKET_TAGS_MAX, OBJECT_TAGS_MAX, Tag, checked

MANY = [Tag(f"k{number}", "v") for number in range(BUCKET_TAGS_MAX + 1)]


@pytest.mark.parametrize(
    "tag",
    [
        Tag("k", ""),
        Tag("k" * 128, "v" * 256),
        Tag("Größe 一+-=._:/@", "½ ²\u3000"),
        Tag("AWS:x", "aws:"),
    ],
)
def test_what_may_be_a_tag(tag: Tag) -> None:
    assert checked([tag], 1) == (tag,)


@pytest.mark.parametrize(
    ("tag", "what"),
    [
        (Tag("", "v"), "TagKey"),
        (Tag("k" * 129, "v"), "TagKey"),
        (Tag("a\udcffb", "v"), "TagKey"),
        (Tag("a\tb", "v"), "TagKey"),
        (Tag("k", "v" * 257), "TagValue"),
        (Tag("k", "a\nb"), "TagValue"),
        (Tag("k", "\uffff"), "TagValue"),
    ],
)
def test_what_is_no_tag(tag: Tag, what: str) -> None:
    with pytest.raises(InvalidTag, match=what):
        checked([Tag("good", "v"), tag], OBJECT_TAGS_MAX)


@pytest.mark.parametrize(("most", "whose"), [(OBJECT_TAGS_MAX, "Object"), (BUCKET_TAGS_MAX, "Buc")])
def test_there_are_no_more_than_may_be(most: int, whose: str) -> None:
    assert len(checked(MANY[:most], most)) == most
    with pytest.raises(InvalidTag, match=f"{whose}.* greater than {most}"):
        checked(MANY[: most + 1], most)


def test_they_are_in_order_of_their_keys() -> None:
    assert checked([Tag("b", "1"), Tag("A", "2"), Tag("a", "3")], 3) == (
        Tag("A", "2"),
        Tag("a", "3"),
        Tag("b", "1"),
    )


def test_no_key_has_two_tags() -> None:
    with pytest.raises(InvalidTag, match="same key"):
        checked([Tag("a", "1"), Tag("b", "1"), Tag("a", "1")], OBJECT_TAGS_MAX)
