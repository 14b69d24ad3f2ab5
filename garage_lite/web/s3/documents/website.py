"""A bucket's website configuration in S3's XML."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from garage_lite.core.model.setting_json import without_none
from garage_lite.core.model.website import (
    DEFAULT_CODE,
    DEFAULT_INDEX,
    RedirectAll,
    RedirectTo,
    RoutingRule,
    WebsiteDocument,
)
from garage_lite.web.s3.protocol.config_xml import (
    Tree,
    check_children,
    discard_empty,
    discard_unknown,
)
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.responses import malformed_xml
from garage_lite.web.s3.protocol.xml import Element

MISSING: Final = (
    "NoSuchWebsiteConfiguration",
    "The specified bucket does not have a website configuration",
)
_PARTS: Final = frozenset(
    ["ErrorDocument", "IndexDocument", "RedirectAllRequestsTo", "RoutingRules"]
)
_OPTIONAL: Final = ("HostName", "HttpErrorCodeReturnedEquals", "HttpRedirectCode", "Protocol")
"""Elements that count as absent when they are empty."""
REDIRECT_FIELDS: Final = {
    "HostName": "host",
    "Protocol": "protocol",
    "ReplaceKeyPrefixWith": "replace_prefix",
    "ReplaceKeyWith": "replace_key",
}
"""Maps the text elements of Redirect to their field names in the document."""


def write(document: WebsiteDocument) -> Tree:
    if (every := document.get("redirect_all")) is not None:
        target = without_none(HostName=every["host"], Protocol=every.get("protocol"))
        return {"RedirectAllRequestsTo": target}
    error, rules = document["error_document"], list(map(_rule_tree, document.get("rules", [])))
    return without_none(
        IndexDocument={"Suffix": document["index_document"]},
        ErrorDocument=None if error is None else {"Key": error},
        RoutingRules={"RoutingRule": rules} if rules else None,
    )


def _rule_tree(rule: RoutingRule) -> Tree:
    redirect = rule["redirect"]
    condition = without_none(
        KeyPrefixEquals=rule.get("prefix"), HttpErrorCodeReturnedEquals=rule.get("error")
    )
    target = without_none(
        Protocol=redirect.get("protocol"),
        HostName=redirect.get("host"),
        ReplaceKeyPrefixWith=redirect.get("replace_prefix"),
        ReplaceKeyWith=redirect.get("replace_key"),
        HttpRedirectCode=None if redirect.get("unnamed_code") else redirect["code"],
    )
    return without_none(Condition=condition or None, Redirect=target)


def read(root: Element) -> WebsiteDocument:
    """Convert a WebsiteConfiguration to a document, which is not yet validated. Raises S3Error."""
    discard_unknown(root, _PARTS)
    discard_empty(root, _OPTIONAL)
    check_children(root, _PARTS)
    every = _inner(root, "RedirectAllRequestsTo", _redirect_all)
    index = _inner(root, "IndexDocument", lambda inner: _only("Suffix", inner))
    error = _inner(root, "ErrorDocument", lambda inner: _only("Key", inner))
    rules = _inner(root, "RoutingRules", _rules)
    if every is not None and (index is not None or error is not None or rules is not None):
        raise S3Error(
            "InvalidRequest",
            "RedirectAllRequestsTo cannot be provided in conjunction with other Routing Rules.",
        )
    if every is None and index is None and error is None and rules is None:
        raise S3Error(
            "InvalidArgument",
            "A value for IndexDocument Suffix must be provided if RedirectAllRequestsTo is empty",
            ("ArgumentName", "IndexDocument"),
        )
    if index is not None and (not index or "/" in index):
        raise _badly_formed("IndexDocument Suffix", index)
    if error == "":
        raise _badly_formed("ErrorDocument Key", error)
    document = WebsiteDocument(
        index_document=DEFAULT_INDEX if index is None else index, error_document=error
    )
    if rules:
        document["rules"] = rules
    if every is not None:
        document["redirect_all"] = every
    return document


def _badly_formed(what: str, value: str) -> S3Error:
    return S3Error(
        "InvalidArgument",
        f"The {what} is not well formed",
        ("ArgumentName", what),
        ("ArgumentValue", value),
    )


def _redirect_all(element: Element) -> RedirectAll:
    values = _values(element, frozenset(["HostName", "Protocol"]))
    if not values.get("HostName"):
        raise malformed_xml()
    found = RedirectAll(host=values["HostName"])
    if values.get("Protocol"):
        found["protocol"] = values["Protocol"]
    return found


def _rules(element: Element) -> list[RoutingRule]:
    check_children(element, ["RoutingRule"], ["RoutingRule"])
    return [_rule(each) for each in element.children]


def _rule(element: Element) -> RoutingRule:
    check_children(element, frozenset(["Condition", "Redirect"]))
    redirect = _inner(element, "Redirect", _redirect)
    if redirect is None:
        raise malformed_xml()
    rule = RoutingRule(redirect=redirect)
    names = frozenset(["HttpErrorCodeReturnedEquals", "KeyPrefixEquals"])
    condition = _inner(element, "Condition", lambda inner: _values(inner, names)) or {}
    if "KeyPrefixEquals" in condition:
        rule["prefix"] = condition["KeyPrefixEquals"]
    if "HttpErrorCodeReturnedEquals" in condition:
        rule["error"] = _code(condition["HttpErrorCodeReturnedEquals"])
    return rule


def _redirect(element: Element) -> RedirectTo:
    values = _values(element, frozenset([*REDIRECT_FIELDS, "HttpRedirectCode"]))
    if not values:
        raise malformed_xml()
    code = values.pop("HttpRedirectCode", None)
    if code is None:
        redirect = RedirectTo(code=DEFAULT_CODE, unnamed_code=True)
    else:
        redirect = RedirectTo(code=_code(code))
    for name, value in values.items():
        redirect[REDIRECT_FIELDS[name]] = value  # type: ignore[literal-required]
    return redirect


def _code(text: str) -> int:
    text = text.strip()
    if not text.isascii() or not text.isdigit() or len(text) > 3:
        raise malformed_xml()
    return int(text)


def _only(name: str, element: Element) -> str:
    """Return the text of an element's only child, which must be `name`."""
    values = _values(element, frozenset([name]))
    if name not in values:
        raise malformed_xml()
    return values[name]


def _values(element: Element, names: frozenset[str]) -> dict[str, str]:
    """Return the text of each child, by name."""
    check_children(element, names)
    if any(child.children for child in element.children):
        raise malformed_xml()
    return {child.name: child.text for child in element.children}


def _inner[T](element: Element, name: str, read: Callable[[Element], T]) -> T | None:
    child = element.child(name)
    return None if child is None else read(child)
