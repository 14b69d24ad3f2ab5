"""The S3 formats of tags: XML elements and the x-amz-tagging header. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final
from urllib.parse import unquote_plus

from garage_lite.core.model.setting_json import tags_json
from garage_lite.core.model.tags import OBJECT_TAGS_MAX, Tag, Tags, checked
from garage_lite.web.s3.protocol.config_xml import Tree, check_children, discard_empty
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.responses import malformed_xml, parse_body
from garage_lite.web.s3.protocol.xml import Element

HEADER: Final = "x-amz-tagging"
TAGGING_BYTES_MAX: Final = 256 * 1024
"""Large enough for fifty tags of maximum length, with every character as a character reference."""


def read_tags(element: Element) -> Tags:
    """Return the Tag children of an element, whose Value is optional. Raises MalformedXML."""
    return tuple(_tag(child) for child in element.all("Tag"))


def _tag(element: Element) -> Tag:
    discard_empty(element, {child.name for child in element.children} - {"Key"})
    check_children(element, ["Key", "Value"])
    key, value = element.child("Key"), element.child("Value") or Element("Value")
    if key is None or key.children or value.children:
        raise malformed_xml()
    return Tag(key.text, value.text)


def parse_tagging(body: bytes, count_max: int) -> Tags:
    """Parse a Tagging document with at most `count_max` tags. Raises MalformedXML or InvalidTag."""
    return read_tagging(parse_body(body, "Tagging"), count_max)


def read_tagging(root: Element, count_max: int) -> Tags:
    check_children(root, ["TagSet"])
    found = root.child("TagSet") or Element("TagSet")
    if root.text.strip():
        raise malformed_xml()
    check_children(found, ["Tag"], ["Tag"])
    return checked(read_tags(found), count_max)


def tagging_tree(tags: Sequence[Tag]) -> Tree:
    """Return the content of a Tagging document."""
    return {"TagSet": {"Tag": tags_json(tags)}}


def parse_tagging_header(value: str | None) -> Tags:
    """Parse the x-amz-tagging header, which has the form of a URL query.

    Raises InvalidArgument or InvalidTag.
    """
    if not value:
        return ()
    pairs = [pair.partition("=") for pair in value.split("&") if pair]
    try:
        tags = list({Tag(_decoded(key), _decoded(text)) for key, _, text in pairs})
    except UnicodeDecodeError:
        raise _invalid_header(value) from None
    if len({tag.key for tag in tags}) < len(tags):
        raise _invalid_header(value)
    return checked(tags, OBJECT_TAGS_MAX)


def _decoded(text: str) -> str:
    return unquote_plus(text, errors="strict")


def _invalid_header(value: str) -> S3Error:
    return S3Error(
        "InvalidArgument",
        "The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded URL query parameters"
        " without tag name duplicates.",
        ("ArgumentName", HEADER),
        ("ArgumentValue", value.encode("utf-8", "replace").decode()),
    )
