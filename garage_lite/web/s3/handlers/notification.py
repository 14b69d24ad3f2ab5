"""A bucket's notification rules in S3's XML."""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.limits import NOTIFICATION_XML_BYTES_MAX
from garage_lite.core.model.notifications.events import Origin
from garage_lite.core.model.notifications.rules import (
    DOCUMENT,
    TARGETS,
    Rule,
    check_rules,
    document_of,
    rules_of,
)
from garage_lite.core.store.notifications import ORIGIN
from garage_lite.core.wire.features import Feature
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.config_xml import (
    Tree,
    check_children,
    read_document,
    text,
    texts,
    tree_xml,
)
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import malformed_xml, xml_response
from garage_lite.web.s3.protocol.xml import Element

_ROOT: Final = "NotificationConfiguration"
_KINDS: Final = {f"{kind}Configuration": kind for kind in ("Topic", "Queue", "CloudFunction")}
"""The element of each kind of rule, and the child that holds its ARN."""


def record_origin(request: S3Request) -> None:
    """Name the request in the events that it causes."""
    if rules_of(request.bucket):
        address = request.environment.origin(request.connection, request.header).address
        key = "" if request.is_anonymous else request.verified.key.id
        ORIGIN.set(Origin(key, address or "", request.request_id))


async def put_configuration(context: S3Context, request: S3Request) -> HttpResponse:
    root = await read_document(request, _ROOT, NOTIFICATION_XML_BYTES_MAX)
    if root.child("EventBridgeConfiguration") is not None:
        raise S3Error("NotImplemented", "Delivery to EventBridge is not implemented.")
    check_children(root, _KINDS, _KINDS)
    rules = [_rule(context, element) for element in root.children]
    if rules:
        context.require_feature(Feature.NOTIFICATIONS)
        await context.catalog.fetch_latest()
        check_rules(rules, context.catalog.setting(TARGETS) or {})
    await context.buckets.set_documents(request.bucket.id, {DOCUMENT: document_of(rules)})
    return HttpResponse()


def _rule(context: S3Context, element: Element) -> Rule:
    kind = _KINDS[element.name]
    check_children(element, ["Id", kind, "Event", "Filter"], ["Event"])
    arn, events = text(element, kind), texts(element, "Event")
    if arn is None or not events:
        raise malformed_xml()
    filters = _filters(element.child("Filter"))
    return Rule(
        id=text(element, "Id") or context.entropy.token(8).hex(),
        kind=kind,
        arn=arn,
        events=events,
        prefix=filters.get("prefix", ""),
        suffix=filters.get("suffix", ""),
    )


def _filters(element: Element | None) -> dict[str, str]:
    found: dict[str, str] = {}
    if element is None:
        return found
    check_children(element, ["S3Key"])
    for key in element.children:
        check_children(key, ["FilterRule"], ["FilterRule"])
        for rule in key.children:
            check_children(rule, ["Name", "Value"])
            name, value = (text(rule, "Name") or "").lower(), rule.child("Value")
            if value is None or value.children:
                raise malformed_xml()
            if name not in ("prefix", "suffix"):
                raise InvalidArgument("The name of a filter rule must be either prefix or suffix.")
            if name in found:
                raise InvalidArgument(f"Cannot specify more than one {name} rule in a filter.")
            found[name] = value.text
    return found


async def get_configuration(context: S3Context, request: S3Request) -> HttpResponse:
    rules = rules_of(request.bucket)
    tree = {
        element: [_tree(rule) for rule in rules if rule["kind"] == kind]
        for element, kind in _KINDS.items()
    }
    return xml_response(_ROOT, tree_xml(tree))


def _tree(rule: Rule) -> Tree:
    tree: Tree = {"Id": rule["id"], rule["kind"]: rule["arn"], "Event": rule["events"]}
    named = (("Prefix", rule["prefix"]), ("Suffix", rule["suffix"]))
    if filters := [{"Name": name, "Value": value} for name, value in named if value]:
        tree["Filter"] = {"S3Key": {"FilterRule": filters}}
    return tree
