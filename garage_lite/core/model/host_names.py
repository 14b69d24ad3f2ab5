"""Which bucket a host name belongs to, and which names a bucket may get. No I/O.

Two aliases can lead to one host: `blog` and `blog.example.org` both do, if `example.org` is a
node's domain or the `root_domain` of one of its listeners. The rules of all nodes count, so every
node and every listener finds the same holder.

The checks prevent such pairs. Where one exists anyway, because a release stored it or a
configuration changed, `HostRules.holder` decides.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

from garage_lite.core.errors import HostNameTaken, NotAllowedHere
from garage_lite.core.home_network import HOME_DOMAINS, VPN_DOMAIN
from garage_lite.core.ids import BucketId
from garage_lite.core.model.accounts import CREATOR
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.text.message import coded, said

LABEL: Final = r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
_DOMAIN: Final = re.compile(rf"(?:{LABEL}\.)+(?=[a-z]){LABEL}")
_PRIVATE_SUFFIXES: Final = (*HOME_DOMAINS, VPN_DOMAIN, ".arpa")
_DEFAULT_LABEL: Final = "garage"
"""The name that a node announces on the local network."""
_CONFLICT_NUMBER: Final = re.compile(r"-\d{1,3}\Z")
"""What mDNS and Tailscale append to a name that is taken."""


def is_domain(name: str) -> bool:
    """Return whether `name` is a lower-case DNS name with at least two labels."""
    return len(name) <= 253 and _DOMAIN.fullmatch(name) is not None


def is_under(host: str, domain: str) -> bool:
    return host == domain or host.endswith(f".{domain}")


def normal_host(name: str | None) -> str:
    """Return a configured name as a request's host is compared with it, or "" for None."""
    return (name or "").strip(".").lower()


def without_root(host: str, root: str) -> str:
    """Return the part of a host before a root domain, or all of it."""
    return host.removesuffix(f".{root}") if root else host


def port_aliases(host: str, root: str) -> set[str]:
    """Return the aliases that lead to a host on a website listener with this `root_domain`."""
    return {host, without_root(host, root)}


def console_host(domain: str) -> str:
    return f"console.{domain}"


def site_host(domain: str, alias: str) -> str | None:
    """Return the public name of a website bucket, or None if it can have none."""
    host = alias if "." in alias else f"{alias}.{domain}"
    if host in (domain, console_host(domain)) or not is_domain(host):
        return None
    return host if is_under(host, domain) or not host.endswith(_PRIVATE_SUFFIXES) else None


def public_aliases(domain: str, host: str) -> list[str]:
    """Return the aliases whose public name is `host`."""
    return [each for each in {host, without_root(host, domain)} if site_host(domain, each) == host]


class NodeHosts(NamedTuple):
    """The host names of one node, each as `normal_host` returns it."""

    domain: str = ""
    """The domain of its HTTPS port, if it has one."""
    web_root: str | None = None
    """The `root_domain` of its website listener: "" if that has none, None without a listener."""
    s3_root: str = ""
    machine: str = ""
    names: tuple[str, ...] = ()
    """Its other names, such as those of a proxy and of dynamic DNS."""


class Claim(NamedTuple):
    """A global alias with its bucket. Claims sort from the oldest alias to the newest."""

    since_us: int
    alias: str
    bucket: BucketId
    is_site: bool
    creator: str
    """The id of the member who created the bucket, or ""."""

    @classmethod
    def of(cls, alias: str, since_us: int, bucket: Bucket) -> Claim:
        is_site, creator = bucket.website.value is not None, bucket.documents.get(CREATOR)
        return cls(since_us, alias, bucket.id, is_site, creator or "")


Claims = Callable[[str], Claim | None]
"""Returns the claim of an alias, or None if the alias is free."""


class HostConflict(NamedTuple):
    """A website's host that is not the website's."""

    host: str
    alias: str
    holder: str | None
    """The alias of the bucket that has the host, or None if the host is a node's own."""

    @property
    def text(self) -> str:
        host, alias, holder = self
        if holder is None:
            return said(
                t"The website {alias} is not served at {host}, which is reserved for the server."
            )
        return said(
            t"The website {alias} is not served at {host}, which belongs to the bucket {holder}."
        )


