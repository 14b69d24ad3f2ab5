"""Converts a source's bucket settings to ours, and lists what has no equivalent. Pure.

The S3 handlers' own parsers validate each document, so an import stores nothing that a client
could not.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.model import tags
from garage_lite.core.model.access.settings import AUTHENTICATED_READ, Block, Ownership
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.policy import PUBLIC_READ
from garage_lite.core.model.website import check as check_website
from garage_lite.services.transfer.takeover.notes import Kind, Notes
from garage_lite.web.s3.handlers import cors, lifecycle, website
from garage_lite.web.s3.handlers.encryption import parse_default
from garage_lite.web.s3.handlers.object_lock import parse_default_retention
from garage_lite.web.s3.protocol.config_xml import text
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.tags import read_tags
from garage_lite.web.s3.protocol.xml import Element, MalformedXml, parse

VERSIONING: Final = "versioning"
OBJECT_LOCK: Final = "Object Lock"
RETENTION: Final = "default retention"
MAX_RETENTION: Final = "maximum retention"
ENCRYPTION: Final = "default encryption"
CORS: Final = "CORS rules"
TAGS: Final = "bucket tags"
BLOCK: Final = "public access block"
OWNERSHIP: Final = "object ownership"
POLICY: Final = "bucket policy"
ACL: Final = "bucket ACL"
WEBSITE: Final = "website"
LIFECYCLE: Final = "lifecycle rules"
QUOTAS: Final = "quotas"

_PUBLIC_GROUPS: Final = {"AllUsers": PUBLIC_READ, "AuthenticatedUsers": AUTHENTICATED_READ}
_MINIO_ACTIONS: Final = ("ExpiredObjectAllVersions", "DelMarkerExpiration", "AllVersionsExpiration")


@dataclass(slots=True)
class SourceSettings:
    """A bucket's settings as the source's S3 API returned them, by subresource."""

    bodies: dict[str, bytes] = field(default_factory=dict)
    refused: dict[str, str] = field(default_factory=dict)
    """The reason for each subresource that could not be read."""
    is_garage: bool = False
    """Whether the server is Garage or Garage Lite, whose websites are public without a policy."""


def convert(source: SourceSettings, notes: Notes) -> dict[str, Any]:
    """Return each setting in its stored form, or None if the source does not have it.

    A setting that is unknown or unusable is missing from the result. The policy stays as bytes.
    """
    values: dict[str, Any] = {}
    for subresource, (name, root, read) in _SETTINGS.items():
        body = source.bodies.get(subresource)
        if subresource in source.refused:
            continue
        try:
            values[name] = read(parse(body, root), notes) if body and body.strip() else None
        except MalformedXml:
            notes.skip(name, "The source's answer is not the expected XML")
        except (S3Error, GarageLiteError) as error:
            notes.skip(name, error.message)
    if "policy" not in source.refused:
        values[POLICY] = source.bodies.get("policy") or None
    if OBJECT_LOCK in values:
        lock = values[OBJECT_LOCK]
        values[OBJECT_LOCK], values[RETENTION] = None if lock is None else True, lock or None
    for reason in dict.fromkeys(source.refused.values()):
        refused = [each for each, why in source.refused.items() if why == reason]
        names = [_SETTINGS[each][0] if each in _SETTINGS else POLICY for each in refused]
        notes.add(Kind.SKIPPED, f"Could not be read: {', '.join(names)}. {reason}")
    return values


def _versioning(root: Element, notes: Notes) -> int | None:
    if root.child("ExcludedPrefixes") is not None or text(root, "ExcludeFolders") == "true":
        notes.skip("exclusions from versioning", "Versioning applies to the whole bucket here")
    if text(root, "MfaDelete") == "Enabled":
        notes.skip("MFA delete", "It is not supported")
    states = {"Enabled": int(Versioning.ENABLED), "Suspended": int(Versioning.SUSPENDED)}
    return states.get(text(root, "Status") or "")


def _object_lock(root: Element, notes: Notes) -> dict[str, Any] | None:
    if text(root, "ObjectLockEnabled") != "Enabled":
        return None
    rule = root.child("Rule")
    if rule is None or not rule.children:
        return {}
    default = parse_default_retention(rule)
    period = {"days": default.days} if default.days else {"years": default.years}
    return {"mode": default.mode.value, **period}


def _encryption(root: Element, notes: Notes) -> dict[str, Any] | None:
    try:
        return parse_default(root) if root.children else None
    except S3Error as error:
        if error.code != "NotImplemented":
            raise
        raise S3Error(error.code, f"The objects are stored without it. {error.message}") from None


def _cors(root: Element, notes: Notes) -> Any:
    return cors.document_of(root.children) if root.children else None


def _tags(root: Element, notes: Notes) -> Any:
    found = read_tags(root.child("TagSet") or root)
    return tags.document(tags.checked(found, tags.BUCKET_TAGS_MAX)) or None


def _block(root: Element, notes: Notes) -> list[str] | None:
    return (
        sorted(each.value for each in Block if (text(root, each) or "").lower() == "true") or None
    )


def _ownership(root: Element, notes: Notes) -> str | None:
    found = text(root.child("Rule") or root, "ObjectOwnership")
    if found in (Ownership.WRITER, Ownership.PREFERRED):
        notes.skip("ACLs of objects", "No imported object is public through its ACL")
    return found if found in list(Ownership) else None


def _acl(root: Element, notes: Notes) -> str | None:
    canned = set()
    for grant in (root.child("AccessControlList") or root).all("Grant"):
        group = (text(grant.child("Grantee") or grant, "URI") or "").rpartition("/")[2]
        permission = text(grant, "Permission")
        if group in _PUBLIC_GROUPS and permission == "READ":
            canned.add(_PUBLIC_GROUPS[group])
        elif group:
            notes.skip(f"the ACL grant {permission} to {group}", "It is not supported")
    return PUBLIC_READ if PUBLIC_READ in canned else next(iter(canned), None)


def _website(root: Element, notes: Notes) -> Any:
    # Garage writes an empty RoutingRules, and answers with an empty document if there is no site.
    root.children = [child for child in root.children if child.children]
    if not root.children:
        return None
    document = website.from_xml(root)
    check_website(document)
    return document


def _lifecycle(root: Element, notes: Notes) -> Any:
    """Leave out whole rules, which can only mean that fewer objects expire."""
    rules = []
    for number, rule in enumerate(root.all("Rule"), 1):
        what = f"lifecycle rule {(rule.value('ID') or str(number))[:100]!r}"
        expiration = rule.child("Expiration") or Element("")
        if len(expiration.children) > 1:  # MinIO also lists the switches that are off.
            expiration.children = [each for each in expiration.children if each.text != "false"]
        names = {each.name for each in (*rule.children, *expiration.children)}
        if names & {"Transition", "NoncurrentVersionTransition"}:
            notes.skip(what, "It moves objects to another tier, which is not supported")
        elif unknown := names.intersection(_MINIO_ACTIONS):
            notes.skip(what, f"{min(unknown)} is an extension of MinIO")
        else:
            try:
                lifecycle.document_of([rule])
                rules.append(rule)
            except (S3Error, GarageLiteError) as error:
                notes.skip(what, error.message)
    return lifecycle.document_of(rules) if rules else None


def _replication(root: Element, notes: Notes) -> None:
    if root.child("Rule") is not None:
        notes.skip("replication", "Use a mirror to keep a copy on another server")


def _notification(root: Element, notes: Notes) -> None:
    for rule in root.children:
        arn = rule.value("Queue") or rule.value("Topic") or rule.value("CloudFunction") or rule.name
        notes.skip(f"notifications to {arn[:200]}", "Add the target here, and then the rule")


def _logging(root: Element, notes: Notes) -> None:
    if root.child("LoggingEnabled") is not None:
        notes.skip("access logging", "It is not supported")


_SETTINGS: Final[Mapping[str, tuple[str, str, Callable[[Element, Notes], Any]]]] = {
    "versioning": (VERSIONING, "VersioningConfiguration", _versioning),
    "object-lock": (OBJECT_LOCK, "ObjectLockConfiguration", _object_lock),
    "encryption": (ENCRYPTION, "ServerSideEncryptionConfiguration", _encryption),
    "cors": (CORS, "CORSConfiguration", _cors),
    "tagging": (TAGS, "Tagging", _tags),
    "publicAccessBlock": (BLOCK, "PublicAccessBlockConfiguration", _block),
    "ownershipControls": (OWNERSHIP, "OwnershipControls", _ownership),
    "acl": (ACL, "AccessControlPolicy", _acl),
    "website": (WEBSITE, "WebsiteConfiguration", _website),
    "lifecycle": (LIFECYCLE, "LifecycleConfiguration", _lifecycle),
    "replication": ("replication", "ReplicationConfiguration", _replication),
    "notification": ("notifications", "NotificationConfiguration", _notification),
    "logging": ("access logging", "BucketLoggingStatus", _logging),
}
"""For each subresource that is XML: its name in the report, its root element and its reader."""
SUBRESOURCES: Final = (*_SETTINGS, "policy")
