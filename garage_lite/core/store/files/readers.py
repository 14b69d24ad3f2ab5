"""Keeps a restore from showing a version to anybody new.

A version is not put under a name that more people can read than the one that it had. Nor does it
return to a folder that it has left, if that folder has been shared with somebody else since.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from posixpath import commonprefix
from typing import Final

from garage_lite.core.errors import AccessDenied, NotAllowedHere
from garage_lite.core.model.access.identity import Identity
from garage_lite.core.model.access.settings import policy_of
from garage_lite.core.model.access.wildcard import literal_start
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.files.principal import Kind, Principal
from garage_lite.core.store.files.rights import Rights
from garage_lite.core.store.files.scope import Store
from garage_lite.core.store.files.selection import parent_of
from garage_lite.core.store.listing.pages import VersionEntry
from garage_lite.core.store.restore_checks import LINK_WARNING, RestoreWarning
from garage_lite.core.store.restore_plan import Wanted
from garage_lite.core.store.share_links import bucket_links, folder_links_since
from garage_lite.core.store.timeline import NEVER_MS, all_paths
from garage_lite.core.text.coded import coded

_UNSHARED_KEY: Final = b"\0"
"""Whoever may read a file with this name has access to the whole bucket."""
_MOVED: Final = coded(
    "restore.readers",
    "It has been moved since, and more people could read its earlier content here. Download that"
    " from its version history.",
)
_NUMBERED: Final = coded(
    "restore.numbered",
    "Another file has its name, and more people could read it under a numbered one. Rename that"
    " file.",
)
_SHARED_SINCE: Final = coded(
    "restore.shared_since",
    "It was moved out of this folder, which has been shared with more people since. Get it from"
    " the bin or the version history in its new place, or end that sharing first.",
)


def check_readers(
    store: Store,
    bucket: Bucket,
    wanted: Wanted,
    version: ObjectVersion,
    key: bytes,
    seen_ms: int = NEVER_MS,
) -> RestoreWarning | None:
    """Raise NotAllowedHere if a version must not get this key. Return a warning if it has never
    left its folder, but a link to that is newer than its loss.

    `seen_ms` stands in for the time of a loss that a backup has not seen.
    """
    earlier = wanted.former.path if wanted.former else None
    if _was_never_current_at(wanted.version, earlier if wanted.is_new_there else wanted.path):
        raise NotAllowedHere(_MOVED)
    if wanted.is_new_there and _gains_readers(store, bucket, version, earlier, key):
        raise NotAllowedHere(_MOVED)
    if key != wanted.path and _gains_readers(store, bucket, version, wanted.path, key):
        raise NotAllowedHere(_NUMBERED)
    left_ms = wanted.lost_ms or seen_ms
    if wanted.former is not None and wanted.former.path == wanted.path:
        left_ms = min(left_ms, wanted.former.until_ms)
    warning = None
    for principal in _given_since(store, bucket, key, left_ms):
        rights = Rights(store.catalog, store.clock, principal, bucket)
        if key.endswith(b"/") or not _may_read(rights, key, version):
            continue
        if not _may_read(rights, wanted.version.key, version):
            raise NotAllowedHere(_SHARED_SINCE)
        if principal.kind is Kind.LINK:  # Unlike people, its visitors can't read old versions.
            warning = LINK_WARNING
    return warning


def _was_never_current_at(version: VersionEntry, path: bytes | None) -> bool:
    """Return whether a version came into the folder of a path only below newer content. It seems
    to have been current there once that content has expired or was deleted permanently."""
    if path is None or version.is_latest or not version.size:
        return False
    paths = all_paths(version)
    shown = [paths[0], *(new for old, new in pairwise(paths) if not old.was_replaced)]
    return not any(each.path is None or parent_of(each.path) == parent_of(path) for each in shown)


def _given_since(store: Store, bucket: Bucket, key: bytes, since_ms: int) -> Iterator[Principal]:
    """Yield those who may have got their access to a key after that time."""
    if bucket.policy.timestamp_us // 1000 > since_ms:
        yield Principal(Kind.VISITOR, None)
    for link in folder_links_since(store.catalog, bucket.id, since_ms, store.clock.now_ms()):
        yield Principal.of_link(link, None)
    for account in store.catalog.accounts():
        grants = (each for each in account.grants() if each.bucket == bucket.id)
        dates = [account.given_ms(each) for each in grants if key.startswith(each.folder.encode())]
        if dates and min(dates) > since_ms:
            yield Principal.of_user(account.id, None)


def _gains_readers(
    store: Store, bucket: Bucket, version: ObjectVersion, old: bytes | None, new: bytes
) -> bool:
    """`old` is None if it is unknown."""
    # The principals below have no address, so a Deny with a condition might not show in them.
    if protects_a_part(store.catalog, bucket, "" if old is None else _common_folder(old, new), old):
        return True
    for principal in _possible_readers(store, bucket):
        rights = Rights(store.catalog, store.clock, principal, bucket)
        if _may_read(rights, new, version) and not _may_read(rights, old or _UNSHARED_KEY, version):
            return True
    return False


def _common_folder(old: bytes, new: bytes) -> str:
    return "".join(commonprefix([old.decode(), new.decode()]).rpartition("/")[:2])


def _may_read(rights: Rights, key: bytes, version: ObjectVersion) -> bool:
    try:
        return rights.may_read(key, version)
    except AccessDenied:  # The account is disabled, or the key has expired.
        return False


def _possible_readers(store: Store, bucket: Bucket) -> Iterator[Principal]:
    yield Principal(Kind.VISITOR, None)
    for link in bucket_links(store.catalog, bucket.id, store.clock.now_ms()):
        yield Principal.of_link(link, None)
    for account in store.catalog.accounts():
        yield Principal.of_user(account.id, None)
    for key in store.catalog.access_keys():
        yield Principal(Kind.KEY, None, key.id)


def protects_a_part(
    catalog: CatalogCache, bucket: Bucket, folder: str, key: bytes | None = None
) -> bool:
    """Return whether a file, or the one with this key, could escape a policy by getting another
    name in this folder."""
    holders = [Identity(None, each) for each in catalog.accounts()]
    holders += [Identity(each, None) for each in catalog.access_keys()]
    statements = [each for holder in holders for each in holder.statements(bucket)]
    statements += policy.statements if (policy := policy_of(bucket)) else ()
    limits = (each for each in statements if each.deny != each.not_resource)
    starts = (literal_start(text) for each in limits for text in each.objects.texts)
    parts = (each for each in starts if each != folder and each.startswith(folder))
    return any(key is None or key.startswith(each.encode()) for each in parts)
