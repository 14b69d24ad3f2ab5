"""Shows a key that was given a folder the way to that folder, as WebDAV does.

Applications look at a folder's name and at its parents before they use it. A policy can't allow
that without revealing the other names in those parents. What they show therefore comes from the
key's rights, and never from the stored objects.
"""

from __future__ import annotations

from garage_lite.core.model.access.authority import Authority
from garage_lite.core.model.access.presets import grants_of
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.protocol.request import S3Request


def toward_own(request: S3Request, authority: Authority, action: str, prefix: str) -> list[bytes]:
    """Return the common prefixes at `prefix` that lead to folders which the requester may list.
    There are none if a statement denies the listing."""
    facts = RequestFacts(request, (request.bucket, b"", None)).load(None)
    facts.prefix, policy, found = prefix, authority.policy, set()
    if policy is None or policy.denies(action, authority.id, None, facts.get):
        return []
    for folder in _given_folders(request, authority, action, facts):
        facts.prefix, end = folder, folder.find("/", len(prefix)) + 1
        if end and folder.startswith(prefix) and authority.allows(facts, action):
            found.add(folder[:end].encode())
    return sorted(found)


def _given_folders(
    request: S3Request, authority: Authority, action: str, facts: RequestFacts
) -> list[str]:
    """Return the folders of a device, of an account's grants or of a key's presets. A hand-written
    policy adds none, and one that narrows an account's key must allow the listing."""
    bucket, identity = request.bucket, request.identity
    found = [each.prefix for each in grants_of(bucket) if each.key_id == authority.id]
    if identity and request.access_key.is_device:
        return found + identity.folders(bucket)
    if identity and identity.account and authority.allows(facts, action, granted=True):
        return [each.folder for each in identity.account.grants() if each.bucket == bucket.id]
    return found
