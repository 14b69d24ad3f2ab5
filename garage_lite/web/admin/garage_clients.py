"""Accepts the extra fields that clients of Garage's Admin API send.

Garage ignores unknown fields, and some clients send their whole form. So on Garage's own
operations, an HTTP request loses such fields before it is validated. Requests from commands and
other nodes keep them, so that a field of a newer release is refused and not ignored.

Such a request also loses the empty values that clients send for what they don't set. Forms send ""
for a cleared field, and Go programs send zero values. Nothing is removed whose absence would widen
a request: an empty id, scope or lifecycle filter stays an error or keeps its meaning. The functions
take JSON that is not validated yet.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

from garage_lite.core.model.website import DEFAULT_INDEX
from garage_lite.web.admin.protocol.operation import AdminOperation, Body
from garage_lite.web.admin.protocol.validation import members, without_extra_fields
lazy from garage_lite.web.admin.api.buckets import CorsRule

log = logging.getLogger(__name__)

OPERATIONS_OF_GARAGE: Final = frozenset(
    """
    AddBucketAlias AllowBucketKey ApplyClusterLayout CleanupIncompleteUploads
    ClusterLayoutSkipDeadNodes CreateAdminToken CreateBucket CreateKey DenyBucketKey GetBlockInfo
    GetWorkerInfo GetWorkerVariable ImportKey LaunchRepairOperation ListWorkers RemoveBucketAlias
    RetryBlockResync SetWorkerVariable UpdateAdminToken UpdateBucket UpdateClusterLayout UpdateKey
""".split()  # noqa: SIM905
)
"""The operations of Garage 2.5 whose body is an object."""
LOGGED_FIELDS_MAX: Final = 10


def known_body(wanted: AdminOperation, body: Any) -> Any:
    """Return the body of an HTTP request without blanks and extra fields, and log the latter."""
    if wanted.name not in OPERATIONS_OF_GARAGE:
        return body
    kind = wanted.signature.request_type()
    if wanted.body is Body.MEMBER and not wanted.per_node:
        kind = members(kind)["body"]
    removed: list[str] = []
    body = without_extra_fields(without_blanks(wanted.name, body), kind, removed)
    if wanted.name == "UpdateBucket" and isinstance(body, dict) and "corsRules" in body:
        # Lifecycle rules keep theirs, because a rule without one of its filters deletes more.
        body["corsRules"] = without_extra_fields(body["corsRules"], list[CorsRule], removed)
    if removed:
        names = ", ".join(ascii(name[:64]) for name in sorted(set(removed))[:LOGGED_FIELDS_MAX])
        log.info("%s ignores the unknown fields %s", wanted.name, names)
    return body


def without_blanks(operation: str, body: Any) -> Any:
    clean = _BY_OPERATION.get(operation)
    return clean(body) if clean and isinstance(body, dict) else body


def _without(value: Any, names: Collection[str]) -> Any:
    if not isinstance(value, dict):
        return value
    return {name: each for name, each in value.items() if each != "" or name not in names}


def _changed(value: Any, name: str, change: Callable[[dict[str, Any]], Any]) -> Any:
    """Apply `change` to a member that is an object, or to each object in one that is a list."""
    member = value.get(name)
    if isinstance(member, list):
        member = [change(each) if isinstance(each, dict) else each for each in member]
    elif isinstance(member, dict):
        member = change(member)
    return value if member is None else {**value, name: member}


def _website(access: dict[str, Any]) -> Any:
    if access.get("enabled") and access.get("indexDocument") == "":
        access = {**access, "indexDocument": DEFAULT_INDEX}
    access = _without(access, ("indexDocument", "errorDocument"))
    return _changed(access, "routingRules", lambda rule: _changed(rule, "Redirect", _redirect))


def _redirect(redirect: dict[str, Any]) -> Any:
    blank = ["HostName", "Protocol"]
    # On its own, an empty replacement removes the prefix or leads to the top of the site.
    if redirect.get("ReplaceKeyWith"):
        blank.append("ReplaceKeyPrefixWith")
    elif redirect.get("ReplaceKeyPrefixWith"):
        blank.append("ReplaceKeyWith")
    return _without(redirect, blank)


def _role(role: dict[str, Any]) -> Any:
    if role.get("remove") is True:  # Garage ignores the rest of a role that is removed.
        return {name: each for name, each in role.items() if name in ("id", "remove")}
    if isinstance(tags := role.get("tags"), list):
        return {**role, "tags": [tag for tag in tags if tag != ""]}
    return role


def _alias(body: dict[str, Any]) -> Any:
    body = _without(body, ("globalAlias", "localAlias", "accessKeyId"))
    if body.get("globalAlias") and not body.get("localAlias"):
        body.pop("accessKeyId", None)  # It only says whose local alias is meant.
    return body


def _new_bucket(body: dict[str, Any]) -> Any:
    return {name: each for name, each in body.items() if each != []}


def _expiring(body: dict[str, Any]) -> Any:
    """Go sends the first day of the year 1 for a time that is not set."""
    is_zero = str(body.get("expiration")).startswith("0001-01-01T")
    return _without({**body, "expiration": None} if is_zero else body, ("account",))


_BY_OPERATION: Final[Mapping[str, Callable[[dict[str, Any]], Any]]] = {
    "AddBucketAlias": _alias,
    "CreateBucket": _new_bucket,
    **dict.fromkeys(("CreateKey", "ImportKey", "UpdateKey"), _expiring),
    **dict.fromkeys(("CreateAdminToken", "UpdateAdminToken"), _expiring),
    "RemoveBucketAlias": _alias,
    "UpdateBucket": lambda body: _changed(body, "websiteAccess", _website),
    "UpdateClusterLayout": lambda body: _changed(body, "roles", _role),
}
