"""Copies or moves one file.

A move within a bucket is a rename, which takes the file's history along (versions/rename.py). It
needs the rights to copy each version and to delete the file, but not the right to delete versions
permanently, since none is destroyed.

A move to another bucket is a copy and then a conditional delete of exactly the version that was
copied. The versions stay in the bin of the old name. The same is done within a bucket if the
principal may move the file but not its history.

An interruption at any point leaves the file at its old name, its new name, or both.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from enum import StrEnum
from functools import cached_property
from typing import Final

from garage_lite.core.errors import AccessDenied, NoSuchKey, ObjectLocked, PreconditionFailed
from garage_lite.core.limits import KEY_BYTES_MAX, KIB
from garage_lite.core.model.access.actions import DELETE_VERSION, LIST_VERSIONS
from garage_lite.core.model.access.conditions import IF_NONE_MATCH
from garage_lite.core.model.access.facts import ACL
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.file_dates import with_file_date
from garage_lite.core.model.lifecycle import rules_for
from garage_lite.core.model.object_lock.retention import check_removal, lock_of
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.policy import PUBLIC_READ
from garage_lite.core.store.copy import CopyRequest, CopySource
from garage_lite.core.store.files.principal import Principal
from garage_lite.core.store.files.rights import FileFacts, Rights, Standing, not_yours
from garage_lite.core.store.files.scope import Scope
from garage_lite.core.store.files.watched import Watched
from garage_lite.core.store.objects.requests import ANY, WriteCondition, check_write
from garage_lite.core.store.objects.sse_s3 import ALGORITHM, encrypts_by_default
from garage_lite.core.store.restore_plan import restored_acl
from garage_lite.core.store.versions.rename import check_rename, rename
from garage_lite.core.store.versions.rename_batch import RenameBatches
from garage_lite.core.store.versions.rename_plan import (
    BOTTOM,
    Keeps,
    Options,
    RenameRefused,
    RenameRequest,
)

_SMALL_BYTES: Final = 64 * KIB
_CHANGES_VERSION: Final = (
    "s3:PutObjectVersionTagging",
    "s3:DeleteObjectVersionTagging",
    "s3:PutObjectVersionAcl",
)


class Reason(StrEnum):
    """Why a file was not copied, moved or deleted."""

    GONE = "gone"
    CHANGED = "changed"
    KEPT = "kept"
    """It was copied, but the source has changed since and stays."""
    EXISTS = "exists"
    LOCKED = "locked"
    CUSTOMER_KEY = "customer_key"
    TOO_LONG = "too_long"
    OLDER_NODE = "older_node"
    OVERLAP = "overlap"
    DENIED = "denied"
    NEWER = "newer"
    """It or its destination has changed since the job was confirmed."""
    QUOTA = "quota"
    ERROR = "error"


_OF_OLD_VERSIONS: Final = (Reason.LOCKED, Reason.CUSTOMER_KEY, Reason.OLDER_NODE)


class NotTransferred(Exception):
    def __init__(self, reason: Reason) -> None:
        super().__init__(reason)
        self.reason = reason


class _HistoryStays(AccessDenied):
    """The file's versions may not be moved there."""


@contextmanager
def _as_reason() -> Iterator[None]:
    try:
        yield
    except RenameRefused as refused:
        raise NotTransferred(Reason(refused.obstacle.value)) from refused


