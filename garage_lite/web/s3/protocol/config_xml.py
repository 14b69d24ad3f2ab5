"""Reading and writing of bucket configuration documents, as XML for S3 and JSON for operators.

An unknown element raises MalformedXML unless the caller discards it first. This module must not
know what the documents mean.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final

from garage_lite.core.errors import BodyTooLarge
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import malformed_xml, xml_bool
from garage_lite.web.s3.protocol.xml import Element, escape

_NUMBER_DIGITS_MAX: Final = 19


async def read_body(request: S3Request, bytes_max: int) -> bytes:
    """Read the request body. Raises MalformedXML if it is too long."""
    try:
        return await request.body.read_all(bytes_max)
    except BodyTooLarge as error:
        raise malformed_xml() from error


def check_children(
    element: Element, known: Collection[str], repeated: Collection[str] = ()
) -> None:
    """Raise MalformedXML if a child is not in `known`, or repeats and is not in `repeated`."""
    seen: set[str] = set()
    for child in element.children:
        if child.name not in known or (child.name in seen and child.name not in repeated):
            raise malformed_xml()
        seen.add(child.name)


def discard_unknown(element: Element, known: Collection[str]) -> None:
    """Remove the children that are not in `known`."""
    element.children = [child for child in element.children if child.name in known]


def discard_empty(element: Element, names: Collection[str]) -> None:
    """Remove the descendants with one of these names that have no content."""
    for child in element.children:
        discard_empty(child, names)
    element.children = [
        child
        for child in element.children
        if child.children or child.text.strip() or child.name not in names
    ]


def texts(element: Element, name: str) -> list[str]:
    return [text_of(child) for child in element.all(name)]


def text(element: Element, name: str) -> str | None:
    """Return the text of a child, or None if the child is missing."""
    child = element.child(name)
    return None if child is None else text_of(child)


def text_of(element: Element) -> str:
    """Return the stripped text of an element, which must have no children."""
    if element.children:
        raise malformed_xml()
    return element.text.strip()


def number(element: Element, name: str) -> int | None:
    """Return a child's value as an integer, which may be negative, or None if it is missing."""
    found = text(element, name)
    if found is None:
        return None
    digits = found[1:] if found.startswith(("-", "+")) else found
    if not digits.isascii() or not digits.isdigit() or len(digits) > _NUMBER_DIGITS_MAX:
        raise malformed_xml()
    return int(found)


# --- conversion between XML and JSON

Tree = dict[str, Any]
"""An ordered map from element names to values: a string, number, boolean, tree or a list of
these."""


def tree_xml(tree: Tree) -> str:
    """Serialize a tree as XML elements."""
    return "".join(
        [
            f"<{name}>{_inner(value)}</{name}>"
            for name, values in tree.items()
            for value in _many(values)
        ]
    )


def _inner(value: Any) -> str:
    return tree_xml(value) if isinstance(value, dict) else escape(_plain(value))


def _plain(value: Any) -> str:
    return xml_bool(value) if isinstance(value, bool) else str(value)


def _many(values: Any) -> list[Any]:
    return values if isinstance(values, list) else [values]


def tree_element(name: str, value: Any) -> Element:
    """Convert JSON to the equivalent element, so that the same validation applies to both.

    A null counts as omitted. Raises MalformedXML if the JSON has no XML equivalent.
    """
    element = Element(name)
    if isinstance(value, dict):
        for child, values in value.items():
            for one in _many(values):
                if one is not None:
                    element.children.append(tree_element(str(child), one))
    elif isinstance(value, str | int):
        element.text = _plain(value)
    else:
        raise malformed_xml()
    return element
