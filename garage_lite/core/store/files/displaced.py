"""Gives a file another name when going back in time needs its present one."""

from __future__ import annotations

from posixpath import splitext

from garage_lite.core.errors import NotAllowedHere
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.access.identity import Identity
from garage_lite.core.model.access.settings import policy_of
from garage_lite.core.model.access.wildcard import literal_start
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.former_names import digest_of, key_at, name_at
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.files.selection import parent_of
from garage_lite.core.store.files.transfer import Transfers
from garage_lite.core.store.versions.recovery import copy_to_current
from garage_lite.core.text.coded import coded


async def keep_moved_file(files: Transfers, key: bytes, current: ObjectVersion, to_ms: int) -> None:
    """Call this before going back in time replaces a version. If that was another file at the time,
    and has been moved onto this key, copy it to a free name, because old versions expire."""
    former = name_at(current.attributes, to_ms)
    if former is None or former.digest == digest_of(key) or current.mtime_ms > to_ms:
        return
    store, bucket, folder = files.store, files.bucket, parent_of(key).decode()
    names = [key_at(current.attributes, key, to_ms)]
    if not protects_a_part(store.catalog, bucket, folder):
        names.append(b" (moved here)".join(splitext(key)))
    for name in (each for each in names if each != key and len(each) <= KEY_BYTES_MAX):
        (there,) = await store.objects.heads(bucket.id, [name])
        if there is None:
            await files.authorize_copy(key, current, files, name, keeps_acl=True)
            await copy_to_current(store.objects, store.copies, bucket, key, current, name)
        if there is None or there.etag_text == current.etag_text:
            return
    raise NotAllowedHere(coded("restore.moved", "Another file was moved here. Rename that first."))


def protects_a_part(catalog: CatalogCache, bucket: Bucket, folder: str) -> bool:
    """Return whether a file could escape a policy by getting another name in this folder."""
    holders = [Identity(None, each) for each in catalog.accounts()]
    holders += [Identity(each, None) for each in catalog.access_keys()]
    statements = [each for holder in holders for each in holder.statements(bucket)]
    statements += policy.statements if (policy := policy_of(bucket)) else ()
    limits = (each for each in statements if each.deny != each.not_resource)
    starts = (literal_start(text) for each in limits for text in each.objects.texts)
    return any(each != folder and each.startswith(folder) for each in starts)
