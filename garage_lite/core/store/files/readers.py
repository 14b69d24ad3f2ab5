"""Keeps a restore from showing a version to anybody new.

A version is not put under a name that more people can read than the one that it had. Nor does it
return to a folder that it has left, if that folder has been shared with somebody else since.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from garage_lite.core.errors import AccessDenied, NotAllowedHere
from garage_lite.core.model.access.identity import Identity
from garage_lite.core.model.access.settings import policy_of
from garage_lite.core.model.access.statements import Statement
from garage_lite.core.model.access.wildcard import literal_start
from garage_lite.core.model.accounts import Account
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.key_folders import common_folder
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
from garage_lite.core.text.message import coded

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
    """Raise NotAllowedHere if restoring a version under `key` could show it to somebody new.

    `key` is `wanted.path`, or another name such as a numbered one. `seen_ms` stands in for the time
    of a loss that a backup has not seen. Return a warning if the restore is allowed, but a folder
    link that is newer than the loss will show the version.
    """
    # This is the path whose readers have seen the version, or None if it is unknown.
    seen_at: bytes | None = wanted.path
    if wanted.is_new_there:
        seen_at = None if wanted.former is None else wanted.former.path

    if seen_at is not None and _was_never_current_at(wanted.version, seen_at):
        raise NotAllowedHere(_MOVED)
    if wanted.is_new_there and _gains_readers(store, bucket, version, seen_at, key):
        raise NotAllowedHere(_MOVED)
    if key != wanted.path and _gains_readers(store, bucket, version, wanted.path, key):
        raise NotAllowedHere(_NUMBERED)
    if key.endswith(b"/"):  # The key only marks a folder.
        return None

    warning = None
    for principal in _shared_with_since(store, bucket, key, _left_path_ms(wanted, seen_ms)):
        rights = Rights(store.catalog, store.clock, principal, bucket)
        if not _may_read(rights, key, version):
            continue
        reads_where_it_is_now = _may_read(rights, wanted.version.key, version)
        if not reads_where_it_is_now:
            raise NotAllowedHere(_SHARED_SINCE)
        if principal.kind is Kind.LINK:  # Unlike people, its visitors can't read old versions.
            warning = LINK_WARNING
    return warning


def _left_path_ms(wanted: Wanted, seen_ms: int) -> int:
    """Return when a version stopped being the file at `wanted.path`, by a loss or a rename."""
    lost_ms = wanted.lost_ms or seen_ms
    if wanted.former is not None and wanted.former.path == wanted.path:
        return min(lost_ms, wanted.former.until_ms)
    return lost_ms


def _was_never_current_at(version: VersionEntry, path: bytes) -> bool:
    """Return whether a version's content has never been a current file in the folder of `path`.

    A rename brings old versions along, below the newer content. Once that content is removed, the
    dates suggest that they were current in the new folder, whose readers have never seen them.
    """
    if version.is_latest or not version.size:  # It is visible already, or has nothing to reveal.
        return False
    paths = all_paths(version)
    current_at = [paths[0].path]
    for source, target in pairwise(paths):
        if not source.was_replaced:
            current_at.append(target.path)
    # A path that is no longer known may have been in this folder.
    return not any(each is None or parent_of(each) == parent_of(path) for each in current_at)


def _shared_with_since(
    store: Store, bucket: Bucket, key: bytes, since_ms: int
) -> Iterator[Principal]:
    """Yield the principals who may have got their access to a key only after `since_ms`."""
    if bucket.policy.timestamp_us // 1000 > since_ms:
        yield Principal(Kind.VISITOR, client=None)
    for link in folder_links_since(store.catalog, bucket.id, since_ms, store.clock.now_ms()):
        yield Principal.of_link(link, client=None)
    for account in store.catalog.accounts():
        granted_ms = _first_granted_ms(account, bucket, key)
        if granted_ms is not None and granted_ms > since_ms:
            yield Principal.of_user(account.id, client=None)


def _first_granted_ms(account: Account, bucket: Bucket, key: bytes) -> int | None:
    """Return the date of the account's oldest grant that covers a key, if it has one."""
    dates = [
        account.given_ms(grant)
        for grant in account.grants()
        if grant.bucket == bucket.id and key.startswith(grant.folder.encode())
    ]
    return min(dates, default=None)


def _gains_readers(
    store: Store, bucket: Bucket, version: ObjectVersion, old: bytes | None, new: bytes
) -> bool:
    """Return whether somebody might read a version under `new` who can't under `old`.

    `old` is None if it is unknown. Only those who read the whole bucket then count as its readers.
    """
    # The principals below have no address, so a Deny with a condition might not show in them.
    folder = "" if old is None else common_folder(old.decode(), new.decode())
    if protects_a_part(store.catalog, bucket, folder, old):
        return True

    old_key = old or _UNSHARED_KEY
    for principal in _possible_readers(store, bucket):
        rights = Rights(store.catalog, store.clock, principal, bucket)
        if _may_read(rights, new, version) and not _may_read(rights, old_key, version):
            return True
    return False


def _may_read(rights: Rights, key: bytes, version: ObjectVersion) -> bool:
    try:
        return rights.may_read(key, version)
    except AccessDenied:  # The account is disabled, or the key has expired.
        return False


def _possible_readers(store: Store, bucket: Bucket) -> Iterator[Principal]:
    yield Principal(Kind.VISITOR, client=None)
    for link in bucket_links(store.catalog, bucket.id, store.clock.now_ms()):
        yield Principal.of_link(link, client=None)
    for account in store.catalog.accounts():
        yield Principal.of_user(account.id, client=None)
    for key in store.catalog.access_keys():
        yield Principal(Kind.KEY, client=None, id=key.id)


def protects_a_part(
    catalog: CatalogCache, bucket: Bucket, folder: str, key: bytes | None = None
) -> bool:
    """Return whether a policy withholds only a part of a folder from somebody.

    A file in that part could escape the policy by getting another name in the folder. With `key`,
    only a part that contains this key counts.
    """
    for prefix in _withheld_prefixes(catalog, bucket):
        is_part_of_folder = prefix != folder and prefix.startswith(folder)
        contains_key = key is None or key.startswith(prefix.encode())
        if is_part_of_folder and contains_key:
            return True
    return False


def _withheld_prefixes(catalog: CatalogCache, bucket: Bucket) -> Iterator[str]:
    """Yield the start of each pattern in a Deny's Resource or in an Allow's NotResource."""
    for statement in _all_statements(catalog, bucket):
        denies_them = statement.deny and not statement.not_resource
        allows_all_others = not statement.deny and statement.not_resource
        if denies_them or allows_all_others:
            yield from map(literal_start, statement.objects.texts)


def _all_statements(catalog: CatalogCache, bucket: Bucket) -> list[Statement]:
    """Return the statements about a bucket in its policy, and in those of all accounts and keys."""
    statements: list[Statement] = []
    for account in catalog.accounts():
        statements += Identity(None, account).statements(bucket)
    for key in catalog.access_keys():
        statements += Identity(key, None).statements(bucket)
    policy = policy_of(bucket)
    if policy is not None:
        statements += policy.statements
    return statements
