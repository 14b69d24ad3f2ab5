"""Tests for parsing tags in headers and in XML."""

from __future__ import annotations

import pytest

from garage_lite.core.errors import InvalidTag
from garage_lite.core.model.tags import OBJECT_TAGS_MAX, Tag
from garage_lite.web.s3.protocol.config_xml import tree_xml
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.tags import parse_tagging, parse_tagging_header, tagging_tree

ONE = "<Tag><Key>a</Key><Value>1</Value></Tag>"


def document(inner: str) -> bytes:
    return f"<Tagging><TagSet>{inner}</TagSet></Tagging>".encode()


@pytest.mark.parametrize(
    ("header", "tags"),
    [
        (None, ()),
        ("", ()),
        ("&", ()),
        ("a=1", (Tag("a", "1"),)),
        ("b=&a", (Tag("a", ""), Tag("b", ""))),
        ("a+b=c%2Bd%3D=", (Tag("a b", "c+d=="),)),
        ("%C3%A9=\u4e00", (Tag("é", "\u4e00"),)),
    ],
)
def test_a_header_is_a_query(header: str | None, tags: tuple[Tag, ...]) -> None:
    assert parse_tagging_header(header) == tags


@pytest.mark.parametrize("header", ["a=1&a=2", "%ff=1", "a=%80"])
def test_a_header_that_is_none(header: str) -> None:
    with pytest.raises(S3Error) as refused:
        parse_tagging_header(header)
    assert refused.value.code == "InvalidArgument"


@pytest.mark.parametrize("header", ["=1", "a=%00", "&".join(map(str, range(11))), f"a={'v' * 257}"])
def test_tags_that_no_object_can_have(header: str) -> None:
    with pytest.raises(InvalidTag):
        parse_tagging_header(header)


def test_a_document_is_read_as_it_is_written() -> None:
    tags = (Tag("a", " @ "), Tag("b", ""))
    assert parse_tagging(f"<Tagging>{tree_xml(tagging_tree(tags))}</Tagging>".encode(), 10) == tags
    assert tree_xml(tagging_tree(())) == "<TagSet></TagSet>"


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"<Tagging>a</Tagging>",
        b"<TagSet/>",
        b"<Tagging><TagSet/><TagSet/></Tagging>",
        document("<Tag/>"),
        document("<Tag><Key>a</Key><Other>1</Other></Tag>"),
        document("<Tag><Value>a</Value></Tag>"),
        document("<Tag><Key>a</Key><Key>a</Key><Value>1</Value></Tag>"),
        document("<Tag><Key><a/></Key><Value>1</Value></Tag>"),
        document("<Other/>"),
    ],
)
def test_what_is_no_document(body: bytes) -> None:
    with pytest.raises(S3Error) as refused:
        parse_tagging(body, OBJECT_TAGS_MAX)
    assert refused.value.code == "MalformedXML"


def test_documents_with_bad_tags() -> None:
    with pytest.raises(InvalidTag):
        parse_tagging(document(ONE * 2), OBJECT_TAGS_MAX)
