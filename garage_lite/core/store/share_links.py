"""Share links: random tokens with which anyone can download one object until they expire.

Cluster settings are replaced as a whole, so two nodes that changed one list at the same time could
undo a revocation. Each node therefore writes only a setting of its own:

    "links:NODE" = {"links": [[token, bucket, key, etag, expires_ms], ...],
                    "revoked": [[id, expires_ms], ...]}

`revoked` names links that other nodes created. A link is valid if some node lists it, no node has
revoked it, it has not expired, and its bucket exists.
"""

from __future__ import annotations

import hashlib
import hmac
from base64 import b32encode
from collections.abc import Callable, Collection, Iterator
from typing import Any, Final, NamedTuple

from garage_lite.core.codec import encode
from garage_lite.core.errors import InvalidArgument, NoSuchBucket
from garage_lite.core.ids import BucketId, NodeId
from garage_lite.core.limits import SHARE_LINK_BYTES_MAX, SHARE_LINKS_MAX
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.settings import SharedSettings

TOKEN_BYTES: Final = 16
_PREFIX: Final = "links:"
_REVOKED_MAX: Final = 500
"""Beyond this number, a node forgets the revocations of links that their creator has removed."""
_SKEW_MS: Final = 86_400_000
"""How long another node's link counts as valid for a node whose clock is behind."""


class TooManyLinks(InvalidArgument):
    """There are too many share links."""


class ShareLink(NamedTuple):
    token: str
    bucket: str
    """The bucket's id in hex."""
    key: str
    etag: str
    """The link delivers only this content, never another object that later gets the same key."""
    expires_ms: int

    @property
    def id(self) -> str:
        """Names the link without giving access to its object."""
        return hashlib.sha256(self.token.encode()).hexdigest()[:16]

    @property
    def bucket_id(self) -> BucketId:
        return BucketId(bytes.fromhex(self.bucket))


def token_text(random: bytes) -> str:
    """Return a token of letters and digits only, so that no mail or chat program cuts it short."""
    return b32encode(random).decode().rstrip("=").lower()


def valid_links(catalog: CatalogCache, now_ms: int) -> list[ShareLink]:
    """Return the valid links, the first to expire first."""
    revoked = _revoked(catalog)
    found = (link for link in _stored(catalog) if _is_valid(catalog, link, revoked, now_ms))
    return sorted(found, key=lambda link: link.expires_ms)


def bucket_links(catalog: CatalogCache, bucket: BucketId, now_ms: int) -> list[ShareLink]:
    """Return the valid links of one bucket, the first to expire first."""
    return [link for link in valid_links(catalog, now_ms) if link.bucket == bucket.hex()]


def find_link(catalog: CatalogCache, token: str, now_ms: int) -> ShareLink | None:
    """Return the valid link with this token, which must be ASCII, or None."""
    for link in _stored(catalog):
        if hmac.compare_digest(link.token, token):
            return link if _is_valid(catalog, link, _revoked(catalog), now_ms) else None
    return None


def _stored(catalog: CatalogCache) -> Iterator[ShareLink]:
    for document in catalog.settings(_PREFIX).values():
        yield from map(ShareLink._make, document["links"])


def _revoked(catalog: CatalogCache) -> set[str]:
    documents = catalog.settings(_PREFIX).values()
    return {link_id for document in documents for link_id, _ in document["revoked"]}


def _is_valid(catalog: CatalogCache, link: ShareLink, revoked: set[str], now_ms: int) -> bool:
    try:
        catalog.bucket_by_id(link.bucket_id)
    except NoSuchBucket:
        return False
    return now_ms < link.expires_ms and link.id not in revoked


_Links = list[ShareLink]
_Revoked = dict[str, int]


class ShareLinks:
    """Changes the links. A change holds on every node when it returns, or raises the errors of
    `SharedSettings.change`."""

    def __init__(self, settings: SharedSettings, catalog: CatalogCache, node: NodeId) -> None:
        self._settings, self._catalog, self._name = settings, catalog, _name_of(node)

    async def add(self, link: ShareLink, now_ms: int) -> None:
        """Raises TooManyLinks."""

        def edit(links: _Links, revoked: _Revoked) -> None:
            links.append(link)
            count = len({*links, *valid_links(self._catalog, now_ms)})
            if count > SHARE_LINKS_MAX or len(encode(0, list(links))) > SHARE_LINK_BYTES_MAX:
                raise TooManyLinks

        await self._change(edit, now_ms)

    async def revoke(self, link: ShareLink, now_ms: int) -> None:
        await self._revoke([link], now_ms)

    async def revoke_all(self, bucket: BucketId, now_ms: int) -> None:
        """Revoke the links of a bucket, also those that only a slow clock still accepts."""
        await self._catalog.ensure_fresh()
        if found := bucket_links(self._catalog, bucket, now_ms - _SKEW_MS):
            await self._revoke(found, now_ms)

    async def _revoke(self, ended: _Links, now_ms: int) -> None:
        def edit(links: _Links, revoked: _Revoked) -> None:
            for link in ended:
                if link in links:
                    links.remove(link)
                else:
                    revoked[link.id] = link.expires_ms

        await self._change(edit, now_ms)

    async def clean_up(self, members: Collection[NodeId], now_ms: int) -> None:
        """Remove this node's invalid links, and the expired links of nodes that are not `members`.
        Nothing is written if there are none."""
        own = self._settings.get(self._name)
        if own is not None and _document(*self._current(own, now_ms)) != own:
            await self._change(lambda links, revoked: None, now_ms)
        kept = {self._name, *map(_name_of, members)}
        for name, document in self._settings.with_prefix(_PREFIX).items():
            rows = (*document["links"], *document["revoked"])
            if name not in kept and all(row[-1] + _SKEW_MS < now_ms for row in rows):
                await self._settings.set(name, None)

    async def _change(self, edit: Callable[[_Links, _Revoked], None], now_ms: int) -> None:
        def changed(document: Any) -> Any:
            links, revoked = self._current(document, now_ms)
            edit(links, revoked)
            return _document(links, revoked)

        await self._settings.change(self._name, changed)

    def _current(self, document: Any, now_ms: int) -> tuple[_Links, _Revoked]:
        """Return the entries of this node's document that are still needed."""
        if document is None:
            return [], {}
        catalog, all_revoked = self._catalog, _revoked(self._catalog)
        stored = map(ShareLink._make, document["links"])
        links = [link for link in stored if _is_valid(catalog, link, all_revoked, now_ms)]
        revoked = {name: until for name, until in document["revoked"] if now_ms < until + _SKEW_MS}
        if len(revoked) > _REVOKED_MAX:
            existing = {link.id for link in _stored(catalog)}
            revoked = {name: until for name, until in revoked.items() if name in existing}
        return links, revoked


def _document(links: _Links, revoked: _Revoked) -> dict[str, Any] | None:
    document = {"links": list(map(list, links)), "revoked": list(map(list, revoked.items()))}
    return document if links or revoked else None


def _name_of(node: NodeId) -> str:
    return _PREFIX + node.hex()[:16]
