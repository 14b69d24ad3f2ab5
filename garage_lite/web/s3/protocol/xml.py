"""XML for S3: escaping for responses, and bounded parsing of request bodies.

Responses are built with f-strings, which is 15 times faster than building a tree. Requests are
parsed by expat without recursion. DTDs and entities are rejected, and the depth, element count and
size are limited, so that excessive input fails with MalformedXML before it consumes resources. This
module must not know individual operations.
"""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections.abc import Iterator, Sequence
from string import ascii_letters, digits
from typing import Final
from urllib.parse import quote_from_bytes
from xml.parsers import expat

from garage_lite.core.limits import XML_BYTES_MAX, XML_DEPTH_MAX, XML_ELEMENTS_MAX

NAMESPACE: Final = "http://s3.amazonaws.com/doc/2006-03-01/"
DECLARATION: Final = '<?xml version="1.0" encoding="UTF-8"?>\n'

_SPECIAL = re.compile('[\x00-\x1f&<>"\x7f\ufffe\uffff]')
_DECLARES_UNICODE: Final = re.compile(rb"<\?xml[^>]{0,40}encoding=.utf-?(8|16)", re.I).match
_ENTITIES: Final = {"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;"}
_QUALIFIED_CHARS_MAX: Final = 256
"""Each element gets a copy of its namespace, so a long one would multiply a body's size."""
_UNRESERVED: Final = f"{ascii_letters}{digits}/-_.~".encode()


class MalformedXml(Exception):
    """The body is not the expected XML document."""


def escape(text: str) -> str:
    """Escape element content. Control characters become character references, as in AWS."""
    return text if _SPECIAL.search(text) is None else _SPECIAL.sub(_reference, text)


def _reference(found: re.Match[str]) -> str:
    character = found.group()
    return _ENTITIES.get(character) or f"&#x{ord(character):x};"


def name_text(name: bytes, url_encoded: bool) -> str:
    """Format an object key, prefix or delimiter as element content."""
    if url_encoded:
        return quote_from_bytes(name, safe="/-_.~")
    return escape(name.decode("utf-8", "replace"))


def name_texts(names: Sequence[bytes], url_encoded: bool) -> list[str]:
    """Apply `name_text` to each name. One check skips the escaping, which most pages do not
    need."""
    if b"".join(names).translate(None, _UNRESERVED):
        return [name_text(name, url_encoded) for name in names]
    return [name.decode() for name in names]


def document(root: str, content: str) -> bytes:
    """Return a complete XML document with `content` inside `root`, in S3's namespace."""
    text = f'{DECLARATION}<{root} xmlns="{NAMESPACE}">{content}</{root}>'
    return text.encode("utf-8", "replace")


class Element:
    """A parsed element of a request, without its attributes."""

    __slots__ = ("children", "name", "text")

    def __init__(self, name: str) -> None:
        self.name = name
        self.text = ""
        self.children: list[Element] = []

    def all(self, name: str) -> Iterator[Element]:
        return (child for child in self.children if child.name == name)

    def child(self, name: str) -> Element | None:
        return next(self.all(name), None)

    def value(self, name: str) -> str | None:
        """Return the text of a child, or None if the child is missing."""
        child = self.child(name)
        return None if child is None else child.text


class _Builder:
    """The expat callbacks. They build the tree with an explicit stack instead of recursion."""

    def __init__(self, namespaces: bool) -> None:
        self.namespaces = namespaces
        self.root: Element | None = None
        self.stack: list[Element] = []
        self.elements = 0
        self.texts: list[str] = []

    def start(self, name: str, attributes: object) -> None:
        self.elements += 1
        if self.elements > XML_ELEMENTS_MAX or len(self.stack) >= XML_DEPTH_MAX:
            raise MalformedXml
        if self.namespaces and len(name) > _QUALIFIED_CHARS_MAX:
            raise MalformedXml
        element = Element(name if self.namespaces else name.rpartition(":")[2])
        if self.stack:
            self.stack[-1].children.append(element)
        else:
            self.root = element
        self.stack.append(element)
        self.texts.clear()

    def end(self, name: str) -> None:
        element = self.stack.pop()
        if not element.children:
            element.text = "".join(self.texts)
        self.texts.clear()

    def characters(self, text: str) -> None:
        self.texts.append(text)


def _refuse(*declaration: object) -> None:
    raise MalformedXml


def parse(body: bytes, *roots: str, namespaces: bool = False) -> Element:
    """Parse a request body and return its root element, which must have one of the names `roots`.

    With `namespaces`, a name that has a namespace begins with that and a space.

    Raises MalformedXml for another root, invalid XML, a DTD, an entity, or excessive depth or size.
    """
    if len(body) > XML_BYTES_MAX:
        raise MalformedXml
    encoding = None
    if b"\0" not in body[:4]:  # not UTF-16
        body = body.removeprefix(BOM_UTF8).strip(b"\0 \t\r\n")
        # .NET declares UTF-16 in a document that it then sends as UTF-8.
        encoding = "utf-8" if _DECLARES_UNICODE(body) else None
    parser = expat.ParserCreate(encoding, " " if namespaces else None)
    builder = _Builder(namespaces)
    parser.buffer_text = True
    parser.StartElementHandler = builder.start
    parser.EndElementHandler = builder.end
    parser.CharacterDataHandler = builder.characters
    parser.StartDoctypeDeclHandler = _refuse
    parser.EntityDeclHandler = _refuse
    try:
        parser.Parse(body, True)
    except (expat.ExpatError, ValueError, LookupError) as error:
        raise MalformedXml from error
    if builder.root is None or builder.root.name not in roots:
        raise MalformedXml
    return builder.root
