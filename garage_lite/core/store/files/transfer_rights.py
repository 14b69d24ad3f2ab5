"""Decides whether a principal may copy a file, and whether a rename may take a version along.

A copy needs the rights of S3's CopyObject. A rename needs the rights to copy each version and to
delete the file. It does not need the right to remove versions, because none is destroyed. It must
therefore not put a version under a name where it is easier to destroy. This module does no I/O.
"""

from __future__ import annotations

from enum import Enum, auto
from functools import cached_property
from typing import Final, NamedTuple

from garage_lite.core.model.access.actions import DELETE_VERSION
from garage_lite.core.model.access.conditions import IF_NONE_MATCH
from garage_lite.core.model.access.facts import ACL
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.lifecycle import rules_for
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.policy import PUBLIC_READ
from garage_lite.core.store.files.principal import Principal
from garage_lite.core.store.files.rights import FileFacts, Rights, Standing
from garage_lite.core.store.files.scope import Scope
from garage_lite.core.store.objects.requests import ANY
from garage_lite.core.store.objects.sse_s3 import ALGORITHM
from garage_lite.core.store.restore_plan import restored_acl
from garage_lite.core.store.versions.rename_plan import BOTTOM

_CHANGES_TO_VERSION: Final = (
    "s3:PutObjectVersionTagging",
    "s3:DeleteObjectVersionTagging",
    "s3:PutObjectVersionAcl",
)


class FileTransfer(NamedTuple):
    """A copy or move from `key` in the source to `new_key` in the target, by one principal."""

    source: Scope
    key: bytes
    target: Scope
    new_key: bytes
    replace: bool
    """Whether a file that has the new name may be replaced."""

    @property
    def is_within_bucket(self) -> bool:
        return self.target.bucket.id == self.source.bucket.id


class CopyFacts(NamedTuple):
    """The two halves of a CopyObject. The principal must be permitted both."""

    read: FileFacts
    write: FileFacts


def copy_facts(
    transfer: FileTransfer,
    version: ObjectVersion | None,
    *,
    version_id: str | None,
    keeps_acl: bool,
) -> CopyFacts:
    """Describe a copy as the CopyObject request that has the same effect.

    A policy can test the headers of that request, so the facts include them. `version` is the
    source, if it is known. `version_id` is None for the current version.
    """
    source = transfer.source
    headers: dict[str, str | None] = {IF_NONE_MATCH: None if transfer.replace else ANY}
    if version is not None:
        if version.meta.encryption is not None:
            headers["s3:x-amz-server-side-encryption"] = ALGORITHM
        if keeps_acl and restored_acl(source.bucket, version) == PUBLIC_READ:
            headers[ACL] = PUBLIC_READ

    read = source.rights.facts("CopyObject", transfer.key, version_id, headers)
    read.is_source = True
    if version is not None:
        read.load(version)
    write = transfer.target.rights.facts("CopyObject", transfer.new_key, options=headers)
    write.source = read
    return CopyFacts(read, write)


class RenameDecision(Enum):
    ALLOWED = auto()
    HISTORY_STAYS = auto()
    """The version must keep its name. The file can still be moved by a copy and a deletion."""
    DENIED = auto()
    """The principal may not move the file in any way."""


class RenameRights:
    """Decides which versions a principal may rename in one bucket."""

    def __init__(self, rights: Rights) -> None:
        self._rights = rights

    def decide(
        self, transfer: FileTransfer, version: ObjectVersion, *, is_newest: bool
    ) -> RenameDecision:
        """Decide whether one version or delete marker may get the new name."""
        if not version.has_data:
            # A delete marker has no content to protect, so the two names alone decide.
            if self._may_copy_and_delete(transfer, version=None, version_id=None):
                return RenameDecision.ALLOWED
            return RenameDecision.HISTORY_STAYS

        # Reading a version by its id needs another right than reading the current one.
        version_id = None if is_newest else version.version_id
        if not self._may_copy_and_delete(transfer, version, version_id):
            return RenameDecision.DENIED if is_newest else RenameDecision.HISTORY_STAYS
        if self._loses_protection(transfer, version, is_newest=is_newest):
            return RenameDecision.HISTORY_STAYS
        return RenameDecision.ALLOWED

    def _may_copy_and_delete(
        self, transfer: FileTransfer, version: ObjectVersion | None, version_id: str | None
    ) -> bool:
        rights = self._rights
        copy = copy_facts(transfer, version, version_id=version_id, keeps_acl=True)
        copy.write.load(None)
        deletion = rights.facts("DeleteObject", transfer.key).load(version)
        return rights.permits(copy.read) and rights.permits(copy.write) and rights.permits(deletion)

    def _loses_protection(
        self, transfer: FileTransfer, version: ObjectVersion, *, is_newest: bool
    ) -> bool:
        """Return whether a version would be easier to destroy or change under the new name.

        The comparison is with an ordinary deletion, which leaves the version under its old name.
        """
        bucket = self._rights.bucket
        if bucket.versioning.value == Versioning.OFF:
            return False  # An ordinary deletion destroys the version too.

        actions = [DELETE_VERSION]
        if not is_newest:
            actions += _CHANGES_TO_VERSION
        if any(self._gains_right(action, transfer, version) for action in actions):
            return True

        # A lifecycle rule must not remove for the principal what the principal may not remove.
        if self._rights.standing(DELETE_VERSION, transfer.key, version) is Standing.ALLOWED:
            return False
        return gets_another_expiry_rule(bucket, transfer.key, transfer.new_key)

    def _gains_right(self, action: str, transfer: FileTransfer, version: ObjectVersion) -> bool:
        """Return whether the new name adds an Allow or lifts a Deny for an action on a version."""
        # The renamed version gets another id, which no statement names.
        renamed = version._replace(timestamp=BOTTOM, null=False)
        for rights in self._rights_of_person:
            after = rights.standing(action, transfer.new_key, renamed)
            before = rights.standing(action, transfer.key, version)
            if after > before:
                return True
        return False

    @cached_property
    def _rights_of_person(self) -> list[Rights]:
        """The principal's rights. For a device, also those of its account, which can be more."""
        rights = self._rights
        account = rights.catalog.account_of_key(rights.principal.id)
        if not account:
            return [rights]
        owner = Principal.of_user(account, rights.principal.client)
        return [rights, Rights(rights.catalog, rights.clock, owner, rights.bucket)]


def gets_another_expiry_rule(bucket: Bucket, key: bytes, new_key: bytes) -> bool:
    """Return whether a lifecycle rule removes old versions of `new_key`, but not those of `key`."""
    old_rules = rules_for(bucket.lifecycle.value, key)
    new_rules = rules_for(bucket.lifecycle.value, new_key)
    return any("noncurrent_days" in rule and rule not in old_rules for rule in new_rules)
