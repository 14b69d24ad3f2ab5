"""Chooses the folder in which an access key can store an app's files.

An app such as Joplin writes directly below its address, which the top of a drive does not allow.
The console shows this folder's address, and a drive names it when it refuses such a write. The
choice depends only on the catalog, and not on who asks, so that the two agree.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple
from urllib.parse import quote

from garage_lite.core.errors import AccessDenied, NoSuchBucket
from garage_lite.core.ids import BucketId
from garage_lite.core.model.access.actions import GET_OBJECT, PUT_OBJECT
from garage_lite.core.model.access.parser import ARN
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.accounts import CREATOR
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.object_lock.configuration import default_retention
from garage_lite.core.store.files.principal import Kind, Principal
from garage_lite.core.store.files.rights import Rights
from garage_lite.core.store.files.scope import Store
from garage_lite.core.tasks import yielding
from garage_lite.web.s3.handlers.buckets import names_of

_SAMPLE_FILE: Final = "backup.tar"


class AppFolder(NamedTuple):
    bucket_id: BucketId
    bucket_name: str
    """A name by which the key reaches the bucket. It may be a local alias."""
    prefix: str
    """Empty for the whole bucket, and otherwise with a final slash."""

    @property
    def url_path(self) -> str:
        return quote(f"/dav/{self.bucket_name}/{self.prefix}")


class _Rank(NamedTuple):
    """The folder with the lowest rank is chosen. An earlier field outweighs all later ones."""

    is_outside_key_policy: bool
    """The address of a key for one place leads to that place, whatever else the key is given."""
    is_not_own: bool
    is_write_only: bool
    locks_files: bool
    """A vault keeps all that an app writes, which is a waste if the app changes its files often."""
    has_no_bin: bool
    is_of_another_person: bool
    created_ms: int


def is_public(rights: Rights, folder: str) -> bool:
    """Return whether anybody can read the files in a folder of the bucket of `rights`."""
    visitor = Rights(rights.catalog, rights.clock, Principal(Kind.VISITOR, None), rights.bucket)
    return visitor.may(GET_OBJECT, f"{folder}photo.jpg".encode())


async def app_folder(store: Store, key: AccessKey) -> AppFolder | None:
    """Return the best private folder in which a key may write, or None if it has none."""
    principal = Principal(Kind.KEY, None, key.id)
    local_aliases = key.aliases_by_bucket()
    ranked: list[tuple[_Rank, AppFolder]] = []
    async for bucket in yielding(store.catalog.buckets(), 20):
        # The key may have expired, its account may be disabled, or the bucket just deleted.
        with suppress(AccessDenied, NoSuchBucket):
            rights = Rights(store.catalog, store.clock, principal, bucket)
            ranked += _ranked_folders(rights, key, names_of(bucket, local_aliases))
    if not ranked:
        return None
    _rank, best = min(ranked)
    return best


def _ranked_folders(
    rights: Rights, key: AccessKey, names: list[str]
) -> Iterator[tuple[_Rank, AppFolder]]:
    """Yield the folders that suit an app in the bucket that has these names."""
    bucket = rights.bucket
    # A local alias of the key hides another bucket that has the same global name.
    usable = [name for name in names if key.local_aliases.get(name) in (None, bucket.id.hex())]
    if not usable or bucket.website.value is not None:
        return
    if _is_of_another_person(bucket, key) and not _was_given(rights, key, names):
        return
    for folder in rights.folders():
        may_write = rights.may(PUT_OBJECT, f"{folder}{_SAMPLE_FILE}".encode())
        if may_write and _has_url(folder) and not is_public(rights, folder):
            yield _rank_of(rights, key, folder), AppFolder(bucket.id, usable[0], folder)


def _has_url(folder: str) -> bool:
    """A policy can grant a prefix such as `a//` or `../`, which a drive does not show."""
    *names, _end = folder.split("/")
    return all(name not in ("", ".", "..") for name in names)


def _is_of_another_person(bucket: Bucket, key: AccessKey) -> bool:
    return bucket.documents.get(CREATOR) not in (None, key.account)


def _was_given(rights: Rights, key: AccessKey, names: list[str]) -> bool:
    """Return whether a bucket was given to the key or its owner on purpose. The key of an
    administrator can open everybody's private space, but no app should be sent there."""
    identity = rights.catalog.identity(key.id)
    is_of_member = identity.account is not None and not identity.account.is_admin
    policy = key.policy.value or ""
    covers_all_buckets = f"{ARN}*" in policy  # Such a policy may name a bucket only in a Deny.
    is_chosen = not covers_all_buckets and any(f"{ARN}{name}/" in policy for name in names)
    return is_of_member or is_chosen or bool(identity.folders_from_bucket(rights.bucket))


def _rank_of(rights: Rights, key: AccessKey, folder: str) -> _Rank:
    bucket = rights.bucket
    return _Rank(
        is_outside_key_policy=folder not in rights.catalog.identity(key.id).folders(bucket),
        is_not_own=bucket.documents.get(CREATOR) != key.account,
        is_write_only=not rights.may(GET_OBJECT, f"{folder}{_SAMPLE_FILE}".encode()),
        locks_files=default_retention(bucket) is not None,
        has_no_bin=bucket.versioning.value != Versioning.ENABLED,
        is_of_another_person=_is_of_another_person(bucket, key),
        created_ms=bucket.created_ms,
    )
