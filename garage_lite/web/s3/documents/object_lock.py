"""A bucket's Object Lock configuration in S3's XML."""

from __future__ import annotations

from typing import Any, Final

from garage_lite.core.model.object_lock.configuration import (
    DefaultRetention,
    LockMode,
    lock_document,
)
from garage_lite.web.s3.protocol.config_xml import Tree, check_children, number, text
from garage_lite.web.s3.protocol.responses import malformed_xml
from garage_lite.web.s3.protocol.xml import Element

BYTES_MAX: Final = 16 * 1024
MISSING: Final = (
    "ObjectLockConfigurationNotFoundError",
    "Object Lock configuration does not exist for this bucket",
)


def write(document: dict[str, Any]) -> Tree:
    tree: Tree = {"ObjectLockEnabled": "Enabled"}
    if document:
        unit = "Days" if "days" in document else "Years"
        tree["Rule"] = {
            "DefaultRetention": {"Mode": document["mode"], unit: document[unit.lower()]}
        }
    return tree


def read(root: Element) -> dict[str, Any]:
    check_children(root, ("ObjectLockEnabled", "Rule"))
    if text(root, "ObjectLockEnabled") != "Enabled":
        raise malformed_xml()
    rule = root.child("Rule")
    return {} if rule is None else read_rule(rule)


def read_rule(rule: Element) -> dict[str, Any]:
    check_children(rule, ("DefaultRetention",))
    element = rule.child("DefaultRetention")
    if element is None:
        raise malformed_xml()
    check_children(element, ("Mode", "Days", "Years"))
    days, years = number(element, "Days"), number(element, "Years")
    if (days is None) == (years is None):
        raise malformed_xml()
    return lock_document(DefaultRetention(read_mode(element), days, years))


def read_mode(element: Element) -> LockMode:
    mode = text(element, "Mode")
    if mode not in LockMode.__members__:
        raise malformed_xml()
    return LockMode(mode)
