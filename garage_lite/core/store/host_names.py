"""Applies the rules of core/model/host_names.py to the catalog, with the names of all nodes.

A node of a cluster records its names in the setting `hosts:NODE`, as the fields of `NodeHosts`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Any, Final

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import NotAllowedHere, Unavailable
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.host_names import HostConflict, HostRules, NodeHosts, normal_host
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.store.catalog.bucket_rows import global_aliases_of
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.settings import SharedSettings
from garage_lite.core.text.message import coded

PREFIX: Final = "hosts:"


class HostRecords:
    """The names that the nodes have recorded."""

    def __init__(self, tables: TableCoordinator, catalog: CatalogCache, cluster: Cluster) -> None:
        self._tables, self._cluster = tables, cluster
        self._settings = SharedSettings(tables, catalog)

    def of_peers(self) -> list[NodeHosts]:
        """Return the names of the nodes that have a role or are connected."""
        nodes = {*self._tables.layout.lookup.nodes, *self._cluster.peers.connected()}
        nodes.discard(self._cluster.node)
        found = (self._settings.get(PREFIX + node.hex()) for node in nodes)
        return list(filter(None, map(_parsed, found)))

    async def store(self, own: NodeHosts) -> None:
        """Record this node's names, if they have changed and another node can need them. Raises
        Unavailable, or InvalidArgument if there are too many settings."""
        name, is_default = PREFIX + self._cluster.node.hex(), own == NodeHosts(machine=own.machine)
        if self._tables.single_node:
            return
        if _parsed(self._settings.get(name)) != (None if is_default else own):
            if not self._tables.has_catalog_quorum():
                raise Unavailable(coded("host.no_quorum", "Too few nodes are online."))
            await self._settings.set(name, None if is_default else [*own[:-1], list(own.names)])


def _parsed(record: Any) -> NodeHosts | None:
    match record:
        case [str(domain), str() | None as web_root, str(s3_root), str(machine), list(names), *_]:
            return NodeHosts(domain, web_root, s3_root, machine, tuple(names))
    return None


class HostNames:
    """The host names of this node and its peers."""

    def __init__(self, own: NodeHosts | None = None, records: HostRecords | None = None) -> None:
        self.own = own or NodeHosts()
        self.name_sources: list[Callable[[], Iterable[str | None]]] = []
        """Each returns further names of this node, which can change while it runs."""
        self._records = records

    def rules(self) -> HostRules:
        """Return the rules for routing. They lack this node's `names`, which routing ignores."""
        return self._with_peers(self.own)

    def rules_for_changes(self) -> HostRules:
        return self._with_peers(self._described())

    def _with_peers(self, own: NodeHosts) -> HostRules:
        return HostRules((own, *(self._records.of_peers() if self._records else ())))

    def _described(self) -> NodeHosts:
        names = {normal_host(name) for source in self.name_sources for name in source()}
        return self.own._replace(names=tuple(sorted(names - {""})))

    async def share(self) -> None:
        """Tell the other nodes this node's names. Raises the errors of `HostRecords.store`."""
        if self._records is not None:
            await self._records.store(self._described())

    def check_domain(self, catalog: CatalogCache, domain: str) -> None:
        """Raise NotAllowedHere if this node's new domain would add a conflict."""
        before = {each[:2] for each in all_conflicts(catalog, self.rules())}
        for each in all_conflicts(catalog, self._with_peers(self.own._replace(domain=domain))):
            if each[:2] not in before:
                raise _domain_refusal(each)


def _domain_refusal(conflict: HostConflict) -> NotAllowedHere:
    host, name, other = conflict
    if other is None:
        return NotAllowedHere(
            coded(
                "host.domain_held",
                t"A member's website has the name {name}, and this node would need {host}. Remove"
                t" that name first, or stop publishing the website.",
            )
        )
    return NotAllowedHere(
        coded(
            "host.domain_conflict",
            t"With this domain, the buckets {other} and {name} would both have the address {host}."
            t" Rename one of them first, or stop publishing {name}.",
        )
    )


def all_conflicts(catalog: CatalogCache, rules: HostRules) -> list[HostConflict]:
    sites = (each for each in catalog.buckets() if each.website.value is not None)
    aliases = sorted({alias for site in sites for alias in global_aliases_of(site)})
    return list(rules.conflicts(aliases, catalog.claim))


def site_at(
    catalog: CatalogCache, rules: HostRules, host: str, aliases: Collection[str]
) -> Bucket | None:
    """Return the website that a listener serves at a host. `aliases` are those that lead to the
    host by that listener's own rule: it serves nothing unless one of them is a website."""
    if not any(claim.is_site for claim in filter(None, map(catalog.claim, aliases))):
        return None
    holder = rules.holder(host, catalog.claim, aliases)
    return None if holder is None else catalog.bucket_by_id(holder.bucket)


async def find_site(
    catalog: CatalogCache, rules: Callable[[], HostRules], host: str, aliases: Collection[str]
) -> Bucket | None:
    """Like `site_at`, but ask the peers about an unknown alias. Raises QuorumNotReached."""
    found = site_at(catalog, rules(), host, aliases)
    if found is None and not all(map(catalog.claim, aliases)):
        await catalog.fetch_latest()
        return site_at(catalog, rules(), host, aliases)
    return found