@dataclass(frozen=True, slots=True)
class HostRules:
    """What the listeners of these nodes make of host names."""

    nodes: tuple[NodeHosts, ...] = ()

    @property
    def has_roots(self) -> bool:
        """If not, two aliases never lead to one host."""
        return any(node.domain or node.web_root or node.s3_root for node in self.nodes)

    # --- routing

    def holder(self, host: str, claims: Claims, also: Collection[str] = ()) -> Claim | None:
        """Return the website that serves a host. `also` are further aliases that lead to it.

        An administrator's website goes before a member's, and then the older alias. A member's
        website also yields to someone else's older alias that is no website.

        Up to 0.2.0, a website listener ignored an alias that ends in its `root_domain`. So that an
        upgrade keeps what was served, such an alias is a fallback, unless another listener served
        it. It displaces only a member's newer website, and only if it is an administrator's.
        """
        served = self._site_aliases(host).union(also)
        found = sorted(filter(None, map(claims, served | self._s3_aliases(host))))

        def is_fallback(claim: Claim) -> bool:
            return claim.alias == host and not self._serves_unshortened(host)

        def displaces(other: Claim, site: Claim) -> bool:
            if is_fallback(other):
                return other < site and other.is_site and not other.creator
            return other < site or is_fallback(site)

        def yields(site: Claim) -> bool:
            return bool(site.creator) and (
                self._is_domain_or_console(host)
                or any(displaces(each, site) for each in found if each.creator != site.creator)
            )

        sites = (c for c in found if c.is_site and c.alias in served and not yields(c))
        return min(sites, key=lambda c: (is_fallback(c), bool(c.creator), c), default=None)

    def conflicts(self, aliases: Iterable[str], claims: Claims) -> Iterator[HostConflict]:
        """Yield the hosts at which the websites with these aliases are not served."""
        for site in filter(None, map(claims, aliases)):
            for host in sorted(self._site_hosts(site.alias)) if site.is_site else ():
                holder = self.holder(host, claims)
                if holder is None and not self._is_domain_or_console(host):
                    others = filter(None, map(claims, self._aliases(host)))
                    holder = min(each for each in others if each.creator != site.creator)
                if holder is None or holder.bucket != site.bucket:
                    yield HostConflict(host, site.alias, holder and holder.alias)

    # --- checks

    def check_alias(self, new: Claim, claims: Claims, *, by_member: bool) -> None:
        """Raise HostNameTaken unless the bucket may get this alias.

        An administrator's two buckets may lead to one host while neither is a website. A member
        gets no name that leads to another bucket's host, in S3 too, or to a node's own.
        """

        def of_others(alias: str) -> Claim | None:
            found = claims(alias)
            return None if found is None or found.bucket == new.bucket else found

        hosts = {new.alias, *self._site_hosts(new.alias)}
        if by_member:
            for host in sorted(hosts):
                # Only mDNS answers for `.local`, and a box can be renamed.
                if self._is_own(host) or (host == new.alias and host.endswith(".local")):
                    raise _reserved(host)
            for host in sorted(hosts | self._s3_hosts(new.alias)):
                if any(map(of_others, {host, *self._aliases(host)})):
                    raise _taken(host)
            return
        for host in sorted(hosts):
            for other in filter(None, map(of_others, sorted(self._site_aliases(host)))):
                if other.is_site or other.creator != new.creator:
                    raise HostNameTaken(
                        coded(
                            "host.taken_by",
                            t"The address {host} belongs to the bucket {other.alias}. Choose"
                            t" another name, or rename that bucket first.",
                            names="host bucket",
                        )
                    )

    def check_publishing(self, bucket: Bucket, claims: Claims) -> None:
        """Raise NotAllowedHere unless the bucket, as a website, would hold all of its hosts and
        take none from another website."""

        def holder(host: str, *, is_site: bool) -> Claim | None:
            def assumed(alias: str) -> Claim | None:
                found = claims(alias)
                is_own = found is not None and found.bucket == bucket.id
                return found._replace(is_site=is_site) if found and is_own else found

            return self.holder(host, assumed)

        for own in filter(None, map(claims, bucket.aliases.entries)):
            for host in sorted(self._site_hosts(own.alias)) if own.bucket == bucket.id else ():
                if holder(host, is_site=False) or not holder(host, is_site=True):
                    raise NotAllowedHere(
                        coded(
                            "host.not_published",
                            t"The address {host} is not this bucket's. To publish the bucket,"
                            t" replace its name {own.alias} first.",
                            names="host name",
                        )
                    )

    # --- from hosts to aliases, and back

    def _site_aliases(self, host: str) -> set[str]:
        found = set[str]()
        for node in self.nodes:
            if node.domain:
                found.update(public_aliases(node.domain, host))
            if node.web_root is not None:
                found.update(port_aliases(host, node.web_root))
        return found

    def _serves_unshortened(self, host: str) -> bool:
        """Return whether a listener serves the alias `host` and has no `root_domain` above it."""
        return any(
            (node.domain and site_host(node.domain, host) == host)
            or (node.web_root is not None and without_root(host, node.web_root) == host)
            for node in self.nodes
        )

    def _site_hosts(self, alias: str) -> set[str]:
        roots = (root for node in self.nodes for root in (node.domain, node.web_root) if root)
        hosts = (alias, *(f"{alias}.{root}" for root in roots))
        return {host for host in hosts if alias in self._site_aliases(host)}

    def _s3_roots(self) -> set[str]:
        return {root for node in self.nodes for root in (node.domain, node.s3_root) if root}

    def _s3_aliases(self, host: str) -> set[str]:
        return {without_root(host, root) for root in self._s3_roots()} - {host}

    def _s3_hosts(self, alias: str) -> set[str]:
        return {f"{alias}.{root}" for root in self._s3_roots()}

    def _aliases(self, host: str) -> set[str]:
        return self._site_aliases(host) | self._s3_aliases(host)

    # --- the nodes' own names

    def _is_domain_or_console(self, host: str) -> bool:
        return any(n.domain and host in (n.domain, console_host(n.domain)) for n in self.nodes)

    def _is_own(self, host: str) -> bool:
        if host == "localhost" or self._is_domain_or_console(host):
            return True
        label = host.partition(".")[0] if host.endswith(_PRIVATE_SUFFIXES) else None
        labels = {label, label and _CONFLICT_NUMBER.sub("", label)}
        roots = [r for n in self.nodes for r in (n.domain, n.web_root) if r and is_under(host, r)]
        for node in self.nodes:
            machine = node.machine.partition(".")[0]
            if host in (node.web_root, node.machine, machine, *node.names):
                return True
            if not labels.isdisjoint((_DEFAULT_LABEL, machine)):
                return True
            # Below S3's root, only the names below a root of websites are free.
            is_s3 = node.s3_root and is_under(host, node.s3_root)
            if is_s3 and not any(is_under(root, node.s3_root) for root in roots):
                return True
        return False


def _reserved(host: str) -> HostNameTaken:
    return HostNameTaken(
        coded(
            "host.reserved",
            t"The address {host} is reserved for the server. Choose another name, or ask an"
            t" administrator.",
        )
    )


def _taken(host: str) -> HostNameTaken:
    return HostNameTaken(
        coded("host.taken", t"The address {host} belongs to another bucket. Choose another name.")
    )
