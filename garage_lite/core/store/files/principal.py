"""Who acts on files, and from where. These are plain values, so that a job can store them."""

from __future__ import annotations

from enum import StrEnum
from typing import Any, NamedTuple

from garage_lite.core.model import authors
from garage_lite.core.records import pack, stored, unpack
lazy from garage_lite.core.store.share_links import ShareLink


@stored("address")
class Client(NamedTuple):
    """What a policy's conditions can test about the sender of a request."""

    address: str | None = None
    secure: bool = False
    tls_version: str | None = None
    user_agent: str | None = None
    referer: str | None = None


class Kind(StrEnum):
    ADMINISTRATOR = "administrator"
    """The node's own administrator, who has no account."""
    ACCOUNT = "account"
    KEY = "key"
    LINK = "link"
    VISITOR = "visitor"
    """Anybody. If the bucket is a website, this is its visitor."""


class Principal(NamedTuple):
    kind: Kind
    client: Client | None
    """None asks what some later request could do. No condition on the client then refuses it."""
    id: str = ""
    """The id of the account or the key."""
    link: ShareLink | None = None

    @classmethod
    def of_user(cls, account_id: str, client: Client | None) -> Principal:
        """Return an account, or for the empty id the node's own administrator."""
        return cls(Kind.ACCOUNT if account_id else Kind.ADMINISTRATOR, client, account_id)

    @classmethod
    def of_link(cls, link: ShareLink, client: Client | None) -> Principal:
        """Return a link's visitor. The caller has checked the link's validity and its password."""
        return cls(Kind.LINK, client, link=link)

    @property
    def author(self) -> str:
        """The author that this principal's changes record. See core/model/authors.py."""
        if self.kind is Kind.KEY:
            return self.id
        if self.kind in (Kind.LINK, Kind.VISITOR):
            return authors.ANONYMOUS
        return authors.of_account(self.id)

    def pack(self) -> list[Any]:
        client = None if self.client is None else pack(self.client)
        return [self.kind, client, self.id, self.link]

    @classmethod
    def unpack(cls, data: Any) -> Principal:
        """Read a principal other than a link from JSON. Raises TypeError or ValueError."""
        kind, client, id_, link = data
        if link is not None:
            raise ValueError("a link is looked up for each request")
        return cls(Kind(kind), unpack(Client, client) if client else None, id_)
