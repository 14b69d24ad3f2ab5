"""A bucket's CORS rules in S3's XML."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from garage_lite.core.model.cors import (
    CorsDocument,
    CorsRule,
)
from garage_lite.core.model.setting_json import cors_json
from garage_lite.core.text.normalize import plain
from garage_lite.web.s3.protocol.config_xml import (
    Tree,
    check_children,
    discard_empty,
    discard_unknown,
    number,
    text,
    texts,
)
from garage_lite.web.s3.protocol.responses import malformed_xml
from garage_lite.web.s3.protocol.xml import Element

MISSING: Final = ("NoSuchCORSConfiguration", "The CORS configuration does not exist")
_LISTS: Final = ("AllowedHeader", "AllowedMethod", "AllowedOrigin", "ExposeHeader")
_ELEMENTS: Final = frozenset([*_LISTS, "ID", "MaxAgeSeconds"])


def write(document: CorsDocument) -> Tree:
    return {"CORSRule": cors_json(document)}


def read(root: Element) -> CorsDocument:
    discard_unknown(root, ["CORSRule"])
    for rule in root.children:
        discard_unknown(rule, _ELEMENTS)  # A rule allows no more without them.
    if not root.children:
        raise malformed_xml()
    return document_of(root.children)


def document_of(elements: Iterable[Element]) -> CorsDocument:
    """Build a document, which is not yet validated, from CORSRule elements. Raises MalformedXML."""
    return {"rules": [_rule(element) for element in elements]}


def _rule(element: Element) -> CorsRule:
    discard_empty(element, ["AllowedHeader", "ExposeHeader", "MaxAgeSeconds"])
    check_children(element, _ELEMENTS, _LISTS)
    rule: CorsRule = {
        "origins": [plain(each) for each in texts(element, "AllowedOrigin")],
        "methods": [method.upper() for method in texts(element, "AllowedMethod")],
    }
    if not rule["origins"] or not rule["methods"]:
        raise malformed_xml()
    if headers := texts(element, "AllowedHeader"):
        rule["headers"] = headers
    if expose := texts(element, "ExposeHeader"):
        rule["expose"] = expose
    if (rule_id := text(element, "ID")) is not None:
        rule["id"] = rule_id
    if (max_age := number(element, "MaxAgeSeconds")) is not None:
        rule["max_age"] = 0 if max_age == -1 else max_age  # Both turn caching off.
    return rule