class Transfers(Scope):
    """`target` is the same principal's scope in this bucket or another."""

    keeps: Keeps | None = None
    """A job sets this to limit what `replace` means."""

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
        source, copy = self._copy_facts(
            key, version, target, new_key, version_id, keeps_acl, replace
        )
        self.rights.require(source)
        await target.authorize(copy)

    def _copy_facts(
        self,
        key: bytes,
        version: ObjectVersion | None,
        target: Scope,
        new_key: bytes,
        version_id: str | None,
        keeps_acl: bool,
        replace: bool,
    ) -> tuple[FileFacts, FileFacts]:
        options: dict[str, str | None] = {IF_NONE_MATCH: None if replace else ANY}
        if version is not None and version.meta.encryption is not None:
            options["s3:x-amz-server-side-encryption"] = ALGORITHM
        if version is not None and keeps_acl and restored_acl(self.bucket, version) == PUBLIC_READ:
            options[ACL] = PUBLIC_READ
        source = self.rights.facts("CopyObject", key, version_id, options)
        copy = target.rights.facts("CopyObject", new_key, None, options)
        source.is_source, copy.source = True, source
        return (source if version is None else source.load(version)), copy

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

    async def check_copy(self, key: bytes, target: Scope, new_key: bytes, *, replace: bool) -> None:
        """Raise what `copy` would raise before it changes anything, apart from a lack of space."""
        version = await self._source(key, new_key)
        await self.authorize_copy(key, version, target, new_key, replace=replace)
        if version.meta.needs_customer_key:
            raise NotTransferred(Reason.CUSTOMER_KEY)
        is_merged = key.endswith(b"/") and not version.size
        if not (replace or is_merged) and await target._stored(new_key) is not None:
            raise NotTransferred(Reason.EXISTS)

    async def move(
        self,
        key: bytes,
        target: Scope,
        new_key: bytes,
        *,
        replace: bool,
        deleted: bool = False,
        copied: ObjectVersion | None = None,
        options: Options | None = None,
    ) -> int | None:
        """Move a file and return its size. Raises like `copy`.

        With `deleted`, a file in the bin is renamed too, as far as `check_move` says that its
        history follows, and the result is None. Repeating an interrupted rename finishes it.
        `copied` is a version that an interrupted move has copied already. With a drive's
        `options`, old versions that can't be renamed stay behind.
        """
        attempts = [options, options._replace(extent="current")] if options else [Options()]
        for each in attempts if target.bucket.id == self.bucket.id else ():
            try:
                with suppress(_HistoryStays):
                    return await self.rename(key, new_key, replace, each, deleted=deleted)
            except NotTransferred as error:
                if options is None or error.reason not in _OF_OLD_VERSIONS:
                    raise
        version = await self._movable(key, target, new_key, replace, deleted)
        if version is None:
            return None
        self._check_current(version)
        # A public ACL follows a renamed file, but never publishes a second file or another bucket.
        acl = restored_acl(self.bucket, version) if target.bucket.id == self.bucket.id else None
        if copied is None or copied.timestamp != version.timestamp:
            await self._copy(
                key, version, target, new_key, acl=acl, replace=replace, options=options
            )
        unchanged = WriteCondition(if_version=version)
        try:
            await self.store.objects.delete(
                self.bucket, key, condition=unchanged, writer=self.writer, is_move=True
            )
        except PreconditionFailed as error:
            raise NotTransferred(Reason.KEPT) from error
        return version.size

    async def rename(
        self, key: bytes, new_key: bytes, replace: bool, options: Options, *, deleted: bool = False
    ) -> int | None:
        """Like `move`, but never by a copy and a deletion."""
        watched, replaced = Watched.of(self), key if options.is_old else new_key
        with _as_reason():
            request = await self._rename(key, new_key, replace, deleted, options)
            (old,) = await watched.current(replaced) if replace else [None]
            with self.store.objects.storage.quotas.renaming(self.bucket):
                renamed = await rename(self.store.objects.storage, request, self._batches)
        if renamed.version.has_data and not options.is_old:
            watched.renamed(new_key, old, renamed.version)
        elif renamed.version.has_data and old:
            watched.lost(replaced, old)
        if not renamed.is_complete:
            raise NotTransferred(Reason.KEPT)
        return renamed.version.size if renamed.version.has_data else None

    async def check_move(
        self, key: bytes, target: Scope, new_key: bytes, *, replace: bool, deleted: bool = False
    ) -> bool:
        """Raise what `move` would raise before it changes anything, apart from a lack of space.

        Return True if the move is a rename, and False if the file's versions would stay behind.
        """
        if target.bucket.id == self.bucket.id:
            with suppress(_HistoryStays), _as_reason():
                request = await self._rename(key, new_key, replace, deleted, Options())
                await check_rename(self.store.objects.storage, request)
                return True
        version = await self._movable(key, target, new_key, replace, deleted)
        if version is not None:
            self._check_current(version)
            is_merged = key.endswith(b"/") and not version.size
            if not (replace or is_merged) and await target._stored(new_key) is not None:
                raise NotTransferred(Reason.EXISTS)
        return False

    async def _movable(
        self, key: bytes, target: Scope, new_key: bytes, replace: bool, deleted: bool
    ) -> ObjectVersion | None:
        """Return the current version if the principal may move it, or None for a deleted file."""
        version = await (self._stored(key) if deleted else self._source(key, new_key))
        if version is not None:
            if len(new_key) > KEY_BYTES_MAX:
                raise NotTransferred(Reason.TOO_LONG)
            keeps_acl = target.bucket.id == self.bucket.id
            await self.authorize_copy(
                key, version, target, new_key, keeps_acl=keeps_acl, replace=replace
            )
            self.rights.require(self.rights.facts("DeleteObject", key).load(version))
        else:
            self.rights.require_list(key, LIST_VERSIONS)
        return version

    def _check_current(self, version: ObjectVersion) -> None:
        if version.meta.needs_customer_key:
            raise NotTransferred(Reason.CUSTOMER_KEY)
        try:
            check_removal(lock_of(version.attributes), self.store.clock.now_ms(), bypass=False)
        except ObjectLocked as error:
            raise NotTransferred(Reason.LOCKED) from error

    async def _rename(
        self, key: bytes, new_key: bytes, replace: bool, deleted: bool, options: Options
    ) -> RenameRequest:
        rights = self.rights
        if not (deleted and rights.is_administrator):  # Otherwise the rename makes all checks.
            await self._movable(key, self, new_key, replace, deleted)

        def authorize(version: ObjectVersion, is_newest: bool) -> None:
            stored = version if version.has_data else None
            version_id = None if is_newest or stored is None else version.version_id
            source, copy = self._copy_facts(key, stored, self, new_key, version_id, True, replace)
            deletion = rights.facts("DeleteObject", key).load(stored)
            if not all(map(rights.permits, (source, copy.load(None), deletion))):
                raise not_yours() if is_newest and stored else _HistoryStays
            if stored is not None and self._loses_protection(key, new_key, stored, is_newest):
                raise _HistoryStays

        checked = None if rights.is_administrator else authorize
        keeps = self.keeps if replace else None
        return RenameRequest(
            self.bucket,
            key,
            new_key,
            replace,
            keeps,
            options,
            authorize=checked,
            author=rights.principal.author,
        )

    def _loses_protection(
        self, key: bytes, new_key: bytes, version: ObjectVersion, is_newest: bool
    ) -> bool:
        """Return whether the new name would give the principal more power over a version that an
        ordinary deletion keeps, or lift a Deny, or subject it to another lifecycle rule."""
        rights, bucket = self.rights, self.bucket
        if bucket.versioning.value == Versioning.OFF:
            return False
        # The copy gets another id, which no statement names.
        copy = version._replace(timestamp=BOTTOM, null=False)
        for action in (DELETE_VERSION,) if is_newest else (DELETE_VERSION, *_CHANGES_VERSION):
            for each in self._personal_rights:
                if each.standing(action, new_key, copy) > each.standing(action, key, version):
                    return True
        rules = rules_for(bucket.lifecycle.value, key)
        return rights.standing(DELETE_VERSION, key, version) is not Standing.ALLOWED and any(
            "noncurrent_days" in rule and rule not in rules
            for rule in rules_for(bucket.lifecycle.value, new_key)
        )

    async def _source(self, key: bytes, new_key: bytes) -> ObjectVersion:
        if len(new_key) > KEY_BYTES_MAX:
            raise NotTransferred(Reason.TOO_LONG)
        if (version := await self._stored(key)) is not None:
            return version
        if self.rights.may_know_absent(key, "CopyObject"):
            raise NotTransferred(Reason.GONE)
        raise not_yours()

    @cached_property
    def _personal_rights(self) -> list[Rights]:
        """A key's own rights, and those that its owner has in the console, which can be more."""
        store, principal = self.store, self.rights.principal
        if not (account := store.catalog.account_of_key(principal.id)):
            return [self.rights]
        owner = Principal.of_user(account, principal.client)
        return [self.rights, Rights(store.catalog, store.clock, owner, self.bucket)]

    @cached_property
    def _batches(self) -> RenameBatches:
        return RenameBatches(self.store.objects.storage)

    @cached_property
    def _rewriting(self) -> asyncio.Lock:
        """An encrypted copy passes through memory, so only one large one runs at a time."""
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
        options: Options | None = None,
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
        guard = None if replace and not is_marker else WriteCondition(if_none_match=ANY)
        if guard is None and self.keeps is not None:
            there = await self.store.objects.newest(target.bucket.id, new_key)
            if there is not None and self.keeps(version, there):
                raise NotTransferred(Reason.NEWER)
            if self.store.objects.storage.tables.linearizable:
                guard = WriteCondition(None if there else ANY, if_version=there)
        headers = options.headers_for(version.headers) if options else version.headers
        request = CopyRequest(
            CopySource(self.bucket.id, key, authorize=require_unchanged),
            target.bucket,
            new_key,
            headers=with_file_date(headers, version.mtime_ms),
            guard=guard,
            acl=acl,
            sse_s3=is_encrypted,
            any_size=True,
            writer=target.writer,
            with_thumbnail=True,
        )
        rewrites = is_encrypted or encrypts_by_default(target.bucket)
        try:
            async with (
                self._rewriting if rewrites and version.size > _SMALL_BYTES else nullcontext()
            ):
                await Watched.of(target).copy_object(request)
        except NoSuchKey as error:
            raise NotTransferred(Reason.GONE) from error
        except PreconditionFailed as error:
            if not is_marker:  # Folders are merged.
                raise NotTransferred(Reason.NEWER if replace else Reason.EXISTS) from error
