"""Converts a source's bucket settings to ours, and lists what has no equivalent. Pure.

Every setting in S3's table of documents is read, by that table's reader unless other servers need a
more tolerant one. It is validated, so an import stores nothing that a client could not.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.model import tags
from garage_lite.core.model.access.settings import AUTHENTICATED_READ, Block, Ownership
from garage_lite.core.model.cors import CorsDocument
from garage_lite.core.model.policy import PUBLIC_READ
from garage_lite.core.model.website import DEFAULT_INDEX
from garage_lite.core.store.bucket_settings import (
    CORS,
    IGNORE_LEADING_SLASH,
    OBJECT_LOCK,
    OWNERSHIP,
)
from garage_lite.core.text.message import joined, said
from garage_lite.services.transfer.takeover.notes import Kind, Notes
from garage_lite.services.transfer.takeover.writer import LOCK_SWITCH, RETENTION, Item
from garage_lite.web.s3.documents import cors, encryption, lifecycle, object_lock, website
from garage_lite.web.s3.documents.table import DOCUMENTS, VERSIONING_STATES
from garage_lite.web.s3.protocol.config_xml import text
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.tags import read_tags
from garage_lite.web.s3.protocol.xml import Element, MalformedXml, parse

_PUBLIC_GROUPS: Final = {"AllUsers": PUBLIC_READ, "AuthenticatedUsers": AUTHENTICATED_READ}
_OBJECT_ACLS: Final = ("ACLs of objects", "No imported object is public through its ACL")
_MINIO_ACTIONS: Final = ("ExpiredObjectAllVersions", "DelMarkerExpiration", "AllVersionsExpiration")


@dataclass(slots=True)
class SourceSettings:
    """A bucket's settings as the source's S3 API returned them, by subresource."""

    bodies: dict[str, bytes] = field(default_factory=dict)
    refused: dict[str, str] = field(default_factory=dict)
    """The reason for each subresource that could not be read."""
    is_garage: bool = False
    """Whether the server is Garage or Garage Lite, whose websites are public without a policy."""
    is_minio: bool = False
    open_cors: CorsDocument | None = None
    """The equivalent rules, if the server allows every origin."""
    ignores_leading_slash: bool | None = None
    """None if that is unknown."""
    has_anonymous_policy: bool = False
    """Whether a bucket policy there applies only to anonymous requests."""


def convert(source: SourceSettings, notes: Notes) -> dict[Item, Any]:
    """Return the value of each setting, or None if the source does not have it.

    A setting that is unknown or unusable is missing from the result. The policy stays as bytes.
    """
    values = _read_documents(source, notes)
    if _takes_open_cors(source, values):
        values[CORS] = source.open_cors
    if source.ignores_leading_slash is not None:
        values[IGNORE_LEADING_SLASH] = source.ignores_leading_slash or None
    may_have_acls = "acl" in source.bodies and not (source.is_minio or source.is_garage)
    if may_have_acls and values.get(OWNERSHIP) is None:  # Otherwise `_ownership` has decided.
        notes.skip(*_OBJECT_ACLS)
    if OBJECT_LOCK in values:
        # An empty document means that Object Lock is on, without a default retention.
        lock = values.pop(OBJECT_LOCK)
        values[LOCK_SWITCH] = None if lock is None else True
        values[RETENTION] = lock or None
    _report_refusals(source.refused, notes)
    return values


def _read_documents(source: SourceSettings, notes: Notes) -> dict[Item, Any]:
    """Return the settings whose documents are valid, and report the invalid ones."""
    values: dict[Item, Any] = {}
    for subresource in SUBRESOURCES:
        if subresource in source.refused:
            continue
        try:
            value = _read(subresource, source.bodies.get(subresource, b""), notes)
            if subresource in _DOCUMENTS:
                values[_DOCUMENTS[subresource].setting] = value
        except MalformedXml:
            notes.skip(_title(subresource), "The source's answer is not the expected XML")
        except (S3Error, GarageLiteError) as error:
            notes.skip(_title(subresource), error.message)
    return values


def _takes_open_cors(source: SourceSettings, values: Mapping[Item, Any]) -> bool:
    """Return whether the server allows every origin, and the bucket has no rules of its own.

    If its rules could not be read, only a bucket of MinIO is taken to have none.
    """
    if not source.open_cors:
        return False
    if CORS in values:
        return values[CORS] is None
    return source.is_minio


def _report_refusals(refused: Mapping[str, str], notes: Notes) -> None:
    """Report the settings that could not be read, in one line for each reason."""
    for reason in dict.fromkeys(refused.values()):
        names = [_title(each) for each, why in refused.items() if why == reason]
        notes.add(Kind.SKIPPED, said(t"Could not be read: {joined(names, ', ')}. {reason:message}"))


def _title(subresource: str) -> str:
    document = _DOCUMENTS.get(subresource)
    return document.setting.title if document else _UNSUPPORTED[subresource][0]


def _read(subresource: str, body: bytes, notes: Notes) -> Any:
    document, reader = _DOCUMENTS.get(subresource), _READERS.get(subresource)
    if document and not document.roots:
        return body or None
    if not body.strip():
        return None
    root = parse(body, document.roots[0] if document else _UNSUPPORTED[subresource][1])
    value = reader(root, notes) if reader else document and document.xml and document.xml.read(root)
    return document.setting.checked(value) if document else None


def _versioning(root: Element, notes: Notes) -> int | None:
    if root.child("ExcludedPrefixes") is not None or text(root, "ExcludeFolders") == "true":
        notes.skip("exclusions from versioning", "Versioning applies to the whole bucket here")
    if text(root, "MfaDelete") == "Enabled":
        notes.skip("MFA delete", "It is not supported")
    return VERSIONING_STATES.get(text(root, "Status") or "")


def _object_lock(root: Element, notes: Notes) -> dict[str, Any] | None:
    if text(root, "ObjectLockEnabled") != "Enabled":
        return None
    rule = root.child("Rule")
    return object_lock.read_rule(rule) if rule is not None and rule.children else {}


def _encryption(root: Element, notes: Notes) -> dict[str, Any] | None:
    for rule in root.all("Rule"):
        for blocked in list(rule.all("BlockedEncryptionTypes")):
            rule.children.remove(blocked)
            if any(each.text.strip() != "NONE" for each in blocked.children):
                notes.add(Kind.WARNING, "The source refuses uploads with SSE-C. They work here.")
    try:
        return encryption.read(root) if any(rule.children for rule in root.children) else None
    except S3Error as error:
        if error.code != "NotImplemented":
            raise
        raise S3Error(
            error.code, said(t"The objects are stored without it. {error.message:message}")
        ) from None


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
        notes.skip(*_OBJECT_ACLS)
    return found if found in list(Ownership) else None


def _acl(root: Element, notes: Notes) -> str | None:
    canned = set()
    for grant in (root.child("AccessControlList") or root).all("Grant"):
        group = (text(grant.child("Grantee") or grant, "URI") or "").rpartition("/")[2]
        permission = text(grant, "Permission")
        if group in _PUBLIC_GROUPS and permission == "READ":
            canned.add(_PUBLIC_GROUPS[group])
        elif group:
            notes.skip(said(t"the ACL grant {permission} to {group}"), "It is not supported")
    return PUBLIC_READ if PUBLIC_READ in canned else next(iter(canned), None)


def _website(root: Element, notes: Notes) -> Any:
    # Garage writes an empty RoutingRules, and answers with an empty document if there is no site.
    root.children = [child for child in root.children if child.children]
    # Garage stores the empty names that a cleared form sends.
    for suffix in (each for index in root.all("IndexDocument") for each in index.all("Suffix")):
        suffix.text = suffix.text or DEFAULT_INDEX
    root.children = [
        each for each in root.children if each.name != "ErrorDocument" or each.value("Key")
    ]
    return website.read(root) if root.children else None


def _lifecycle(root: Element, notes: Notes) -> Any:
    """Leave out whole rules, which can only mean that fewer objects expire."""
    rules = []
    for number, rule in enumerate(root.all("Rule"), 1):
        what = said(t"lifecycle rule {(rule.value('ID') or str(number))[:100]!r}")
        expiration = rule.child("Expiration") or Element("")
        if len(expiration.children) > 1:  # MinIO also lists the switches that are off.
            expiration.children = [each for each in expiration.children if each.text != "false"]
        names = {each.name for each in (*rule.children, *expiration.children)}
        if names & {"Transition", "NoncurrentVersionTransition"}:
            notes.skip(what, "It moves objects to another tier, which is not supported")
        elif unknown := names.intersection(_MINIO_ACTIONS):
            notes.skip(what, said(t"{min(unknown)} is an extension of MinIO"))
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
        notes.skip(said(t"notifications to {arn[:200]}"), "Add the target here, and then the rule")


def _logging(root: Element, notes: Notes) -> None:
    if root.child("LoggingEnabled") is not None:
        notes.skip("access logging", "It is not supported")


def _uploads(root: Element, notes: Notes) -> None:
    if root.child("Upload") is not None:
        notes.skip(_title("uploads"), "Let them finish and import again, or start them again here")


_READERS: Final[Mapping[str, Callable[[Element, Notes], Any]]] = {
    "versioning": _versioning,
    "object-lock": _object_lock,
    "encryption": _encryption,
    "cors": _cors,
    "tagging": _tags,
    "publicAccessBlock": _block,
    "ownershipControls": _ownership,
    "acl": _acl,
    "website": _website,
    "lifecycle": _lifecycle,
    "replication": _replication,
    "notification": _notification,
    "logging": _logging,
    "uploads": _uploads,
}
_UNSUPPORTED: Final = {
    "replication": ("replication", "ReplicationConfiguration"),
    "logging": ("access logging", "BucketLoggingStatus"),
    "uploads": ("unfinished multipart uploads", "ListMultipartUploadsResult"),
}
"""The title and the root element of what is read only to be reported."""
_DOCUMENTS: Final = {document.subresource: document for document in DOCUMENTS}
SUBRESOURCES: Final = tuple(dict.fromkeys([*_READERS, *_DOCUMENTS]))
