"""GetBucketWebsite, PutBucketWebsite and DeleteBucketWebsite, and the XML that they use."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeVar

from garage_lite.core.limits import XML_BYTES_MAX
from garage_lite.core.model.website import (
    DEFAULT_CODE,
    DEFAULT_INDEX,
    RedirectAll,
    RedirectTo,
    RoutingRule,
    WebsiteDocument,
    check,
)
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.config_xml import discard_empty, discard_unknown, read_document
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import malformed_xml, xml_response
from garage_lite.web.s3.protocol.xml import Element, escape

T = TypeVar("T")

_PARTS: Final = frozenset(
    ["ErrorDocument", "IndexDocument", "RedirectAllRequestsTo", "RoutingRules"]
)
_OPTIONAL: Final = ("HostName", "HttpErrorCodeReturnedEquals", "HttpRedirectCode", "Protocol")
"""Elements that count as absent when they are empty."""
_REDIRECT: Final = {
    "HostName": "host",
    "Protocol": "protocol",
    "ReplaceKeyPrefixWith": "replace_prefix",
    "ReplaceKeyWith": "replace_key",
}
"""Maps the text elements of Redirect to their field names in the document."""


async def get_bucket_website(context: S3Context, request: S3Request) -> HttpResponse:
    document: WebsiteDocument | None = request.bucket.website.value
    if document is None:
        raise S3Error(
            "NoSuchWebsiteConfiguration",
            "The specified bucket does not have a website configuration",
            ("BucketName", request.bucket_name or ""),
        )
    return xml_response("WebsiteConfiguration", to_xml(document))


async def put_bucket_website(context: S3Context, request: S3Request) -> HttpResponse:
    root = await read_document(request, "WebsiteConfiguration", XML_BYTES_MAX)
    document = from_xml(root)
    check(document)
    await context.buckets.configure(request.bucket.id, {"website": document})
    return HttpResponse()


async def delete_bucket_website(context: S3Context, request: S3Request) -> HttpResponse:
    await context.buckets.configure(request.bucket.id, {"website": None})
    return HttpResponse(204)


def to_xml(document: WebsiteDocument) -> str:
    """Return the XML content of WebsiteConfiguration."""
    every = document.get("redirect_all")
    if every is not None:
        inner = _text("HostName", every["host"]) + _text("Protocol", every.get("protocol"))
        return f"<RedirectAllRequestsTo>{inner}</RedirectAllRequestsTo>"
    error = document["error_document"]
    shown = f"<IndexDocument>{_text('Suffix', document['index_document'])}</IndexDocument>"
    if error is not None:
        shown += f"<ErrorDocument>{_text('Key', error)}</ErrorDocument>"
    rules = "".join(map(_rule_xml, document.get("rules", [])))
    return f"{shown}<RoutingRules>{rules}</RoutingRules>" if rules else shown


def _rule_xml(rule: RoutingRule) -> str:
    error, redirect = rule.get("error"), rule["redirect"]
    condition = _text("KeyPrefixEquals", rule.get("prefix"))
    if error is not None:
        condition += _text("HttpErrorCodeReturnedEquals", str(error))
    if condition:
        condition = f"<Condition>{condition}</Condition>"
    code = None if redirect.get("unnamed_code") else str(redirect["code"])
    target = (
        _text("Protocol", redirect.get("protocol"))
        + _text("HostName", redirect.get("host"))
        + _text("ReplaceKeyPrefixWith", redirect.get("replace_prefix"))
        + _text("ReplaceKeyWith", redirect.get("replace_key"))
        + _text("HttpRedirectCode", code)
    )
    return f"<RoutingRule>{condition}<Redirect>{target}</Redirect></RoutingRule>"


def _text(name: str, text: str | None) -> str:
    return "" if text is None else f"<{name}>{escape(text)}</{name}>"


def from_xml(root: Element) -> WebsiteDocument:
    """Convert a WebsiteConfiguration to a document, which is not yet validated. Raises S3Error."""
    discard_unknown(root, _PARTS)
    discard_empty(root, _OPTIONAL)
    _check_names(root, _PARTS)
    every = _inner(root, "RedirectAllRequestsTo", _redirect_all)
    index = _inner(root, "IndexDocument", _only("Suffix"))
    error = _inner(root, "ErrorDocument", _only("Key"))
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
    _check_names(element, frozenset(["RoutingRule"]), once=False)
    return [_rule(each) for each in element.children]


def _rule(element: Element) -> RoutingRule:
    _check_names(element, frozenset(["Condition", "Redirect"]))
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
    values = _values(element, frozenset([*_REDIRECT, "HttpRedirectCode"]))
    if not values:
        raise malformed_xml()
    code = values.pop("HttpRedirectCode", None)
    if code is None:
        redirect = RedirectTo(code=DEFAULT_CODE, unnamed_code=True)
    else:
        redirect = RedirectTo(code=_code(code))
    for name, value in values.items():
        redirect[_REDIRECT[name]] = value  # type: ignore[literal-required]
    return redirect


def _code(text: str) -> int:
    text = text.strip()
    if not text.isascii() or not text.isdigit() or len(text) > 3:
        raise malformed_xml()
    return int(text)


def _only(name: str) -> Callable[[Element], str]:
    """Return a parser for an element whose only child is the text element `name`."""

    def read(element: Element) -> str:
        values = _values(element, frozenset([name]))
        if name not in values:
            raise malformed_xml()
        return values[name]

    return read


def _values(element: Element, names: frozenset[str]) -> dict[str, str]:
    """Return the text of each child, by name."""
    _check_names(element, names)
    if any(child.children for child in element.children):
        raise malformed_xml()
    return {child.name: child.text for child in element.children}


def _inner(element: Element, name: str, read: Callable[[Element], T]) -> T | None:
    child = element.child(name)
    return None if child is None else read(child)


def _check_names(element: Element, names: frozenset[str], *, once: bool = True) -> None:
    """Raise S3Error if a child is unknown or, with `once`, repeated."""
    found = [child.name for child in element.children]
    if not names.issuperset(found) or (once and len(set(found)) < len(found)):
        raise malformed_xml()
