"""Copies or moves one file.

A move is a copy and then a conditional delete of exactly the version that was copied. An
interruption at any point therefore leaves the file at its old name, its new name, or both.
"""

from __future__ import annotations

import asyncio
from contextlib import nullcontext
from enum import StrEnum
from functools import cached_property

from garage_lite.core.errors import NoSuchKey, ObjectLocked, PreconditionFailed
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.access.conditions import IF_NONE_MATCH
from garage_lite.core.model.access.facts import ACL
from garage_lite.core.model.file_dates import with_file_date
from garage_lite.core.model.object_lock.retention import check_removal, lock_of
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.policy import PUBLIC_READ
from garage_lite.core.store.copy import CopyRequest, CopySource
from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.store.files.scope import Scope
from garage_lite.core.store.objects.requests import ANY, WriteCondition, check_write
from garage_lite.core.store.objects.sse_s3 import ALGORITHM, encrypts_by_default
from garage_lite.core.store.restore_plan import restored_acl


class Reason(StrEnum):
    """Why a file was not copied or moved."""

    GONE = "gone"
    CHANGED = "changed"
    KEPT = "kept"
    """It was copied, but the source has changed since and stays."""
    EXISTS = "exists"
    LOCKED = "locked"
    CUSTOMER_KEY = "customer_key"
    TOO_LONG = "too_long"
    OVERLAP = "overlap"
    QUOTA = "quota"
    ERROR = "error"


class NotTransferred(Exception):
    def __init__(self, reason: Reason) -> None:
        super().__init__(reason)
        self.reason = reason


class Transfers(Scope):
    """`target` is the same principal's scope in this bucket or another."""

    async def authorize_copy(
        self,
        key: bytes,
        version: ObjectVersion | None,
        target: Scope,
        new_key: bytes,
        *,
        version_id: str | None = None,
        keeps_acl: bool = False,
        replace: bool = True,
    ) -> None:
        """Decide a copy as S3 decides CopyObject. Raises AccessDenied.

        `version` is the source, or None to refuse only what no source would pass. `version_id` is
        set unless the source is the current version.
        """
        options: dict[str, str | None] = {IF_NONE_MATCH: None if replace else ANY}
        if version is not None and version.meta.encryption is not None:
            options["s3:x-amz-server-side-encryption"] = ALGORITHM
        if version is not None and keeps_acl and restored_acl(self.bucket, version) == PUBLIC_READ:
            options[ACL] = PUBLIC_READ
        source = self.rights.facts("CopyObject", key, version_id, options)
        copy = target.rights.facts("CopyObject", new_key, None, options)
        source.is_source, copy.source = True, source
        self.rights.require(source if version is None else source.load(version))
        await target.authorize(copy)

    async def require_transfer(
        self, key: bytes, target: Scope, new_key: bytes, *, is_move: bool, replace: bool
    ) -> None:
        """Raise AccessDenied if the names alone refuse a copy or move of a file or folder."""
        await self.authorize_copy(key, None, target, new_key, replace=replace)
        if is_move:
            await self.authorize(self.rights.facts("DeleteObject", key))

    async def copy(self, key: bytes, target: Scope, new_key: bytes, *, replace: bool) -> int:
        """Copy a file and return its size. Raises NotTransferred, AccessDenied and store errors."""
        version = await self._source(key, new_key)
        await self.authorize_copy(key, version, target, new_key, replace=replace)
        await self._copy(key, version, target, new_key, acl=None, replace=replace)
        return version.size

    async def move(self, key: bytes, target: Scope, new_key: bytes, *, replace: bool) -> int:
        """Like `copy`, and delete the source after its copy is committed."""
        version, bucket = await self._source(key, new_key), self.bucket
        # A public ACL follows a renamed file, but never publishes a second file or another bucket.
        keeps_acl = target.bucket.id == bucket.id
        await self.authorize_copy(
            key, version, target, new_key, keeps_acl=keeps_acl, replace=replace
        )
        self.rights.require(self.rights.facts("DeleteObject", key).load(version))
        try:
            check_removal(lock_of(version.attributes), self.store.clock.now_ms(), bypass=False)
        except ObjectLocked as error:
            raise NotTransferred(Reason.LOCKED) from error
        acl = restored_acl(bucket, version) if keeps_acl else None
        await self._copy(key, version, target, new_key, acl=acl, replace=replace)
        unchanged = WriteCondition(if_version=version)
        try:
            await self.store.objects.delete(bucket, key, condition=unchanged, is_move=True)
        except PreconditionFailed as error:
            raise NotTransferred(Reason.KEPT) from error
        return version.size

    async def _source(self, key: bytes, new_key: bytes) -> ObjectVersion:
        if len(new_key) > KEY_BYTES_MAX:
            raise NotTransferred(Reason.TOO_LONG)
        if (version := await self._stored(key)) is not None:
            return version
        if self.rights.may_know_absent(key, "CopyObject"):
            raise NotTransferred(Reason.GONE)
        raise not_yours()

    @cached_property
    def _rewriting(self) -> asyncio.Lock:
        """An encrypted copy passes through memory, so only one runs at a time."""
        return asyncio.Lock()

    async def _copy(
        self,
        key: bytes,
        version: ObjectVersion,
        target: Scope,
        new_key: bytes,
        *,
        acl: str | None,
        replace: bool,
    ) -> None:
        def require_unchanged(found: ObjectVersion) -> None:
            try:
                check_write(WriteCondition(if_version=version), found)
            except PreconditionFailed as error:
                raise NotTransferred(Reason.CHANGED) from error

        if version.meta.needs_customer_key:
            raise NotTransferred(Reason.CUSTOMER_KEY)
        is_encrypted = version.meta.encryption is not None
        is_marker = key.endswith(b"/") and not version.size
        request = CopyRequest(
            CopySource(self.bucket.id, key, authorize=require_unchanged),
            target.bucket,
            new_key,
            headers=with_file_date(version.meta.headers, version.mtime_ms),
            guard=None if replace and not is_marker else WriteCondition(if_none_match=ANY),
            acl=acl,
            sse_s3=is_encrypted,
            any_size=True,
            with_thumbnail=True,
        )
        rewrites = is_encrypted or encrypts_by_default(target.bucket)
        try:
            async with self._rewriting if rewrites else nullcontext():
                await self.store.copies.copy_object(request)
        except NoSuchKey as error:
            raise NotTransferred(Reason.GONE) from error
        except PreconditionFailed as error:
            if not is_marker:  # Folders are merged.
                raise NotTransferred(Reason.EXISTS) from error
