"""CORS: the bucket configuration in S3's XML, preflight requests and response headers."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from garage_lite.core.errors import NoSuchBucket
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.cors import (
    METHODS,
    CorsDocument,
    CorsRule,
    HeaderList,
    allowed,
    check,
    requested,
    response_headers,
)
from garage_lite.core.text.normalize import plain
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.config_xml import (
    Tree,
    check_children,
    discard_empty,
    discard_unknown,
    number,
    read_document,
    text,
    texts,
    tree_xml,
)
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.operations import Scope
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import malformed_xml, xml_response
from garage_lite.web.s3.protocol.xml import Element

XML_BYTES_MAX: Final = 64 * 1024
_LISTS: Final = ("AllowedHeader", "AllowedMethod", "AllowedOrigin", "ExposeHeader")
_ELEMENTS: Final = frozenset([*_LISTS, "ID", "MaxAgeSeconds"])


async def put_bucket_cors(context: S3Context, request: S3Request) -> HttpResponse:
    root = await read_document(request, "CORSConfiguration", XML_BYTES_MAX)
    discard_unknown(root, ["CORSRule"])
    for rule in root.children:
        discard_unknown(rule, _ELEMENTS)  # A rule allows no more without them.
    if not root.children:
        raise malformed_xml()
    document = document_of(root.children)
    await context.buckets.configure(request.bucket.id, {"cors": document})
    return HttpResponse()


def document_of(elements: Iterable[Element]) -> CorsDocument:
    """Build a CORS document from CORSRule elements. Raises MalformedXML or InvalidSetting."""
    document: CorsDocument = {"rules": [_rule(element) for element in elements]}
    check(document)
    return document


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


async def get_bucket_cors(context: S3Context, request: S3Request) -> HttpResponse:
    document: CorsDocument | None = request.bucket.cors.value
    if document is None:
        raise S3Error("NoSuchCORSConfiguration", "The CORS configuration does not exist")
    return xml_response("CORSConfiguration", tree_xml({"CORSRule": rule_trees(document)}))


def rule_trees(document: CorsDocument) -> list[Tree]:
    """Return the rules as trees, for output as XML or JSON."""
    return [_rule_tree(rule) for rule in document["rules"]]


def _rule_tree(rule: CorsRule) -> Tree:
    tree: Tree = {"ID": rule["id"]} if "id" in rule else {}
    tree |= {
        "AllowedHeader": rule.get("headers", []),
        "AllowedMethod": rule["methods"],
        "AllowedOrigin": rule["origins"],
        "ExposeHeader": rule.get("expose", []),
    }
    return tree | ({"MaxAgeSeconds": rule["max_age"]} if "max_age" in rule else {})


async def delete_bucket_cors(context: S3Context, request: S3Request) -> HttpResponse:
    await context.buckets.configure(request.bucket.id, {"cors": None})
    return HttpResponse(204)


# --- preflight requests and response headers


async def preflight(context: S3Context, request: S3Request) -> HttpResponse:
    """Respond to a browser's unsigned CORS preflight request.

    Raises BadRequest or AccessForbidden, with AWS's messages.
    """
    if request.bucket_name is None:
        # As in Garage, a page of any origin may list buckets if it has an access key.
        allow = [("Access-Control-Allow-Origin", "*"), ("Access-Control-Allow-Methods", "GET")]
        return HttpResponse(200, allow)
    origin = request.header("origin")
    if not origin:
        raise S3Error("BadRequest", "Insufficient information. Origin request header needed.")
    method = request.header("access-control-request-method")
    if method is None or method not in METHODS - {"*"}:
        raise S3Error("BadRequest", f"Invalid Access-Control-Request-Method: {method or 'null'}")
    names = requested(request.header("access-control-request-headers"))
    buckets = await _buckets_named(context, request.bucket_name)
    for bucket in buckets:
        headers = allowed(bucket.cors.value, origin, method, names)
        if headers is not None:
            return HttpResponse(200, headers)
    raise _refused(request, method, buckets)


async def _buckets_named(context: S3Context, name: str) -> list[Bucket]:
    """Return all buckets with this global or local alias, since a preflight has no access key."""
    catalog = context.catalog
    if not catalog.is_fresh:
        await catalog.ensure_fresh()
    found = catalog.buckets_named(name)
    if not found:
        await catalog.fetch_latest()
        found = catalog.buckets_named(name)
    return found


def _refused(request: S3Request, method: str, buckets: list[Bucket]) -> S3Error:
    if not buckets:
        reason = "Bucket not found"
    elif all(bucket.cors.value is None for bucket in buckets):
        reason = "CORS is not enabled for this bucket."
    else:
        reason = (
            "This CORS request is not allowed. This is usually because the evalution of Origin,"
            " request method / Access-Control-Request-Method or Access-Control-Request-Headers"
            " are not whitelisted by the resource's CORS spec."
        )
    kind = "OBJECT" if request.scope is Scope.OBJECT else "BUCKET"
    return S3Error(
        "AccessForbidden",
        f"CORSResponse: {reason}",
        ("Method", method),
        ("ResourceType", kind),
    )


def cors_response_headers(context: S3Context, request: S3Request) -> HeaderList:
    """Return the CORS headers for a response, whether it is a success or an error."""
    bucket = getattr(request, "bucket", None)
    if bucket is None:
        if request.bucket_name is None or request.method == "OPTIONS":
            return []
        try:
            bucket = context.catalog.resolve(request.bucket_name)
        except NoSuchBucket:
            return []
    document = bucket.cors.value
    if document is None:
        return []
    return response_headers(document, request.header("origin"), request.method)
